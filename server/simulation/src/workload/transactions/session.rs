//! The requests of a transactional producer, in both protocol versions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
    TxnOffsetCommitRequest,
};
use tokio::time::Instant;

use crate::client::records::{Producer, Value, base_offset};
use crate::client::{Api, Partition, Route, text};
use crate::oracle::Checked;
use crate::workload::actor::Actor;
use crate::workload::offsets::Offset;

const TRANSACTION_TIMEOUT_MS: i32 = 20_000;
/// How long a request is retried before the producer restarts.
const RETRY_TIME: Duration = Duration::from_secs(8);

pub(in crate::workload) struct Session {
    pub actor: Actor,
    id: String,
    /// Transaction version 2 (KIP-890).
    is_v2: bool,
    producer: Producer,
    /// The next sequence number by partition, in this producer epoch.
    sequences: BTreeMap<Partition, i32>,
    /// The client's calls without a response when the transaction began.
    transport_errors: u64,
}

impl Session {
    pub(crate) fn new(actor: Actor, id: String, is_v2: bool) -> Self {
        Self {
            actor,
            id,
            is_v2,
            producer: Producer::NONE,
            sequences: BTreeMap::new(),
            transport_errors: 0,
        }
    }

    /// Returns the writer that identifies the new transaction.
    pub(crate) fn begin(&mut self) -> u32 {
        let writer = self.actor.run.unique_id();
        self.actor.run.transactions.borrow_mut().begin(writer);
        self.transport_errors = self.actor.client.transport_errors;
        writer
    }

    /// Gets ready for the next transaction.
    pub(crate) async fn settle(&mut self, has_ended: bool) {
        // Version 1 would take a delayed request for part of the next transaction, unless the epoch changes.
        if !has_ended || (!self.is_v2 && self.actor.client.transport_errors > self.transport_errors)
        {
            self.restart().await;
        }
    }

    fn coordinator(&self) -> Route {
        Route::Transaction(self.id.clone())
    }

    /// Gets a new epoch, which completes or aborts the previous transaction.
    pub(crate) async fn restart(&mut self) {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(text(&self.id)))
            .with_transaction_timeout_ms(TRANSACTION_TIMEOUT_MS);
        let granted = self.actor.client.retry(&self.coordinator(), &request).await;
        self.adopt(granted.producer_id.0, granted.producer_epoch);
    }

    fn adopt(&mut self, id: i64, epoch: i16) {
        self.producer = Producer { id, epoch, transactional: true };
        self.sequences.clear();
    }

    /// Whether every record was acknowledged.
    pub(crate) async fn write(&mut self, records: &[(Partition, Value)]) -> Checked<bool> {
        if !self.is_v2 && self.add_partitions(records).await.is_none() {
            return Ok(false);
        }
        for (partition, value) in records.iter().cloned() {
            let sequence = self.sequences.entry(partition.clone()).or_default();
            let request = self
                .producer
                .request(&partition, *sequence, &[value])
                .with_transactional_id(Some(text(&self.id)));
            *sequence += 1;
            self.actor.run.log(&partition).send(value);
            let Some(response) = self.send(partition.leader(), &request).await else {
                return Ok(false);
            };
            self.actor.run.log(&partition).stored(base_offset(&response), value)?;
        }
        Ok(true)
    }

    async fn add_partitions(&mut self, records: &[(Partition, Value)]) -> Option<()> {
        let mut topics = BTreeMap::<_, BTreeSet<_>>::new();
        for (partition, _) in records {
            topics.entry(partition.topic.as_str()).or_default().insert(partition.index);
        }
        let topics = topics.into_iter().map(|(name, indexes)| {
            AddPartitionsToTxnTopic::default()
                .with_name(text(name))
                .with_partitions(indexes.into_iter().collect())
        });
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(text(&self.id))
            .with_v3_and_below_producer_id(self.producer.id.into())
            .with_v3_and_below_producer_epoch(self.producer.epoch)
            .with_v3_and_below_topics(topics.collect());
        self.send(self.coordinator(), &request).await.map(drop)
    }

    pub(crate) async fn send_offset(&mut self, offset: &Offset, value: i64) -> Option<()> {
        if !self.is_v2 {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(text(&self.id))
                .with_producer_id(self.producer.id.into())
                .with_producer_epoch(self.producer.epoch)
                .with_group_id(text(&offset.group));
            self.send(self.coordinator(), &request).await?;
        }
        let partition = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(offset.partition.index)
            .with_committed_offset(value);
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(text(&offset.partition.topic))
            .with_partitions(vec![partition]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(text(&self.id))
            .with_producer_id(self.producer.id.into())
            .with_producer_epoch(self.producer.epoch)
            .with_group_id(text(&offset.group))
            .with_topics(vec![topic]);
        offset.history.borrow_mut().write(value);
        self.send(offset.coordinator(), &request).await.map(drop)
    }

    /// Whether the coordinator has acknowledged the decision.
    pub(crate) async fn end(&mut self, writer: u32, commit: bool) -> Checked<bool> {
        let began = Instant::now();
        if commit {
            self.actor.run.transactions.borrow_mut().request_commit(writer);
        }
        let request = EndTxnRequest::default()
            .with_transactional_id(text(&self.id))
            .with_producer_id(self.producer.id.into())
            .with_producer_epoch(self.producer.epoch)
            .with_committed(commit);
        let Some(response) = self.send(self.coordinator(), &request).await else {
            return Ok(false);
        };
        self.actor.run.transactions.borrow_mut().ended(writer, commit, "EndTxn")?;
        self.actor.completed(began);
        if self.is_v2 {
            self.adopt(response.producer_id.0, response.producer_epoch);
        }
        Ok(true)
    }

    async fn send<R: Api>(&mut self, route: Route, request: &R) -> Option<R::Response> {
        // For Produce, TxnOffsetCommit and EndTxn, the API version after the client's default selects version 2.
        let (began, version) = (Instant::now(), R::VERSION + i16::from(self.is_v2));
        loop {
            match self.actor.client.call_version(&route, request, version).await {
                Err(error) if error.is_retriable() && began.elapsed() < RETRY_TIME => {}
                outcome => return outcome.ok(),
            }
        }
    }
}
