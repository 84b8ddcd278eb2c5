//! An export has every record that its flags ask for, and nothing that a spreadsheet would run.

use tempfile::TempDir;

use super::{Broker, assert_ended};
use crate::harness::Cli;

/// The values that a file holds, loaded through a topic of its own.
fn reloaded(broker: &Broker, file: &str, name: &str) -> String {
    let copy = format!("{}-{name}", broker.name);
    broker.ok(&["topic", "create", &copy, "--partitions", "1"]);
    broker.ok(&["produce", &copy, file]);
    broker.ok(&["consume", &copy, "--from-beginning", "--format", "key-value"])
}

#[cfg(feature = "parquet")]
#[test]
fn an_empty_export_is_resumed_from_an_earlier_start() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    broker.ok_with(&["produce", topic], "a\nb\n");
    let dir = TempDir::new().unwrap();
    for name in ["t.csv", "t.jsonl", "t.parquet"] {
        let to = dir.path().join(name).display().to_string();
        broker.ok(&["consume", topic, "--to", &to]);
        for _ in 0..2 {
            broker.ok(&["consume", topic, "--to", &to, "--from-beginning", "--resume"]);
        }
        assert_eq!(reloaded(&broker, &to, name), "\ta\n\tb\n", "{name}");
    }
}

#[test]
fn an_export_with_records_is_not_resumed_from_before_its_start() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    broker.ok_with(&["produce", topic], "a\nb\nc\n");
    let dir = TempDir::new().unwrap();
    let to = dir.path().join("t.csv").display().to_string();
    let export = ["consume", topic, "--to", &to, "--resume"];
    broker.ok(&[&export[..], &["--offset", "1", "--count", "1"]].concat());
    for start in [&["--from-beginning"][..], &["--offset", "0"], &["--timestamp", "0"]] {
        let refused = broker.run(&[&export[..], start].concat());
        assert_ended(&refused, 1, "begins at offset 1 of partition 0");
    }
    broker.ok(&[&export[..], &["--offset", "1"]].concat());
    broker.ok(&export);
    assert_eq!(reloaded(&broker, &to, "copy"), "\tb\n\tc\n");
}

#[test]
fn a_formula_is_exported_as_an_inert_cell_that_loads_unchanged() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    broker.ok_with(&["produce", topic, "--key-separator", ":"], "@a:=1+1\n-5:a=b\n");
    let dir = TempDir::new().unwrap();
    let to = dir.path().join("t.csv").display().to_string();
    broker.ok(&["consume", topic, "--from-beginning", "--to", &to]);
    let text = std::fs::read_to_string(&to).unwrap();
    let rows: Vec<_> = text.lines().skip(1).filter_map(|row| row.splitn(4, ',').nth(3)).collect();
    assert_eq!(rows, ["base64:QGE=,base64:PTErMQ==,", "-5,a=b,"]);
    assert_eq!(reloaded(&broker, &to, "copy"), "@a\t=1+1\n-5\ta=b\n");
}
