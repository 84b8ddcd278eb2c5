//! The epochs and sequences of one producer: all that decides whether a batch or marker may come next.
//!
//! Invariants:
//! - The batches are consecutive in sequence, at most [`BATCHES_MAX`].
//! - Sequences count from 0 to `i32::MAX` and then start at 0 again. They continue across a marker and restart with a new epoch.

use std::ops::Range;

use jangbu_engine::batch::{Header, Marker};

use super::Refused;

/// Batches remembered per producer, which is also what clients may have in flight.
pub(super) const BATCHES_MAX: usize = 5;

/// The first and the last sequence of a batch.
pub(super) type Span = (i32, i32);

/// Whether a producer's batch has a sequence. Markers and the offsets that a group coordinator writes for it have none.
pub(super) fn is_sequenced(batch: &Header) -> bool {
    batch.base_sequence >= 0 || !batch.is_transactional()
}

/// The sequence of the last record of a batch that starts at `first`, wrapping as Kafka does.
pub(super) fn sequence_after(first: i32, steps: i32) -> i32 {
    let sum = i64::from(first) + i64::from(steps);
    let wrapped = sum % (i64::from(i32::MAX) + 1);
    i32::try_from(wrapped).expect("a value modulo 2^31 fits")
}

pub(super) fn span_of(batch: &Header) -> Span {
    (batch.base_sequence, sequence_after(batch.base_sequence, batch.last_offset_delta))
}

/// Puts `newest` into the last slot, and drops the first.
pub(super) fn shift_in<T: Copy>(slots: &mut [T; BATCHES_MAX], newest: T) {
    slots.copy_within(1.., 0);
    slots[BATCHES_MAX - 1] = newest;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sequences {
    pub(crate) epoch: i16,
    /// Its batches are from a backup. It may have moved on since, so they only tell duplicates.
    pub(crate) is_restored: bool,
    /// Of its newest marker.
    pub(super) coordinator_epoch: Option<i32>,
    /// The last `count` are in use, the newest last.
    pub(super) spans: [Span; BATCHES_MAX],
    count: u8,
}

impl Sequences {
    pub(super) fn new(epoch: i16) -> Self {
        let spans = [(0, 0); BATCHES_MAX];
        Self { epoch, is_restored: false, coordinator_epoch: None, spans, count: 0 }
    }

    /// The slots that are in use, oldest first.
    pub(super) fn slots(&self) -> Range<usize> {
        BATCHES_MAX - usize::from(self.count)..BATCHES_MAX
    }

    pub(super) fn last(&self) -> Option<i32> {
        (self.count > 0).then_some(self.spans[BATCHES_MAX - 1].1)
    }

    /// Refuses an epoch that has been fenced.
    pub(crate) fn check_epoch(&self, producer_id: i64, epoch: i16) -> Result<(), Refused> {
        if epoch < self.epoch {
            return Err(Refused::StaleEpoch { producer_id, epoch, current: self.epoch });
        }
        Ok(())
    }

    /// Judges a batch: `None` if it is the next one, or else the slot of the batch that it repeats.
    pub(crate) fn check(&self, batch: &Header) -> Result<Option<usize>, Refused> {
        let (producer_id, sequence) = (batch.producer_id, batch.base_sequence);
        self.check_epoch(producer_id, batch.producer_epoch)?;
        if !is_sequenced(batch) {
            return Ok(None);
        }
        let last = self.last();
        let out_of_order = Refused::OutOfOrder { producer_id, sequence, last: last.unwrap_or(-1) };
        if batch.producer_epoch > self.epoch {
            return if sequence == 0 { Ok(None) } else { Err(out_of_order) };
        }
        let span = span_of(batch);
        let repeated = self.slots().find(|slot| self.spans[*slot] == span);
        let is_next = sequence == last.map_or(0, |last| sequence_after(last, 1));
        if repeated.is_some() || is_next { Ok(repeated) } else { Err(out_of_order) }
    }

    /// Judges a marker. `is_open` says whether the producer has an open transaction.
    pub(crate) fn check_marker(
        &self,
        marker: &Marker,
        is_v2: bool,
        is_open: bool,
    ) -> Result<(), Refused> {
        let (producer_id, epoch) = (marker.producer_id, marker.producer_epoch);
        self.check_epoch(producer_id, epoch)?;
        // A V2 marker has the epoch of the next transaction, which a resent one must not end (KAFKA-19999). The last epoch
        // cannot be bumped.
        if is_v2 && is_open && epoch == self.epoch && epoch != i16::MAX {
            return Err(Refused::StaleEpoch { producer_id, epoch, current: self.epoch });
        }
        match self.coordinator_epoch {
            Some(current) if marker.coordinator_epoch < current => {
                let epoch = marker.coordinator_epoch;
                Err(Refused::StaleCoordinator { producer_id, epoch, current })
            }
            _ => Ok(()),
        }
    }

    /// Prepares for a batch or marker of `epoch`.
    pub(super) fn enter(&mut self, epoch: i16) {
        if epoch != self.epoch || self.is_restored {
            self.clear();
        }
        (self.epoch, self.is_restored) = (epoch, false);
    }

    pub(super) fn clear(&mut self) {
        self.count = 0;
    }

    pub(super) fn push(&mut self, span: Span) {
        shift_in(&mut self.spans, span);
        self.count += u8::from(usize::from(self.count) < BATCHES_MAX);
    }

    /// Whether `other` has recorded the same last batch.
    pub(super) fn is_level_with(&self, other: &Self) -> bool {
        (self.epoch, self.is_restored, self.last())
            == (other.epoch, other.is_restored, other.last())
    }
}
