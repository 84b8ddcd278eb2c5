//! No restore leaves a group that the cluster or its backup knows without a position.

use std::time::Duration;

use jangbu_client::{RestoreOptions, TopicPartition};
use jangbu_remote::testing::Memory;
use jangbu_server::restore::Request;
use jangbu_server::{Config, Node};
use tempfile::{TempDir, tempdir};

use crate::backup_rounds::back_up;
use crate::consumer_groups::{heard, joins};
use crate::forming::stop_all;
use crate::groups;
use crate::harness::{Client, config, start, start_node};
use crate::replication::produce;
use crate::restore::{backed_up, restore, store};
use crate::retention::delete_records;
use crate::share_client::REJECT;
use crate::share_delivery::{self, configure, worker};
use crate::tiering::{EARLIEST, offset};
use crate::transaction_client::{consume, stable_end};

const DAY: Duration = Duration::from_secs(86_400);

/// A node that writes restore points only on request, with three records in the topic `t`.
async fn original(objects: &Memory) -> (TempDir, Vec<Node>) {
    let dir = tempdir().unwrap();
    let hourly = Config { backup_interval_ms: 3_600_000, ..backed_up(config(dir.path()), objects) };
    let nodes = vec![start_node(hourly).await.unwrap()];
    Client::connect(&nodes[0]).await.create_topic("t", 1).await;
    for value in ["one", "two", "three"] {
        produce(&nodes, "t", value).await;
    }
    (dir, nodes)
}

async fn admin(node: &Node) -> jangbu_client::Client {
    let config = jangbu_client::Config::for_brokers(&node.kafka_addr().to_string());
    jangbu_client::Client::connect(config).await.unwrap()
}

async fn commit(node: &Node, group: &str, offset: i64) {
    groups::coordinator(node, group).await;
    assert_eq!(groups::commit(node, group, "", -1, offset).await, 0);
}

async fn position(node: &Node, group: &str, topic: &str) -> Option<i64> {
    let committed = admin(node).await.committed(group).await.unwrap();
    committed.get(&TopicPartition::new(topic, 0)).map(|it| it.offset)
}

async fn delete(node: &Node) {
    Client::connect(node).await.delete_topic("t").await;
}

/// Restores `t` as `name`, and returns whether the groups have their positions.
async fn restore_topic(node: &Node, name: &str, time_ms: i64, options: RestoreOptions) -> bool {
    let admin = admin(node).await;
    let restored = admin.restore_topic_with("t", name, Some(time_ms), DAY, options, |_| ()).await;
    restored.unwrap().has_positions
}

#[tokio::test(flavor = "multi_thread")]
async fn running_members_get_the_position_of_the_point_or_else_the_log_start() {
    let objects = Memory::new();
    let (_dir, nodes) = original(&objects).await;
    let node = &nodes[0];
    commit(node, "known", 2).await;
    let time_ms = back_up(node).await;
    for group in ["known", "unknown"] {
        assert_eq!(heard(node, &joins(group, "a")).await.error_code, 0);
    }
    delete(node).await;
    assert!(restore_topic(node, "t", time_ms, RestoreOptions::default()).await);
    assert_eq!(position(node, "known", "t").await, Some(2));
    assert_eq!(position(node, "unknown", "t").await, Some(0));
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_is_younger_than_the_last_point_gets_the_log_start() {
    let objects = Memory::new();
    let (_dir, nodes) = original(&objects).await;
    let node = &nodes[0];
    let time_ms = back_up(node).await;
    commit(node, "young", 2).await;
    delete(node).await;
    assert!(restore_topic(node, "t", time_ms, RestoreOptions::default()).await);
    assert_eq!(position(node, "young", "t").await, Some(0));
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_share_group_continues_at_its_first_unfinished_record_and_keeps_its_parked_ones() {
    let objects = Memory::new();
    let (_dir, nodes) = original(&objects).await;
    configure(&nodes, share_delivery::EARLIEST).await;
    let mut a = worker(&nodes, "a").await;
    assert_eq!(a.take(1).await, [(0, 1)]);
    assert_eq!(a.close(&[(0, 0, &[REJECT])]).await, 0);
    let time_ms = back_up(&nodes[0]).await;
    delete(&nodes[0]).await;
    assert!(restore_topic(&nodes[0], "t", time_ms, RestoreOptions::default()).await);
    assert_eq!(worker(&nodes, "b").await.take(1).await, [(1, 1)]);
    let offsets = admin(&nodes[0]).await.share_offsets("g").await.unwrap();
    assert_eq!(offsets.values().map(|it| it.parked).sum::<u64>(), 1);
    let listed = admin(&nodes[0]).await.restore_point_positions("t", Some(time_ms), None).await;
    assert_eq!(listed.unwrap().queues["g"][&0], 0, "an offset alone must repeat the parked record");
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_only_a_later_point_knows_gets_that_position_within_the_restored_log() {
    let objects = Memory::new();
    let (_dir, nodes) = original(&objects).await;
    let node = &nodes[0];
    commit(node, "known", 1).await;
    let time_ms = back_up(node).await;
    produce(&nodes, "t", "lost").await;
    for (group, offset) in [("known", 4), ("behind", 2), ("ahead", 4)] {
        commit(node, group, offset).await;
    }
    back_up(node).await;
    delete(node).await;
    back_up(node).await;
    assert!(restore_topic(node, "t", time_ms, RestoreOptions::default()).await);
    let new = produce(&nodes, "t", "new").await;
    for (group, offset) in [("known", 1), ("behind", 2), ("ahead", new)] {
        assert_eq!(position(node, group, "t").await, Some(offset), "{group}");
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_of_a_topic_that_was_restored_in_between_gets_the_log_start() {
    let (objects, dir) = (Memory::new(), tempdir().unwrap());
    let (_original, nodes) = original(&objects).await;
    let (node, options) = (&nodes[0], RestoreOptions::default());
    let time_ms = back_up(node).await;
    delete(node).await;
    restore_topic(node, "t", time_ms, options).await;
    commit(node, "g", 2).await;
    back_up(node).await;
    delete(node).await;
    restore_topic(node, "t", time_ms, options).await;
    assert_eq!(position(node, "g", "t").await, Some(0));
    stop_all(nodes).await;

    let to_ms = Some(time_ms);
    restore(&Request { to_ms, ..Request::new(config(dir.path()), store(&objects)) }).await.unwrap();
    let nodes = vec![start(dir.path()).await];
    assert_eq!(position(&nodes[0], "g", "t").await, Some(0));
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_position_is_restored_under_another_name_or_on_request() {
    let objects = Memory::new();
    let (_dir, nodes) = original(&objects).await;
    let node = &nodes[0];
    commit(node, "g", 2).await;
    let time_ms = back_up(node).await;
    let mut options = RestoreOptions::default();
    assert!(!restore_topic(node, "copy", time_ms, options).await);
    assert_eq!(position(node, "g", "copy").await, None);
    assert_eq!(position(node, "g", "t").await, Some(2));
    delete(node).await;
    options.skips_positions = true;
    assert!(!restore_topic(node, "t", time_ms, options).await);
    assert_eq!(groups::committed(node, "g").await.0, -1);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_from_a_point_before_the_first_group_has_that_group_at_the_log_start() {
    let (objects, dir) = (Memory::new(), tempdir().unwrap());
    let (_original, nodes) = original(&objects).await;
    assert_eq!(delete_records(&mut Client::connect(&nodes[0]).await, "t", 1).await, (0, 1));
    let to_ms = Some(back_up(&nodes[0]).await);
    commit(&nodes[0], "g", 3).await;
    back_up(&nodes[0]).await;
    stop_all(nodes).await;

    restore(&Request { to_ms, ..Request::new(config(dir.path()), store(&objects)) }).await.unwrap();
    let nodes = vec![start(dir.path()).await];
    stable_end(&nodes, "t", 0).await;
    assert_eq!(offset(&nodes, "t", EARLIEST).await, 1);
    assert_eq!(position(&nodes[0], "g", "t").await, Some(1));
    assert_eq!(consume(&nodes, "t", 1).await, ["two", "three"]);
    stop_all(nodes).await;
}
