//! Clients, topics and numbered records for the tests of the client crate. `tests/system` uses them too.

use std::time::Duration;

use jangbu_client::{
    BatchDelivery, Client, Config, Consumer, ConsumerConfig, GroupConfig, Isolation, NewTopic,
    OffsetReset, Position, ProducerConfig, Record,
};

use crate::harness::{Broker, PATIENCE};

impl Broker {
    pub(super) async fn client(&self) -> Client {
        Client::connect(Config::for_brokers(&self.address)).await.unwrap()
    }

    /// A client, and a topic with so many partitions that can be written to: Kafka names a leader before it leads, and drops
    /// without a word what `acks=0` sends it until then.
    pub(super) async fn with_topic(&self, partitions: i32) -> (Client, String) {
        self.create(self.name.clone(), partitions).await
    }

    /// The same for a further topic of the test.
    pub(super) async fn with_named_topic(&self, suffix: &str, partitions: i32) -> (Client, String) {
        self.create(format!("{}-{suffix}", self.name), partitions).await
    }

    async fn create(&self, name: String, partitions: i32) -> (Client, String) {
        let client = self.client().await;
        let new = NewTopic {
            name: name.clone(),
            partitions: Some(partitions),
            // Some tests write records that are old by their timestamps.
            configs: vec![("retention.ms".to_owned(), "-1".to_owned())],
            ..NewTopic::default()
        };
        client.create_topic(&new).await.unwrap();
        for partition in 0..partitions {
            client.offset(&name, partition, Position::Latest).await.unwrap();
        }
        (client, name)
    }

    /// A member of this test's group, which begins at the beginning.
    pub(super) fn member(&self, change: impl FnOnce(&mut GroupConfig)) -> ConsumerConfig {
        let mut group = GroupConfig {
            heartbeat_interval: Duration::from_millis(200),
            session_timeout: Duration::from_secs(30),
            ..GroupConfig::new(&self.name)
        };
        change(&mut group);
        let offset_reset = OffsetReset::Earliest;
        ConsumerConfig { group: Some(group), offset_reset, ..ConsumerConfig::default() }
    }
}

/// Records without a key whose values are numbers.
pub(super) fn numbers(range: std::ops::Range<u32>) -> Vec<Record> {
    range.map(|number| Record::new(None::<&str>, number.to_string())).collect()
}

/// The number that a record holds.
pub(super) fn number(record: &Record) -> u32 {
    std::str::from_utf8(record.value.as_ref().unwrap()).unwrap().parse().unwrap()
}

/// Waits until records are acknowledged, and tells how many.
pub(super) async fn acknowledged(delivery: BatchDelivery) -> usize {
    delivery.await.unwrap().iter().map(|part| part.count).sum()
}

/// Seeks to the end of partition 0, and polls until that offset is known. No record may arrive meanwhile.
pub(super) async fn seek_to_end(consumer: &mut Consumer, topic: &str) {
    consumer.seek_to(topic, 0, Position::Latest);
    let seeking = async {
        while consumer.position(topic, 0).is_none() {
            assert!(consumer.poll(Duration::from_millis(300)).await.unwrap().is_empty());
        }
    };
    tokio::time::timeout(PATIENCE, seeking).await.expect("the end offset is looked up");
}

/// Reads partition 0 from its start.
pub(super) fn reader(client: &Client, topic: &str, isolation: Isolation) -> Consumer {
    let mut consumer = client.consumer(ConsumerConfig::default().with_isolation(isolation));
    consumer.assign(topic, 0, 0);
    consumer
}

/// Writes numbers to a partition.
pub(super) async fn fill(
    client: &Client,
    topic: &str,
    partition: i32,
    range: std::ops::Range<u32>,
) {
    let producer = client.producer(ProducerConfig::default());
    acknowledged(producer.send_batch(topic, Some(partition), &numbers(range)).await.unwrap()).await;
}

/// Polls until at least `count` numbers have come.
pub(super) async fn read(consumer: &mut Consumer, count: usize) -> Vec<u32> {
    let mut all = Vec::new();
    while all.len() < count {
        let records = consumer.poll(PATIENCE).await.unwrap();
        assert!(!records.is_empty(), "only {} of {count} records have come", all.len());
        all.extend(records.iter().map(|received| number(&received.record)));
    }
    all
}

/// The sum of a group's committed offsets.
pub(super) async fn committed(client: &Client, group: &str) -> i64 {
    client.committed(group).await.unwrap().values().map(|committed| committed.offset).sum()
}
