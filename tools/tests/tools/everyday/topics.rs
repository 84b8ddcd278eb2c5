//! Topics: created, listed, described, made larger and smaller, deleted.

use serde_json::{Value, json};

use super::{Broker, assert_ended, error, lines};
use crate::harness::{Cli, JANGBU, Serve, feed, program};

#[test]
fn a_topic_is_created_listed_described_and_deleted() {
    let broker = Broker::get();
    let topic = &*broker.name;
    let create = ["topic", "create", topic, "--partitions", "3", "--config", "retention.ms=60000"];
    assert_eq!(broker.ok(&create), format!("created {topic} with 3 partitions\n"));
    let listed = lines(&broker.ok(&["topic", "list", "--json"]));
    let listed = listed.iter().find(|listed| listed["topic"] == topic).unwrap();
    assert_eq!((&listed["partitions"], &listed["replicas"]), (&3.into(), &1.into()));
    let described: Value = broker.ok(&["topic", "describe", topic, "--json"]).parse().unwrap();
    assert_eq!(described["partitions"].as_array().unwrap().len(), 3);
    assert_eq!(described["partitions"][2]["end"], 0);
    assert_eq!(described["configs"], json!({ "retention.ms": "60000" }));

    assert_eq!(broker.run(&["topic", "create", topic]).status.code(), Some(1));
    broker.ok(&["topic", "delete", topic]);
    broker.shows(&Some(5), || broker.run(&["topic", "describe", topic]).status.code());
}

#[test]
fn a_topic_grows_and_loses_its_oldest_records() {
    let broker = Broker::get();
    let topic = broker.topic(1);
    let grown = broker.ok(&["topic", "grow", topic, "--partitions", "2"]);
    assert_eq!(grown, format!("{topic} has 2 partitions\n"));
    broker.ok_with(&["produce", topic, "--partition", "0"], "a\nb\nc\n");
    let first = format!("{topic}:0");
    let planned = lines(&broker.ok(&["topic", "trim", &first, "--all", "--dry-run", "--json"]));
    assert_eq!(planned[0]["records"], 3);
    let trim = format!("'{JANGBU}' topic trim {topic} --all -b {}", broker.brokers());
    let declined = feed(program("script").args(["-qec", &trim, "/dev/null"]), b"no\n");
    assert_eq!(declined.status.code(), Some(1), "{declined:?}");
    assert!(String::from_utf8_lossy(&declined.stdout).contains("up to 3 records"), "{declined:?}");
    let trimmed = broker.ok(&["topic", "trim", &first, "--before-offset", "2", "--json"]);
    assert_eq!(lines(&trimmed), [json!({ "topic": topic, "partition": 0, "earliest": 2 })]);
    let read = || broker.ok(&["consume", topic, "--from-beginning"]);
    assert_eq!(read(), "c\n");
    // Offset 2 is behind the end of partition 1, and nothing is lost of partition 0 that begins there.
    let all = broker.ok(&["topic", "trim", topic, "--before-offset", "2", "--json"]);
    let earliest: Vec<_> = lines(&all).iter().map(|line| line["earliest"].clone()).collect();
    assert_eq!(earliest, [2, 0]);
    broker.ok(&["topic", "trim", topic, "--all", "--yes"]);
    assert_eq!(read(), "");
    let missing = format!("{topic}:7");
    assert_eq!(broker.run(&["topic", "trim", &missing, "--all"]).status.code(), Some(5));
}

#[test]
fn the_sizes_of_topics_grow_with_their_records() {
    let broker = Broker::get();
    let topic = broker.topic(2);
    broker.ok_with(&["produce", topic, "--partition", "1"], &"a row of some bytes\n".repeat(500));
    let sizes = lines(&broker.ok(&["topic", "sizes", "--json"]));
    let size = sizes.iter().find(|size| size["topic"] == topic).unwrap();
    assert_eq!(size["partitions"], 2);
    for bytes in ["logical_bytes", "disk_bytes"] {
        assert!(size[bytes].as_u64().unwrap() > 500, "{size}");
    }
}

#[test]
fn several_topics_are_created_and_deleted_though_one_fails() {
    let broker = Broker::get();
    let (old, new) = (broker.topic(2), &*format!("{}-new", broker.name));
    let both = broker.run(&["topic", "create", old, new, "-p", "1"]);
    assert_eq!(both.stdout, format!("created {new} with 1 partition\n").as_bytes());
    assert!(both.status.code() == Some(1) && error(&both).contains("--if-not-exists"), "{both:?}");
    let again = broker.ok(&["topic", "create", old, new, "--if-not-exists", "--json"]);
    assert_eq!(lines(&again), [json!({ "skipped": old }), json!({ "skipped": new })]);

    broker.ok(&["topic", "delete", old]);
    let rest = broker.run(&["topic", "delete", old, new]);
    assert_eq!((rest.status.code(), rest.stdout), (Some(5), format!("deleted {new}\n").into()));
    assert_ended(&broker.run(&["topic", "delete", old, new, "--if-exists"]), 0, "does not exist");
}

#[test]
fn configs_take_units() {
    let broker = Broker::get();
    let topic = &*broker.name;
    broker.ok(&["topic", "create", topic, "-c", "retention.ms=7d"]);
    broker.ok(&["config", "set", "topic", topic, "retention.bytes=1GiB"]);
    let expected = json!({ "retention.ms": "604800000", "retention.bytes": "1073741824" });
    broker.shows(&expected, || {
        lines(&broker.ok(&["topic", "describe", topic, "--json"]))[0]["configs"].clone()
    });
    let wrong = broker.run(&["config", "set", "topic", topic, "retention.ms=1y"]);
    assert_ended(&wrong, 1, "retention.ms: unknown time unit");
}

#[test]
fn an_internal_topic_is_listed_on_request_and_its_deletion_needs_confirmation() {
    const OFFSETS: &str = "__consumer_offsets";
    let node = Serve::new().small().start();
    node.ok(&["topic", "create", "t"]);
    node.ok(&["group", "reset", "g", "--topic", "t", "--to-latest"]);
    let is_listed = |flags: &[&str]| node.ok(&[&["topic", "ls"], flags].concat()).contains(OFFSETS);
    assert_eq!([&[][..], &["-i"], &["--json"]].map(is_listed), [false, true, true]);

    let delete = format!("'{JANGBU}' topic delete t {OFFSETS} -b {}", node.brokers());
    let declined = feed(program("script").args(["-qec", &delete, "/dev/null"]), b"no\n");
    assert_eq!(declined.status.code(), Some(1), "{declined:?}");
    assert!(String::from_utf8_lossy(&declined.stdout).contains("not confirmed"), "{declined:?}");

    assert_ended(&node.run(&["topic", "delete", "t", OFFSETS]), 2, "--yes");
    let scripted = node.run(&["topic", "delete", "t", OFFSETS, "--yes"]);
    assert_eq!(scripted.stdout, format!("deleted t\ndeleted {OFFSETS}\n").as_bytes());
    assert!(scripted.status.success() && error(&scripted).contains("every group"), "{scripted:?}");
}
