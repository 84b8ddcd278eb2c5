//! The transactional producer: records and consumed offsets that commit together or not at all (KIP-98, KIP-447, KIP-890).
//!
//! Invariants:
//! - EndTxn commits only after every record and offset of the transaction was acknowledged.
//! - Once a commit was sent, the transaction is not aborted until the coordinator has refused the commit.
//! - The epoch changes after an abort, and after a request that got no response, so that no delayed request joins the next
//!   transaction. V2 does so in EndTxn; V1 sends InitProducerId (KIP-360).
//!
//! Not here: how batches wait for their partition to be added, and are dropped after a failure (`producer/gate.rs`).

mod config;
mod coordinator;
mod error;
mod offsets;
mod requests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

use crate::batch::Identity;
use crate::consumer::Tracker;
use crate::task::Task;
use crate::{
    BatchDelivery, Client, Delivery, Error, ErrorCode, GroupMetadata, Producer, Record, Result,
    Stats, TopicPartition,
};

pub use config::{TransactionConfig, TransactionProtocol};
use coordinator::Retries;
pub(crate) use coordinator::{Coordinator, backoff};
pub(crate) use error::is_transient;
pub use error::{TransactionError, TransactionResult};

/// The arguments of [`TransactionalProducer::send_offsets`].
type Offsets = (BTreeMap<TopicPartition, i64>, GroupMetadata);

#[derive(Debug)]
enum State {
    Ready,
    Open,
    /// EndTxn is due or was sent. `in_doubt`: an attempt may have taken effect.
    Committing {
        in_doubt: bool,
    },
    Aborting,
    Failed(TransactionError),
}

/// Writes records and consumed offsets in transactions, one at a time.
///
/// If the future of `begin`, `send_offsets`, `commit` or `abort` is dropped, its request continues, and the same call resumes
/// it. Dropping the producer leaves an open transaction to its timeout, or to the
/// next producer with the same id; until then it holds back `read_committed` consumers, so prefer to abort it.
///
/// ```no_run
/// use jangbu_client::{Client, Record, TransactionConfig, TransactionResult};
///
/// async fn transfer(client: &Client) -> TransactionResult<()> {
///     let mut producer = client.transactional_producer(TransactionConfig::new("bank-1")).await?;
///     producer.begin().await?;
///     producer.send("debits", Record::new(Some("ada"), "10")).await?;
///     producer.send("credits", Record::new(Some("bob"), "10")).await?;
///     producer.commit().await
/// }
/// ```
#[derive(Debug)]
pub struct TransactionalProducer {
    producer: Producer,
    coordinator: Arc<Coordinator>,
    /// The coordinator of the group that offsets were last sent for.
    group: Option<Arc<Coordinator>>,
    protocol: TransactionProtocol,
    timeout: Duration,
    identity: Identity,
    state: State,
    /// The transaction includes offsets.
    has_offsets: bool,
    /// Those of them whose consumers learn of the commit.
    consumed: BTreeMap<TopicPartition, (Tracker, i64)>,
    /// The offsets of a call that has not returned.
    sending_offsets: Option<(Offsets, Task<()>)>,
    /// The EndTxn in flight, and whether the commit was in doubt before it.
    ending: Option<(bool, Task<Option<Identity>>)>,
    /// The InitProducerId in flight.
    bumping: Option<Task<Identity>>,
    /// The epoch must change before the next transaction.
    needs_bump: bool,
}

impl Client {
    /// A transactional producer. It fences the previous producer with the same transactional id,
    /// and waits until that producer's transaction has ended. Requires jangbu, or Kafka 2.5 or newer.
    ///
    /// # Errors
    /// [`TransactionError::Rejected`] for an invalid configuration, [`TransactionError::Retriable`] without a coordinator, and
    /// [`TransactionError::Fatal`] if the coordinator refuses, for example with `InvalidTransactionTimeout`.
    pub async fn transactional_producer(
        &self,
        config: TransactionConfig,
    ) -> TransactionResult<TransactionalProducer> {
        config.validate().map_err(TransactionError::Rejected)?;
        let coordinator = Arc::new(Coordinator::of_transaction(self.cluster(), &config.id));
        let enabled = coordinator.protocol().await.map_err(TransactionError::of_request)?;
        let protocol = enabled.min(config.protocol_max);
        let identity = coordinator.init(Identity::NONE, config.timeout).await;
        let identity = identity.map_err(TransactionError::of_request)?;
        Ok(TransactionalProducer {
            producer: Producer::transactional(
                self,
                &coordinator,
                config.producer,
                protocol,
                identity,
            ),
            coordinator,
            group: None,
            protocol,
            timeout: config.timeout,
            identity,
            state: State::Ready,
            has_offsets: false,
            consumed: BTreeMap::new(),
            sending_offsets: None,
            ending: None,
            bumping: None,
            needs_bump: false,
        })
    }
}

impl TransactionalProducer {
    /// The protocol in use.
    pub fn protocol(&self) -> TransactionProtocol {
        self.protocol
    }

    /// What has been sent so far. Acknowledged records are counted whether or not their transaction committed.
    pub fn stats(&self) -> Stats {
        self.producer.stats()
    }

    /// Begins a transaction. Its timeout starts with its first record or offset.
    ///
    /// # Errors
    /// [`TransactionError::Rejected`] if the previous transaction has not ended. `Retriable` or `Fatal` if the epoch has to be
    /// bumped and that fails.
    pub async fn begin(&mut self) -> TransactionResult<()> {
        if !matches!(self.state, State::Ready) {
            return Err(self.wrong_state());
        }
        if let Err(error) = self.bump().await {
            return Err(self.note(TransactionError::of_request(error)));
        }
        self.state = State::Open;
        Ok(())
    }

    /// Adds a record to the transaction, as [`Producer::send`] does. The [`Delivery`] need not be awaited: if it fails, so does
    /// the commit.
    ///
    /// # Errors
    /// `Abortable` or `Fatal` if an earlier record failed. After `Rejected` or `Retriable`, this record is not in the
    /// transaction, which can continue.
    pub async fn send(&self, topic: &str, record: Record) -> TransactionResult<Delivery> {
        self.send_to(topic, None, record).await
    }

    /// The same, to a partition of the caller's choice.
    ///
    /// # Errors
    /// As [`TransactionalProducer::send`].
    pub async fn send_to(
        &self,
        topic: &str,
        partition: Option<i32>,
        record: Record,
    ) -> TransactionResult<Delivery> {
        self.check_open()?;
        self.producer.send_to(topic, partition, record).await.map_err(TransactionError::of_send)
    }

    /// Adds many records, as [`Producer::send_batch`] does. If its future is dropped, some of them may have been added.
    ///
    /// # Errors
    /// As [`TransactionalProducer::send`].
    pub async fn send_batch(
        &self,
        topic: &str,
        partition: Option<i32>,
        records: &[Record],
    ) -> TransactionResult<BatchDelivery> {
        self.check_open()?;
        self.producer.send_batch(topic, partition, records).await.map_err(TransactionError::of_send)
    }

    /// Adds a group's offsets to the transaction: those of the next records to be read, as [`crate::Consumer::positions`] has them.
    ///
    /// # Errors
    /// [`TransactionError::Abortable`], for example if the group has rebalanced since `group` was taken, or a topic was recreated
    /// since it was read; `Fatal` if the producer is fenced.
    pub async fn send_offsets(
        &mut self,
        offsets: &BTreeMap<TopicPartition, i64>,
        group: &GroupMetadata,
    ) -> TransactionResult<()> {
        self.check_open()?;
        if let Some(((earlier, metadata), _)) = &self.sending_offsets {
            let is_repeated = earlier == offsets && metadata.group == group.group;
            self.await_offsets().await?;
            if is_repeated {
                return Ok(());
            }
        }
        if offsets.is_empty() && !group.is_lost {
            return Ok(());
        }
        let task = self.write_offsets(offsets, group);
        self.sending_offsets = Some(((offsets.clone(), group.clone()), task));
        self.await_offsets().await
    }

    /// Waits for the offsets in flight, if there are any.
    async fn await_offsets(&mut self) -> TransactionResult<()> {
        let Some((_, task)) = &mut self.sending_offsets else { return Ok(()) };
        let sent = task.await;
        self.sending_offsets = None;
        sent.map_err(|error| {
            self.producer.fail_transaction(&error);
            TransactionError::of_write(error)
        })
    }

    fn write_offsets(
        &mut self,
        offsets: &BTreeMap<TopicPartition, i64>,
        metadata: &GroupMetadata,
    ) -> Task<()> {
        if let Some(other) = self.group.take_if(|known| known.key.as_str() != metadata.group) {
            self.needs_bump |= other.take_missing_response();
        }
        let coordinator = Arc::clone(&self.coordinator);
        let new = || Arc::new(Coordinator::of_group(&coordinator.cluster, &metadata.group));
        let group = Arc::clone(self.group.get_or_insert_with(new));
        let (identity, protocol, is_lost) = (self.identity, self.protocol, metadata.is_lost);
        self.has_offsets |= !is_lost;
        self.consumed.extend(offsets.iter().filter_map(|(place, offset)| {
            Some((place.clone(), (metadata.trackers.get(place)?.clone(), *offset)))
        }));
        let id = coordinator.transactional_id();
        let request = offsets::request(id, identity, offsets, metadata);
        Task::spawn(async move {
            if is_lost {
                // Without a generation, the coordinator would accept the offsets unchecked.
                let about = group.about("commit offsets for");
                return Err(Error::refused(about, ErrorCode::UnknownMemberId));
            }
            if protocol == TransactionProtocol::V1 {
                coordinator.add_offsets(identity, &group).await?;
            }
            group.commit_offsets(&request, protocol).await
        })
    }

    /// Waits until every record sent so far is acknowledged or has failed.
    ///
    /// # Errors
    /// `Abortable` or `Fatal` if one has failed.
    pub async fn flush(&self) -> TransactionResult<()> {
        self.check_open()?;
        self.producer.drain().await;
        self.check_open()
    }

    /// Flushes and commits the transaction. The decision is durable when this returns; `read_committed` consumers see the records
    /// shortly afterwards, when the markers are written.
    ///
    /// # Errors
    /// Any [`TransactionError`]. After `Retriable`, the only valid call is another commit.
    pub async fn commit(&mut self) -> TransactionResult<()> {
        if !matches!(self.state, State::Committing { .. }) {
            self.check_open()?;
            self.await_offsets().await?;
            self.flush().await?;
            self.state = State::Committing { in_doubt: false };
        }
        match self.end(true).await {
            Ok(next) => {
                self.consumed.values().for_each(|(it, offset)| it.transaction_committed(*offset));
                self.finish(next).await;
                Ok(())
            }
            Err(error) => {
                let in_doubt = matches!(self.state, State::Committing { in_doubt: true });
                Err(self.note(TransactionError::of_commit(error, in_doubt)))
            }
        }
    }

    /// Drops the records that were not sent, waits for those in flight, and aborts the transaction. Does nothing outside a
    /// transaction.
    ///
    /// # Errors
    /// `Retriable`; `Fatal` if the producer is fenced, or in V1 if the transaction has timed out; `Rejected` while the outcome
    /// of a commit is unknown.
    pub async fn abort(&mut self) -> TransactionResult<()> {
        match self.state {
            State::Ready => return Ok(()),
            State::Open | State::Aborting | State::Committing { in_doubt: false } => {}
            _ => return Err(self.wrong_state()),
        }
        self.state = State::Aborting;
        self.producer.fail_transaction(&aborted());
        self.producer.drain().await;
        let _ = self.await_offsets().await;
        self.needs_bump |= self.is_started();
        let is_v1 = self.protocol == TransactionProtocol::V1;
        let next = match self.end(false).await {
            Ok(next) => next,
            // No request that adds to the transaction has taken effect.
            Err(error) if is_v1 && error.code() == Some(ErrorCode::InvalidTxnState) => None,
            Err(error) => return Err(self.note(TransactionError::of_request(error))),
        };
        self.finish(next).await;
        Ok(())
    }

    /// Whether the coordinator may know of the transaction.
    fn is_started(&self) -> bool {
        self.has_offsets || self.producer.has_started_transaction()
    }

    /// Sends EndTxn until it succeeds, is refused, or the request timeout has passed.
    fn end(&mut self, is_commit: bool) -> BoxFuture<'_, Result<Option<Identity>>> {
        Box::pin(async move {
            if !self.is_started() {
                return Ok(None);
            }
            let coordinator = Arc::clone(&self.coordinator);
            let mut retries = Retries::new(&coordinator.cluster.config);
            loop {
                let in_doubt = matches!(self.state, State::Committing { in_doubt: true });
                self.set_doubt(true);
                let (identity, protocol) = (self.identity, self.protocol);
                let (was_in_doubt, task) = self.ending.get_or_insert_with(|| {
                    let coordinator = Arc::clone(&coordinator);
                    let ending =
                        async move { coordinator.end(identity, is_commit, protocol).await };
                    (in_doubt, Task::spawn(ending))
                });
                let (was_in_doubt, ended) = (*was_in_doubt, task.await);
                self.ending = None;
                let error = match ended {
                    Ok(next) => {
                        self.needs_bump |= self.protocol == TransactionProtocol::V2;
                        return Ok(next);
                    }
                    Err(error) => error,
                };
                self.set_doubt(was_in_doubt || may_have_applied(&error));
                retries.pause(error).await?;
            }
        })
    }

    fn set_doubt(&mut self, is_in_doubt: bool) {
        if let State::Committing { in_doubt } = &mut self.state {
            *in_doubt = is_in_doubt;
        }
    }

    /// Prepares for the next transaction, under `next` if EndTxn has bumped the epoch.
    async fn finish(&mut self, next: Option<Identity>) {
        self.needs_bump |= self.coordinator.take_missing_response();
        self.needs_bump |= self.group.as_ref().is_some_and(|group| group.take_missing_response());
        if let Some(next) = next {
            (self.identity, self.needs_bump) = (next, false);
        }
        self.producer.reset_transaction(next);
        self.has_offsets = false;
        self.consumed.clear();
        // Not left to `begin`: a late InitProducerId would abort the transaction of a producer that has taken over.
        let bumped = self.bump().await;
        self.state = State::Ready;
        if let Err(error) = bumped {
            self.note(TransactionError::of_request(error));
        }
    }

    async fn bump(&mut self) -> Result<()> {
        if self.needs_bump {
            let (coordinator, identity) = (Arc::clone(&self.coordinator), self.identity);
            let timeout = self.timeout;
            let init = async move { coordinator.init(identity, timeout).await };
            let bumped = self.bumping.get_or_insert_with(|| Task::spawn(init)).await;
            self.bumping = None;
            self.identity = bumped?;
            self.producer.reset_transaction(Some(self.identity));
            self.needs_bump = false;
        }
        Ok(())
    }

    /// Moves to the state that follows a failed request to the coordinator.
    fn note(&mut self, error: TransactionError) -> TransactionError {
        match &error {
            TransactionError::Fatal(_) | TransactionError::InDoubt(_) => {
                self.state = State::Failed(error.clone());
            }
            TransactionError::Abortable(cause) => {
                self.producer.fail_transaction(cause);
                self.state = State::Open;
            }
            TransactionError::Retriable(_) | TransactionError::Rejected(_) => {}
        }
        error
    }

    fn check_open(&self) -> TransactionResult<()> {
        if !matches!(self.state, State::Open) {
            return Err(self.wrong_state());
        }
        match self.producer.transaction_failure() {
            Some(error) => Err(TransactionError::of_write(error)),
            None => Ok(()),
        }
    }

    fn wrong_state(&self) -> TransactionError {
        TransactionError::rejected(match &self.state {
            State::Ready => "no transaction is open; call `begin` first",
            State::Open => "a transaction is already open; commit or abort it first",
            State::Committing { .. } => "a commit has not completed; call `commit` again",
            State::Aborting => "an abort has not completed; call `abort` again",
            State::Failed(error) => return error.clone(),
        })
    }
}

impl Drop for TransactionalProducer {
    fn drop(&mut self) {
        self.producer.fail_transaction(&Error::Closed);
    }
}

/// What the deliveries of records fail with when the application aborts before they are sent.
fn aborted() -> Error {
    Error::Invalid("the transaction was aborted".into())
}

/// Whether a request may have taken effect although it failed. A coordinator that loses leadership does not know whether its last
/// write survives.
fn may_have_applied(error: &Error) -> bool {
    match error {
        Error::Unreachable { .. } | Error::Unsupported { .. } => false,
        Error::Broker { code, .. } => code.is_retriable() || *code == ErrorCode::UnknownServerError,
        _ => true,
    }
}

#[cfg(test)]
mod tests;
