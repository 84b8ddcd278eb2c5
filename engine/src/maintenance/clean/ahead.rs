//! What lies ahead of what is compacted: the next batches of which something may stay.
//!
//! Invariant: batches are passed over unread only from one row of the sparse index to another, when every offset between is known to
//! go and none of the batches is kept for its producer.

use super::View;
use crate::encoding::compaction::CleanRules;
use crate::encoding::entry::{Entry, EntryKind, PayloadPart};
use crate::encoding::rows::SparseRow;
use crate::error::Result;
use crate::ids::{Index, Offset};
use crate::log::PartitionLog;
use crate::state::sparse::SparseIndex;
use crate::state::survey::Fates;

/// The part of a log that a pass has yet to compact.
pub(super) struct Ahead<'a> {
    pub(super) log: &'a PartitionLog,
    pub(super) view: &'a View,
    pub(super) rules: &'a CleanRules,
    pub(super) fates: &'a Fates,
}

/// The next batches below the bound.
pub(super) struct Next {
    /// Where they begin, if others were passed over.
    pub(super) behind_gone: Option<SparseRow>,
    pub(super) batches: Vec<Entry>,
}

impl Ahead<'_> {
    /// About `bytes_max` of the batches from the offset `from` and the entry `start` on; none when all are compacted.
    pub(super) fn next(&self, (from, start): (Offset, Index), bytes_max: usize) -> Result<Next> {
        let (behind_gone, end) = self.piece(from, bytes_max)?;
        let behind_gone = behind_gone.filter(|row| row.index > start);
        let start = behind_gone.map_or(start, |row| row.index);
        let batches = self.batches(start, end, bytes_max)?;
        // Unless it was purged meanwhile.
        let first = batches.first().filter(|batch| batch.index == start);
        if behind_gone.zip(first).is_some_and(|(row, first)| first.base_offset != row.offset) {
            return Err(self
                .log
                .partition
                .corrupt(start, "offset index row (points to a different batch)"));
        }
        Ok(Next { behind_gone, batches })
    }

    /// The first offset from `from` on whose batch must be read. The last one of a pass always is.
    fn needed(&self, from: Offset) -> Offset {
        let (from, kept) = (from.max(self.view.log_start), &self.rules.kept);
        let kept = kept.get(kept.partition_point(|kept| *kept < from)).copied();
        let last = Offset(self.view.until.0 - 1);
        self.fates.gone_until(from).min(kept.unwrap_or(last)).min(last)
    }

    /// The row at which reading begins if not at `from`, and the entry before which it ends.
    fn piece(&self, from: Offset, bytes_max: usize) -> Result<(Option<SparseRow>, Index)> {
        let db = self.log.handle.core.read()?;
        let mut sparse = SparseIndex::new(&db, self.log.id());
        let needed = self.needed(from).max(from);
        let first = sparse.floor(needed)?;
        let reach = first.map_or(0, |row| row.position).saturating_add(bytes_max as u64);
        let mut end = sparse.ceiling(Offset(needed.0 + 1))?;
        while let Some(row) = end.filter(|row| row.position < reach) {
            let next = sparse.next()?;
            if next.is_some_and(|next| self.needed(row.offset) >= next.offset) {
                break;
            }
            end = next;
        }
        Ok((first.filter(|row| row.offset > from), end.map_or(Index(u64::MAX), |row| row.index)))
    }

    /// Batches of the entries from `start` on and before `end` that end below the bound.
    fn batches(&self, mut start: Index, end: Index, bytes_max: usize) -> Result<Vec<Entry>> {
        loop {
            let mut batches = self.log.entries(start, end, bytes_max, PayloadPart::Full)?;
            let Some(last) = batches.last() else { return Ok(batches) };
            start = Index(last.index.0 + 1);
            batches.retain(|entry| entry.kind == EntryKind::Batch);
            if !batches.is_empty() {
                batches.retain(|batch| batch.next_offset() <= self.view.until);
                return Ok(batches);
            }
        }
    }
}
