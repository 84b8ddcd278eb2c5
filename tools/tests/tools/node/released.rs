//! Stores written by released versions open whole.
//!
//! Each archive in `tests/stores` holds a data directory and `expected.jsonl`: commands with what that release printed for
//! them. `scripts/write-store-fixture` makes one. An archive is never regenerated; a new release adds another.
//!
//! Not here: releases whose data directory comes with an object store (`released/with_objects.rs`).

mod with_objects;

use std::path::Path;

use jangbu_engine::inspect;
use serde_json::Value;
use tempfile::TempDir;

use super::start;
use crate::harness::{Cli, Node, PATIENCE, Serve, jangbu, program, retry, until};

/// Listing ACLs needs an authorizer.
const AUTHORIZE: &[&str] = &["--authorize", "--super-users", "User:ANONYMOUS"];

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
        let output = node.run(&command.split(' ').collect::<Vec<_>>());
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(Value::from(output.status.code()), expected["code"], "{command}: {error}");
        let printed = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
        let printed: Value = printed.map(Result::unwrap).collect();
        assert!(covers(&printed, &expected["output"]), "{command} printed {printed}");
    }
}

fn assert_verifies(data: &Path) {
    let mut verify = jangbu();
    let output = verify.args(["inspect", "verify"]).arg(data).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

fn assert_alice_writes_only_to_hourly(data: &Path, flags: &[&str]) {
    let password = data.with_file_name("password");
    std::fs::write(&password, "fixture-password\n").unwrap();
    let node = Serve::new()
        .data(data)
        .flags(flags)
        .line("--authorize --listen SASL_PLAINTEXT://127.0.0.1:0")
        .start();
    for (topic, is_allowed) in [("hourly", true), ("plain", false)] {
        let args =
            ["produce", topic, "--user", "alice", "--password-file", password.to_str().unwrap()];
        let output = node.feed(&args, "after the upgrade\n");
        assert_eq!(output.status.success(), is_allowed, "{topic}: {output:?}");
    }
}

fn extract(name: &str, dir: &Path) {
    let archive = &format!("tests/stores/{name}.tar.gz");
    let unpacked = program("tar").args(["-xzf", archive, "-C"]).arg(dir).status();
    assert!(unpacked.unwrap().success());
}

/// The unpacked archive of a format, and its expected output.
fn unpack(format: u32) -> (TempDir, String) {
    let dir = TempDir::new().unwrap();
    extract(&format!("format-{format}"), dir.path());
    let expected = std::fs::read_to_string(dir.path().join("expected.jsonl")).unwrap();
    (dir, expected)
}

fn buckets(node: &Node) -> u64 {
    node.metric("jangbu_engine_buckets")
}

#[test]
fn a_store_of_format_4_opens_whole_and_its_small_buckets_are_merged() {
    let (dir, expected) = unpack(4);
    let data = dir.path().join("data");
    let before = jangbu_engine::inspect::Store::open(&data).unwrap().buckets().unwrap().len();
    assert!(before > 12, "the release left a bucket for each hour");

    let node = start(&data, &[]);
    retry(PATIENCE, || match buckets(&node) {
        ..=6 => Ok(()),
        count => Err(format!("{count} buckets remain")),
    });
    assert_prints_the_same(&node, &expected);
    node.ok_with(&["produce", "hourly"], "after the upgrade\n");
    assert_eq!(node.ok(&["consume", "hourly", "--offset", "12"]), "after the upgrade\n");
    drop(node);
    assert_verifies(&data);
}

#[test]
fn a_store_of_format_5_opens_whole_with_its_users_and_acls() {
    let (dir, expected) = unpack(5);
    let data = dir.path().join("data");
    assert!(std::fs::read_dir(data.join("payloads")).unwrap().count() > 0);
    assert_prints_the_same(&start(&data, AUTHORIZE), &expected);
    assert_alice_writes_only_to_hourly(&data, &[]);
    assert_verifies(&data);
    assert!(!data.join("store/lost").exists(), "a crash sets nothing aside");
}

#[test]
fn a_held_upgrade_keeps_its_version_and_format_until_it_is_finalized() {
    for (format, version) in [(4, 1), (5, 7)] {
        let (dir, _) = unpack(format);
        let data = dir.path().join("data");
        let node = start(&data, &["--hold-version"]);
        node.ok_with(&["produce", "hourly"], &format!("{}\n", "large ".repeat(20_000)));
        let newer_config = ["config", "set", "broker", "1", "max.connections.per.ip=100"];
        let refusal = String::from_utf8(node.run(&newer_config).stderr).unwrap();
        assert!(refusal.contains("jangbu cluster finalize"), "{refusal}");
        assert_eq!(node.metric("jangbu_metadata_version"), version);
        let stated = std::fs::read_to_string(data.join("jangbu-format")).unwrap();
        assert_eq!(stated, format!("jangbu storage format {format}\n"));

        let audited = node.metric("jangbu_audit_changes_total");
        let raised = node.ok(&["cluster", "finalize"]);
        assert_eq!(node.metric("jangbu_audit_changes_total"), audited + 1);
        assert!(raised.contains(&format!("from {version} to")), "{raised}");
        node.ok(&newer_config);
        assert!(node.ok(&["cluster", "finalize"]).starts_with("nothing to finalize"));
    }
}

#[test]
fn a_new_cluster_has_no_version_to_hold() {
    let dir = TempDir::new().unwrap();
    let node = start(dir.path(), &["--hold-version"]);
    assert!(node.ok(&["cluster", "finalize"]).starts_with("nothing to finalize"));
}

#[test]
fn a_repaired_store_serves_the_same_without_its_manifest_or_a_metadata_column_family() {
    for lost in ["MANIFEST", "meta", "default"] {
        let (dir, expected) = unpack(5);
        let data = dir.path().join("data");
        if lost != "MANIFEST" {
            // Moves the rows of the WAL to SST files.
            let options = jangbu_engine::Options::default();
            drop(jangbu_engine::Engine::open(&data, options, std::sync::Arc::new(|_| ())).unwrap());
        }
        for file in std::fs::read_dir(data.join("store")).unwrap().map(Result::unwrap) {
            let (name, bytes) =
                (file.file_name().into_string().unwrap(), std::fs::read(file.path()).unwrap());
            let is_of_family = String::from_utf8_lossy(&bytes).contains(&format!("name{lost}"));
            if name.starts_with(lost) || (name.contains(".sst") && is_of_family) {
                std::fs::remove_file(file.path()).unwrap();
            }
        }
        assert_ne!(inspect::repair(&data).unwrap(), inspect::Repair::NotNeeded, "{lost}");
        let node = start(&data, &[AUTHORIZE, &["--accept-loss"]].concat());
        // One key of each partition; the second is deleted.
        for (key, code) in [("key-1", 0), ("key-3", 5)] {
            until("the key index is rebuilt", || {
                (node.run(&["get", "table", key]).status.code() == Some(code)).then_some(())
            });
        }
        assert_prints_the_same(&node, &expected);
        node.ok_with(&["produce", "hourly"], "after the repair\n");
        drop(node);
        let node = start(&data, &[]);
        assert_eq!(node.ok(&["consume", "hourly", "--offset", "3"]), "after the repair\n");
        drop(node);
        assert_verifies(&data);
    }
}
