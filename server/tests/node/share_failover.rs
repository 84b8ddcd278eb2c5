//! The stored state of a share group: where it starts, how it is reset, and that it survives failovers and a restore.
//!
//! Crashes and network partitions are tested in the cluster simulation.

use jangbu_engine::clock::now_ms;
use jangbu_remote::testing::{Fault, Memory};
use jangbu_server::Node;
use jangbu_server::restore::Request;
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::create_topics_request::CreatableReplicaAssignment;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, BrokerId, DeleteGroupsRequest, ShareGroupHeartbeatRequest,
};
use kafka_protocol::records::Compression;
use tempfile::tempdir;

use crate::authorization_admin::text;
use crate::configs::{TOPIC, set};
use crate::consumer_groups::group;
use crate::forming::{Plan, stop_all, tells};
use crate::harness::{Client, NO_SEQUENCE, config, start, timed_batch, topic_name};
use crate::rejoin::lose_disk;
use crate::replication::{create, topic};
use crate::restore::{GAP_END_MIN, back_up, original, restore, store};
use crate::share_client::{ACCEPT, REJECT, RELEASE, Worker};
use crate::share_delivery::{
    EARLIEST, LONG_BACKOFF, assert_gets_nothing, configure, coordinator, counted, produce, single,
    worker,
};
use crate::tiering;
use crate::transaction_client::{leader_node, stable_end};

/// Leaves offsets 0 and 3 finished, 1 released, 2 in a backoff, and 4 new.
async fn acknowledge_some(nodes: &[Node]) {
    configure(nodes, EARLIEST).await;
    produce(nodes, &[5]).await;
    let a = &mut worker(nodes, "a").await;
    assert_eq!(a.take(4).await, counted(0..4, 1));
    assert_eq!(a.acknowledge(&[(0, 1, &[ACCEPT, RELEASE])]).await, 0);
    configure(nodes, LONG_BACKOFF).await;
    assert_eq!(a.acknowledge(&[(2, 3, &[RELEASE, REJECT])]).await, 0);
}

async fn assert_the_rest_is_delivered(nodes: &[Node]) {
    let b = &mut worker(nodes, "b").await;
    assert_eq!(b.take(500).await, [(1, 2), (4, 1)]);
    configure(nodes, "jangbu.share.redelivery.backoff.ms=0").await;
    assert_eq!(b.take(500).await, [(2, 2)]);
}

/// Three nodes, with `t-0` on `count` of them. Its preferred leader is not the coordinator.
async fn cluster(plan: &Plan, count: i32) -> Vec<Node> {
    let nodes = plan.start_all([1, 2, 3]).await;
    tells(&nodes[0], &[1, 2, 3]).await;
    let id = coordinator(&nodes).await.id();
    let replicas = (id..id + count).map(|id| BrokerId(id % 3 + 1)).collect();
    let assigned = CreatableReplicaAssignment::default().with_broker_ids(replicas);
    assert_eq!(create(&nodes[0], topic("t", -1, -1).with_assignments(vec![assigned])).await.0, 0);
    nodes
}

async fn stop(nodes: &mut Vec<Node>, id: i32) {
    let at = nodes.iter().position(|node| node.id() == id).unwrap();
    nodes.remove(at).shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_keeps_acknowledgements_counts_and_backoffs() {
    let plan = Plan::new();
    let mut nodes = cluster(&plan, 3).await;
    acknowledge_some(&nodes).await;
    let leader = leader_node(&nodes, "t", 0).await.id();
    stop(&mut nodes, leader).await;
    assert_the_rest_is_delivered(&nodes).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_outlast_the_coordinator() {
    let plan = Plan::new();
    let mut nodes = cluster(&plan, 1).await;
    configure(&nodes, EARLIEST).await;
    produce(&nodes, &[3]).await;
    let a = &mut worker(&nodes, "a").await;
    assert_eq!(a.take(3).await, counted(0..3, 1));
    let id = coordinator(&nodes).await.id();
    stop(&mut nodes, id).await;
    assert_eq!(a.acknowledge(&[(0, 1, &[ACCEPT, RELEASE])]).await, 0);
    assert_eq!(worker(&nodes, "b").await.take(3).await, [(1, 2)]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_keeps_acknowledgements_counts_and_backoffs() {
    let (objects, dir) = (Memory::new(), tempdir().unwrap());
    let (_original, nodes) = original(&objects).await;
    acknowledge_some(&nodes).await;
    back_up(&objects).await;
    stop_all(nodes).await;
    restore(&Request::new(config(dir.path()), store(&objects))).await.unwrap();
    let nodes = vec![start(dir.path()).await];
    assert_the_rest_is_delivered(&nodes).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_of_a_relaxed_topic_repeats_nothing() {
    let (dir, nodes) = single().await;
    set(&mut Client::connect(&nodes[0]).await, TOPIC, "t", "jangbu.durability", "relaxed").await;
    acknowledge_some(&nodes).await;
    stop_all(nodes).await;
    let nodes = vec![start(dir.path()).await];
    assert_the_rest_is_delivered(&nodes).await;
    stop_all(nodes).await;
}

/// Accepts `first..=last` as the member `a`, and leaves the group empty.
async fn finish(nodes: &[Node], first: i64, last: i64) -> Worker {
    let mut a = worker(nodes, "a").await;
    assert_eq!(a.take(500).await, counted(first..last + 1, 1));
    assert_eq!(a.close(&[(first, last, &[ACCEPT])]).await, 0);
    let leave = ShareGroupHeartbeatRequest::default()
        .with_group_id(group("g"))
        .with_member_id(text("a"))
        .with_member_epoch(-1);
    assert_eq!(a.client.ask(&leave, 1).await.error_code, 0);
    a
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_and_a_deletion_reach_the_leader_before_its_next_delivery() {
    let (_dir, nodes) = single().await;
    produce(&nodes, &[5]).await;
    let client = &mut finish(&nodes, 0, 4).await.client;
    let recent = timed_batch(&[(now_ms(), "recent")], NO_SEQUENCE, Compression::None);
    assert_eq!(client.produce("t", 0, recent).await.base_offset, 5);

    let partition = AlterShareGroupOffsetsRequestPartition::default().with_start_offset(2);
    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(topic_name("t"))
        .with_partitions(vec![partition]);
    let reset =
        AlterShareGroupOffsetsRequest::default().with_group_id(group("g")).with_topics(vec![topic]);
    assert_eq!(client.ask(&reset, 0).await.error_code, 0);
    finish(&nodes, 2, 5).await;

    let delete = DeleteGroupsRequest::default().with_groups_names(vec![group("g")]);
    assert_eq!(client.ask(&delete, 2).await.results[0].error_code, 0);
    configure(&nodes, "share.auto.offset.reset=by_duration:PT1H").await;
    finish(&nodes, 5, 5).await;

    assert_eq!(client.ask(&delete, 2).await.results[0].error_code, 0);
    configure(&nodes, "share.auto.offset.reset=latest").await;
    let a = &mut worker(&nodes, "a").await;
    assert_gets_nothing(a).await;
    produce(&nodes, &[1]).await;
    assert_eq!(a.take(500).await, [(6, 1)]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_of_the_object_store_skips_no_tiered_record() {
    let (dir, objects) = (tempdir().unwrap(), Memory::new());
    let nodes = tiering::start([config(dir.path())], Some(&objects.register())).await;
    tiering::create_both(&nodes).await;
    configure(&nodes, EARLIEST).await;
    produce(&nodes, &[3]).await;
    tiering::reaches(&nodes, tiering::EARLIEST_LOCAL, 3).await;
    objects.set_hook(|_, _| Fault::Fail);
    produce(&nodes, &[1]).await;
    let a = &mut worker(&nodes, "a").await;
    assert_gets_nothing(a).await;
    objects.set_hook(|_, _| Fault::None);
    assert_eq!(a.take(3).await, counted(0..3, 1));
    assert_eq!(a.take(3).await, [(3, 1)]);
    assert_eq!(a.acknowledge(&[(1, 1, &[RELEASE])]).await, 0);
    assert_eq!(a.take(3).await, [(1, 2)]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_records_after_a_lost_disk_are_delivered() {
    let mut plan = Plan::new();
    let mut nodes = cluster(&plan, 1).await;
    acknowledge_some(&nodes).await;
    let leader = leader_node(&nodes, "t", 0).await.id();
    lose_disk(&mut plan, &mut nodes, leader.try_into().unwrap()).await;
    produce(&nodes, &[8]).await;
    let end = stable_end(&nodes, "t", 0).await;
    assert!(end - 8 >= GAP_END_MIN, "{end}");
    assert_eq!(worker(&nodes, "b").await.take(500).await, counted(end - 8..end, 1));
    stop_all(nodes).await;
}
