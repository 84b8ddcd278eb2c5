//! What one partition's log is, in memory: a pure state machine that turns calls into commands.
//!
//! Invariants:
//! - `first..next` are the entries the log holds; it is empty when `first == next`.
//! - Every change of durable state leaves as one [`Op`], in the order of `seq`.
//! - Nothing here does I/O or blocks.

pub(crate) mod aborted;
mod append;
pub(crate) mod append_times;
pub(crate) mod command;
pub(crate) mod completion;
pub(crate) mod cursors;
pub(crate) mod partition;
pub(crate) mod read_cache;
pub(crate) mod reclamation;
pub(crate) mod sparse;
pub(crate) mod survey;
pub(crate) mod tail;
pub(crate) mod tail_cache;
pub(crate) mod unexpired;
pub(crate) mod unindexed;
pub(crate) mod view;

use std::collections::VecDeque;

use bytes::Bytes;

use self::aborted::Cache;
pub(crate) use self::append::{Prepared, PreparedEntries};
use self::append_times::AppendTimes;
use self::command::{Committed, Home, Op, RowChange, SparseCut, Truncation};
use self::cursors::{Oldest, Sweep};
use self::tail::Tail;
use self::unexpired::Unexpired;
use self::unindexed::Unindexed;
use crate::clock;
use crate::encoding::compaction::{KeyIndex, readiness};
use crate::encoding::entry::{Epoch, LogId, LogState};
use crate::encoding::faults::{EndRow, Fault, Faults};
use crate::encoding::keys::{self, Area, Tag};
use crate::encoding::record::Head;
use crate::encoding::rows::{self, CompactionRow, PurgedRow, Segment, SparseRow, Truncated};
use crate::encoding::savings::Savings;
use crate::ids::{Index, Offset, PartitionId, Term};
use crate::store::starts::Bounds;

/// Records that were truncated in format 3, which noted none, lay at most so far behind the end: they were not committed.
const UNCOMMITTED_MAX: i64 = 1 << 20;

/// What is known of the sparse index while appending.
#[derive(Debug, Default)]
pub(crate) struct Sparse {
    bytes_since: usize,
    recent: VecDeque<Offset>,
    /// Whether rows below `recent` may exist.
    older: bool,
}

/// What all entries of a log come to, also those that are gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Totals {
    /// At least the largest timestamp of a batch; -1 when there is none.
    pub(crate) max_timestamp: i64,
    /// Bytes of all batches.
    pub(crate) position: u64,
    /// Bytes of entries since the last row of the sparse index.
    pub(crate) since_row: usize,
}

/// What one partition's log is. The fields that every append uses come first, so that they share cache lines.
#[derive(Debug, Default)]
#[repr(C)]
pub(crate) struct State {
    pub(crate) deleted: bool,
    /// Whether `committed` has moved since it was last on its way to the disk.
    pub(crate) committed_moved: bool,
    seq: u64,
    /// The command up to which RocksDB has everything.
    pub(crate) written_seq: u64,
    /// `None` when the log never held anything.
    pub(crate) next: Option<Index>,
    pub(crate) last: Option<LogId>,
    pub(crate) end: Offset,
    /// `None` while the entries of before a restart or truncation have not been looked at.
    totals: Option<Totals>,
    pub(crate) tail: Tail,
    pub(crate) epochs: Vec<Epoch>,
    sparse: Sparse,
    pub(crate) committed: Option<Committed>,
    /// The checkpoint saved last, until RocksDB has it.
    pub(crate) checkpoint: Option<(u64, Bytes)>,
    pub(crate) aborted: Cache,
    /// The log's compaction state, as it will be once everything that is queued is written, but for `compacted_end`, which moves
    /// when its batches can be read.
    pub(crate) compaction: CompactionRow,

    /// Counts the changes that can invalidate a read under way.
    pub(crate) generation: u64,
    /// Counts the changes of compacted batches and of faults, which invalidate cached reads.
    pub(crate) revision: u64,
    pub(crate) first: Index,
    pub(crate) purged: Option<PurgedRow>,
    pub(crate) log_start: Offset,
    /// Bytes of all batches before the one that holds the log start, once somebody asked.
    pub(crate) start_position: Option<u64>,
    /// The truncation that came last.
    pub(crate) truncated_seq: u64,
    pub(crate) vote: Option<Bytes>,
    /// What was truncated of the key index. Its rows were deleted, and may still lie in SST files.
    pub(crate) truncated: Truncated,
    pub(crate) unindexed: Unindexed,
    pub(crate) append_times: AppendTimes,
    pub(crate) savings: Savings,
    pub(crate) oldest: Option<Oldest>,
    /// Counts the changes that begin another compaction state.
    pub(crate) compaction_epoch: u64,
    /// The compaction epoch and the compacted faults when these were last narrowed.
    pub(crate) narrowed: Option<(u64, Vec<std::ops::Range<Offset>>)>,
    /// How far cleaning has come with the marks.
    pub(crate) sweep: Sweep,
    pub(crate) unexpired: Unexpired,
    /// The offset from which on the log is dirty, and the largest timestamp of the batch there, once somebody asked.
    pub(crate) oldest_dirty: Option<(Offset, i64)>,
    pub(crate) faults: Faults,
    pub(crate) has_unsaved_faults: bool,
    /// Calls of `repair_locally` since the last fault was found.
    pub(crate) local_repairs: u8,
}

/// What is on disk of a log.
#[derive(Debug)]
pub(crate) struct Found {
    pub(crate) purged: Option<PurgedRow>,
    pub(crate) log_start: Offset,
    pub(crate) epochs: Vec<Epoch>,
    pub(crate) vote: Option<Bytes>,
    pub(crate) committed: Option<Bytes>,
    /// The first entry that can be there, by the directory.
    pub(crate) first: Option<Index>,
    /// The last entry that is not purged.
    pub(crate) last: Option<Head>,
    pub(crate) segments: Vec<Segment>,
    pub(crate) compaction: Option<CompactionRow>,
    /// What was truncated of a key index; `None` when that is not known, as it was written in format 3.
    pub(crate) truncated: Option<Truncated>,
    pub(crate) faults: Faults,
    pub(crate) end: Option<EndRow>,
    /// Whether `last` comes from `end`, because the entry could not be read.
    pub(crate) is_last_unread: bool,
    pub(crate) savings: Savings,
}

/// What a change frees or takes in the tail cache.
#[derive(Debug)]
pub(crate) struct Change {
    pub(crate) op: Op,
    pub(crate) seq: u64,
    pub(crate) cached: usize,
    pub(crate) freed: usize,
}

impl Totals {
    /// Those of a log of which only what was purged is known.
    fn after(purged: Option<PurgedRow>) -> Self {
        let position = purged.map_or(0, |row| row.position);
        Self { max_timestamp: -1, position, since_row: 0 }
    }
}

impl State {
    /// The log of a new partition.
    pub(crate) fn new() -> Self {
        Self { totals: Some(Totals::after(None)), start_position: Some(0), ..Self::default() }
    }

    /// Where what is not compacted begins: the first offset that is read from the Raft entries.
    pub(crate) fn floor(&self) -> Offset {
        self.log_start.max(self.compaction.compacted_end)
    }

    /// Where the Raft entries begin that are read, if that is where the compacted part ends.
    fn compacted_position(&self) -> Option<u64> {
        let compacted_end = self.compaction.compacted_end;
        (compacted_end > Offset(0) && self.log_start <= compacted_end)
            .then_some(self.compaction.position)
    }

    /// Whether RocksDB may have rows of a compaction state.
    pub(crate) fn has_compaction_state(&self) -> bool {
        self.compaction != CompactionRow::default()
    }

    /// Which rows of its key index count.
    pub(crate) fn bounds(&self) -> Bounds {
        // While old records are entered, what supersedes them is not there yet.
        let is_ready = readiness(&self.compaction, self.log_start) == KeyIndex::Ready;
        let passed = if is_ready { self.compaction.passed() } else { Offset(0) };
        Bounds { start: self.log_start, passed, truncated: self.truncated }
    }

    /// Gives a new compaction state a number by which none of its rows are taken for those of an earlier log with the same id, which
    /// RocksDB may still have, deleted. `latest` is the number of RocksDB's last change: the earlier ones are below it.
    pub(crate) fn begin_compaction_state(&mut self, latest: u64) {
        if !self.has_compaction_state() {
            self.compaction.area = u32::try_from(latest & u64::from(u32::MAX)).unwrap_or(0).max(1);
        }
    }

    /// Where the log's rows are in `keys` and `compacted`.
    pub(crate) fn area(&self, id: PartitionId) -> Area {
        Area { id, number: self.compaction.area }
    }

    /// A log as found on disk.
    pub(crate) fn recovered(found: Found) -> Self {
        let purged_index = found.purged.map(|row| row.purged.index.0.saturating_add(1));
        let end =
            found.last.map_or(found.purged.map_or(Offset(0), |row| row.next_offset), |last| {
                last.next_offset()
            });
        let last = found
            .last
            .map(|last| LogId { term: last.term, index: last.index })
            .or(found.purged.map(|row| row.purged));
        let next = last.map(|last| Index(last.index.0.saturating_add(1)));
        let first = match (found.first, found.last) {
            (Some(first), Some(_)) => Index(first.0.max(purged_index.unwrap_or(0))),
            _ => next.unwrap_or_default(),
        };
        let kept = found.last.is_some();
        let purged_offset = found.purged.map_or(Offset(0), |row| row.next_offset);
        let purged_position = found.purged.map_or(0, |row| row.position);
        let compaction = found.compaction.unwrap_or_default();
        let (index_from, pass_until) =
            (compaction.index_from.min(end), compaction.pass_until.min(end));
        let compaction = CompactionRow { index_from, pass_until, ..compaction };
        let truncated = found.truncated.unwrap_or(Truncated {
            from: Offset(0),
            until: Offset(end.0.saturating_add(UNCOMMITTED_MAX)),
        });
        // What was purged and is compacted can be read all the same.
        let log_start = if compaction.compacted_end >= purged_offset {
            found.log_start
        } else {
            found.log_start.max(purged_offset)
        };
        let start_position =
            if found.log_start <= compaction.compacted_end && compaction.compacted_end.0 > 0 {
                Some(compaction.position)
            } else {
                (found.log_start <= purged_offset).then_some(purged_position)
            };
        Self {
            first,
            next,
            last,
            purged: found.purged,
            log_start,
            start_position,
            compaction,
            truncated,
            end,
            totals: if kept { None } else { Some(Totals::after(found.purged)) },
            epochs: found.epochs,
            vote: found.vote,
            committed: found.committed.as_deref().map(Committed::from_slice),
            savings: found.savings,
            faults: found.faults,
            sparse: Sparse { older: kept, ..Sparse::default() },
            ..Self::default()
        }
    }

    /// Both ends of the log.
    pub(crate) fn log_state(&self) -> LogState {
        LogState {
            purged: self.purged.map(|row| row.purged),
            last: self.last,
            log_start_offset: self.log_start,
            end_offset: self.end,
        }
    }

    /// The index behind the last entry; `first` when there is none.
    pub(crate) fn next_index(&self) -> Index {
        self.next.unwrap_or(self.first)
    }

    pub(crate) fn end_row(&self) -> EndRow {
        EndRow { next: self.next_index(), offset: self.end }
    }

    /// The indexes and offsets of all entries.
    pub(crate) fn held(&self) -> Fault {
        let start = self.purged.map_or(Offset(0), |row| row.next_offset);
        Fault::new(self.first..self.next_index(), start..self.end)
    }

    /// The term of an entry that the log holds, by its epochs.
    pub(crate) fn term_at(&self, index: Index) -> Option<Term> {
        let begun = &self.epochs[..self.epochs.partition_point(|epoch| epoch.first_index <= index)];
        begun.last().filter(|_| self.held().entries.contains(&index)).map(|epoch| epoch.term)
    }

    /// Forgets the faults of what the log no longer holds; true if there were any.
    pub(crate) fn clip_faults(&mut self) -> bool {
        let has_changed = self.faults.clip(&self.held(), self.log_start);
        self.has_unsaved_faults |= has_changed;
        has_changed
    }

    /// What the log comes to; `None` when the entries must be looked at first.
    pub(crate) fn totals(&self) -> Option<Totals> {
        self.totals
    }

    /// Supplies what [`State::totals`] did not know.
    pub(crate) fn set_totals(&mut self, totals: Totals) {
        if self.totals.is_none() {
            self.totals = Some(totals);
            self.sparse.bytes_since = totals.since_row;
        }
    }

    /// Whether RocksDB still has rows of the sparse index that a truncation takes away.
    pub(crate) fn has_stale_rows(&self) -> bool {
        self.written_seq < self.truncated_seq
    }

    /// Whether any command is still queued.
    pub(crate) fn has_unwritten(&self) -> bool {
        self.written_seq < self.seq
    }

    /// Bytes of all batches up to the end of what was purged.
    pub(crate) fn purged_position(&self) -> u64 {
        self.purged.map_or(0, |row| row.position)
    }

    /// Moves the log start forward to `start`.
    pub(crate) fn set_log_start(&mut self, start: Offset) {
        assert!(start >= self.log_start, "only a truncation or reset moves the log start back");
        assert!(start <= self.end, "the log start offset never passes the end offset");
        self.log_start = start;
        self.clip_faults();
        self.start_position = self.compacted_position();
        if start == self.end
            && let Some(totals) = &mut self.totals
        {
            // Nothing is left that a timestamp would be of: one that lay far ahead is forgotten too.
            totals.max_timestamp = -1;
            self.start_position = Some(totals.position);
        }
    }

    /// The number of the next command.
    pub(crate) fn next_seq(&mut self) -> u64 {
        self.seq += 1;
        self.seq
    }

    /// The number of the last command.
    pub(crate) fn last_seq(&self) -> u64 {
        self.seq
    }

    /// Asserts what holds after every change. `previous` is the number of the command before it.
    pub(crate) fn check_change(&self, change: &Change, previous: u64) {
        assert_eq!(change.seq, previous + 1, "the commands of a log are numbered consecutively");
        assert_eq!(change.seq, self.seq, "every change leaves as one command");
        if let Some(last) = self.tail.last() {
            assert_eq!(Some(Index(last.index.0 + 1)), self.next, "the tail ends at the last index");
            assert_eq!(last.next_offset(), self.end, "the tail ends at the end offset");
        }
    }

    /// What an entry at `index` is, if memory knows it.
    pub(crate) fn head(&self, index: Index) -> Option<Head> {
        self.tail.get(index).map(Head::of)
    }

    /// Removes every entry after `last`, which is kept, or all of them.
    pub(crate) fn truncate_after(&mut self, id: PartitionId, last: Option<Head>) -> Option<Change> {
        assert!(
            last.is_none_or(|head| head.index >= self.first),
            "a truncation never reaches into the purged entries"
        );
        let from = last.map_or(self.first, |head| Index(head.index.0 + 1));
        let next = self.next.filter(|next| *next > from)?;
        let (to_last, end) = (Index(next.0 - 1), self.end);
        let freed = self.tail.truncate_after(last.map(|head| head.index));
        let dropped = self.epochs.partition_point(|epoch| epoch.first_index < from);
        let epochs = self.epochs.drain(dropped..).map(|epoch| epoch.term).collect();
        self.last = match last {
            Some(head) => Some(LogId { term: head.term, index: head.index }),
            None => self.purged.map(|row| row.purged),
        };
        self.end = match last {
            Some(head) => head.next_offset(),
            None => self.purged.map_or(Offset(0), |row| row.next_offset),
        };
        self.next = self.last.map(|last| Index(last.index.0 + 1));
        // What comes here now is entered with its batch.
        self.compaction.index_from = self.compaction.index_from.min(self.end);
        self.compaction.pass_until = self.compaction.pass_until.min(self.end);
        let truncated = (self.has_compaction_state() && self.end < end).then(|| {
            self.truncated.add(self.end, end);
            self.truncated
        });
        let log_start = (self.log_start > self.end).then_some(self.end);
        if log_start.is_some() {
            self.log_start = self.end;
            self.start_position = self.compacted_position();
        }
        self.totals = if last.is_some() { None } else { Some(Totals::after(self.purged)) };
        self.generation += 1;
        self.append_times.rewind();
        self.unindexed.truncate(self.end);
        self.clip_faults();
        let deletes = Vec::from_iter(self.truncate_aborted(id, self.end));
        let sparse = self.cut_sparse();
        let behind_compacted = self.row_behind_compacted();
        let seq = self.next_seq();
        self.truncated_seq = seq;
        let entered = Vec::new();
        let op = Op::Truncate(Box::new(Truncation {
            from,
            to_last,
            epochs,
            sparse,
            behind_compacted,
            log_start,
            entered,
            truncated,
            deletes,
            end: self.end,
        }));
        Some(Change { op, seq, cached: 0, freed })
    }

    /// Forgets the aborted transactions with markers from `end` on; the change that deletes their rows, if there may be any.
    pub(crate) fn truncate_aborted(&mut self, id: PartitionId, end: Offset) -> Option<RowChange> {
        self.aborted.truncate(end).map(|markers| aborted::delete(id, markers))
    }

    /// The row of the sparse index behind the compacted part, when the log ends there: it goes with those of what was truncated, and
    /// nothing else says where that part ends.
    fn row_behind_compacted(&self) -> Option<SparseRow> {
        let compaction = &self.compaction;
        let is_end = compaction.compacted_end > Offset(0) && compaction.compacted_end == self.end;
        is_end.then(|| SparseRow {
            offset: compaction.compacted_end,
            index: self.first.max(Index(compaction.compacted_upto.index.0.saturating_add(1))),
            max_timestamp_before: compaction.max_timestamp,
            position: compaction.position,
        })
    }

    fn cut_sparse(&mut self) -> SparseCut {
        let kept = self.sparse.recent.partition_point(|offset| *offset < self.end);
        let points: Vec<Offset> = self.sparse.recent.drain(kept..).collect();
        if kept == 0 && self.sparse.older {
            SparseCut::From(self.end)
        } else {
            SparseCut::Points(points)
        }
    }

    /// Forgets entries up to and including `upto`; `next_offset` is the offset behind it, `position` the
    /// bytes of all batches before that.
    pub(crate) fn purge(
        &mut self,
        upto: LogId,
        next_offset: Offset,
        position: u64,
    ) -> Option<Change> {
        if self.purged.is_some_and(|row| row.purged.index >= upto.index) {
            return None;
        }
        let row = PurgedRow { purged: upto, next_offset, position };
        let freed = self.tail.purge(upto.index);
        let next = Index(upto.index.0.saturating_add(1));
        let all = self.last.is_none_or(|last| last.index <= upto.index);
        if all {
            self.last = Some(upto);
            self.next = Some(next);
            self.end = next_offset;
        }
        self.first = next;
        self.purged = Some(row);
        let compacted_end = self.compaction.compacted_end;
        let log_start = (next_offset > self.floor()).then_some(next_offset);
        if log_start.is_some() {
            self.log_start = next_offset;
            self.start_position = Some(position);
        }
        self.generation += 1;
        self.clip_faults();
        let begun = self.epochs.partition_point(|epoch| epoch.first_index <= next);
        let epochs = self.epochs.drain(..begun.saturating_sub(1)).map(|epoch| epoch.term).collect();
        let seq = self.next_seq();
        let op = Op::Purge {
            row,
            epochs,
            all,
            compacted_end: compacted_end.min(next_offset),
            log_start,
        };
        Some(Change { op, seq, cached: 0, freed })
    }

    /// Begins anew behind `boundary`, with what is staged if that is everything below `next_offset`.
    pub(crate) fn reset(
        &mut self,
        id: PartitionId,
        boundary: LogId,
        next_offset: Offset,
    ) -> Change {
        let mut compaction_rows = self.reset_compaction_state(id, boundary, next_offset);
        // A compacted part begins at 0 until the log start is set, even if no batch is left of it.
        let has_compacted = self.compaction.compacted_end == next_offset;
        let log_start = if has_compacted { Offset(0) } else { next_offset };
        self.append_times.rewind();
        self.append_times.unknown_ms = if has_compacted { clock::now_ms() } else { 0 };
        let (key, value) = self.append_times.unknown_row(id);
        compaction_rows.push(RowChange::Put { home: Home::Meta, key, value: value.into() });
        compaction_rows.extend(self.truncate_aborted(id, Offset(0)));
        let position = self.compaction.position;
        let row = PurgedRow { purged: boundary, next_offset, position };
        let freed = self.tail.truncate_after(None);
        let epochs = self.epochs.drain(..).map(|epoch| epoch.term).collect();
        self.last = Some(boundary);
        self.first = Index(boundary.index.0.saturating_add(1));
        self.next = Some(self.first);
        self.purged = Some(row);
        self.log_start = log_start;
        self.end = next_offset;
        self.start_position = Some(position);
        self.totals = Some(Totals::after(Some(row)));
        self.sparse = Sparse::default();
        self.savings = Savings::default();
        self.has_unsaved_faults |= !std::mem::take(&mut self.faults).is_empty();
        self.generation += 1;
        let seq = self.next_seq();
        Change { op: Op::Reset { row, log_start, epochs, compaction_rows }, seq, cached: 0, freed }
    }

    /// Begins another compaction state; the rows that change for it.
    fn reset_compaction_state(
        &mut self,
        id: PartitionId,
        boundary: LogId,
        next_offset: Offset,
    ) -> Vec<RowChange> {
        self.compaction_epoch += 1;
        self.sweep = Sweep::default();
        self.unexpired = Unexpired::default();
        self.oldest_dirty = None;
        self.unindexed = Unindexed::default();
        if !self.has_compaction_state() {
            return Vec::new();
        }
        let old = self.compaction;
        let is_staged = old.staged == next_offset;
        self.compaction = CompactionRow {
            keyed: old.keyed,
            area: old.area.wrapping_add(1),
            index_from: next_offset,
            built_to: next_offset,
            ..CompactionRow::default()
        };
        let mut dropped = vec![old.area];
        if is_staged {
            self.compaction.compacted_upto = boundary;
            self.compaction.compacted_end = next_offset;
            self.compaction.bytes = old.staged_bytes;
            self.compaction.offset_sum = old.staged_offset_sum;
            self.compaction.position = old.staged_bytes;
            self.compaction.max_timestamp = old.staged_max_timestamp;
            // What is staged is entered as any other old data is, marks included.
            self.compaction.built_to = Offset(0);
        } else if old.staging {
            dropped.push(old.area.wrapping_add(1));
            self.compaction.area = self.compaction.area.wrapping_add(1);
        }
        let mut changes: Vec<_> =
            dropped.into_iter().flat_map(|number| clear_area(Area { id, number })).collect();
        changes.push(put_compaction(id, &self.compaction));
        changes
    }

    /// Ends the log.
    pub(crate) fn delete(&mut self) -> Change {
        self.deleted = true;
        self.faults = Faults::default();
        self.generation += 1;
        let freed = self.tail.truncate_after(None);
        let seq = self.next_seq();
        Change { op: Op::Delete, seq, cached: 0, freed }
    }

    /// Notes that RocksDB has everything up to command `seq`.
    pub(crate) fn written(&mut self, seq: u64) {
        assert!(seq > self.written_seq, "commands reach RocksDB in order, once each");
        assert!(seq <= self.seq, "RocksDB has only commands that were submitted");
        self.written_seq = seq;
        self.aborted.written(self.written_seq);
        if self.checkpoint.as_ref().is_some_and(|(saved, _)| *saved <= seq) {
            self.checkpoint = None;
        }
    }
}

/// Removes everything of an area.
pub(crate) fn clear_area(area: Area) -> [RowChange; 2] {
    let (start, end) = area.bounds();
    let (also_start, also_end) = (start.clone(), end.clone());
    [
        RowChange::DeleteRange { home: Home::Keys, start, end },
        RowChange::DeleteRange { home: Home::Compacted, start: also_start, end: also_end },
    ]
}

/// Writes a compaction row.
pub(crate) fn put_compaction(id: PartitionId, row: &CompactionRow) -> RowChange {
    let value = Bytes::from(rows::compaction(row));
    RowChange::Put { home: Home::Meta, key: keys::one(Tag::Compaction, id), value }
}

#[cfg(test)]
mod tests {
    use super::{Offset, State};

    #[test]
    #[should_panic(expected = "the log start offset never passes the end offset")]
    fn the_log_start_cannot_pass_the_end() {
        State::new().set_log_start(Offset(1));
    }

    #[test]
    #[should_panic(expected = "commands reach RocksDB in order")]
    fn commands_cannot_be_applied_out_of_order() {
        let mut state = State::new();
        let first = state.next_seq();
        let second = state.next_seq();
        state.written(second);
        state.written(first);
    }
}
