//! Compression at rest and payload files as clients and operators see them.

use std::time::Duration;

use bytes::Bytes;
use jangbu_server::{Config, Node};
use tempfile::tempdir;

use crate::configs::{BROKER, TOPIC, set};
use crate::forming::{Plan, stop_all};
use crate::harness::{Client, NO_SEQUENCE, batch, config, record_bytes, start, start_node};
use crate::keys::{compacted, http, keyed};
use crate::metrics::whole_samples;
use crate::replication::{create, leader, topic, until};

const SIZE: &str = "jangbu_topic_size_bytes{topic=\"t\"}";
const COMPRESSED: &str = "jangbu_topic_compressed_size_bytes{topic=\"t\"}";
const LEVEL: &str = "jangbu.storage.compression.level";
const PAYLOADS: &str = "jangbu_payload_file_bytes";

fn json_batch(records: usize) -> Bytes {
    let line = |n| format!(r#"{{"flight":{n},"origin":"EWR","dep_delay":{}}}"#, n * 37 % 120);
    let lines: Vec<_> = (0..records).map(line).collect();
    batch(&lines.iter().map(String::as_str).collect::<Vec<_>>(), NO_SEQUENCE)
}

async fn metric(node: &Node, name: &str) -> i64 {
    whole_samples(node).await.get(name).copied().unwrap_or(0)
}

/// Whether the batch at `offset` is `sent`, but for the base offset and leader epoch.
async fn is_served(client: &mut Client, offset: i64, sent: &Bytes) -> bool {
    let served = record_bytes(&client.fetch("t", offset, 1, Duration::from_millis(100)).await);
    served.get(8..12) == sent.get(8..12) && served.get(16..sent.len()) == sent.get(16..)
}

#[tokio::test(flavor = "multi_thread")]
async fn json_is_compressed_at_a_topics_own_level_and_served_as_produced_also_after_a_restart() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    client.create_topic("t", 1).await;
    set(&mut client, TOPIC, "t", LEVEL, "3").await;
    let sent = [(0, json_batch(300)), (300, json_batch(10_000))];
    for (offset, batch) in &sent {
        assert_eq!(client.produce("t", 0, batch.clone()).await.base_offset, *offset);
        assert!(is_served(&mut client, *offset, batch).await);
    }
    let size = i64::try_from(sent[0].1.len() + sent[1].1.len()).unwrap();
    let compressed = metric(&node, COMPRESSED).await;
    assert!(compressed * 10 <= size * 4, "{compressed} of {size} bytes");
    assert_eq!(metric(&node, "jangbu_compression_input_bytes_total").await, size);
    assert_eq!(metric(&node, "jangbu_compression_output_bytes_total").await, compressed);
    node.shutdown().await;
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    for (offset, batch) in &sent {
        assert!(is_served(&mut client, *offset, batch).await);
    }
    assert_eq!((metric(&node, SIZE).await, metric(&node, COMPRESSED).await), (size, compressed));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn by_default_batches_are_compressed_only_when_they_are_flushed() {
    let dir = tempdir().unwrap();
    let node = start_node(Config { idle_ms: 2_000, ..config(dir.path()) }).await.unwrap();
    let mut client = Client::connect(&node).await;
    client.create_topic("t", 1).await;
    let sent = json_batch(100);
    for _ in 0..100 {
        assert_eq!(client.produce("t", 0, sent.clone()).await.error_code, 0);
    }
    assert_eq!(client.produce("t", 0, json_batch(10_000)).await.error_code, 0);
    let size = metric(&node, SIZE).await;
    until("the flush", async || (metric(&node, COMPRESSED).await * 10 <= size * 4).then_some(()))
        .await;
    assert!(is_served(&mut client, 5_000, &sent).await);
    assert_eq!(metric(&node, "jangbu_compression_input_bytes_total").await, 0);
    assert_eq!(metric(&node, PAYLOADS).await, 0);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn configs_turn_off_compression_and_payload_files() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    client.create_topic("t", 1).await;
    set(&mut client, TOPIC, "t", "jangbu.storage.compression", "none").await;
    let grows = async |client: &mut Client| {
        let before = metric(&node, PAYLOADS).await;
        assert_eq!(client.produce("t", 0, json_batch(5_000)).await.error_code, 0);
        metric(&node, PAYLOADS).await > before
    };
    until("a payload file", async || grows(&mut client).await.then_some(())).await;
    set(&mut client, BROKER, "", "jangbu.storage.payload.files", "false").await;
    until("inline storage", async || (!grows(&mut client).await).then_some(())).await;
    assert_eq!(metric(&node, SIZE).await, metric(&node, COMPRESSED).await);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_receive_batches_compressed_and_serve_the_original() {
    let plan = Plan::new();
    let mut nodes = plan.start_all([1, 2, 3]).await;
    assert_eq!(create(&nodes[0], topic("t", 1, 3)).await.0, 0);
    let first = leader(&nodes[0], "t", 0, &[1, 2, 3]).await;
    let first = nodes.remove(nodes.iter().position(|node| node.id() == first).unwrap());
    let sent = json_batch(10_000);
    let mut client = Client::connect(&first).await;
    set(&mut client, TOPIC, "t", LEVEL, "3").await;
    let stored =
        async || (client.produce("t", 0, sent.clone()).await.error_code == 0).then_some(());
    until("an acknowledgement", stored).await;
    for node in &nodes {
        until("replication", async || (metric(node, SIZE).await > 0).then_some(())).await;
        assert!(metric(node, COMPRESSED).await * 10 <= metric(node, SIZE).await * 4);
        assert_eq!(metric(node, "jangbu_compression_input_bytes_total").await, 0);
    }
    first.shutdown().await;
    let ids: Vec<_> = nodes.iter().map(Node::id).collect();
    let next = leader(&nodes[0], "t", 0, &ids).await;
    let mut client = Client::connect(nodes.iter().find(|node| node.id() == next).unwrap()).await;
    until("the batch", async || is_served(&mut client, 0, &sent).await.then_some(())).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_in_a_batch_that_is_compressed_at_rest_are_indexed() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    assert_eq!(create(&node, compacted("t", 1, 1)).await.0, 0);
    set(&mut Client::connect(&node).await, TOPIC, "t", LEVEL, "3").await;
    let value = "value ".repeat(5_000);
    let sent = keyed(&[(Some("k"), Some(&value), 1)], kafka_protocol::records::Compression::None);
    assert_eq!(Client::connect(&node).await.produce("t", 0, sent).await.error_code, 0);
    assert!(metric(&node, COMPRESSED).await < 500);
    assert_eq!(http(&node, "/topics/t/keys/k", "").await.body, value);
    node.shutdown().await;
}
