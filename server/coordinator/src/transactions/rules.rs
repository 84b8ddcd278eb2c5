//! The transitions of one transactional id: pure functions from a state and a request to the next state and a response.
//!
//! The error codes and their order are those of Kafka 4.3's `TransactionCoordinator`.
//!
//! Invariants:
//! - No producer is given epoch 32767, so every producer can be fenced without a new producer id.
//! - A retry of a request that bumped the epoch gets the same response, and bumps nothing.
//!
//! Not here: waiting for writes and markers (`machine.rs`).

use kafka_protocol::ResponseError;

use super::state::{Partitions, Producer, State, Transaction};
use jangbu_replication::mutation::{self, Mutation};

/// The last epoch that a producer may use.
pub(super) const EPOCH_MAX: i16 = i16::MAX - 1;
/// The stored size of one transaction's partitions: about 130,000 partitions, or 2,000 topics of the longest name.
const PARTITIONS_BYTES_MAX: usize = 512 << 10;

/// A request for one transactional id.
#[derive(Debug, Clone)]
pub enum Operation {
    /// InitProducerId. `expected` is what the producer has now, if it only wants a new epoch (KIP-360).
    Init { timeout_ms: i32, expected: Option<Producer> },
    /// Adds partitions, and begins a transaction if there is none.
    Add { producer: Producer, partitions: Partitions, is_v2: bool },
    /// Checks that partitions have been added.
    Verify { producer: Producer, partitions: Partitions },
    /// EndTxn.
    End { producer: Producer, is_commit: bool, is_v2: bool },
    /// An operator aborts the ongoing transaction, with the effect of a timeout.
    Abort(Expected),
}

/// The transaction that an operator means. Each field that is set must match.
#[derive(Debug, Clone, Copy, Default)]
pub struct Expected {
    pub producer_id: Option<i64>,
    pub producer_epoch: Option<i16>,
    pub started_ms: Option<i64>,
}

impl Expected {
    pub fn matches(self, producer: Producer, started_ms: i64) -> bool {
        self.producer_id.is_none_or(|id| id == producer.id)
            && self.producer_epoch.is_none_or(|epoch| epoch == producer.epoch)
            && self.started_ms.is_none_or(|expected| expected == started_ms)
    }
}

/// The result of an operation that was not refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The producer id and epoch to use from now on.
    Granted(Producer),
    /// The partitions of the request that are not in the transaction.
    Missing(Partitions),
    /// Nothing has changed: repeat the operation with an unused producer id.
    NeedsProducerId,
}

/// What a decision depends on besides the state and the operation.
#[derive(Debug, Clone, Copy)]
pub(super) struct Circumstances {
    pub(super) wall_ms: i64,
    /// `transaction.max.timeout.ms`.
    pub(super) timeout_ms_max: i32,
    /// An unused producer id.
    pub(super) fresh_id: Option<i64>,
    /// Whether the memory budget allows another transactional id.
    pub(super) has_memory_for_ids: bool,
    /// Whether it allows more partitions.
    pub(super) has_memory_for_partitions: bool,
}

/// The state to store, if it changes, and the response once it is stored.
#[derive(Debug)]
pub(super) struct Decision {
    pub(super) next: Option<Transaction>,
    pub(super) result: Result<Outcome, ResponseError>,
}

type Decided = Result<Decision, ResponseError>;

fn unchanged(outcome: Outcome) -> Decided {
    Ok(Decision { next: None, result: Ok(outcome) })
}

/// Stores `next`, and grants the producer id and epoch that it leads to.
fn granted(next: Transaction) -> Decided {
    let producer = next.next_id.map_or(next.producer, |id| Producer { id, epoch: 0 });
    Ok(Decision { next: Some(next), result: Ok(Outcome::Granted(producer)) })
}

/// Decides an operation. `current` is `None` for an unknown id.
pub(super) fn decide(
    current: Option<&Transaction>,
    operation: &Operation,
    given: Circumstances,
) -> Decision {
    let known = || current.ok_or(ResponseError::InvalidProducerIdMapping);
    let decided = match operation {
        Operation::Init { timeout_ms, expected } => init(current, *timeout_ms, *expected, given),
        Operation::Add { producer, partitions, is_v2 } => {
            known().and_then(|current| add(current, *producer, partitions, *is_v2, given))
        }
        Operation::Verify { producer, partitions } => known().and_then(|current| {
            check(current, *producer)?;
            unchanged(Outcome::Missing(partitions.without(&current.partitions)))
        }),
        Operation::End { producer, is_commit, is_v2: false } => {
            known().and_then(|current| end_v1(current, *producer, *is_commit, given))
        }
        Operation::End { producer, is_commit, is_v2: true } => {
            known().and_then(|current| end_v2(current, *producer, *is_commit, given))
        }
        Operation::Abort(expected) => known().and_then(|current| match current.state {
            State::Ongoing if !expected.matches(current.producer, current.started_ms) => {
                Err(ResponseError::InvalidProducerEpoch)
            }
            State::Ongoing => granted(fence(current, given.wall_ms)),
            _ => Err(ResponseError::InvalidTxnState),
        }),
    };
    decided.unwrap_or_else(|error| Decision { next: None, result: Err(error) })
}

/// Asserts what holds for every transition, whatever `current` was loaded from.
pub(super) fn assert_transition(current: Option<&Transaction>, next: &Transaction) {
    let Producer { id, epoch } = next.producer;
    assert!(next.state != State::Empty || epoch <= EPOCH_MAX, "the last epoch is kept for fencing");
    let Some(current) = current else {
        return assert_eq!(next.state, State::Empty, "a new transactional id has no transaction");
    };
    assert!(
        current.state.leads_to(next.state),
        "transaction states follow the state diagram: {:?} to {:?}",
        current.state,
        next.state
    );
    assert!(id == current.producer.id || epoch == 0, "a new producer id starts at epoch 0");
    assert!(epoch >= current.producer.epoch || epoch == 0, "a producer's epoch never falls");
    debug_assert!(
        current.state != State::Ongoing
            || current
                .partitions
                .iter()
                .all(|(topic, index)| next.partitions.contains(topic, index)),
        "a transaction keeps its partitions until their markers are written"
    );
}

/// Checks that `producer` owns the id, and that no markers are being written.
pub(super) fn check(current: &Transaction, producer: Producer) -> Result<(), ResponseError> {
    let is_fenced = producer.epoch != current.producer.epoch || producer.epoch > EPOCH_MAX;
    if producer.id != current.producer.id {
        Err(ResponseError::InvalidProducerIdMapping)
    } else if is_fenced && !mutation::is_on(Mutation::NoFencing) {
        Err(ResponseError::ProducerFenced)
    } else if current.state.is_prepared() {
        Err(ResponseError::ConcurrentTransactions)
    } else {
        Ok(())
    }
}

fn init(
    current: Option<&Transaction>,
    timeout_ms: i32,
    expected: Option<Producer>,
    given: Circumstances,
) -> Decided {
    if !(1..=given.timeout_ms_max).contains(&timeout_ms) {
        return Err(ResponseError::InvalidTransactionTimeout);
    }
    let kept = match current {
        None if !given.has_memory_for_ids => return Err(ResponseError::CoordinatorNotAvailable),
        None => None,
        Some(current) => {
            let is_retry = expected.is_some() && expected == current.previous;
            if current.state.is_prepared() {
                return Err(ResponseError::ConcurrentTransactions);
            }
            // Unlike in Kafka, a fenced producer cannot abort the transaction of its successor.
            if !is_retry && expected.is_some_and(|expected| expected != current.producer) {
                return Err(ResponseError::ProducerFenced);
            }
            if current.state == State::Ongoing {
                let next = Some(fence(current, given.wall_ms));
                return Ok(Decision { next, result: Err(ResponseError::ConcurrentTransactions) });
            }
            let epoch = current.producer.epoch.saturating_add(i16::from(!is_retry));
            (epoch <= EPOCH_MAX).then_some(Producer { epoch, ..current.producer })
        }
    };
    let Some(producer) = kept.or(given.fresh_id.map(|id| Producer { id, epoch: 0 })) else {
        return unchanged(Outcome::NeedsProducerId);
    };
    granted(Transaction {
        producer,
        previous: expected,
        next_id: None,
        timeout_ms,
        state: State::Empty,
        partitions: Partitions::default(),
        updated_ms: given.wall_ms,
        started_ms: -1,
        is_v2: false,
    })
}

fn add(
    current: &Transaction,
    producer: Producer,
    partitions: &Partitions,
    is_v2: bool,
    given: Circumstances,
) -> Decided {
    check(current, producer)?;
    let added = Outcome::Missing(Partitions::default());
    let new = partitions.without(&current.partitions);
    let is_ongoing = current.state == State::Ongoing;
    if is_ongoing && new.is_empty() {
        return unchanged(added);
    }
    let mut next = Transaction {
        // The producer has evidently received its epoch.
        previous: None,
        state: State::Ongoing,
        updated_ms: given.wall_ms,
        started_ms: if is_ongoing { current.started_ms } else { given.wall_ms },
        is_v2,
        ..current.clone()
    };
    next.partitions.extend(new.iter());
    if next.partitions.stored_bytes() > PARTITIONS_BYTES_MAX {
        return Err(ResponseError::PolicyViolation);
    }
    if !given.has_memory_for_partitions {
        return Err(ResponseError::CoordinatorNotAvailable);
    }
    Ok(Decision { next: Some(next), result: Ok(added) })
}

fn end_v1(
    current: &Transaction,
    producer: Producer,
    is_commit: bool,
    given: Circumstances,
) -> Decided {
    check(current, producer)?;
    match (current.state, is_commit) {
        (State::Ongoing, _) => granted(Transaction {
            state: prepared(is_commit),
            updated_ms: given.wall_ms,
            is_v2: false,
            ..current.clone()
        }),
        (State::CompleteCommit, true) | (State::CompleteAbort, false) => {
            unchanged(Outcome::Granted(producer))
        }
        _ => Err(ResponseError::InvalidTxnState),
    }
}

fn end_v2(
    current: &Transaction,
    producer: Producer,
    is_commit: bool,
    given: Circumstances,
) -> Decided {
    if current.state.is_prepared() {
        return Err(ResponseError::ConcurrentTransactions);
    }
    // Kafka takes any request with the epoch before the current one for a retry, also that of a fenced predecessor.
    if current.previous == Some(producer) {
        return repeat_end(current, is_commit, given);
    }
    check(current, producer)?;
    if is_commit && current.state != State::Ongoing {
        return Err(ResponseError::InvalidTxnState);
    }
    let is_exhausted = producer.epoch == EPOCH_MAX;
    if is_exhausted && given.fresh_id.is_none() {
        return unchanged(Outcome::NeedsProducerId);
    }
    granted(Transaction {
        state: prepared(is_commit),
        next_id: given.fresh_id.filter(|_| is_exhausted),
        ..fence(current, given.wall_ms)
    })
}

/// An EndTxn of version 2 with the epoch of the transaction that has just completed.
fn repeat_end(current: &Transaction, is_commit: bool, given: Circumstances) -> Decided {
    if current.state == State::Empty {
        // It was InitProducerId that replaced the epoch, or the producer id.
        return Err(ResponseError::ProducerFenced);
    }
    if is_commit != (current.state == State::CompleteCommit) {
        return Err(ResponseError::InvalidTxnState);
    }
    if current.producer.epoch <= EPOCH_MAX {
        return unchanged(Outcome::Granted(current.producer));
    }
    // The coordinator aborted the transaction in the last epoch.
    let Some(id) = given.fresh_id else { return unchanged(Outcome::NeedsProducerId) };
    let producer = Producer { id, epoch: 0 };
    granted(Transaction { producer, updated_ms: given.wall_ms, ..current.clone() })
}

fn prepared(is_commit: bool) -> State {
    if is_commit { State::PrepareCommit } else { State::PrepareAbort }
}

/// Prepares an abort with a bumped epoch, whose markers fence the producer in every partition of the transaction.
pub(super) fn fence(current: &Transaction, wall_ms: i64) -> Transaction {
    let epoch = current.producer.epoch.saturating_add(1);
    Transaction {
        producer: Producer { epoch, ..current.producer },
        previous: Some(current.producer),
        state: State::PrepareAbort,
        updated_ms: wall_ms,
        started_ms: if current.state == State::Ongoing { current.started_ms } else { wall_ms },
        is_v2: true,
        ..current.clone()
    }
}

/// The state of a prepared transaction once all its markers are written.
pub(super) fn complete(current: &Transaction, wall_ms: i64) -> Transaction {
    let is_commit = current.state == State::PrepareCommit;
    Transaction {
        producer: current.next_id.map_or(current.producer, |id| Producer { id, epoch: 0 }),
        next_id: None,
        state: if is_commit { State::CompleteCommit } else { State::CompleteAbort },
        partitions: Partitions::default(),
        updated_ms: wall_ms,
        ..*current
    }
}
