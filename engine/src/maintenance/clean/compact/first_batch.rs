//! Removes deleted records from the batch that holds the log start offset, which DeleteRecords can put inside a batch.
//!
//! A Raft entry is the same on every replica and cannot change. So the rest of the batch becomes a compacted batch, in any kind of log,
//! and the entry can be purged.
//!
//! Invariant: every committed record from the log start offset on stays.

use super::Compacting;
use crate::encoding::batch::Header;
use crate::encoding::compaction::unpacked::{Left, Unpacked};
use crate::encoding::compaction::{CleanRules, KeyIndex, readiness};
use crate::encoding::entry::{Entry, LogId};
use crate::error::Result;
use crate::ids::Offset;
use crate::log::PartitionLog;
use crate::log::compaction::compacted_part;
use crate::log::compaction::maintain::Step;
use crate::maintenance::build::Marks;
use crate::state::command::{Home, RowChange};
use crate::state::view::View;

impl PartitionLog {
    /// Rewrites the first batch without the records below the log start offset, durable on return. False if it has to wait: for
    /// `stable`, the last stable offset, to pass the batch, or for the key index or the cleaner.
    pub(crate) fn trim_first_batch(&self, stable: Offset) -> Result<bool> {
        let _maintaining = self.partition.maintaining.lock();
        let state = self.partition.live()?;
        let (start, end, epoch) = (state.log_start, state.end, state.compaction_epoch);
        drop(state);
        if start == Offset(0) {
            return Ok(true);
        }
        let position = self.extent()?.start;
        let first = self.read(start, end, 1)?.into_iter().next();
        let Some(batch) = first.filter(|batch| batch.base_offset < start) else { return Ok(true) };
        let Some(unpacked) = Unpacked::of(&batch.payload) else { return Ok(false) };
        let left = unpacked.filter(true, |offset, _| offset >= start);
        let corrupt = |error| self.partition.corrupt(batch.index, format!("first batch ({error})"));
        let (Left::Some(rest), _) = left.map_err(corrupt)? else { return Ok(true) };
        let rest = Entry { payload: rest.into(), ..batch.clone() };
        let latest = self.handle.core.read()?.raw().latest_sequence_number();
        let mut state = self.partition.live()?;
        state.begin_compaction_state(latest);
        let view = View { epoch, ..View::of(self.id(), &state, batch.next_offset()) };
        let unindexed = state.unindexed.above(state.floor());
        drop(state);
        if view.until <= view.compaction.compacted_end {
            return self.replace_compacted(&view, &batch, &rest);
        }
        let must_wait = stable < view.until
            || view.log_start != start
            || unindexed.is_some_and(|unindexed| unindexed.start < view.until)
            || readiness(&view.compaction, start) == KeyIndex::Building
            || (view.compaction.keyed && view.floor() < view.compaction.pass_until);
        if must_wait {
            return Ok(false);
        }
        self.compact_first(&view, &rest, position + batch.payload.len() as u64).map(|()| true)
    }

    fn replace_compacted(&self, view: &View, old: &Entry, new: &Entry) -> Result<bool> {
        let Ok(header) = Header::parse_stored(&new.payload) else { return Ok(false) };
        let (mut step, mut compaction) = (Step::default(), view.compaction);
        let key = view.area.compacted_key(header.last_offset());
        let value = compacted_part::value(self.id(), &header, new.term, &new.payload);
        step.rows.push(RowChange::Put { home: Home::Compacted, key, value });
        compaction.bytes =
            (compaction.bytes + new.payload.len() as u64).saturating_sub(old.payload.len() as u64);
        step.publish(self, view.epoch, compaction, |state, compaction| {
            state.compaction.bytes = compaction.bytes;
        })
        .map(|_| true)
    }

    /// Makes `batch` the whole compacted part. The entry that it replaces ends at `position`.
    fn compact_first(&self, view: &View, batch: &Entry, position: u64) -> Result<()> {
        let until = view.until;
        let rules =
            CleanRules { until, now_ms: 0, delete_retention_ms: 0, kept: [].into(), bytes_max: 0 };
        let mut compacting = Compacting::new(self, view, &rules);
        (compacting.compaction.position, compacting.compaction.compacted_end) = (position, until);
        compacting.last = Some(LogId { term: batch.term, index: batch.index });
        if !self.outcomes(std::slice::from_ref(batch))?.is_aborted(batch) {
            compacting.put(&batch.payload, batch.term, batch.index)?;
            if view.compaction.keyed {
                let db = self.handle.core.read()?;
                let mut marks = Marks::new(&db, view.area);
                marks.mark_compacted(batch, &mut compacting.step)?;
                marks.count_in(&mut compacting.compaction);
            }
        }
        compacting.end().map(drop)
    }
}
