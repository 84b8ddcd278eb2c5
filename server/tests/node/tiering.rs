//! Tiered storage: the tiered topic `t` responds like its untiered `twin`, and a failing store only delays remote reads.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use jangbu_engine::Offset;
use jangbu_remote::testing::{Fault, Memory};
use jangbu_server::restore::Request;
use jangbu_server::{Config, Node};
use kafka_protocol::messages::OffsetForLeaderEpochRequest;
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::records::Compression;
use serde_json::json;
use tempfile::tempdir;

use crate::backup_rounds::back_up;
use crate::configs::{SET, TOPIC, edit};
use crate::forming::{Plan, started, stop_all, tells};
use crate::harness::{
    Client, FETCH_VERSION, NO_SEQUENCE, config, fetch_request, http_get, noise, start_node,
    timed_batch, topic_name,
};
use crate::http_api::client::Http;
use crate::metrics::whole_samples;
use crate::replication::{catch_up, create, leader, moving, reassign, topic, until};
use crate::retention::delete_records;
use crate::salvage::remove;
use crate::scrub::offline;
use crate::transaction_client::{
    Producer, Protocol, READ_COMMITTED, READ_UNCOMMITTED, is_retriable, isolated_fetch,
    leader_node, next_offset, stable_end, visible,
};

const BOTH: [&str; 2] = ["t", "twin"];
pub(crate) const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
pub(crate) const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const INVALID_CONFIG: i16 = 40;
const KAFKA_STORAGE_ERROR: i16 = 56;
const DAY_MS: i64 = 86_400_000;

struct Random(u64);

impl Random {
    fn below(&mut self, end: i64) -> i64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        i64::try_from(self.0 >> 33).unwrap() % end
    }

    fn size(&mut self, end: i64) -> usize {
        self.below(end).try_into().unwrap()
    }
}

fn now_ms() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis().try_into().unwrap()
}

pub(crate) async fn start<const N: usize>(configs: [Config; N], store: Option<&str>) -> Vec<Node> {
    let starting = configs.map(|config| {
        let mut settings = Config { retention_check_ms: 200, ..config };
        settings.object_store = store.map(str::to_owned);
        settings.backup_interval_ms = 150;
        tokio::spawn(start_node(settings))
    });
    let mut nodes = Vec::new();
    for node in starting {
        nodes.push(started(node).await);
    }
    nodes
}

async fn connect(nodes: &[Node], name: &str) -> Client {
    Client::connect(leader_node(nodes, name, 0).await).await
}

async fn try_alter(nodes: &[Node], name: &str, configs: &str) -> (i16, String) {
    let pairs = configs.split(' ').map(|pair| pair.split_once('=').unwrap());
    let edits: Vec<_> = pairs.map(|(name, value)| (name, SET, value)).collect();
    edit(&mut Client::connect(&nodes[0]).await, TOPIC, name, &edits).await
}

async fn alter(nodes: &[Node], name: &str, configs: &str) {
    until(configs, async || (try_alter(nodes, name, configs).await.0 == 0).then_some(())).await;
    for node in nodes {
        catch_up(node).await;
    }
}

pub(crate) async fn create_both(nodes: &[Node]) {
    for name in BOTH {
        assert_eq!(create(&nodes[0], topic(name, 1, 1)).await.0, 0);
        alter(nodes, name, "retention.ms=-1").await;
    }
    alter(nodes, "t", "remote.storage.enable=true local.retention.bytes=0").await;
}

/// Returns the end offset.
async fn produce(nodes: &[Node], records: &[(i64, &str)]) -> i64 {
    for name in BOTH {
        until("a produce", async || {
            let batch = timed_batch(records, NO_SEQUENCE, Compression::None);
            (connect(nodes, name).await.produce(name, 0, batch).await.error_code == 0).then_some(())
        })
        .await;
    }
    offset(nodes, "t", -1).await
}

pub(crate) async fn offset(nodes: &[Node], name: &str, timestamp: i64) -> i64 {
    until("an offset", async || {
        let found = connect(nodes, name).await.list_offset(name, 0, timestamp, 0).await;
        (found.error_code == 0).then_some(found.offset)
    })
    .await
}

pub(crate) async fn reaches(nodes: &[Node], position: i64, expected: i64) {
    let what = format!("position {position} is at offset {expected}");
    until(&what, async || (offset(nodes, "t", position).await == expected).then_some(())).await;
}

/// What a consumer delivers from `from` to the end.
async fn consume(
    nodes: &[Node],
    name: &str,
    mut from: i64,
    (level, bytes_max): (i8, i32),
) -> Vec<(i64, Option<Bytes>)> {
    let (end, mut all) = (stable_end(nodes, name, 0).await, Vec::new());
    until("the end of the log", async || {
        let mut client = connect(nodes, name).await;
        while from < end {
            let request = isolated_fetch(name, 0, from, level).with_max_bytes(bytes_max);
            let data =
                client.ask(&request, FETCH_VERSION).await.responses.remove(0).partitions.remove(0);
            assert!(data.error_code == 0 || is_retriable(data.error_code), "{data:?}");
            let next = next_offset(&data)?;
            let new = visible(&data).into_iter().filter(|record| record.offset >= from);
            all.extend(new.map(|record| (record.offset, record.value)));
            from = next;
        }
        Some(())
    })
    .await;
    all
}

async fn assert_same_records(nodes: &[Node], from: i64, how: (i8, i32)) {
    let is_same = consume(nodes, "t", from, how).await == consume(nodes, "twin", from, how).await;
    assert!(is_same, "from offset {from} with {how:?}");
}

/// Writes batches with timestamps after `base_ms` in random order, within and between transactions.
async fn write_randomly(nodes: &[Node], random: &mut Random, base_ms: i64) -> i64 {
    let mut producer = Producer::init_with_timeout(nodes, "p", Protocol::V2, 600_000).await;
    for is_commit in [false, true, false] {
        for _ in 0..=random.below(3) {
            for name in BOTH {
                producer.send(nodes, name, 0, "transactional").await;
            }
            let value = noise(random.size(1000), random.size(150_000));
            produce(nodes, &[(); 3].map(|()| (base_ms + random.below(1000), value.as_str()))).await;
        }
        if is_commit {
            producer.commit(nodes).await;
        } else {
            producer.abort(nodes).await;
        }
        assert_eq!(stable_end(nodes, "t", 0).await, stable_end(nodes, "twin", 0).await);
    }
    produce(nodes, &[(base_ms, "last")]).await
}

async fn compare(nodes: &[Node], random: &mut Random, base_ms: i64) {
    let (first, end) = (offset(nodes, "twin", EARLIEST).await, stable_end(nodes, "twin", 0).await);
    let times = [(); 12].map(|()| base_ms + 700 + random.below(310));
    for time in times.into_iter().chain([0, EARLIEST, MAX_TIMESTAMP]) {
        assert_eq!(offset(nodes, "t", time).await, offset(nodes, "twin", time).await, "at {time}");
    }
    assert_same_records(nodes, first, (READ_COMMITTED, 1)).await;
    for level in [READ_COMMITTED, READ_UNCOMMITTED] {
        assert_same_records(nodes, first + random.below(end - first), (level, 1 << 20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tiered_topic_responds_like_its_twin_across_deletions_and_restarts() {
    let (dir, memory, random) = (tempdir().unwrap(), Memory::new(), &mut Random(52));
    // Later than the markers, whose timestamps the test does not choose.
    let (url, base_ms) = (memory.register(), now_ms() + 3_000_000);
    let mut nodes = start([config(dir.path())], Some(&url)).await;
    create_both(&nodes).await;
    let mut first = 0;
    for local_bytes in [0, 300_000, 0] {
        alter(&nodes, "t", &format!("local.retention.bytes={local_bytes}")).await;
        let end = write_randomly(&nodes, random, base_ms).await;
        compare(&nodes, random, base_ms).await;
        if local_bytes == 0 {
            reaches(&nodes, EARLIEST_LOCAL, end).await;
            reaches(&nodes, LATEST_TIERED, end - 1).await;
        }
        first += 1 + random.below((end - first) / 2);
        for name in BOTH {
            let deleted = delete_records(&mut connect(&nodes, name).await, name, first).await;
            assert_eq!(deleted, (0, first));
        }
        stop_all(nodes).await;
        nodes = start([config(dir.path())], Some(&url)).await;
        compare(&nodes, random, base_ms).await;
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_page_is_rebuilt_by_a_restore_and_by_the_leader() {
    let (dir, memory, random) = (tempdir().unwrap(), Memory::new(), &mut Random(7));
    let nodes = start([config(dir.path())], Some(&memory.register())).await;
    fill_a_page(&nodes, &memory, random).await;
    back_up(&nodes[0]).await;
    stop_all(nodes).await;
    memory
        .names()
        .iter()
        .filter(|name| name.ends_with(".page"))
        .for_each(|name| memory.remove(name));

    let restored = tempdir().unwrap();
    crate::restore::restore(&Request::new(config(restored.path()), crate::restore::store(&memory)))
        .await
        .unwrap();
    let nodes = start([config(restored.path())], None).await;
    assert_same_records(&nodes, 0, (READ_COMMITTED, 1 << 20)).await;
    stop_all(nodes).await;

    let nodes = start([config(dir.path())], Some(&memory.register())).await;
    back_up(&nodes[0]).await;
    assert_same_records(&nodes, 0, (READ_COMMITTED, 1 << 20)).await;
    stop_all(nodes).await;
}

/// Returns the end of both topics, of which `t` is all remote.
async fn fill_a_page(nodes: &[Node], memory: &Memory, random: &mut Random) -> i64 {
    create_both(nodes).await;
    alter(nodes, "t", "segment.ms=1").await;
    let count = |kind| memory.names().iter().filter(|name| name.ends_with(kind)).count();
    let value = noise(1, 1000);
    // The largest timestamp.
    let mut end = produce(nodes, &[(5000, &value)]).await;
    while count(".page") == 0 {
        assert!(end < 200, "no page was written");
        let segments = count(".segment");
        end = produce(nodes, &[(random.below(1000), &value)]).await;
        until("a segment", async || (count(".segment") > segments).then_some(())).await;
    }
    let end = produce(nodes, &[(0, &value)]).await;
    reaches(nodes, EARLIEST_LOCAL, end).await;
    end
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_lookups_and_retention_descend_into_pages() {
    let (dir, memory, random) = (tempdir().unwrap(), Memory::new(), &mut Random(7));
    let nodes = start([config(dir.path())], Some(&memory.register())).await;
    let end = fill_a_page(&nodes, &memory, random).await;
    for name in BOTH {
        assert_eq!(delete_records(&mut connect(&nodes, name).await, name, 3).await, (0, 3));
    }
    compare(&nodes, random, 0).await;
    alter(&nodes, "t", "retention.bytes=15000").await;
    let moved = async || Some(offset(&nodes, "t", EARLIEST).await).filter(|first| *first > 3);
    let first = until("retention", moved).await;
    assert!(end - first >= 14, "{first}..{end} is less than retention.bytes");
    assert_same_records(&nodes, first, (READ_COMMITTED, 1 << 20)).await;
    stop_all(nodes).await;
}

/// Asserts that `t` is unreadable, without an error or an end that would make a client skip it.
async fn assert_waits(nodes: &[Node]) {
    for name in BOTH {
        assert_eq!(offset(nodes, name, EARLIEST).await, 0);
    }
    let mut client = connect(nodes, "t").await;
    let [mut request, twin] = BOTH.map(|name| fetch_request(name, 0, 1, Duration::from_secs(600)));
    request.topics.extend(twin.topics);
    let response = client.ask(&request, FETCH_VERSION).await;
    let outcomes = response.responses.iter().map(|topic| {
        let data = &topic.partitions[0];
        (data.error_code, data.records.as_ref().is_some_and(|records| !records.is_empty()))
    });
    assert_eq!(outcomes.collect::<Vec<_>>(), [(0, false), (0, true)]);
    assert_eq!(client.list_offset("t", 0, 0, 0).await.error_code, KAFKA_STORAGE_ERROR);
    let (status, body) = http_get(&nodes[0], RECORDS).await;
    assert!(status.contains("503"), "{status} {body}");
    let reset = json!({"topic": "t", "to": "timestamp", "value": 0});
    let http = Http::new(&nodes[0]);
    let refused =
        http.post("/api/v1/groups/g/offsets/preview", &reset).await.expect(503).to_string();
    assert!(refused.contains("remote tier") || refused.contains("object store"), "{refused}");
}

const RECORDS: &str = "/api/v1/topics/t/records?from=earliest";

#[tokio::test(flavor = "multi_thread")]
async fn consumers_wait_while_the_store_is_unset_down_or_damaged() {
    let (dir, memory) = (tempdir().unwrap(), Memory::new());
    let url = memory.register();
    let nodes = start([config(dir.path())], Some(&url)).await;
    create_both(&nodes).await;
    reaches(&nodes, EARLIEST_LOCAL, produce(&nodes, &[(1, "remote")]).await).await;
    stop_all(nodes).await;

    let nodes = start([config(dir.path())], None).await;
    assert_waits(&nodes).await;
    let (code, message) = try_alter(&nodes, "twin", "remote.storage.enable=true").await;
    assert!(code == INVALID_CONFIG && message.contains("--object-store"), "{message}");
    stop_all(nodes).await;

    let nodes = start([config(dir.path())], Some(&url)).await;
    memory.set_hook(|_, _| Fault::Fail);
    let end = produce(&nodes, &[(2, "local")]).await;
    assert_waits(&nodes).await;
    assert_eq!(offset(&nodes, "t", EARLIEST_LOCAL).await, 1);

    let segment = memory.names().into_iter().find(|name| name.ends_with(".segment")).unwrap();
    let intact = memory.read(&segment).unwrap();
    memory.write(&segment, [&[!intact[0]], &intact[1..]].concat().into());
    memory.set_hook(|_, _| Fault::None);
    let shows = async |text: &str| {
        until(text, async || http_get(&nodes[0], RECORDS).await.1.contains(text).then_some(()))
            .await;
    };
    shows("damaged").await;
    shows(&segment).await;
    assert_waits(&nodes).await;

    memory.write(&segment, intact);
    reaches(&nodes, EARLIEST_LOCAL, end).await;
    assert_same_records(&nodes, 0, (READ_COMMITTED, 1)).await;
    shows("\"remote\"").await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sole_replica_skips_only_the_records_that_neither_tier_has() {
    let (dir, memory) = (tempdir().unwrap(), Memory::new());
    let url = memory.register();
    let nodes = start([config(dir.path())], Some(&url)).await;
    create_both(&nodes).await;
    reaches(&nodes, EARLIEST_LOCAL, produce(&nodes, &[(1, "remote")]).await).await;
    alter(&nodes, "t", "local.retention.bytes=-2").await;
    produce(&nodes, &[(2, "backed up")]).await;
    back_up(&nodes[0]).await;
    memory.set_hook(|_, _| Fault::Fail);
    let end = produce(&nodes, &[(3, "lost"), (4, "lost")]).await;
    produce(&nodes, &[(5, "local")]).await;
    stop_all(nodes).await;
    offline(dir.path(), 1, |_, log| log.set_log_start(Offset(end)).unwrap());

    memory.set_hook(|_, _| Fault::None);
    let nodes = start([config(dir.path())], Some(&url)).await;
    let read = consume(&nodes, "t", 0, (READ_COMMITTED, 1)).await;
    assert_eq!(read.iter().map(|(offset, _)| *offset).collect::<Vec<_>>(), [0, 1, 4]);
    assert_eq!(offset(&nodes, "t", 3).await, 4);
    alter(&nodes, "t", "local.retention.bytes=0").await;
    reaches(&nodes, EARLIEST_LOCAL, 5).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_salvaged_sole_replica_keeps_its_remote_tier() {
    let (plan, memory) = (Plan::new(), Memory::new());
    let url = memory.register();
    let mut nodes = start([1, 2, 3].map(|node| plan.config(node)), Some(&url)).await;
    tells(&nodes[0], &[1, 2, 3]).await;
    create_both(&nodes).await;
    reaches(&nodes, EARLIEST_LOCAL, produce(&nodes, &[(1, "before")]).await).await;
    let id = usize::try_from(leader_node(&nodes, "t", 0).await.id()).unwrap();
    nodes.remove(id - 1).shutdown().await;
    remove(plan.dir(id), "namemeta");
    nodes.extend(start([plan.config(id)], Some(&url)).await);
    reaches(&nodes, EARLIEST_LOCAL, produce(&nodes, &[(2, "after")]).await).await;
    // The twin may be on another node, and then has no gap.
    let end = stable_end(&nodes, "t", 0).await;
    let expected = [(0, Some(Bytes::from("before"))), (end - 1, Some(Bytes::from("after")))];
    assert_eq!(consume(&nodes, "t", 0, (READ_COMMITTED, 1)).await, expected);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fully_tiered_sole_replica_without_any_row_continues_at_its_end() {
    let (dir, memory) = (tempdir().unwrap(), Memory::new());
    let url = memory.register();
    let nodes = start([config(dir.path())], Some(&url)).await;
    create_both(&nodes).await;
    reaches(&nodes, EARLIEST_LOCAL, produce(&nodes, &[(1, "a"), (2, "b")]).await).await;
    stop_all(nodes).await;
    // As after the last bucket with its entries was dropped.
    offline(dir.path(), 1, |engine, log| engine.delete(log.id()).unwrap());
    remove(dir.path(), "namemeta");
    jangbu_engine::inspect::repair(dir.path()).unwrap();
    let nodes = start([Config { accept_loss: true, ..config(dir.path()) }], Some(&url)).await;
    assert_eq!(produce(&nodes, &[(3, "after")]).await, 3);
    assert_same_records(&nodes, 0, (READ_COMMITTED, 1)).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_and_turning_tiering_off_delete_remote_records() {
    let (dir, memory) = (tempdir().unwrap(), Memory::new());
    let nodes = start([config(dir.path())], Some(&memory.register())).await;
    create_both(&nodes).await;
    let value = noise(1, 10_000);
    for ages in [&[9, 8, 2][..], &[9], &[1]] {
        let mut end = 0;
        for days in ages {
            end = produce(&nodes, &[(now_ms() - days * DAY_MS, &value)]).await;
        }
        reaches(&nodes, EARLIEST_LOCAL, end).await;
    }
    alter(&nodes, "t", &format!("retention.ms={}", 5 * DAY_MS)).await;
    reaches(&nodes, EARLIEST, 2).await;
    alter(&nodes, "t", "retention.ms=-1").await;
    alter(&nodes, "t", "retention.bytes=15000").await;
    reaches(&nodes, EARLIEST, 3).await;

    alter(&nodes, "t", "remote.log.copy.disable=true local.retention.bytes=-2").await;
    produce(&nodes, &[(now_ms(), "local")]).await;
    assert_same_records(&nodes, 3, (READ_COMMITTED, 1)).await;
    assert_eq!(try_alter(&nodes, "t", "remote.storage.enable=false").await.0, INVALID_CONFIG);
    alter(&nodes, "t", "remote.storage.enable=false remote.log.delete.on.disable=true").await;
    reaches(&nodes, EARLIEST, 5).await;
    reaches(&nodes, LATEST_TIERED, -1).await;
    assert_same_records(&nodes, 5, (READ_COMMITTED, 1)).await;
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_replica_serves_the_remote_records_and_their_epochs() {
    let (plan, memory, random) = (Plan::new(), Memory::new(), &mut Random(5));
    let nodes = start([1, 2, 3].map(|node| plan.config(node)), Some(&memory.register())).await;
    tells(&nodes[0], &[1, 2, 3]).await;
    create_both(&nodes).await;
    let base_ms = now_ms() + 3_000_000;
    let end = write_randomly(&nodes, random, base_ms).await;
    reaches(&nodes, EARLIEST_LOCAL, end).await;

    let to = leader_node(&nodes, "t", 0).await.id() % 3 + 1;
    let target = nodes.iter().find(|node| node.id() == to).unwrap();
    let appended = async || whole_samples(target).await["jangbu_engine_appended_bytes_total"];
    let before = appended().await;
    until("a move", async || (reassign(&nodes[0], "t", Some(&[to])).await == 0).then_some(()))
        .await;
    until("its end", async || (moving(&nodes[0]).await == 0).then_some(())).await;
    leader(&nodes[0], "t", 0, &[to]).await;
    reaches(&nodes, EARLIEST_LOCAL, end).await;
    let copied = appended().await - before;
    assert!(copied < 100_000, "the new replica has copied {copied} bytes");
    compare(&nodes, random, base_ms).await;

    let (epoch, ended) = until("the end of the first epoch", async || {
        let mut client = connect(&nodes, "t").await;
        let first = client.list_offset("t", 0, EARLIEST, 0).await;
        let asked = OffsetForLeaderPartition::default().with_leader_epoch(first.leader_epoch);
        let asked = OffsetForLeaderTopic::default().with_partitions(vec![asked]);
        let request = OffsetForLeaderEpochRequest::default()
            .with_topics(vec![asked.with_topic(topic_name("t"))]);
        let ended = client.ask(&request, 4).await.topics.remove(0).partitions.remove(0);
        (first.error_code == 0 && ended.error_code == 0).then_some((first.leader_epoch, ended))
    })
    .await;
    assert_eq!((ended.leader_epoch, ended.end_offset), (epoch, end));
    stop_all(nodes).await;
}
