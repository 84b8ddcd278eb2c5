//! Turning the key index on and off, and entering the records that were there before.
//!
//! Old records are entered from the log start on, in their order. Where they are compacted, a record whose key has an older one
//! there marks it as superseded, and a tombstone is marked with the time at which it may go: marks went with the index when it
//! was turned off, or were never made because the batches come from another replica.
//!
//! Invariant: records below `built_to` and from `index_from` on have their rows, except in transactional batches that are not
//! compacted (`committed.rs`). Compacted ones are committed, and are entered here with the rows of `markers.rs`.

use std::collections::HashMap;
use std::sync::atomic::Ordering;

use crate::encoding::compaction::row::{KeyRows, Mark};
use crate::encoding::compaction::unpacked::Unpacked;
use crate::encoding::compaction::{KeyIndex, readiness};
use crate::encoding::entry::Entry;
use crate::encoding::keys::Area;
use crate::encoding::rows::CompactionRow;
use crate::error::Result;
use crate::ids::Offset;
use crate::log::aborted::transactional_data;
use crate::log::compaction::maintain::{Rows, Step};
use crate::log::compaction::markers::Added;
use crate::log::{self, PartitionLog};
use crate::state::command::{Home, Op, RowChange};
use crate::state::cursors::Sweep;
use crate::state::unexpired::Unexpired;
use crate::state::unindexed::Unindexed;
use crate::state::{Change, put_compaction};
use crate::store::db::Db;
use crate::store::starts::Bounds;

impl PartitionLog {
    /// Turns the key index on or off. On: what is appended from now on is entered with its batch, and what is there
    /// already by [`PartitionLog::build_key_index`]. Off: all rows go. Waits until that is durable, when anything changes.
    ///
    /// # Errors
    /// [`crate::Error::Closed`], [`crate::Error::Deleted`].
    pub fn set_keyed(&self, keyed: bool) -> Result<()> {
        if self.partition.live()?.compaction.keyed == keyed {
            return Ok(());
        }
        let _maintaining = self.partition.maintaining.lock();
        if self.partition.live()?.compaction.keyed == keyed {
            return Ok(());
        }
        self.restart_index(keyed)
    }

    /// Drops the key index, and begins a new one if `keyed`; durable on return. The caller holds `maintaining`.
    pub(crate) fn restart_index(&self, keyed: bool) -> Result<()> {
        let latest = self.handle.core.read()?.raw().latest_sequence_number();
        log::wait(|done| {
            self.handle.core.submit(&self.partition, 0, Some(done), |state| {
                let may_have_rows = state.compaction.keyed || !keyed;
                state.begin_compaction_state(latest);
                let start = if keyed { state.log_start } else { Offset(0) };
                state.compaction_epoch += 1;
                state.generation += 1;
                state.unindexed = Unindexed::default();
                state.unexpired = Unexpired::default();
                state.sweep = Sweep::default();
                state.compaction = CompactionRow {
                    keyed,
                    index_from: if keyed { state.end } else { Offset(0) },
                    built_to: start,
                    marked: 0,
                    horizon: i64::MAX,
                    ..state.compaction
                };
                self.partition.is_keyed.store(keyed, Ordering::Relaxed);
                let mut rows = vec![put_compaction(self.id(), &state.compaction)];
                if keyed {
                    // What else counts is not durable yet.
                    let (truncated, nothing) = (state.truncated, Bounds::default());
                    self.handle.core.starts.set(self.id(), Bounds { truncated, ..nothing });
                } else {
                    self.handle.core.starts.forget(self.id());
                }
                if may_have_rows {
                    rows.extend(clear_index(state.area(self.id())));
                }
                let seq = state.next_seq();
                Ok(Some(Change { op: Op::Rows(rows), seq, cached: 0, freed: 0 }))
            })
        })
    }

    /// Enters the next `bytes_max` bytes or so of what was there before the index was turned on, up to `until` (the
    /// high watermark), durable on return; true when nothing is left to be entered up to there, or compacted faults must be repaired first. Reads the disk.
    ///
    /// # Errors
    /// As [`PartitionLog::read`].
    pub fn build_key_index(&self, until: Offset, bytes_max: u64) -> Result<bool> {
        let _maintaining = self.partition.maintaining.lock();
        let state = self.partition.live()?;
        if !state.faults.compacted.is_empty() {
            return Ok(true);
        }
        let (mut compaction, log_start) = (state.compaction, state.log_start);
        let (area, compacted_end) = (state.area(self.id()), compaction.compacted_end);
        let (epoch, end) = (state.compaction_epoch, state.end);
        drop(state);
        if readiness(&compaction, log_start) != KeyIndex::Building {
            return Ok(true);
        }
        let from = compaction.built_to.max(log_start);
        let until = compaction.index_from.min(until).min(end);
        if from >= until {
            return Ok(true);
        }
        let bytes_max = usize::try_from(bytes_max).unwrap_or(usize::MAX);
        let batches = self.read(from, until, bytes_max)?;
        let is_deferred = |batch: &&Entry| {
            batch.next_offset() > compacted_end && transactional_data(&batch.payload).is_some()
        };
        let deferred = (batches.iter().find(is_deferred), batches.iter().rfind(is_deferred));
        if let (Some(first), Some(last)) = deferred {
            self.defer_to_commit(epoch, first.base_offset..last.next_offset())?;
        }
        let (mut step, mut added) = (Step::default(), Added::new(area, log_start));
        let db = self.handle.core.read()?;
        let mut marks = Marks::new(&db, area);
        compaction.built_to = batches.last().map_or(until, Entry::next_offset);
        for batch in batches.iter().filter(|batch| !is_deferred(batch)) {
            let mut rows = KeyRows::of(&batch.payload, batch.index);
            rows.place(area, batch.base_offset);
            step.rows.push(RowChange::Enter(rows));
            if batch.next_offset() <= compacted_end {
                marks.mark_compacted(batch, &mut step)?;
                if let Some(marker) = added.add(self, &batch.payload, &mut step)? {
                    marks.put(marker, Mark::UNDATED, &mut step);
                }
            }
        }
        marks.count_in(&mut compaction);
        drop(db);
        step.publish(self, epoch, compaction, |state, compaction| {
            state.compaction.built_to = compaction.built_to;
            state.compaction.marked = compaction.marked;
            state.compaction.horizon = compaction.horizon;
            state.sweep = Sweep::default();
        })?;
        Ok(self.key_index() == KeyIndex::Ready)
    }
}

/// What is marked while old records are entered.
pub(super) struct Marks<'db> {
    area: Area,
    rows: Rows<'db>,
    /// The newest record of each key that was seen in this step: their rows are not written yet.
    newest: HashMap<Vec<u8>, Offset>,
    count: u64,
}

impl<'db> Marks<'db> {
    pub(super) fn new(db: &'db Db, area: Area) -> Self {
        Self { area, rows: Rows::new(db, area), newest: HashMap::new(), count: 0 }
    }

    pub(super) fn count_in(self, compaction: &mut CompactionRow) {
        compaction.marked += self.count;
        if self.count > 0 {
            // Tombstones among them get their time when they are looked at.
            compaction.horizon = 0;
        }
    }

    /// Marks what the records of a compacted batch supersede, and those that may go later.
    pub(super) fn mark_compacted(&mut self, batch: &Entry, step: &mut Step) -> Result<()> {
        let Some(unpacked) = Unpacked::of(&batch.payload) else { return Ok(()) };
        if unpacked.header.record_count == 0 {
            self.put(unpacked.last(), Mark::Empty, step);
        }
        for (offset, record) in unpacked.records() {
            let Some(key) = record.key else { continue };
            let older = match self.newest.insert(key.to_vec(), offset) {
                Some(older) => Some(older),
                None => self.rows.newest(key, offset)?,
            };
            if let Some(older) = older {
                self.put(older, Mark::Superseded, step);
            }
            if record.value.is_none() {
                self.put(offset, Mark::UNDATED, step);
            }
        }
        Ok(())
    }

    fn put(&mut self, offset: Offset, mark: Mark, step: &mut Step) {
        self.count += 1;
        step.mark(self.area, offset, mark);
    }
}

/// Removes the key index and all marks of an area.
fn clear_index(area: Area) -> Vec<RowChange> {
    let (start, end) = area.bounds();
    vec![RowChange::DeleteRange { home: Home::Keys, start, end }]
}
