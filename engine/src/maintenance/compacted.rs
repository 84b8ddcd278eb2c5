//! Repairs the compacted faults of a log from replicas that have compacted more, less, or not at all.
//!
//! All ranges here are of the *last* offsets of batches, which compaction never changes.
//!
//! Mixing two replicas can revive a key: one may still have a record whose tombstone the other has removed. A complete key index
//! prevents that, because it names the records that this replica had (`narrow.rs`). Without one, the donor's batches replace the whole
//! compacted part. If the donor has faults too, the two replicas are merged (`merge.rs`).
//!
//! Invariants:
//! - The cleaner and the index build pause while a log has compacted faults. The index is rebuilt after the last one.
//! - Records that a donor has removed are superseded by records that are committed here.

mod merge;
mod narrow;

use std::ops::Range;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use self::narrow::Judge;
use crate::encoding::batch;
use crate::encoding::compaction::{KeyIndex, readiness};
use crate::encoding::entry::Entry;
use crate::encoding::offset_sum::OffsetSum;
use crate::error::{Error, Result};
use crate::ids::{Offset, Term};
use crate::log::PartitionLog;
use crate::log::compaction::compacted_part::{self, Batches};
use crate::log::compaction::maintain::Step;
use crate::state::command::{Home, RowChange};
use crate::state::view::View;

/// What a scan reads before it releases the database.
const SCAN_BYTES: usize = 1 << 20;

/// All batches of a replica that end within a range, without aborted ones.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CompactedRange {
    /// The range. If it is empty, the replica cannot supply what was asked for below its end.
    pub offsets: Range<Offset>,
    /// The batches, in order.
    pub batches: Vec<Bytes>,
    /// The replica's [`PartitionLog::cleaned_until`] after it has read them.
    pub cleaned_until: Offset,
}

/// One pass over the compacted faults of a log, with one donor. Faults are cleared only when it is finished.
#[derive(Debug)]
pub struct CompactedRepair {
    log: PartitionLog,
    epoch: u64,
    /// In descending order.
    wanted: Vec<Range<Offset>>,
    restored: Vec<Range<Offset>>,
    /// Whether there is no index, and the donor cannot replace everything.
    merges: bool,
}

fn has_index(view: &View) -> bool {
    readiness(&view.compaction, view.log_start) == KeyIndex::Ready
}

fn overlaps(faults: &[Range<Offset>], offsets: &Range<Offset>) -> bool {
    let next = faults.get(faults.partition_point(|fault| fault.end <= offsets.start));
    !offsets.is_empty() && next.is_some_and(|fault| fault.start < offsets.end)
}

/// The parts of `ranges` outside `holes`. Both are ascending.
fn without(ranges: &[Range<Offset>], holes: &[Range<Offset>]) -> Vec<Range<Offset>> {
    let mut parts = Vec::new();
    for range in ranges {
        let mut start = range.start;
        let holes = &holes[holes.partition_point(|hole| hole.end <= range.start)..];
        for hole in holes.iter().take_while(|hole| hole.start < range.end) {
            parts.push(start..hole.start);
            start = hole.end;
        }
        parts.push(start..range.end);
    }
    parts.retain(|part| !part.is_empty());
    parts
}

impl PartitionLog {
    /// The offsets below the last stable offset `stable` that [`PartitionLog::donate_compacted`] can supply, ascending. No I/O.
    #[must_use]
    pub fn donatable(&self, stable: Offset) -> Vec<Range<Offset>> {
        let state = self.partition.state.lock();
        let (start, floor) = (state.log_start, state.floor());
        let all = start..stable.min(state.end).max(floor);
        drop(state);
        let faults = self.faults();
        let entries =
            faults.entries.iter().map(|fault| fault.offsets.start.max(floor)..fault.offsets.end);
        let holes = faults.compacted.iter().cloned().chain(entries);
        without(&[all], &holes.filter(|hole| !hole.is_empty()).collect::<Vec<_>>())
    }

    /// About `bytes_max` from the first part of `offsets` that is [donatable](PartitionLog::donatable). Blocks.
    ///
    /// # Errors
    /// As [`PartitionLog::read`].
    pub fn donate_compacted(
        &self,
        offsets: Range<Offset>,
        stable: Offset,
        bytes_max: usize,
    ) -> Result<CompactedRange> {
        loop {
            // The cleaner would move batches, and prune the aborted index, under the read.
            let _maintaining = self.partition.maintaining.lock();
            let view = self.repair_view()?;
            let clamp =
                |part: Range<Offset>| part.start.max(offsets.start)..part.end.min(offsets.end);
            let part = self.donatable(stable).into_iter().map(clamp).find(|part| !part.is_empty());
            let Some(Range { start, mut end }) = part else {
                return Ok(CompactedRange {
                    offsets: offsets.end..offsets.end,
                    ..Default::default()
                });
            };
            let mut batches;
            if start < view.compaction.compacted_end {
                (batches, end) = self.stored_batches(&view, start..end, bytes_max)?;
            } else {
                batches = self.read(start, end, bytes_max)?;
                end = batches.last().map_or(end, Entry::next_offset);
                let outcomes = self.outcomes(&batches)?;
                batches.retain(|batch| !outcomes.is_aborted(batch));
            }
            if self.repair_view()?.epoch == view.epoch {
                let batches = batches.into_iter().map(|batch| batch.payload).collect();
                let cleaned_until = view.compaction.bound();
                return Ok(CompactedRange { offsets: start..end, batches, cleaned_until });
            }
        }
    }

    /// Begins a pass with a donor that has these [donatable](PartitionLog::donatable) offsets; `None` if they cover no fault. Blocks.
    ///
    /// # Errors
    /// As [`PartitionLog::read`].
    pub fn repair_compacted(&self, donatable: &[Range<Offset>]) -> Result<Option<CompactedRepair>> {
        let epoch = self.repair_view()?.epoch;
        self.narrow_compacted_faults()?;
        let (view, mut wanted) = (self.repair_view()?, self.faults().compacted);
        wanted.retain(|fault| overlaps(donatable, fault));
        if wanted.is_empty() {
            return Ok(None);
        }
        let mut merges = false;
        if !has_index(&view) {
            wanted.clear();
            wanted.push(view.log_start..view.compaction.compacted_end);
            merges = !without(&wanted, donatable).is_empty();
        }
        if merges {
            tracing::warn!(
                log = %self.id(),
                "merging two damaged replicas without a key index; a deleted key can return if its \
                 value is lost on one and its tombstone on the other"
            );
        }
        wanted.reverse();
        let (log, restored) = (self.clone(), Vec::new());
        Ok(Some(CompactedRepair { log, epoch, wanted, restored, merges }))
    }

    /// Accepts the loss of the compacted records at `offsets`, so that reads pass them; false if no fault lies there. Batches that can
    /// be read are kept. Blocks, and is durable on return.
    ///
    /// # Errors
    /// As [`PartitionLog::read`].
    pub fn give_up_compacted(&self, offsets: Range<Offset>) -> Result<bool> {
        while overlaps(&self.faults().compacted, &offsets) {
            let epoch = self.repair_view()?.epoch;
            self.narrow_compacted_faults()?;
            let _maintaining = self.partition.maintaining.lock();
            let view = self.repair_view()?;
            if view.epoch == epoch {
                return self.clear_compacted(&view, &[offsets]).map(|()| true);
            }
        }
        Ok(false)
    }

    fn repair_view(&self) -> Result<View> {
        Ok(View::of(self.id(), &*self.partition.live()?, Offset(i64::MAX)))
    }

    /// About `bytes_max` of the compacted batches that end within `offsets`, regardless of faults, and the offset that they reach.
    fn stored_batches(
        &self,
        view: &View,
        offsets: Range<Offset>,
        bytes_max: usize,
    ) -> Result<(Vec<Entry>, Offset)> {
        let (db, end) = (self.handle.core.read()?, offsets.end.min(view.compaction.compacted_end));
        let mut batches = Batches::uncached(&db, view.area, offsets.start);
        let (mut found, mut bytes) = (Vec::new(), 0);
        while let Some((head, batch)) =
            batches.current()?.filter(|(head, _)| head.next_offset() <= end)
        {
            found.push(head.entry(Bytes::copy_from_slice(batch)));
            bytes += batch.len();
            if bytes >= bytes_max {
                return Ok((found, head.next_offset()));
            }
            batches.next();
        }
        Ok((found, end))
    }

    /// Clears the faults in `cleared`, which is ascending and durably repaired. The caller holds `maintaining`.
    fn clear_compacted(&self, view: &View, cleared: &[Range<Offset>]) -> Result<()> {
        let faults = self.faults().compacted;
        let is_last = !faults.is_empty() && without(&faults, cleared).is_empty();
        if is_last {
            self.recount(view)?;
            self.restart_index(view.compaction.keyed)?;
        }
        self.handle.core.change_faults(&self.partition, |state| {
            cleared.iter().filter(|offsets| state.faults.remove_compacted(offsets)).count() > 0
        })?;
        self.handle.core.key_indexes_dropped.fetch_add(is_last.into(), Ordering::Relaxed);
        self.barrier()
    }

    /// Measures the compacted part again. If the log has lost its last batch, an empty one lets consumers reach the end offset.
    fn recount(&self, view: &View) -> Result<()> {
        let (mut compaction, mut step) = (view.compaction, Step::default());
        let (mut at, mut end) = (Offset(0), view.log_start);
        (compaction.bytes, compaction.offset_sum) = (0, OffsetSum::default());
        while at < compaction.compacted_end {
            let batches;
            (batches, at) = self.stored_batches(view, at..compaction.compacted_end, SCAN_BYTES)?;
            for batch in batches {
                compaction.bytes += batch.payload.len() as u64;
                compaction.offset_sum.add(OffsetSum::of(Offset(batch.next_offset().0 - 1)));
                compaction.max_timestamp = compaction.max_timestamp.max(batch.max_timestamp);
                end = end.max(batch.next_offset());
            }
        }
        if end < compaction.compacted_end && compaction.compacted_end == view.until {
            let empty =
                empty_batch(Offset(compaction.compacted_end.0 - 1), compaction.compacted_upto.term);
            compaction.bytes += empty.len() as u64;
            compaction.offset_sum.add(OffsetSum::of(Offset(compaction.compacted_end.0 - 1)));
            step.rows.push(self.compacted_row(view.area, &empty, None)?.1);
        }
        let published = step.publish(self, view.epoch, compaction, |state, compaction| {
            (state.compaction.bytes, state.compaction.max_timestamp) =
                (compaction.bytes, compaction.max_timestamp);
            state.compaction.offset_sum = compaction.offset_sum;
        });
        published.map(drop)
    }
}

/// A batch without records or a producer that takes one offset.
fn empty_batch(offset: Offset, term: Term) -> [u8; batch::HEADER_BYTES] {
    let mut header = batch::placeholder(1);
    header[..8].copy_from_slice(&offset.0.to_be_bytes());
    header[12..16].copy_from_slice(&i32::try_from(term.0).unwrap_or(i32::MAX).to_be_bytes());
    header
}

impl CompactedRepair {
    /// What to ask the donor for next; `None` once the pass is finished.
    #[must_use]
    pub fn wanted(&self) -> Option<Range<Offset>> {
        self.wanted.last().cloned()
    }

    /// Stores the donor's response to [`CompactedRepair::wanted`], durable on return. `committed` is this replica's high watermark. Blocks.
    ///
    /// # Errors
    /// [`Error::InvalidAppend`] if the response is invalid, the donor has cleaned beyond `committed`, or the log has changed; as
    /// [`PartitionLog::read`]. Any error ends the pass.
    pub fn accept(&mut self, range: &CompactedRange, committed: Offset) -> Result<()> {
        let log = self.log.clone();
        let _maintaining = log.partition.maintaining.lock();
        let (view, Range { start, end }) = (log.repair_view()?, range.offsets.clone());
        let fits = |wanted: &Range<Offset>| {
            (wanted.start..=end).contains(&start) && wanted.start < end && end <= wanted.end
        };
        let wanted =
            self.wanted().filter(fits).ok_or_else(|| self.refused("unexpected offsets"))?;
        if view.epoch != self.epoch {
            return Err(self.refused("the log has changed"));
        }
        if range.cleaned_until > committed.max(view.compaction.bound()) {
            return Err(self.refused("the donor has compacted records that are not committed here"));
        }
        let published =
            self.rows(&view, range)?.publish(&log, view.epoch, view.compaction, |_, _| ())?;
        published.ok_or_else(|| self.refused("the log has changed"))?;
        self.wanted.pop();
        self.wanted.extend((end < wanted.end).then_some(end..wanted.end));
        match self.restored.last_mut().filter(|last| last.end == start) {
            Some(last) => last.end = end,
            None => self.restored.extend((start < end).then_some(start..end)),
        }
        if self.wanted.is_empty() { log.clear_compacted(&view, &self.restored) } else { Ok(()) }
    }

    fn rows(&self, view: &View, range: &CompactedRange) -> Result<Step> {
        let merged = self.merges.then(|| self.log.merged(view, range)).transpose()?;
        let (db, mut step) = (self.log.handle.core.read()?, Step::default());
        let mut judge = Judge::new(&db, view);
        if !has_index(view) {
            let [start, end] =
                [range.offsets.start, range.offsets.end].map(|at| view.area.compacted_key(at));
            step.rows.push(RowChange::DeleteRange { home: Home::Compacted, start, end });
        }
        let mut previous = Offset(-1);
        for batch in merged.as_ref().unwrap_or(&range.batches) {
            let (header, row) = self.log.compacted_row(view.area, batch, None)?;
            if header.base_offset <= previous || !range.offsets.contains(&header.last_offset()) {
                return Err(self.refused("a batch is out of order"));
            }
            previous = header.last_offset();
            match judge.filter(batch)? {
                None if !compacted_part::is_empty(batch.len()) => step.rows.push(row),
                Some(left) if !compacted_part::is_empty(left.len()) => {
                    step.rows.push(self.log.compacted_row(view.area, &left, None)?.1);
                }
                _ => {}
            }
        }
        Ok(step)
    }

    fn refused(&self, reason: &str) -> Error {
        let reason = format!("repairing compacted batches: {reason}");
        Error::InvalidAppend { partition: self.log.id(), reason }
    }
}
