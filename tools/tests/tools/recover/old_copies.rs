//! Brokers that are restored from snapshots of their volumes, or cloned: "Snapshots and clones" in docs/guides/recovery.md.

use std::path::PathBuf;
use std::time::Duration;

use jangbu_client::{Client, Config, TopicPartition};
use serde_json::Value;

use super::site::Site;
use crate::harness::until;

/// Three brokers, and the topic `t` with 10 rows.
fn site() -> Site {
    let site = Site::start(3);
    site.ok("topic create t --partitions 1 --replication-factor 3");
    site.produce("t", 0..10);
    site.await_replicas("t", 3);
    site
}

/// Copies a broker's directory and restarts it, so that the running ones see it in a later state.
fn snapshot(site: &mut Site, machine: usize) -> PathBuf {
    let copy = site.path(&format!("{machine}.copy"));
    site.kill(&[machine]);
    site.copy(machine, &copy);
    site.serve(&[machine]);
    settle();
    copy
}

/// Lets the brokers store what they have seen and committed. Nothing shows that from outside.
fn settle() {
    std::thread::sleep(Duration::from_secs(2));
}

/// Creates a topic on the two brokers beside the stopped one, which gets replicas until it is marked dead.
fn create_without(site: &Site, topic: &str, stopped: i32) {
    until("only the stopped broker is marked dead", || {
        (site.json("cluster status")?["dead"] == Value::from([stopped])).then_some(())
    });
    site.ok(&format!("topic create {topic} --partitions 1 --replication-factor 2"));
}

fn conflicts(site: &Site) -> Vec<Value> {
    let listed = until("a broker responds", || site.json("cluster conflicts"));
    listed["conflicts"].as_array().unwrap().clone()
}

#[test]
fn a_restored_broker_never_votes_on_its_old_state_and_is_renewed() {
    let mut site = site();
    let copy = snapshot(&mut site, 2);
    site.ok("topic create later --partitions 1 --replication-factor 3");
    site.kill(&[3]);
    site.produce("t", 10..30);
    site.kill(&[1, 2]);
    site.restore(2, &copy);
    site.launch(&[2, 3]);
    site.await_log(2, "does not vote until it is renewed; start node 1");
    site.serve(&[1]);
    site.await_replicas("t", 3);
    site.await_replicas("later", 3);
    site.assert_holds("t", 30);
    assert_eq!(conflicts(&site), [Value::Null; 0]);
}

#[test]
fn staggered_snapshots_of_all_brokers_continue_from_the_newest_logs() {
    let mut site = site();
    site.create_on("two", &[1, 2]);
    let first = snapshot(&mut site, 1);
    site.produce("two", 0..5);
    let second = snapshot(&mut site, 2);
    site.create_on("young", &[1, 2]);
    site.produce("t", 10..20);
    site.await_replicas("t", 3);
    settle();
    site.kill(&[1, 2, 3]);
    site.restore(1, &first);
    site.restore(2, &second);
    site.launch(&[1, 3]);
    site.await_log(1, "start node 2");
    site.serve(&[2]);
    for (topic, count) in [("t", 20), ("two", 5), ("young", 0)] {
        site.produce(topic, count..count + 1);
        site.assert_holds(topic, count + 1);
    }
    assert_eq!(conflicts(&site), [Value::Null; 0]);
}

#[test]
fn the_original_of_a_running_clone_exits() {
    let mut site = site();
    site.kill(&[3]);
    site.copy(3, &site.data(4));
    assert_eq!(site.serve(&[4]), [3]);
    site.assert_refuse_to_serve(&[3], "two nodes have the ID 3");
    site.produce("t", 10..20);
    site.await_replicas("t", 3);
}

#[test]
fn records_of_a_second_history_are_kept_until_the_operator_appends_or_discards_them() {
    let mut site = site();
    site.kill(&[3]);
    let copy = snapshot(&mut site, 2);
    create_without(&site, "forgotten", 3);
    site.produce("forgotten", 0..3);
    site.produce("t", 15..35);
    settle();
    site.kill(&[1, 2]);
    site.restore(2, &copy);
    site.serve(&[2, 3]);
    // Its group id is that of `forgotten`. Restarts raise the terms past those of the first history.
    for name in ["new", "newer", "newest"] {
        site.kill(&[2, 3]);
        site.serve(&[2, 3]);
        create_without(&site, name, 1);
    }
    site.produce("t", 10..15);
    site.serve(&[1]);
    site.await_replicas("t", 3);
    site.assert_holds("t", 15);

    let health = site.json("cluster health").unwrap();
    let check = health["checks"].as_array().unwrap().iter().find(|it| it["name"] == "conflicts");
    assert_eq!(check.unwrap()["findings"][0]["partitions"], Value::from(["forgotten-0", "t-0"]));
    let ids: Vec<_> =
        conflicts(&site).iter().map(|it| it["id"].as_str().unwrap().to_owned()).collect();
    let [metadata, forgotten, t] = &ids[..] else { panic!("{ids:?}") };
    assert_eq!(site.ok(&format!("cluster conflicts --print {forgotten}")).lines().count(), 3);
    assert_eq!(site.json(&format!("cluster conflicts --discard {forgotten}")), None, "unconfirmed");
    site.ok(&format!("cluster conflicts --discard {forgotten} --yes"));
    site.ok(&format!("cluster conflicts --discard {metadata}"));
    assert!((1..=3).any(|machine| site.log(machine).contains("discard_conflict")), "it is audited");
    site.kill(&[1]);
    site.serve(&[1]);
    // As if an interrupted run had appended the first five, which had the offsets from 10 on.
    site.produce("t", 15..20);
    site.ok(&format!("group reset jangbu-conflict-{t} --topic t --to-offset 15"));
    assert_eq!(site.json(&format!("cluster conflicts --append {t}")).unwrap()["records"], 15);
    site.assert_holds("t", 35);
    assert_eq!(conflicts(&site), [Value::Null; 0]);
}

#[test]
fn a_single_broker_that_continues_from_a_snapshot_assigns_new_producer_ids() {
    let mut site = Site::start(1);
    site.ok("topic create t --partitions 1");
    let copy = snapshot(&mut site, 1);
    let new_producer = |site: &Site| {
        site.produce("t", 0..1);
        tokio::runtime::Runtime::new().unwrap().block_on(async {
            let client = Client::connect(Config::for_brokers(&site.brokers())).await.unwrap();
            let found = client.describe_producers(&[TopicPartition::new("t", 0)]).await.unwrap();
            found.into_values().flatten().next().unwrap().producer_id
        })
    };
    let before = new_producer(&site);
    site.kill(&[1]);
    site.restore(1, &copy);
    site.serve(&[1]);
    assert_ne!(new_producer(&site), before);
}

#[test]
fn a_sole_replica_that_moved_off_an_older_copy_is_reported_and_set_aside_by_the_original() {
    let mut site = Site::start(3);
    site.create_on("sole", &[3]);
    let (copy, original) = (snapshot(&mut site, 3), site.path("original"));
    site.produce("sole", 0..5);
    settle();
    site.kill(&[3]);
    site.copy(3, &original);
    site.restore(3, &copy);
    site.serve(&[3]);
    let await_notice = |site: &Site| {
        until("the loss is reported", || {
            site.health().contains("sole-0 from offset 0").then_some(())
        });
    };
    await_notice(&site);
    site.await_replicas("sole", 1);
    site.ok("cluster drain 3");
    site.kill(&[3]);
    site.serve(&[3]);
    await_notice(&site);
    site.kill(&[3]);
    site.restore(3, &original);
    site.serve(&[3]);
    let conflict = until("the records are set aside", || conflicts(&site).pop());
    let id = conflict["id"].as_str().unwrap();
    assert_eq!(site.ok(&format!("cluster conflicts --print {id}")).lines().count(), 5);
    assert_eq!(site.json("cluster drain 3"), None, "only that broker has them");
    site.ok(&format!("cluster conflicts --discard {id} --yes"));
    site.ok("cluster drain 3");
}
