//! A topic that accepted `max.message.bytes` of 100 MiB stores, replicates and serves a 70 MiB record.
//! A request above `request_bytes_max` gets an error code.

use std::time::Duration;

use bytes::Bytes;
use jangbu_client::{Compression, ConsumerConfig, KeyQuery, Position, ProducerConfig, Record};
use jangbu_server::{Config, Node};
use kafka_protocol::ResponseError;
use tempfile::tempdir;

use crate::configs::{TOPIC, set};
use crate::forming::{Plan, started, stop_all, tells};
use crate::harness::{Client, NO_SEQUENCE, batch, config, produce_request, start, start_node};
use crate::keys::{compacted, http, key_client};
use crate::replication::{create, leader, until};

const VALUE_BYTES: usize = 70 << 20;

fn large() -> Bytes {
    "0123456789".repeat(VALUE_BYTES / 10).into()
}

async fn create_large(node: &Node, replicas: i16) {
    assert_eq!(create(node, compacted("t", 1, replicas)).await.0, 0);
    set(&mut Client::connect(node).await, TOPIC, "t", "max.message.bytes", "104857600").await;
}

async fn send(node: &Node, key: &'static str, compression: Compression) {
    let config = ProducerConfig::default().with_record_bytes_max(100 << 20);
    let producer = key_client(node).await.producer(config.with_compression(compression));
    producer.send("t", Record::new(Some(key), large())).await.unwrap().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn one_node_serves_a_large_record_after_a_restart_compressed_or_not() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    create_large(&node, 1).await;
    send(&node, "plain", Compression::None).await;
    send(&node, "packed", Compression::Zstd).await;
    node.shutdown().await;
    let node = start(dir.path()).await;
    let client = key_client(&node).await;
    for key in ["plain", "packed"] {
        let found = client.look_up("t", &KeyQuery::key(key)).await.unwrap();
        assert!(found.records[0].record.value == Some(large()), "{key}");
    }
    let mut consumer = client.consumer(ConsumerConfig::default());
    consumer.assign_at("t", 0, Position::Earliest).await.unwrap();
    let first = until("a record", async || {
        consumer.poll(Duration::from_secs(1)).await.unwrap().into_iter().next()
    });
    assert!(first.await.record.value == Some(large()));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_record_reaches_a_follower_that_was_away_and_is_served_by_every_node() {
    let plan = Plan::new();
    let mut nodes = plan.start_all([1, 2, 3]).await;
    tells(&nodes[0], &[1, 2, 3]).await;
    create_large(&nodes[0], 3).await;
    for node in &nodes {
        let mut client = Client::connect(node).await;
        until("the config is known", async || {
            let known =
                crate::configs::described(&mut client, TOPIC, "t", "max.message.bytes").await;
            known.contains("104857600").then_some(())
        })
        .await;
    }
    nodes.pop().unwrap().shutdown().await;
    leader(&nodes[0], "t", 0, &[1, 2]).await;
    send(&nodes[0], "k", Compression::None).await;
    nodes.push(started(plan.start(3)).await);
    // First from the replica that caught up, then through each node from the leader.
    for (node, query) in [(2, "?stale-ok"), (0, ""), (1, ""), (2, "")] {
        let found = until("the record", async || {
            let response = http(&nodes[node], &format!("/topics/t/keys/k{query}"), "").await;
            (response.status == 200).then_some(response.body)
        });
        assert!(found.await.as_bytes() == large(), "node {node}{query}");
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_above_the_limit_is_refused_and_its_connection_goes_on() {
    let dir = tempdir().unwrap();
    let settings = Config { request_bytes_max: 1 << 20, ..config(dir.path()) };
    let node = start_node(settings).await.unwrap();
    let mut client = Client::connect(&node).await;
    client.create_topic("t", 1).await;
    let request = produce_request("t", 0, batch(&[&"x".repeat(2 << 20)], NO_SEQUENCE));
    for version in 3..=13 {
        let response = client.ask(&request, version).await;
        let refused = &response.responses[0].partition_responses[0];
        assert_eq!(refused.error_code, ResponseError::MessageTooLarge.code(), "version {version}");
        assert!(refused.error_message.as_ref().is_none_or(|it| it.contains("request_bytes_max")));
    }
    let stored = client.produce("t", 0, batch(&["small"], NO_SEQUENCE)).await;
    assert_eq!((stored.error_code, stored.base_offset), (0, 0));
    node.shutdown().await;
}
