//! Producers that pipeline requests with a batch for every partition of a leader, and record what is acknowledged.
//!
//! A batch has one record, whose value is its [`Label`]. Producers with an even id are idempotent, and resend from their oldest
//! unacknowledged batch. The others never resend, so no label may be stored twice. An error ends the connection.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use jangbu_server::Node;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{MetadataRequest, ProduceRequest};
use kafka_protocol::records::Compression;
use tokio::net::TcpStream;
use tokio::time::MissedTickBehavior;

use crate::harness::{Client, NO_SEQUENCE, PRODUCE_VERSION, Sequence, timed_batch, topic_name};
use crate::replication::until;

/// Requests in flight on a connection. A broker remembers five batches of an idempotent producer.
const DEPTH: i32 = 3;
/// All producers start their rounds on the same ticks, so they contend for the partitions.
const TICK: Duration = Duration::from_millis(50);

#[derive(Clone, Copy)]
pub(super) struct Topic {
    pub(super) name: &'static str,
    /// Of each partition, the preferred leader first.
    pub(super) replicas: &'static [&'static [i32]],
    pub(super) min_in_sync: &'static str,
}

/// Identifies a batch within its partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Label {
    pub(super) producer: i32,
    /// Always 0 for an idempotent producer, whose order holds across connections.
    pub(super) connection: i32,
    pub(super) number: i32,
}

impl Label {
    pub(super) fn parse(value: &str) -> Self {
        let mut fields = value.split(' ');
        let mut next = || fields.next().unwrap().parse().unwrap();
        Self { producer: next(), connection: next(), number: next() }
    }
}

pub(super) fn is_idempotent(producer: i32) -> bool {
    producer % 2 == 0
}

/// What the test and its producers share.
#[derive(Default)]
pub(super) struct Load {
    addresses: Mutex<BTreeMap<i32, SocketAddr>>,
    /// The rounds without an error, by topic and running producer.
    rounds: Mutex<BTreeMap<(&'static str, i32), u64>>,
    errors: Mutex<BTreeSet<(&'static str, i16)>>,
    is_stopped: AtomicBool,
}

impl Load {
    pub(super) fn new(nodes: &[Node]) -> Self {
        let addresses = nodes.iter().map(|node| (node.id(), node.kafka_addr())).collect();
        Self { addresses: Mutex::new(addresses), ..Self::default() }
    }

    /// A stopped node has no address, because another test may get its port.
    pub(super) fn set_address(&self, node: i32, address: Option<SocketAddr>) {
        let mut addresses = self.addresses.lock().unwrap();
        addresses.remove(&node);
        addresses.extend(address.map(|address| (node, address)));
    }

    pub(super) fn stop(&self) {
        self.is_stopped.store(true, Ordering::Release);
    }

    /// Waits until each producer of `topics` has begun and completed a round without an error.
    pub(super) async fn advances(&self, topics: &[Topic]) {
        let mut before = self.rounds.lock().unwrap().clone();
        before.retain(|(name, _), _| topics.iter().any(|topic| topic.name == *name));
        for (producer, count) in before {
            let has_advanced = || self.rounds.lock().unwrap()[&producer] >= count + 2;
            until(&format!("{producer:?} advances"), async || has_advanced().then_some(())).await;
        }
    }

    /// Waits until a producer of `topic` gets `error`.
    pub(super) async fn is_refused(&self, topic: Topic, error: ResponseError) {
        self.errors.lock().unwrap().clear();
        let is_seen = || self.errors.lock().unwrap().contains(&(topic.name, error.code()));
        until(&format!("{error:?} for {}", topic.name), async || is_seen().then_some(())).await;
    }

    async fn connect(&self, node: i32) -> Option<Client> {
        let address = self.addresses.lock().unwrap().get(&node).copied()?;
        let stream = TcpStream::connect(address).await.ok()?;
        stream.set_nodelay(true).ok()?;
        Some(Client::over(stream))
    }

    /// The partitions of each leader, according to node 1. Those without a leader are under -1.
    async fn leaders(&self, topic: Topic) -> Option<BTreeMap<i32, Vec<i32>>> {
        let named = MetadataRequestTopic::default().with_name(Some(topic_name(topic.name)));
        let request = MetadataRequest::default().with_topics(Some(vec![named]));
        let mut client = self.connect(1).await?;
        let (_, frame) = client.frame(&request, 12);
        client.try_send_bytes(&frame).await.ok()?;
        let (_, response) = client.receive_if_any::<MetadataRequest>(12).await?;
        let mut leaders = BTreeMap::<i32, Vec<i32>>::new();
        for partition in &response.topics[0].partitions {
            leaders.entry(partition.leader_id.0).or_default().push(partition.partition_index);
        }
        Some(leaders)
    }
}

pub(super) struct Producer {
    load: Arc<Load>,
    id: i32,
    pub(super) topic: Topic,
    padding: String,
    timestamp: i64,
    /// Empty after an error.
    leaders: BTreeMap<i32, Vec<i32>>,
    /// By node, each with its number.
    connections: BTreeMap<i32, (Client, i32)>,
    connected: i32,
    /// The number of the next batch, by partition.
    next: BTreeMap<i32, i32>,
    /// The partition, offset and label of every acknowledgement.
    pub(super) acknowledged: Vec<(i32, i64, Label)>,
}

impl Producer {
    pub(super) fn new(load: &Arc<Load>, id: i32, topic: Topic) -> Self {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap();
        Self {
            load: Arc::clone(load),
            id,
            topic,
            padding: String::new(),
            timestamp: i64::try_from(now.as_millis()).unwrap(),
            leaders: BTreeMap::new(),
            connections: BTreeMap::new(),
            connected: 0,
            next: (0..).zip(topic.replicas).map(|(partition, _)| (partition, 0)).collect(),
            acknowledged: Vec::new(),
        }
    }

    pub(super) fn with_padding(self, padding: String) -> Self {
        Self { padding, ..self }
    }

    /// Produces until the load is stopped. [`Load::advances`] waits for it from this call on.
    pub(super) fn run(mut self) -> impl Future<Output = Self> {
        let key = (self.topic.name, self.id);
        self.load.rounds.lock().unwrap().insert(key, 0);
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        async move {
            while !self.load.is_stopped.load(Ordering::Acquire) {
                ticks.tick().await;
                if self.round().await {
                    *self.load.rounds.lock().unwrap().entry(key).or_default() += 1;
                }
            }
            self
        }
    }

    /// Sends [`DEPTH`] batches to each partition. Returns whether all were acknowledged.
    pub(super) async fn round(&mut self) -> bool {
        if self.leaders.is_empty() {
            self.leaders = self.load.leaders(self.topic).await.unwrap_or_default();
        }
        let mut is_complete = !self.leaders.is_empty();
        for (node, partitions) in self.leaders.clone() {
            is_complete &= self.exchange(node, &partitions).await.is_some();
        }
        if !is_complete {
            self.leaders.clear();
        }
        is_complete
    }

    /// Pipelines the requests for one leader. `None` after any error.
    async fn exchange(&mut self, node: i32, partitions: &[i32]) -> Option<()> {
        let (mut client, connection) = match self.connections.remove(&node) {
            Some(open) => open,
            None => {
                self.connected += i32::from(!is_idempotent(self.id));
                (self.load.connect(node).await?, self.connected)
            }
        };
        let (producer, first) = (self.id, self.next.clone());
        let label = |partition: i32, depth: i32| Label {
            producer,
            connection,
            number: first[&partition] + depth,
        };
        let mut frames = Vec::new();
        for depth in 0..DEPTH {
            let request =
                self.request(partitions.iter().map(|index| (*index, label(*index, depth))));
            frames.extend(client.frame(&request, PRODUCE_VERSION).1);
        }
        if !is_idempotent(producer) {
            self.next.extend(partitions.iter().map(|index| (*index, first[index] + DEPTH)));
        }
        client.try_send_bytes(&frames).await.ok()?;
        let mut is_complete = true;
        for depth in 0..DEPTH {
            let (_, response) = client.receive_if_any::<ProduceRequest>(PRODUCE_VERSION).await?;
            let results = &response.responses[0].partition_responses;
            assert_eq!(results.len(), partitions.len(), "one result per partition");
            for result in results {
                if result.error_code == 0 {
                    self.acknowledge(result.index, result.base_offset, label(result.index, depth));
                } else {
                    self.load.errors.lock().unwrap().insert((self.topic.name, result.error_code));
                    is_complete = false;
                }
            }
        }
        is_complete.then(|| drop(self.connections.insert(node, (client, connection))))
    }

    fn acknowledge(&mut self, partition: i32, offset: i64, label: Label) {
        self.acknowledged.push((partition, offset, label));
        if self.next[&partition] == label.number {
            self.next.insert(partition, label.number + 1);
        }
    }

    fn request(&self, labels: impl Iterator<Item = (i32, Label)>) -> ProduceRequest {
        let partitions = labels.map(|(index, label)| {
            PartitionProduceData::default().with_index(index).with_records(Some(self.batch(label)))
        });
        let topic = TopicProduceData::default()
            .with_name(topic_name(self.topic.name))
            .with_partition_data(partitions.collect());
        ProduceRequest::default().with_acks(-1).with_timeout_ms(2_000).with_topic_data(vec![topic])
    }

    /// Every fifth small batch is compressed, so that the next ones could overtake it while it is rebuilt.
    fn batch(&self, Label { producer, connection, number }: Label) -> Bytes {
        let value = format!("{producer} {connection} {number} {}", self.padding);
        let sequence = Sequence { producer_id: producer.into(), first: number };
        let sequence = if is_idempotent(producer) { sequence } else { NO_SEQUENCE };
        let is_compressed = self.padding.is_empty() && number % 5 == 1;
        let codec = if is_compressed { Compression::Snappy } else { Compression::None };
        timed_batch(&[(self.timestamp, value.as_str())], sequence, codec)
    }
}
