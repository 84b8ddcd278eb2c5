//! `jangbu inspect repair` says exactly what a single node has lost, and keeps the records behind the damage.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::Node;

#[test]
fn a_repair_names_the_topic_partition_and_offsets_that_are_lost() {
    let dir = TempDir::new().unwrap();
    let node = Node::start(dir.path(), "127.0.0.1:0");
    node.ok(&["topic", "create", "t", "--partitions", "1"], "");
    for record in ["first\n", "spoiled\n", "last\n"] {
        node.ok(&["produce", "t"], record);
    }
    drop(node);
    for path in fs::read_dir(dir.path().join("store")).unwrap().map(|file| file.unwrap().path()) {
        let mut bytes = fs::read(&path).unwrap_or_default();
        if let Some(at) = bytes.windows(7).position(|found| found == b"spoiled") {
            bytes[at..at + 7].fill(0);
            fs::write(path, bytes).unwrap();
        }
    }
    let mut repair = Command::new(env!("CARGO_BIN_EXE_jangbu"));
    let output = repair.args(["--json", "inspect", "repair"]).arg(dir.path()).output().unwrap();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let lost =
        json!([{ "id": 1, "topic": "t", "partition": 0, "first_offset": 1, "last_offset": 1 }]);
    assert_eq!(report["lost_offsets"], lost);
    let node = Node::start_with(dir.path(), "127.0.0.1:0", &["--accept-loss"]);
    assert_eq!(node.ok(&["consume", "t", "--offset", "2"], ""), "last\n");
}
