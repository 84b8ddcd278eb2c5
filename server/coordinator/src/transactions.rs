//! The transaction coordinator (KIP-98, KIP-360, KIP-890): a state machine over `__transaction_state`.
//!
//! `rules.rs` decides a request, `machine.rs` orders the requests and writes of each transactional id, and `markers.rs`
//! completes a prepared transaction. `verify.rs` is what partition leaders ask before a transaction's first batch.
//!
//! Invariants:
//! - A response comes from a committed write, or from a state whose leader epoch a majority confirmed afterwards.
//! - Markers are sent only for a durable Prepare, and the next transaction begins only when all of them are written.
//!
//! Not here: what a marker does to a partition (`server/replication/src/partition.rs`), error codes by API version (the handlers).

mod driver;
mod eviction;
mod machine;
mod markers;
mod pause;
mod records;
mod rules;
mod state;
#[cfg(test)]
mod tests;
mod verify;

use std::sync::Arc;
use std::time::Duration;

use jangbu_base::platform;
use jangbu_boxed::boxed;
use jangbu_engine::{PartitionId, clock};
use jangbu_panics::sync::Mutex;
use kafka_protocol::ResponseError;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

#[cfg(test)]
pub(crate) use self::driver::Settings;
pub use self::driver::{Driver, find_or_create};
use self::driver::{Job, Shared};
pub use self::eviction::Creator;
use self::machine::Reply;
pub use self::markers::{append_markers, serve_markers};
pub use self::rules::{Expected, Operation, Outcome};
pub use self::state::{Partitions, Producer, State, Transaction};
pub use self::verify::Verify;
use super::runtime::{self, Shard, Shards, partition_of};
use crate::outbox::Outbox;
use jangbu_base::protocol::STRING_BYTES_MAX;
use jangbu_base::protocol::proto::peer::TransactionMarker;
use jangbu_broker::Broker;
use jangbu_broker::topics::TRANSACTIONS_TOPIC;
use jangbu_replication::partition::Partition;

/// How long a request may take on the coordinator.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How often the interval of the expiry check is read.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// A transactional id and its committed state.
pub type Listed = (Arc<str>, Arc<Transaction>);

/// This node's part of the transaction coordinator.
#[derive(Debug)]
pub struct Coordinator {
    broker: Arc<Broker>,
    shards: Shards<Driver>,
    /// Prepared transactions, at most one per transactional id and leader epoch. Taken by [`Self::run`].
    jobs: Mutex<Option<mpsc::UnboundedReceiver<Job>>>,
    outbox: Arc<Outbox<TransactionMarker>>,
}

impl Coordinator {
    /// `bytes_max` is the memory budget of all transactional ids.
    pub fn new(broker: Arc<Broker>, bytes_max: usize) -> Self {
        let (sender, receiver) = mpsc::unbounded_channel();
        let shared = Arc::new(Shared {
            broker: Arc::clone(&broker),
            jobs: sender,
            bytes_max,
            warned: Mutex::default(),
        });
        Self {
            shards: Shards::new(Arc::clone(&broker), shared),
            jobs: Mutex::new(Some(receiver)),
            outbox: Outbox::new(broker.peers.clone()),
            broker,
        }
    }

    /// Runs until the node drains.
    #[boxed]
    pub async fn run(self: &Arc<Self>) {
        tokio::select! {
            () = self.shards.run() => {}
            () = self.complete_transactions() => {}
            () = self.expire_ids() => {}
        }
    }

    /// Executes a request on this node, which must be the coordinator of `id`.
    ///
    /// # Errors
    /// Kafka's code, with `PRODUCER_FENCED` for every API version.
    #[boxed]
    pub async fn call(&self, id: &str, operation: Operation) -> Result<Outcome, ResponseError> {
        self.call_as(id, operation, Creator::default()).await
    }

    /// As [`Self::call`], for an operation that may add the id.
    #[boxed]
    pub async fn call_as(
        &self,
        id: &str,
        operation: Operation,
        creator: Creator,
    ) -> Result<Outcome, ResponseError> {
        tokio::select! {
            biased;
            result = tokio::time::timeout(REQUEST_TIMEOUT, self.execute(id, operation, creator)) => {
                result.unwrap_or(Err(ResponseError::CoordinatorNotAvailable))
            }
            () = self.broker.draining.cancelled() => Err(ResponseError::NotCoordinator),
        }
    }

    async fn execute(
        &self,
        id: &str,
        operation: Operation,
        creator: Creator,
    ) -> Result<Outcome, ResponseError> {
        let shard = self.shard(id)?;
        let partition = self.partition(id).ok_or(ResponseError::NotCoordinator)?;
        let mut fresh_id = None;
        loop {
            let epoch = partition.epoch();
            let asked = shard.ask(|request| {
                Driver::submit(request, id, operation.clone(), (fresh_id, creator));
                Ok::<(), ResponseError>(())
            });
            let reply = asked.map_err(crate::runtime::Error::code)??.await;
            let Reply { result, is_written } = reply.map_err(|_| ResponseError::NotCoordinator)?;
            match result {
                Ok(Outcome::NeedsProducerId) => {
                    let allocated = self.broker.controller.next_producer_id().await;
                    fresh_id =
                        Some(allocated.map_err(|_| ResponseError::CoordinatorLoadInProgress)?);
                }
                Err(error) if is_transient(error) => return Err(error),
                _ if is_written => return result,
                _ => {
                    // A deposed coordinator would verify an ended transaction, or fence the current producer.
                    shard.linearize().await.map_err(crate::runtime::Error::code)?;
                    let is_same_epoch = partition.epoch() == epoch;
                    return if is_same_epoch { result } else { Err(ResponseError::NotCoordinator) };
                }
            }
        }
    }

    /// The state of each id, in order.
    #[boxed]
    pub async fn describe(&self, ids: &[&str]) -> Vec<Result<Arc<Transaction>, ResponseError>> {
        let mut confirmed: Vec<(_, Result<(), runtime::Error>)> = Vec::new();
        let mut described = Vec::with_capacity(ids.len());
        for id in ids {
            let shard = match self.shard(id) {
                Ok(shard) => shard,
                Err(error) => {
                    described.push(Err(error));
                    continue;
                }
            };
            let known = confirmed.iter().find(|(other, _)| Arc::ptr_eq(other, &shard));
            let leads = match known.map(|(_, leads)| *leads) {
                Some(leads) => leads,
                None => {
                    let leads = shard.linearize().await;
                    confirmed.push((Arc::clone(&shard), leads));
                    leads
                }
            };
            let found = leads.and_then(|()| shard.act(|request| request.table.get(id).cloned()));
            let missing = ResponseError::TransactionalIdNotFound;
            described.push(
                found.map_err(crate::runtime::Error::code).and_then(|found| found.ok_or(missing)),
            );
        }
        described
    }

    /// The ids that this node coordinates and `is_wanted` selects.
    ///
    /// # Errors
    /// `COORDINATOR_LOAD_IN_PROGRESS`.
    pub fn list(
        &self,
        is_wanted: impl Fn(&Transaction) -> bool,
    ) -> Result<Vec<Listed>, ResponseError> {
        let mut listed = Vec::new();
        for shard in self.shards.all() {
            let read = shard.act(|request| {
                let wanted = request.table.iter().filter(|(_, transaction)| is_wanted(transaction));
                listed.extend(wanted.map(|(id, state)| (Arc::clone(id), Arc::clone(state))));
            });
            if read == Err(runtime::Error::Loading) {
                return Err(ResponseError::CoordinatorLoadInProgress);
            }
        }
        Ok(listed)
    }

    /// The number of shards that this node coordinates.
    pub fn coordinated(&self) -> usize {
        self.shards.all().iter().filter(|shard| shard.act(|_| ()).is_ok()).count()
    }

    /// The number of ongoing or prepared transactions that this node coordinates, and the earliest start in ms.
    pub fn ongoing(&self) -> (usize, Option<i64>) {
        let mut starts = Vec::new();
        for shard in self.shards.all() {
            // A follower has none.
            let _ =
                shard.act(|request| starts.extend(request.machine.machine.starts(request.table)));
        }
        (starts.len(), starts.into_iter().min())
    }

    fn shard(&self, id: &str) -> Result<Arc<Shard<Driver>>, ResponseError> {
        check_id(id)?;
        self.shards.find(id).map_err(crate::runtime::Error::code)
    }

    /// The Raft group of the partition that stores `id`.
    fn group(&self, id: &str) -> Option<PartitionId> {
        let topic = self.broker.topic(TRANSACTIONS_TOPIC)?;
        Some(topic.partitions.get(partition_of(id, topic.partitions.len()))?.group)
    }

    fn partition(&self, id: &str) -> Option<Arc<Partition>> {
        self.broker.replicas.get(self.group(id)?)
    }

    /// Runs one task for each prepared transaction.
    async fn complete_transactions(self: &Arc<Self>) {
        let Some(mut jobs) = self.jobs.lock().take() else { return };
        let mut tasks = JoinSet::new();
        while let Some(job) = jobs.recv().await {
            while tasks.try_join_next().is_some() {}
            tasks.spawn(platform::task(Arc::clone(self).complete(job)));
        }
    }

    async fn expire_ids(&self) {
        let mut checked = clock::monotonic();
        let mut has_more = false;
        loop {
            tokio::time::sleep(LOOK_EVERY).await;
            let due = checked.saturating_add(driver::expiry_interval(&self.broker));
            if has_more || clock::monotonic() >= due {
                checked = clock::monotonic();
                has_more = false;
                for shard in self.shards.all() {
                    has_more |= shard.act(Driver::expire) == Ok(true);
                }
            }
        }
    }
}

/// A record key holds the id with a 16-bit length.
fn check_id(id: &str) -> Result<(), ResponseError> {
    let is_valid = (1..=STRING_BYTES_MAX).contains(&id.len());
    if is_valid { Ok(()) } else { Err(ResponseError::InvalidRequest) }
}

/// Whether the error states nothing about the transaction, so that the request can be sent again.
fn is_transient(error: ResponseError) -> bool {
    matches!(
        error,
        ResponseError::ConcurrentTransactions
            | ResponseError::CoordinatorLoadInProgress
            | ResponseError::CoordinatorNotAvailable
            | ResponseError::NotCoordinator
    )
}
