//! Files: topics written to them and gone on with, and directories of them loaded.

use std::io::Write;
use std::path::Path;
use std::process::Child;

use serde_json::json;
use tempfile::TempDir;

use super::{Broker, assert_ended, error, lines};
use crate::harness::{Cli, PATIENCE, until_within};

#[cfg(feature = "parquet")]
#[test]
fn what_a_file_has_is_gone_on_with_after_a_kill_each_record_once() {
    let broker = Broker::get();
    let topic = broker.topic(3);
    let rows: String = (0..1000).map(|row| format!("row {row}\n")).collect();
    broker.ok_with(&["produce", topic], &rows);
    let dir = TempDir::new().unwrap();
    for name in ["t.csv", "t.jsonl", "t.parquet"] {
        let to = dir.path().join(name).display().to_string();
        let export = |more: &[&'static str]| {
            [&["consume", topic, "--from-beginning", "--to", &to], more].concat()
        };
        // Two runs that end by themselves, and one that is killed while it follows.
        broker.ok(&export(&["--count", "300"]));
        broker.ok(&export(&["--resume", "--count", "300"]));
        let mut following = broker.spawn(&export(&["--resume", "--follow"]));
        std::thread::sleep(std::time::Duration::from_millis(500));
        following.kill().unwrap();
        following.wait().unwrap();
        // A torn end, as a power cut leaves it, is cut off.
        if name == "t.parquet" {
            std::fs::write(dir.path().join(name).join("part-00077.parquet.new"), "torn").unwrap();
        } else {
            let mut file = std::fs::OpenOptions::new().append(true).open(&to).unwrap();
            file.write_all(b"torn").unwrap();
        }
        broker.ok(&export(&["--resume"]));
        let again = broker.run(&export(&["--resume"]));
        assert!(again.status.success() && error(&again).contains("no new records"));

        // Read back through the loader, every row is there once.
        let copy = format!("{topic}-{name}");
        broker.ok(&["produce", &copy, &to]);
        let copied = broker.ok(&["consume", &copy, "--from-beginning"]);
        let mut values: Vec<&str> = copied.lines().collect();
        let mut expected: Vec<&str> = rows.lines().collect();
        values.sort_unstable();
        expected.sort_unstable();
        assert_eq!(values, expected, "{name}");
    }
}

/// The values in a file of JSON lines, sorted.
fn values(file: &str) -> Vec<String> {
    let rows = lines(&std::fs::read_to_string(file).unwrap());
    let mut values: Vec<String> =
        rows.iter().map(|row| row["value"].as_str().unwrap().to_owned()).collect();
    values.sort_unstable();
    values
}

/// Starts an export that follows, and waits until it can be gone on with.
fn follow(broker: &Broker, to: &str, beside: &Path) -> Child {
    let args = ["consume", &broker.name, "--from-beginning", "--follow", "--to", to];
    let following = broker.spawn(&args);
    until_within(PATIENCE, &format!("{} exists", beside.display()), || {
        beside.exists().then_some(())
    });
    following
}

#[test]
fn a_file_that_is_gone_on_with_gets_what_comes_to_any_partition() {
    let broker = Broker::get();
    let topic = broker.topic(2);
    let dir = TempDir::new().unwrap();
    let to = dir.path().join("t.jsonl").display().to_string();
    let write = |partition: &str, row: &str| {
        broker.ok_with(&["produce", topic, "--partition", partition], row);
    };
    // As from cron: the first run is like all others.
    let export = || {
        broker.ok(&["consume", topic, "--to", &to, "--resume"]);
        values(&to)
    };
    assert_eq!(export(), [] as [&str; 0]);
    write("0", "a\n");
    assert_eq!(export(), ["a"]);
    write("1", "b\n");
    assert_eq!(export(), ["a", "b"], "its partition was empty before");
    broker.ok(&["topic", "grow", topic, "--partitions", "3"]);
    write("2", "c\n");
    assert_eq!(export(), ["a", "b", "c"], "its partition was not there before");
}

#[test]
fn a_first_run_that_was_cut_short_leaves_nothing_out() {
    let broker = Broker::get();
    let topic = broker.topic(2);
    for (partition, rows) in [("0", "a\nb\nc\n"), ("1", "d\ne\nf\n")] {
        broker.ok_with(&["produce", topic, "--partition", partition], rows);
    }
    let dir = TempDir::new().unwrap();
    let path = |name: &str| dir.path().join(name).display().to_string();
    let (counted, killed, empty) = (path("counted.json"), path("killed.json"), path("empty.json"));
    broker.ok(&["consume", topic, "--from-beginning", "--to", &counted, "--count", "2"]);
    let mut following = follow(&broker, &killed, Path::new(&format!("{killed}.offsets")));
    following.kill().unwrap();
    following.wait().unwrap();
    // Killed before anything was kept beside it.
    std::fs::write(&empty, "").unwrap();
    for to in [counted, killed, empty] {
        broker.ok(&["consume", topic, "--to", &to, "--resume"]);
        assert_eq!(values(&to), ["a", "b", "c", "d", "e", "f"], "{to}");
    }
}

#[cfg(feature = "parquet")]
#[test]
fn two_runs_do_not_write_one_file() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    let dir = TempDir::new().unwrap();
    for (name, beside) in [("t.csv", "t.csv.offsets"), ("t.parquet", "t.parquet/_offsets.json")] {
        let to = dir.path().join(name).display().to_string();
        let resume = ["consume", topic, "--to", &to, "--resume"];
        let mut first = follow(&broker, &to, &dir.path().join(beside));
        assert_ended(&broker.run(&resume), 1, "is locked by another `jangbu consume`");
        first.kill().unwrap();
        first.wait().unwrap();
        broker.ok(&resume);
    }
}

#[test]
fn records_that_were_deleted_before_they_were_read_are_told_and_hold_nobody_up() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    let dir = TempDir::new().unwrap();
    let to = dir.path().join("t.jsonl").display().to_string();
    let resume = ["consume", topic, "--to", &to, "--resume"];
    broker.ok_with(&["produce", topic], "a\n");
    broker.ok(&resume);
    broker.ok_with(&["produce", topic], "b\nc\nd\n");
    broker.ok(&["topic", "trim", topic, "--before-offset", "3"]);
    let output = broker.run(&resume);
    assert_ended(&output, 1, "records from offset 1 up to 3");
    assert_eq!(values(&to), ["a", "d"]);
    broker.ok(&resume);
    // Whoever names an offset is told that it is not there.
    let named = broker.run(&["consume", topic, "--offset", "0"]);
    assert_ended(&named, 1, &format!("offset 0 is out of range for {topic}-0"));
}

#[cfg(feature = "parquet")]
#[test]
fn what_was_written_to_a_file_is_loaded_as_it_was() {
    let broker = Broker::get();
    let create = |topic: &str| {
        let config = ["--partitions", "3", "--config", "retention.ms=-1"];
        broker.ok(&[&["topic", "create", topic], &config[..]].concat());
    };
    // By partition, in order.
    let read = |topic: &str| {
        let mut records = lines(&broker.ok(&["consume", topic, "--from-beginning", "--json"]));
        records.sort_by_key(|record| record["partition"].as_i64());
        for record in &mut records {
            record
                .as_object_mut()
                .unwrap()
                .retain(|field, _| !["topic", "offset"].contains(&&**field));
        }
        records
    };
    let fields = [
        json!(null),
        json!(""),
        json!("null"),
        json!("base64:eA=="),
        json!({ "base64": "/wA=" }),
        json!(r#"{"base64":"eA=="}"#),
        json!("\u{feff} a,\"b\"\r\n;\t\0é "),
    ];
    let headers = [
        json!([]),
        json!([["h", null], ["h", ""], ["a", { "base64": "/w==" }], ["é,\"", "base64:"]]),
    ];
    let mut records = Vec::new();
    for key in &fields {
        for value in &fields {
            let (number, headers) = (records.len(), &headers[records.len() % 2]);
            records.push(json!({
                "partition": number % 3, "timestamp": number, "key": key, "value": value, "headers": headers,
            }));
        }
    }
    let topic = &*broker.name;
    create(topic);
    let text: String = records.iter().map(|record| format!("{record}\n")).collect();
    broker.ok_with(&["produce", topic, "--format", "json", "--keep-partitions"], &text);
    records.sort_by_key(|record| record["partition"].as_i64());
    assert_eq!(read(topic), records);

    let dir = TempDir::new().unwrap();
    for name in ["t.csv", "t.jsonl", "t.parquet"] {
        let to = dir.path().join(name).display().to_string();
        broker.ok(&["consume", topic, "--from-beginning", "--to", &to]);
        let copy = format!("{topic}-{name}");
        create(&copy);
        broker.ok(&["produce", &copy, &to, "--keep-partitions"]);
        assert_eq!(read(&copy), records, "{name}");
    }
}

#[test]
fn a_file_is_neither_overwritten_nor_mixed_up() {
    let broker = Broker::get();
    let (topic, other) = (broker.topic(1), format!("{}-other", broker.name));
    broker.ok(&["topic", "create", &other]);
    let dir = TempDir::new().unwrap();
    let to = dir.path().join("t.csv").display().to_string();
    let export = |topic: &str, more: &[&str]| {
        broker.run(&[&["consume", topic, "--from-beginning", "--to", &to], more].concat())
    };
    assert!(export(topic, &[]).status.success());
    let mixed_up = format!("contains records from topic {topic}");
    let cases = [
        (export(topic, &[]), "use --resume to continue"),
        (export(&other, &["--resume"]), &mixed_up),
    ];
    for (output, expected) in cases {
        assert_eq!(output.status.code(), Some(1));
        assert!(error(&output).contains(expected), "{}", error(&output));
    }
    std::fs::write(&to, "").unwrap();
    let shorter = export(topic, &["--resume"]);
    assert!(error(&shorter).contains("shorter than"), "{}", error(&shorter));
    std::fs::remove_file(dir.path().join("t.csv.offsets")).unwrap();
    std::fs::write(&to, "id\n1\n").unwrap();
    let foreign = export(topic, &["--resume"]);
    assert!(error(&foreign).contains("not an export"), "{}", error(&foreign));
    let ending = broker.run(&["consume", topic, "--to", "t.xml"]);
    assert_ended(&ending, 2, "--to requires a file name ending in .csv");
}

#[test]
fn a_directory_of_files_is_loaded_in_order() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    let dir = TempDir::new().unwrap();
    std::fs::write(dir.path().join("b.csv"), "k,n\nx,1\ny,2\n").unwrap();
    std::fs::write(dir.path().join("a.jsonl"), "{\"k\":\"z\"}\n").unwrap();
    let from = dir.path().display().to_string();
    broker.ok(&["produce", topic, &from, "--key", "k"]);
    let read = broker.ok(&["consume", topic, "--from-beginning", "-f", "%k %s\\n"]);
    assert_eq!(read, "z {\"k\":\"z\"}\nx {\"k\":\"x\",\"n\":\"1\"}\ny {\"k\":\"y\",\"n\":\"2\"}\n");
    // What is wrong with a later file is told before anything is sent.
    std::fs::write(dir.path().join("c.csv"), "other\n1\n").unwrap();
    let refused = broker.run(&["produce", topic, &from, "--key", "k"]);
    assert!(error(&refused).contains("c.csv has no column \"k\""), "{}", error(&refused));
    assert_eq!(broker.ok(&["consume", topic, "--from-beginning"]).lines().count(), 3);
    // A bad row names its file, and what came before it is written.
    std::fs::write(dir.path().join("c.csv"), "k\n1,2\n").unwrap();
    let bad = broker.run(&["produce", topic, &from, "--key", "k"]);
    assert_eq!(bad.status.code(), Some(4));
    assert!(error(&bad).contains("c.csv:2: row has 2 columns"), "{}", error(&bad));
    assert_eq!(broker.ok(&["consume", topic, "--from-beginning"]).lines().count(), 6);
}
