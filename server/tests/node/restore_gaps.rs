//! A log that may have lost its end continues after a gap, which is no loss to consumers, retention, compaction, tiering or a backup.
//!
//! Not here: real clients (`clients/gaps.py`), recoveries and links (`tools/tests`).

use std::time::Duration;

use jangbu_engine::clock::{self, now_ms};
use jangbu_remote::testing::Memory;
use jangbu_server::Node;
use jangbu_server::restore::Request;
use kafka_protocol::records::Compression;
use tempfile::{TempDir, tempdir};

use crate::backup_mistakes::TIERED;
use crate::backup_rounds::back_up;
use crate::compaction::look_often;
use crate::configs::{TOPIC, set};
use crate::forming::stop_all;
use crate::harness::{Client, NO_SEQUENCE, config, noise, timed_batch};
use crate::keys::keyed;
use crate::own_process::in_own_process;
use crate::rejoin::{lose_disk, place, three};
use crate::replication::{described, produce, until};
use crate::restore::{self, GAP_END_MIN, retention_passes, store};
use crate::retention::create_with;
use crate::share_client::ACCEPT;
use crate::share_delivery::{self, configure, worker};
use crate::tiering::{EARLIEST, EARLIEST_LOCAL, offset, reaches};
use crate::transaction_client::{consume, stable_end};
use crate::{groups, tiering};

const YEAR: Duration = Duration::from_secs(365 * 86_400);

/// A node and its directory.
struct Site {
    nodes: Vec<Node>,
    _dir: TempDir,
}

impl Site {
    async fn start(dir: TempDir, objects: Option<&Memory>) -> Self {
        let url = objects.map(Memory::register);
        Self { nodes: tiering::start([config(dir.path())], url.as_deref()).await, _dir: dir }
    }

    /// With the topic `t`, whose records do not expire by time.
    async fn original(objects: &Memory, configs: &[(&'static str, &str)]) -> Self {
        let site = Self::start(tempdir().unwrap(), Some(objects)).await;
        let configs = [configs, &[("retention.ms", "-1")]].concat();
        create_with(&mut Client::connect(&site.nodes[0]).await, "t", &configs).await;
        site
    }

    /// From the point at `to_ms`, without a pause of retention. It backs up to `target`.
    async fn restored(objects: &Memory, to_ms: i64, target: Option<&Memory>) -> Self {
        let dir = tempdir().unwrap();
        let mut request = Request::new(config(dir.path()), store(objects));
        (request.to_ms, request.pause_retention_ms) = (Some(to_ms), 0);
        request.node.object_store = target.map(Memory::register);
        restore::restore(&request).await.unwrap();
        let site = Self::start(dir, target).await;
        assert!(site.end().await >= GAP_END_MIN);
        site
    }

    /// Returns the time of a last restore point.
    async fn back_up_and_stop(self) -> i64 {
        let time_ms = back_up(&self.nodes[0]).await;
        self.stop().await;
        time_ms
    }

    async fn stop(self) {
        stop_all(self.nodes).await;
    }

    async fn produce(&self, value: &str) -> i64 {
        produce(&self.nodes, "t", value).await
    }

    async fn read(&self, from: i64) -> Vec<String> {
        consume(&self.nodes, "t", from).await
    }

    async fn end(&self) -> i64 {
        stable_end(&self.nodes, "t", 0).await
    }

    async fn set(&self, name: &str, value: &str) {
        set(&mut Client::connect(&self.nodes[0]).await, TOPIC, "t", name, value).await;
    }
}

/// A backup of `t` with two records, and the time of its point.
async fn two_records() -> (Memory, i64) {
    let objects = Memory::new();
    let site = Site::original(&objects, &[]).await;
    site.produce("one").await;
    site.produce("two").await;
    let time_ms = site.back_up_and_stop().await;
    (objects, time_ms)
}

#[test]
fn each_restore_continues_above_the_earlier_ones_from_the_same_point_or_an_older_one() {
    in_own_process(async || {
        let objects = Memory::new();
        let site = Site::original(&objects, &[]).await;
        site.produce("one").await;
        let older = back_up(&site.nodes[0]).await;
        let mut last_offset = site.produce("two").await;
        let mut last_epoch = described(&site.nodes[0], "t").await[0].leader_epoch;
        let newer = site.back_up_and_stop().await;

        let (both, first) = (["one", "two", "new"], ["one", "new"]);
        for (time_ms, records) in [(newer, &both[..]), (newer, &both[..]), (older, &first[..])] {
            clock::advance(Duration::from_secs(60));
            let site = Site::restored(&objects, time_ms, None).await;
            let offset = site.produce("new").await;
            let epoch = described(&site.nodes[0], "t").await[0].leader_epoch;
            assert!(offset > last_offset, "{offset} after {last_offset}");
            assert!(epoch > last_epoch, "{epoch} after {last_epoch}");
            assert_eq!(site.read(0).await, records);
            assert_eq!(site.read(last_offset + 1).await, ["new"]);
            (last_offset, last_epoch) = (offset, epoch);
            site.stop().await;
        }
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sole_replica_that_loses_its_disk_twice_repeats_no_offset_and_no_epoch() {
    let (mut plan, mut nodes) = three().await;
    place(&nodes, "t", &[3]).await;
    // Another node knows only the epochs that are in the metadata.
    let epoch_above = async |node: &Node, earlier: i32| {
        until("a higher leader epoch", async || {
            let partition = described(node, "t").await.pop()?;
            (partition.error_code == 0 && partition.leader_epoch > earlier)
                .then_some(partition.leader_epoch)
        })
        .await
    };
    let (mut position, mut epoch) = (1, epoch_above(&nodes[0], -1).await);
    for value in ["second", "third"] {
        lose_disk(&mut plan, &mut nodes, 3).await;
        let offset = produce(&nodes, "t", value).await;
        assert!(offset >= position.max(GAP_END_MIN), "{offset} is below {position}");
        for from in [0, position] {
            assert_eq!(consume(&nodes, "t", from).await, [value]);
        }
        (position, epoch) = (offset + 1, epoch_above(&nodes[0], epoch).await);
    }
    stop_all(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_committed_offset_at_the_old_end_or_in_the_gap_is_returned_as_the_end_of_the_gap() {
    let objects = Memory::new();
    let site = Site::original(&objects, &[]).await;
    site.produce("one").await;
    site.produce("two").await;
    groups::coordinator(&site.nodes[0], "behind").await;
    for (group, offset) in [("behind", 1), ("at-end", 2)] {
        assert_eq!(groups::commit(&site.nodes[0], group, "", -1, offset).await, 0);
    }
    let site = Site::restored(&objects, site.back_up_and_stop().await, None).await;
    let (node, end) = (&site.nodes[0], site.end().await);
    assert_eq!(groups::commit(node, "ahead", "", -1, 1000).await, 0);
    assert_eq!(site.produce("new").await, end);
    assert_eq!(groups::commit(node, "after", "", -1, end + 1).await, 0);
    for (group, offset) in [("behind", 1), ("at-end", end), ("ahead", end), ("after", end + 1)] {
        assert_eq!(groups::committed(node, group).await, (offset, "note".to_owned()), "{group}");
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_by_time_keeps_the_log_start_before_the_gap_until_a_later_record_expires() {
    let (objects, time_ms) = two_records().await;
    let site = Site::restored(&objects, time_ms, None).await;
    site.set("retention.ms", "3600000").await;
    reaches(&site.nodes, EARLIEST, 2).await;
    let recent = timed_batch(&[(now_ms(), "new")], NO_SEQUENCE, Compression::None);
    restore::produce(&site.nodes, "t", recent).await;
    retention_passes(&site.nodes).await;
    assert_eq!(offset(&site.nodes, "t", EARLIEST).await, 2);
    for position in [2, 1000] {
        assert_eq!(site.read(position).await, ["new"]);
    }
    site.set("retention.ms", "1").await;
    reaches(&site.nodes, EARLIEST, site.end().await).await;
    site.stop().await;
}

#[test]
fn retention_by_size_does_not_count_the_gap_and_keeps_the_log_start_before_it() {
    in_own_process(async || {
        let objects = Memory::new();
        let site = Site::original(&objects, &[("retention.bytes", "450000")]).await;
        for seed in 0..4 {
            site.produce(&noise(seed, 100_000)).await;
        }
        let time_ms = site.back_up_and_stop().await;
        // The batches of this gap exceed the limit on their own.
        clock::advance(5 * YEAR);
        let site = Site::restored(&objects, time_ms, None).await;
        retention_passes(&site.nodes).await;
        assert_eq!(offset(&site.nodes, "t", EARLIEST).await, 0);
        assert_eq!(site.read(0).await.len(), 4);
        site.set("retention.bytes", "0").await;
        reaches(&site.nodes, EARLIEST, 4).await;
        let offset = site.produce("new").await;
        reaches(&site.nodes, EARLIEST, offset + 1).await;
        site.stop().await;
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_after_the_gap_replaces_one_before_it_in_a_compacted_topic() {
    let objects = Memory::new();
    let eager =
        [("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0"), ("segment.ms", "1")];
    let put = async |site: &Site, key: &str, value: &str, timestamp: i64| {
        let batch = keyed(&[(Some(key), Some(value), timestamp)], Compression::None);
        restore::produce(&site.nodes, "t", batch).await;
    };
    let site = Site::original(&objects, &eager).await;
    put(&site, "a", "kept", 1000).await;
    put(&site, "b", "old", 2000).await;
    let site = Site::restored(&objects, site.back_up_and_stop().await, None).await;
    let gap_end = site.end().await;
    assert_eq!(site.read(0).await, ["kept", "old"]);
    look_often(&site.nodes[0]).await;
    put(&site, "b", "new", 3000).await;
    put(&site, "c", "last", 4000).await;
    let is_compacted = async || (site.read(0).await == ["kept", "new", "last"]).then_some(());
    until("compaction", is_compacted).await;
    assert_eq!(site.read(1000).await, ["new", "last"]);
    assert_eq!(site.end().await, gap_end + 2);
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gap_moves_to_the_remote_tier_and_is_restored_from_there() {
    let [objects, second, third] = [(); 3].map(|()| Memory::new());
    let site = Site::original(&objects, &TIERED).await;
    reaches(&site.nodes, EARLIEST_LOCAL, site.produce("one").await + 1).await;
    let site = Site::restored(&objects, site.back_up_and_stop().await, Some(&second)).await;
    let new = site.produce("two").await;
    reaches(&site.nodes, EARLIEST_LOCAL, new + 1).await;
    assert_eq!(site.read(0).await, ["one", "two"]);
    for position in [1, 1000, new - 1] {
        assert_eq!(site.read(position).await, ["two"]);
    }

    let site = Site::restored(&second, site.back_up_and_stop().await, Some(&third)).await;
    assert!(site.produce("three").await > new + 1);
    assert_eq!(site.read(0).await, ["one", "two", "three"]);
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_of_a_restored_topic_is_restored_with_both_gaps() {
    let ((objects, time_ms), second) = (two_records().await, Memory::new());
    let site = Site::restored(&objects, time_ms, Some(&second)).await;
    let third = site.produce("three").await;
    let site = Site::restored(&second, site.back_up_and_stop().await, None).await;
    let fourth = site.produce("four").await;
    assert!(fourth > third + 1, "{fourth} after {third}");
    assert_eq!(site.read(0).await, ["one", "two", "three", "four"]);
    assert_eq!(site.read(third).await, ["three", "four"]);
    let node = &site.nodes[0];
    groups::coordinator(node, "g").await;
    for (position, gap_end) in [(2, third), (third + 1, fourth)] {
        assert_eq!(groups::commit(node, "g", "", -1, position).await, 0);
        assert_eq!(groups::committed(node, "g").await.0, gap_end);
    }
    site.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_share_group_crosses_a_gap_and_acquires_only_records() {
    let objects = Memory::new();
    let site = Site::original(&objects, &[]).await;
    configure(&site.nodes, share_delivery::EARLIEST).await;
    site.produce("done").await;
    let mut a = worker(&site.nodes, "a").await;
    assert_eq!(a.take(500).await, [(0, 1)]);
    assert_eq!(a.close(&[(0, 0, &[ACCEPT])]).await, 0);
    site.produce("waiting").await;
    let site = Site::restored(&objects, site.back_up_and_stop().await, None).await;

    let mut b = worker(&site.nodes, "b").await;
    assert_eq!(b.take(500).await, [(1, 1)]);
    // The first is delivered while a record before the gap is locked, and the second once none is.
    let first = site.produce("new").await;
    assert_eq!(b.take(500).await, [(first, 1)]);
    assert_eq!(b.acknowledge(&[(1, 1, &[ACCEPT]), (first, first, &[ACCEPT])]).await, 0);
    let second = site.produce("newer").await;
    assert_eq!(b.take(500).await, [(second, 1)]);
    site.stop().await;
}
