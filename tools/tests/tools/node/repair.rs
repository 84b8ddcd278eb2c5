//! `jangbu inspect repair` says exactly what a single node has lost, and keeps the records behind the damage.

use std::fs;
use std::path::Path;
use std::time::Duration;

use jangbu_client::{Acknowledgement, Client, Config, ShareConfig};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::start;
use crate::harness::{Cli, PATIENCE, jangbu, until_async};
use crate::rows::GAP_END_MIN;

#[test]
fn a_repair_names_the_topic_partition_and_offsets_that_are_lost() {
    let dir = TempDir::new().unwrap();
    let node = start(dir.path(), &[]);
    node.ok(&["topic", "create", "t", "--partitions", "1"]);
    for record in ["first\n", "spoiled\n", "last\n"] {
        node.ok_with(&["produce", "t"], record);
    }
    drop(node);
    spoil(dir.path(), "spoiled", false);
    let report = repair(dir.path());
    let lost =
        json!([{ "id": 1, "topic": "t", "partition": 0, "first_offset": 1, "last_offset": 1 }]);
    assert_eq!(report["lost_offsets"], lost);
    let node = start(dir.path(), &["--accept-loss"]);
    assert_eq!(node.ok(&["consume", "t", "--offset", "2"]), "last\n");
}

/// Zeroes `text` in the files of the store, or with `to_end` everything from there on.
fn spoil(dir: &Path, text: &str, to_end: bool) {
    for path in fs::read_dir(dir.join("store")).unwrap().map(|file| file.unwrap().path()) {
        let mut bytes = fs::read(&path).unwrap_or_default();
        if let Some(at) = bytes.windows(text.len()).position(|found| found == text.as_bytes()) {
            let end = if to_end { bytes.len() } else { at + text.len() };
            bytes[at..end].fill(0);
            fs::write(path, bytes).unwrap();
        }
    }
}

fn repair(dir: &Path) -> Value {
    let mut repair = jangbu();
    let output = repair.args(["--json", "inspect", "repair"]).arg(dir).output().unwrap();
    serde_json::from_slice(&output.stdout).unwrap()
}

#[test]
fn offsets_that_were_lost_at_the_end_are_not_assigned_again_and_health_remembers() {
    for repairs in [true, false] {
        let dir = TempDir::new().unwrap();
        let node = start(dir.path(), &[]);
        node.ok(&["topic", "create", "t", "--partitions", "1"]);
        for record in ["first\n", "spoiled\n", "last\n"] {
            node.ok_with(&["produce", "t"], record);
        }
        drop(node);
        spoil(dir.path(), "spoiled", true);
        if repairs {
            assert_ne!(repair(dir.path())["uncertain_ends"], json!([]));
        }
        let node = start(dir.path(), &["--accept-loss"]);
        node.ok_with(&["produce", "t"], "new\n");
        drop(node);

        let node = start(dir.path(), &[]);
        node.ok_with(&["produce", "t"], "newer\n");
        assert_eq!(node.ok(&["consume", "t", "--offset", "3"]), "new\nnewer\n", "{repairs}");
        assert_eq!(node.ok(&["consume", "t", "--offset", "0"]), "first\nnew\nnewer\n");
        let new = node.ok(&["consume", "t", "--offset", "1", "--count", "1", "--json"]);
        assert!(new.parse::<Value>().unwrap()["offset"].as_i64() >= Some(GAP_END_MIN), "{new}");
        let health = node.run(&["cluster", "health"]).stdout;
        assert!(String::from_utf8(health).unwrap().contains("t-0 from offset 1"));
    }
}

#[test]
fn a_lost_metadata_entry_does_not_undo_the_changes_after_it() {
    let dir = TempDir::new().unwrap();
    let node = start(dir.path(), &[]);
    for topic in ["spoiled", "later"] {
        node.ok(&["topic", "create", topic, "--partitions", "1"]);
        node.ok_with(&["produce", topic], "kept\n");
    }
    drop(node);
    spoil(dir.path(), "spoiled", false);
    assert_eq!(repair(dir.path())["logs_without_topic"], json!([]));
    let node = start(dir.path(), &["--accept-loss"]);
    for topic in ["spoiled", "later"] {
        assert_eq!(node.ok(&["consume", topic, "--offset", "0"]), "kept\n");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_redrive_fails_if_a_parked_record_was_lost() {
    let dir = TempDir::new().unwrap();
    let node = start(dir.path(), &[]);
    node.ok(&["topic", "create", "t", "--partitions", "1"]);
    node.ok(&["config", "set", "group", "q", "share.auto.offset.reset=earliest"]);
    for record in ["first\n", "spoiled\n", "last\n"] {
        node.ok_with(&["produce", "t"], record);
    }
    let client = Client::connect(Config::for_brokers(node.kafka())).await.unwrap();
    let mut worker = client.share_consumer(ShareConfig::new("q"), ["t"]).unwrap();
    let mut rejected = 0;
    until_async(PATIENCE, "the deliveries", async || {
        for record in worker.poll(Duration::from_millis(500)).await.unwrap() {
            worker.acknowledge(&record, Acknowledgement::Reject);
            rejected += 1;
        }
        rejected == 3
    })
    .await;
    worker.close().await.into_result().unwrap();
    drop(node);
    spoil(dir.path(), "spoiled", false);
    repair(dir.path());

    let node = start(dir.path(), &["--accept-loss"]);
    node.await_log("no replica has an intact copy");
    let output = node.run(&["group", "redrive", "q"]);
    let printed = String::from_utf8([&output.stdout[..], &output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(1), "{printed}");
    assert!(
        printed.contains("back 2 parked") && printed.contains("1 parked record skipped"),
        "{printed}"
    );
}
