//! Producer state and open transactions, and the leader's decision whether a batch or marker may be proposed.
//!
//! Beside a producer's committed state stands a tentative one, which includes what is proposed and not yet committed. It is valid
//! for this leader in this term only.
//!
//! Invariant: a transactional batch is admitted only while its transaction is open in its epoch, or with a valid guard.
//!
//! Not here: sequence and epoch rules (`producers/`), guards (`guards.rs`), positions and checkpoints (`machine.rs`).

use std::sync::Arc;

use jangbu_engine::batch::{Header, Marker};
use jangbu_engine::{Offset, Term};

use super::guards::{Guard, Guards, Validity};
use crate::mutation::{self, Mutation};
use crate::producers::{
    Entry, MarkerTime, MemoryBudget, OpenTransactions, Producers, Refused, Seen,
};

/// What to do with a batch, given also what is in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Judgement {
    Append,
    Duplicate(Seen),
    InFlight,
    /// It must be sent again: batches before it may be about to come again, or its guard has expired.
    Retry,
}

/// The producers and transactions of one replica.
#[derive(Debug, Default)]
pub(super) struct Tables {
    /// What they have in flight is of the term of `guards`.
    pub(super) producers: Producers,
    pub(super) open: OpenTransactions,
    guards: Guards,
}

/// Whether a producer's transaction is open after what is in flight.
fn is_open(entry: &Entry, producer_id: i64, open: &OpenTransactions) -> bool {
    entry.will_be_open().unwrap_or_else(|| open.first_of(producer_id).is_some())
}

fn is_in_epoch(entry: &Entry, epoch: i16) -> bool {
    entry.current().is_some_and(|known| known.epoch == epoch)
}

/// Judges a batch that is not committed and, if it is to be appended, remembers it as in flight.
fn admit(
    entry: &mut Entry,
    is_open: bool,
    batch: &Header,
    guard: Option<Guard>,
    guards: &Guards,
    follows_lost: impl Fn() -> bool,
) -> Result<Judgement, Refused> {
    let (producer_id, sequence) = (batch.producer_id, batch.base_sequence);
    let is_unfenced = batch.is_transactional() && mutation::is_on(Mutation::NoFencing);
    let repeated = match entry.current().filter(|known| !known.is_restored) {
        Some(known) => known.check(batch),
        None if sequence > 0 && follows_lost() => return Ok(Judgement::Retry),
        None if sequence > 0 && guard.is_some_and(Guard::is_v2) => {
            Err(Refused::OutOfOrder { producer_id, sequence, last: -1 })
        }
        // Retention may have removed its earlier batches (as in Kafka's `ProducerAppendInfo`).
        None => Ok(None),
    };
    match repeated {
        Ok(Some(_)) => return Ok(Judgement::InFlight),
        Err(Refused::StaleEpoch { .. }) if is_unfenced => return Ok(Judgement::Append),
        Err(stale @ Refused::StaleEpoch { .. }) => return Err(stale),
        _ => {}
    }
    let continues = is_open && is_in_epoch(entry, batch.producer_epoch);
    if batch.is_transactional() && !continues && !is_unfenced {
        match guard.map(|guard| guards.check(guard, batch)) {
            Some(Validity::Valid) => {}
            Some(Validity::Expired) => return Ok(Judgement::Retry),
            // The batch that opened its transaction may be among the lost ones.
            None if follows_lost() => return Ok(Judgement::Retry),
            Some(Validity::Invalid) | None => return Err(Refused::Unverified { producer_id }),
        }
    }
    repeated?;
    if is_open && !batch.is_transactional() {
        return Err(Refused::InTransaction { producer_id });
    }
    entry.propose(batch);
    Ok(Judgement::Append)
}

impl Tables {
    pub(super) fn new(budget: Arc<MemoryBudget>) -> Self {
        Self { producers: Producers::new(budget), ..Self::default() }
    }

    /// Starts again from a checkpoint.
    pub(super) fn replace(&mut self, producers: Producers, open: OpenTransactions) {
        (self.producers, self.open, self.guards) = (producers, open, Guards::default());
    }

    /// Drops what belongs to earlier terms. False if `term` itself is over.
    pub(super) fn enter(&mut self, term: Term) -> bool {
        if term > self.guards.term() {
            self.forget_in_flight();
            self.guards = Guards::new(term);
        }
        term == self.guards.term()
    }

    /// The guard that a transactional batch needs; `None` if its transaction is open.
    pub(super) fn verification(&self, id: i64, epoch: i16) -> Result<Option<Guard>, Refused> {
        if mutation::is_on(Mutation::NoFencing) {
            return Ok(None);
        }
        let entry = self.producers.entry(id);
        if let Some(known) = entry.current() {
            known.check_epoch(id, epoch)?;
        }
        let continues = is_open(&entry, id, &self.open) && is_in_epoch(&entry, epoch);
        Ok((!continues).then(|| self.guards.take(id, epoch)))
    }

    /// Judges a batch with a producer id and, if it is to be appended, remembers it as in flight. `follows_lost` says whether it
    /// may have been sent right behind some that came to nothing.
    pub(super) fn judge(
        &mut self,
        batch: &Header,
        guard: Option<Guard>,
        follows_lost: impl Fn() -> bool,
    ) -> Result<Judgement, Refused> {
        let Self { producers, open, guards } = self;
        let producer_id = batch.producer_id;
        producers.update(producer_id, |entry| {
            if let Some(seen) = entry.committed.as_ref().and_then(|it| it.duplicate(batch)) {
                return Ok(Judgement::Duplicate(seen));
            }
            let is_open = is_open(entry, producer_id, open);
            admit(entry, is_open, batch, guard, guards, follows_lost)
        })
    }

    /// Judges a marker and, unless it is refused, remembers it as in flight.
    pub(super) fn judge_marker(&mut self, marker: &Marker, is_v2: bool) -> Result<(), Refused> {
        let entry = self.producers.entry(marker.producer_id);
        if let Some(known) = entry.current() {
            known.check_marker(marker, is_v2, is_open(&entry, marker.producer_id, &self.open))?;
        }
        self.guards.record(marker, is_v2);
        self.producers.update(marker.producer_id, |entry| entry.propose_marker(marker));
        Ok(())
    }

    /// Applies a committed data batch with a producer id.
    pub(super) fn apply(&mut self, batch: &Header, base_offset: Offset) {
        self.producers.record(batch, base_offset);
        if batch.is_transactional() {
            self.open.record(batch, base_offset);
        }
    }

    /// Applies a committed marker, and returns the first offset of the transaction that it ends, if any.
    pub(super) fn apply_marker(
        &mut self,
        marker: &Marker,
        time: MarkerTime,
        offset: Offset,
    ) -> Option<Offset> {
        self.producers.record_marker(marker, time, offset);
        self.open.close(marker.producer_id)
    }

    /// Whether a marker, a batch without a sequence or the start of an open transaction lies at `offset` or after it.
    pub(super) fn has_transactional_since(&self, offset: Offset) -> bool {
        self.producers.has_unsequenced_since(offset) || self.open.has_begun_since(offset)
    }

    pub(super) fn forget_in_flight(&mut self) {
        self.producers.forget_in_flight();
    }

    /// Forgets the producers that have written nothing since this was called last, unless their newest batch has a timestamp of
    /// `since_ms` or later.
    pub(super) fn expire(&mut self, since_ms: i64) {
        let end = self.producers.mark();
        self.forget_silent(end, since_ms);
        self.producers.spill_silent(end);
    }

    /// See [`Producers::forget_silent`]. Spares producers with an open transaction.
    pub(super) fn forget_silent(&mut self, end: Offset, since_ms: i64) {
        self.producers.forget_silent(end, since_ms, |id| self.open.first_of(id).is_some());
    }

    /// See [`Producers::limit`]. Spares producers with an open transaction.
    pub(super) fn limit(&mut self, count_max: usize) {
        self.producers.limit(count_max, |id| self.open.first_of(id).is_some());
    }
}

#[cfg(test)]
mod tests;
