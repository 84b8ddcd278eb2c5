//! The batches that key lookups read last. Without them, each lookup of a large value would read and decompress its whole batch.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use jangbu_panics::sync::Mutex;

use crate::encoding::entry::Entry;
use crate::ids::Index;
use crate::state::partition::Partition;

const BYTES_MAX: usize = 8 << 20;
const BATCHES_MAX: usize = 64;

#[derive(Debug)]
struct Kept {
    /// Not its id, which a later log may have too.
    partition: Weak<Partition>,
    generation: u64,
    entry: Entry,
}

/// Batches of all logs, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct RecentBatches(Mutex<VecDeque<Kept>>);

impl RecentBatches {
    /// The entry at `index`, if it was kept in this generation of the log.
    pub(crate) fn get(
        &self,
        partition: &Arc<Partition>,
        generation: u64,
        index: Index,
    ) -> Option<Entry> {
        let is_wanted = |kept: &&Kept| {
            (kept.partition.as_ptr(), kept.generation, kept.entry.index)
                == (Arc::as_ptr(partition), generation, index)
        };
        self.0.lock().iter().rfind(is_wanted).map(|kept| kept.entry.clone())
    }

    pub(crate) fn keep(&self, partition: &Arc<Partition>, generation: u64, entry: Entry) {
        let mut all = self.0.lock();
        all.push_back(Kept { partition: Arc::downgrade(partition), generation, entry });
        let mut bytes: usize = all.iter().map(|kept| kept.entry.payload.len()).sum();
        while bytes > BYTES_MAX || all.len() > BATCHES_MAX {
            bytes -= all.pop_front().map_or(0, |kept| kept.entry.payload.len());
        }
    }

    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encoding::entry::EntryKind;
    use crate::ids::{Offset, PartitionId, Term};
    use crate::options::RetentionClass;
    use crate::state::State;

    #[test]
    fn a_batch_is_found_only_in_its_own_log_and_generation_and_within_the_bound() {
        let log =
            || Partition::new(PartitionId(1), (RetentionClass(0), 0), State::new(), Vec::new());
        let (first, second, recent) = (Arc::new(log()), Arc::new(log()), RecentBatches::default());
        let entry = |index| Entry {
            index: Index(index),
            term: Term(1),
            kind: EntryKind::Batch,
            base_offset: Offset(0),
            record_count: 1,
            max_timestamp: 0,
            payload: vec![0; BYTES_MAX / 2].into(),
        };
        (0..3).for_each(|index| recent.keep(&first, 5, entry(index)));
        let is_kept = |log, generation, index| recent.get(log, generation, Index(index)).is_some();
        assert_eq!([0, 1, 2].map(|index| is_kept(&first, 5, index)), [false, true, true]);
        assert!(!is_kept(&first, 6, 2) && !is_kept(&second, 5, 2));
    }
}
