//! Narrows compacted faults to the records that are really missing, by the key index.
//!
//! A lost SST block spans keys whose rows are in other files, and uncovers older versions of its own rows. An older version of a batch
//! has all records of the newer one. So a batch that can be read is whole once its dead records are removed, and a gap between two
//! batches is a loss only if the index has a live row there.
//!
//! Invariant: afterwards no batch holds a record that another batch supersedes, so a tombstone that does not return revives nothing.

use std::ops::Range;

use super::{SCAN_BYTES, has_index, overlaps, without};
use crate::encoding::compaction::row::{self, Mark, Part, RowKey};
use crate::encoding::compaction::unpacked::{Left, Unpacked};
use crate::encoding::records::Record;
use crate::error::{Error, Result};
use crate::ids::{Index, Offset};
use crate::log::PartitionLog;
use crate::log::compaction::maintain::{Rows, Step};
use crate::state::view::View;
use crate::store::db::{DBRawIterator, Db};

/// Beyond this many gaps, the last one grows over the batches between them.
const GAPS_MAX: usize = 1 << 18;
/// Index rows that a scan reads before it releases the database.
const SCAN_ROWS: usize = 64 << 10;

/// Decides which records of a batch belong in the compacted part.
pub(super) struct Judge<'a> {
    db: &'a Db,
    view: &'a View,
    rows: Rows<'a>,
    marks: DBRawIterator<'a>,
}

impl<'a> Judge<'a> {
    pub(super) fn new(db: &'a Db, view: &'a View) -> Self {
        let marks = db.key_rows(row::marks_from(view.area, Offset(0)).1);
        Self { db, view, rows: Rows::new(db, view.area), marks }
    }

    /// Whether a record at `offsets` is marked as superseded.
    fn is_marked(&mut self, offsets: Range<Offset>) -> Result<bool> {
        self.marks.seek(row::mark_key(self.view.area, offsets.start));
        while self.marks.key().and_then(row::marked_offset).is_some_and(|at| at < offsets.end) {
            if self.marks.value().and_then(Mark::decode) == Some(Mark::Superseded) {
                return Ok(true);
            }
            self.marks.next();
        }
        self.marks.status().map(|()| false).map_err(self.db.unreadable(self.view.area.id, Index(0)))
    }

    /// The batch without its dead records; `None` if it has none.
    pub(super) fn filter(&mut self, batch: &[u8]) -> Result<Option<Vec<u8>>> {
        let Some(unpacked) = Unpacked::of(batch) else { return Ok(None) };
        let (view, mut stays) = (self.view, Vec::new());
        // Erasure stores this batch here in any log. Unless the log is compacted, it keeps repeated keys and records without one.
        let is_first = unpacked.header.base_offset < view.log_start;
        for (offset, record) in unpacked.records() {
            let last = if is_first { unpacked.last() } else { offset };
            stays.push(match record.key {
                _ if offset < view.log_start => false,
                _ if !has_index(view) => true,
                Some(key) => {
                    let newest = self.rows.newest(key, view.compaction.bound())?;
                    newest.is_some_and(|newest| (offset..=last).contains(&newest))
                }
                // The cleaner keeps and marks one if it is the log's last record.
                None => is_first || self.is_marked(offset..Offset(offset.0 + 1))?,
            });
        }
        let mut stays = stays.into_iter();
        filtered(view, &unpacked, |_, _| stays.next().unwrap_or(true))
    }
}

/// The batch with only the records that stay; `None` if all do.
pub(super) fn filtered(
    view: &View,
    unpacked: &Unpacked<'_>,
    stays: impl FnMut(Offset, &Record<'_>) -> bool,
) -> Result<Option<Vec<u8>>> {
    match unpacked.filter(true, stays) {
        Ok((Left::Some(left), _)) => Ok(Some(left)),
        Ok(_) => Ok(None),
        Err(error) => {
            let what = format!("compacted batch ({error})").into();
            Err(Error::Corrupt { partition: view.area.id, index: Index(0), what })
        }
    }
}

impl PartitionLog {
    /// Reduces the compacted faults to the records that are missing, which may be none. Needs no other replica, but a complete key
    /// index. Reads the compacted batches and the index, unless the faults are unchanged since the last call. Blocks.
    ///
    /// # Errors
    /// As [`PartitionLog::read`].
    pub fn narrow_compacted_faults(&self) -> Result<()> {
        // A fault is recorded before its file is replaced, and until then a cache may hide the loss.
        let replacing = self.handle.core.shared_repairs.lock();
        let _maintaining = self.partition.maintaining.lock();
        drop(replacing);
        let (view, faults) = (self.repair_view()?, self.faults().compacted);
        let narrowed =
            self.partition.live()?.narrowed.clone().filter(|(epoch, _)| *epoch == view.epoch);
        if faults.is_empty()
            || !has_index(&view)
            || narrowed.as_ref().is_some_and(|(_, known)| *known == faults)
        {
            return Ok(());
        }
        let missing = self.missing(&view, &self.remove_dead_records(&view, &faults)?)?;
        if self.repair_view()?.epoch != view.epoch {
            return Ok(());
        }
        // A lost batch begins before its key. Later on, the index also names records that a donor no longer had.
        if narrowed.is_none() {
            without(&missing, &faults)
                .into_iter()
                .try_for_each(|more| self.mark_compacted_fault(more))?;
        }
        self.clear_compacted(&view, &without(&faults, &missing))?;
        let faults = self.faults().compacted;
        self.partition.live()?.narrowed = Some((view.epoch, faults));
        Ok(())
    }

    /// Filters the batches that lie in `faults` or await a sweep. Returns the gaps between batches that overlap `faults`.
    fn remove_dead_records(
        &self,
        view: &View,
        faults: &[Range<Offset>],
    ) -> Result<Vec<Range<Offset>>> {
        let mut gaps: Vec<Range<Offset>> = Vec::new();
        let mut add = |gap: Range<Offset>| match gaps.get_mut(GAPS_MAX) {
            _ if !overlaps(faults, &gap) => {}
            Some(last) => last.end = gap.end,
            None => gaps.push(gap),
        };
        let (mut at, mut end) = (view.log_start, view.log_start);
        while at < view.compaction.compacted_end {
            let (batches, next) =
                self.stored_batches(view, at..view.compaction.compacted_end, SCAN_BYTES)?;
            let (db, mut step) = (self.handle.core.read()?, Step::default());
            let mut judge = Judge::new(&db, view);
            for batch in batches {
                let offsets = batch.base_offset..batch.next_offset();
                add(std::mem::replace(&mut end, offsets.end)..offsets.start);
                if (overlaps(faults, &offsets) || judge.is_marked(offsets)?)
                    && let Some(left) = judge.filter(&batch.payload)?
                {
                    step.rows.push(self.compacted_row(view.area, &left, None)?.1);
                }
            }
            drop(judge);
            drop(db);
            if !step.rows.is_empty() {
                step.publish(self, view.epoch, view.compaction, |_, _| ())?;
            }
            at = next;
        }
        add(end..view.compaction.compacted_end);
        Ok(gaps)
    }

    /// Those of `gaps` in which the index has a live record or a transaction marker, each from the first of these on.
    fn missing(&self, view: &View, gaps: &[Range<Offset>]) -> Result<Vec<Range<Offset>>> {
        if gaps.first() == Some(&(view.log_start..view.compaction.compacted_end)) {
            // It may be the batch that erasure has left, whose records need no keys.
            return Ok(gaps.to_vec());
        }
        let mut missing: Vec<_> = gaps.iter().map(|gap| gap.end..gap.end).collect();
        let (mut next, mut newest) = (Some(row::all_rows(view.area).0), Vec::new());
        while let Some(from) = next {
            let db = self.handle.core.read()?;
            let mut rows = db.key_rows_once(view.area.bounds().1);
            rows.seek(from);
            for _ in 0..SCAN_ROWS {
                let Some((key, value)) = rows.item() else { break };
                let live = match RowKey::decode(key) {
                    Some(row) if row.offset >= view.compaction.bound() || row.rows == newest => {
                        None
                    }
                    Some(row) => {
                        row.rows.clone_into(&mut newest);
                        Some(row.offset)
                    }
                    None => {
                        row::part_offset(key).filter(|_| Part::decode(value) == Some(Part::Marker))
                    }
                };
                if let Some(offset) = live {
                    let at = gaps.partition_point(|gap| gap.end <= offset);
                    if gaps.get(at).is_some_and(|gap| gap.contains(&offset)) {
                        missing[at].start = missing[at].start.min(offset);
                    }
                }
                rows.next();
            }
            rows.status().map_err(db.unreadable(self.id(), Index(0)))?;
            next = rows.key().map(<[u8]>::to_vec);
        }
        missing.retain(|gap| !gap.is_empty());
        Ok(missing)
    }
}
