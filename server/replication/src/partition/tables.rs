//! Producer state and open transactions, and the leader's decision whether a batch or marker may be proposed.
//!
//! Beside the committed state stands a tentative one, which includes what is proposed and not yet committed. It is valid for
//! this leader in this term only.
//!
//! Invariant: a transactional batch is admitted only while its transaction is open in its epoch, or with a valid guard.
//!
//! Not here: sequence and epoch rules (`producers.rs`), guards (`guards.rs`), positions and checkpoints (`machine.rs`).

use jangbu_base::platform::hash::FastMap;
use jangbu_engine::batch::{Header, Marker};
use jangbu_engine::{Offset, Term};

use super::guards::{Guard, Guards, Validity};
use crate::mutation::{self, Mutation};
use crate::producers::{
    MarkerTime, OpenTransactions, Producer, Producers, Refused, Seen, Verdict, is_sequenced,
};

/// The offset of what is only proposed.
const PROPOSED: Offset = Offset(-1);

/// What to do with a batch, given also what is in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Judgement {
    Append,
    Duplicate(Seen),
    InFlight,
    /// It must be sent again: batches before it may be about to come again, or its guard has expired.
    Retry,
}

/// A producer's state with everything that is proposed.
#[derive(Debug)]
struct Tentative {
    producer: Producer,
    is_open: bool,
    /// Its markers and other batches without a sequence that are in flight.
    unsequenced: u64,
}

/// The producers and transactions of one replica.
#[derive(Debug, Default)]
pub(super) struct Tables {
    pub(super) committed: Producers,
    pub(super) open: OpenTransactions,
    /// Producers with something in flight, in the term of `guards`.
    tentative: FastMap<i64, Tentative>,
    guards: Guards,
}

impl Tables {
    pub(super) fn new(committed: Producers, open: OpenTransactions) -> Self {
        Self { committed, open, ..Self::default() }
    }

    /// Drops what belongs to earlier terms. False if `term` itself is over.
    pub(super) fn enter(&mut self, term: Term) -> bool {
        if term > self.guards.term() {
            self.tentative.clear();
            self.guards = Guards::new(term);
        }
        term == self.guards.term()
    }

    /// A producer's state with what is in flight, and whether its transaction is open then.
    fn current(&self, producer_id: i64) -> (Option<&Producer>, bool) {
        match self.tentative.get(&producer_id) {
            Some(tentative) => (Some(&tentative.producer), tentative.is_open),
            None => (self.committed.get(producer_id), self.open.first_of(producer_id).is_some()),
        }
    }

    fn is_open_in(&self, producer_id: i64, epoch: i16) -> bool {
        let (known, is_open) = self.current(producer_id);
        is_open && known.is_some_and(|known| known.epoch() == epoch)
    }

    /// A producer's tentative state, started from the committed one if nothing is in flight.
    fn tentative(&mut self, producer_id: i64, epoch: i16) -> &mut Tentative {
        let Self { committed, open, tentative, .. } = self;
        tentative.entry(producer_id).or_insert_with(|| Tentative {
            producer: committed.get(producer_id).cloned().unwrap_or_else(|| Producer::new(epoch)),
            is_open: open.first_of(producer_id).is_some(),
            unsequenced: 0,
        })
    }

    /// The guard that a transactional batch needs; `None` if its transaction is open.
    pub(super) fn verification(&self, id: i64, epoch: i16) -> Result<Option<Guard>, Refused> {
        if mutation::is_on(Mutation::NoFencing) {
            return Ok(None);
        }
        if let (Some(known), _) = self.current(id) {
            known.check_epoch(id, epoch)?;
        }
        Ok((!self.is_open_in(id, epoch)).then(|| self.guards.take(id, epoch)))
    }

    /// Judges a batch with a producer id and, if it is to be appended, remembers it as in flight. `follows_lost` says whether it
    /// may have been sent right behind some that came to nothing.
    pub(super) fn judge(
        &mut self,
        batch: &Header,
        guard: Option<Guard>,
        follows_lost: impl Fn() -> bool,
    ) -> Result<Judgement, Refused> {
        if let Verdict::Duplicate(seen) = self.committed.check_duplicate(batch) {
            return Ok(Judgement::Duplicate(seen));
        }
        let (producer_id, epoch) = (batch.producer_id, batch.producer_epoch);
        let is_unfenced = batch.is_transactional() && mutation::is_on(Mutation::NoFencing);
        let (known, is_open) = self.current(producer_id);
        let known = known.filter(|known| !known.is_restored());
        let sequence = batch.base_sequence;
        let verdict = match known {
            Some(known) => known.check(batch),
            None if sequence > 0 && follows_lost() => return Ok(Judgement::Retry),
            None if sequence > 0 && guard.is_some_and(Guard::is_v2) => {
                Err(Refused::OutOfOrder { producer_id, sequence, last: -1 })
            }
            // Retention may have removed its earlier batches (as in Kafka's `ProducerAppendInfo`).
            None => Ok(Verdict::Append),
        };
        match verdict {
            Ok(Verdict::Duplicate(_)) => return Ok(Judgement::InFlight),
            Err(Refused::StaleEpoch { .. }) if is_unfenced => return Ok(Judgement::Append),
            Err(stale @ Refused::StaleEpoch { .. }) => return Err(stale),
            _ => {}
        }
        if batch.is_transactional() && !self.is_open_in(producer_id, epoch) && !is_unfenced {
            match guard.map(|guard| self.guards.check(guard, batch)) {
                Some(Validity::Valid) => {}
                Some(Validity::Expired) => return Ok(Judgement::Retry),
                // The batch that opened its transaction may be among the lost ones.
                None if follows_lost() => return Ok(Judgement::Retry),
                Some(Validity::Invalid) | None => return Err(Refused::Unverified { producer_id }),
            }
        }
        verdict?;
        if is_open && !batch.is_transactional() {
            return Err(Refused::InTransaction { producer_id });
        }
        let tentative = self.tentative(producer_id, epoch);
        tentative.producer.record(batch, PROPOSED);
        tentative.is_open = batch.is_transactional();
        tentative.unsequenced += u64::from(!is_sequenced(batch));
        Ok(Judgement::Append)
    }

    /// Judges a marker and, unless it is refused, remembers it as in flight.
    pub(super) fn judge_marker(
        &mut self,
        marker: &Marker,
        is_v2: bool,
        time: MarkerTime,
    ) -> Result<(), Refused> {
        if let (Some(known), is_open) = self.current(marker.producer_id) {
            known.check_marker(marker, is_v2, is_open)?;
        }
        self.guards.record(marker, is_v2);
        let tentative = self.tentative(marker.producer_id, marker.producer_epoch);
        tentative.producer.record_marker(marker, time, PROPOSED);
        tentative.is_open = false;
        tentative.unsequenced += 1;
        Ok(())
    }

    /// Applies a committed data batch with a producer id.
    pub(super) fn apply(&mut self, batch: &Header, base_offset: Offset) {
        self.committed.record(batch, base_offset);
        if batch.is_transactional() {
            self.open.record(batch, base_offset);
        }
        self.settle(batch.producer_id, !is_sequenced(batch));
    }

    /// Applies a committed marker, and returns the first offset of the transaction that it ends, if any.
    pub(super) fn apply_marker(
        &mut self,
        marker: &Marker,
        time: MarkerTime,
        offset: Offset,
    ) -> Option<Offset> {
        self.committed.record_marker(marker, time, offset);
        self.settle(marker.producer_id, true);
        self.open.close(marker.producer_id)
    }

    /// Drops a producer's tentative state if the batch just applied was its last one in flight.
    fn settle(&mut self, producer_id: i64, was_unsequenced: bool) {
        let Some(tentative) = self.tentative.get_mut(&producer_id) else { return };
        tentative.unsequenced = tentative.unsequenced.saturating_sub(u64::from(was_unsequenced));
        let is_level = |committed: &Producer| tentative.producer.is_level_with(committed);
        if tentative.unsequenced == 0 && self.committed.get(producer_id).is_some_and(is_level) {
            self.tentative.remove(&producer_id);
        }
    }

    /// Whether a marker, a batch without a sequence or the start of an open transaction lies at `offset` or after it.
    pub(super) fn has_transactional_since(&self, offset: Offset) -> bool {
        self.committed.has_unsequenced_since(offset) || self.open.has_begun_since(offset)
    }

    pub(super) fn has_in_flight(&self, producer_id: i64) -> bool {
        self.tentative.contains_key(&producer_id)
    }

    pub(super) fn forget_in_flight(&mut self) {
        self.tentative.clear();
    }

    /// See [`Producers::forget_silent`]. Spares producers with an open transaction or anything in flight.
    pub(super) fn forget_silent(&mut self, end: Offset, since_ms: i64) {
        let Self { committed, open, tentative, .. } = self;
        let is_active = |id: i64| tentative.contains_key(&id) || open.first_of(id).is_some();
        committed.forget_silent(end, since_ms, is_active);
    }

    /// See [`Producers::limit`]. Spares producers with an open transaction.
    pub(super) fn limit(&mut self, count_max: usize) {
        self.committed.limit(count_max, |id| self.open.first_of(id).is_some());
    }
}

#[cfg(test)]
mod tests;
