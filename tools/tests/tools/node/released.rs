//! Stores written by released versions open whole.
//!
//! Each archive in `tests/stores` holds a data directory and `expected.jsonl`: commands with what that release printed for
//! them. `scripts/write-store-fixture` makes one. An archive is never regenerated; a new storage format adds another.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

use super::Node;

/// Whether `now` has everything that `released` has. Later versions may add fields.
fn covers(now: &Value, released: &Value) -> bool {
    match (now, released) {
        (Value::Object(now), Value::Object(released)) => {
            released.iter().all(|(name, value)| now.get(name).is_some_and(|now| covers(now, value)))
        }
        (Value::Array(now), Value::Array(released)) => {
            now.len() == released.len() && now.iter().zip(released).all(|(a, b)| covers(a, b))
        }
        _ => now == released,
    }
}

fn assert_prints_the_same(node: &Node, expected: &str) {
    assert!(expected.lines().count() >= 10, "the fixture has too few commands");
    for line in expected.lines() {
        let expected: Value = serde_json::from_str(line).unwrap();
        let command = expected["command"].as_str().unwrap();
        let output = node.run(&command.split(' ').collect::<Vec<_>>(), "");
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(Value::from(output.status.code()), expected["code"], "{command}: {error}");
        let printed = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
        let printed: Value = printed.map(Result::unwrap).collect();
        assert!(covers(&printed, &expected["output"]), "{command} printed {printed}");
    }
}

fn assert_verifies(data: &Path) {
    let mut verify = Command::new(env!("CARGO_BIN_EXE_jangbu"));
    let output = verify.args(["inspect", "verify"]).arg(data).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

fn buckets(node: &Node) -> u64 {
    node.metric("jangbu_engine_buckets")
}

#[test]
fn a_store_of_format_4_opens_whole_and_its_small_buckets_are_merged() {
    let dir = TempDir::new().unwrap();
    let archive = "tests/stores/format-4.tar.gz";
    let unpacked = Command::new("tar").args(["-xzf", archive, "-C"]).arg(dir.path()).status();
    assert!(unpacked.unwrap().success());
    let expected = std::fs::read_to_string(dir.path().join("expected.jsonl")).unwrap();
    let (data, config) = (dir.path().join("data"), dir.path().join("node.toml"));
    let start = |retention_check_ms: u64| {
        std::fs::write(&config, format!("retention_check_ms = {retention_check_ms}")).unwrap();
        Node::start_with(&data, "127.0.0.1:0", &["--config", config.to_str().unwrap()])
    };

    let node = start(86_400_000);
    assert_prints_the_same(&node, &expected);
    assert!(buckets(&node) > 12, "the release left a bucket for each hour");
    drop(node);

    let (node, begun) = (start(20), Instant::now());
    while buckets(&node) > 6 {
        assert!(begun.elapsed() < Duration::from_secs(60), "{} buckets stay", buckets(&node));
    }
    assert_prints_the_same(&node, &expected);
    node.ok(&["produce", "hourly"], "after the upgrade\n");
    assert_eq!(node.ok(&["consume", "hourly", "--offset", "12"], ""), "after the upgrade\n");
    drop(node);
    assert_verifies(&data);
}
