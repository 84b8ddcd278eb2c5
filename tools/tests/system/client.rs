//! What the client crate's consumer sees of transactions that librdkafka writes, on a node or on the broker of `BOOTSTRAP`.

#[path = "../tools/client/fixture.rs"]
#[expect(dead_code, reason = "the rest serves `tests/tools/client.rs`")]
mod fixture;

use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;
use std::time::Duration;

use fixture::{number, reader, seek_to_end};
use jangbu_client::Isolation;
use tokio::time::timeout;

use crate::harness::{Broker, PATIENCE, program};

const WRITE: &str = r#"
. ../server/tests/clients/env.sh && venv librdkafka "$HERE/librdkafka/requirements.txt" &&
exec "$CLIENTS_DIR/venv-librdkafka/bin/python" tests/system/transactions.py "$@""#;

/// Records written to partition 0 by transactions.py before the last one.
const SETTLED: u32 = 18;

#[tokio::test]
async fn a_reader_of_committed_records_sees_none_that_were_aborted_and_waits_for_open_ones() {
    let broker = Broker::get();
    let (client, topic) = broker.with_topic(1).await;
    let mut writer = program("bash")
        .args(["-c", WRITE, "write", &broker.address, &topic])
        .current_dir(std::env::var_os("CARGO_MANIFEST_DIR").unwrap())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut said = BufReader::new(writer.stdout.take().unwrap()).lines();
    assert_eq!(
        said.next().expect("needs python3 with venv, and confluent-kafka from PyPI").unwrap(),
        "open"
    );

    let mut committed = reader(&client, &topic, Isolation::Committed);
    for expected in 0..SETTLED {
        let received = timeout(PATIENCE, committed.next_record()).await.unwrap().unwrap();
        assert_eq!(number(&received.record), expected);
    }
    assert!(committed.poll(Duration::from_millis(300)).await.unwrap().is_empty());
    assert_eq!(committed.lag(&topic, 0), Some(0), "what is open is not there yet");

    let mut all = reader(&client, &topic, Isolation::Uncommitted);
    let (mut aborted, mut last) = (0, None);
    while last != Some(SETTLED) {
        let received = timeout(PATIENCE, all.next_record()).await.unwrap().unwrap();
        if received.record.value.as_deref() == Some(b"aborted") {
            aborted += 1;
        } else {
            last = Some(number(&received.record));
        }
    }
    assert_eq!(aborted, 6);

    // The end of a reader of committed records is where the open transaction begins.
    let mut late = reader(&client, &topic, Isolation::Committed);
    seek_to_end(&mut late, &topic).await;
    writeln!(writer.stdin.take().unwrap()).unwrap();
    assert_eq!(said.next().unwrap().unwrap(), "committed");
    for reader in [&mut committed, &mut late] {
        let received = timeout(PATIENCE, reader.next_record()).await.unwrap().unwrap();
        assert_eq!(number(&received.record), SETTLED);
    }
    assert!(writer.wait().unwrap().success());
}
