//! Uploads: whatever happens to a log or to its objects, the newest restore point comes to store exactly the log's records.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use jangbu_remote::catalog::{Catalog, Key};
use jangbu_remote::index::{ALL, Index};
use jangbu_remote::proto::Chain;
use jangbu_remote::proto::extent::Kind;
use jangbu_remote::section::SectionIndex;
use jangbu_remote::testing::Memory;
use jangbu_remote::{names, points};
use jangbu_server::Node;
use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::records::{Compression, Record};
use tempfile::tempdir;

use crate::compaction::look_often;
use crate::configs::{TOPIC, set};
use crate::forming::stop_all;
use crate::harness::{Client, config, decoded, start_node, topic_name};
use crate::keys::keyed;
use crate::replication::{create, topic, until};
use crate::retention::delete_records;
use crate::transaction_client::{Producer, Protocol, leader_node};

const HOUR_MS: u64 = 3_600_000;

async fn start(data: &Path, memory: Option<&Memory>, erase_deadline_ms: u64) -> Vec<Node> {
    let mut settings = config(data);
    settings.erase_deadline_ms = erase_deadline_ms;
    settings.object_store = memory.map(Memory::register);
    settings.backup_interval_ms = 100;
    vec![start_node(settings).await.unwrap()]
}

async fn connect(nodes: &[Node]) -> Client {
    Client::connect(leader_node(nodes, "t", 0).await).await
}

async fn create_topic(nodes: &[Node]) {
    assert_eq!(create(&nodes[0], topic("t", 1, 1)).await.0, 0);
    set(&mut connect(nodes).await, TOPIC, "t", "retention.ms", "-1").await;
}

/// One batch for each key.
async fn produce(nodes: &[Node], keys: &str, value: Option<&str>) {
    for key in keys.split(' ') {
        until("a produce", async || {
            let batch =
                keyed(&[(Some(key), value, jangbu_engine::clock::now_ms())], Compression::None);
            (connect(nodes).await.produce("t", 0, batch).await.error_code == 0).then_some(())
        })
        .await;
    }
}

fn contents(batches: Bytes) -> impl Iterator<Item = (i64, Option<Bytes>)> {
    decoded(batches).into_iter().map(|Record { offset, value, .. }| (offset, value))
}

/// The records of the log, which is small enough for one response.
async fn local(nodes: &[Node]) -> Option<Vec<(i64, Option<Bytes>)>> {
    let mut client = connect(nodes).await;
    let first = client.list_offset("t", 0, -2, 0).await.offset;
    let mut response = client.fetch("t", first, 1, Duration::ZERO).await;
    let records: Vec<_> = contents(response.responses.pop()?.partitions.pop()?.records?).collect();
    let end = client.list_offset("t", 0, -1, 0).await.offset;
    (records.last()?.0 + 1 == end).then_some(records)
}

/// All that the sections of a chain hold, outside their extents too.
#[derive(Default)]
struct Stored {
    chain: Chain,
    records: Vec<(i64, Option<Bytes>)>,
    /// The first offsets of the aborted transactions, for each section.
    aborted: Vec<Vec<i64>>,
}

async fn newest(nodes: &[Node], memory: &Memory) -> Option<Stored> {
    let asked = MetadataRequestTopic::default().with_name(Some(topic_name("t")));
    let request = MetadataRequest::default().with_topics(Some(vec![asked]));
    let topic_id = connect(nodes).await.ask(&request, 12).await.topics[0].topic_id;
    let store = memory.store().for_cluster(memory.store().clusters().await.ok()?.first()?);
    let id = points::find(&points::list(&store).await.ok()?, None)?;
    let point = points::load(&store, id).await.ok()?;
    let catalog = Catalog::load_at(&store, point.manifest).await.ok()?;
    let chain = catalog.chain(Key { topic_id, partition: 0 })?;
    let mut stored = Stored { chain: chain.clone(), ..Stored::default() };
    for leaf in Index::new(store.clone()).leaves(&chain.extents, ALL).await.ok()? {
        let index = SectionIndex::load(&store, &leaf).await.ok()?;
        stored.aborted.push(index.aborted.iter().map(|aborted| aborted.first.0).collect());
        for (number, block) in index.blocks.iter().enumerate() {
            let bytes = store.get_range(&names::of(&leaf), block.range()).await.ok()?;
            let batches = index.entries(number, bytes).unwrap();
            stored.records.extend(batches.into_iter().flat_map(|batch| contents(batch.payload)));
        }
    }
    Some(stored)
}

/// Waits for a point that stores the log and `is_ready`.
async fn backed_up(
    nodes: &[Node],
    memory: &Memory,
    what: &str,
    is_ready: impl Fn(&Stored) -> bool,
) -> Stored {
    until(what, async || {
        tokio::time::sleep(Duration::from_millis(50)).await;
        let stored = newest(nodes, memory).await?;
        (stored.records == local(nodes).await? && is_ready(&stored)).then_some(stored)
    })
    .await
}

fn is_sealed(stored: &Stored) -> bool {
    stored.chain.extents.iter().all(|extent| extent.kind() != Kind::Pack)
}

/// Removes every data object, and has the cluster find out.
async fn lose_data(nodes: &[Node], memory: &Memory) {
    let lost: Vec<_> = memory.names().into_iter().filter(|name| name.contains("/data/")).collect();
    assert!(!lost.is_empty());
    lost.iter().for_each(|name| memory.remove(name));
    until("healing", async || {
        let config = jangbu_client::Config::for_brokers(&nodes[0].kafka_addr().to_string());
        let admin = jangbu_client::Client::connect(config).await.ok()?;
        admin.verify_backup(|_| ()).await.ok()?;
        admin.back_up(|_| ()).await.ok()?;
        newest(nodes, memory).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_base_follows_the_cleaner_and_replaces_lost_objects() {
    let (dir, memory) = (tempdir().unwrap(), Memory::new());
    let nodes = start(dir.path(), None, HOUR_MS).await;
    create_topic(&nodes).await;
    look_often(&nodes[0]).await;
    let eager =
        "cleanup.policy=compact min.cleanable.dirty.ratio=0.001 segment.ms=1 delete.retention.ms=1";
    for (name, value) in eager.split(' ').map(|pair| pair.split_once('=').unwrap()) {
        set(&mut connect(&nodes).await, TOPIC, "t", name, value).await;
    }
    produce(&nodes, "a b a b c", Some("old")).await;
    until("compaction", async || local(&nodes).await.filter(|log| log.len() == 3)).await;
    stop_all(nodes).await;

    let nodes = start(dir.path(), Some(&memory), 3_000).await;
    backed_up(&nodes, &memory, "a first base", |stored| stored.chain.compacted_end > 0).await;
    produce(&nodes, "a", None).await;
    produce(&nodes, "b d", Some("new")).await;
    backed_up(&nodes, &memory, "a base without a", |stored| stored.records.len() == 3).await;
    lose_data(&nodes, &memory).await;
    backed_up(&nodes, &memory, "a healed base", |_| true).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn segments_learn_of_a_late_abort_drop_deleted_records_and_heal() {
    let (dir, memory) = (tempdir().unwrap(), Memory::new());
    let nodes = start(dir.path(), None, HOUR_MS).await;
    create_topic(&nodes).await;
    produce(&nodes, "a b", Some("before")).await;
    let mut producer = Producer::init_with_timeout(&nodes, "p", Protocol::V2, 600_000).await;
    let first = producer.send(&nodes, "t", 0, "open").await;
    stop_all(nodes).await;

    let nodes = start(dir.path(), Some(&memory), 3_000).await;
    let is_final = |stored: &Stored| stored.chain.upload.unwrap().provisional_start.is_none();
    assert!(!is_final(&backed_up(&nodes, &memory, "a seal", is_sealed).await));
    producer.abort(&nodes).await;
    assert_eq!(backed_up(&nodes, &memory, "a final seal", is_final).await.aborted[0], [first]);
    assert_eq!(delete_records(&mut connect(&nodes).await, "t", 1).await, (0, 1));
    assert_eq!(backed_up(&nodes, &memory, "erasure", is_sealed).await.records[0].0, 1);
    lose_data(&nodes, &memory).await;
    assert_eq!(backed_up(&nodes, &memory, "healing", is_sealed).await.aborted[0], [first]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pack_sections_are_merged_and_heal() {
    let (dir, memory) = (tempdir().unwrap(), Memory::new());
    let nodes = start(dir.path(), Some(&memory), 168 * HOUR_MS).await;
    create_topic(&nodes).await;
    // The daily seal may come between.
    for rounds in 0.. {
        assert!(rounds < 200, "no merge");
        produce(&nodes, "a", Some("value")).await;
        let Stored { chain, .. } = backed_up(&nodes, &memory, "a point", |_| true).await;
        if chain.extents.iter().any(|extent| extent.level > 0) {
            break;
        }
    }
    lose_data(&nodes, &memory).await;
    backed_up(&nodes, &memory, "healing", |_| true).await;
    stop_all(nodes).await;
}
