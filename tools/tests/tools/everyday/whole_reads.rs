//! By default `jangbu consume` reads only committed records, skips none that is still there, and fails if it lacks any.

use jangbu_client::{Client, Config, Record, TransactionConfig};
use tempfile::TempDir;

use super::{Broker, assert_ended, error, lines};
use crate::harness::{Cli, PATIENCE, until_within};

#[tokio::test(flavor = "multi_thread")]
async fn an_export_stops_at_an_open_transaction_and_never_has_aborted_records() {
    let (broker, dir) = (Broker::get(), TempDir::new().unwrap());
    let (topic, file) = (broker.topic(1), dir.path().join("export.jsonl"));
    broker.ok_with(&["produce", topic], "first\n");
    let client = Client::connect(Config::for_brokers(&broker.address)).await.unwrap();
    let mut producer = client.transactional_producer(TransactionConfig::new(topic)).await.unwrap();
    producer.begin().await.unwrap();
    producer.send(topic, Record::from_value("aborted")).await.unwrap().await.unwrap();
    broker.ok_with(&["produce", topic], "behind\n");

    let read = ["consume", topic, "--from-beginning"];
    let held = broker.run(&read);
    assert_eq!((held.status.code(), &*held.stdout), (Some(0), &b"first\n"[..]));
    assert!(error(&held).contains("stopping before open transactions"), "{held:?}");
    let export = [&read[..], &["--to", file.to_str().unwrap()]].concat();
    assert_ended(&broker.run(&export), 1, "The export lacks the later records");

    producer.abort().await.unwrap();
    until_within(PATIENCE, "the transaction has ended", || {
        (broker.ok(&read) == "first\nbehind\n").then_some(())
    });
    broker.ok(&[&export[..], &["--resume"]].concat());
    let rows = lines(&std::fs::read_to_string(&file).unwrap());
    let values: Vec<_> = rows.iter().map(|row| row["value"].as_str().unwrap()).collect();
    assert_eq!(values, ["first", "behind"]);
}

#[test]
fn an_overtaken_group_prints_what_is_retained_and_fails_once() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    broker.ok_with(&["produce", topic], "a\nb\nc\nd\n");
    broker.ok(&["group", "reset", topic, "--topic", topic, "--to-offset", "1"]);
    broker.ok(&["topic", "trim", topic, "--before-offset", "2"]);
    let consume = ["consume", topic, "--group", topic];
    let output = broker.run(&consume);
    assert_eq!((output.status.code(), &*output.stdout), (Some(1), &b"c\nd\n"[..]));
    assert!(error(&output).contains("records from offset 1 up to 2"), "{output:?}");
    assert!(!String::from_utf8_lossy(&output.stderr).contains("WARN"), "{output:?}");
    assert_eq!(broker.ok(&consume), "");
}

#[test]
fn a_group_reads_a_partition_that_was_added_while_it_was_stopped() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    broker.ok_with(&["produce", topic], "old\n");
    let consume = ["consume", topic, "--group", topic];
    assert_eq!(broker.ok(&consume), "");
    broker.ok(&["topic", "grow", topic, "--partitions", "2", "-y"]);
    broker.ok_with(&["produce", topic, "--partition", "1"], "a\nb\n");
    assert_eq!(broker.ok(&consume), "a\nb\n");
}

#[test]
fn an_offset_beyond_the_end_of_every_selected_partition_is_refused() {
    let broker = Broker::get();
    let topic = broker.topic(2);
    broker.ok_with(&["produce", topic, "--partition", "0"], "a\nb\n");
    assert_eq!(broker.ok(&["consume", topic, "-o", "1"]), "b\n");
    assert_eq!(broker.ok(&["consume", topic, "-o", "2"]), "");
    assert_ended(&broker.run(&["consume", topic, "-o", "3"]), 1, "ends at 2");
    assert_ended(&broker.run(&["consume", topic, "-p", "1", "-o", "1"]), 1, "ends at 0");
}

#[cfg(target_os = "linux")]
#[test]
fn a_queue_keeps_the_jobs_that_the_reader_of_a_pipe_did_not_take() {
    use std::io::{BufRead, BufReader};

    let broker = Broker::get();
    let topic = broker.topic(1);
    broker.ok_with(&["produce", topic], "a\nb\nc\n");
    let consume = ["consume", topic, "--share", "--group", topic, "--from-beginning"];
    let mut child = broker.spawn(&consume);
    let mut first = String::new();
    BufReader::new(child.stdout.take().unwrap()).read_line(&mut first).unwrap();
    child.wait().unwrap();
    assert_eq!((&*first, &*broker.ok(&consume)), ("a\n", "b\nc\n"));
}
