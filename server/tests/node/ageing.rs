//! A node costs the same after 400 days as after 100.
//!
//! The clock is advanced through days of ordinary use with default sizes: a trickle into topics of four kinds, a weekly burst,
//! idle periods, restarts, a new topic, group and producer every day. Only the intervals of housekeeping, cleaning and idleness are
//! shortened, since they run on real time. The data retained is constant but for a few bytes a day, so every cost must level
//! off.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use jangbu_engine::clock;
use jangbu_server::{Config, Node};
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::{
    DescribeProducersRequest, InitProducerIdRequest, ListGroupsRequest,
};
use kafka_protocol::records::Compression;
use tempfile::tempdir;

use super::configs::{BROKER, set};
use super::groups::{commit, coordinator};
use super::harness::{
    Client, NO_SEQUENCE, Sequence, config, records, start_node, timed_batch, topic_name,
};
use super::keys::keyed;
use super::metrics::samples;
use super::own_process::in_own_process;
use super::replication::until;
use super::restart::ready;
use super::retention::{create_with, earliest};

/// Unless `JANGBU_AGEING_DAYS` says otherwise, as it does in `make soak`.
const DAYS: i64 = 40;
const SHIFTS: i64 = 2;
const SHIFT: Duration = Duration::from_secs(12 * 3600);
const MIB: f64 = 1_048_576.0;

/// Each cost with the most that it may ever be, and by how much it may exceed its largest young value.
const BOUNDS: [(&str, f64, f64); 10] = [
    ("table files", 120.0, 30.0),
    ("files", 180.0, 40.0),
    ("table bytes", 100.0 * MIB, 10.0 * MIB),
    ("buckets", 30.0, 10.0),
    ("descriptors", 180.0, 40.0),
    ("memtable bytes", 32.0 * MIB, 8.0 * MIB),
    ("resident bytes", 600.0 * MIB, 100.0 * MIB),
    ("bytes read by a start", 16.0 * MIB, 2.0 * MIB),
    ("groups", 30.0, 15.0),
    ("producers", 20.0, 10.0),
];

struct Life {
    node: Node,
    client: Client,
}

/// Bytes that this process has read from files. It stands for the time of a start, which a test cannot assert.
fn bytes_read() -> f64 {
    let io = std::fs::read_to_string("/proc/self/io").unwrap();
    io.lines().find_map(|line| line.strip_prefix("rchar: ")).unwrap().parse().unwrap()
}

impl Life {
    async fn start(dir: &Path) -> Self {
        let config = Config { retention_check_ms: 10, idle_ms: 20, ..config(dir) };
        let node = start_node(config).await.unwrap();
        ready(&node).await;
        Self { client: Client::connect(&node).await, node }
    }

    async fn write(&mut self, topic: &str, values: &[&str], sequence: Sequence) -> i64 {
        let timed: Vec<_> = values.iter().map(|value| (clock::now_ms(), *value)).collect();
        let batch = timed_batch(&timed, sequence, Compression::None);
        let response = self.client.produce(topic, 0, batch).await;
        assert_eq!(response.error_code, 0, "{topic}: {:?}", response.error_message);
        response.base_offset
    }

    /// A short-lived producer writes a little, and the node is left alone for the rest of the shift.
    async fn shift(&mut self, number: i64) {
        let init = InitProducerIdRequest::default().with_transactional_id(None);
        let producer_id = self.client.ask(&init, 4).await.producer_id.0;
        let sequence = Sequence { producer_id, first: 0 };
        for topic in ["t", "forever"] {
            self.write(topic, &[&number.to_string()], sequence).await;
        }
        let last = self.write("hour", &["reading"], sequence).await;
        let key = format!("key-{}", number % 10);
        let update = keyed(&[(Some(&key), Some("value"), clock::now_ms())], Compression::None);
        assert_eq!(self.client.produce("table", 0, update).await.error_code, 0);
        clock::advance(SHIFT);
        let expired = async || (earliest(&mut self.client, "hour").await > last).then_some(());
        until("retention", expired).await;
        let idle =
            async || (samples(&self.node).await["jangbu_engine_cache_bytes"] == 0.0).then_some(());
        until("an idle period", idle).await;
    }

    async fn day(&mut self, day: i64) {
        let (scratch, group) = (format!("scratch-{day}"), format!("group-{day}"));
        self.client.create_topic(&scratch, 2).await;
        self.write(&scratch, &["temporary"], NO_SEQUENCE).await;
        if day > 0 {
            self.client.delete_topic(&format!("scratch-{}", day - 1)).await;
        }
        assert_eq!(commit(&self.node, &group, "", -1, day).await, 0);
        if day % 7 == 0 {
            let large = "x".repeat(500_000);
            for _ in 0..10 {
                self.write("t", &[&large], NO_SEQUENCE).await;
            }
        }
        for shift in 0..SHIFTS {
            self.shift(day * SHIFTS + shift).await;
        }
    }

    async fn costs(&mut self, dir: &Path) -> Vec<(&'static str, f64)> {
        let page = samples(&self.node).await;
        let sum = |name: &str| {
            page.iter().filter(|(series, _)| series.starts_with(name)).map(|(_, n)| n).sum()
        };
        let count = |count: usize| f64::from(u32::try_from(count).unwrap());
        let groups = self.client.ask(&ListGroupsRequest::default(), 4).await.groups;
        let partition = TopicRequest::default()
            .with_name(topic_name("forever"))
            .with_partition_indexes(vec![0]);
        let request = DescribeProducersRequest::default().with_topics(vec![partition]);
        let described = self.client.ask(&request, 0).await;
        vec![
            ("table files", sum("jangbu_engine_level_files")),
            ("files", count(std::fs::read_dir(dir.join("store")).unwrap().count())),
            ("table bytes", sum("jangbu_engine_level_bytes")),
            ("buckets", page["jangbu_engine_buckets"]),
            ("descriptors", page["process_open_fds"]),
            ("memtable bytes", page["jangbu_engine_memtable_bytes"]),
            ("resident bytes", page["process_resident_memory_bytes"]),
            ("groups", count(groups.len())),
            ("producers", count(described.topics[0].partitions[0].active_producers.len())),
        ]
    }
}

#[test]
fn costs_level_off_over_400_days() {
    in_own_process(async || {
        let days = std::env::var("JANGBU_AGEING_DAYS").map_or(DAYS, |days| days.parse().unwrap());
        // Costs in the first quarter are the reference for the rest.
        let young_days = days / 4;
        // The node is never restarted in these days.
        let uptime_days = young_days + 10..days * 5 / 6;
        let dir = tempdir().unwrap();
        let mut life = Life::start(dir.path()).await;
        life.client.create_topic("t", 1).await;
        create_with(&mut life.client, "hour", &[("retention.ms", "3600000")]).await;
        create_with(&mut life.client, "forever", &[("retention.ms", "-1")]).await;
        create_with(&mut life.client, "table", &[("cleanup.policy", "compact")]).await;
        set(&mut life.client, BROKER, "", "log.cleaner.backoff.ms", "100").await;
        coordinator(&life.node, "group-0").await;
        let mut history: BTreeMap<&str, Vec<(i64, f64)>> = BTreeMap::new();
        for day in 0..days {
            life.day(day).await;
            if day % 10 != 9 {
                continue;
            }
            let mut costs = life.costs(dir.path()).await;
            if !uptime_days.contains(&day) {
                life.node.shutdown().await;
                let before = bytes_read();
                life = Life::start(dir.path()).await;
                costs.push(("bytes read by a start", bytes_read() - before));
            }
            for (name, value) in costs {
                history.entry(name).or_default().push((day, value));
            }
        }
        let kept = records(&life.client.fetch("forever", 0, 1, Duration::ZERO).await);
        let written: Vec<_> = (0..days * SHIFTS).map(|at| (at, at.to_string())).collect();
        assert_eq!(kept, written, "merging loses no record");
        life.node.shutdown().await;

        for (name, ceiling, growth) in BOUNDS {
            let series = &history[name];
            let young = series.iter().filter(|(day, _)| *day < young_days);
            let bound = (young.map(|(_, value)| *value).fold(0.0, f64::max) + growth).min(ceiling);
            assert!(
                series.iter().all(|(_, value)| *value <= bound),
                "{name} > {bound}: {series:?}"
            );
        }
    });
}
