//! One producer: what is committed of it and, on a leader, what is proposed. Nothing here is on the heap.
//!
//! Fields are in the order of their use, so that judging a batch reads only the first half of an entry.

use jangbu_engine::Offset;
use jangbu_engine::batch::{Header, Marker};

use super::sequences::{BATCHES_MAX, Sequences, Span, is_sequenced, shift_in, span_of};
use super::{MarkerTime, Seen};

/// A producer's committed state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(C)]
pub(crate) struct Producer {
    pub(super) sequences: Sequences,
    pub(super) last_timestamp: i64,
    /// The offset of its newest batch without a sequence; see [`is_sequenced`].
    pub(super) unsequenced: Option<Offset>,
    /// Where the batches of `sequences` are, in the same slots.
    places: [Seen; BATCHES_MAX],
    /// Of its newest marker from a coordinator, if that is of the current epoch.
    pub(super) marker_timestamp: Option<i64>,
}

impl Producer {
    pub(super) fn new(epoch: i16) -> Self {
        Self {
            sequences: Sequences::new(epoch),
            last_timestamp: -1,
            unsequenced: None,
            places: [Seen { offset: Offset(0), timestamp: 0 }; BATCHES_MAX],
            marker_timestamp: None,
        }
    }

    /// Oldest first.
    pub(super) fn batches(&self) -> impl Iterator<Item = (Span, Seen)> {
        self.sequences.slots().map(move |slot| (self.sequences.spans[slot], self.places[slot]))
    }

    pub(super) fn newest(&self) -> Option<(Span, Seen)> {
        let slot = self.sequences.slots().next_back()?;
        Some((self.sequences.spans[slot], self.places[slot]))
    }

    pub(super) fn push(&mut self, span: Span, place: Seen) {
        self.sequences.push(span);
        shift_in(&mut self.places, place);
    }

    /// Where exactly this batch is, if it is remembered.
    pub(crate) fn duplicate(&self, batch: &Header) -> Option<Seen> {
        let seen = self.places[self.sequences.check(batch).ok()??];
        // A client can start its sequences again for a topic that was gone.
        let has_its_time = !self.sequences.is_restored
            || batch.is_log_append_time()
            || seen.timestamp == batch.max_timestamp;
        has_its_time.then_some(seen)
    }

    /// Whether `marker` repeats a coordinator's decision that is recorded, or precedes one. An operator's marker never does.
    pub(crate) fn has_marker(&self, marker: &Marker, time: MarkerTime) -> bool {
        let MarkerTime::Decided(decided_ms) = time else { return false };
        self.sequences.epoch == marker.producer_epoch
            && self.sequences.coordinator_epoch == Some(marker.coordinator_epoch)
            && self.marker_timestamp >= Some(decided_ms)
    }

    /// The base offset of its newest batch that has a sequence.
    pub(super) fn last_sequenced(&self) -> Option<Offset> {
        self.newest().map(|(_, place)| place.offset)
    }

    /// The base offset of its newest batch or marker.
    pub(super) fn last_offset(&self) -> Option<Offset> {
        self.last_sequenced().max(self.unsequenced)
    }

    /// Forgets the batches from `end` on. False if the producer is unknown then.
    pub(super) fn truncate(&mut self, end: Offset) -> bool {
        if self.unsequenced.take_if(|offset| *offset >= end).is_some() {
            self.marker_timestamp = None;
        }
        if self.newest().is_none() {
            return self.unsequenced.is_some();
        }
        let before = *self;
        self.sequences.clear();
        for (span, place) in before.batches().filter(|(_, place)| place.offset < end) {
            self.push(span, place);
            self.last_timestamp = place.timestamp;
        }
        self.newest().is_some()
    }
}

/// A producer's state with everything that is proposed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Tentative {
    sequences: Sequences,
    is_open: bool,
    /// Its markers and other batches without a sequence that are in flight.
    unsequenced: u32,
}

/// All that is known of a producer.
#[derive(Debug, Clone, Copy)]
#[repr(C)]
pub(crate) struct Entry {
    /// Present while something is in flight.
    pub(super) tentative: Option<Tentative>,
    pub(crate) committed: Option<Producer>,
}

impl Entry {
    pub(super) fn new(committed: Option<Producer>) -> Self {
        Self { tentative: None, committed }
    }

    pub(crate) fn has_in_flight(&self) -> bool {
        self.tentative.is_some()
    }

    /// Its sequences, with what is in flight.
    pub(crate) fn current(&self) -> Option<&Sequences> {
        match &self.tentative {
            Some(tentative) => Some(&tentative.sequences),
            None => self.committed.as_ref().map(|committed| &committed.sequences),
        }
    }

    /// Whether its transaction is open after what is in flight; `None` if nothing is.
    pub(crate) fn will_be_open(&self) -> Option<bool> {
        self.tentative.as_ref().map(|tentative| tentative.is_open)
    }

    /// Remembers a batch as in flight.
    pub(crate) fn propose(&mut self, batch: &Header) {
        let tentative = self.enter_tentative(batch.producer_epoch);
        tentative.is_open = batch.is_transactional();
        if is_sequenced(batch) {
            tentative.sequences.push(span_of(batch));
        } else {
            tentative.unsequenced += 1;
        }
    }

    /// Remembers a marker as in flight.
    pub(crate) fn propose_marker(&mut self, marker: &Marker) {
        let tentative = self.enter_tentative(marker.producer_epoch);
        tentative.sequences.coordinator_epoch = Some(marker.coordinator_epoch);
        tentative.is_open = false;
        tentative.unsequenced += 1;
    }

    fn enter_tentative(&mut self, epoch: i16) -> &mut Tentative {
        let committed = self.committed.as_ref();
        let tentative = self.tentative.get_or_insert_with(|| Tentative {
            sequences: committed.map_or_else(|| Sequences::new(epoch), |it| it.sequences),
            is_open: false,
            unsequenced: 0,
        });
        tentative.sequences.enter(epoch);
        tentative
    }

    /// Remembers a committed batch.
    pub(super) fn record(&mut self, batch: &Header, offset: Offset) {
        if let Some(producer) = self.enter_committed(batch.producer_epoch, offset) {
            producer.last_timestamp = batch.max_timestamp;
            if is_sequenced(batch) {
                producer.push(span_of(batch), Seen { offset, timestamp: batch.max_timestamp });
            } else {
                producer.unsequenced = Some(offset);
            }
            debug_assert_eq!(producer.last_offset(), Some(offset), "the newest batch is last");
        }
        self.settle(!is_sequenced(batch));
    }

    /// Remembers a committed marker.
    pub(super) fn record_marker(&mut self, marker: &Marker, time: MarkerTime, offset: Offset) {
        if let Some(producer) = self.enter_committed(marker.producer_epoch, offset) {
            producer.unsequenced = Some(offset);
            producer.sequences.coordinator_epoch = Some(marker.coordinator_epoch);
            if let MarkerTime::Decided(decided_ms) = time {
                producer.marker_timestamp = Some(decided_ms);
            }
            producer.last_timestamp = time.ms();
            debug_assert_eq!(producer.last_offset(), Some(offset), "the newest marker is last");
        }
        self.settle(true);
    }

    /// The committed state in `epoch`, created if necessary, unless it includes `offset` already.
    fn enter_committed(&mut self, epoch: i16, offset: Offset) -> Option<&mut Producer> {
        let producer = self.committed.get_or_insert_with(|| Producer::new(epoch));
        if producer.last_offset() >= Some(offset) {
            return None;
        }
        if epoch != producer.sequences.epoch {
            producer.marker_timestamp = None;
        }
        producer.sequences.enter(epoch);
        Some(producer)
    }

    /// Drops the tentative state if the batch just recorded was the last one in flight.
    fn settle(&mut self, was_unsequenced: bool) {
        let (Some(tentative), Some(committed)) = (&mut self.tentative, &self.committed) else {
            return;
        };
        tentative.unsequenced = tentative.unsequenced.saturating_sub(u32::from(was_unsequenced));
        if tentative.unsequenced == 0 && tentative.sequences.is_level_with(&committed.sequences) {
            self.tentative = None;
        }
    }
}
