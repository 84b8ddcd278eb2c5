//! Damage that reads have met: counted every time, logged once for each place.
//!
//! Invariant: a consumer that asks for a damaged range again and again does not fill the log.

use std::collections::{BTreeSet, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::error::Error;
use crate::ids::{Index, PartitionId};

/// Places that are remembered.
const PLACES_MAX: usize = 1024;

/// What was met since the start.
#[derive(Debug, Default)]
pub(crate) struct CorruptReads {
    count: AtomicU64,
    places: Mutex<HashSet<(PartitionId, Index)>>,
    /// At most one element for each log, whatever the number of places.
    partitions: Mutex<BTreeSet<PartitionId>>,
}

impl CorruptReads {
    /// Counts `error` if it is damage, and logs it if its place is new.
    pub(crate) fn note(&self, error: &Error) {
        let Error::Corrupt { partition, index, what } = error else { return };
        self.count.fetch_add(1, Ordering::Relaxed);
        let is_first = self.partitions.lock().insert(*partition);
        let mut places = self.places.lock();
        if (places.len() < PLACES_MAX && places.insert((*partition, *index))) || is_first {
            tracing::error!(
                %partition, %index, what = %what,
                "stored data is corrupt; reads of this range fail, other data is unaffected"
            );
        }
    }

    /// As [`CorruptReads::note`] for an error that may have been noted where it arose.
    pub(crate) fn note_if_new(&self, error: &Error) {
        let Error::Corrupt { partition, .. } = error else { return };
        if !self.partitions.lock().contains(partition) {
            self.note(error);
        }
    }

    /// The partitions whose damage is remembered.
    pub(crate) fn partitions(&self) -> BTreeSet<PartitionId> {
        self.partitions.lock().clone()
    }

    /// Forgets the damage of a log that is gone.
    pub(crate) fn forget(&self, partition: PartitionId) {
        self.places.lock().retain(|(of, _)| *of != partition);
        self.partitions.lock().remove(&partition);
    }

    /// Reads that met damage.
    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }
}
