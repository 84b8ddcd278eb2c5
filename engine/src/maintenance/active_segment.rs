//! Finds where Kafka's active segment would begin in a log. Compaction leaves the log alone from there on.
//!
//! There are no segment files. Kafka's rule (`LogSegment.shouldRoll`) is applied to the committed batches after the fact: a batch
//! starts a new segment if it does not fit into the current one, or if its timestamp is too far after that of the segment's first
//! batch. Nothing is stored: after a restart the first segment begins where cleaning ended.
//!
//! Invariant: each batch is examined once, and only the index intervals in which a segment may roll are read.
//!
//! Not here: rolling by the wall clock (`server/broker/src/tasks/compaction/uncleaned.rs`).

use crate::encoding::entry::EntryKind;
use crate::encoding::record::Head;
use crate::error::Result;
use crate::ids::{Index, Offset};
use crate::log::read::Want;
use crate::log::{PartitionLog, SCAN_BYTES};
use crate::state::sparse::SparseIndex;

/// Scans of about [`SCAN_BYTES`] in one call: 16 MiB.
const SCANS_MAX: usize = 64;

/// The active segment of one log, kept up to date by [`PartitionLog::roll_segments`].
#[derive(Debug, Clone, Copy, Default)]
pub struct ActiveSegment {
    /// The compaction epoch that this was computed for; `None` before the first use.
    epoch: Option<u64>,
    start: Offset,
    /// Byte position and largest timestamp of its first batch; `None` while it is empty.
    first: Option<(u64, i64)>,
    next: Cursor,
}

/// The first entry that has not been examined.
#[derive(Debug, Clone, Copy, Default)]
struct Cursor {
    offset: Offset,
    index: Index,
    position: u64,
}

/// When a segment rolls.
#[derive(Debug, Clone, Copy)]
struct Limits {
    span_ms: i64,
    bytes: u64,
}

impl ActiveSegment {
    /// Its base offset.
    #[must_use]
    pub fn start(&self) -> Offset {
        self.start
    }

    /// Whether it can hold batches that end at byte `position` and have timestamps up to `timestamp`.
    fn holds(&self, position: u64, timestamp: i64, limits: Limits) -> bool {
        self.first.is_some_and(|(start, first_ms)| {
            position.saturating_sub(start) <= limits.bytes
                && (first_ms < 0 || timestamp.saturating_sub(first_ms) <= limits.span_ms)
        })
    }

    /// Adds the next entry, rolling first if it does not fit.
    fn add(&mut self, head: &Head, limits: Limits) {
        self.next.index = Index(head.index.0.saturating_add(1));
        if head.kind != EntryKind::Batch {
            return;
        }
        let end = self.next.position.saturating_add(head.payload_bytes as u64);
        if !self.holds(end, head.max_timestamp, limits) {
            self.start = self.start.max(head.base_offset);
            self.first = Some((self.next.position, head.max_timestamp));
        }
        (self.next.offset, self.next.position) = (head.next_offset(), end);
    }
}

impl PartitionLog {
    /// Advances `segment` over the batches below `until`, which must be committed. A segment holds at most `bytes_max` bytes, and
    /// timestamps up to `span_ms_max` after that of its first batch. Reads about 16 MiB at most, and nothing if there are no new
    /// batches; returns false if it must be called again to reach `until`.
    ///
    /// # Errors
    /// As [`PartitionLog::read`].
    pub fn roll_segments(
        &self,
        segment: &mut ActiveSegment,
        until: Offset,
        span_ms_max: i64,
        bytes_max: u64,
    ) -> Result<bool> {
        self.check_open()?;
        let limits = Limits { span_ms: span_ms_max, bytes: bytes_max };
        for _ in 0..SCANS_MAX {
            let state = self.partition.live()?;
            // A pass that was interrupted had found everything below its bound cleanable.
            let floor = state.floor().max(state.compaction.bound());
            let (epoch, generation) = (state.compaction_epoch, state.generation);
            let until = until.min(state.end);
            drop(state);
            segment.start = segment.start.max(floor);
            if until <= floor {
                return Ok(true);
            }
            if segment.epoch != Some(epoch) || segment.next.offset < floor {
                *segment = self.empty_segment(epoch, floor)?;
                continue;
            }
            if segment.next.offset >= until {
                return Ok(true);
            }
            self.skip_to_roll(segment, until, limits)?;
            if self.scan_for_rolls(segment, generation, until, limits)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn empty_segment(&self, epoch: u64, offset: Offset) -> Result<ActiveSegment> {
        let ((_, index), (_, position)) = (self.index_of(offset)?, self.position(offset)?);
        let next = Cursor { offset, index, position };
        Ok(ActiveSegment { epoch: Some(epoch), start: offset, first: None, next })
    }

    /// Moves the cursor to the last row of the offset index before which the segment cannot have rolled.
    fn skip_to_roll(
        &self,
        segment: &mut ActiveSegment,
        until: Offset,
        limits: Limits,
    ) -> Result<()> {
        self.settle()?;
        let db = self.handle.core.read()?;
        let from = segment.next.offset;
        let row = SparseIndex::new(&db, self.id()).last_where(from, until, |row| {
            row.offset <= from || segment.holds(row.position, row.max_timestamp_before, limits)
        })?;
        if let Some(row) = row.filter(|row| row.offset > from) {
            segment.next = Cursor { offset: row.offset, index: row.index, position: row.position };
        }
        Ok(())
    }

    /// Examines about [`SCAN_BYTES`] of entries; whether there are no more below `until`.
    fn scan_for_rolls(
        &self,
        segment: &mut ActiveSegment,
        generation: u64,
        until: Offset,
        limits: Limits,
    ) -> Result<bool> {
        let (mut scanned, mut bytes) = (*segment, 0);
        let walk = self.walk(generation, SCAN_BYTES).over_gaps();
        let walked = walk.run(segment.next.index, Index(u64::MAX), |head| {
            if head.base_offset >= until || head.next_offset() > until {
                return Want::Stop;
            }
            scanned.add(head, limits);
            bytes += head.payload_bytes;
            if bytes < SCAN_BYTES { Want::Skip } else { Want::Stop }
        })?;
        if walked.is_some() {
            *segment = scanned;
        }
        Ok(walked.is_some() && bytes < SCAN_BYTES)
    }
}
