//! Removes deleted records from the batch that holds the log start offset, which DeleteRecords can put inside a batch.
//!
//! A Raft entry is the same on every replica and cannot change. So the rest of the batch becomes a compacted batch, in any kind of log,
//! and the entry can be purged.
//!
//! Invariant: every committed record from the log start offset on stays.

use super::Settling;
use crate::encoding::batch::Header;
use crate::encoding::entry::{Entry, LogId};
use crate::encoding::table::unpacked::{Left, Unpacked};
use crate::encoding::table::{CleanRules, KeyIndex, readiness};
use crate::error::Result;
use crate::ids::Offset;
use crate::log::PartitionLog;
use crate::log::table::maintain::Step;
use crate::log::table::settled;
use crate::maintenance::build::Marks;
use crate::state::command::{Home, RowChange};
use crate::state::view::View;

impl PartitionLog {
    /// Rewrites the first batch without the records below the log start offset, durable on return. False if it has to wait: for
    /// `stable`, the last stable offset, to pass the batch, or for the key index or the cleaner.
    pub(crate) fn trim_first_batch(&self, stable: Offset) -> Result<bool> {
        let _maintaining = self.partition.maintaining.lock();
        let state = self.partition.live()?;
        let (start, end, epoch) = (state.log_start, state.end, state.table_epoch);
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
        state.begin_table(latest);
        let view = View { epoch, ..View::of(self.id(), &state, batch.next_offset()) };
        let unindexed = state.unindexed.above(state.floor());
        drop(state);
        if view.until <= view.table.settled {
            return self.replace_settled(&view, &batch, &rest);
        }
        let must_wait = stable < view.until
            || view.log_start != start
            || unindexed.is_some_and(|unindexed| unindexed.start < view.until)
            || readiness(&view.table, start) == KeyIndex::Building
            || (view.table.keyed && view.floor() < view.table.pass_until);
        if must_wait {
            return Ok(false);
        }
        self.settle_first(&view, &rest, position + batch.payload.len() as u64).map(|()| true)
    }

    fn replace_settled(&self, view: &View, old: &Entry, new: &Entry) -> Result<bool> {
        let Ok(header) = Header::parse_stored(&new.payload) else { return Ok(false) };
        let (mut step, mut table) = (Step::default(), view.table);
        let key = view.area.settled(header.last_offset());
        let value = settled::value(self.id(), &header, new.term, &new.payload);
        step.rows.push(RowChange::Put { home: Home::Compacted, key, value });
        table.bytes =
            (table.bytes + new.payload.len() as u64).saturating_sub(old.payload.len() as u64);
        step.publish(self, view.epoch, table, |state, table| state.table.bytes = table.bytes)
            .map(|_| true)
    }

    /// Makes `batch` the whole compacted part. The entry that it replaces ends at `position`.
    fn settle_first(&self, view: &View, batch: &Entry, position: u64) -> Result<()> {
        let until = view.until;
        let rules =
            CleanRules { until, now_ms: 0, delete_retention_ms: 0, kept: [].into(), bytes_max: 0 };
        let mut settling = Settling::new(self, view, &rules);
        (settling.table.position, settling.table.settled) = (position, until);
        settling.last = Some(LogId { term: batch.term, index: batch.index });
        if !self.outcomes(std::slice::from_ref(batch))?.is_aborted(batch) {
            settling.put(&batch.payload, batch.term, batch.index)?;
            if view.table.keyed {
                let db = self.handle.core.read()?;
                let mut marks = Marks::new(&db, view.area);
                marks.settled(batch, &mut settling.step)?;
                marks.count_in(&mut settling.table);
            }
        }
        settling.end().map(drop)
    }
}
