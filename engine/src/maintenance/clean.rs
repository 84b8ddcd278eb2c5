//! Cleaning: the next entries become compacted batches without the records that later ones supersede, and compacted batches lose
//! those that have been superseded since.
//!
//! Which records are superseded the key index says: the newest row of a record's key below the bound is another one's. So
//! what a step costs follows from what it reads, never from how many keys there are.
//!
//! - A *survey* reads rows in their order, so that few keys must be looked up one by one. It marks the superseded records that
//!   it has no memory to remember.
//! - *Compacting* reads entries in order, but for batches that are known to have none that stays. A record whose key has a
//!   newer one below the bound does not enter the compacted part. One that is the newest does, and the one of its key that was compacted by an
//!   earlier pass is *marked*.
//! - *Sweeping* goes through the marks in the order of offsets and writes the batches they lie in without the records.
//!
//! A step is one batch of RocksDB, so a crash leaves it done or not begun, and what comes back is consistent either way. A *pass*
//! is what is compacted by one bound; once begun, it goes on with that.
//!
//! Nobody deletes the rows of records that go, which would cost as much as entering them: below what is compacted only the newest row
//! of a key counts, and compaction drops the others (`starts.rs`).
//!
//! Invariants:
//! - A record is only taken away when a newer one of its key lies below the bound, or it is a tombstone whose time is over and
//!   nothing older of its key is left, or it is aborted. No aborted or undecided record ever enters the compacted part. For markers see `markers.rs`.
//! - Base offset, last offset, epoch, producer, codec and the records that stay are as they were.
//! - Every compacted record has its row, the newest of its key below the bound, or a mark.
//! - From its first write until its sweep ends, a pass is due, also after a restart: the stored horizon is 0.
//!
//! Sources: Kafka's log compaction (documentation, "Log Compaction"), KIP-58, KIP-354.

mod ahead;
mod compact;
mod marks;
mod spill;
mod sweep;

use crate::encoding::compaction::{CleanRules, CleanStep, Cleanliness, KeyIndex, readiness};
use crate::error::{Error, Result};
use crate::ids::Offset;
use crate::log::PartitionLog;
use crate::state::survey::Survey;
use crate::state::view::View;

/// Bytes that a step may always write, about: appends wait behind it for so long.
const WRITTEN_BYTES: usize = 512 << 10;
/// Rows that a step changes, about, for the same reason.
const ROWS_MAX: usize = 4096;

impl CleanRules {
    /// When a tombstone that is compacted now may go.
    fn horizon(&self) -> i64 {
        self.now_ms.saturating_add(self.delete_retention_ms.max(0))
    }

    /// Bytes that a step writes, about.
    fn written_max(&self) -> usize {
        usize::try_from(self.bytes_max / 8).unwrap_or(usize::MAX).max(WRITTEN_BYTES)
    }

    /// Whether the batch that ends with `last` stays although it has no records.
    fn keeps(&self, last: Offset) -> bool {
        self.kept.binary_search(&last).is_ok()
    }
}

impl PartitionLog {
    /// How clean the log is up to `until`.
    ///
    /// # Errors
    /// As [`PartitionLog::size`].
    pub fn cleanliness(&self, until: Offset) -> Result<Cleanliness> {
        let extent = self.extent()?;
        let state = self.partition.live()?;
        let (compaction, floor, end) = (state.compaction, state.floor(), state.end);
        drop(state);
        let position = match until {
            until if until >= end => extent.end,
            until if until <= floor => extent.start,
            until => self.position(until)?.1,
        };
        let oldest = if floor < until { self.oldest_dirty(floor, until)? } else { None };
        Ok(Cleanliness {
            settled_bytes: compaction.bytes,
            dirty_bytes: position.saturating_sub(extent.start),
            marked: compaction.marked,
            next_horizon_ms: compaction.horizon,
            oldest_dirty_ms: oldest.unwrap_or(-1),
        })
    }

    /// The largest timestamp of the first batch from `floor` on. Read once for each `floor`.
    fn oldest_dirty(&self, floor: Offset, until: Offset) -> Result<Option<i64>> {
        let known = self.partition.live()?.oldest_dirty;
        if let Some((_, timestamp)) = known.filter(|(at, _)| *at == floor) {
            return Ok(Some(timestamp));
        }
        let batches = self.read(floor, until, 1)?;
        let timestamp = batches.first().map(|batch| batch.max_timestamp);
        self.partition.live()?.oldest_dirty = timestamp.map(|timestamp| (floor, timestamp));
        Ok(timestamp)
    }

    /// Cleans a little more, durable on return: the next part of what is not compacted, and once all is, the compacted records
    /// that are superseded. To be called again, with the same `until` and for no other log in between, until
    /// [`CleanStep::is_finished`]. Stops before any transactional batch that [`PartitionLog::index_committed`] has not passed. Reads
    /// the disk.
    ///
    /// # Errors
    /// [`crate::Error::NotKeyed`] unless [`KeyIndex::Ready`] and without compacted faults; as [`PartitionLog::read`].
    pub fn clean(&self, rules: &CleanRules) -> Result<CleanStep> {
        self.clean_step(rules, None)
    }

    /// As [`PartitionLog::clean`], but the last offset in [`CleanRules::kept`] is that of the last committed record, which stays even
    /// if it is an expired tombstone or has no key: clients that restore a table wait for it. A later pass removes it once it is no
    /// longer the last. [`Cleanliness::next_horizon_ms`] remains in the past while it is the only tombstone left.
    ///
    /// # Errors
    /// As [`PartitionLog::clean`].
    pub fn clean_keeping_last_record(&self, rules: &CleanRules) -> Result<CleanStep> {
        self.clean_step(rules, rules.kept.last().copied())
    }

    fn clean_step(&self, rules: &CleanRules, last_record: Option<Offset>) -> Result<CleanStep> {
        self.check_open()?;
        let _maintaining = self.partition.maintaining.lock();
        let state = self.partition.live()?;
        if readiness(&state.compaction, state.log_start) != KeyIndex::Ready
            || !state.faults.compacted.is_empty()
        {
            return Err(Error::NotKeyed(self.id()));
        }
        let mut view = View { last_record, ..View::of(self.id(), &state, rules.until) };
        if let Some(unindexed) = state.unindexed.above(state.floor()) {
            view.until = view.until.min(unindexed.start);
        }
        let unwritten = state.tail.first_offset_behind(state.written_seq);
        drop(state);
        if unwritten.is_some_and(|unwritten| unwritten < view.until) {
            self.barrier()?;
        }
        let survey = std::mem::take(&mut *self.handle.core.survey.lock());
        view.until = self.pass_until(&view, &survey)?;
        self.next_step(&view, rules, survey)
    }

    /// Where the pass ends that is under way or begins; at what is compacted when nothing may be compacted now.
    fn pass_until(&self, view: &View, survey: &Survey) -> Result<Offset> {
        let (compacted_end, until) = (view.compaction.compacted_end, view.compaction.pass_until);
        if view.floor() < until {
            return Ok(if until <= view.until { until } else { compacted_end });
        }
        if survey.is_of(&self.partition, view) || view.until <= compacted_end {
            return Ok(view.until);
        }
        // Where a batch begins, so that the pass can come to its end: nearly always there already.
        let (_, index) = self.index_of(view.until)?;
        let (_, head) = self.head(Some(index))?;
        Ok(head.map_or(view.until, |head| head.base_offset.min(view.until)))
    }

    fn next_step(&self, view: &View, rules: &CleanRules, mut survey: Survey) -> Result<CleanStep> {
        if view.compaction.compacted_end < view.until {
            if !survey.is_of(&self.partition, view) {
                survey = Survey::begin(&self.partition, view);
            }
            if let Some(superseded) = survey.spill(ROWS_MAX) {
                let step = self.spill(view, &superseded)?;
                if step.is_some() {
                    *self.handle.core.survey.lock() = survey;
                }
                return Ok(step.unwrap_or_default());
            }
            let index_bytes = survey.read(&*self.handle.core.read()?, view, rules.bytes_max / 4)?;
            let step = match survey.has_ended() {
                true => self.compact_more(view, rules, &survey.fates)?,
                false => Some(CleanStep::default()),
            };
            if let Some(step) = step {
                *self.handle.core.survey.lock() = survey;
                return Ok(CleanStep { index_bytes, ..step });
            }
        }
        if view.compaction.compacted_end > rules.until {
            // A replica that was restarted may know less to be committed than it has cleaned: of what lies behind that, nobody can
            // say which batches must stay.
            return Ok(CleanStep { is_finished: true, ..CleanStep::default() });
        }
        // Nothing is left to be compacted.
        self.sweep(view, rules)
    }
}

#[cfg(test)]
mod tests;
