//! `jangbu backup` and `jangbu topic restore` against nodes whose object store is a directory.

use std::fs;
use std::io::Write;
use std::process::Output;

use serde_json::Value;
use tempfile::TempDir;

use crate::harness::{Cli, Cluster, Serve, jangbu, until};
use crate::member::Member;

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
    jangbu().args(args).output().unwrap()
}

#[track_caller]
fn assert_exit(output: &Output, code: i32, text: &str) {
    let printed = String::from_utf8([&output.stdout[..], &output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{printed}");
    assert!(printed.contains(text), "{printed}");
}

/// Produces a record, and returns the time of a point that has it.
fn back_up(cluster: &Cluster, record: &str) -> String {
    let mut producer = cluster.spawn(&["produce", "t"]);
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
fn a_name_that_several_topics_had_needs_a_choice_and_an_id_makes_it() {
    let store = TempDir::new().unwrap();
    let (cluster, _) = start(1, &store);
    let first = back_up(&cluster, "real");
    cluster.ok(&["topic", "delete", "t"]);
    cluster.ok(&["topic", "create", "t"]);
    back_up(&cluster, "stray");
    cluster.ok(&["topic", "delete", "t"]);
    assert_exit(&run(&cluster, "topic restore t"), 1, &format!("--to {first}"));
    let listed = cluster.ok(&["backup", "list", "--long"]);
    let id = listed.lines().find(|line| line.contains(&first)).unwrap().split(' ').next().unwrap();
    assert_exit(&run(&cluster, "topic restore t --point 9999"), 5, "9999");
    assert_exit(&run(&cluster, &format!("topic restore t --point {id}")), 0, &first);
    assert_eq!(records(&cluster, "t"), "real\n");
}

#[test]
fn a_restored_topic_is_compacted_only_after_its_pause() {
    let store = TempDir::new().unwrap();
    let (cluster, _) = start(1, &store);
    let compact = "--config cleanup.policy=compact --config max.compaction.lag.ms=1";
    let ok = |line: &str| assert_exit(&run(&cluster, line), 0, "");
    ok("config set broker every log.cleaner.backoff.ms=3600000");
    ok(&format!("topic create table {compact}"));
    let mut producer = cluster.spawn(&["produce", "table", "--key-separator", ":"]);
    writeln!(producer.stdin.take().unwrap(), "k:1\nk:2\nk:3").unwrap();
    assert!(producer.wait().unwrap().success());
    let time = back_up(&cluster, "any");
    ok(&format!("topic restore table --to {time} --as paused"));
    ok(&format!("topic restore table --to {time} --as unpaused --pause-retention 0"));
    ok("config set broker every log.cleaner.backoff.ms=10");
    let is_compacted = |topic| {
        run(&cluster, "backup now");
        records(&cluster, topic) == "3\n"
    };
    until("compaction", || (is_compacted("table") && is_compacted("unpaused")).then_some(()));
    assert!(!is_compacted("paused"));
    let resume = "config set topic paused max.compaction.lag.ms=2";
    assert_exit(&run(&cluster, resume), 2, "delete 2 of 3 records");
    let file = "topics: [{name: paused, configs: {max.compaction.lag.ms: 2}}]";
    assert_exit(&cluster.feed(&["apply", "-"], file), 4, "delete 2 of 3 records");
    ok("config set topic unpaused max.compaction.lag.ms=2");
    ok(&format!("{resume} --yes"));
    until("the end of the pause", || is_compacted("paused").then_some(()));
}

#[test]
fn a_broker_with_other_flags_changes_nothing_and_fails_health() {
    let store = TempDir::new().unwrap();
    let (mut cluster, url) = start(3, &store);
    back_up(&cluster, "one");
    let says = |cluster: &Cluster, line, code, text: &str| {
        until(text, || {
            let output = run(cluster, line);
            let is_it = String::from_utf8_lossy(&output.stdout).contains(text);
            (is_it && output.status.code() == Some(code)).then_some(())
        });
    };
    let restart = |cluster: &mut Cluster, nodes, flags: &[&str]| {
        cluster.flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
        for at in 0..nodes {
            cluster.terminate(at);
            cluster.restart(at);
        }
    };
    restart(&mut cluster, 1, &["--object-store", &url, "--backup-retention", "3d"]);
    says(&cluster, "backup status", 1, "--backup-retention is 3d, but the cluster's is 7d");
    assert_exit(&run(&cluster, "backup configure --retention 0"), 1, "between");
    assert_exit(&run(&cluster, "backup configure --retention 3d"), 0, "changed");
    says(&cluster, "backup status", 0, "the backup window of 3d (now 7d) takes effect in");
    restart(&mut cluster, 3, &[]);
    until("the finding", || {
        let health = run(&cluster, "cluster health").stdout;
        String::from_utf8_lossy(&health).contains("no object store is set").then_some(())
    });
    assert_exit(&run(&cluster, "backup configure --off"), 0, "off");
    cluster.ok(&["cluster", "health", "--wait", "1m"]);
}

#[test]
fn a_broker_with_tiered_records_cannot_stop_while_another_lacks_the_object_store() {
    let store = TempDir::new().unwrap();
    let (mut cluster, _) = start(3, &store);
    cluster.ok(&[
        "config",
        "set",
        "topic",
        "t",
        "remote.storage.enable=true",
        "local.retention.ms=1",
    ]);
    back_up(&cluster, "one");
    until("the record is tiered", || {
        run(&cluster, "backup now");
        cluster.ok(&["topic", "describe", "t"]).contains("only in").then_some(())
    });
    cluster.ok(&["cluster", "health", "--can-stop", "1", "--wait", "2m"]);
    cluster.terminate(2);
    cluster.flags.clear();
    cluster.restart(2);
    until("the finding", || {
        let output = run(&cluster, "cluster health --can-stop 1");
        let is_named = String::from_utf8_lossy(&output.stdout).contains("store is set: broker 3");
        (is_named && output.status.code() == Some(1)).then_some(())
    });
    cluster.ok(&["cluster", "health", "--can-stop", "3", "--wait", "2m"]);
}

#[test]
fn without_an_object_store_every_command_names_the_flag() {
    let cluster = Cluster::start(1, &[]);
    for line in ["backup now", "backup list", "backup status", "backup verify", "topic restore t"] {
        assert_exit(&run(&cluster, line), 1, "--object-store");
    }
}

#[test]
fn a_topic_restore_shows_and_sets_positions_and_outlasts_a_lowered_default() {
    let store = TempDir::new().unwrap();
    let (cluster, _) = start(1, &store);
    back_up(&cluster, "one");
    assert_exit(&run(&cluster, "group reset g --topic t --to-offset 1"), 0, "");
    let point = back_up(&cluster, "two");
    assert_exit(&run(&cluster, "group reset g --topic t --to-offset 2"), 0, "");
    assert_exit(&run(&cluster, "config set broker every log.retention.bytes=1 --yes"), 0, "");
    let restore = |rest: &str| run(&cluster, &format!("topic restore t --to {point} {rest}"));
    let committed = |topic: &str| {
        let group: Value =
            serde_json::from_slice(&run(&cluster, "group describe g --json").stdout).unwrap();
        let found = group["partitions"].as_array().unwrap().iter().find(|it| it["topic"] == topic);
        found.and_then(|it| it["committed"].as_i64())
    };
    assert_exit(&restore("--as u"), 0, "group g was at partition:offset 0:1");
    assert_eq!(committed("u"), None);
    assert_exit(&restore("--as u --only-positions --group typo"), 1, "none of typo");
    assert_exit(&restore("--only-positions"), 1, "was not restored");
    let member = Member::join(&cluster.brokers(), "g", "t", &[0]);
    assert_exit(&restore("--as u --only-positions"), 1, "it has members");
    member.leave();
    assert_exit(&restore("--as u --only-positions"), 0, "restored");
    assert_exit(&restore("--as v --positions"), 0, "0:1; restored");
    assert_eq!(["t", "u", "v"].map(committed), [Some(2), Some(1), Some(1)]);
    assert_eq!(records(&cluster, "u"), "one\ntwo\n");
}

#[test]
fn a_topic_restore_sets_positions_under_the_same_name_unless_it_is_told_not_to() {
    let store = TempDir::new().unwrap();
    let (cluster, _) = start(1, &store);
    back_up(&cluster, "one");
    assert_exit(&run(&cluster, "group reset g --topic t --to-offset 1"), 0, "");
    let restore = format!("topic restore t --to {}", back_up(&cluster, "two"));
    cluster.ok(&["topic", "delete", "t"]);
    assert_exit(&run(&cluster, &restore), 0, "group g was at partition:offset 0:1; restored");
    assert_eq!(cluster.ok(&["consume", "t", "--group", "g", "--count", "1"]), "two\n");
    cluster.ok(&["topic", "delete", "t"]);
    assert_exit(&run(&cluster, &format!("{restore} --no-positions")), 0, "--only-positions");
    assert_eq!(
        cluster.ok(&["consume", "t", "--group", "g", "--from-beginning", "--count", "1"]),
        "one\n"
    );
}

#[test]
fn a_restored_cluster_keeps_the_window_but_not_the_store() {
    let (store, other, home) =
        (TempDir::new().unwrap(), TempDir::new().unwrap(), TempDir::new().unwrap());
    let (cluster, url) = start(1, &store);
    back_up(&cluster, "one");
    assert_exit(&run(&cluster, "backup configure --retention 365d --keep-hourly 30d"), 0, "");
    drop(cluster);
    let data = home.path().join("data");
    assert_exit(
        &jangbu().args(["restore", "--from", &url, "--data"]).arg(&data).output().unwrap(),
        0,
        "",
    );
    let node = Serve::new()
        .data(&data)
        .flags(&["--object-store", &format!("file://{}", other.path().display())])
        .start();
    node.ok(&["backup", "now"]);
    let status: Value = serde_json::from_str(&node.ok(&["backup", "status", "--json"])).unwrap();
    assert_eq!(status["retention_ms"], 365 * 86_400_000_u64, "{status}");
    assert!(status.to_string().contains(&(30 * 86_400_000_u64).to_string()), "{status}");
}
