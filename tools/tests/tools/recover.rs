//! Runs the procedures of "A majority is lost" in docs/guides/recovery.md on broker processes that are killed for good.

mod copies;
mod lost_disks;
mod old_copies;
mod site;

use std::process::Output;
use std::sync::Arc;

use jangbu_engine::inspect::Store;
use jangbu_engine::{Engine, Options};
use serde_json::{Value, json};

use site::{Site, files};

use crate::harness::{stdout, until};
use crate::rows::GAP_END_MIN;

const SUPERSEDED: &str = "the cluster was recovered from a lost majority without this node";

fn parsed(output: Output) -> Value {
    serde_json::from_str(&stdout(output)).unwrap()
}

fn assert_fails(output: &Output, code: i32, reason: &str) {
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(code) && error.contains(reason), "{output:?}");
}

/// The surviving replicas, the end offset and the possible loss of a topic's first partition.
fn outlook(plan: &Value, topic: &str) -> Value {
    let found = plan["partitions"].as_array().unwrap().iter().find(|p| p["topic"] == topic);
    let found = found.unwrap();
    json!([found["surviving"], found["end_offset"], found["may_lose"]])
}

/// The end offset of a topic's first partition.
fn end(site: &Site, topic: &str) -> i64 {
    let describe = format!("topic describe {topic}");
    until("the end offset", || site.json(&describe)?["partitions"][0]["end"].as_i64())
}

/// Three stopped brokers. Broker 1 has 100 rows of each replicated topic; the other two have 150 of `t`.
fn three_brokers_with_one_behind() -> (Site, Value) {
    let mut site = Site::start(3);
    let cluster_id = site.status().unwrap()["cluster_id"].clone();
    site.ok("topic create t --partitions 1 --replication-factor 3");
    site.ok(
        "topic create kv --partitions 2 --replication-factor 3 --config cleanup.policy=compact",
    );
    site.ok("topic create lowered --partitions 2 --replication-factor 3");
    site.create_on("gone", &[3]);
    site.produce("gone", 0..10);
    site.ok("group reset g --topic t --to-earliest");
    // Without broker 2, every acknowledged write is on broker 1.
    site.kill(&[2]);
    site.produce("t", 0..100);
    site.produce("kv", 0..100);
    site.ok("group reset g --topic t --to-offset 40");
    assert_fails(&site.recover(1, "--yes"), 1, "in use by another process");
    site.serve(&[2]);
    site.kill(&[1]);
    site.produce("t", 100..150);
    assert_fails(&site.recover(1, "--yes"), 1, "brokers are still running: 2 (");
    site.kill(&[2, 3]);
    (site, cluster_id)
}

#[test]
fn one_survivor_of_three_continues_keeps_the_others_out_and_regains_its_replicas() {
    let (mut site, cluster_id) = three_brokers_with_one_behind();
    let before = files(&site.data(1));
    let plan = parsed(site.recover(1, "--dry-run --json"));
    assert_eq!((&plan["lost"], &plan["metadata_complete"]), (&json!([2, 3]), &json!(false)));
    assert_eq!(outlook(&plan, "t"), json!([[1], 100, "tail"]));
    assert_eq!(outlook(&plan, "gone"), json!([[], 0, "all"]));
    let unconfirmed = site.recover(1, "");
    assert_fails(&unconfirmed, 2, "--yes");
    assert!(String::from_utf8_lossy(&unconfirmed.stdout).contains("records from offset 100 on"));
    assert_eq!(files(&site.data(1)), before);

    assert!(stdout(site.recover(1, "--yes")).contains("recovered broker 1"));
    assert_eq!(parsed(site.recover(1, "--yes --json"))["status"], "unchanged");
    site.inspect(1, "verify");
    site.serve(&[1]);
    assert_eq!(site.status().unwrap()["cluster_id"], cluster_id);
    site.assert_holds("t", 100);
    site.assert_holds("gone", 0);
    assert_eq!(site.ok("get kv k7"), "57");
    assert_eq!(site.json("group describe g").unwrap()["partitions"][0]["committed"], 40);
    let health = site.json("cluster health").unwrap();
    assert_eq!(health["healthy"], false);
    assert!(health.to_string().contains("under-replicated since the recovery"), "{health}");
    assert_eq!(site.json("topic grow kv --partitions 3"), None, "it needs three brokers");
    site.ok("topic alter lowered --replication-factor 1");
    site.produce("t", 100..200);
    site.produce("gone", 0..5);
    for (topic, new) in [("t", 100), ("gone", 5)] {
        assert!(end(&site, topic) - new >= GAP_END_MIN, "{topic} continues after a gap");
    }
    assert_eq!(site.ok("consume t --offset 150 --count 1"), "100\n");
    // A consumer that read offset 149 from a lost leader learns that the log diverges at 100.
    let (error, epoch, end_offset) = site.epoch_end(1, "t", 999_999);
    assert_eq!((error, end_offset), (0, 100));
    assert!(epoch < 1000, "{epoch}");

    site.assert_refuse_to_serve(&[2, 3], SUPERSEDED);
    assert_eq!(site.serve(&[4, 5]).iter().min(), Some(&1004));
    for (topic, replicas) in [("t", 3), ("kv", 3), ("__consumer_offsets", 3), ("gone", 1)] {
        site.await_replicas(topic, replicas);
    }
    site.await_replicas("lowered", 1);
    site.kill(&[1]);
    site.assert_holds("t", 200);
    assert_eq!(site.ok("get kv k7"), "57");
    site.kill(&[4, 5]);
    site.assert_refuse_to_serve(&[2, 3], SUPERSEDED);
}

#[test]
fn two_survivors_of_five_continue_each_partition_from_the_longer_log() {
    let mut site = Site::start(5);
    site.create_on("a", &[1, 2, 3]);
    site.create_on("b", &[1, 2, 4]);
    site.kill(&[1]);
    site.produce("a", 0..100);
    site.kill(&[2, 3]);
    site.serve(&[1]);
    site.produce("b", 0..70);
    // Stays in progress, because the partition has no majority.
    site.reassign("a", &[1, 4]);
    site.kill(&[1, 4, 5]);

    stdout(site.recover(1, "--export 1.survey"));
    stdout(site.recover(2, "--export 2.survey"));
    assert_fails(&site.recover(1, "--survey 2.survey --yes"), 1, "this node (1) is missing");
    std::fs::write(site.path("2.log"), "INFO the node is ready\n").unwrap();
    assert_fails(&site.recover(1, "--survey 1.survey 2.log --yes"), 1, "is not a survey");
    let plan = parsed(site.recover(1, "--survey 1.survey 2.survey --yes --json"));
    assert_eq!(outlook(&plan, "a"), json!([[2, 1], 100, "none"]));
    assert_eq!(outlook(&plan, "b"), json!([[1, 2], 70, "none"]));
    // The first survivor may already run while the second is recovered.
    site.serve(&[1]);
    site.assert_refuse_to_serve(&[2], SUPERSEDED);
    let second = parsed(site.recover(2, "--survey 2.survey 1.survey --yes --json"));
    assert_eq!(second["partitions"], plan["partitions"]);
    let again = parsed(site.recover(2, "--survey 1.survey 2.survey --yes --json"));
    assert_eq!(again["status"], "unchanged");

    site.serve(&[2]);
    site.produce("a", 100..120);
    site.produce("b", 70..90);
    site.assert_holds("a", 120);
    site.assert_holds("b", 90);
    assert_eq!(["a", "b"].map(|topic| end(&site, topic)), [120, 90], "nothing was lost");
    site.kill(&[1, 2]);
    for topic in ["a", "b"] {
        let batches = |machine| {
            let dump = site.inspect(machine, &format!("dump --topic {topic}"));
            dump.lines().filter(|line| line.contains(" batch ")).collect::<Vec<_>>().join("\n")
        };
        let dump = batches(1);
        let last_term = dump.rsplit(" term ").next().unwrap().split(' ').next().unwrap();
        assert!(last_term.parse::<u64>().unwrap() >= 1 << 24, "{dump}");
        assert_eq!(dump, batches(2));
    }
}

/// Puts a recovered directory into the state of an interruption just before the last write.
fn interrupt(site: &Site, machine: usize, survey: &str) {
    let file = std::fs::read(site.path(survey)).unwrap();
    let survey = &file["jangbu survey 1\n".len() + 4..];
    // A `Surveys` message: field 1, with a length that takes two bytes.
    let length =
        [0x80 | (survey.len() % 128), survey.len() / 128].map(|b| u8::try_from(b).unwrap());
    let engine = Engine::open(&site.data(machine), Options::default(), Arc::new(|_| {})).unwrap();
    engine.set_node_value("recovery.pending", &[&[0x0a], &length[..], survey].concat()).unwrap();
    // Left by a rebuild of the metadata log before the majority was lost.
    engine.set_node_value("metadata.replica", &1_u32.to_be_bytes()).unwrap();
    engine.close().unwrap();
}

#[test]
fn an_observer_completes_an_interrupted_recovery_and_stops_an_old_majority_that_serves() {
    let mut site = Site::start(4);
    site.create_on("t", &[4, 1]);
    site.produce("t", 0..100);
    site.kill(&[1, 2, 3, 4]);
    stdout(site.recover(4, "--export 4.survey"));
    // A plan depends on the time of its surveys.
    let plan = parsed(site.recover(4, "--survey 4.survey --yes --json"));
    assert_eq!((&plan["lost"], &plan["resumed"]), (&json!([1, 2, 3]), &json!(false)));
    interrupt(&site, 4, "4.survey");
    site.assert_refuse_to_serve(&[4], "was interrupted");
    let resumed = parsed(site.recover(4, "--yes --json"));
    assert_eq!((&resumed["resumed"], &resumed["partitions"]), (&json!(true), &plan["partitions"]));
    let epoch = Store::open(&site.data(4)).unwrap().node_value("metadata.replica").unwrap();
    assert_eq!(epoch, Some(vec![0; 4]), "the recovered replica would be rebuilt");

    // They cannot know of the recovery until the survivor starts.
    site.serve(&[1, 2]);
    site.serve(&[4]);
    site.assert_exits(1, SUPERSEDED);
    site.assert_exits(2, SUPERSEDED);
    site.produce("t", 100..110);
    site.assert_holds("t", 110);
}

#[test]
fn a_partition_with_one_of_two_replicas_left_loses_nothing_while_the_metadata_survives() {
    let mut site = Site::start(3);
    site.create_on("t", &[3, 2]);
    site.produce("t", 0..100);
    site.kill(&[3]);
    until("broker 3 is dead", || (site.status()?["dead"] == json!([3])).then_some(()));
    site.kill(&[1, 2]);
    for machine in [1, 2] {
        stdout(site.recover(machine, &format!("--export {machine}.survey")));
    }
    for machine in [1, 2] {
        let plan = parsed(site.recover(machine, "--survey 1.survey 2.survey --yes --json"));
        assert_eq!(outlook(&plan, "t"), json!([[2], 100, "none"]));
        assert_eq!(plan["metadata_complete"], true);
    }
    site.serve(&[1, 2]);
    site.await_replicas("t", 2);
    site.assert_holds("t", 100);
}
