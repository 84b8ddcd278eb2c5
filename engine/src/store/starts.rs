//! Lets compaction drop rows of the key index that mean nothing any more: below their log's start, and of compacted records
//! that newer ones of their key have superseded.
//!
//! Invariants:
//! - What is known here is durable, so that a crash brings no record back whose row is gone.
//! - A superseded row is dropped only once a checkpoint covers it. Replay would otherwise bring it back, after its key's tombstone
//!   was removed with the rows that were left.
//! - A row is dropped for the sake of a newer one only if that was never deleted but with it. A compaction may see a row without
//!   its deletion, which lies in a newer SST file: so one at an offset that was truncated proves nothing.

use std::collections::HashMap;
use std::ffi::CStr;
use std::sync::Arc;

use jangbu_panics::sync::{Mutex, RwLock};
use rocksdb::CompactionDecision;
use rocksdb::compaction_filter::CompactionFilter;
use rocksdb::compaction_filter_factory::{CompactionFilterContext, CompactionFilterFactory};

use crate::encoding::compaction::row::{self, RowKey};
use crate::encoding::keys::Area;
use crate::encoding::rows::Truncated;
use crate::ids::{Offset, PartitionId};

const NAME: &CStr = c"jangbu-rows-that-mean-nothing";

/// What of a log's rows counts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Bounds {
    /// The log start.
    pub(crate) start: Offset,
    /// Below it, only the newest row of a key.
    pub(crate) passed: Offset,
    /// Where rows may have been deleted that were the newest.
    pub(crate) truncated: Truncated,
}

/// Where logs begin, and how far they have been cleaned. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Starts {
    pub(crate) bounds: Arc<RwLock<HashMap<PartitionId, Bounds>>>,
    /// The passes that wait for a checkpoint.
    pending: Arc<Mutex<HashMap<PartitionId, Offset>>>,
}

impl Starts {
    /// A log that is known begins at `start` now, which is durable.
    pub(crate) fn raise(&self, id: PartitionId, start: Offset) {
        self.change(id, |known| known.start = known.start.max(start));
    }

    /// The last pass of cleaning that has ended went as far as `passed`, which is durable.
    pub(crate) fn pass(&self, id: PartitionId, passed: Offset) {
        self.change(id, |known| known.passed = known.passed.max(passed));
    }

    /// As [`Starts::pass`], from the end of the next checkpoint on.
    pub(crate) fn pass_after_checkpoint(&self, id: PartitionId, passed: Offset) {
        self.pending.lock().insert(id, passed);
    }

    /// Runs `checkpoint`, and if that succeeds, applies the passes that had ended before it and still stand.
    pub(crate) fn around<E>(&self, checkpoint: impl FnOnce() -> Result<(), E>) -> Result<(), E> {
        let before = self.pending.lock().clone();
        checkpoint()?;
        let mut waiting = self.pending.lock();
        for (id, passed) in before {
            // A reset has removed its entry, and a later pass has raised it.
            match waiting.get(&id) {
                Some(now) if *now == passed => _ = waiting.remove(&id),
                Some(now) if *now > passed => {}
                _ => continue,
            }
            self.pass(id, passed);
        }
        Ok(())
    }

    /// Notes a log, of which all this is durable.
    pub(crate) fn set(&self, id: PartitionId, bounds: Bounds) {
        self.pending.lock().remove(&id);
        self.bounds.write().insert(id, bounds);
    }

    /// More of a log has been truncated.
    pub(crate) fn truncate(&self, id: PartitionId, truncated: Truncated) {
        self.change(id, |known| known.truncated = truncated);
    }

    /// A log begins at `start` or behind it from now on: never more is dropped.
    pub(crate) fn lower(&self, id: PartitionId, start: Offset) {
        self.change(id, |known| known.start = known.start.min(start));
    }

    /// Another key index of a log that is known begins.
    pub(crate) fn reset(&self, id: PartitionId) {
        self.pending.lock().remove(&id);
        self.change(id, |known| (known.start, known.passed) = (Offset(0), Offset(0)));
    }

    /// Forgets a log.
    pub(crate) fn forget(&self, id: PartitionId) {
        self.pending.lock().remove(&id);
        self.bounds.write().remove(&id);
    }

    fn filter(&self) -> Filter {
        Filter { starts: self.clone(), at: None, newest: Vec::new() }
    }

    fn change(&self, id: PartitionId, change: impl FnOnce(&mut Bounds)) {
        if let Some(known) = self.bounds.write().get_mut(&id) {
            change(known);
        }
    }
}

impl CompactionFilterFactory for Starts {
    type Filter = Filter;

    fn create(&mut self, _: CompactionFilterContext) -> Filter {
        self.filter()
    }

    fn name(&self) -> &CStr {
        NAME
    }
}

/// The filter of one compaction.
#[derive(Debug)]
pub(crate) struct Filter {
    starts: Starts,
    /// The log whose rows were seen last, and what counted of them then: rows that are entered later are in no compaction that
    /// runs already.
    at: Option<(PartitionId, Option<Bounds>)>,
    /// What the rows of the key begin with that was seen last below `passed`.
    newest: Vec<u8>,
}

impl Filter {
    /// A filter for the rows of one log.
    pub(crate) fn of(id: PartitionId, bounds: Bounds) -> Self {
        Self { at: Some((id, Some(bounds))), ..Starts::default().filter() }
    }

    fn bounds(&mut self, id: PartitionId) -> Option<Bounds> {
        match self.at {
            Some((known, bounds)) if known == id => bounds,
            _ => {
                let bounds = self.starts.bounds.read().get(&id).copied();
                self.at = Some((id, bounds));
                bounds
            }
        }
    }

    /// Whether a row means nothing any more. Those of a key come newest first.
    pub(crate) fn goes(&mut self, key: &[u8]) -> bool {
        let bounds = Area::of(key).and_then(|area| self.bounds(area.id));
        let (Some(bounds), Some(offset)) = (bounds, row::offset_of(key)) else { return false };
        if offset < bounds.start {
            return true;
        }
        let row = RowKey::decode(key).filter(|row| row.offset < bounds.passed);
        let Some(row) = row else { return false };
        if row.rows == self.newest {
            return true;
        }
        if !bounds.truncated.holds(offset) {
            self.newest.clear();
            self.newest.extend_from_slice(row.rows);
        }
        false
    }
}

impl CompactionFilter for Filter {
    fn filter(&mut self, _: u32, key: &[u8], _: &[u8]) -> CompactionDecision {
        if self.goes(key) { CompactionDecision::Remove } else { CompactionDecision::Keep }
    }

    fn name(&self) -> &CStr {
        NAME
    }
}

#[cfg(test)]
mod tests;
