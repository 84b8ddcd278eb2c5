//! Compacted topics: what the cleaner leaves, what readers get of it while it does, and how replicas that lack what was
//! cleaned come to it. How a log is cleaned the engine's tests say, what can go wrong on the way the simulation's.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Buf;
use jangbu_server::{Config, Node};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, ListOffsetsRequest};
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::{Compression, Record};
use tempfile::tempdir;

use super::configs::{BROKER, TOPIC, set};
use super::damage::damage;
use super::forming::{Plan, start as start_node, started, stop_all, tells};
use super::harness::{
    Client, FETCH_VERSION, config, decoded, fetch_request, http_get, noise, record_bytes,
    topic_name,
};
use super::keys::{http, keyed};
use super::metrics::samples;
use super::replication::{create, described, leader, moving, reassign, topic, until};
use super::restart::ready;

const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const DIRTY: &str = "jangbu_compaction_dirty_bytes";
const REMOVED: &str = "jangbu_compaction_removed_records_total";
const FAILING: &str = "jangbu_compaction_failing_partitions";
const PASSES: &str = "jangbu_compaction_passes_total";
const TRANSFERRED: &str = "jangbu_compaction_transferred_bytes_total";
const STORED: &str = "jangbu_log_stored_bytes";

/// A topic of one partition that is cleaned as soon as anything is dirty.
fn eager(name: &str, replicas: &[i32]) -> CreatableTopic {
    compacted(name, replicas, &[("min.cleanable.dirty.ratio", "0.001"), ("segment.ms", "1")])
}

/// A compacted topic of one partition.
fn compacted(
    name: &str,
    replicas: &[i32],
    configs: &[(&'static str, &'static str)],
) -> CreatableTopic {
    let config = |&(name, value): &(&'static str, &'static str)| {
        CreatableTopicConfig::default()
            .with_name(StrBytes::from_static_str(name))
            .with_value(Some(StrBytes::from_static_str(value)))
    };
    let ids = replicas.iter().copied().map(BrokerId).collect();
    let assigned =
        CreatableReplicaAssignment::default().with_partition_index(0).with_broker_ids(ids);
    let configs = [("cleanup.policy", "compact")].iter().chain(configs).map(config).collect();
    topic(name, -1, -1).with_assignments(vec![assigned]).with_configs(configs)
}

/// What a consumer that reads all of it from the beginning ends with, by key, and the offsets it saw.
async fn table(node: &Node) -> (BTreeMap<String, (i64, Option<String>)>, Vec<i64>) {
    let mut client = Client::connect(node).await;
    let end = offset(&mut client, -1).await;
    let (mut table, mut offsets) = (BTreeMap::new(), Vec::new());
    let mut from = offset(&mut client, -2).await;
    while from < end {
        let response = client.fetch("t", from, 1, Duration::from_secs(5)).await;
        let bytes = record_bytes(&response);
        assert!(!bytes.is_empty(), "a reader stands at {from} and never gets to {end}");
        assert!(!record_counts(&bytes).contains(&0), "an empty batch was served at {from}");
        from = behind(&bytes);
        let text = |bytes: bytes::Bytes| String::from_utf8(bytes.to_vec()).unwrap();
        for Record { offset, key, value, .. } in decoded(bytes) {
            table.insert(text(key.unwrap()), (offset, value.map(text)));
            offsets.push(offset);
        }
    }
    (table, offsets)
}

fn record_counts(mut batches: &[u8]) -> Vec<i32> {
    let mut counts = Vec::new();
    while !batches.is_empty() {
        counts.push((&batches[57..61]).get_i32());
        batches = &batches[12 + usize::try_from((&batches[8..12]).get_i32()).unwrap()..];
    }
    counts
}

/// The offset behind the last batch, which may be an empty one.
fn behind(batches: &[u8]) -> i64 {
    let (mut rest, mut end) = (batches, 0);
    while !rest.is_empty() {
        let base = (&rest[..8]).get_i64();
        let length = usize::try_from((&rest[8..12]).get_i32()).unwrap();
        end = base + i64::from((&rest[23..27]).get_i32()) + 1;
        rest = &rest[12 + length..];
    }
    end
}

async fn offset(client: &mut Client, timestamp: i64) -> i64 {
    let partition =
        ListOffsetsPartition::default().with_partition_index(0).with_timestamp(timestamp);
    let named =
        ListOffsetsTopic::default().with_name(topic_name("t")).with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default().with_topics(vec![named]);
    client.ask(&request, 7).await.topics[0].partitions[0].offset
}

/// Writes `rounds` values of `bytes` bytes to each of ten keys; what the keys have then.
async fn fill(node: &Node, rounds: usize, bytes: usize) -> BTreeMap<String, (i64, Option<String>)> {
    let mut client = Client::connect(node).await;
    let mut expected = BTreeMap::new();
    for round in 0..rounds {
        let values: Vec<_> =
            (0..10).map(|key| (format!("k{key}"), noise(round * 10 + key, bytes))).collect();
        let records: Vec<_> = values
            .iter()
            .map(|(key, value)| (Some(key.as_str()), Some(value.as_str()), 1_000))
            .collect();
        let response = until("a response of the leader", async || {
            // It is none for a moment when others have not responded to it for long, as on a busy machine.
            let response = client.produce("t", 0, keyed(&records, Compression::None)).await;
            (response.error_code != NOT_LEADER_OR_FOLLOWER).then_some(response)
        })
        .await;
        assert_eq!(response.error_code, 0, "{:?}", response.error_message);
        for ((key, value), offset) in values.into_iter().zip(response.base_offset..) {
            expected.insert(key, (offset, Some(value)));
        }
    }
    expected
}

async fn is_clean(node: &Node) {
    until("everything is cleaned", async || {
        let now = samples(node).await;
        (now[PASSES] > 0.0 && now[DIRTY] == 0.0).then_some(())
    })
    .await;
}

/// Waits until the cleaner has removed `count` records or more.
pub(crate) async fn removes(node: &Node, count: u32) {
    until("records are removed", async || {
        (samples(node).await[REMOVED] >= f64::from(count)).then_some(())
    })
    .await;
}

/// Has cleaners look every tenth of a second.
pub(crate) async fn look_often(node: &Node) {
    let mut client = Client::connect(node).await;
    set(&mut client, BROKER, "", "log.cleaner.backoff.ms", "100").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_value_of_each_key_stays_at_its_offset_and_readers_reach_the_end() {
    let dir = tempdir().unwrap();
    let node = started(start_node(config(dir.path()))).await;
    look_often(&node).await;
    assert_eq!(create(&node, eager("t", &[1])).await.0, 0);
    let expected = fill(&node, 50, 100).await;
    removes(&node, 490).await;
    let (found, offsets) = table(&node).await;
    assert_eq!(found, expected);
    assert!(offsets.len() < 100, "{} of 500 records are left", offsets.len());
    assert!(offsets.is_sorted(), "{offsets:?}");
    let mut client = Client::connect(&node).await;
    assert_eq!((offset(&mut client, -2).await, offset(&mut client, -1).await), (0, 500));
    let at_time = offset(&mut client, 1_000).await;
    assert!(expected.values().any(|(offset, _)| *offset >= at_time), "{at_time}");
    let in_a_hole = record_bytes(&client.fetch("t", 250, 1, Duration::ZERO).await);
    assert!(behind(&in_a_hole) > 250);
    assert_eq!(http_get(&node, "/readyz").await.1, "ready\n");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_cannot_be_cleaned_is_named_and_takes_what_is_appended() {
    let dir = tempdir().unwrap();
    let node = started(start_node(config(dir.path()))).await;
    assert_eq!(create(&node, eager("t", &[1])).await.0, 0);
    let mut client = Client::connect(&node).await;
    // Everything is dirty, and that is not more than all.
    set(&mut client, TOPIC, "t", "min.cleanable.dirty.ratio", "1").await;
    fill(&node, 7, 20_000).await;
    // Only batches of which something stays are read.
    let stays = noise(1_000, 40_000);
    let once = keyed(&[(Some("once"), Some(&stays), 1_000)], Compression::None);
    assert_eq!(client.produce("t", 0, once).await.error_code, 0);
    fill(&node, 12, 20_000).await;
    node.shutdown().await;
    damage(dir.path(), &stays);

    let node = started(start_node(config(dir.path()))).await;
    look_often(&node).await;
    ready(&node).await;
    let mut client = Client::connect(&node).await;
    set(&mut client, TOPIC, "t", "min.cleanable.dirty.ratio", "0.001").await;
    until("the cleaner fails", async || (samples(&node).await[FAILING] > 0.0).then_some(())).await;
    let (status, details) = http_get(&node, "/readyz").await;
    assert!(status.contains("200"), "{status}");
    assert!(details.contains("compaction of t-0 failed "), "{details}");
    let end = offset(&mut client, -1).await;
    assert_eq!((fill(&node, 3, 100).await.len(), offset(&mut client, -1).await), (10, end + 30));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_is_compacted_and_deleted_keeps_the_last_of_each_key_until_it_is_too_old() {
    let dir = tempdir().unwrap();
    let often = Config { retention_check_ms: 200, ..config(dir.path()) };
    let node = started(start_node(often)).await;
    look_often(&node).await;
    assert_eq!(create(&node, eager("t", &[1])).await.0, 0);
    let mut client = Client::connect(&node).await;
    set(&mut client, TOPIC, "t", "retention.ms", "-1").await;
    set(&mut client, TOPIC, "t", "cleanup.policy", "compact,delete").await;
    let expected = fill(&node, 50, 100).await;
    removes(&node, 490).await;
    let (found, offsets) = table(&node).await;
    assert_eq!((found, offset(&mut client, -2).await), (expected, 0));
    assert!(offsets.len() < 100, "{} of 500 records are left", offsets.len());

    let now_ms = std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis();
    let new = [(Some("k3"), Some("new"), i64::try_from(now_ms).unwrap())];
    let sent = client.produce("t", 0, keyed(&new, Compression::None)).await;
    assert_eq!((sent.error_code, sent.base_offset), (0, 500));
    set(&mut client, TOPIC, "t", "retention.ms", "3600000").await;
    until("what is too old is gone", async || {
        (offset(&mut Client::connect(&node).await, -2).await == 500).then_some(())
    })
    .await;
    let found: Vec<_> = table(&node).await.0.into_iter().collect();
    assert_eq!(found, [("k3".to_owned(), (500, Some("new".to_owned())))]);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_cleaned_after_a_restart_gives_its_space_back() {
    let dir = tempdir().unwrap();
    let small = || Config { retention_check_ms: 200, memory: Some(32 << 20), ..config(dir.path()) };
    let node = started(start_node(small())).await;
    assert_eq!(create(&node, eager("t", &[1])).await.0, 0);
    let expected = fill(&node, 80, 60_000).await;
    node.shutdown().await;
    let node = started(start_node(small())).await;
    look_often(&node).await;
    until("the space is back", async || (samples(&node).await[STORED] < 12e6).then_some(())).await;
    assert_eq!(table(&node).await.0, expected);
    node.shutdown().await;
}

async fn started_with(dir: &std::path::Path, topic: CreatableTopic) -> (Node, Client) {
    let node = started(start_node(config(dir))).await;
    look_often(&node).await;
    assert_eq!(create(&node, topic).await.0, 0);
    let client = Client::connect(&node).await;
    (node, client)
}

async fn put(client: &mut Client, topic: &str, key: &str, value: Option<&str>, timestamp: i64) {
    let batch = keyed(&[(Some(key), value, timestamp)], Compression::None);
    assert_eq!(client.produce(topic, 0, batch).await.error_code, 0);
}

/// Waits until the cleaner has been through whole rounds, by having it clean another topic several times.
async fn rounds_pass(node: &Node) {
    create(node, eager("clock", &[1])).await;
    let mut client = Client::connect(node).await;
    set(&mut client, TOPIC, "clock", "min.cleanable.dirty.ratio", "0").await;
    for _ in 0..3 {
        let passes = samples(node).await[PASSES];
        put(&mut client, "clock", "k", Some("v"), 1_000).await;
        until("another pass", async || (samples(node).await[PASSES] > passes).then_some(())).await;
    }
}

async fn has_offsets(node: &Node, expected: &[i64]) {
    until("the expected records are left", async || {
        (table(node).await.1 == expected).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn recent_updates_are_not_compacted_by_default_whatever_their_timestamps() {
    let dir = tempdir().unwrap();
    let (node, mut client) = started_with(dir.path(), compacted("t", &[1], &[])).await;
    for (value, timestamp) in [("a", 1_000), ("b", 2_000), ("c", -1), ("d", 500)] {
        put(&mut client, "t", "k", Some(value), timestamp).await;
    }
    rounds_pass(&node).await;
    assert_eq!(table(&node).await.1, [0, 1, 2, 3]);
    assert_eq!(http(&node, "/topics/t/keys/k", "").await.body, "d");
    node.shutdown().await;

    let node = started(start_node(config(dir.path()))).await;
    ready(&node).await;
    rounds_pass(&node).await;
    assert_eq!(table(&node).await.1, [0, 1, 2, 3], "nor after a restart");
    let mut client = Client::connect(&node).await;
    set(&mut client, TOPIC, "t", "max.compaction.lag.ms", "1").await;
    has_offsets(&node, &[3]).await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_segment_is_compacted_once_a_later_timestamp_rolls_it() {
    let dir = tempdir().unwrap();
    let topic = compacted("t", &[1], &[("segment.ms", "3600000")]);
    let (node, mut client) = started_with(dir.path(), topic).await;
    for timestamp in [1_000, 2_000, 3_601_000, 3_601_001, 3_601_002] {
        put(&mut client, "t", "k", Some("v"), timestamp).await;
    }
    has_offsets(&node, &[2, 3, 4]).await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_segment_is_compacted_once_it_is_full() {
    let dir = tempdir().unwrap();
    let topic = compacted("t", &[1], &[("segment.bytes", "1048576")]);
    let (node, mut client) = started_with(dir.path(), topic).await;
    // Three fit into a segment.
    for seed in 0..5 {
        put(&mut client, "t", "k", Some(&noise(seed, 300_000)), 1_000).await;
    }
    has_offsets(&node, &[2, 3, 4]).await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_tombstone_stays_until_another_record_follows() {
    let dir = tempdir().unwrap();
    let (node, mut client) = started_with(dir.path(), eager("t", &[1])).await;
    set(&mut client, TOPIC, "t", "delete.retention.ms", "0").await;
    for (key, value) in [("a", Some("1")), ("b", Some("2")), ("a", None), ("b", None)] {
        put(&mut client, "t", key, value, 1_000).await;
    }
    removes(&node, 3).await;
    rounds_pass(&node).await;
    assert_eq!(table(&node).await.1, [3]);
    assert_eq!(http(&node, "/topics/t/keys/b", "").await.status, 404);
    // The new record is not cleanable, and the tombstone expires all the same.
    set(&mut client, TOPIC, "t", "segment.ms", "604800000").await;
    put(&mut client, "t", "c", Some("3"), 1_000).await;
    has_offsets(&node, &[4]).await;
    node.shutdown().await;
}

/// The first batch of an idempotent producer, with one record.
fn first_batch_of(producer_id: i64, key: &str) -> bytes::Bytes {
    let now_ms = std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis();
    let record = [(Some(key), Some("v"), i64::try_from(now_ms).unwrap())];
    let mut batch = keyed(&record, Compression::None).to_vec();
    batch[43..51].copy_from_slice(&producer_id.to_be_bytes());
    // Epoch and sequence.
    batch[51..57].fill(0);
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch.into()
}

#[tokio::test(flavor = "multi_thread")]
async fn short_lived_producers_leave_no_empty_batches_for_consumers_and_stay_idempotent() {
    let dir = tempdir().unwrap();
    let (node, mut client) = started_with(dir.path(), eager("t", &[1])).await;
    let key = |id| if id == 20 { "other" } else { "k" };
    let batches: Vec<_> = (0..40).map(|id| first_batch_of(id, key(id))).collect();
    for batch in &batches {
        assert_eq!(client.produce("t", 0, batch.clone()).await.error_code, 0);
    }
    removes(&node, 38).await;
    assert_eq!(table(&node).await.1, [20, 39]);
    for from in 0..40 {
        let mut request = fetch_request("t", from, 1, Duration::ZERO);
        request.topics[0].partitions[0].partition_max_bytes = 1;
        let bytes = record_bytes(&client.ask(&request, FETCH_VERSION).await);
        let end = if from <= 20 { 21 } else { 40 };
        assert_eq!((record_counts(&bytes), behind(&bytes)), (vec![1], end), "from {from}");
    }
    node.shutdown().await;

    let node = started(start_node(config(dir.path()))).await;
    ready(&node).await;
    let mut client = Client::connect(&node).await;
    let again = client.produce("t", 0, batches[7].clone()).await;
    assert_eq!((again.error_code, again.base_offset, offset(&mut client, -1).await), (0, 7, 40));
    node.shutdown().await;
}

/// A node that looks after its space all the time, in buckets that are soon worth closing.
fn small(plan: &Plan, node: usize) -> Config {
    Config { retention_check_ms: 200, memory: Some(32 << 20), ..plan.config(node) }
}

/// Three of them.
async fn three() -> (Plan, Vec<Node>) {
    let plan = Plan::new();
    let busy = |node| small(&plan, node);
    let starting: Vec<_> = (1..=3).map(|node| start_node(busy(node))).collect();
    let mut nodes = Vec::new();
    for one in starting {
        nodes.push(started(one).await);
    }
    tells(&nodes[0], &[1, 2, 3]).await;
    (plan, nodes)
}

/// Writes until the entries that were cleaned are purged and their space is back.
async fn purged(leader: &Node, others: &[&Node]) -> BTreeMap<String, (i64, Option<String>)> {
    let expected = fill(leader, 80, 60_000).await;
    look_often(leader).await;
    for node in others.iter().chain([&leader]) {
        is_clean(node).await;
        until("cleaned entries give their space back", async || {
            let now = samples(node).await;
            (now[STORED] < 12e6).then_some(())
        })
        .await;
    }
    expected
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_is_added_is_sent_what_was_cleaned_and_responds_the_same_as_leader() {
    let (_plan, nodes) = three().await;
    assert_eq!(create(&nodes[0], eager("t", &[1, 2])).await.0, 0);
    assert_eq!(leader(&nodes[0], "t", 0, &[1, 2]).await, 1);
    let expected = purged(&nodes[0], &[&nodes[1]]).await;
    assert_eq!(reassign(&nodes[0], "t", Some(&[3])).await, 0);
    until("the move is done", async || (moving(&nodes[0]).await == 0).then_some(())).await;
    assert_eq!(leader(&nodes[0], "t", 0, &[3]).await, 3);
    assert_eq!(table(&nodes[2]).await.0, expected);
    let mut sent = 0.0;
    for node in &nodes {
        sent += samples(node).await[TRANSFERRED];
    }
    assert!(sent > 0.0, "it was sent entries and nothing else");
    let later = fill(&nodes[2], 2, 10).await;
    assert_eq!(table(&nodes[2]).await.0, later, "offsets go on");
    assert_eq!(described(&nodes[0], "t").await[0].replica_nodes, [BrokerId(3)]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_was_away_is_sent_what_was_cleaned_and_responds_the_same_as_leader() {
    let (plan, mut nodes) = three().await;
    assert_eq!(create(&nodes[0], eager("t", &[1, 2, 3])).await.0, 0);
    assert_eq!(leader(&nodes[0], "t", 0, &[1, 2, 3]).await, 1);
    fill(&nodes[0], 1, 10).await;
    nodes.remove(2).shutdown().await;
    // The leader keeps its entries for the one that is away; a follower does not.
    let expected = fill(&nodes[0], 80, 60_000).await;
    look_often(&nodes[0]).await;
    is_clean(&nodes[1]).await;
    until("the follower has given its space back", async || {
        (samples(&nodes[1]).await[STORED] < 12e6).then_some(())
    })
    .await;
    nodes.remove(0).shutdown().await;
    let third = small(&plan, 3);
    nodes.push(started(start_node(third)).await);
    assert_eq!(leader(&nodes[0], "t", 0, &[2]).await, 2);
    until("the third has everything", async || {
        (samples(&nodes[0]).await[TRANSFERRED] > 0.0).then_some(())
    })
    .await;
    let first = small(&plan, 1);
    nodes.push(started(start_node(first)).await);
    assert_eq!(reassign(&nodes[0], "t", Some(&[3])).await, 0);
    until("the move is done", async || (moving(&nodes[0]).await == 0).then_some(())).await;
    assert_eq!(leader(&nodes[0], "t", 0, &[3]).await, 3);
    assert_eq!(table(&nodes[1]).await.0, expected);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_minimum_lag_protects_records_without_a_timestamp_by_their_append_time() {
    let dir = tempdir().unwrap();
    let node = started(start_node(config(dir.path()))).await;
    let lag = [("min.cleanable.dirty.ratio", "0.001"), ("min.compaction.lag.ms", "3600000")];
    assert_eq!(create(&node, compacted("t", &[1], &lag)).await.0, 0);
    let mut client = Client::connect(&node).await;
    for timestamp in [1, 2, -1, -1, -1] {
        let update = keyed(&[(Some("k"), Some("v"), timestamp)], Compression::None);
        assert_eq!(client.produce("t", 0, update).await.error_code, 0);
    }
    set(&mut client, BROKER, "", "log.cleaner.backoff.ms", "10").await;
    set(&mut client, TOPIC, "t", "segment.ms", "1").await;
    is_clean(&node).await;
    assert_eq!(table(&node).await.1, [1, 2, 3, 4]);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_with_different_damaged_compacted_batches_repair_each_other() {
    let plan = Plan::new();
    let nodes = plan.start_all([1, 2, 3]).await;
    tells(&nodes[0], &[1, 2, 3]).await;
    assert_eq!(create(&nodes[0], eager("t", &[1, 2, 3])).await, (0, 3));
    let mut client = Client::connect(&nodes[0]).await;
    set(&mut client, BROKER, "", "log.cleaner.backoff.ms", "50").await;
    // The last record supersedes the one before it, whose removal shows that all others are compacted.
    let values: Vec<_> = (0..7).map(|seed| noise(seed, 40_000)).collect();
    for (at, value) in values.iter().enumerate() {
        let batch = keyed(
            &[(Some(format!("k{}", at.min(5)).as_str()), Some(value.as_str()), 1_000)],
            Compression::None,
        );
        until("the append", async || {
            (client.produce("t", 0, batch.clone()).await.error_code == 0).then_some(())
        })
        .await;
    }
    for node in &nodes {
        until("the cleaner", async || (samples(node).await[REMOVED] >= 1.0).then_some(())).await;
    }
    stop_all(nodes).await;
    for (node, value) in (1..=3).zip(&values[1..]) {
        let files = std::fs::read_dir(plan.dir(node).join("store"))
            .unwrap()
            .map(|file| file.unwrap().path());
        let flip = |path: &std::path::PathBuf| {
            let mut bytes = std::fs::read(path).ok()?;
            let find = |text: &[u8]| bytes.windows(text.len()).position(|at| at == text);
            let at = find(b"namecompacted").and(find(&value.as_bytes()[..50]))?;
            bytes[at] ^= 1;
            std::fs::write(path, bytes).ok()
        };
        assert!(files.filter(|path| flip(path).is_some()).count() > 0);
    }

    let nodes = plan.start_all([1, 2, 3]).await;
    super::scrub::configure(&nodes[0], "interval.ms", "200").await;
    for node in &nodes {
        until("the repair", async || {
            (samples(node).await["jangbu_repair_received_bytes_total"] >= 40_000.0).then_some(())
        })
        .await;
    }
    for (offset, value) in (0..5).zip(&values) {
        assert!(
            super::damage::outcome_of_any(&nodes, "t", offset).await.as_ref() == Ok(value),
            "offset {offset}"
        );
    }
    stop_all(nodes).await;
    assert_eq!([1, 2, 3].map(|node| super::scrub::epoch(plan.dir(node), 1)), [0; 3]);
}

#[test]
fn compaction_goes_on_after_a_start_with_a_clock_a_year_ahead() {
    use jangbu_engine::clock;
    crate::own_process::in_own_process(async || {
        let dir = tempfile::tempdir().unwrap();
        // Only the maximum lag makes it due.
        let configs = [
            ("min.compaction.lag.ms", "500"),
            ("max.compaction.lag.ms", "1000"),
            ("min.cleanable.dirty.ratio", "1"),
            ("delete.retention.ms", "500"),
        ];
        clock::step(365 * 86_400_000);
        let (node, mut client) = started_with(dir.path(), compacted("t", &[1], &configs)).await;
        put(&mut client, "t", "deleted", Some("secret"), clock::now_ms()).await;
        node.shutdown().await;

        clock::step(-365 * 86_400_000);
        let node = started(start_node(config(dir.path()))).await;
        has_offsets(&node, &[0]).await;
        let mut client = Client::connect(&node).await;
        put(&mut client, "t", "deleted", None, clock::now_ms()).await;
        put(&mut client, "t", "kept", Some("v"), clock::now_ms()).await;
        has_offsets(&node, &[2]).await;
        node.shutdown().await;
    });
}
