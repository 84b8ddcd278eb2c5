//! `jangbu compare` between two nodes, with one test for each kind of difference. `security/compare.rs` has the ACLs.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};
use std::time::Duration;

use jangbu_client::{
    Client, Config, ConsumerConfig, GroupConfig, Header, NewTopic, Position, ProducerConfig,
    Record, TopicPartition, TransactionConfig,
};
use serde_json::Value;
use tokio::time::timeout;

use crate::harness::{Broker, Cli, PATIENCE, free_addresses, jangbu};

struct Side {
    broker: Broker,
    client: Client,
}

/// `k=v` is a record and `k` a tombstone. All are from 2001.
fn records(text: &str) -> Vec<Record> {
    let record = |word: &str| {
        let mut parts = word.split('=').map(|part| part.to_owned().into());
        Record {
            key: parts.next(),
            value: parts.next(),
            headers: Vec::new(),
            timestamp_ms: Some(1_000_000_000_000),
        }
    };
    text.split_whitespace().map(record).collect()
}

impl Side {
    /// A node with these records in the topic `t`.
    async fn start(policy: &str, text: &str) -> Self {
        let broker = Broker::get();
        let client = Client::connect(Config::for_brokers(&broker.address)).await.unwrap();
        let side = Self { broker, client };
        side.create("t", policy, &records(text)).await;
        side
    }

    async fn create(&self, name: &str, policy: &str, records: &[Record]) {
        let configs = [("cleanup.policy", policy), ("retention.ms", "-1")];
        let configs = configs.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let topic =
            NewTopic { name: name.into(), partitions: Some(1), configs, ..NewTopic::default() };
        self.client.create_topic(&topic).await.unwrap();
        self.write(name, records).await;
    }

    async fn write(&self, topic: &str, records: &[Record]) {
        let producer = self.client.producer(ProducerConfig::default());
        for record in records {
            producer.send(topic, record.clone()).await.unwrap().await.unwrap();
        }
    }

    async fn commit(&self, group: &str, offset: i64) {
        let offsets = BTreeMap::from([(TopicPartition::new("t", 0), offset)]);
        self.client.commit_offsets(group, &offsets).await.unwrap();
    }

    async fn trim(&self, offset: i64) {
        let before = BTreeMap::from([(TopicPartition::new("t", 0), Some(offset))]);
        self.client.delete_records(&before).await.unwrap();
    }

    fn run(&self, line: &str) {
        self.broker.ok(&line.split(' ').collect::<Vec<_>>());
    }

    fn command(&self, target: &Self, flags: &str) -> Command {
        let mut command = jangbu();
        command.args(["compare", "--json", &self.broker.address, &target.broker.address]);
        command.args(flags.split_whitespace());
        command
    }

    /// Expects one difference that contains each text.
    #[track_caller]
    fn differs(&self, target: &Self, flags: &str, expected: &[&str]) {
        let output = self.command(target, flags).output().unwrap();
        assert_eq!(output.status.code(), Some(i32::from(!expected.is_empty())), "{output:?}");
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        let found = report["differences"].as_array().unwrap();
        assert_eq!(report["agree"], expected.is_empty());
        assert_eq!(found.len(), expected.len(), "{report}");
        for (found, expected) in found.iter().zip(expected) {
            assert!(found.to_string().contains(expected), "no {expected:?} in {found}");
        }
    }

    #[track_caller]
    fn agrees(&self, target: &Self, flags: &str) {
        self.differs(target, flags, &[]);
    }
}

async fn pair(policy: &str, source: &str, target: &str) -> (Side, Side) {
    (Side::start(policy, source).await, Side::start(policy, target).await)
}

#[tokio::test]
async fn every_change_to_the_records_is_found() {
    type Change = fn(&mut Vec<Record>);
    let (source, target) = pair("delete", "a=1", "a=1").await;
    source.agrees(&target, "");
    let changes: [(Change, &str); 8] = [
        (|all| all[1].timestamp_ms = Some(5), "timestamps differ at source offset 1"),
        (|all| all[1].key = None, "keys differ"),
        (|all| all[1].value = None, "values differ"),
        (|all| all[1].headers.push(Header { name: "h".into(), value: None }), "headers differ"),
        (|all| all.swap(0, 1), "keys differ at source offset 0"),
        (|all| drop(all.remove(0)), "the source has 3 records, the target 2"),
        (|all| all.truncate(2), "only the source has the records from its offset 2"),
        (|all| all.push(all[2].clone()), "only the target has the records from its offset 3"),
    ];
    for (number, (change, _)) in changes.iter().enumerate() {
        let (topic, mut all) = (format!("t{number}"), records("a=1 b= c=3"));
        source.create(&topic, "delete", &all).await;
        change(&mut all);
        target.create(&topic, "delete", &all).await;
    }
    source.differs(&target, "", &changes.map(|(_, expected)| expected));
    source.agrees(&target, "--topic t0 --skip timestamps");
    let mut unread = source.command(&target, "").stdout(Stdio::piped()).spawn().unwrap();
    drop(unread.stdout.take());
    assert_eq!(unread.wait().unwrap().code(), Some(1), "a closed pipe hides no difference");
}

#[tokio::test]
async fn topics_and_partition_counts_must_match_except_for_mirror_makers_own() {
    let (source, target) = pair("delete", "", "").await;
    target.create("heartbeats", "compact", &[]).await;
    source.differs(&target, "", &["not found on the source"]);
    source.create("mm2-offset-syncs.b.internal", "compact", &[]).await;
    source.agrees(&target, "");
    target.differs(&source, "--topic heartbeats", &["not found on the target"]);
    target.client.add_partitions("t", 2).await.unwrap();
    source.differs(&target, "", &["partition count is 1 on the source and 2"]);
    source.agrees(&target, "--exclude-topic t*");
    assert_eq!(source.command(&target, "--topic typo").status().unwrap().code(), Some(5));
}

#[tokio::test]
async fn configs_are_compared_by_their_effective_values() {
    let source = Side::start("compact,delete", "").await;
    let target = Side::start("delete,compact", "").await;
    source.run("config set broker every message.max.bytes=5000");
    source.differs(&target, "", &["max.message.bytes is 5000 on the source"]);
    source.agrees(&target, "--exclude-config max.*");
    target.run("config set topic t max.message.bytes=5000");
    source.agrees(&target, "");
    target.run("config set group g consumer.session.timeout.ms=50000");
    source.differs(&target, "", &["50000 on the target"]);
}

#[tokio::test]
async fn positions_are_compared_by_record_and_an_open_transaction_is_a_difference() {
    let (source, target) = pair("delete", "a=1", "a=1").await;
    let config = TransactionConfig::new("x").with_timeout(Duration::from_secs(600));
    let mut producer = source.client.transactional_producer(config).await.unwrap();
    producer.begin().await.unwrap();
    producer.send_batch("t", Some(0), &records("x=1 y=2")).await.unwrap();
    producer.flush().await.unwrap();
    source.differs(&target, "", &["open_transaction"]);
    producer.abort().await.unwrap();
    let aborted = async { while source.client.stable_offset("t", 0).await.unwrap() < 4 {} };
    timeout(PATIENCE, aborted).await.unwrap();
    source.agrees(&target, "");
    for side in [&source, &target] {
        side.write("t", &records("b=2 c=3")).await;
    }
    assert_eq!(source.client.offset("t", 0, Position::Latest).await.unwrap(), 6);
    for (group, from, to) in [("ahead", 2, 2), ("behind", 6, 2), ("gap", 3, 1), ("same", 5, 2)] {
        source.commit(group, from).await;
        target.commit(group, to).await;
    }
    source.commit("missing", 4).await;
    let expected =
        ["1, but the group is ahead", "3, but the group is behind", "1, but the group has no"];
    source.differs(&target, "", &expected);
    source.agrees(&target, "--skip groups");
    source.agrees(&target, "--sync-groups");
    source.agrees(&target, "");
    target.commit("extra", 0).await;
    source.differs(&target, "--sync-groups", &["only the target"]);
}

#[tokio::test]
async fn a_running_group_is_not_synced() {
    let (source, target) = pair("delete", "a=1", "a=1").await;
    source.commit("g", 0).await;
    let group = GroupConfig::new("g").with_auto_commit(None).with_session_timeout(PATIENCE * 5);
    let mut consumer = source.client.consumer(ConsumerConfig::default().with_group(group));
    consumer.subscribe(["t"]).unwrap();
    timeout(PATIENCE, consumer.next_record()).await.unwrap().unwrap();
    source.differs(&target, "--sync-groups", &["it has members on the source"]);
    assert!(target.client.committed("g").await.unwrap().is_empty());
}

#[tokio::test]
async fn compacted_topics_are_compared_by_the_latest_record_of_each_key() {
    let (source, target) = pair("compact", "a=1 b=1 a=2 b c=1", "a=2 c=1").await;
    source.commit("g", 4).await;
    target.commit("g", 1).await;
    source.agrees(&target, "");
    source.write("t", &records("d=1")).await;
    source.differs(&target, "", &["the target lacks 1 key"]);
    target.write("t", &records("d=1 b=1")).await;
    source.differs(&target, "", &["the latest records of 1 key differ"]);
}

#[tokio::test]
async fn a_trimmed_start_is_accepted_only_on_request_and_never_for_retained_records() {
    for policy in ["delete", "compact,delete"] {
        let (source, target) = pair(policy, "a=1 b=2 c=3 d=4", "b=2 c=3 d=4").await;
        source.trim(1).await;
        source.agrees(&target, "");
        source.trim(2).await;
        source.differs(&target, "", &["only the target still has the oldest 1 record"]);
        source.commit("g", 2).await;
        source.differs(&target, "--allow-trimmed", &["source offset 2 is target offset 1"]);
        target.trim(2).await;
        source.differs(&target, "--allow-trimmed", &["retention does not explain"]);
        source.run("config set topic t retention.bytes=1000000");
        source.agrees(&target, "--allow-trimmed --skip configs,groups");
    }
}

#[tokio::test]
async fn queues_and_quotas_are_compared_and_what_is_skipped_is_named() {
    let (source, target) = pair("delete", "a=1 b=2 c=3", "a=1 b=2 c=3").await;
    let start = BTreeMap::from([(TopicPartition::new("t", 0), 1)]);
    source.client.reset_share_offsets("workers", &start).await.unwrap();
    let file = tempfile::NamedTempFile::with_suffix(".yaml").unwrap();
    std::fs::write(&file, "quotas: [{client_id: app, producer_byte_rate: 1000}]").unwrap();
    source.run(&format!("apply {}", file.path().display()));
    source.differs(&target, "", &["workers", "producer_byte_rate is 1000 on the source"]);
    source.agrees(&target, "--skip quotas --sync-groups");
    let synced = target.client.share_offsets("workers").await.unwrap();
    assert_eq!(Vec::from_iter(synced.values().map(|it| it.start)), [1]);
    let output = source.command(&target, "--skip quotas").output().unwrap();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&report["agree"], &report["skipped"][0]), (&true.into(), &"quotas".into()));
}

#[tokio::test]
async fn an_unreachable_registry_is_a_difference() {
    let (source, target) = pair("delete", "", "").await;
    let [closed] = free_addresses();
    let flags = format!("--source-registry http://{closed}");
    source.differs(&target, &flags, &["not checked: on the source: cannot reach"]);
    source.agrees(&target, &format!("{flags} --skip schemas"));
}

#[tokio::test]
async fn the_log_start_equals_no_position_for_a_group_that_the_source_has() {
    let (source, target) = pair("delete", "a=1", "a=1").await;
    for side in [&source, &target] {
        side.create("u", "delete", &records("a=1")).await;
        let offsets = BTreeMap::from([(TopicPartition::new("u", 0), 1)]);
        side.client.commit_offsets("g", &offsets).await.unwrap();
    }
    target.commit("g", 0).await;
    source.agrees(&target, "");
    target.commit("g", 1).await;
    source.differs(&target, "", &["only the target has a committed offset"]);
}
