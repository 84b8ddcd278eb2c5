//! Which records the share group `g` gets from `t-0`: limits, redelivery, timers, and logs with offsets that hold no record.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use futures_util::future::join_all;
use jangbu_engine::clock;
use jangbu_server::{Config, Node};
use kafka_protocol::messages::{ShareFetchRequest, ShareFetchResponse};
use kafka_protocol::records::Compression;
use tempfile::{TempDir, tempdir};

use crate::compaction::look_often;
use crate::configs::{TOPIC, set};
use crate::forming::{self, PATIENCE, started, stop_all};
use crate::groups;
use crate::harness::{Client, NO_SEQUENCE, batch, config, decoded, records, start};
use crate::keys::keyed;
use crate::own_process::in_own_process;
use crate::replication::{catch_up, until};
use crate::retention::delete_records;
use crate::share_client::{
    ACCEPT, INVALID_RECORD_STATE, RELEASE, RENEW, Worker, acquired, join, rows, set_group_config,
};
use crate::transaction_client::{Producer, Protocol, leader_node, settled, stable_end};

pub(crate) const EARLIEST: &str = "share.auto.offset.reset=earliest";
pub(crate) const LONG_BACKOFF: &str =
    "jangbu.share.redelivery.backoff.max.ms=900000 jangbu.share.redelivery.backoff.ms=300000";
const FEW_LOCKS: &str = "share.partition.max.record.locks=100";

/// Sets group configs, given as `name=value` with spaces between them.
pub(crate) async fn configure(nodes: &[Node], configs: &str) {
    let mut client = Client::connect(&nodes[0]).await;
    for (name, value) in configs.split(' ').map(|pair| pair.split_once('=').unwrap()) {
        set_group_config(&mut client, "g", name, value).await;
    }
    join_all(nodes.iter().map(catch_up)).await;
}

pub(crate) async fn single() -> (TempDir, Vec<Node>) {
    let dir = tempdir().unwrap();
    let nodes = vec![start(dir.path()).await];
    Client::connect(&nodes[0]).await.create_topic("t", 1).await;
    configure(&nodes, EARLIEST).await;
    (dir, nodes)
}

pub(crate) async fn coordinator(nodes: &[Node]) -> &Node {
    until("a running coordinator", async || {
        let id = groups::coordinator(&nodes[0], "g").await;
        nodes.iter().find(|node| node.id() == id)
    })
    .await
}

pub(crate) async fn worker(nodes: &[Node], member: &str) -> Worker {
    let topic = join(&mut Client::connect(coordinator(nodes).await).await, "g", member, "t").await;
    Worker::new(Client::connect(leader_node(nodes, "t", 0).await).await, "g", member, topic)
}

/// Produces one batch of each size.
pub(crate) async fn produce(nodes: &[Node], sizes: &[usize]) {
    for size in sizes {
        let attempt = async || {
            let mut client = Client::connect(leader_node(nodes, "t", 0).await).await;
            client.produce("t", 0, batch(&vec!["job"; *size], NO_SEQUENCE)).await.error_code
        };
        assert_eq!(settled("a produce", attempt).await, 0);
    }
}

pub(crate) fn counted(offsets: Range<i64>, count: i16) -> Vec<(i64, i16)> {
    offsets.map(|offset| (offset, count)).collect()
}

pub(crate) async fn assert_gets_nothing(worker: &mut Worker) {
    let request = worker.fetch_request(&[]).with_max_wait_ms(300);
    let response = worker.client.ask(&request, 1).await;
    assert!(rows(&response).iter().all(|row| row.error_code == 0), "{response:?}");
    assert_eq!(acquired(&response), []);
}

/// A fetch that only records can end.
fn long_poll(worker: &mut Worker, records: i32) -> ShareFetchRequest {
    worker.fetch_request(&[]).with_max_records(records).with_max_wait_ms(600_000)
}

/// The acquired ranges, and the number of records in the batches.
fn shape(response: &ShareFetchResponse) -> (Vec<(i64, i64)>, usize) {
    let row = rows(response)[0];
    let ranges = row.acquired_records.iter().map(|range| (range.first_offset, range.last_offset));
    (ranges.collect(), decoded(row.records.clone().unwrap()).len())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_response_ends_with_a_batch_unless_the_limit_is_strict_and_has_no_other_batches() {
    let (_dir, nodes) = single().await;
    produce(&nodes, &[4; 8]).await;
    let a = &mut worker(&nodes, "a").await;
    let request = long_poll(a, 9).with_batch_size(5);
    assert_eq!(shape(&a.client.ask(&request, 1).await), (vec![(0, 7), (8, 11)], 12));
    let request = long_poll(a, 5).with_batch_size(1);
    assert_eq!(shape(&a.fetch_v2(&request, 1, false).await), (vec![(12, 16)], 8));
    let request = long_poll(a, 500).with_max_bytes(1);
    assert_eq!(shape(&a.client.ask(&request, 1).await), (vec![(17, 19)], 4));
    assert_eq!(a.acknowledge(&[(1, 1, &[RELEASE])]).await, 0);
    let request = long_poll(a, 2);
    assert_eq!(shape(&a.client.ask(&request, 1).await), (vec![(1, 1), (20, 23)], 8));
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lock_limit_counts_unfinished_records_and_changes_at_run_time() {
    let (_dir, nodes) = single().await;
    configure(&nodes, FEW_LOCKS).await;
    produce(&nodes, &[400]).await;
    let a = &mut worker(&nodes, "a").await;
    assert_eq!(a.take(500).await, counted(0..100, 1));
    assert_gets_nothing(a).await;
    assert_eq!(a.acknowledge(&[(1, 99, &[ACCEPT])]).await, 0);
    assert_eq!(a.take(500).await, counted(100..199, 1), "offset 0 holds only its own lock");
    configure(&nodes, "share.partition.max.record.locks=150").await;
    assert_eq!(a.take(500).await, counted(199..249, 1));
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_batch_reaches_every_waiting_member_once() {
    let (_dir, nodes) = single().await;
    let mut workers = Vec::new();
    for member in 0..20 {
        workers.push(worker(&nodes, &member.to_string()).await);
    }
    let polls = join_all(workers.iter_mut().map(async |worker| {
        let request = long_poll(worker, 2);
        acquired(&worker.fetch_v2(&request, 1, false).await)
    }));
    let (got, ()) = tokio::join!(tokio::time::timeout(PATIENCE, polls), produce(&nodes, &[40]));
    let mut got = got.unwrap().concat();
    got.sort_unstable();
    assert_eq!(got, counted(0..40, 1));
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_that_fails_whole_deliveries_reaches_the_limit_alone() {
    let (_dir, nodes) = single().await;
    produce(&nodes, &[8]).await;
    let a = &mut worker(&nodes, "a").await;
    let failing = [(0..8, 1), (0..8, 2), (0..8, 3), (0..4, 4), (0..1, 5)];
    for (offsets, count) in failing.into_iter().chain([(1..2, 5), (2..3, 5), (3..4, 5), (4..8, 4)])
    {
        assert_eq!(a.take(500).await, counted(offsets.clone(), count));
        let outcome = if offsets.contains(&0) { RELEASE } else { ACCEPT };
        assert_eq!(a.acknowledge(&[(offsets.start, offsets.end - 1, &[outcome])]).await, 0);
    }
    assert_gets_nothing(a).await;
    stop_all(nodes).await;
}

#[test]
fn locks_expire_unless_renewed_and_backoffs_double() {
    in_own_process(async || {
        let pass = |seconds| clock::advance(Duration::from_secs(seconds));
        let (_dir, nodes) = single().await;
        configure(&nodes, "share.record.lock.duration.ms=60000").await;
        produce(&nodes, &[2]).await;
        let (a, b) = (&mut worker(&nodes, "a").await, &mut worker(&nodes, "b").await);
        assert_eq!(a.take(2).await, counted(0..2, 1));
        pass(30);
        assert_eq!(a.acknowledge(&[(1, 1, &[RENEW])]).await, 0);
        pass(30);
        assert_eq!(b.take(2).await, [(0, 2)]);
        assert_eq!(a.acknowledge(&[(0, 1, &[ACCEPT])]).await, INVALID_RECORD_STATE);
        configure(&nodes, "share.renew.acknowledge.enable=false").await;
        assert_eq!(a.acknowledge(&[(1, 1, &[RENEW])]).await, INVALID_RECORD_STATE);

        configure(&nodes, LONG_BACKOFF).await;
        assert_eq!(a.acknowledge(&[(1, 1, &[RELEASE])]).await, 0);
        assert_eq!(b.acknowledge(&[(0, 0, &[RELEASE])]).await, 0);
        for (offset, count) in [(1, 2), (0, 3)] {
            assert_gets_nothing(a).await;
            pass(300);
            assert_eq!(a.take(2).await, [(offset, count)]);
            assert_eq!(a.acknowledge(&[(offset, offset, &[ACCEPT])]).await, 0);
        }
        stop_all(nodes).await;
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn markers_are_never_delivered_and_aborted_records_only_under_read_uncommitted() {
    let (_dir, nodes) = single().await;
    let mut producer = Producer::init(&nodes, "p", Protocol::V2).await;
    producer.send(&nodes, "t", 0, "committed").await;
    producer.commit(&nodes).await;
    producer.send(&nodes, "t", 0, "aborted").await;
    produce(&nodes, &[1]).await;
    producer.abort(&nodes).await;
    assert_eq!(producer.send(&nodes, "t", 0, "open").await, 5);
    let a = &mut worker(&nodes, "a").await;
    assert_eq!(a.take(500).await, [(0, 1), (2, 1), (3, 1), (5, 1)]);

    configure(&nodes, "share.isolation.level=read_committed").await;
    assert_eq!(
        a.acknowledge(&[(0, 0, &[RELEASE]), (2, 3, &[RELEASE]), (5, 5, &[RELEASE])]).await,
        0
    );
    assert_eq!(a.take(500).await, [(0, 2), (3, 2)]);
    producer.commit(&nodes).await;
    assert_eq!(a.take(500).await, [(5, 2)]);

    configure(&nodes, FEW_LOCKS).await;
    producer.send_records(&nodes, "t", 0, &[("key", Some("aborted")); 300]).await;
    producer.abort(&nodes).await;
    let end = stable_end(&nodes, "t", 0).await;
    produce(&nodes, &[1]).await;
    assert_eq!(a.take(500).await, [(end, 1)]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn compacted_offsets_take_no_locks() {
    let (_dir, nodes) = single().await;
    configure(&nodes, FEW_LOCKS).await;
    let client = &mut Client::connect(&nodes[0]).await;
    for (kept, compression) in
        [("a", Compression::Gzip), ("x", Compression::None), ("b", Compression::None)]
    {
        let mut all = [(Some("x"), Some("value"), 1_000); 200];
        all[150].0 = Some(kept);
        assert_eq!(client.produce("t", 0, keyed(&all, compression)).await.error_code, 0);
    }
    for (name, value) in
        [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0.001"), ("segment.ms", "1")]
    {
        set(client, TOPIC, "t", name, value).await;
    }
    look_often(&nodes[0]).await;
    until("compaction", async || {
        (records(&client.fetch("t", 0, 1, Duration::ZERO).await).len() == 3).then_some(())
    })
    .await;
    let a = &mut worker(&nodes, "a").await;
    assert_eq!(a.take(2).await, [(150, 1), (550, 1)]);
    assert_eq!(a.take(2).await, [(599, 1)]);
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn records_below_the_log_start_can_be_acknowledged_but_are_not_delivered() {
    let (_dir, nodes) = single().await;
    produce(&nodes, &[10]).await;
    let a = &mut worker(&nodes, "a").await;
    assert_eq!(a.take(3).await, counted(0..3, 1));
    assert_eq!(a.acknowledge(&[(0, 0, &[RELEASE])]).await, 0);
    assert_eq!(delete_records(&mut a.client, "t", 7).await, (0, 7));
    assert_eq!(a.acknowledge(&[(1, 2, &[ACCEPT, RELEASE])]).await, 0);
    assert_eq!(a.take(500).await, counted(7..10, 1));
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_that_ends_its_session_takes_none_of_other_partitions_to_the_limit() {
    for limit in [2, 3, 5] {
        let dir = tempdir().unwrap();
        let nodes = vec![start(dir.path()).await];
        let mut client = Client::connect(&nodes[0]).await;
        client.create_topic("t", 3).await;
        configure(&nodes, &format!("{EARLIEST} share.delivery.count.limit={limit}")).await;
        for index in 0..3 {
            let written = client.produce("t", index, batch(&["job"; 4], NO_SEQUENCE)).await;
            assert_eq!(written.error_code, 0);
        }
        let (mut a, mut crashes, mut accepted) = (worker(&nodes, "a").await, 0, 0);
        until("the other records are accepted", async || {
            a.partitions = vec![0, 1, 2];
            let response = a.fetch(&[]).await;
            let ranges = rows(&response).into_iter().flat_map(|row| {
                let ranges = row.acquired_records.iter();
                ranges.map(|it| (row.partition_index, it.first_offset, it.last_offset))
            });
            let ranges = Vec::from_iter(ranges);
            if ranges.iter().any(|(index, first, _)| (*index, *first) == (1, 0)) {
                assert_eq!(a.close(&[]).await, 0);
                crashes += 1;
            } else {
                for (index, first, last) in ranges {
                    a.partitions = vec![index];
                    assert_eq!(a.acknowledge(&[(first, last, &[ACCEPT])]).await, 0);
                    accepted += last - first + 1;
                }
            }
            ((crashes, accepted) == (limit, 11)).then_some(())
        })
        .await;
        stop_all(nodes).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_groups_beyond_the_limit_of_open_partitions_are_closed_and_still_get_records() {
    let dir = tempdir().unwrap();
    // Capacity for 1,024 pairs of group and partition.
    let config = Config { memory: Some(32 << 20), ..config(dir.path()) };
    let nodes = vec![started(forming::start(config)).await];
    let mut client = Client::connect(&nodes[0]).await;
    for (name, partitions) in [("t", 1), ("quiet", 100)] {
        client.create_topic(name, partitions).await;
    }
    configure(&nodes, EARLIEST).await;
    let mut idle = Vec::new();
    for number in 0..11 {
        let group = format!("idle-{number}");
        set_group_config(&mut client, &group, "share.auto.offset.reset", "earliest").await;
        let mut worker = Worker::join(&nodes[0], &group, "a", "quiet").await;
        worker.partitions = (0..100).collect();
        worker.fetch(&[]).await;
        idle.push(worker);
    }
    until("no idle partition is opened again", async || {
        let mut changes = 0;
        for worker in &mut idle {
            changes += rows(&worker.fetch(&[]).await).len();
        }
        (changes == 0).then_some(())
    })
    .await;
    produce(&nodes, &[3]).await;
    let mut busy = worker(&nodes, "a").await;
    assert_eq!(busy.take(500).await, counted(0..3, 1));
    for index in 0..100 {
        let written = client.produce("quiet", index, batch(&["job"], NO_SEQUENCE)).await;
        assert_eq!(written.error_code, 0);
    }
    for worker in &mut idle {
        let mut left = BTreeSet::from_iter(0..100);
        until("the group has every record", async || {
            worker.partitions = (0..100).collect();
            for row in rows(&worker.fetch(&[]).await) {
                if !row.acquired_records.is_empty() {
                    worker.partitions = vec![row.partition_index];
                    assert_eq!(worker.acknowledge(&[(0, 0, &[ACCEPT])]).await, 0);
                    assert!(left.remove(&row.partition_index));
                }
            }
            left.is_empty().then_some(())
        })
        .await;
    }
    stop_all(nodes).await;
}
