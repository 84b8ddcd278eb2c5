//! Idempotent and transactional producers of one partition (KIP-98): which batch comes next, which was seen before.
//!
//! Pure state, built from committed batches and so the same on every replica, but for silent producers, which each forgets by
//! itself; no clock, no I/O.
//!
//! Invariants:
//! - A producer's batches are consecutive in sequence, the newest last, at most [`BATCHES_MAX`].
//! - Recording a batch or marker again changes nothing, whatever was recorded since.
//! - Sequences count from 0 to `i32::MAX` and then start at 0 again. They continue across a marker and restart with a new epoch.

mod marker_time;
mod open;

use std::collections::VecDeque;

use jangbu_engine::Offset;
use jangbu_engine::batch::{Header, Marker};

use jangbu_base::platform::hash::FastMap;
use jangbu_base::protocol::proto::partition as proto;
pub(crate) use marker_time::MarkerTime;
pub(crate) use open::OpenTransaction;
pub use open::OpenTransactions;

/// Batches remembered per producer, which is also what clients may have in flight.
const BATCHES_MAX: usize = 5;

/// Where a batch is that was sent before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seen {
    /// Offset of its first record.
    pub offset: Offset,
    /// Its largest timestamp.
    pub timestamp: i64,
}

/// What to do with a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// It is the next one.
    Append,
    /// It was appended before.
    Duplicate(Seen),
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

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Batch {
    first_sequence: i32,
    last_sequence: i32,
    base_offset: Offset,
    timestamp: i64,
}

impl Batch {
    /// Of its last record; sequences wrap behind `i32::MAX`.
    fn last_offset(&self) -> Offset {
        let steps = i64::from(self.last_sequence) - i64::from(self.first_sequence);
        Offset(self.base_offset.0 + steps.rem_euclid(i64::from(i32::MAX) + 1))
    }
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

/// One producer's recent batches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Producer {
    epoch: i16,
    batches: VecDeque<Batch>,
    last_timestamp: i64,
    /// The offset of its newest batch without a sequence; see [`is_sequenced`].
    unsequenced: Option<Offset>,
    /// Of its newest marker.
    coordinator_epoch: Option<i32>,
    /// Of its newest marker from a coordinator, if that is of the current epoch.
    marker_timestamp: Option<i64>,
    /// Its batches are from a backup. It may have moved on since, so they only tell duplicates.
    is_restored: bool,
}

/// Whether a producer's batch has a sequence. Markers and the offsets that a group coordinator writes for it have none.
pub(crate) fn is_sequenced(batch: &Header) -> bool {
    batch.base_sequence >= 0 || !batch.is_transactional()
}

/// The sequence of the last record of a batch that starts at `first`, wrapping as Kafka does.
fn sequence_after(first: i32, steps: i32) -> i32 {
    let sum = i64::from(first) + i64::from(steps);
    let wrapped = sum % (i64::from(i32::MAX) + 1);
    i32::try_from(wrapped).expect("a value modulo 2^31 fits")
}

impl Producer {
    pub fn new(epoch: i16) -> Self {
        Self {
            epoch,
            batches: VecDeque::with_capacity(BATCHES_MAX),
            last_timestamp: -1,
            unsequenced: None,
            coordinator_epoch: None,
            marker_timestamp: None,
            is_restored: false,
        }
    }

    pub(crate) fn is_restored(&self) -> bool {
        self.is_restored
    }

    pub fn epoch(&self) -> i16 {
        self.epoch
    }

    /// Refuses an epoch that has been fenced.
    pub fn check_epoch(&self, producer_id: i64, epoch: i16) -> Result<(), Refused> {
        if epoch < self.epoch {
            return Err(Refused::StaleEpoch { producer_id, epoch, current: self.epoch });
        }
        Ok(())
    }

    /// Judges a batch of this producer.
    pub fn check(&self, batch: &Header) -> Result<Verdict, Refused> {
        let (producer_id, sequence) = (batch.producer_id, batch.base_sequence);
        self.check_epoch(producer_id, batch.producer_epoch)?;
        if !is_sequenced(batch) {
            return Ok(Verdict::Append);
        }
        let last = self.batches.back().map(|b| b.last_sequence);
        let out_of_order = Refused::OutOfOrder { producer_id, sequence, last: last.unwrap_or(-1) };
        if batch.producer_epoch > self.epoch {
            return if sequence == 0 { Ok(Verdict::Append) } else { Err(out_of_order) };
        }
        let last_sequence = sequence_after(sequence, batch.last_offset_delta);
        // A client can start its sequences again for a topic that was gone.
        let has_its_time = |b: &&Batch| {
            !self.is_restored || batch.is_log_append_time() || b.timestamp == batch.max_timestamp
        };
        let seen = self
            .batches
            .iter()
            .find(|b| b.first_sequence == sequence && b.last_sequence == last_sequence)
            .filter(has_its_time);
        match (seen, last) {
            (Some(seen), _) => {
                Ok(Verdict::Duplicate(Seen { offset: seen.base_offset, timestamp: seen.timestamp }))
            }
            (None, Some(last)) if sequence_after(last, 1) != sequence => Err(out_of_order),
            (None, None) if sequence != 0 => Err(out_of_order),
            (None, _) => Ok(Verdict::Append),
        }
    }

    /// Judges a marker of this producer. `is_open` says whether it has an open transaction.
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

    /// Whether `marker` repeats a coordinator's decision that is recorded, or precedes one. An operator's marker never does.
    pub(crate) fn has_marker(&self, marker: &Marker, time: MarkerTime) -> bool {
        let MarkerTime::Decided(decided_ms) = time else { return false };
        self.epoch == marker.producer_epoch
            && self.coordinator_epoch == Some(marker.coordinator_epoch)
            && self.marker_timestamp >= Some(decided_ms)
    }

    /// The base offset of its newest batch that has a sequence.
    fn last_sequenced(&self) -> Option<Offset> {
        self.batches.back().map(|batch| batch.base_offset)
    }

    /// The base offset of its newest batch or marker.
    fn last_offset(&self) -> Option<Offset> {
        self.last_sequenced().max(self.unsequenced)
    }

    fn enter_epoch(&mut self, epoch: i16) {
        if epoch != self.epoch {
            self.batches.clear();
            self.marker_timestamp = None;
            self.epoch = epoch;
        }
    }

    /// Remembers an appended marker.
    pub(crate) fn record_marker(&mut self, marker: &Marker, time: MarkerTime, offset: Offset) {
        self.enter_epoch(marker.producer_epoch);
        if std::mem::take(&mut self.is_restored) {
            self.batches.clear();
        }
        self.unsequenced = Some(offset);
        self.coordinator_epoch = Some(marker.coordinator_epoch);
        if let MarkerTime::Decided(decided_ms) = time {
            self.marker_timestamp = Some(decided_ms);
        }
        self.last_timestamp = time.ms();
    }

    /// Remembers an appended batch.
    pub fn record(&mut self, batch: &Header, base_offset: Offset) {
        self.enter_epoch(batch.producer_epoch);
        if std::mem::take(&mut self.is_restored) {
            self.batches.clear();
        }
        self.last_timestamp = batch.max_timestamp;
        if !is_sequenced(batch) {
            self.unsequenced = Some(base_offset);
            return;
        }
        if self.batches.len() == BATCHES_MAX {
            self.batches.pop_front();
        }
        self.batches.push_back(Batch {
            first_sequence: batch.base_sequence,
            last_sequence: sequence_after(batch.base_sequence, batch.last_offset_delta),
            base_offset,
            timestamp: batch.max_timestamp,
        });
        assert!(self.batches.len() <= BATCHES_MAX, "a producer's remembered batches are bounded");
    }

    /// Whether `other` has recorded the same last batch.
    pub(crate) fn is_level_with(&self, other: &Self) -> bool {
        let last = |p: &Self| p.batches.back().map(|b| b.last_sequence);
        (self.epoch, self.is_restored, last(self)) == (other.epoch, other.is_restored, last(other))
    }
}

/// The producers of one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Producers {
    by_id: FastMap<i64, Producer>,
}

impl Producers {
    pub fn get(&self, producer_id: i64) -> Option<&Producer> {
        self.by_id.get(&producer_id)
    }

    /// Whether exactly this batch is remembered.
    pub(crate) fn check_duplicate(&self, batch: &Header) -> Verdict {
        match self.get(batch.producer_id).map(|producer| producer.check(batch)) {
            Some(Ok(Verdict::Duplicate(seen))) => Verdict::Duplicate(seen),
            _ => Verdict::Append,
        }
    }

    /// Whether the newest batch that is remembered of a producer lies at `offset` or behind it.
    pub(crate) fn has_written_since(&self, producer_id: i64, offset: Offset) -> bool {
        self.get(producer_id).and_then(Producer::last_sequenced).is_some_and(|last| last >= offset)
    }

    /// The last offset of each producer's newest batch, ascending.
    pub(crate) fn last_offsets(&self) -> Vec<Offset> {
        let newest = self.by_id.values().filter_map(|producer| producer.batches.back());
        let mut offsets: Vec<_> = newest.map(Batch::last_offset).collect();
        offsets.sort_unstable();
        offsets
    }

    /// Forgets the producers whose last batch lies before `end` and has no timestamp of `since_ms` or later, but for those
    /// that `is_kept` names. What they send next may start anywhere.
    pub(crate) fn forget_silent(
        &mut self,
        end: Offset,
        since_ms: i64,
        is_kept: impl Fn(i64) -> bool,
    ) {
        self.by_id.retain(|id, producer| {
            producer.last_timestamp >= since_ms
                || producer.last_offset().is_none_or(|last| last >= end)
                || is_kept(*id)
        });
        self.by_id.shrink_to(2 * self.by_id.len());
    }

    /// Ends a restored log at `end`. Transactional producers are forgotten, because a restore has ended their transactions.
    pub(crate) fn restore(&mut self, end: Offset) {
        self.by_id.retain(|_, producer| {
            if producer.last_offset() >= Some(end) {
                return true;
            }
            producer.is_restored = true;
            producer.unsequenced.is_none()
        });
    }

    /// Beyond `count_max` producers, forgets the half that has been silent longest.
    pub(crate) fn limit(&mut self, count_max: usize, is_kept: impl Fn(i64) -> bool) {
        if self.by_id.len() > count_max {
            let mut offsets: Vec<_> = self.by_id.values().map(Producer::last_offset).collect();
            let median = offsets.select_nth_unstable(self.by_id.len() / 2).1.unwrap_or_default();
            self.forget_silent(median, i64::MAX, is_kept);
        }
    }

    /// Forgets the batches from `end` on. A producer with no remembered batch left becomes unknown: it cannot have an older one
    /// in flight, unless that was of an earlier epoch.
    pub fn truncate(&mut self, end: Offset) {
        self.by_id.retain(|_, producer| {
            if producer.unsequenced.take_if(|offset| *offset >= end).is_some() {
                producer.marker_timestamp = None;
            }
            if producer.batches.is_empty() {
                return producer.unsequenced.is_some();
            }
            producer.batches.retain(|batch| batch.base_offset < end);
            let Some(last) = producer.batches.back() else { return false };
            producer.last_timestamp = last.timestamp;
            true
        });
    }

    /// Whether a marker or another batch without a sequence is remembered at `offset` or after it.
    pub(crate) fn has_unsequenced_since(&self, offset: Offset) -> bool {
        self.by_id.values().any(|producer| producer.unsequenced >= Some(offset))
    }

    /// What each producer has written, by its id. Every open transaction is listed, so that an operator can abort it.
    pub fn described(&self, open: &OpenTransactions) -> Vec<Described> {
        let describe = |id: i64, producer: &Producer| Described {
            id,
            epoch: producer.epoch,
            last_sequence: producer.batches.back().map_or(-1, |batch| batch.last_sequence),
            last_timestamp: producer.last_timestamp,
            coordinator_epoch: producer.coordinator_epoch.unwrap_or(-1),
            transaction_start: open.first_of(id),
        };
        let mut described: Vec<_> = self.by_id.iter().map(|(id, p)| describe(*id, p)).collect();
        for unknown in open.iter().filter(|open| self.get(open.producer_id).is_none()) {
            let last_timestamp = unknown.timestamp;
            let producer = Producer { last_timestamp, ..Producer::new(unknown.epoch) };
            described.push(describe(unknown.producer_id, &producer));
        }
        described.sort_unstable_by_key(|producer| producer.id);
        described
    }

    /// Remembers a committed batch. One that is not behind what is remembered of its producer was recorded before: this
    /// state may be newer than the place in the log from which it is applied again.
    pub fn record(&mut self, batch: &Header, base_offset: Offset) {
        if let Some(producer) = self.before(batch.producer_id, batch.producer_epoch, base_offset) {
            producer.record(batch, base_offset);
            debug_assert_eq!(producer.last_offset(), Some(base_offset), "the newest batch is last");
        }
    }

    /// The same for a committed marker.
    pub(crate) fn record_marker(&mut self, marker: &Marker, time: MarkerTime, offset: Offset) {
        if let Some(producer) = self.before(marker.producer_id, marker.producer_epoch, offset) {
            producer.record_marker(marker, time, offset);
            debug_assert_eq!(producer.last_offset(), Some(offset), "the newest marker is last");
        }
    }

    /// The state of a producer, created if necessary, unless it includes `offset` already.
    fn before(&mut self, producer_id: i64, epoch: i16, offset: Offset) -> Option<&mut Producer> {
        let producer = self.by_id.entry(producer_id).or_insert_with(|| Producer::new(epoch));
        (producer.last_offset() < Some(offset)).then_some(producer)
    }

    pub fn encode(&self) -> Vec<proto::Producer> {
        let batch = |b: &Batch| proto::Batch {
            first_sequence: b.first_sequence,
            last_sequence: b.last_sequence,
            base_offset: b.base_offset.0,
            timestamp: b.timestamp,
        };
        let producer = |(id, producer): (&i64, &Producer)| proto::Producer {
            id: *id,
            epoch: i32::from(producer.epoch),
            batches: producer.batches.iter().map(batch).collect(),
            last_timestamp: producer.last_timestamp,
            unsequenced_offset: producer.unsequenced.map(|offset| offset.0),
            coordinator_epoch: producer.coordinator_epoch,
            marker_timestamp: producer.marker_timestamp,
            is_restored: producer.is_restored,
        };
        self.by_id.iter().map(producer).collect()
    }

    pub fn decode(stored: Vec<proto::Producer>) -> Result<Self, String> {
        let mut by_id = FastMap::with_capacity_and_hasher(stored.len(), Default::default());
        for producer in stored {
            let older = producer.batches.len().saturating_sub(BATCHES_MAX);
            let batches = producer.batches.iter().skip(older).map(|b| Batch {
                first_sequence: b.first_sequence,
                last_sequence: b.last_sequence,
                base_offset: Offset(b.base_offset),
                timestamp: b.timestamp,
            });
            let decoded = Producer {
                epoch: i16::try_from(producer.epoch).map_err(|e| e.to_string())?,
                batches: batches.collect(),
                last_timestamp: producer.last_timestamp,
                unsequenced: producer.unsequenced_offset.map(Offset),
                coordinator_epoch: producer.coordinator_epoch,
                marker_timestamp: producer.marker_timestamp,
                is_restored: producer.is_restored,
            };
            by_id.insert(producer.id, decoded);
        }
        Ok(Self { by_id })
    }
}

#[cfg(test)]
mod fuzz;

#[cfg(test)]
mod tests;
