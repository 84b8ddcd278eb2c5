//! What the producer's queues know of the current transaction: which batches may be sent, and whether one has failed.
//!
//! Invariants:
//! - In protocol V1, a batch is sent only after AddPartitionsToTxn succeeded for its partition.
//! - A failure is recorded under the lock that ends its batch, so a flush that returns has seen it.
//! - After a failure nothing more is sent, and no batch is resent under another identity.
//!
//! Not here: beginning and ending transactions (`transaction.rs`).

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Instant;

use super::outgoing::Outcome;
use super::queue::Lease;
use super::queues::Queues;
use super::{Producer, ProducerConfig};
use crate::batch::Identity;
use crate::deadline::after;
use crate::transaction::{Coordinator, backoff, is_transient};
use crate::{Client, Error, Result, TopicPartition, TransactionProtocol, logging};

/// What stays the same over all transactions of a producer.
#[derive(Debug, Clone)]
pub(super) struct Session {
    pub(super) coordinator: Arc<Coordinator>,
    pub(super) protocol: TransactionProtocol,
}

/// The state of the current transaction.
#[derive(Debug)]
pub(super) struct Gate {
    pub(super) session: Session,
    lease: Lease,
    /// The first reason why the transaction cannot commit.
    failure: Option<Error>,
    /// A request that adds to the transaction may have been sent.
    is_started: bool,
    /// The queues whose partitions the coordinator has added (V1).
    added: HashSet<usize>,
    /// The queues in the AddPartitionsToTxn in flight.
    adding: Vec<usize>,
    add_failures: u32,
    add_not_before: Option<Instant>,
}

/// The next step in adding partitions to the transaction.
pub(super) enum Addition {
    None,
    At(Instant),
    Now(Identity, Vec<TopicPartition>),
}

impl Gate {
    fn new(session: Session, lease: Lease) -> Self {
        Self {
            session,
            lease,
            failure: None,
            is_started: false,
            added: HashSet::new(),
            adding: Vec::new(),
            add_failures: 0,
            add_not_before: None,
        }
    }

    /// The identity under which the queue at `index` may send now.
    pub(super) fn admit(&mut self, index: usize) -> Option<Lease> {
        let is_added =
            self.session.protocol == TransactionProtocol::V2 || self.added.contains(&index);
        let is_admitted = is_added && self.failure.is_none();
        self.is_started |= is_admitted;
        is_admitted.then_some(self.lease)
    }

    pub(super) fn fail(&mut self, error: Error) {
        self.failure.get_or_insert(error);
    }

    pub(super) fn is_adding(&self) -> bool {
        !self.adding.is_empty()
    }

    /// Files the response to AddPartitionsToTxn. Retries end with the delivery timeout of the batches that wait.
    pub(super) fn added(&mut self, result: Result<()>, now: Instant) {
        let indexes = std::mem::take(&mut self.adding);
        match result {
            Ok(()) => {
                self.added.extend(indexes);
                self.add_failures = 0;
            }
            Err(error) if is_transient(&error) => {
                logging::debug!(%error, "cannot add partitions to the transaction; retrying");
                self.add_failures += 1;
                let config = &self.session.coordinator.cluster.config;
                self.add_not_before = Some(after(now, backoff(config, &error, self.add_failures)));
            }
            Err(error) => self.fail(error),
        }
    }
}

impl Queues {
    /// The partitions that have records and are not in the transaction yet. The caller sends the request.
    pub(super) fn next_addition(&mut self, now: Instant) -> Addition {
        let Some(gate) = &mut self.gate else { return Addition::None };
        let is_v2 = gate.session.protocol == TransactionProtocol::V2;
        if is_v2 || gate.is_adding() || gate.failure.is_some() {
            return Addition::None;
        }
        if let Some(at) = gate.add_not_before.filter(|at| *at > now) {
            return Addition::At(at);
        }
        let mut places = Vec::new();
        for (index, queue) in self.all.iter().enumerate() {
            if queue.has_records() && !gate.added.contains(&index) {
                gate.adding.push(index);
                places.push(TopicPartition::new(Arc::clone(&queue.topic), queue.partition));
            }
        }
        if places.is_empty() {
            return Addition::None;
        }
        gate.is_started = true;
        Addition::Now(gate.lease.identity, places)
    }

    /// Fails the batches of a failed transaction that are not in flight.
    pub(super) fn discard(&mut self, outcome: &mut Outcome) {
        let Some(error) = self.gate.as_ref().and_then(|gate| gate.failure.clone()) else { return };
        for index in 0..self.all.len() {
            self.all[index].discard(&error, outcome);
            self.finish(index, outcome);
        }
    }

    /// Forgets the transaction that has ended. Under a new identity, sequences restart at 0.
    fn reset(&mut self, identity: Option<Identity>, outcome: &mut Outcome) {
        let Some(gate) = &mut self.gate else { return };
        let mut lease = gate.lease;
        if let Some(identity) = identity {
            lease = Lease { identity, generation: lease.generation + 1 };
            self.all.iter_mut().for_each(|queue| queue.restart(outcome));
        }
        *gate = Gate::new(gate.session.clone(), lease);
    }
}

impl Producer {
    /// A producer whose batches belong to the transactions of `coordinator`'s transactional id.
    pub(crate) fn transactional(
        client: &Client,
        coordinator: &Arc<Coordinator>,
        config: ProducerConfig,
        protocol: TransactionProtocol,
        identity: Identity,
    ) -> Self {
        let session = Session { coordinator: Arc::clone(coordinator), protocol };
        let gate = Gate::new(session, Lease { identity, generation: 1 });
        Self::start_with(client, config, Some(gate))
    }

    /// Why the current transaction cannot commit.
    pub(crate) fn transaction_failure(&self) -> Option<Error> {
        self.shared.queues().gate.as_ref()?.failure.clone()
    }

    pub(crate) fn has_started_transaction(&self) -> bool {
        self.shared.queues().gate.as_ref().is_some_and(|gate| gate.is_started)
    }

    /// Stops sending the current transaction's records.
    pub(crate) fn fail_transaction(&self, error: &Error) {
        if let Some(gate) = &mut self.shared.queues().gate {
            gate.fail(error.clone());
        }
        self.shared.wake.notify_one();
    }

    /// Prepares for the next transaction, under `identity` if the epoch has changed. The producer must be flushed.
    pub(crate) fn reset_transaction(&self, identity: Option<Identity>) {
        let mut outcome = Outcome::default();
        self.shared.queues().reset(identity, &mut outcome);
        self.shared.budget.add_permits(outcome.released);
    }
}

#[cfg(test)]
mod tests;
