//! A key is found in whichever partition it was written to, over HTTP and by the client, and a response that may
//! not be the newest comes with a warning.

use std::time::Duration;

use bytes::Bytes;
use jangbu_client::{Client as KeyClient, Config as ClientConfig, KeyQuery, Partitioner};
use jangbu_server::Node;
use kafka_protocol::records::Compression;
use tempfile::tempdir;

use crate::forming::{Plan, stop_all, tells};
use crate::harness::{Client, start};
use crate::keys::{compacted, http, key_client, keyed, write};
use crate::metrics::samples;
use crate::replication::{create, leader, until};

const WARNING: &str = "x-jangbu-warning";
const PARTITIONERS: [Partitioner; 4] =
    [Partitioner::Murmur2, Partitioner::Crc32, Partitioner::Fnv1a, Partitioner::Fnv1aReference];

async fn value(client: &KeyClient, key: &str) -> Option<Bytes> {
    client.get("t", key.to_owned()).await.unwrap().and_then(|found| found.record.value)
}

/// Writes one record through the partition's leader.
async fn put(nodes: &[Node], partition: i32, record: (&str, Option<&str>, i64)) {
    let ids: Vec<i32> = nodes.iter().map(Node::id).collect();
    until("an acknowledgement", async || {
        let led = leader(&nodes[0], "t", partition.try_into().unwrap(), &ids).await;
        let mut client = Client::connect(nodes.iter().find(|node| node.id() == led)?).await;
        let batch = keyed(&[(Some(record.0), record.1, record.2)], Compression::None);
        (client.produce("t", partition, batch).await.error_code == 0).then_some(())
    })
    .await;
}

async fn lookups(node: &Node) -> f64 {
    let all = samples(node).await;
    all.iter().filter(|(name, _)| name.starts_with("jangbu_key_lookups_total")).map(|s| s.1).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_is_found_whichever_partitioner_wrote_it_and_naming_it_costs_one_lookup() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    assert_eq!(create(&node, compacted("t", 7, 1)).await.0, 0);
    let (mut writer, client) = (Client::connect(&node).await, key_client(&node).await);
    for (partitioner, i) in PARTITIONERS.into_iter().flat_map(|one| (0..5).map(move |i| (one, i))) {
        let key = format!("{partitioner}-{i}");
        let partition = partitioner.partition(key.as_bytes(), 7);
        write(&mut writer, "t", partition, &[(Some(&key), Some("v"), 1_000)]).await;
        assert_eq!(value(&client, &key).await, Some("v".into()), "{key}");
        let found = http(&node, &format!("/topics/t/keys/{key}"), "").await;
        assert_eq!((found.status, &*found.body, found.header(WARNING)), (200, "v", "none"));
        assert_eq!(found.header("x-jangbu-partition"), partition.to_string());

        let before = lookups(&node).await;
        let named =
            http(&node, &format!("/topics/t/keys/{key}?partitioner={partitioner}"), "").await;
        assert_eq!(named.status, 200, "{key}");
        let query = KeyQuery::key(key).partitioner(partitioner);
        assert_eq!(client.look_up("t", &query).await.unwrap().records.len(), 1);
        assert_eq!(lookups(&node).await - before, 2.0);
    }
    assert_eq!(value(&client, "none").await, None);
    let missing = http(&node, "/topics/t/keys/none", "").await;
    assert_eq!(missing.status, 404);
    assert!(missing.body.contains("any of the 7 partitions"), "{missing:?}");
    let missing = http(&node, "/topics/t/keys/none?partitioner=crc32", "").await;
    assert!(missing.status == 404 && missing.body.contains("omit partitioner"), "{missing:?}");
    for query in ["partitioner=md5", "partitioner=crc32&partition=1"] {
        assert_eq!(http(&node, &format!("/topics/t/keys/k?{query}"), "").await.status, 400);
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_in_several_partitions_is_resolved_by_timestamp_with_a_warning() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    assert_eq!(create(&node, compacted("t", 3, 1)).await.0, 0);
    let (mut writer, client) = (Client::connect(&node).await, key_client(&node).await);
    let steps = [(0, Some("a")), (1, Some("b")), (2, None), (0, Some("c"))];
    for ((partition, newest), time) in steps.into_iter().zip(1_000..) {
        write(&mut writer, "t", partition, &[(Some("k"), newest, time)]).await;
        assert_eq!(value(&client, "k").await, newest.map(Bytes::from));
        let search = client.search("t", &KeyQuery::key("k")).await.unwrap();
        assert_eq!(
            (search.answer.partition, search.warning().is_some()),
            (partition, time > 1_000)
        );
        let found = http(&node, "/topics/t/keys/k", "").await;
        assert_eq!(found.status, if newest.is_some() { 200 } else { 404 });
        assert_eq!(found.header("x-jangbu-partition"), partition.to_string());
        assert_eq!(found.header(WARNING), search.warning().as_deref().unwrap_or("none"));
    }
    assert_eq!(http(&node, "/topics/t/keys/k?at-time=1001", "").await.body, "b");
    let history = http(&node, "/topics/t/keys/k?history=3", "").await.json();
    let partitions = history["records"].as_array().unwrap().iter().map(|one| &one["partition"]);
    assert_eq!(partitions.collect::<Vec<_>>(), [0, 2, 1]);
    assert!(history["warning"].as_str().unwrap().contains("also exists in partitions 1, 2"));
    let history = client.look_up("t", &KeyQuery::key("k").limit(3)).await.unwrap();
    assert_eq!(history.records.iter().map(|one| one.partition).collect::<Vec<_>>(), [0, 2, 1]);

    write(&mut writer, "t", 0, &[(Some("gone"), Some("old"), 1_000)]).await;
    assert!(http(&node, "/topics/t/keys?prefix=g", "").await.json().get("warning").is_none());
    write(&mut writer, "t", 1, &[(Some("gone"), None, 2_000)]).await;
    let listed = http(&node, "/topics/t/keys?prefix=g", "").await;
    assert_eq!(listed.json()["records"].as_array().unwrap().len(), 1);
    assert!(listed.header(WARNING).contains("several partitions"), "{listed:?}");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_with_old_metadata_finds_keys_in_partitions_that_were_added() {
    let dir = tempdir().unwrap();
    let node = start(dir.path()).await;
    assert_eq!(create(&node, compacted("t", 1, 1)).await.0, 0);
    let nodes = [node];
    let partition = Partitioner::Crc32.partition(b"key", 5);
    assert_ne!(partition, 0);
    put(&nodes, 0, ("key", Some("old"), 1_000)).await;
    let queries = [
        KeyQuery::key("key"),
        KeyQuery::key("key").partitioner(Partitioner::Crc32),
        KeyQuery::key("key").partition(partition),
    ];
    let mut clients = Vec::new();
    for _ in &queries {
        clients.push(key_client(&nodes[0]).await);
    }
    key_client(&nodes[0]).await.add_partitions("t", 5).await.unwrap();
    assert_eq!(http(&nodes[0], "/topics/t/keys/key", "").await.body, "old");
    put(&nodes, partition, ("key", Some("new"), 2_000)).await;
    for (client, query) in clients.iter().zip(&queries) {
        let found = client.look_up("t", query).await.unwrap();
        assert_eq!(found.records[0].record.value, Some("new".into()), "{query:?}");
    }
    stop_all(nodes.into()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_search_each_other_and_an_unavailable_partition_is_never_taken_for_empty() {
    let plan = Plan::new();
    let mut nodes = plan.start_all([1, 2, 3]).await;
    tells(&nodes[0], &[1, 2, 3]).await;
    assert_eq!(create(&nodes[0], compacted("t", 30, 1)).await.0, 0);
    for partition in 0..30 {
        put(&nodes, partition, (&format!("k{partition}"), Some("v"), 1_000)).await;
    }
    for node in &nodes {
        until("every partition responds", async || {
            (http(node, "/topics/t/keys/none", "").await.status == 404).then_some(())
        })
        .await;
        // Together these are more lookups than a node runs at a time.
        let paths: Vec<_> = (0..30).map(|i| format!("/topics/t/keys/k{i}")).collect();
        for found in
            futures_util::future::join_all(paths.iter().map(|path| http(node, path, ""))).await
        {
            assert_eq!((found.status, &*found.body), (200, "v"));
        }
    }
    let client = key_client(&nodes[0]).await;
    assert_eq!(value(&client, "k29").await, Some("v".into()));
    let topic = client.topic("t").await.unwrap();
    let on = |id| topic.partitions.iter().find(|one| one.replicas[0].0 == id).unwrap().number;
    let (here, lost) = (format!("k{}", on(1)), format!("k{}", on(3)));
    put(&nodes, on(1), ("deleted", None, 1_000)).await;
    put(&nodes, on(3), ("deleted", Some("newer"), 2_000)).await;
    nodes.pop().unwrap().shutdown().await;

    let found = http(&nodes[0], &format!("/topics/t/keys/{here}"), "").await;
    assert_eq!((found.status, &*found.body), (200, "v"));
    assert!(found.header(WARNING).contains("did not respond"), "{found:?}");
    let search = client.search("t", &KeyQuery::key(here.clone())).await.unwrap();
    assert!(search.unavailable.iter().any(|(number, _)| *number == on(3)), "{search:?}");
    let config = ClientConfig::for_brokers(&nodes[0].kafka_addr().to_string());
    let hasty =
        KeyClient::connect(config.with_request_timeout(Duration::from_secs(2))).await.unwrap();
    assert!(hasty.get("t", here).await.is_err(), "get has no way to return a warning");
    for key in [lost, "deleted".to_owned()] {
        let refused = http(&nodes[0], &format!("/topics/t/keys/{key}"), "").await;
        assert_eq!((refused.status, refused.header("retry-after")), (503, "1"), "{refused:?}");
        assert!(hasty.search("t", &KeyQuery::key(key)).await.unwrap_err().is_retriable());
    }
    stop_all(nodes).await;
}
