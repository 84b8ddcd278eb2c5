//! The default replication factor depends on the cluster's size and not on which brokers are up, and two replicas come with a
//! warning.

use jangbu_server::{Config, Node};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{CreatePartitionsRequest, CreateTopicsRequest, MetadataRequest};
use tempfile::tempdir;

use super::configs::{BROKER, set};
use super::forming::{Plan, start, started, stop_all, tells};
use super::groups::{commit, committed, coordinator};
use super::harness::{Client, config, topic_name};
use super::metrics::whole_samples;
use super::ports::free_addresses;
use super::replication::{create, described, produce, topic, until};
use super::transaction_client::{Producer, Protocol};

const OFFSETS: &str = "__consumer_offsets";

/// Waits until the topic has `count` partitions, each with three replicas of which `in_sync` are in sync.
async fn wait_for_three_replicas(node: &Node, name: &str, count: usize, in_sync: usize) {
    until(&format!("{name} has 3 replicas, {in_sync} in sync"), async || {
        let partitions = described(node, name).await;
        let shapes = partitions.iter().map(|p| (p.replica_nodes.len(), p.isr_nodes.len()));
        shapes.eq(vec![(3, in_sync); count]).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_path_gives_three_replicas_while_a_broker_is_down() {
    let plan = Plan::new();
    let mut nodes = plan.start_all([1, 2, 3]).await;
    let mut client = Client::connect(&nodes[1]).await;
    set(&mut client, BROKER, "", "offsets.topic.num.partitions", "2").await;
    nodes.remove(0).shutdown().await;
    tells(&nodes[0], &[2, 3]).await;

    assert_eq!(create(&nodes[0], topic("default", 1, -1)).await, (0, 3));
    assert_eq!(create(&nodes[0], topic("explicit", 1, 3)).await, (0, 3));
    let missing = MetadataRequestTopic::default().with_name(Some(topic_name("automatic")));
    let request = MetadataRequest::default().with_topics(Some(vec![missing]));
    assert_eq!(client.ask(&request, 12).await.topics[0].error_code, 0);
    let more = CreatePartitionsTopic::default().with_name(topic_name("default")).with_count(3);
    let request = CreatePartitionsRequest::default().with_topics(vec![more.with_assignments(None)]);
    assert_eq!(client.ask(&request, 3).await.results[0].error_code, 0);
    coordinator(&nodes[0], "group").await;

    let topics = [("default", 3), ("explicit", 1), ("automatic", 1), (OFFSETS, 2)];
    for (name, count) in topics {
        wait_for_three_replicas(&nodes[0], name, count, 2).await;
    }
    assert_eq!(produce(&nodes, "default", "one").await, 0);
    nodes.insert(0, started(plan.start(1)).await);
    for (name, count) in topics {
        wait_for_three_replicas(&nodes[0], name, count, 3).await;
    }
    // A majority now needs the replica that was absent.
    nodes.pop().unwrap().shutdown().await;
    assert_eq!(produce(&nodes, "default", "two").await, 1);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_topic_of_a_cluster_has_three_replicas_and_only_two_draw_a_warning() {
    let plan = Plan::new();
    let [first, second, third] = [1, 2, 3].map(|node| plan.start(node));
    let first = started(first).await;
    let topics = [("default", -1), ("one", 1), ("two", 2)].map(|(name, f)| topic(name, 1, f));
    let request = CreateTopicsRequest::default().with_topics(topics.into());
    let response = Client::connect(&first).await.ask(&request, 7).await;
    let results = response.topics.iter().map(|result| {
        let message = result.error_message.as_deref().unwrap_or_default();
        (result.error_code, result.replication_factor, message.contains("no broker failure"))
    });
    assert_eq!(results.collect::<Vec<_>>(), [(0, 3, false), (0, 1, false), (0, 2, true)]);
    stop_all(vec![first, started(second).await, started(third).await]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn committed_offsets_and_transactional_ids_outlive_the_broker_that_the_cluster_grew_from() {
    let [address] = free_addresses();
    let dirs = [(); 3].map(|()| tempdir().unwrap());
    let small = |at: usize| Config { memory: Some(64 << 20), ..config(dirs[at].path()) };
    let first = started(start(Config { peer_listen: Some(address), ..small(0) })).await;
    let mut client = Client::connect(&first).await;
    set(&mut client, BROKER, "", "offsets.topic.num.partitions", "10").await;
    set(&mut client, BROKER, "", "transaction.state.log.num.partitions", "2").await;
    client.create_topic("t", 1).await;
    coordinator(&first, "group").await;
    assert_eq!(commit(&first, "group", "", -1, 42).await, 0);
    let producer = Producer::init(std::slice::from_ref(&first), "id", Protocol::V1).await;
    assert_eq!(described(&first, OFFSETS).await[0].replica_nodes.len(), 1);

    let mut others = Vec::new();
    for at in [1, 2] {
        let (join, peer_listen) = (Some(address.to_string()), "127.0.0.1:0".parse().ok());
        others.push(started(start(Config { join, peer_listen, ..small(at) })).await);
    }
    wait_for_three_replicas(&others[0], OFFSETS, 10, 3).await;
    wait_for_three_replicas(&others[0], "__transaction_state", 2, 3).await;
    assert_eq!(described(&first, "t").await[0].replica_nodes.len(), 1, "user topics stay");

    for node in &others {
        until("three metadata voters", async || {
            (whole_samples(node).await["jangbu_metadata_voters"] == 3).then_some(())
        })
        .await;
    }
    first.shutdown().await;
    let next = until("another coordinator", async || {
        let id = coordinator(&others[0], "group").await;
        others.iter().find(|node| node.id() == id)
    })
    .await;
    assert_eq!(committed(next, "group").await.0, 42);
    let next = Producer::init(&others, "id", Protocol::V1).await;
    assert_eq!(next.id, producer.id);
    stop_all(others).await;
}
