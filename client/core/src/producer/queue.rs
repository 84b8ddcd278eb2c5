//! The records of one partition on their way to the log. No I/O and no clock: the sender drives it.
//!
//! ```text
//!            seal              take               acknowledged
//!  open ───────────► ready ───────────► in flight ────────────► completed
//!                      ▲                    │ failed, may work later
//!                      └──── settle ◄───────┘  (waits until nothing of the partition is in flight)
//! ```
//!
//! Invariants:
//! - A batch keeps its sequence and bytes over all attempts, so that the broker recognises it.
//! - After a failure nothing of the partition is sent until all its responses are in; then the failed
//!   batches go first, in their order.
//! - Until an identity's first batch is acknowledged there is one in flight: Kafka takes any first
//!   sequence of a producer it does not know, so the second batch could get in before the first.
//! - If a batch is given up, the sequences behind it can never be accepted (KIP-360). The partition
//!   then takes a new identity, normally a higher epoch, and batches that may be in the log under the old one are given up too.
//! - A batch is split or given up for its size only if the refusal was its own, and not that of a request which it shared.
//! - A batch that is too large for the broker goes in parts, and nothing behind it before its last part is acknowledged.
//! - Whoever waits for a batch is told at its deadline, also while it is in flight. The batch stays there until
//!   its response says whether it has left a gap.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::ProducerConfig;
use super::outgoing::{Batch, Outcome, Taken, sequence_after};
use crate::Error;
use crate::batch::{Identity, Sealed};
use crate::cluster::BrokerId;
use crate::deadline::after;

/// What is queued for one partition.
#[derive(Debug)]
pub(super) struct Queue {
    pub(super) topic: Arc<str>,
    pub(super) partition: i32,
    pub(super) open: Option<Batch>,
    pub(super) ready: VecDeque<Batch>,
    pub(super) in_flight: Vec<Batch>,
    pub(super) failed: Vec<Batch>,
    pub(super) broker: Option<BrokerId>,
    identity: Option<Lease>,
    burned: u64,
    next_sequence: i32,
    /// The newest batch acknowledged under the present identity.
    acknowledged: Option<u64>,
    gap: Option<Gap>,
    pub(super) retry_at: Option<Instant>,
    failures: u32,
    /// What has held the queue up since the last response.
    pub(super) obstacle: Option<Error>,
    /// Batches are closed at this size, since larger ones were refused.
    pub(super) bytes_max: usize,
    /// Ids of batches that have their final result.
    pub(super) ended: Vec<u64>,
}

/// An identity, and a number that tells it from later ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Lease {
    pub(super) identity: Identity,
    pub(super) generation: u64,
}

/// A batch was given up, so the sequence has a gap.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Gap {
    /// The broker has refused the batch with this id, and so all after it. Earlier ones may be in the log.
    Refused(u64),
    /// It may be in the log, and so may those after it.
    InDoubt,
}

/// What became of a batch that was sent.
#[derive(Debug)]
pub(super) enum BatchResponse {
    /// It is in the log.
    Acknowledged(Option<i64>),
    /// It is not, but may be later. `in_doubt`: nobody knows whether it is in the log.
    TryAgain { error: Error, in_doubt: bool },
    /// The broker misses an earlier sequence.
    OutOfOrder(Error),
    /// It is not, and only smaller ones are taken.
    TooLarge(Error),
    /// It is not, and the refusal may be for the size of the request that it shared with others.
    RequestTooLarge(Error),
    /// It is not and never will be.
    Refused(Error),
}

impl BatchResponse {
    /// Names the broker in the error.
    pub(super) fn at(self, address: &str) -> Self {
        match self {
            Self::Acknowledged(_) => self,
            Self::TryAgain { error, in_doubt } => {
                Self::TryAgain { error: error.at(address), in_doubt }
            }
            Self::OutOfOrder(error) => Self::OutOfOrder(error.at(address)),
            Self::TooLarge(error) => Self::TooLarge(error.at(address)),
            Self::RequestTooLarge(error) => Self::RequestTooLarge(error.at(address)),
            Self::Refused(error) => Self::Refused(error.at(address)),
        }
    }
}

/// What bounds another attempt.
pub(super) struct Limits<'a> {
    pub(super) now: Instant,
    pub(super) delivery_timeout: Duration,
    /// The pause after so many failures in a row.
    pub(super) backoff: &'a dyn Fn(u32) -> Duration,
}

/// When a queue has something to send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Due {
    /// Not before something else happens.
    Never,
    /// At this time.
    At(Instant),
    /// Now, of about so many bytes.
    /// `generation` is the oldest identity it may be sent under.
    Now { bytes: usize, generation: u64 },
}

impl Queue {
    pub(super) fn new(topic: Arc<str>, partition: i32) -> Self {
        Self {
            topic,
            partition,
            open: None,
            ready: VecDeque::new(),
            in_flight: Vec::new(),
            failed: Vec::new(),
            broker: None,
            identity: None,
            burned: 0,
            next_sequence: 0,
            acknowledged: None,
            gap: None,
            retry_at: None,
            failures: 0,
            obstacle: None,
            bytes_max: usize::MAX,
            ended: Vec::new(),
        }
    }

    /// Whether responses must come in before anything else is sent.
    pub(super) fn is_blocked(&self) -> bool {
        let is_waiting = !self.failed.is_empty()
            || self.gap.is_some()
            || self.acknowledged.is_none()
            || self.in_flight.iter().any(Batch::is_split);
        is_waiting && !self.in_flight.is_empty()
    }

    /// Whether it holds records that are yet to be sent.
    pub(super) fn has_records(&self) -> bool {
        self.open.is_some() || !self.ready.is_empty() || !self.failed.is_empty()
    }

    /// Whether a closed batch can be sent behind those in flight.
    pub(super) fn has_next(&self) -> bool {
        !self.is_blocked() && self.ready.front().is_some_and(|batch| !batch.is_sealing())
    }

    /// The closed batch that is sent next.
    pub(super) fn waiting(&self) -> Option<&Batch> {
        self.failed.iter().min_by_key(|batch| batch.id).or(self.ready.front())
    }

    /// The oldest identity that may be used for what comes next.
    pub(super) fn generation(&self) -> u64 {
        if self.identity.is_some() { 0 } else { self.burned + 1 }
    }

    /// Takes up an identity if there is none. False if this one is used up.
    pub(super) fn adopt(&mut self, lease: Lease) -> bool {
        if self.identity.is_none() {
            if lease.generation <= self.burned {
                return false;
            }
            self.identity = Some(lease);
            self.next_sequence = 0;
            self.acknowledged = None;
        }
        true
    }

    /// Fails every batch that is not in flight.
    pub(super) fn discard(&mut self, error: &Error, outcome: &mut Outcome) {
        self.seal();
        let (failed, ready) = (std::mem::take(&mut self.failed), std::mem::take(&mut self.ready));
        for batch in failed.into_iter().chain(ready) {
            self.give_up(batch, error, outcome);
        }
    }

    /// Fails every waiting batch for a reason that retries do not resolve. One that may be in the log says so.
    pub(super) fn deny(&mut self, error: &Error, now: Instant, outcome: &mut Outcome) {
        self.seal();
        let (failed, ready) = (std::mem::take(&mut self.failed), std::mem::take(&mut self.ready));
        for mut batch in failed.into_iter().chain(ready) {
            batch.refused = None;
            let error = match batch.in_doubt || batch.is_split() {
                true => self.undelivered(&batch, true, now.duration_since(batch.created), error),
                false => error.clone(),
            };
            self.give_up(batch, &error, outcome);
        }
    }

    /// Gives up the identity. Only abandoned batches may be left; their responses are ignored.
    pub(super) fn restart(&mut self, outcome: &mut Outcome) {
        for batch in self.in_flight.drain(..) {
            batch.fail(&Error::Closed, outcome);
        }
        (self.identity, self.gap, self.retry_at, self.failures) = (None, None, None, 0);
    }

    /// Closes the open batch.
    pub(super) fn seal(&mut self) {
        self.ready.extend(self.open.take());
    }

    /// Takes what has been compressed for a batch, or gives it up.
    pub(super) fn sealed(&mut self, id: u64, result: Result<Sealed, Error>, outcome: &mut Outcome) {
        let found = self.ready.iter().position(|batch| batch.id == id);
        let Some(at) = found else { return };
        match result {
            Ok(sealed) => self.ready[at].sealed(sealed),
            Err(error) => {
                if let Some(batch) = self.ready.remove(at) {
                    self.give_up(batch, &error, outcome);
                }
            }
        }
    }

    /// Puts failed batches back in front, in their order. Nothing may be in flight.
    pub(super) fn settle(&mut self) {
        if self.failed.is_empty() {
            return;
        }
        assert!(self.in_flight.is_empty(), "batches are sent again after all responses are in");
        self.failed.sort_by_key(|batch| batch.id);
        for batch in self.failed.drain(..).rev() {
            self.ready.push_front(batch);
        }
    }

    /// Moves the first batch to those in flight.
    pub(super) fn take(&mut self, config: &ProducerConfig, outcome: &mut Outcome) -> Option<Taken> {
        let identity = self.identity?.identity;
        let mut batch = self.ready.pop_front()?;
        let sequence = batch.sequence.unwrap_or(self.next_sequence);
        let on_wire = if identity == Identity::NONE { -1 } else { sequence };
        match batch.stamp(identity, on_wire, config) {
            Ok(stamped) => {
                if batch.sequence.is_none() {
                    self.next_sequence = sequence_after(sequence, batch.count());
                    batch.sequence = Some(sequence);
                }
                batch.attempts += 1;
                let repeated = batch.attempts > 1;
                let taken = Taken { id: batch.id, batch: stamped, repeated };
                self.in_flight.push(batch);
                Some(taken)
            }
            Err(error) => {
                self.ended.push(batch.id);
                batch.fail(&error, outcome);
                None
            }
        }
    }

    /// Files the response to `batch`, which was in flight.
    pub(super) fn file(
        &mut self,
        mut batch: Batch,
        response: BatchResponse,
        limits: &Limits,
        outcome: &mut Outcome,
    ) {
        // Batches that have not been sent yet wait for the same reason.
        self.obstacle = match &response {
            BatchResponse::TryAgain { error, .. } => Some(error.clone()),
            _ => None,
        };
        match response {
            BatchResponse::TooLarge(error) if !batch.is_abandoned && !batch.is_alone() => {
                match batch.split(self.partition) {
                    Some(bytes) => {
                        self.bytes_max = self.bytes_max.min(bytes);
                        self.failed.push(batch);
                    }
                    None => self.give_up(batch, &error, outcome),
                }
            }
            BatchResponse::Acknowledged(base) if batch.is_split() => {
                self.failures = 0;
                self.go_on(batch, Ok(base), outcome);
            }
            BatchResponse::TooLarge(error) | BatchResponse::Refused(error) if batch.is_split() => {
                // What was sent behind it counts on its records.
                self.leave_gap(&batch);
                let error = self.rejected(&batch, error, limits);
                self.go_on(batch, Err(error), outcome);
            }
            BatchResponse::Acknowledged(base) => {
                self.failures = 0;
                self.acknowledged = self.acknowledged.max(Some(batch.id));
                self.ended.push(batch.id);
                batch.deliver(self.partition, base, outcome);
            }
            BatchResponse::TryAgain { error, in_doubt } => {
                batch.in_doubt |= in_doubt;
                self.try_again(batch, &error, limits, outcome);
            }
            BatchResponse::RequestTooLarge(error) => {
                batch.needs_own_request = true;
                self.try_again(batch, &error, limits, outcome);
            }
            BatchResponse::OutOfOrder(error) if self.misses_one_before(&batch) => {
                self.try_again(batch, &error, limits, outcome);
            }
            // The broker has forgotten this producer. A batch that is surely not in the log can be
            // sent under a new identity. One that may be there could be written twice, and one that
            // has been overtaken would come too late.
            BatchResponse::OutOfOrder(error)
                if !batch.in_doubt && self.acknowledged.is_none_or(|id| id < batch.id) =>
            {
                self.leave_gap(&batch);
                self.try_again(batch, &error, limits, outcome);
            }
            BatchResponse::OutOfOrder(error)
            | BatchResponse::TooLarge(error)
            | BatchResponse::Refused(error) => {
                let error = self.rejected(&batch, error, limits);
                self.give_up(batch, &error, outcome);
            }
        }
    }

    /// What the waiters are told of a final `error`: it rejects only the last attempt, and an earlier one may be in the log.
    fn rejected(&self, batch: &Batch, error: Error, limits: &Limits) -> Error {
        if !batch.in_doubt {
            return error;
        }
        Error::Undelivered {
            topic: self.topic.to_string(),
            partition: self.partition,
            after: limits.now.saturating_duration_since(batch.created),
            in_doubt: true,
            last: Arc::new(error),
        }
    }

    /// Notes what became of a part of `batch`, and sends the next one before anything else.
    fn go_on(&mut self, mut batch: Batch, base: Result<Option<i64>, Error>, outcome: &mut Outcome) {
        if !batch.go_on(base, outcome) {
            self.acknowledged = self.acknowledged.max(Some(batch.id));
            self.ended.push(batch.id);
            batch.deliver_parts(outcome);
        } else if batch.is_abandoned {
            self.give_up(batch, &Error::Closed, outcome);
        } else {
            self.failed.push(batch);
        }
    }

    /// Whether an earlier batch has yet to be accepted, so that `batch` could not be.
    pub(super) fn misses_one_before(&self, batch: &Batch) -> bool {
        let mut open = self.in_flight.iter().chain(&self.failed);
        self.gap.is_some() || open.any(|other| other.id < batch.id)
    }

    fn try_again(&mut self, batch: Batch, error: &Error, limits: &Limits, outcome: &mut Outcome) {
        let mut batch = batch;
        batch.refused = Some(Arc::new(error.clone()));
        if limits.now >= after(batch.created, limits.delivery_timeout) {
            let error = self.undelivered(&batch, batch.in_doubt, limits.delivery_timeout, error);
            self.give_up(batch, &error, outcome);
            return;
        }
        self.failures += 1;
        self.retry_at = Some(after(limits.now, (limits.backoff)(self.failures)));
        self.failed.push(batch);
    }

    fn give_up(&mut self, batch: Batch, error: &Error, outcome: &mut Outcome) {
        if batch.sequence.is_some() {
            self.leave_gap(&batch);
        }
        self.ended.push(batch.id);
        batch.fail(error, outcome);
    }

    /// Notes that the sequence of `batch` is missing. Batches without an identity have none.
    fn leave_gap(&mut self, batch: &Batch) {
        if self.identity.is_some_and(|lease| lease.identity != Identity::NONE) {
            self.gap = Some(match self.gap {
                _ if batch.in_doubt => Gap::InDoubt,
                Some(Gap::InDoubt) => Gap::InDoubt,
                Some(Gap::Refused(first)) => Gap::Refused(first.min(batch.id)),
                None => Gap::Refused(batch.id),
            });
        }
    }

    /// Gives up what has waited longer than allowed.
    pub(super) fn expire(&mut self, limits: &Limits, outcome: &mut Outcome) {
        let late = |batch: &Batch| limits.now >= after(batch.created, limits.delivery_timeout);
        if self.open.as_ref().is_some_and(late) {
            self.seal();
        }
        let mut expired: Vec<Batch> = self.failed.extract_if(.., |batch| late(batch)).collect();
        while let Some(batch) = self.ready.pop_front_if(|batch| late(batch)) {
            expired.push(batch);
        }
        for mut batch in expired {
            let why = self.cause(&mut batch, "a slot in a produce request", limits);
            let error = self.undelivered(&batch, batch.in_doubt, limits.delivery_timeout, &why);
            self.give_up(batch, &error, outcome);
        }
        let mut in_flight = std::mem::take(&mut self.in_flight);
        for batch in in_flight.iter_mut().filter(|batch| !batch.is_abandoned && late(batch)) {
            let why = self.cause(batch, "Produce", limits);
            let error = self.undelivered(batch, true, limits.delivery_timeout, &why);
            self.ended.push(batch.id);
            batch.abandon(&error, outcome);
        }
        self.in_flight = in_flight;
    }

    /// Why `batch` has expired while it waited for `what`. An obstacle is newer than the batch's last error, and replaces it
    /// unless it is only a late response.
    fn cause(&self, batch: &mut Batch, what: &'static str, limits: &Limits) -> Error {
        if !matches!(self.obstacle, None | Some(Error::Timeout { .. })) {
            batch.refused = None;
        }
        let timeout = || Error::Timeout { about: None, what, after: limits.delivery_timeout };
        self.obstacle.clone().unwrap_or_else(timeout)
    }

    fn undelivered(&self, batch: &Batch, in_doubt: bool, after: Duration, last: &Error) -> Error {
        Error::Undelivered {
            topic: self.topic.to_string(),
            partition: self.partition,
            after,
            // Some of its records may be there already.
            in_doubt: in_doubt || batch.is_split(),
            last: batch.refused.clone().unwrap_or_else(|| Arc::new(last.clone())),
        }
    }

    /// After a batch was given up and all responses are in: what follows starts again under a new
    /// identity, except what may already be in the log.
    pub(super) fn close_gap(&mut self, after: Duration, outcome: &mut Outcome) {
        let Some(gap) = self.gap.take() else { return };
        self.settle();
        let lost = Error::Invalid("another batch for this partition failed".into());
        for mut batch in std::mem::take(&mut self.ready) {
            let is_behind_refusal = matches!(gap, Gap::Refused(first) if first <= batch.id);
            if batch.in_doubt && !is_behind_refusal {
                let error = self.undelivered(&batch, true, after, &lost);
                self.ended.push(batch.id);
                batch.fail(&error, outcome);
            } else {
                batch.sequence = None;
                batch.in_doubt = false;
                self.ready.push_back(batch);
            }
        }
        self.burned = self.identity.take().map_or(self.burned, |lease| lease.generation);
    }
}

#[cfg(test)]
mod tests;
