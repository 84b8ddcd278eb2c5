//! `jangbu produce --transactional`, `consume --isolation` and `txn`.

use std::io::Write;
use std::process::Child;
use std::sync::Arc;

use parquet::data_type::Int64Type;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{Broker, assert_ended, error, lines};
use crate::harness::{Cli, PATIENCE, Signal, signal, until_within};

/// Prints what the test writes to `produce`, which does not pass its pipe on to the command.
pub(super) const RELAY: &str = "exec cat /proc/$PPID/fd/0";

fn consume(broker: &Broker, isolation: &str, more: &[&str]) -> String {
    let args = ["consume", &broker.name, "--from-beginning", "--isolation", isolation];
    broker.ok(&[&args, more].concat())
}

fn committed(broker: &Broker) -> String {
    consume(broker, "read-committed", &[])
}

fn load(broker: &Broker, input: &str) {
    broker.ok(&["produce", &broker.name, "--transactional", "--", "printf", input]);
}

/// The transactions that are open in the test's topic.
fn open(broker: &Broker) -> Vec<Value> {
    lines(&broker.ok(&["txn", "list", "--topic", &broker.name, "--json"]))
}

fn await_open(broker: &Broker) {
    until_within(PATIENCE, "a transaction is open", || open(broker).pop());
}

/// A load that has written the record `open` and waits for more input. Its transactional id is the topic's name.
fn stalled_load(broker: &Broker) -> Child {
    let name = &broker.name;
    let mut child = broker.spawn(&[
        "produce",
        name,
        "--transactional",
        "--transactional-id",
        name,
        "--json",
        "--",
        "sh",
        "-c",
        RELAY,
    ]);
    writeln!(child.stdin.as_mut().unwrap(), "open").unwrap();
    await_open(broker);
    child
}

/// Waits for a load without ending its input. Returns its exit code, summary and error.
fn outcome(mut child: Child) -> (Option<i32>, Value, String) {
    let _input = child.stdin.take();
    let output = child.wait_with_output().unwrap();
    (output.status.code(), serde_json::from_slice(&output.stdout).unwrap(), error(&output))
}

fn kill(mut child: Child) {
    child.kill().unwrap();
    child.wait().unwrap();
}

#[test]
fn a_file_is_loaded_entirely_or_not_at_all() {
    let (broker, dir) = (Broker::get(), TempDir::new().unwrap());
    let (topic, file) = (broker.topic(3), dir.path().join("rows.csv"));
    let rows: String = (0..20_000).map(|id| format!("{id},x\n")).collect();
    let args =
        ["produce", topic, file.to_str().unwrap(), "--key", "id", "--transactional", "--json"];

    std::fs::write(&file, format!("id,name\n{rows}1,2,3\n")).unwrap();
    let (code, summary, error) = outcome(broker.spawn(&args));
    assert_eq!((code, &summary["records"]), (Some(4), &json!(0)), "{error}");
    assert_eq!(summary["transaction"]["outcome"], "aborted");
    assert_eq!((committed(&broker), open(&broker)), (String::new(), Vec::new()));

    std::fs::write(&file, format!("id,name\n{rows}")).unwrap();
    let (code, summary, error) = outcome(broker.spawn(&args));
    assert_eq!((code, &summary["records"]), (Some(0), &json!(20_000)), "{error}");
    assert_eq!(committed(&broker).lines().count(), 20_000);
}

#[cfg(feature = "parquet")]
#[test]
fn a_parquet_value_that_cannot_be_decoded_aborts_the_load() {
    let (broker, dir) = (Broker::get(), TempDir::new().unwrap());
    let (topic, path) = (broker.topic(1), dir.path().join("rows.parquet"));
    let schema = parse_message_type("message m { REQUIRED INT64 at (TIMESTAMP_MILLIS); }").unwrap();
    let file = std::fs::File::create(&path).unwrap();
    let mut writer = SerializedFileWriter::new(file, schema.into(), Arc::default()).unwrap();
    let mut group = writer.next_row_group().unwrap();
    let mut column = group.next_column().unwrap().unwrap();
    let times: Vec<i64> = (0..1200).chain([i64::MAX, 0]).collect();
    column.typed::<Int64Type>().write_batch(&times, None, None).unwrap();
    column.close().unwrap();
    group.close().unwrap();
    writer.close().unwrap();

    let args = ["produce", topic, path.to_str().unwrap()];
    assert_ended(&broker.run(&[&args[..], &["--transactional"]].concat()), 4, "rows.parquet:1201");
    assert_eq!(committed(&broker), "");
    assert_ended(&broker.run(&args), 4, "rows.parquet:1201");
    assert_eq!(committed(&broker).lines().count(), 1200);
}

#[test]
fn ctrl_c_aborts_a_load() {
    let broker = Broker::get();
    broker.topic(1);
    let child = stalled_load(&broker);
    signal(&child, Signal::INT);
    let (code, summary, error) = outcome(child);
    assert_eq!((code, &summary["records"]), (Some(1), &json!(0)), "{error}");
    assert!(error.contains("interrupted"), "{error}");
    load(&broker, "next\n");
    assert_eq!(committed(&broker), "next\n");
    assert_eq!(consume(&broker, "read-uncommitted", &[]), "open\nnext\n");
}

#[test]
fn repeating_a_killed_load_aborts_what_it_left() {
    let (broker, dir) = (Broker::get(), TempDir::new().unwrap());
    let (topic, file) = (broker.topic(1), dir.path().join("rows.txt"));
    let rows: String = (0..1000).map(|id| format!("{id}\n")).collect();
    std::fs::write(&file, &rows).unwrap();
    let args = ["produce", topic, file.to_str().unwrap(), "--transactional"];
    let args = [&args[..], &["--transaction-timeout", "10m"]].concat();
    let slow = broker.spawn(&[&args[..], &["--rate", "1"]].concat());
    await_open(&broker);
    kill(slow);
    assert_eq!(committed(&broker), "");
    broker.ok(&args);
    assert_eq!(committed(&broker), rows);
}

#[test]
fn a_load_that_outlasts_its_timeout_says_how_to_raise_it() {
    let broker = Broker::get();
    let args = ["produce", broker.topic(1), "--transactional", "--json", "--transaction-timeout"];
    let mut child = broker.spawn(&[&args[..], &["1s", "--", "sh", "-c", RELAY]].concat());
    writeln!(child.stdin.as_mut().unwrap(), "slow").unwrap();
    let (code, summary, error) = outcome(child);
    assert_eq!((code, &summary["records"]), (Some(6), &json!(0)), "{error}");
    assert!(error.contains("longer --transaction-timeout"), "{error}");
    assert_eq!(committed(&broker), "");
    assert_ended(
        &broker.run(&[&args[..], &["7d", "--", "echo", "x"]].concat()),
        1,
        "transaction.max.timeout.ms",
    );
}

#[test]
fn an_open_transaction_is_listed_described_and_aborted_by_its_id() {
    let broker = Broker::get();
    let name = broker.topic(1);
    load(&broker, "first\n");
    let mut child = stalled_load(&broker);
    let listed = lines(&broker.ok(&["txn", "list", "--open", "--json"]));
    let listed = listed.iter().find(|one| one["transactional_id"] == name).unwrap();
    assert!(listed["state"] == "Ongoing" && listed["open_ms"].is_u64(), "{listed}");
    let described = &lines(&broker.ok(&["txn", "describe", name, "--json"]))[0];
    assert_eq!(
        described["partitions"],
        json!([{ "topic": name, "partition": 0, "start_offset": 2 }])
    );
    assert!(broker.ok(&["txn", "describe", name]).contains("Ongoing, open for "));
    assert_eq!(broker.ok(&["txn", "list", "--hanging", "--topic", name]), "");

    assert!(broker.ok(&["txn", "abort", name]).starts_with("fenced"));
    assert!(broker.ok(&["txn", "abort", name]).contains("nothing changed"));
    drop(child.stdin.take());
    let (code, summary, error) = outcome(child);
    assert_eq!((code, &summary["records"]), (Some(1), &json!(0)), "{error}");
    assert!(error.contains("the broker ended the transaction"), "{error}");
    assert_eq!((committed(&broker), open(&broker)), ("first\n".to_owned(), Vec::new()));
    for command in ["describe", "abort"] {
        assert_ended(&broker.run(&["txn", command, "no-such-id"]), 5, "jangbu txn list");
    }
}

#[test]
fn a_transaction_that_is_not_hanging_is_aborted_in_one_partition_only_by_force() {
    let broker = Broker::get();
    let name = broker.topic(1);
    kill(stalled_load(&broker));
    broker.ok_with(&["produce", name], "behind\n");
    let abort = |more: &[&str]| {
        let args = ["txn", "abort", "--topic", name, "--partition", "0", "--start-offset"];
        broker.run(&[&args, more].concat())
    };
    assert_ended(&abort(&["1"]), 5, "no open transaction starts at offset 1");
    assert_ended(&abort(&["0"]), 1, &format!("jangbu txn abort {name}"));
    assert_eq!(committed(&broker), "");
    let forced = abort(&["0", "--force"]);
    assert!(forced.status.success(), "{}", error(&forced));
    assert_eq!(committed(&broker), "behind\n");
}

#[test]
fn exports_and_groups_stop_before_an_open_transaction_and_continue_after_it() {
    let (broker, dir) = (Broker::get(), TempDir::new().unwrap());
    let (name, file) = (broker.topic(1), dir.path().join("export.jsonl"));
    let to = ["--to", file.to_str().unwrap(), "--resume"];
    let export =
        |isolation| broker.run(&[&["consume", name, "--isolation", isolation], &to[..]].concat());
    let exported = || -> Vec<Value> {
        let rows = lines(&std::fs::read_to_string(&file).unwrap());
        rows.iter().map(|row| row["value"].clone()).collect()
    };
    let as_member = || consume(&broker, "read-committed", &["--group", name]);
    let lag = || {
        let row = &lines(&broker.ok(&["group", "describe", name, "--json"]))[0]["partitions"][0];
        json!([row["committed"], row["last_stable"], row["lag"]])
    };
    load(&broker, "first\n");
    kill(stalled_load(&broker));
    broker.ok_with(&["produce", name], "behind\n");
    assert!(error(&export("read-committed")).contains("at offset 2 in partition 0"));
    assert_eq!(exported(), ["first"]);
    assert_eq!((as_member(), lag()), ("first\n".to_owned(), json!([2, 2, 2])));

    broker.ok(&["txn", "abort", name]);
    assert!(export("read-committed").status.success());
    assert_eq!(exported(), ["first", "behind"]);
    assert_eq!((as_member(), lag()), ("behind\n".to_owned(), json!([5, 5, 0])));
    assert_ended(&export("read-committed"), 0, "no new records");
    assert_ended(&export("read-uncommitted"), 1, "exported with --isolation read-committed");
}
