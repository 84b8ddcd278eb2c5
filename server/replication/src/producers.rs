//! Idempotent and transactional producers of one partition (KIP-98): which batch comes next, which was seen before.
//!
//! It has no clock. Its committed part is the same on every replica, but for expired producers, which each forgets by itself.
//! A lack of memory moves producers to the disk, and neither forgets nor refuses any.
//!
//! Invariant: recording a batch or marker again changes nothing, whatever was recorded since.
//!
//! Not here: the rules (`sequences.rs`), one producer (`entry.rs`), their layout (`table.rs`), their bound (`budget.rs`).

mod budget;
pub(crate) mod checkpoint;
mod entry;
mod marker_time;
mod open;
mod pages;
mod scratch;
mod sequences;
mod table;

use std::sync::Arc;

use jangbu_engine::Offset;
use jangbu_engine::batch::{Header, Marker};

pub use budget::MemoryBudget;
pub(crate) use entry::Entry;
use entry::Producer;
pub(crate) use marker_time::MarkerTime;
pub(crate) use open::OpenTransaction;
pub use open::OpenTransactions;
use table::Table;

/// Where a batch is that was sent before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seen {
    /// Offset of its first record.
    pub offset: Offset,
    /// Its largest timestamp.
    pub timestamp: i64,
}

/// Why a batch is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// A batch before it is missing, or it is older than what is remembered.
    #[error(
        "producer {producer_id} sent out-of-order sequence {sequence}; the last sequence was {last}"
    )]
    OutOfOrder { producer_id: i64, sequence: i32, last: i32 },
    /// A newer instance of the producer has taken over.
    #[error("producer {producer_id} sent stale epoch {epoch}; the current epoch is {current}")]
    StaleEpoch { producer_id: i64, epoch: i16, current: i16 },
    /// The batch would open a transaction that its coordinator has not confirmed, or that has ended since.
    #[error("producer {producer_id} has no ongoing transaction on this partition")]
    Unverified { producer_id: i64 },
    /// A non-transactional batch of a producer whose transaction is open.
    #[error("producer {producer_id} sent a non-transactional batch during a transaction")]
    InTransaction { producer_id: i64 },
    /// The marker comes from a coordinator that has been replaced.
    #[error(
        "marker of producer {producer_id} has stale coordinator epoch {epoch}; the current one is {current}"
    )]
    StaleCoordinator { producer_id: i64, epoch: i32, current: i32 },
}

/// A producer as operators are told of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Described {
    pub id: i64,
    pub epoch: i16,
    /// -1 when none is remembered.
    pub last_sequence: i32,
    /// The largest timestamp of its newest batch.
    pub last_timestamp: i64,
    /// Of its newest marker; -1 without one.
    pub coordinator_epoch: i32,
    /// The first offset of its open transaction.
    pub transaction_start: Option<Offset>,
}

/// The producers of one partition.
#[derive(Debug, Clone, Default)]
pub struct Producers {
    table: Table,
    /// What is remembered below this offset was recorded before the last [`Producers::mark`].
    marked: Offset,
}

/// Compares what is committed.
#[cfg(test)]
impl PartialEq for Producers {
    fn eq(&self, other: &Self) -> bool {
        let stored = |of: &Self| -> std::collections::BTreeMap<_, _> {
            of.table.iter().map(|(id, it)| (id, checkpoint::encode_producer(id, &it))).collect()
        };
        stored(self) == stored(other)
    }
}

impl Producers {
    pub(crate) fn new(budget: Arc<MemoryBudget>) -> Self {
        Self { table: Table::new(budget), marked: Offset(0) }
    }

    pub(crate) fn budget(&self) -> Arc<MemoryBudget> {
        self.table.budget()
    }

    /// A copy of a producer's committed state.
    pub(crate) fn get(&self, producer_id: i64) -> Option<Producer> {
        self.entry(producer_id).committed
    }

    /// A copy of all that is known of a producer.
    pub(crate) fn entry(&self, producer_id: i64) -> Entry {
        self.table.get(producer_id)
    }

    /// See [`Table::update`].
    pub(crate) fn update<T>(&mut self, id: i64, change: impl FnOnce(&mut Entry) -> T) -> T {
        self.table.update(id, change)
    }

    /// An estimate of what they take in a checkpoint.
    pub(crate) fn checkpoint_bytes(&self) -> usize {
        self.table.encoded_bytes()
    }

    /// See [`Table::spill_silent`].
    pub(crate) fn spill_silent(&mut self, end: Offset) {
        self.table.spill_silent(end);
    }

    /// Where exactly this batch is, if it is committed and remembered.
    pub(crate) fn duplicate(&self, batch: &Header) -> Option<Seen> {
        self.get(batch.producer_id)?.duplicate(batch)
    }

    /// Whether something of a producer is in flight, or its newest remembered batch lies at `offset` or behind it.
    pub(crate) fn has_taken_since(&self, producer_id: i64, offset: Offset) -> bool {
        let entry = self.entry(producer_id);
        entry.has_in_flight() || entry.committed.and_then(|it| it.last_sequenced()) >= Some(offset)
    }

    /// The last offset of each producer's newest batch, ascending.
    pub(crate) fn last_offsets(&self) -> Vec<Offset> {
        let newest = self.table.iter().filter_map(|(_, producer)| producer.newest());
        let last_offsets = newest.map(|((first, last), place)| {
            // Sequences wrap behind `i32::MAX`.
            let steps = (i64::from(last) - i64::from(first)).rem_euclid(i64::from(i32::MAX) + 1);
            Offset(place.offset.0 + steps)
        });
        let mut offsets: Vec<_> = last_offsets.collect();
        offsets.sort_unstable();
        offsets
    }

    pub(crate) fn forget_in_flight(&mut self) {
        self.table.forget_in_flight();
    }

    /// Returns an offset below which every remembered batch was recorded before the previous call.
    pub(crate) fn mark(&mut self) -> Offset {
        let last = self.table.last_offset();
        let end = last.map_or(Offset(0), |last| Offset(last.0.saturating_add(1)));
        std::mem::replace(&mut self.marked, end)
    }

    /// Forgets the producers whose last batch lies before `end` and has no timestamp of `since_ms` or later, but for those
    /// with something in flight and those that `is_kept` names. What they send next may start anywhere.
    pub(crate) fn forget_silent(
        &mut self,
        end: Offset,
        since_ms: i64,
        is_kept: impl Fn(i64) -> bool,
    ) {
        self.table.retain(Some(since_ms), |id, producer, has_in_flight| {
            has_in_flight
                || producer.last_timestamp >= since_ms
                || producer.last_offset().is_none_or(|last| last >= end)
                || is_kept(id)
        });
    }

    /// Ends a restored log at `end`. Transactional producers are forgotten, because a restore has ended their transactions.
    pub(crate) fn restore(&mut self, end: Offset) {
        self.table.retain(None, |_, producer, _| {
            if producer.last_offset() >= Some(end) {
                return true;
            }
            producer.sequences.is_restored = true;
            producer.unsequenced.is_none()
        });
    }

    /// Beyond `count_max` producers, forgets the half that has been silent longest.
    pub(crate) fn limit(&mut self, count_max: usize, is_kept: impl Fn(i64) -> bool) {
        if self.table.count() <= count_max {
            return;
        }
        let mut offsets: Vec<_> = self.table.iter().map(|(_, it)| it.last_offset()).collect();
        offsets.sort_unstable();
        let median = offsets.get(offsets.len() / 2).copied().flatten().unwrap_or_default();
        self.forget_silent(median, i64::MAX, is_kept);
    }

    /// Forgets the batches from `end` on. A producer with no remembered batch left becomes unknown: it cannot have an older one
    /// in flight, unless that was of an earlier epoch.
    pub fn truncate(&mut self, end: Offset) {
        self.marked = self.marked.min(end);
        self.table.retain(None, |_, producer, _| producer.truncate(end));
    }

    /// Whether a marker or another batch without a sequence is remembered at `offset` or after it.
    pub(crate) fn has_unsequenced_since(&self, offset: Offset) -> bool {
        self.table.iter().any(|(_, producer)| producer.unsequenced >= Some(offset))
    }

    /// What each producer has written, by its id. Every open transaction is listed, so that an operator can abort it.
    pub fn described(&self, open: &OpenTransactions) -> Vec<Described> {
        let describe = |id: i64, producer: &Producer| Described {
            id,
            epoch: producer.sequences.epoch,
            last_sequence: producer.sequences.last().unwrap_or(-1),
            last_timestamp: producer.last_timestamp,
            coordinator_epoch: producer.sequences.coordinator_epoch.unwrap_or(-1),
            transaction_start: open.first_of(id),
        };
        let mut described: Vec<_> = self.table.iter().map(|(id, it)| describe(id, &it)).collect();
        for unknown in open.iter().filter(|open| self.get(open.producer_id).is_none()) {
            let mut producer = Producer::new(unknown.epoch);
            producer.last_timestamp = unknown.timestamp;
            described.push(describe(unknown.producer_id, &producer));
        }
        described.sort_unstable_by_key(|producer| producer.id);
        described
    }

    /// Remembers a committed batch, which is then no longer in flight. One that is not behind what is remembered of its producer
    /// was recorded before: this state may be newer than the place in the log from which it is applied again.
    pub fn record(&mut self, batch: &Header, base_offset: Offset) {
        self.update(batch.producer_id, |entry| entry.record(batch, base_offset));
    }

    /// The same for a committed marker.
    pub(crate) fn record_marker(&mut self, marker: &Marker, time: MarkerTime, offset: Offset) {
        self.update(marker.producer_id, |entry| entry.record_marker(marker, time, offset));
    }
}

#[cfg(test)]
mod fuzz;

#[cfg(test)]
mod tests;
