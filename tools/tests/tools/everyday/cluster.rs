//! What there is, seen at a glance, and what another broker than jangbu cannot be asked.

use serde_json::{Value, json};

use super::{Broker, assert_ended, lines};
use crate::harness::Cli;

#[cfg(feature = "dashboard")]
#[test]
fn brokers_topics_and_groups_are_seen_at_a_glance() {
    let broker = Broker::get();
    let topic = broker.topic(2);
    broker.ok_with(&["produce", topic, "--partition", "0"], &"a row\n".repeat(10));
    let first = format!("{topic}:0");
    broker.ok(&["group", "reset", topic, "--topic", &first, "--to-offset", "4"]);

    // No node serves HTTP there, and none of another broker does.
    let top = ["top", "--once", "--interval", "1", "--http", "127.0.0.1:1", "--json"];
    let seen = &lines(&broker.ok(&top))[0];
    let row = |view: &str, name: &str| {
        let rows = seen[view].as_array().unwrap();
        rows.iter().find(|row| row[name] == topic).unwrap().clone()
    };
    let shown = row("topics", "topic");
    assert_eq!((&shown["partitions"], &shown["offsets"]), (&json!(2), &json!(10)));
    let shown = row("groups", "group");
    assert_eq!((&shown["state"], &shown["lag"]), (&json!("Empty"), &json!(6)));
    assert_eq!(seen["syncs"][0]["note"], "not reachable");

    let status = &lines(&broker.ok(&["cluster", "status", "--json"]))[0];
    let one = &status["brokers"][0];
    assert_eq!((&one["alive"], &status["dead"]), (&json!(true), &json!([])));
    assert!(one["replicas"].as_u64().unwrap() >= 2, "{status:#}");
    // Kafka names any broker as the controller.
    let controller = if broker.is_foreign() { &Value::Null } else { &one["id"] };
    assert_eq!(&status["controller"], controller);
}

#[test]
fn a_broker_that_is_not_there_gets_nothing() {
    let broker = Broker::get();
    for command in ["add", "drain"] {
        assert_ended(&broker.run(&["cluster", command, "77"]), 5, "broker 77 does not exist");
    }
    assert_ended(&broker.run(&["cluster", "remove", "77"]), 5, "broker 77 does not exist");
}

#[test]
fn what_only_jangbu_knows_is_refused_with_what_to_do() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    let without_index = match broker.is_foreign() {
        true => "key lookups require a jangbu broker; with other brokers, read the topic",
        false => "set jangbu.key.index=true or cleanup.policy=compact",
    };
    assert_ended(&broker.run(&["get", topic, "key"]), 1, without_index);
    let status = &lines(&broker.ok(&["cluster", "status", "--json"]))[0];
    let id = status["brokers"][0]["id"].to_string();
    let cancelled = broker.run(&["cluster", "drain", &id, "--cancel"]);
    if broker.is_foreign() {
        assert_ended(&cancelled, 1, "only jangbu brokers have a draining state");
        // Kafka would keep such a setting and do nothing.
        let settings = broker.ok(&["config", "describe", "broker", &id, "--json"]);
        assert!(!settings.contains("jangbu.draining"), "{settings}");
    } else {
        assert!(cancelled.status.success(), "{cancelled:?}");
        assert!(String::from_utf8_lossy(&cancelled.stdout).starts_with("no drain to cancel"));
    }
}
