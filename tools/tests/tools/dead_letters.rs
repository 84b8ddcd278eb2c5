//! Dead letters wait for a topic that takes them, and `jangbu cluster health` says why. Group `g` consumes `jobs`.

mod parked;
mod redrive;
mod scope;

use std::time::Duration;

use bytes::Bytes;
use jangbu_client::{
    Acknowledgement, Client, Compression, Config, ConsumerConfig, Header, Isolation, Position,
    ProducerConfig, Record, ShareConfig, TopicPartition,
};
use serde_json::Value;
use tempfile::{NamedTempFile, TempDir};
use tokio::runtime::Runtime;

use crate::harness::{Cli, Cluster, until};

const OPT_IN: &str = "errors.deadletterqueue.group.enable=true";
const TARGET: &str = "errors.deadletterqueue.topic.name";
const COPY: &str = "errors.deadletterqueue.copy.record.enable";
const POLL: Duration = Duration::from_millis(500);

struct Queue {
    client: Client,
    runtime: Runtime,
    cluster: Cluster,
    _config: NamedTempFile,
}

impl Queue {
    /// `jobs` has three partitions, and `dlq.jobs` does not exist.
    fn start(nodes: usize, flags: &[&str]) -> Self {
        let config = NamedTempFile::new().unwrap();
        std::fs::write(&config, "retention_check_ms = 200").unwrap();
        let flags = [flags, &["--config", config.path().to_str().unwrap()]].concat();
        let (cluster, runtime) = (Cluster::start(nodes, &flags), Runtime::new().unwrap());
        let client = runtime.block_on(Client::connect(Config::for_brokers(&cluster.brokers())));
        let queue = Self { client: client.unwrap(), runtime, cluster, _config: config };
        queue.ok("topic create jobs --partitions 3");
        queue.add_group("g", true);
        queue
    }

    fn ok(&self, command: &str) -> String {
        self.cluster.ok(&command.split(' ').collect::<Vec<_>>())
    }

    fn add_group(&self, group: &str, copies: bool) {
        let configs = format!("share.auto.offset.reset=earliest {TARGET}=dlq.jobs {COPY}={copies}");
        let command = format!("config set group {group} {configs}");
        let args: Vec<_> = command.split(' ').collect();
        self.cluster.ok(&args);
    }

    fn create_target(&self, partitions: usize) {
        self.ok(&format!("topic create dlq.jobs --partitions {partitions} --config {OPT_IN}"));
    }

    fn produce(&self, topic: &str, partition: i32, records: &[Record]) {
        self.runtime.block_on(async {
            let config = ProducerConfig { compression: Compression::Zstd, ..Default::default() };
            let producer = self.client.producer(config);
            producer.send_batch(topic, Some(partition), records).await.unwrap().await.unwrap();
        });
    }

    /// Acknowledges `count` deliveries, and leaves the group.
    fn acknowledge(
        &self,
        group: &str,
        topic: &str,
        mut count: usize,
        acknowledgement: Acknowledgement,
    ) {
        let joining = async { self.client.share_consumer(ShareConfig::new(group), [topic]) };
        let mut worker = self.runtime.block_on(joining).unwrap();
        until("the deliveries", || {
            self.runtime.block_on(async {
                for record in worker.poll(POLL).await.unwrap() {
                    worker.acknowledge(&record, acknowledgement);
                    count -= 1;
                }
                worker.commit().await.into_result().unwrap();
            });
            (count == 0).then_some(())
        });
        self.runtime.block_on(worker.close()).into_result().unwrap();
    }

    fn reject(&self, group: &str, count: usize) {
        self.acknowledge(group, "jobs", count, Acknowledgement::Reject);
    }

    /// Waits until a partition has `count` committed records, and returns them without timestamps.
    fn read(&self, topic: &str, partition: i32, count: usize) -> Vec<Record> {
        let config = ConsumerConfig { isolation: Isolation::Committed, ..Default::default() };
        let mut consumer = self.runtime.block_on(async { self.client.consumer(config) });
        self.runtime.block_on(consumer.assign_at(topic, partition, Position::Earliest)).unwrap();
        let mut records = Vec::new();
        until("the records", || {
            let polled = self.runtime.block_on(consumer.poll(POLL)).unwrap().into_iter();
            records.extend(polled.map(|it| Record { timestamp_ms: None, ..it.record }));
            (records.len() >= count && consumer.lag(topic, partition) == Some(0)).then_some(())
        });
        assert_eq!(records.len(), count);
        records
    }

    /// Deletes the records of `jobs-0`, which end at `end`.
    fn expire(&self, end: i64) {
        self.ok("config set topic jobs retention.ms=1 --yes");
        let start = || self.runtime.block_on(self.client.offset("jobs", 0, Position::Earliest));
        until("retention", || (start().unwrap() == end).then_some(()));
        self.ok("config delete topic jobs retention.ms");
    }

    fn check(&self) -> Value {
        let output = self.cluster.run(&["cluster", "health", "--json"]);
        let health: Value = serde_json::from_slice(&output.stdout).unwrap();
        let mut checks = health["checks"].as_array().unwrap().iter();
        checks.find(|check| check["name"] == "dead_letters").unwrap().clone()
    }

    /// Waits for a warning with all of `texts`.
    fn blocked(&self, texts: &[&str]) {
        until(&format!("{texts:?}"), || {
            let finding = self.check()["findings"][0].to_string();
            texts.iter().chain(&["warning"]).all(|text| finding.contains(text)).then_some(())
        });
    }

    fn unblocked(&self) {
        until("the check to pass", || (self.check()["status"] == "ok").then_some(()));
    }
}

fn record(key: Option<&str>, value: Option<&str>, headers: &[(&str, &str)]) -> Record {
    let bytes = |text: &str| Bytes::from(text.to_owned());
    let header =
        |(name, value): &(&str, &str)| Header { name: (*name).into(), value: Some(bytes(value)) };
    let headers = headers.iter().map(header).collect();
    Record { key: key.map(bytes), value: value.map(bytes), headers, timestamp_ms: None }
}

fn job(value: &str) -> Record {
    record(None, Some(value), &[("trace", "7")])
}

fn context<'a>(letter: &'a Record, name: &str) -> &'a str {
    let header = letter.headers.iter().rfind(|it| it.name == format!("__dlq.errors.{name}"));
    std::str::from_utf8(header.unwrap().value.as_ref().unwrap()).unwrap()
}

#[test]
fn letters_of_every_node_wait_for_their_topic_and_survive_a_restart_without_consumers() {
    let mut queue = Queue::start(3, &["--no-http-api"]);
    (0..3).for_each(|partition| queue.produce("jobs", partition, &[job("a")]));
    queue.reject("g", 3);
    queue.blocked(&["3 dead letters of group g", "dlq.jobs", "does not exist", "topic create"]);
    (0..3).for_each(|at| queue.cluster.kill(at));
    queue.cluster.start_all();
    queue.ok("topic create dlq.jobs --partitions 1");
    queue.blocked(&["3 dead letters", "does not accept", OPT_IN]);
    queue.ok("cluster health --wait 2m --ignore dead_letters,disks");
    queue.ok(&format!("config set topic dlq.jobs {OPT_IN}"));
    let mut letters = queue.read("dlq.jobs", 0, 3);
    letters.sort_by_key(|letter| context(letter, "partition").to_owned());
    for (letter, partition) in letters.iter().zip(["0", "1", "2"]) {
        let names = ["topic", "partition", "offset", "group", "delivery.count", "message"];
        let expected = ["jobs", partition, "0", "g", "1", "Offset rejected by client."];
        assert_eq!(names.map(|name| context(letter, name)), expected);
        assert_eq!(Record { headers: letter.headers[..1].to_vec(), ..letter.clone() }, job("a"));
    }
    queue.unblocked();
}

#[test]
fn a_refused_letter_waits_alone_until_its_topic_takes_it() {
    let queue = Queue::start(1, &[]);
    queue.create_target(1);
    let set = |configs: &str| queue.ok(&format!("config set topic dlq.jobs {configs}"));
    set("max.message.bytes=2000 cleanup.policy=compact");
    let large = record(Some("large"), Some(&"x".repeat(5000)), &[]);
    queue.produce("jobs", 0, &[large.clone(), job("no key"), record(Some("k"), None, &[])]);
    queue.reject("g", 3);
    assert_eq!(context(&queue.read("dlq.jobs", 0, 1)[0], "offset"), "2");
    queue.blocked(&["2 dead letters", "raise max.message.bytes"]);
    set("max.message.bytes=9000");
    queue.blocked(&["1 dead letter of", "without key"]);
    set("cleanup.policy=delete confluent.value.schema.validation=true");
    queue.blocked(&["1 dead letter of", "schema id"]);
    set("confluent.value.schema.validation=false");
    let values: Vec<_> = queue.read("dlq.jobs", 0, 3).into_iter().map(|it| it.value).collect();
    assert_eq!(values, [None, large.value, job("no key").value]);
    queue.unblocked();
}

#[test]
fn a_topic_is_created_only_with_the_prefix_and_never_feeds_itself() {
    let queue = Queue::start(1, &[]);
    queue.ok("config set broker every errors.deadletterqueue.auto.create.topics.enable=true");
    queue.ok(&format!(
        "config set group g {TARGET}=failed {COPY}=false share.delivery.count.limit=2"
    ));
    queue.produce("jobs", 0, &[job("a")]);
    queue.acknowledge("g", "jobs", 2, Acknowledgement::Release);
    queue.blocked(&["lacks the prefix 'dlq.'"]);
    assert!(!queue.ok("topic list").contains("failed"));
    queue.ok(&format!("config set group g {TARGET}=dlq.jobs"));
    queue.unblocked();
    let letter = &queue.read("dlq.jobs", 0, 1)[0];
    assert_eq!((&letter.value, &*letter.headers[0].name), (&None, "trace"));
    assert_eq!(context(letter, "delivery.count"), "2");
    assert_eq!(context(letter, "message"), "Offset delivery count exceeded the threshold.");

    queue.acknowledge("g", "dlq.jobs", 1, Acknowledgement::Reject);
    queue.blocked(&["would loop"]);
    assert!(!queue.cluster.run(&["group", "delete", "g"]).status.success());
    queue.ok(&format!("config delete group g {TARGET}"));
    until("the letter to be parked", || (queue.check()["status"] == "notice").then_some(()));
    queue.read("dlq.jobs", 0, 1);
}

#[test]
fn a_letter_is_copied_from_the_remote_tier() {
    let store = TempDir::new().unwrap();
    let url = format!("file://{}", store.path().display());
    let queue = Queue::start(1, &["--object-store", &url, "--backup-interval", "200ms"]);
    queue.produce("jobs", 0, &[job("a")]);
    queue.reject("g", 1);
    queue.ok("config set topic jobs remote.storage.enable=true local.retention.ms=1");
    let places = [TopicPartition::new("jobs", 0)];
    let starts = || queue.runtime.block_on(queue.client.local_start_offsets(&places)).unwrap();
    until("local retention", || (starts()[&places[0]] == 1).then_some(()));
    queue.create_target(1);
    assert_eq!(queue.read("dlq.jobs", 0, 1)[0].value, job("a").value);
}
