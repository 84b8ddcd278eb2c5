//! The entries of a partition's producers, by id.
//!
//! Short-lived producers are the many, and most write one batch to a partition. Those are packed into a sorted vector, at an
//! eighth of the size. Ids rise with time, so it changes near its end.
//!
//! Invariant: a producer is in the map or in the vector, never in both.

use std::collections::hash_map;

use jangbu_base::platform::hash::FastMap;

use super::Seen;
use super::entry::{Entry, Producer};
use super::room::Size;

/// About what an entry with five batches, and a [`Single`], take in a checkpoint.
const ENTRY_ENCODED_BYTES: usize = 160;
const SINGLE_ENCODED_BYTES: usize = 40;

/// A producer with nothing but its first batch.
#[derive(Debug, Clone, Copy)]
struct Single {
    id: i64,
    place: Seen,
    last_sequence: i32,
    epoch: i16,
    is_restored: bool,
}

impl Single {
    /// `None` if anything would be lost.
    fn pack(id: i64, producer: &Producer) -> Option<Self> {
        let sequences = &producer.sequences;
        if sequences.slots().len() != 1 {
            return None;
        }
        let ((first_sequence, last_sequence), place) = producer.newest()?;
        let is_all = first_sequence == 0
            && producer.last_timestamp == place.timestamp
            && producer.unsequenced.is_none()
            && producer.marker_timestamp.is_none()
            && sequences.coordinator_epoch.is_none();
        let (epoch, is_restored) = (sequences.epoch, sequences.is_restored);
        is_all.then_some(Self { id, place, last_sequence, epoch, is_restored })
    }

    fn unpack(self) -> Producer {
        let mut producer = Producer::new(self.epoch);
        producer.push((0, self.last_sequence), self.place);
        producer.last_timestamp = self.place.timestamp;
        producer.sequences.is_restored = self.is_restored;
        producer
    }
}

#[derive(Debug, Clone, Default)]
struct Singles(Vec<Single>);

impl Singles {
    fn find(&self, id: i64) -> Option<usize> {
        self.0.binary_search_by_key(&id, |single| single.id).ok()
    }

    /// Takes `entry` over if it can. True if the map need not hold it.
    fn absorb(&mut self, id: i64, entry: &Entry) -> bool {
        if entry.has_in_flight() {
            return false;
        }
        let Some(producer) = &entry.committed else { return true };
        let Some(single) = Single::pack(id, producer) else { return false };
        if self.0.len() == self.0.capacity() {
            // Doubling would leave up to half of it unused.
            self.0.reserve_exact(self.0.len() / 8 + 4);
        }
        let at = self.0.partition_point(|other| other.id < id);
        self.0.insert(at, single);
        true
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Table {
    entries: FastMap<i64, Entry>,
    singles: Singles,
}

impl Table {
    /// An empty entry for an unknown producer.
    pub(super) fn get(&self, id: i64) -> Entry {
        let single = || Entry::new(self.singles.find(id).map(|at| self.singles.0[at].unpack()));
        self.entries.get(&id).copied().unwrap_or_else(single)
    }

    /// Calls `change` with a producer's entry, and with whether it would take more memory to keep a change.
    pub(super) fn update<T>(&mut self, id: i64, change: impl FnOnce(&mut Entry, bool) -> T) -> T {
        match self.entries.entry(id) {
            hash_map::Entry::Occupied(mut slot) => {
                let result = change(slot.get_mut(), false);
                if self.singles.absorb(id, slot.get()) {
                    slot.remove();
                }
                result
            }
            hash_map::Entry::Vacant(slot) => {
                let single = self.singles.find(id).map(|at| self.singles.0.remove(at));
                let mut entry = Entry::new(single.map(Single::unpack));
                let result = change(&mut entry, true);
                if !self.singles.absorb(id, &entry) {
                    slot.insert(entry);
                }
                result
            }
        }
    }

    /// The committed producers, in no order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (i64, Producer)> {
        let entries = self.entries.iter().filter_map(|(id, entry)| Some((*id, entry.committed?)));
        entries.chain(self.singles.0.iter().map(|single| (single.id, single.unpack())))
    }

    /// The number of producers, also those with nothing committed.
    pub(super) fn count(&self) -> usize {
        self.entries.len() + self.singles.0.len()
    }

    /// Forgets the committed state for which `is_kept` is false. Its last argument says whether something is in flight. It may
    /// drop batches and set `is_restored`, but not add anything.
    pub(super) fn retain(&mut self, mut is_kept: impl FnMut(i64, &mut Producer, bool) -> bool) {
        self.entries.retain(|id, entry| {
            let has_in_flight = entry.has_in_flight();
            entry.committed.take_if(|producer| !is_kept(*id, producer, has_in_flight));
            has_in_flight || entry.committed.is_some()
        });
        self.singles.0.retain_mut(|single| {
            let mut producer = single.unpack();
            let stays = is_kept(single.id, &mut producer, false);
            single.is_restored = producer.sequences.is_restored;
            stays
        });
        self.entries.shrink_to(self.entries.len() + self.entries.len() / 4);
        self.singles.0.shrink_to_fit();
    }

    pub(super) fn forget_in_flight(&mut self) {
        self.entries.retain(|_, entry| {
            entry.tentative = None;
            entry.committed.is_some()
        });
    }

    pub(super) fn size(&self) -> Size {
        // The map fills seven eighths of its buckets, and has a control byte for each.
        let buckets = (self.entries.capacity() * 8 / 7).next_power_of_two();
        Size {
            memory_bytes: buckets * (size_of::<(i64, Entry)>() + 1)
                + self.singles.0.capacity() * size_of::<Single>(),
            checkpoint_bytes: self.entries.len() * ENTRY_ENCODED_BYTES
                + self.singles.0.len() * SINGLE_ENCODED_BYTES,
        }
    }
}

/// Builds a table from producers in any order, with one sort.
#[derive(Debug, Default)]
pub(super) struct Builder(Table);

impl Builder {
    pub(super) fn add(&mut self, id: i64, producer: Producer) {
        match Single::pack(id, &producer) {
            Some(single) => self.0.singles.0.push(single),
            None => _ = self.0.entries.insert(id, Entry::new(Some(producer))),
        }
    }

    /// Of producers with the same id, one is kept.
    pub(super) fn finish(self) -> Table {
        let Table { entries, singles: Singles(mut singles) } = self.0;
        singles.retain(|single| !entries.contains_key(&single.id));
        singles.sort_unstable_by_key(|single| single.id);
        singles.dedup_by_key(|single| single.id);
        singles.shrink_to_fit();
        Table { entries, singles: Singles(singles) }
    }
}
