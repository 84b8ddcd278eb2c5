//! Lists the faults of logs, and marks and clears those of compacted offsets.
//!
//! Not here: finding faults of entries (`locate.rs`), repairing them (`donate.rs`, `restore.rs`).

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use super::PartitionLog;
use super::logs::Engine;
use crate::encoding::faults::Faults;
use crate::error::Result;
use crate::ids::{Index, Offset, PartitionId, Term};
use crate::store::repairs::{INCIDENTS, RepairStats};

impl Engine {
    /// The open logs that have faults, in order. Does no I/O.
    #[must_use]
    pub fn faults(&self) -> Vec<(PartitionId, Faults)> {
        let logs: Vec<_> =
            self.handle.logs.lock().values().filter_map(|log| log.partition.clone()).collect();
        let all = logs.iter().map(|log| (log.id, log.state.lock().faults.clone()));
        let mut found: Vec<_> = all.filter(|(_, faults)| !faults.is_empty()).collect();
        found.sort_unstable_by_key(|(id, _)| *id);
        found
    }

    /// Sets what is called when a fault is found, or a log with faults is opened. It runs on any thread and must not block.
    pub fn on_fault(&self, wake: Arc<dyn Fn() + Send + Sync>) {
        self.handle.core.corrupt_reads.repairs.lock().wake = Some(wake);
    }

    /// The logs that have faults or are in [`Engine::damaged_beyond_faults`].
    #[must_use]
    pub fn damaged(&self) -> BTreeSet<PartitionId> {
        self.faults().into_iter().map(|(id, _)| id).chain(self.damaged_beyond_faults()).collect()
    }

    /// The logs in which damage was met since the start that no fault describes, such as unreadable metadata.
    #[must_use]
    pub fn damaged_beyond_faults(&self) -> BTreeSet<PartitionId> {
        self.handle.core.corrupt_reads.partitions()
    }

    /// Counts of damage and repairs.
    #[must_use]
    pub fn repair_stats(&self) -> RepairStats {
        let core = &self.handle.core;
        let damaged_buckets = core.buckets.lock().damaged().len();
        let mut stats = core.corrupt_reads.repairs.lock().stats.clone();
        let (history, now_ms) = (core.clock.history(), crate::clock::now_ms());
        for ms in &mut stats.incidents_ms {
            *ms = history.correct(ms.cast_signed(), now_ms).max(0).unsigned_abs();
        }
        RepairStats { damaged_buckets, ..stats }
    }

    /// Adds damage in `place`, such as a file name, to [`RepairStats::incidents_ms`], unless it is there already.
    pub fn note_incident(&self, place: &str) {
        self.handle.core.note_incident(place);
    }

    /// A history that cannot be read starts again.
    pub(crate) fn load_incidents(self) -> Self {
        let value = self.node_value(INCIDENTS).ok().flatten().unwrap_or_default();
        self.handle.core.corrupt_reads.repairs.lock().load(&value);
        self
    }
}

impl PartitionLog {
    /// What the log is known to be unable to read. Does no I/O.
    #[must_use]
    pub fn faults(&self) -> Faults {
        self.partition.state.lock().faults.clone()
    }

    /// The term of an entry that the log holds, even if it is faulty. Does no I/O.
    #[must_use]
    pub fn term_at(&self, index: Index) -> Option<Term> {
        self.partition.state.lock().term_at(index)
    }

    /// Records that compacted batches within `offsets` cannot be read. Does not block.
    ///
    /// # Errors
    /// [`crate::Error::Closed`], [`crate::Error::Deleted`].
    pub fn mark_compacted_fault(&self, offsets: Range<Offset>) -> Result<()> {
        let core = &self.handle.core;
        let is_new = core.change_faults(&self.partition, |state| {
            state.faults.add_compacted(offsets.start.max(state.log_start)..offsets.end)
        })?;
        if is_new {
            core.announce_fault();
        }
        Ok(())
    }
}
