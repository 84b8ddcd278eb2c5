//! Changes that would delete or strand records wait for confirmation, and others do not.

use serde_json::{Value, json};

use super::{Broker, assert_ended};
use crate::harness::{Cli, Serve};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// The cause, count and total of each loss that a dry run reports.
fn losses(broker: &Broker, line: &str) -> Value {
    let report: Value = broker.ok(&words(&format!("{line} --dry-run --json"))).parse().unwrap();
    let all = report["losses"].as_array().unwrap().iter();
    all.map(|loss| json!([loss["cause"], loss["records"], loss["total"]])).collect()
}

#[test]
fn a_shorter_retention_needs_confirmation_only_if_records_are_beyond_it() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    let set = |configs: &str| format!("config set topic {topic} {configs}");
    broker.ok(&words(&set("retention.ms=30")));
    broker.ok(&words(&set("retention.ms=-1")));
    broker.ok_with(&["produce", topic], "a\nb\nc\n");
    assert_ended(&broker.run(&words(&set("retention.ms=30"))), 2, "delete 3 of 3 records");
    assert_eq!(losses(&broker, &set("retention.ms=30")), json!([["retention_time", 3, 3]]));
    assert_eq!(losses(&broker, &set("retention.bytes=1")), json!([["retention_size", 3, 3]]));
    assert_eq!(losses(&broker, &set("cleanup.policy=compact")), json!([["compaction", 3, 3]]));
    assert_eq!(losses(&broker, &format!("config delete topic {topic} retention.ms")), json!([]));
    let described: Value = broker.ok(&["topic", "describe", topic, "--json"]).parse().unwrap();
    assert_eq!(described["configs"], json!({ "retention.ms": "-1" }));
    broker.ok(&words(&set("retention.ms=30d retention.bytes=1GiB")));
    broker.ok(&words(&set("retention.ms=30 --yes")));
}

#[test]
fn compaction_counts_superseded_records_and_growth_strands_all_of_them() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    let compact = format!("config set topic {topic} cleanup.policy=compact");
    broker.ok_with(&["produce", topic, "-K", ":"], "a:1\nb:1\n");
    assert_eq!(losses(&broker, &compact), json!([]));
    broker.ok_with(&["produce", topic, "-K", ":"], "a:2\n");
    assert_eq!(losses(&broker, &compact), json!([["compaction", 1, 3]]));
    broker.ok(&words(&format!("{compact} --yes")));

    let grow = format!("topic grow {topic} --partitions 2");
    broker.shows(&json!([["growth", 3, 3]]), || losses(&broker, &grow));
    assert_ended(&broker.run(&words(&grow)), 2, "strand 3 of 3 records");
    let file = format!("topics: [{{name: {topic}, partitions: 2}}]");
    assert_ended(&broker.feed(&["apply", "-"], &file), 4, "strand 3 of 3 records");
    assert!(broker.ok_with(&["apply", "-", "--yes"], &file).contains("1 updated"));
}

#[test]
fn a_removed_override_and_a_lower_default_are_guarded_too() {
    let node = Serve::new().small().start();
    let run = |line: &str| node.run(&words(line));
    node.ok(&words("topic create own --config retention.ms=-1"));
    node.ok_with(&["produce", "own"], "a\n");
    node.ok(&words("config set broker every log.retention.ms=30"));
    assert_ended(&run("config delete topic own retention.ms"), 2, "delete 1 of 1 record");
    node.ok(&words("config set broker 1 log.retention.ms=-1"));
    node.ok(&words("config delete topic own retention.ms"));
    assert_ended(&run("config set broker 1 log.retention.ms=30"), 2, "topic own");
    assert_ended(&run("config delete broker 1 log.retention.ms"), 2, "topic own");
}

#[test]
fn a_shorter_retention_of_offsets_needs_confirmation() {
    let node = Serve::new().small().start();
    let config = |verb: &str, value: &str| {
        node.run(&words(&format!("config {verb} broker every offsets.retention.minutes{value}")))
    };
    assert_ended(&config("set", "=60"), 2, "idle groups");
    assert!(config("set", "=20000").status.success());
    assert_ended(&config("delete", ""), 2, "idle groups");
    assert!(config("set", "=60 --yes").status.success());
    assert!(config("delete", "").status.success());
}

#[test]
fn a_load_beyond_the_retention_size_fails_unless_it_is_accepted() {
    let broker = Broker::get();
    let topic = broker.topic(2);
    broker.ok(&words(&format!("config set topic {topic} retention.bytes=100000 --yes")));
    let rows = |count| ("x".repeat(999) + "\n").repeat(count);
    let load = |flags: &str, count| {
        broker.feed(&words(&format!("produce {topic} --compression none {flags}")), &rows(count))
    };
    assert_ended(&load("-p 0", 50), 0, "50 records written");
    assert_ended(&load("-p 1", 150), 1, "partition 1 got about");
    assert_ended(&load("-p 1 --yes", 150), 0, "150 records written");
}
