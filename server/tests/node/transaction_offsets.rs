//! Offsets in transactions (KIP-447), by raw requests: visibility, fencing, restart, failover and cleaning.

use std::slice::from_ref;

use futures_util::future::join_all;
use jangbu_server::Node;
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, DeleteGroupsRequest, ListGroupsRequest, OffsetFetchRequest,
    TxnOffsetCommitRequest,
};
use kafka_protocol::protocol::StrBytes;
use tempfile::tempdir;

use super::compaction::look_often;
use super::configs::{TOPIC, set};
use super::consumer_groups::{heard, joins};
use super::forming::{Plan, stop_all};
use super::groups::{commit, coordinator, group};
use super::harness::{Client, decoded, start, topic_name};
use super::replication::until;
use super::transaction_client::{
    Producer, Protocol, READ_UNCOMMITTED, fetch_at, is_retriable, settled, stable_end,
};

const OFFSETS: &str = "__consumer_offsets";
/// Its hash is 100, so it belongs to partition 0.
const GROUP: &str = "d";

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const OFFSET_METADATA_TOO_LARGE: i16 = 12;
const ILLEGAL_GENERATION: i16 = 22;
const UNKNOWN_MEMBER_ID: i16 = 25;
const INVALID_PRODUCER_EPOCH: i16 = 47;
const INVALID_TXN_STATE: i16 = 48;
const INVALID_PRODUCER_ID_MAPPING: i16 = 49;
const UNSTABLE_OFFSET_COMMIT: i16 = 88;
const TRANSACTION_ABORTABLE: i16 = 120;

/// Creates topic `t` and `__consumer_offsets`.
async fn prepare(node: &Node, partitions: i32) {
    Client::connect(node).await.create_topic("t", partitions).await;
    coordinator(node, GROUP).await;
}

/// The node that coordinates the group, once it is among `nodes`.
async fn group_node(nodes: &[Node]) -> &Node {
    let at = until("a group coordinator", async || {
        let id = coordinator(&nodes[0], GROUP).await;
        nodes.iter().position(|node| node.id() == id)
    });
    &nodes[at.await]
}

fn committing(producer: &Producer, partition: i32, offset: i64) -> TxnOffsetCommitRequest {
    let partition = TxnOffsetCommitRequestPartition::default()
        .with_partition_index(partition)
        .with_committed_offset(offset);
    let topic = TxnOffsetCommitRequestTopic::default()
        .with_name(topic_name("t"))
        .with_partitions(vec![partition]);
    TxnOffsetCommitRequest::default()
        .with_transactional_id(producer.transactional_id.clone())
        .with_group_id(group(GROUP))
        .with_producer_id(producer.id.into())
        .with_producer_epoch(producer.epoch)
        .with_topics(vec![topic])
}

/// The error code of the first partition, once it is not retriable.
async fn submit(nodes: &[Node], request: &TxnOffsetCommitRequest, version: i16) -> i16 {
    settled("TxnOffsetCommit", async || {
        let mut client = Client::connect(group_node(nodes).await).await;
        client.ask(request, version).await.topics[0].partitions[0].error_code
    })
    .await
}

/// Adds the group as the protocol requires. Returns the TxnOffsetCommit version to use.
async fn add_group(nodes: &[Node], producer: &Producer) -> i16 {
    if producer.protocol == Protocol::V2 {
        return 5;
    }
    let request = AddOffsetsToTxnRequest::default()
        .with_transactional_id(producer.transactional_id.clone())
        .with_producer_id(producer.id.into())
        .with_producer_epoch(producer.epoch)
        .with_group_id(group(GROUP));
    let adding = async || producer.connect(nodes).await.ask(&request, 3).await.error_code;
    assert_eq!(settled("AddOffsetsToTxn", adding).await, 0);
    3
}

async fn send_offset(nodes: &[Node], producer: &Producer, partition: i32, offset: i64) {
    let version = add_group(nodes, producer).await;
    assert_eq!(submit(nodes, &committing(producer, partition, offset), version).await, 0);
}

/// The offset and error code of a partition of `t`.
async fn fetch(nodes: &[Node], partition: i32, require_stable: bool) -> (i64, i16) {
    let topic = OffsetFetchRequestTopic::default()
        .with_name(topic_name("t"))
        .with_partition_indexes(vec![partition]);
    let request = OffsetFetchRequest::default()
        .with_group_id(group(GROUP))
        .with_topics(Some(vec![topic]))
        .with_require_stable(require_stable);
    until("OffsetFetch", async || {
        let response = Client::connect(group_node(nodes).await).await.ask(&request, 7).await;
        assert!(response.error_code == 0 || is_retriable(response.error_code));
        let found = &response.topics.first()?.partitions[0];
        Some((found.committed_offset, found.error_code))
    })
    .await
}

/// The offset of a partition of `t`, once it is stable.
async fn stable(nodes: &[Node], partition: i32) -> i64 {
    until("a stable offset", async || {
        let (offset, code) = fetch(nodes, partition, true).await;
        (code != UNSTABLE_OFFSET_COMMIT).then_some(offset)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offset_is_unstable_until_its_marker_and_counts_only_if_committed() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let nodes = from_ref(&node);
    prepare(&node, 2).await;
    for (partition, protocol) in (0..).zip(Protocol::BOTH) {
        let mut producer = Producer::init(nodes, &format!("{protocol:?}"), protocol).await;
        send_offset(nodes, &producer, partition, 5).await;
        assert_eq!(fetch(nodes, partition, false).await, (-1, 0));
        assert_eq!(fetch(nodes, partition, true).await, (-1, UNSTABLE_OFFSET_COMMIT));
        assert_eq!(fetch(nodes, 1 - partition, true).await.1, 0);
        producer.commit(nodes).await;
        stable_end(nodes, OFFSETS, 0).await;
        assert_eq!(fetch(nodes, partition, true).await, (5, 0), "the marker is in the log");

        send_offset(nodes, &producer, partition, 6).await;
        assert_eq!(fetch(nodes, partition, false).await, (5, 0));
        producer.abort(nodes).await;
        assert_eq!(stable(nodes, partition).await, 5);
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn require_stable_applies_to_all_topics_and_to_each_group() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let nodes = from_ref(&node);
    prepare(&node, 2).await;
    assert_eq!(commit(&node, GROUP, "", -1, 1).await, 0);
    assert_eq!(commit(&node, "other", "", -1, 2).await, 0);
    let producer = Producer::init(nodes, "p", Protocol::V2).await;
    send_offset(nodes, &producer, 0, 5).await;
    send_offset(nodes, &producer, 1, 6).await;

    let named = OffsetFetchRequestTopics::default()
        .with_name(topic_name("t"))
        .with_partition_indexes(vec![0, 1]);
    let unstable = (-1, UNSTABLE_OFFSET_COMMIT);
    for (topics, expected) in [
        (None, [vec![unstable], vec![(2, 0)]]),
        (Some(vec![named]), [vec![unstable, unstable], vec![(2, 0), (-1, 0)]]),
    ] {
        let groups = [GROUP, "other"].map(|name| {
            OffsetFetchRequestGroup::default()
                .with_group_id(group(name))
                .with_topics(topics.clone())
        });
        let request =
            OffsetFetchRequest::default().with_groups(groups.into()).with_require_stable(true);
        let response = Client::connect(&node).await.ask(&request, 9).await;
        let found = response.groups.iter().map(|group| {
            let partitions = group.topics[0].partitions.iter();
            partitions.map(|p| (p.committed_offset, p.error_code)).collect::<Vec<_>>()
        });
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_coordinator_applies_a_marker_without_being_asked() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let nodes = from_ref(&node);
    prepare(&node, 1).await;
    let mut producer = Producer::init(nodes, "p", Protocol::V2).await;
    send_offset(nodes, &producer, 0, 5).await;
    let listed = async || {
        let response = Client::connect(&node).await.ask(&ListGroupsRequest::default(), 4).await;
        (response.error_code == 0).then_some(response.groups.len())
    };
    assert_eq!(until("ListGroups", &listed).await, 1);
    producer.abort(nodes).await;
    until("the group is forgotten", async || listed().await.filter(|count| *count == 0)).await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offset_outside_a_transaction_is_refused_and_leaves_none_open() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let nodes = from_ref(&node);
    prepare(&node, 1).await;
    let mut producer = Producer::init(nodes, "v1", Protocol::V1).await;
    let request = committing(&producer, 0, 9);
    for version in 0..=3 {
        assert_eq!(submit(nodes, &request, version).await, INVALID_TXN_STATE);
    }
    assert_eq!(submit(nodes, &request, 4).await, TRANSACTION_ABORTABLE);
    for id in [-1, producer.id + 1_000] {
        let other = request.clone().with_producer_id(id.into());
        assert_eq!(submit(nodes, &other, 5).await, INVALID_PRODUCER_ID_MAPPING);
    }
    send_offset(nodes, &producer, 0, 5).await;
    producer.commit(nodes).await;
    assert_eq!(stable(nodes, 0).await, 5);
    assert_eq!(submit(nodes, &request, 3).await, INVALID_TXN_STATE, "it is late");

    let zombie = Producer::init(nodes, "v2", Protocol::V2).await;
    send_offset(nodes, &zombie, 0, 6).await;
    Producer::init(nodes, "v2", Protocol::V2).await;
    assert_eq!(submit(nodes, &committing(&zombie, 0, 7), 5).await, INVALID_PRODUCER_EPOCH);
    stable_end(nodes, OFFSETS, 0).await;
    assert_eq!(fetch(nodes, 0, true).await, (5, 0));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_and_partitions_are_checked() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let nodes = from_ref(&node);
    prepare(&node, 2).await;
    let epoch = heard(&node, &joins(GROUP, "a")).await.member_epoch;
    let mut producer = Producer::init(nodes, "p", Protocol::V2).await;
    let by = |member: &'static str, epoch: i32| {
        committing(&producer, 0, 5)
            .with_member_id(StrBytes::from_static_str(member))
            .with_generation_id_or_member_epoch(epoch)
    };
    assert_eq!(submit(nodes, &by("b", epoch), 5).await, UNKNOWN_MEMBER_ID);
    assert_eq!(submit(nodes, &by("a", epoch + 1), 5).await, ILLEGAL_GENERATION);
    assert_eq!(fetch(nodes, 0, true).await, (-1, 0));

    let mut request = by("a", epoch);
    let partitions = &mut request.topics[0].partitions;
    let large = Some(StrBytes::from_string("m".repeat(5_000)));
    partitions.push(partitions[0].clone().with_partition_index(1).with_committed_metadata(large));
    partitions.push(partitions[0].clone().with_partition_index(2));
    let response = Client::connect(&node).await.ask(&request, 5).await;
    let codes: Vec<i16> = response.topics[0].partitions.iter().map(|p| p.error_code).collect();
    assert_eq!(codes, [0, OFFSET_METADATA_TOO_LARGE, UNKNOWN_TOPIC_OR_PARTITION]);
    producer.commit(nodes).await;
    assert_eq!((stable(nodes, 0).await, stable(nodes, 1).await), (5, -1));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_commit_or_deletion_beats_a_transaction_also_after_a_restart() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let nodes = from_ref(&node);
    prepare(&node, 3).await;
    let mut producer = Producer::init(nodes, "p", Protocol::V1).await;
    send_offset(nodes, &producer, 1, 5).await;
    let delete = DeleteGroupsRequest::default().with_groups_names(vec![group(GROUP)]);
    assert_eq!(Client::connect(&node).await.ask(&delete, 2).await.results[0].error_code, 0);
    send_offset(nodes, &producer, 0, 6).await;
    send_offset(nodes, &producer, 2, 7).await;
    assert_eq!(commit(&node, GROUP, "", -1, 8).await, 0);
    node.shutdown().await;

    let node = start(dir.path()).await;
    let nodes = from_ref(&node);
    assert_eq!(fetch(nodes, 2, true).await, (-1, UNSTABLE_OFFSET_COMMIT));
    producer.commit(nodes).await;
    for (partition, offset) in [(0, 8), (1, -1), (2, 7)] {
        assert_eq!(stable(nodes, partition).await, offset);
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pending_offsets_survive_their_group_coordinator() {
    let plan = Plan::new();
    let mut nodes = plan.start_all([1, 2, 3]).await;
    prepare(&nodes[0], 2).await;
    let mut commits = Producer::init(&nodes, "commits", Protocol::V1).await;
    let mut aborts = Producer::init(&nodes, "aborts", Protocol::V2).await;
    send_offset(&nodes, &aborts, 1, 4).await;
    aborts.commit(&nodes).await;
    send_offset(&nodes, &commits, 0, 5).await;
    send_offset(&nodes, &aborts, 1, 6).await;
    let first = group_node(&nodes).await.id();
    let at = nodes.iter().position(|node| node.id() == first).unwrap();
    nodes.remove(at).shutdown().await;

    assert_eq!(fetch(&nodes, 0, true).await, (-1, UNSTABLE_OFFSET_COMMIT));
    assert_eq!(fetch(&nodes, 1, false).await, (4, 0));
    send_offset(&nodes, &commits, 0, 7).await;
    commits.commit(&nodes).await;
    aborts.abort(&nodes).await;
    assert_eq!((stable(&nodes, 0).await, stable(&nodes, 1).await), (7, 4));
    stop_all(nodes).await;
}

/// Runs `count` transactions with the offsets 1 to `count`, and aborts the even ones.
async fn run_transactions(nodes: &[Node], partition: i32, protocol: Protocol, count: i64) {
    let mut producer = Producer::init(nodes, &format!("p{partition}"), protocol).await;
    for offset in 1..=count {
        send_offset(nodes, &producer, partition, offset).await;
        match offset % 2 {
            0 => producer.abort(nodes).await,
            _ => producer.commit(nodes).await,
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_stays_small_under_concurrent_transactions_and_replays_once_cleaned() {
    const PRODUCERS: i32 = 8;
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let nodes = from_ref(&node);
    prepare(&node, PRODUCERS).await;
    look_often(&node).await;
    let mut client = Client::connect(&node).await;
    for (config, value) in
        [("segment.ms", "100"), ("delete.retention.ms", "0"), ("min.cleanable.dirty.ratio", "0")]
    {
        set(&mut client, TOPIC, OFFSETS, config, value).await;
    }
    let producers = (0..PRODUCERS).zip(Protocol::BOTH.into_iter().cycle());
    join_all(
        producers.map(|(partition, protocol)| run_transactions(nodes, partition, protocol, 40)),
    )
    .await;
    assert!(stable_end(nodes, OFFSETS, 0).await >= 640);
    // Of each producer: its last committed offset with that marker, and its last batch.
    let small = usize::try_from(3 * PRODUCERS).unwrap();
    until("records and markers are cleaned", async || {
        let data = fetch_at(nodes, OFFSETS, 0, 0, READ_UNCOMMITTED).await;
        (decoded(data.records.unwrap_or_default()).len() <= small).then_some(())
    })
    .await;
    for partition in 0..PRODUCERS {
        assert_eq!(fetch(nodes, partition, true).await, (39, 0));
    }
    node.shutdown().await;

    let node = start(dir.path()).await;
    for partition in 0..PRODUCERS {
        assert_eq!(fetch(from_ref(&node), partition, true).await, (39, 0));
    }
    node.shutdown().await;
}
