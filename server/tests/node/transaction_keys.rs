//! Key lookups and compaction never expose an open or aborted value, and never lose a committed one to it.

use jangbu_server::Node;

use super::single;
use crate::compaction::{look_often, removes};
use crate::configs::{TOPIC, set};
use crate::forming::stop_all;
use crate::harness::{Client, decoded};
use crate::keys::{http, key_client, write};
use crate::metrics::whole_samples;
use crate::replication::until;
use crate::transaction_client::{
    Producer, Protocol, READ_UNCOMMITTED, committed, fetch_at, stable_end,
};

/// The value of a key in `t` over HTTP, once the index is ready.
pub(super) async fn value(node: &Node, key_and_query: &str) -> Option<String> {
    let path = format!("/topics/t/keys/{key_and_query}");
    let asking = async || Some(http(node, &path, "").await).filter(|found| found.status != 503);
    let found = until("a lookup", asking).await;
    assert!([200, 404].contains(&found.status), "{found:?}");
    (found.status == 200).then_some(found.body)
}

/// The values in a history or a listing.
async fn values(node: &Node, path: &str) -> Vec<String> {
    let found = http(node, path, "").await.json();
    let records = found["records"].as_array().unwrap().iter();
    records.map(|record| record["value"].as_str().unwrap().to_owned()).collect()
}

/// The stored records of `t-0`: their values, or `marker`.
async fn stored(nodes: &[Node]) -> Vec<String> {
    let batches = fetch_at(nodes, "t", 0, 0, READ_UNCOMMITTED).await.records.unwrap();
    let shown = decoded(batches).into_iter().map(|record| match record.control {
        true => "marker".to_owned(),
        false => String::from_utf8(record.value.unwrap().to_vec()).unwrap(),
    });
    shown.collect()
}

async fn becomes(nodes: &[Node], expected: &[&str]) {
    let what = format!("the log holds {expected:?}");
    until(&what, async || (stored(nodes).await == expected).then_some(())).await;
}

async fn compact_eagerly(node: &Node, client: &mut Client) {
    let configs = [
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "0.001"),
        ("segment.ms", "1"),
    ];
    for (name, value) in configs {
        set(client, TOPIC, "t", name, value).await;
    }
    look_often(node).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lookups_show_a_value_only_after_its_commit() {
    for protocol in Protocol::BOTH {
        let (_dir, nodes, mut client) = single(1).await;
        let node = &nodes[0];
        set(&mut client, TOPIC, "t", "jangbu.key.index", "true").await;
        write(&mut client, "t", 0, &[(Some("a"), Some("a0"), 1), (Some("b"), Some("b0"), 1)]).await;
        let keys = key_client(node).await;
        let mut producer = Producer::init(&nodes, "p", protocol).await;
        let changes = [("a", Some("a1")), ("b", None), ("c", Some("c1"))];
        let unchanged = async || {
            for key in ["a", "a?stale-ok=true", "a?at-offset=99", "a?at-time=5000"] {
                assert_eq!(value(node, key).await.as_deref(), Some("a0"), "{key}");
            }
            assert_eq!(value(node, "c").await, None);
            assert_eq!(values(node, "/topics/t/keys/a?history=9").await, ["a0"]);
            assert_eq!(values(node, "/topics/t/keys?prefix=").await, ["a0", "b0"]);
            assert_eq!(keys.get("t", "a").await.unwrap().unwrap().offset, 0);
        };
        producer.send_records(&nodes, "t", 0, &changes).await;
        unchanged().await;
        let open = http(node, "/topics/t/keys/a", "").await;
        assert_eq!(open.header("x-jangbu-high-watermark"), "2", "the last stable offset");
        producer.abort(&nodes).await;
        stable_end(&nodes, "t", 0).await;
        unchanged().await;

        assert_eq!(producer.send_records(&nodes, "t", 0, &changes).await, 6);
        producer.commit(&nodes).await;
        stable_end(&nodes, "t", 0).await;
        assert_eq!(keys.get("t", "a").await.unwrap().unwrap().offset, 6);
        assert_eq!(value(node, "b").await, None);
        assert_eq!(value(node, "a?at-offset=5").await.as_deref(), Some("a0"));
        assert_eq!(values(node, "/topics/t/keys/a?history=9").await, ["a1", "a0"]);
        assert_eq!(values(node, "/topics/t/keys?prefix=").await, ["a1", "c1"]);
        stop_all(nodes).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_that_is_added_later_skips_aborted_and_open_records() {
    let (_dir, nodes, mut client) = single(1).await;
    let mut producer = Producer::init(&nodes, "p", Protocol::V2).await;
    producer.send_records(&nodes, "t", 0, &[("k", Some("committed"))]).await;
    producer.commit(&nodes).await;
    producer.send_records(&nodes, "t", 0, &[("k", Some("aborted"))]).await;
    producer.abort(&nodes).await;
    producer.send_records(&nodes, "t", 0, &[("k", Some("open"))]).await;
    write(&mut client, "t", 0, &[(Some("behind"), Some("plain"), 1)]).await;
    set(&mut client, TOPIC, "t", "jangbu.key.index", "true").await;
    look_often(&nodes[0]).await;
    assert_eq!(value(&nodes[0], "k").await.as_deref(), Some("committed"));
    assert_eq!(value(&nodes[0], "behind").await, None);
    producer.commit(&nodes).await;
    stable_end(&nodes, "t", 0).await;
    assert_eq!(values(&nodes[0], "/topics/t/keys/k?history=9").await, ["open", "committed"]);
    assert_eq!(value(&nodes[0], "behind").await.as_deref(), Some("plain"));
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn compaction_stops_at_an_open_transaction_and_drops_it_once_it_is_aborted() {
    let (_dir, nodes, mut client) = single(1).await;
    let mut producer = Producer::init(&nodes, "p", Protocol::V1).await;
    write(&mut client, "t", 0, &[(Some("k"), Some("old"), 1)]).await;
    producer.send_records(&nodes, "t", 0, &[("k", Some("committed"))]).await;
    producer.commit(&nodes).await;
    producer.send_records(&nodes, "t", 0, &[("k", Some("aborted"))]).await;
    write(&mut client, "t", 0, &[(Some("x"), Some("x0"), 1), (Some("x"), Some("x1"), 1)]).await;
    compact_eagerly(&nodes[0], &mut client).await;
    removes(&nodes[0], 1).await;
    becomes(&nodes, &["committed", "marker", "aborted", "x0", "x1"]).await;
    until("what is held back is not counted as dirty", async || {
        (whole_samples(&nodes[0]).await["jangbu_compaction_dirty_bytes"] == 0).then_some(())
    })
    .await;
    producer.abort(&nodes).await;
    becomes(&nodes, &["committed", "marker", "x1", "marker"]).await;
    assert_eq!(committed(&nodes, "t", 0).await, ["committed", "x1"]);
    assert_eq!(value(&nodes[0], "k").await.as_deref(), Some("committed"));
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn markers_are_removed_after_the_records_of_their_transactions() {
    let (_dir, nodes, mut client) = single(1).await;
    set(&mut client, TOPIC, "t", "delete.retention.ms", "1").await;
    compact_eagerly(&nodes[0], &mut client).await;
    let mut producer = Producer::init(&nodes, "p", Protocol::V2).await;
    for round in 0..10 {
        producer.send_records(&nodes, "t", 0, &[("k", Some(&format!("v{round}")))]).await;
        if round % 2 == 0 { producer.abort(&nodes).await } else { producer.commit(&nodes).await }
    }
    stable_end(&nodes, "t", 0).await;
    write(&mut client, "t", 0, &[(Some("last"), Some("plain"), 1)]).await;
    becomes(&nodes, &["v9", "marker", "plain"]).await;
    assert_eq!(value(&nodes[0], "k").await.as_deref(), Some("v9"));
    stop_all(nodes).await;
}
