//! Damage that reads have met: counted every time, logged once for each place.
//!
//! Invariant: a consumer that asks for a damaged range again and again does not fill the log.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};

use jangbu_panics::sync::Mutex;

use crate::error::Error;
use crate::ids::{Index, PartitionId};
use crate::store::carve::Indexes;
use crate::store::repairs::Repairs;

/// Places that are remembered.
const PLACES_MAX: usize = 1024;

/// What was met since the start.
#[derive(Debug, Default)]
pub(crate) struct CorruptReads {
    count: AtomicU64,
    /// The newest places, each with whether a fault describes it.
    places: Mutex<VecDeque<(PartitionId, Index, bool)>>,
    /// The logs with damage that no fault describes.
    partitions: Mutex<BTreeSet<PartitionId>>,
    pub(crate) repairs: Mutex<Repairs>,
    pub(crate) indexes: Indexes,
}

impl CorruptReads {
    /// Marks the log of `error` if that is damage, counts it, and logs it if its place is new.
    pub(crate) fn note(&self, error: &Error) {
        let Error::Corrupt { partition, .. } = error else { return };
        if !error.is_shared_file_damage() {
            self.partitions.lock().insert(*partition);
        }
        self.count_read(error, false);
    }

    /// As [`CorruptReads::note`] for damaged entries, which are recorded as faults and do not mark their log.
    pub(crate) fn note_fault(&self, error: &Error) {
        self.count_read(error, true);
    }

    fn count_read(&self, error: &Error, is_fault: bool) {
        let Error::Corrupt { partition, index, what } = error else { return };
        self.count.fetch_add(1, Ordering::Relaxed);
        let (mut places, place) = (self.places.lock(), (*partition, *index, is_fault));
        if !places.contains(&place) {
            places.truncate(PLACES_MAX - 1);
            places.push_front(place);
            tracing::error!(
                %partition, %index, what = %what,
                "stored data is corrupt; reads of this range fail, other data is unaffected"
            );
        }
    }

    /// As [`CorruptReads::note`] for an error that may have been noted where it arose.
    pub(crate) fn note_if_new(&self, error: &Error) {
        let Error::Corrupt { partition, index, .. } = error else { return };
        let is_fault = self.places.lock().contains(&(*partition, *index, true));
        if !is_fault
            && !error.is_shared_file_damage()
            && !self.partitions.lock().contains(partition)
        {
            self.note(error);
        }
    }

    /// The partitions whose damage is remembered.
    pub(crate) fn partitions(&self) -> BTreeSet<PartitionId> {
        self.partitions.lock().clone()
    }

    /// Forgets the damage of a log that is gone.
    pub(crate) fn forget(&self, partition: PartitionId) {
        self.places.lock().retain(|(of, ..)| *of != partition);
        self.partitions.lock().remove(&partition);
    }

    /// Reads that met damage.
    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }
}
