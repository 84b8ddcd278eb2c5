//! `jangbu backup` and `jangbu topic restore` against nodes whose object store is a directory.

use std::fs;
use std::io::Write;
use std::process::{Command, Output};

use serde_json::Value;
use tempfile::TempDir;

use crate::nodes::{Cluster, until};

fn start(count: usize, store: &TempDir) -> (Cluster, String) {
    let url = format!("file://{}", store.path().display());
    let cluster = Cluster::start(count, &["--object-store", &url, "--backup-interval", "1h"]);
    cluster.ok(&["topic", "create", "t", "--partitions", "1"]);
    (cluster, url)
}

fn run(cluster: &Cluster, line: &str) -> Output {
    cluster.run(&line.split(' ').collect::<Vec<_>>())
}

fn offline(command: &str, url: &str) -> Output {
    let args = ["backup", command, "--from", url];
    Command::new(env!("CARGO_BIN_EXE_jangbu")).args(args).output().unwrap()
}

#[track_caller]
fn assert_exit(output: &Output, code: i32, text: &str) {
    let printed = String::from_utf8([&output.stdout[..], &output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{printed}");
    assert!(printed.contains(text), "{printed}");
}

/// Produces a record, and returns the time of a point that has it.
fn back_up(cluster: &Cluster, record: &str) -> String {
    let mut producer = cluster.spawn_client(&["produce", "t"]);
    writeln!(producer.stdin.take().unwrap(), "{record}").unwrap();
    assert!(producer.wait().unwrap().success());
    let point: Value = until("a restore point", || {
        serde_json::from_slice::<Value>(&run(cluster, "backup now --json").stdout).ok()
    });
    point["time"].as_str().unwrap().to_owned()
}

/// Retries, because another broker may not know a restored topic yet.
fn records(cluster: &Cluster, topic: &str) -> String {
    until("the restored topic", || {
        let output = cluster.run(&["consume", topic, "--from-beginning"]);
        output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
    })
}

#[test]
fn a_printed_time_restores_exactly_that_point_and_a_deleted_topic_needs_none() {
    let store = TempDir::new().unwrap();
    let (cluster, url) = start(3, &store);
    let first = back_up(&cluster, "one");
    back_up(&cluster, "two");
    assert_exit(&run(&cluster, "backup list"), 0, &first);
    assert_exit(&run(&cluster, "topic restore t"), 1, "--as");
    assert_exit(&run(&cluster, "topic restore never"), 5, "never");
    assert_exit(&run(&cluster, "topic restore t --as u --to 1000"), 5, "restore point");
    assert_exit(&run(&cluster, &format!("topic restore t --as u --to {first}")), 0, &first);
    assert_eq!(records(&cluster, "u"), "one\n");

    cluster.ok(&["topic", "delete", "t"]);
    until("a later point", || run(&cluster, "backup now").status.success().then_some(()));
    cluster.ok(&["topic", "restore", "t"]);
    assert_eq!(records(&cluster, "t"), "one\ntwo\n");
    drop(cluster);
    assert_exit(&offline("list", &url), 0, &first);
    assert_exit(&offline("verify", &url), 0, "no damage");
}

#[test]
fn a_damaged_object_is_named_and_degrades_health_until_it_is_intact_again() {
    let store = TempDir::new().unwrap();
    let (cluster, url) = start(1, &store);
    back_up(&cluster, "one");
    let children = |dir: &std::path::Path| fs::read_dir(dir).unwrap().map(|it| it.unwrap().path());
    let data = children(store.path()).map(|dir| dir.join("data")).find(|dir| dir.exists());
    let objects: Vec<_> = children(&data.unwrap()).collect();
    let flip = || {
        for object in &objects {
            let mut bytes = fs::read(object).unwrap();
            bytes[30] ^= 1;
            fs::write(object, bytes).unwrap();
        }
    };
    flip();
    assert_exit(&offline("verify", &url), 1, ".pack");
    assert_exit(&run(&cluster, "backup verify"), 1, ".pack");
    until("the finding", || {
        let status = run(&cluster, "backup status");
        let is_named = String::from_utf8_lossy(&status.stdout).contains(".pack");
        (is_named && !status.status.success()).then_some(())
    });
    flip();
    assert_exit(&run(&cluster, "backup verify"), 0, "no damage");
    until("a healthy backup", || run(&cluster, "backup status").status.success().then_some(()));
}

#[test]
fn without_an_object_store_every_command_names_the_flag() {
    let cluster = Cluster::start(1, &[]);
    for line in ["backup now", "backup list", "backup status", "backup verify", "topic restore t"] {
        assert_exit(&run(&cluster, line), 1, "--object-store");
    }
}
