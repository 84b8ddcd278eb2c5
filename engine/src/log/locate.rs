//! Finds out exactly which entries and offsets are damaged, and records them as faults.
//!
//! A *gap* is a run of entries whose rows are lost. Its offsets follow from its neighbors, the sparse index and the directory.
//!
//! Invariant: a fault is recorded only if the log has not changed since the read began.

use std::ops::{ControlFlow, Range};

use super::cursor::Rows;
use super::read::Walk;
use crate::clock;
use crate::encoding::entry::EntryKind;
use crate::encoding::faults::Fault;
use crate::encoding::record::{Head, RECORD_HEADER_BYTES};
use crate::encoding::rows::Segment;
use crate::error::Result;
use crate::ids::{Index, Offset};
use crate::state::sparse::SparseIndex;
use crate::store::db::Db;

/// How much a failed read verifies to find the end of the damage. Relocation finds the rest.
const LOCATE_BYTES_MAX: usize = 16 << 20;

/// What a scan meets.
pub(crate) enum Met<'a> {
    /// An entry whose header is intact. The cursor is on its row.
    Row(Head, &'a Rows<'a>),
    Gap(Fault),
}

impl Head {
    /// The index and offsets of this entry.
    pub(crate) fn span(&self) -> Fault {
        Fault::new(self.index..Index(self.index.0 + 1), self.base_offset..self.next_offset())
    }
}

impl Walk<'_> {
    /// The part of the segment of `index` that RocksDB holds: where it starts, and the index and offset after it.
    fn written_segment(&self, index: Index) -> Result<Option<(Segment, Index, Offset)>> {
        let state = self.partition.live()?;
        let unwritten = state.tail.first_behind(state.written_seq);
        let end =
            unwritten.map_or((state.next_index(), state.end), |at| (at.index, at.base_offset));
        let (first, purged) = (state.first, state.purged);
        drop(state);
        let segments = self.partition.segments.lock();
        let after = segments.partition_point(|segment| segment.first <= index);
        let Some(mut start) = segments[..after].last().copied() else { return Ok(None) };
        if let Some(purged) = purged.filter(|_| start.first < first) {
            start = Segment {
                first,
                first_offset: purged.next_offset,
                position: purged.position,
                ..start
            };
        }
        let end = segments.get(after).map_or(end, |next| end.min((next.first, next.first_offset)));
        Ok((first..end.0).contains(&index).then_some((start, end.0, end.1)))
    }

    /// The last place from `start` up to `index` whose offset and position are known without reading entries.
    fn anchor(&self, db: &Db, start: Segment, index: Index, until: Offset) -> Segment {
        if start.first == index {
            return start;
        }
        // The rows below the compacted offset describe compacted batches.
        let from = start.first_offset.max(self.partition.state.lock().compaction.compacted_end);
        let row = SparseIndex::new(db, self.partition.id)
            .last_where(from, until, |row| row.index <= index);
        let row = row.ok().flatten().filter(|row| row.offset >= from && row.index > start.first);
        row.map_or(start, |row| Segment {
            first: row.index,
            first_offset: row.offset,
            position: row.position,
            ..start
        })
    }

    /// Visits the written entries and the gaps that overlap `range`, each with its position, which is too low after a gap.
    pub(crate) fn scan(
        &self,
        mut range: Range<Index>,
        mut visit: impl FnMut(Met<'_>, u64) -> Result<ControlFlow<()>>,
    ) -> Result<()> {
        let db = self.core.read()?;
        while !range.is_empty()
            && let Some((start, end, end_offset)) = self.written_segment(range.start)?
        {
            let Segment { first: mut index, first_offset: mut offset, mut position, bucket } =
                self.anchor(&db, start, range.start, end_offset);
            let _sst_files = db.reserve_ssts(bucket)?;
            let mut rows = Rows::new(self, &db, bucket, index..end);
            while index < end.min(range.end) {
                let head = rows.advance()?;
                let (next, next_offset) =
                    head.map_or((end, end_offset), |at| (at.index, at.base_offset));
                let gap = Met::Gap(Fault::new(index..next, offset..next_offset));
                if next > index.max(range.start) && visit(gap, position)?.is_break() {
                    return Ok(());
                }
                let Some(head) = head else { break };
                if range.contains(&next) && visit(Met::Row(head, &rows), position)?.is_break() {
                    return Ok(());
                }
                (index, offset) = (Index(next.0 + 1), head.next_offset());
                position += head.batch_bytes();
            }
            range.start = end;
        }
        Ok(())
    }

    /// Verifies entries of `range` on the disk, up to about `bytes_max`, and records their faults. Returns the bytes verified.
    pub(crate) fn verify(&self, range: Range<Index>, bytes_max: usize) -> Result<usize> {
        self.record_damage(range, |bytes, _| bytes < bytes_max)
    }

    /// Records the damage that starts at `index`, unless it is known. Returns whether `index` is in a fault.
    pub(crate) fn locate(&self, index: Index) -> Result<bool> {
        let is_known = || self.partition.state.lock().faults.at(index).is_some();
        if !is_known() {
            let goes_on = |bytes, is_damaged| is_damaged && bytes < LOCATE_BYTES_MAX;
            self.record_damage(index..Index(u64::MAX), goes_on)?;
        }
        Ok(is_known())
    }

    fn record_damage(
        &self,
        range: Range<Index>,
        goes_on: impl Fn(usize, bool) -> bool,
    ) -> Result<usize> {
        let (mut bytes, mut run) = (0, None::<Fault>);
        Walk { uses_caches: false, bytes: 0, ..*self }.scan(range, |met, _| {
            let fault = match met {
                Met::Gap(gap) => Some(gap),
                Met::Row(head, rows) => {
                    bytes += RECORD_HEADER_BYTES + head.payload_bytes;
                    rows.intact_payload(&head)?.is_none().then(|| head.span())
                }
            };
            run = match (run.take(), fault) {
                (Some(run), Some(next)) => Some(run.through(&next)),
                (Some(run), None) => self.record(&run).map(|()| None)?,
                (None, fault) => fault,
            };
            Ok(proceed(goes_on(bytes, run.is_some())))
        })?;
        run.map_or(Ok(()), |run| self.record(&run))?;
        Ok(bytes)
    }

    fn record(&self, fault: &Fault) -> Result<()> {
        let Fault { entries, offsets } = fault;
        let parts = self.partition.parts(entries.start, entries.end);
        let is_new = self.core.change_faults(self.partition, |state| {
            let is_new = state.generation == self.generation && state.faults.add(fault.clone());
            state.local_repairs = if is_new { 0 } else { state.local_repairs };
            is_new
        })?;
        if is_new {
            tracing::error!(
                partition = %self.partition.id,
                entries = ?(entries.start.0..entries.end.0),
                offsets = ?(offsets.start.0..offsets.end.0),
                "entries are corrupt and need repair"
            );
            for (segment, ..) in parts {
                self.core.condemn_bucket(segment.bucket, &"entries cannot be read");
            }
            self.core.announce_fault();
        }
        Ok(())
    }

    /// If `index` is in a gap, a head that stands for the gap: it has the last index, all offsets, no bytes, and the latest
    /// timestamp that the gap can have.
    pub(super) fn gap_head(&self, index: Index) -> Result<Option<Head>> {
        let mut found = None;
        self.scan(index..Index(index.0 + 1), |met, _| {
            if let Met::Gap(gap) = met {
                found = Some(gap);
            }
            Ok(ControlFlow::Break(()))
        })?;
        let Some(Fault { entries, offsets }) = found else { return Ok(None) };
        let after =
            SparseIndex::new(&*self.core.read()?, self.partition.id).ceiling(offsets.end)?;
        let (state, index) = (self.partition.live()?, Index(entries.end.0 - 1));
        let bound = after.map(|row| row.max_timestamp_before);
        let bound = bound.or(state.totals().map(|totals| totals.max_timestamp));
        let record_count = u32::try_from(offsets.end.0 - offsets.start.0).ok();
        Ok(record_count.zip(state.term_at(index)).map(|(record_count, term)| Head {
            index,
            term,
            kind: if record_count == 0 { EntryKind::Blank } else { EntryKind::Batch },
            base_offset: offsets.start,
            record_count,
            max_timestamp: bound.unwrap_or_else(clock::now_ms),
            payload_bytes: 0,
        }))
    }
}

/// Continues a scan if `condition` holds.
pub(crate) fn proceed(condition: bool) -> ControlFlow<()> {
    if condition { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
}
