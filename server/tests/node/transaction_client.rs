//! A transactional producer and a `read_committed` consumer made of raw requests, for both transaction protocols.
//!
//! Methods named `try_*` send one request to the right node and return its error code. The others retry retriable
//! errors, as a client does, and assert success. A clone of a [`Producer`] replays an old identity.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use jangbu_engine::batch::Header;
use jangbu_server::Node;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, EndTxnRequest, FetchRequest, FindCoordinatorRequest,
    InitProducerIdRequest, ProduceRequest, TransactionalId,
};
use kafka_protocol::protocol::StrBytes;
use kafka_protocol::records::{
    Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};

use super::harness::{Client, FETCH_VERSION, decoded, fetch_request, produce_request, topic_name};
use super::replication::{leader, until};

pub(crate) const READ_UNCOMMITTED: i8 = 0;
pub(crate) const READ_COMMITTED: i8 = 1;
const KEY_TYPE_TRANSACTION: i8 = 1;

/// The transaction protocol: V1 adds partitions explicitly, V2 (KIP-890) adds them in Produce and bumps the epoch in EndTxn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    V1,
    V2,
}

impl Protocol {
    pub(crate) const BOTH: [Self; 2] = [Self::V1, Self::V2];

    pub(crate) fn produce_version(self) -> i16 {
        if self == Self::V1 { 9 } else { 12 }
    }

    pub(crate) fn end_version(self) -> i16 {
        if self == Self::V1 { 3 } else { 5 }
    }
}

/// A key and a value; `None` is a tombstone.
pub(crate) type Pair<'a> = (&'a str, Option<&'a str>);

/// The state of a transactional producer.
#[derive(Debug, Clone)]
pub(crate) struct Producer {
    pub(crate) transactional_id: TransactionalId,
    pub(crate) protocol: Protocol,
    pub(crate) id: i64,
    pub(crate) epoch: i16,
    /// Of the records that it writes.
    pub(crate) timestamp: i64,
    /// The next sequence number of each partition, in this epoch.
    sequences: BTreeMap<(String, i32), i32>,
}

/// Whether a client would send the request again.
pub(crate) fn is_retriable(code: i16) -> bool {
    ResponseError::try_from_code(code)
        .is_some_and(|error| error.is_retriable() || error == ResponseError::ConcurrentTransactions)
}

/// The node that coordinates `transactional_id`, once it is among `nodes`.
pub(crate) async fn coordinator<'a>(nodes: &'a [Node], transactional_id: &str) -> &'a Node {
    let request = FindCoordinatorRequest::default()
        .with_key_type(KEY_TYPE_TRANSACTION)
        .with_key(StrBytes::from_string(transactional_id.to_owned()));
    let id = until("a transaction coordinator", async || {
        let found = Client::connect(&nodes[0]).await.ask(&request, 3).await;
        let id = found.node_id.0;
        (found.error_code == 0 && nodes.iter().any(|node| node.id() == id)).then_some(id)
    })
    .await;
    nodes.iter().find(|node| node.id() == id).unwrap()
}

/// The node that leads a partition, once it is among `nodes`.
pub(crate) async fn leader_node<'a>(nodes: &'a [Node], topic: &str, partition: i32) -> &'a Node {
    let ids: Vec<i32> = nodes.iter().map(Node::id).collect();
    let id = leader(&nodes[0], topic, usize::try_from(partition).unwrap(), &ids).await;
    nodes.iter().find(|node| node.id() == id).unwrap()
}

/// Repeats `attempt` until its error code is not retriable, and returns that code.
pub(crate) async fn settled(what: &str, mut attempt: impl AsyncFnMut() -> i16) -> i16 {
    until(what, async || Some(attempt().await).filter(|code| !is_retriable(*code))).await
}

impl Producer {
    /// InitProducerId with a transaction timeout of ten minutes.
    pub(crate) async fn init(nodes: &[Node], transactional_id: &str, protocol: Protocol) -> Self {
        Self::init_with_timeout(nodes, transactional_id, protocol, 600_000).await
    }

    pub(crate) async fn init_with_timeout(
        nodes: &[Node],
        name: &str,
        protocol: Protocol,
        timeout_ms: i32,
    ) -> Self {
        let transactional_id = TransactionalId(StrBytes::from_string(name.to_owned()));
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(transactional_id.clone()))
            .with_transaction_timeout_ms(timeout_ms);
        let response = until("a producer id", async || {
            let mut client = Client::connect(coordinator(nodes, name).await).await;
            Some(client.ask(&request, 4).await).filter(|got| !is_retriable(got.error_code))
        })
        .await;
        assert_eq!(response.error_code, 0, "InitProducerId");
        let (id, epoch) = (response.producer_id.0, response.producer_epoch);
        Self { transactional_id, protocol, id, epoch, timestamp: 1_000, sequences: BTreeMap::new() }
    }

    /// A connection to this producer's coordinator.
    pub(crate) async fn connect(&self, nodes: &[Node]) -> Client {
        Client::connect(coordinator(nodes, self.transactional_id.as_str()).await).await
    }

    /// AddPartitionsToTxn version 3 for one partition.
    pub(crate) async fn try_add(&self, nodes: &[Node], topic: &str, partition: i32) -> i16 {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(vec![partition]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.transactional_id.clone())
            .with_v3_and_below_producer_id(self.id.into())
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![topic]);
        let response = self.connect(nodes).await.ask(&request, 3).await;
        response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
    }

    pub(crate) async fn add(&self, nodes: &[Node], topic: &str, partition: i32) {
        let adding = async || self.try_add(nodes, topic, partition).await;
        assert_eq!(settled("AddPartitionsToTxn", adding).await, 0);
    }

    /// The next batch for a partition, without advancing its sequence number.
    pub(crate) fn batch(&self, topic: &str, partition: i32, records: &[Pair<'_>]) -> Bytes {
        let first = self.sequences.get(&(topic.to_owned(), partition)).copied().unwrap_or(0);
        let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
        let record = |(delta, &(key, value)): (i32, &Pair<'_>)| Record {
            transactional: true,
            control: false,
            delete_horizon: false,
            partition_leader_epoch: -1,
            producer_id: self.id,
            producer_epoch: self.epoch,
            timestamp_type: TimestampType::Creation,
            offset: i64::from(delta),
            sequence: first + delta,
            timestamp: self.timestamp,
            key: Some(bytes(key)),
            value: value.map(bytes),
            headers: Default::default(),
        };
        let records: Vec<Record> = (0..).zip(records).map(record).collect();
        let options = RecordEncodeOptions { version: 2, compression: Compression::None };
        let mut encoded = BytesMut::new();
        RecordBatchEncoder::encode(&mut encoded, &records, &options).unwrap();
        encoded.freeze()
    }

    /// A Produce request with [`Producer::batch`].
    pub(crate) fn request(
        &self,
        topic: &str,
        partition: i32,
        records: &[Pair<'_>],
    ) -> ProduceRequest {
        produce_request(topic, partition, self.batch(topic, partition, records))
            .with_transactional_id(Some(self.transactional_id.clone()))
    }

    /// Advances the sequence number of a partition by `count` records.
    pub(crate) fn advance(&mut self, topic: &str, partition: i32, count: usize) {
        *self.sequences.entry((topic.to_owned(), partition)).or_default() +=
            i32::try_from(count).unwrap();
    }

    /// One Produce request, without AddPartitionsToTxn; the base offset or the error code.
    pub(crate) async fn try_produce(
        &mut self,
        nodes: &[Node],
        topic: &str,
        partition: i32,
        records: &[Pair<'_>],
    ) -> Result<i64, i16> {
        let mut client = Client::connect(leader_node(nodes, topic, partition).await).await;
        let request = self.request(topic, partition, records);
        let response = client.ask(&request, self.protocol.produce_version()).await;
        let response = &response.responses[0].partition_responses[0];
        if response.error_code != 0 {
            return Err(response.error_code);
        }
        self.advance(topic, partition, records.len());
        Ok(response.base_offset)
    }

    /// Adds the partition as the protocol requires and writes one batch; its base offset.
    pub(crate) async fn send_records(
        &mut self,
        nodes: &[Node],
        topic: &str,
        partition: i32,
        records: &[Pair<'_>],
    ) -> i64 {
        if self.protocol == Protocol::V1 {
            self.add(nodes, topic, partition).await;
        }
        let produced = until("Produce", async || {
            let produced = self.try_produce(nodes, topic, partition, records).await;
            Some(produced).filter(|produced| !produced.is_err_and(is_retriable))
        });
        produced.await.expect("Produce")
    }

    /// [`Producer::send_records`] with one record whose key and value are `value`.
    pub(crate) async fn send(
        &mut self,
        nodes: &[Node],
        topic: &str,
        partition: i32,
        value: &str,
    ) -> i64 {
        self.send_records(nodes, topic, partition, &[(value, Some(value))]).await
    }

    /// One EndTxn request. Under V2, success adopts the new producer id and epoch.
    pub(crate) async fn try_end(&mut self, nodes: &[Node], commit: bool) -> i16 {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.transactional_id.clone())
            .with_producer_id(self.id.into())
            .with_producer_epoch(self.epoch)
            .with_committed(commit);
        let response = self.connect(nodes).await.ask(&request, self.protocol.end_version()).await;
        if response.error_code == 0 && self.protocol == Protocol::V2 {
            (self.id, self.epoch) = (response.producer_id.0, response.producer_epoch);
            self.sequences.clear();
        }
        response.error_code
    }

    /// Returns once the decision is durable; the markers may follow later.
    pub(crate) async fn commit(&mut self, nodes: &[Node]) {
        assert_eq!(settled("EndTxn", async || self.try_end(nodes, true).await).await, 0);
    }

    /// As [`Producer::commit`].
    pub(crate) async fn abort(&mut self, nodes: &[Node]) {
        assert_eq!(settled("EndTxn", async || self.try_end(nodes, false).await).await, 0);
    }
}

/// A Fetch request for one partition that does not wait.
pub(crate) fn isolated_fetch(topic: &str, partition: i32, offset: i64, level: i8) -> FetchRequest {
    let mut request = fetch_request(topic, offset, 1, Duration::ZERO).with_isolation_level(level);
    request.topics[0].partitions[0].partition = partition;
    request
}

/// One successful fetch from the leader.
pub(crate) async fn fetch_at(
    nodes: &[Node],
    topic: &str,
    partition: i32,
    offset: i64,
    level: i8,
) -> PartitionData {
    let request = isolated_fetch(topic, partition, offset, level);
    let data = until("a fetch", async || {
        let mut client = Client::connect(leader_node(nodes, topic, partition).await).await;
        let data =
            client.ask(&request, FETCH_VERSION).await.responses.remove(0).partitions.remove(0);
        Some(data).filter(|data| !is_retriable(data.error_code))
    })
    .await;
    assert_eq!(data.error_code, 0, "Fetch from offset {offset}");
    data
}

/// The records that a consumer delivers from a response: no markers, and nothing of the listed aborted transactions.
pub(crate) fn visible(data: &PartitionData) -> Vec<Record> {
    let listed = data.aborted_transactions.iter().flatten();
    let mut pending: BTreeSet<_> =
        listed.map(|txn| (txn.first_offset, txn.producer_id.0)).collect();
    let mut aborting = BTreeSet::new();
    let mut records = decoded(data.records.clone().unwrap_or_default());
    records.retain(|record| {
        while pending.first().is_some_and(|(first, _)| *first <= record.offset) {
            aborting.extend(pending.pop_first().map(|(_, producer_id)| producer_id));
        }
        if record.control && record.key.as_deref() == Some(&[0, 0, 0, 0][..]) {
            aborting.remove(&record.producer_id);
        }
        !(record.control || (record.transactional && aborting.contains(&record.producer_id)))
    });
    records
}

/// The values of [`visible`]; a tombstone is the empty string.
pub(crate) fn visible_values(data: &PartitionData) -> Vec<String> {
    let text =
        |record: Record| String::from_utf8(record.value.unwrap_or_default().to_vec()).unwrap();
    visible(data).into_iter().map(text).collect()
}

/// Waits until no transaction is open in a partition; its end offset.
pub(crate) async fn stable_end(nodes: &[Node], topic: &str, partition: i32) -> i64 {
    until("the last stable offset reaches the high watermark", async || {
        let mut client = Client::connect(leader_node(nodes, topic, partition).await).await;
        let latest = client.list_offset(topic, partition, -1, READ_UNCOMMITTED).await;
        let stable = client.list_offset(topic, partition, -1, READ_COMMITTED).await;
        (latest.error_code == 0 && stable.offset == latest.offset).then_some(latest.offset)
    })
    .await
}

/// Waits until no transaction is open in a partition, then returns what a `read_committed` consumer gets from offset 0
/// in one fetch.
pub(crate) async fn committed(nodes: &[Node], topic: &str, partition: i32) -> Vec<String> {
    stable_end(nodes, topic, partition).await;
    visible_values(&fetch_at(nodes, topic, partition, 0, READ_COMMITTED).await)
}

/// As [`committed`], from the batch with offset `from` and in as many fetches as it takes.
pub(crate) async fn consume(nodes: &[Node], topic: &str, mut from: i64) -> Vec<String> {
    let (end, mut values) = (stable_end(nodes, topic, 0).await, Vec::new());
    until("the end of the log", async || {
        while from < end {
            let data = fetch_at(nodes, topic, 0, from, READ_COMMITTED).await;
            values.extend(visible_values(&data));
            from = next_offset(&data)?;
        }
        Some(())
    })
    .await;
    values
}

/// Where a consumer continues after a response, whose last batch may have no records.
pub(crate) fn next_offset(data: &PartitionData) -> Option<i64> {
    let (mut batches, mut next) = (data.records.clone()?, None);
    while let Some(length) = batches.get(8..12) {
        let batch = batches.split_to(12 + u32::from_be_bytes(length.try_into().unwrap()) as usize);
        next = Some(Header::parse_stored(&batch).unwrap().last_offset().0 + 1);
    }
    next
}
