//! Transactional producers of both protocol versions. They write to several partitions and commit an offset, and then
//! commit, abort, or restart with the transaction open.

use std::collections::BTreeMap;
use std::rc::Rc;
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

use super::actor::Actor;
use super::offsets::Offset;
use super::run::Run;
use super::{consume, topics};
use crate::client::records::{Isolation, Producer, Value, base_offset};
use crate::client::{Api, Partition, Route, text};
use crate::context::Phase;
use crate::oracle::Checked;

const TOPIC: &str = "ledger";
const TRANSACTION_TIMEOUT_MS: i32 = 20_000;
/// How long a request is retried before the producer restarts.
const RETRY_TIME: Duration = Duration::from_secs(8);

struct Transactor {
    actor: Actor,
    id: String,
    /// Transaction version 2 (KIP-890).
    is_v2: bool,
    partitions: Vec<Partition>,
    offset: Offset,
    producer: Producer,
    /// The next sequence number by partition, in this producer epoch.
    sequences: BTreeMap<i32, i32>,
}

pub(super) async fn start(run: &Rc<Run>) -> Checked {
    let partitions = topics::create(run, topics::placed(run, TOPIC, 2)).await;
    let mut coordinators = Vec::new();
    for number in 0..run.draw(1..3) {
        let (id, is_v2) = (format!("transactor{number}"), run.chance(50));
        let offset = Offset::new(&format!("{id}-input"), &partitions[0]);
        let coordinator = topics::coordinator_partition(run, &Route::Transaction(id.clone())).await;
        let offsets = topics::coordinator_partition(run, &offset.coordinator()).await;
        let name = format!("{id} (version {})", 1 + u8::from(is_v2));
        let actor = Actor::new(
            run,
            "liveness/transaction",
            name,
            partitions.iter().chain([&coordinator, &offsets]),
        );
        let (partitions, producer, sequences) =
            (partitions.clone(), Producer::NONE, BTreeMap::new());
        run.spawn(Transactor { actor, id, is_v2, partitions, offset, producer, sequences }.run());
        coordinators.push(coordinator);
    }
    for partition in &partitions {
        consume::attach_with(run, partition, Isolation::Committed, &coordinators);
    }
    consume::attach_with(run, &partitions[0], Isolation::Uncommitted, &[]);
    Ok(())
}

impl Transactor {
    async fn run(mut self) -> Checked {
        let run = Rc::clone(&self.actor.run);
        self.restart().await;
        while !run.is_healed() {
            let (writer, has_offset) = (run.unique_id(), run.chance(50));
            let unanswered = self.actor.client.unanswered;
            run.transactions.borrow_mut().begin(writer);
            let is_abandoned = run.phase() == Phase::Faults && run.chance(10);
            let has_ended = self.write(writer).await?
                && (!has_offset || self.send_offset(writer).await.is_some())
                && !is_abandoned
                && self.end(writer, run.chance(70)).await?;
            // Version 1 would take a delayed request for part of the next transaction, unless the epoch changes.
            if !has_ended || (!self.is_v2 && self.actor.client.unanswered > unanswered) {
                self.restart().await;
            }
            if has_offset {
                let committed = self.check_offset().await? == i64::from(writer);
                run.transactions.borrow_mut().ended(writer, committed, "OffsetFetch")?;
            }
            run.pause(0..2500).await;
        }
        self.check_offset().await.map(drop)
    }

    /// Fetches the group's offset, which must be that of a committed transaction.
    async fn check_offset(&mut self) -> Checked<i64> {
        let offset = self.offset.fetch(&mut self.actor.client).await?;
        if let Ok(writer) = u32::try_from(offset) {
            self.actor.run.transactions.borrow_mut().ended(writer, true, "OffsetFetch")?;
        }
        Ok(offset)
    }

    fn coordinator(&self) -> Route {
        Route::Transaction(self.id.clone())
    }

    /// Gets a new epoch, which completes or aborts the previous transaction.
    async fn restart(&mut self) {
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

    /// Whether every partition has acknowledged a record.
    async fn write(&mut self, writer: u32) -> Checked<bool> {
        if !self.is_v2 && self.add_partitions().await.is_none() {
            return Ok(false);
        }
        let value = Value { writer, number: 0 };
        for partition in self.partitions.clone() {
            let sequence = self.sequences.entry(partition.index).or_default();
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

    async fn add_partitions(&mut self) -> Option<()> {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(text(TOPIC))
            .with_partitions(self.partitions.iter().map(|partition| partition.index).collect());
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(text(&self.id))
            .with_v3_and_below_producer_id(self.producer.id.into())
            .with_v3_and_below_producer_epoch(self.producer.epoch)
            .with_v3_and_below_topics(vec![topic]);
        self.send(self.coordinator(), &request).await.map(drop)
    }

    /// Adds an offset that identifies the transaction.
    async fn send_offset(&mut self, writer: u32) -> Option<()> {
        if !self.is_v2 {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(text(&self.id))
                .with_producer_id(self.producer.id.into())
                .with_producer_epoch(self.producer.epoch)
                .with_group_id(text(&self.offset.group));
            self.send(self.coordinator(), &request).await?;
        }
        let partition = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(self.offset.partition.index)
            .with_committed_offset(writer.into());
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(text(TOPIC))
            .with_partitions(vec![partition]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(text(&self.id))
            .with_producer_id(self.producer.id.into())
            .with_producer_epoch(self.producer.epoch)
            .with_group_id(text(&self.offset.group))
            .with_topics(vec![topic]);
        self.offset.history.borrow_mut().write(writer.into());
        self.send(self.offset.coordinator(), &request).await.map(drop)
    }

    /// Whether the coordinator has acknowledged the decision.
    async fn end(&mut self, writer: u32, commit: bool) -> Checked<bool> {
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
