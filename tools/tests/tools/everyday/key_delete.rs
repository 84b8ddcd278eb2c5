//! A tombstone reaches its key or is refused: `jangbu produce --tombstones` and `jangbu key delete`.

use jangbu_client::Partitioner;
use serde_json::json;
use tempfile::TempDir;

use super::{Broker, assert_ended, error, lines};
use crate::harness::Cli;

#[test]
fn a_key_in_other_partitions_is_deleted_only_by_key_delete_with_or_without_an_index() {
    let (broker, dir) = (Broker::get(), TempDir::new().unwrap());
    let own = Partitioner::Murmur2.partition(b"ada", 4);
    let mut others = [(own + 1) % 4, (own + 2) % 4];
    others.sort_unstable();
    // The tombstone that would miss comes in a later batch.
    let file = dir.path().join("keys.txt");
    std::fs::write(&file, "bob:v\n".repeat(600) + "ada:\n").unwrap();
    for policy in ["compact", "delete"] {
        let (topic, config) =
            (format!("{}-{policy}", broker.name), format!("cleanup.policy={policy}"));
        broker.ok(&["topic", "create", &topic, "--partitions", "4", "--config", &config]);
        for partition in others {
            broker.ok_with(&["produce", &topic, "-K:", "-p", &partition.to_string()], "ada:v\n");
        }
        let count =
            || broker.ok(&["consume", &topic, "--from-beginning", "--json"]).lines().count();
        let erase = || broker.feed(&["produce", &topic, "-K:", "-Z"], "ada:\n");
        assert_ended(&erase(), 1, "jangbu key delete");
        let from_file = broker.run(&["produce", &topic, file.to_str().unwrap(), "-K:", "-Z"]);
        assert_ended(&from_file, 1, "keys.txt:601");

        let delete = ["key", "delete", topic.as_str(), "ada"];
        let planned = lines(&broker.ok(&[&delete[..], &["--dry-run", "--json"]].concat()));
        assert_eq!((&planned[0]["partitions"], count()), (&json!(others), 2));
        assert!(broker.ok(&delete).starts_with("deleted key ada from partitions"));
        assert_ended(&broker.run(&delete), 5, "no value in any partition");
        assert_ended(&erase(), 0, "1 record written");
    }
}

#[test]
fn a_null_value_is_checked_like_a_tombstone_where_it_deletes_its_key() {
    let broker = Broker::get();
    let other = ((Partitioner::Murmur2.partition(b"ada", 4) + 1) % 4).to_string();
    let row = |key: &str, value: Option<&str>| {
        format!("{}\n", json!({ "key": key, "value": value, "headers": {} }))
    };
    for (policy, code, text) in
        [("compact", 1, "jangbu key delete"), ("delete", 0, "1 record written")]
    {
        let (topic, config) =
            (format!("{}-{policy}", broker.name), format!("cleanup.policy={policy}"));
        broker.ok(&["topic", "create", &topic, "--partitions", "4", "--config", &config]);
        broker.ok_with(&["produce", &topic, "-K:", "-p", &other], "ada:v\n");
        let load = ["produce", topic.as_str(), "--format", "json"];
        assert_ended(&broker.feed(&load, &row("ada", None)), code, text);
        broker.ok_with(&load, &(row("bob", Some("v")).repeat(600) + &row("bob", None)));
        broker.ok_with(&[&load[..], &["-p", other.as_str()]].concat(), &row("ada", None));
    }
}

#[test]
fn get_warns_about_a_deleted_key_only_while_another_partition_has_a_value() {
    let broker = Broker::get();
    let topic = broker.name.as_str();
    let create =
        ["topic", "create", topic, "--partitions", "3", "--config", "cleanup.policy=compact"];
    broker.ok(&create);
    let put = |partition, timestamp: i64, value: Option<&str>| {
        let row = json!({ "key": "ada", "value": value, "headers": {}, "timestamp": timestamp });
        broker.ok_with(&["produce", topic, "--format", "json", "-p", partition], &row.to_string());
    };
    put("0", 1_700_000_000_000, Some("a"));
    put("1", 1_700_000_001_000, Some("b"));
    put("2", 1_700_000_002_000, None);
    assert_ended(&broker.run(&["get", topic, "ada"]), 5, "also exists in partitions 0, 1");
    broker.ok(&["key", "delete", topic, "ada"]);
    let deleted = broker.run(&["get", topic, "ada"]);
    assert_ended(&deleted, 5, "was deleted by the tombstone");
    assert!(!error(&deleted).contains("warning"), "{}", error(&deleted));
}
