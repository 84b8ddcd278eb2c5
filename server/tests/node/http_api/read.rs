//! Pages of records and the history of a key, through any node, whatever the log holds.

use jangbu_server::Node;
use kafka_protocol::records::Compression;
use serde_json::Value;
use tempfile::{TempDir, tempdir};

use super::client::Http;
use crate::compaction::{look_often, removes};
use crate::forming::{Plan, started, stop_all, tells};
use crate::harness::{Client, noise, start};
use crate::keys::{Keyed, compacted, keyed, write};
use crate::quotas::alter;
use crate::replication::{create, topic, until};
use crate::retention::{create_with, delete_records};
use crate::transaction_client::{Producer, Protocol, leader_node, settled, stable_end};

pub(super) const T: &str = "/api/v1/topics/t";

pub(super) async fn single(partitions: i32) -> (TempDir, Node, Client, Http) {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    let mut client = Client::connect(&node).await;
    client.create_topic("t", partitions).await;
    let http = Http::new(&node);
    (dir, node, client, http)
}

/// Three nodes, and `t` with three partitions.
pub(super) async fn three(plan: &Plan, replicas: i16) -> Vec<Node> {
    let nodes = plan.start_all([1, 2, 3]).await;
    tells(&nodes[0], &[1, 2, 3]).await;
    assert_eq!(create(&nodes[0], topic("t", 3, replicas)).await.0, 0);
    nodes
}

/// Appends one batch to a partition of `t`, wherever it is led.
pub(super) async fn append(nodes: &[Node], partition: i32, records: &[Keyed<'_>]) {
    let code = settled("the batch is appended", async || {
        let mut client = Client::connect(leader_node(nodes, "t", partition).await).await;
        client.produce("t", partition, keyed(records, Compression::Lz4)).await.error_code
    });
    assert_eq!(code.await, 0);
}

fn field(page: &Value, name: &str) -> Vec<i64> {
    page["records"].as_array().unwrap().iter().map(|one| one[name].as_i64().unwrap()).collect()
}

/// Retries a 503: scans run at a low priority, so on a busy machine a read can time out.
async fn page(http: &Http, query: &str) -> Value {
    let path = format!("{T}/records?{query}");
    let read = async || Some(http.get(&path).await).filter(|response| response.status != 503);
    until(&path, read).await.expect(200)
}

/// A field of all records, read forwards in pages of `limit`; reading backwards must give the same.
async fn both_ways(http: &Http, limit: usize, query: &str, name: &str) -> Vec<i64> {
    let mut current = page(http, &format!("limit={limit}&{query}")).await;
    let mut forwards = field(&current, name);
    while current["at_end"] == false {
        let cursor = current["next_cursor"].as_str().unwrap();
        current = page(http, &format!("limit={limit}&cursor={cursor}&{query}")).await;
        forwards.extend(field(&current, name));
    }
    current = page(http, &format!("last={limit}&{query}")).await;
    assert_eq!(current["at_end"], true);
    let mut backwards = field(&current, name);
    while let Some(cursor) = current["previous_cursor"].as_str() {
        current = page(http, &format!("limit={limit}&cursor={cursor}&{query}")).await;
        backwards.splice(..0, field(&current, name));
    }
    assert_eq!(forwards, backwards);
    forwards
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_merges_partitions_and_an_offline_one_keeps_its_place() {
    let plan = Plan::new();
    let mut nodes = three(&plan, 1).await;
    for partition in 0..3 {
        let record = |index: i64| (None, Some("v"), 1000 + 3 * index + i64::from(partition));
        append(&nodes, partition, &(0..10).map(record).collect::<Vec<_>>()).await;
    }
    for node in &nodes {
        let http = Http::new(node);
        assert_eq!(both_ways(&http, 7, "", "timestamp").await, Vec::from_iter(1000..1030));
        assert_eq!(field(&page(&http, "timestamp=1027").await, "timestamp"), [1027, 1028, 1029]);
        assert_eq!(field(&page(&http, "offset=9&partition=2,0").await, "timestamp"), [1027, 1029]);
        assert_eq!(field(&page(&http, "last=2&partition=1").await, "offset"), [8, 9]);
    }
    let id = leader_node(&nodes, "t", 1).await.id();
    nodes.remove(nodes.iter().position(|node| node.id() == id).unwrap()).shutdown().await;
    let http = Http::new(&nodes[0]);
    let partial = page(&http, "").await;
    assert_eq!((field(&partial, "offset").len(), &partial["at_end"]), (20, &Value::Bool(false)));
    assert!(partial["warnings"][0].as_str().unwrap().starts_with("partition 1 is unavailable"));
    http.get(&format!("{T}/records?partition=1")).await.expect(503);
    nodes.push(started(plan.start(usize::try_from(id).unwrap())).await);
    let query = format!("cursor={}", partial["next_cursor"].as_str().unwrap());
    let rest = until("the partition is back", async || {
        Some(page(&http, &query).await).filter(|page| page["at_end"] == true)
    });
    assert_eq!(field(&rest.await, "partition"), [1; 10]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn markers_are_hidden_and_uncommitted_records_appear_only_on_request() {
    let (_dir, node, mut client, http) = single(1).await;
    let nodes = vec![node];
    let mut producer = Producer::init(&nodes, "p", Protocol::V1).await;
    producer.send(&nodes, "t", 0, "aborted").await;
    producer.abort(&nodes).await;
    stable_end(&nodes, "t", 0).await;
    assert_eq!(producer.send(&nodes, "t", 0, "kept").await, 2);
    producer.commit(&nodes).await;
    stable_end(&nodes, "t", 0).await;
    assert_eq!(producer.send(&nodes, "t", 0, "open").await, 4);
    write(&mut client, "t", 0, &[(None, Some("behind"), 1)]).await;
    assert_eq!(both_ways(&http, 1, "", "offset").await, [2]);
    assert_eq!(both_ways(&http, 1, "isolation=read_uncommitted", "offset").await, [0, 2, 4, 5]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_are_bounded_in_bytes_and_split_batches_exactly() {
    let (_dir, node, mut client, http) = single(1).await;
    let value = noise(1, 600_000);
    for _ in 0..10 {
        write(&mut client, "t", 0, &[(None, Some(&value), 1)]).await;
    }
    write(&mut client, "t", 0, &vec![(None, Some("small"), 1); 2500]).await;
    for (query, full) in [("", 6), ("truncate=10", 100)] {
        let page = page(&http, query).await;
        let count = field(&page, "offset").len();
        // On a busy machine, the time limit of a page may come first.
        let is_late = page["warnings"].to_string().contains("ran out of time");
        assert!(count == full || (is_late && count < full), "{count}: {}", page["warnings"]);
    }
    assert_eq!(both_ways(&http, 1000, "", "offset").await, Vec::from_iter(0..2510));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_that_decompresses_beyond_the_limit_is_skipped_with_a_warning() {
    let (_dir, node, mut client, http) = single(1).await;
    let bomb = keyed(&[(None, Some(&"0".repeat(65 << 20)), 1)], Compression::Zstd);
    assert_eq!(client.produce("t", 0, bomb).await.error_code, 0);
    write(&mut client, "t", 0, &[(None, Some("after"), 2)]).await;
    assert_eq!(both_ways(&http, 5, "", "offset").await, [1]);
    assert!(page(&http, "").await["warnings"][0].as_str().unwrap().contains("more than 64 MiB"));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cursor_survives_retention_but_not_its_topic() {
    let (_dir, node, mut client, http) = single(1).await;
    write(&mut client, "t", 0, &[(None, Some("v"), 1); 6]).await;
    let first = page(&http, "limit=1").await;
    let query = format!("cursor={}", first["next_cursor"].as_str().unwrap());
    assert_eq!(delete_records(&mut client, "t", 4).await.0, 0);
    let rest = page(&http, &query).await;
    assert_eq!(field(&rest, "offset"), [4, 5]);
    assert_eq!(rest["warnings"][0], "offsets 1 to 3 of partition 0 were deleted");
    assert_eq!(both_ways(&http, 1, "", "offset").await, [4, 5]);
    client.delete_topic("t").await;
    client.create_topic("t", 1).await;
    http.get(&format!("{T}/records?{query}")).await.expect(409);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_cross_the_gaps_of_compaction() {
    let (_dir, node, mut client, http) = single(1).await;
    client.delete_topic("t").await;
    let configs =
        [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0"), ("segment.ms", "1")];
    create_with(&mut client, "t", &configs).await;
    look_often(&node).await;
    write(&mut client, "t", 0, &[(Some("first"), Some("v"), 1)]).await;
    for _ in 0..5 {
        write(&mut client, "t", 0, &[(Some("hot"), Some("v"), 1); 200]).await;
    }
    write(&mut client, "t", 0, &[(Some("last"), Some("v"), 1_000_000)]).await;
    removes(&node, 999).await;
    assert_eq!(both_ways(&http, 1, "", "offset").await, [0, 1000, 1001]);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn history_merges_partitions_newest_first_and_needs_the_index() {
    let (_dir, node, mut client, http) = single(1).await;
    http.get(&format!("{T}/history?key=k")).await.expect(409);
    assert_eq!(create(&node, compacted("c", 2, 1)).await.0, 0);
    let records = [(Some("k"), Some("1"), 10), (Some("x"), Some("2"), 20), (Some("k"), None, 30)];
    write(&mut client, "c", 0, &records).await;
    write(&mut client, "c", 1, &[(Some("k"), Some("3"), 15)]).await;
    for (query, timestamps, has_more) in [
        ("key=k", &[30, 15, 10][..], false),
        ("key=k&limit=3", &[30, 15, 10], false),
        ("key_base64=aw==&limit=2", &[30, 15], true),
        ("key=k&partition=1", &[15], false),
        ("key=none", &[], false),
    ] {
        let history = http.get(&format!("/api/v1/topics/c/history?{query}")).await.expect(200);
        assert_eq!(field(&history, "timestamp"), timestamps, "{query}");
        assert_eq!(history["has_more"], has_more, "{query}");
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_fetch_quota_holds_across_connections() {
    let (_dir, node, mut client, http) = single(1).await;
    write(&mut client, "t", 0, &[(None, Some(&noise(1, 100_000)), 1)]).await;
    let entity = [("client-id", Some("jangbu-http"))];
    assert_eq!(alter(&mut client, &entity, "consumer_byte_rate", Some(10.0)).await, 0);
    let path = format!("{T}/records");
    until("a refusal", async || (http.get(&path).await.status == 429).then_some(())).await;
    assert_ne!(http.get(&path).await.header("retry-after").unwrap(), "1");
    let warning = http.events(&format!("{T}/tail?from=earliest")).await.next().await.unwrap();
    assert!(warning.data["message"].as_str().unwrap().contains("quota"), "{warning:?}");
    assert_eq!(alter(&mut client, &entity, "consumer_byte_rate", None).await, 0);
    assert_eq!(field(&page(&http, "").await, "offset"), [0]);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_parameters_are_refused_and_extreme_ones_are_harmless() {
    let (_dir, node, mut client, http) = single(1).await;
    write(&mut client, "t", 0, &[(None, Some("v"), 1)]).await;
    let invalid = "records?limit=0 records?last=1001 records?last=1&offset=0 records?offset=-1 \
        records?offset=0&from=latest records?timestamp=soon records?cursor=x records?partition=a \
        records?isolation=none tail?where=1%2B search?limit=0 search?bytes_max=-1 \
        search?limit=9223372036854775808 search?time_ms_max=600001 \
        search?key=a&key_base64=YQ search?key_base64=* search?until=never history";
    for path in invalid.split(' ') {
        assert_eq!(http.get(&format!("{T}/{path}")).await.status, 400, "{path}");
    }
    http.get(&format!("{T}/records?partition=1")).await.expect(404);
    http.get("/api/v1/topics/none/tail").await.expect(404);
    for start in ["offset", "timestamp"] {
        let beyond = page(&http, &format!("{start}={}", i64::MAX)).await;
        assert!(field(&beyond, "offset").is_empty() && beyond["at_end"] == true);
        let cursor = beyond["previous_cursor"].as_str().unwrap();
        assert_eq!(field(&page(&http, &format!("cursor={cursor}")).await, "offset"), [0]);
        http.get(&format!("{T}/tail?cursor={cursor}")).await.expect(400);
    }
    node.shutdown().await;
}
