//! What the writer is asked to do: one command is one call of the public interface.

use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use smallvec::SmallVec;

use crate::encoding::compaction::row::KeyRows;
use crate::encoding::entry::Epoch;
use crate::encoding::faults::{EndRow, Fault};
use crate::encoding::keys::BucketId;
use crate::encoding::record::Head;
use crate::encoding::rows::{AppendTimeRow, BucketState, PurgedRow, SparseRow, Truncated};
use crate::encoding::savings::Savings;
use crate::encoding::usage::UsageRow;
use crate::encoding::{batch, record};
use crate::ids::{Index, Offset, Term};
use crate::state::completion::Completion;
use crate::state::partition::Partition;

/// A committed position, which is opaque. A short one needs no allocation.
pub(crate) type Committed = SmallVec<[u8; 24]>;

/// An entry as RocksDB stores it.
#[derive(Debug)]
pub(crate) struct StoredRecord {
    pub(crate) index: Index,
    pub(crate) base_offset: Offset,
    /// Bytes of all batches before it.
    pub(crate) position: u64,
    pub(crate) value: Bytes,
    /// What its records add to the key index, in a log that has one.
    pub(crate) rows: Option<Box<KeyRows>>,
}

/// A family with rows that a [`Op::Rows`] changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Home {
    Meta,
    Keys,
    Compacted,
    Node,
}

/// A change of one row, or of many that lie together.
#[derive(Debug)]
pub(crate) enum RowChange {
    Put {
        home: Home,
        key: Vec<u8>,
        value: Bytes,
    },
    Delete {
        home: Home,
        key: Vec<u8>,
    },
    /// The rows `start..end`.
    DeleteRange {
        home: Home,
        start: Vec<u8>,
        end: Vec<u8>,
    },
    /// Rows of the key index.
    Enter(KeyRows),
}

impl RowChange {
    /// The bytes it takes in a batch, about.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Put { key, value, .. } => key.len() + value.len(),
            Self::Delete { key, .. } => key.len(),
            Self::DeleteRange { start, end, .. } => start.len() + end.len(),
            Self::Enter(rows) => rows.bytes(),
        }
    }
}

/// The rows of `meta` that only some appends write.
#[derive(Debug, Default)]
pub(crate) struct MetaRows {
    /// The epochs that begin in the entries.
    pub(crate) epochs: Vec<Epoch>,
    pub(crate) sparse: SmallVec<[SparseRow; 1]>,
    /// Set if any of the batches has no timestamp.
    pub(crate) append_time: Option<AppendTimeRow>,
    /// Set if any of the batches is compressed at rest.
    pub(crate) savings: Option<Savings>,
}

/// Removal of the entries `from..=to_last`, the last ones.
#[derive(Debug)]
pub(crate) struct Truncation {
    pub(crate) from: Index,
    pub(crate) to_last: Index,
    /// The end offset that is left.
    pub(crate) end: Offset,
    pub(crate) epochs: Vec<Term>,
    pub(crate) sparse: SparseCut,
    /// The row behind the compacted part, if that is the log's end now.
    pub(crate) behind_compacted: Option<SparseRow>,
    /// Set if it moved back with the entries.
    pub(crate) log_start: Option<Offset>,
    /// What they had added to the key index.
    pub(crate) entered: Vec<KeyRows>,
    /// All that was truncated of a key index, when that is more now.
    pub(crate) truncated: Option<Truncated>,
    /// Deletes the aborted transactions whose markers go, and the key index rows of entries that cannot be read.
    pub(crate) deletes: Vec<RowChange>,
}

/// A change of durable state. What is large and rare is boxed, because every queued append has the size of the largest variant.
#[derive(Debug)]
pub(crate) enum Op {
    /// New entries, and the committed position when it has moved since the last append.
    Append {
        records: SmallVec<[StoredRecord; 1]>,
        committed: Option<Committed>,
        meta: Option<Box<MetaRows>>,
        end: EndRow,
    },
    /// Removal of the last entries.
    Truncate(Box<Truncation>),
    /// Removal of the entries up to a position; of `all` there are. Rows of the sparse index stay below `compacted_end`.
    Purge {
        row: PurgedRow,
        epochs: Vec<Term>,
        all: bool,
        compacted_end: Offset,
        /// The new log start, if the entries were neither deleted nor compacted before.
        log_start: Option<Offset>,
    },
    /// Removal of everything, and a new beginning, at `log_start`; the rows of the compaction state that come with it.
    Reset { row: PurgedRow, log_start: Offset, epochs: Vec<Term>, compaction_rows: Vec<RowChange> },
    /// Removal of the partition.
    Delete,
    /// Entries that move to another bucket.
    Relocate(Piece),
    /// A bucket's next state; none when it is gone.
    Bucket { id: BucketId, to: Option<BucketState> },
    /// What a sweep has found in a closed bucket.
    Usage { id: BucketId, usage: UsageRow },
    /// The faults of the partition have changed.
    Faults,
    /// Nothing: waits for what came before.
    Barrier,
    /// Rows of a compaction state.
    Rows(Vec<RowChange>),
    /// A row of `meta`.
    Row { key: Vec<u8>, value: Vec<u8> },
    /// A row of `default`.
    Node { key: Vec<u8>, value: Vec<u8> },
}

/// One call, on its way to the disk.
pub(crate) struct Command {
    /// The partition it changes; none for a value of the node.
    pub(crate) partition: Option<Arc<Partition>>,
    /// Its number within the partition.
    pub(crate) seq: u64,
    pub(crate) op: Op,
    /// Bytes it holds of the queue's bound.
    pub(crate) bytes: usize,
    /// `None` makes it lazy: it needs no sync for itself.
    pub(crate) done: Option<Completion>,
    /// When it was accepted.
    pub(crate) accepted: Instant,
    /// Whether its log was relaxed then.
    pub(crate) relaxed: bool,
    /// Whether the next command must be in the same write group, so that a crash keeps both or neither.
    pub(crate) is_joined: bool,
}

impl Command {
    /// A command that belongs to no partition.
    pub(crate) fn of_node(op: Op, bytes: usize, done: Option<Completion>) -> Self {
        let (partition, accepted) = (None, Instant::now());
        Self { partition, seq: 0, op, bytes, done, accepted, relaxed: false, is_joined: false }
    }

    /// Whether it may be completed before its sync: it appends nothing but batches outside transactions to a relaxed log.
    pub(crate) fn is_relaxed(&self) -> bool {
        let Op::Append { records, .. } = &self.op else { return false };
        let is_plain = |stored: &StoredRecord| {
            record::stored_batch(&stored.value).is_some_and(|bytes| !batch::is_transactional(bytes))
        };
        self.relaxed && records.iter().all(is_plain)
    }

    /// Whether its caller acts on a completion outside the log, for example by deleting files. Replay must not depend on those, so
    /// a frame is not enough for it.
    pub(crate) fn needs_journal_sync(&self) -> bool {
        self.done.is_some() && !matches!(self.op, Op::Append { .. })
    }
}

impl std::fmt::Debug for Command {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Command")
            .field("seq", &self.seq)
            .field("op", &self.op)
            .finish_non_exhaustive()
    }
}

/// Entries on their way from one bucket to another.
#[derive(Debug)]
pub(crate) struct Piece {
    /// Where they lie; `None` if they replace faulty entries, wherever those are.
    pub(crate) source: Option<BucketId>,
    /// The entries, without a gap.
    pub(crate) records: Vec<StoredRecord>,
    end_offset: Offset,
    pub(crate) end_position: u64,
    /// All entries of the log when the piece was queued.
    pub(crate) held: Range<Index>,
    /// Other rows that change with it.
    pub(crate) rows: Vec<RowChange>,
}

impl Piece {
    /// An empty piece that starts at `position`.
    pub(crate) fn new(source: Option<BucketId>, position: u64) -> Self {
        let (records, end_offset, held, rows) = Default::default();
        Self { source, records, end_offset, end_position: position, held, rows }
    }

    /// Adds the next entry, given its sealed value.
    pub(crate) fn push(&mut self, head: &Head, value: Bytes) {
        let (index, base_offset, position) = (head.index, head.base_offset, self.end_position);
        self.records.push(StoredRecord { index, base_offset, position, value, rows: None });
        (self.end_offset, self.end_position) = (head.next_offset(), position + head.batch_bytes());
    }

    pub(crate) fn bytes(&self) -> usize {
        self.records.iter().map(|record| record.value.len()).sum()
    }

    /// Its indexes and offsets, unless it is empty.
    pub(crate) fn span(&self) -> Option<Fault> {
        let (first, last) = (self.records.first()?, self.records.last()?);
        Some(Fault::new(first.index..Index(last.index.0 + 1), first.base_offset..self.end_offset))
    }
}

/// How to delete the sparse rows from an offset on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SparseCut {
    /// Exactly these.
    Points(Vec<Offset>),
    /// Everything from here on.
    From(Offset),
}

#[cfg(test)]
mod tests {
    use super::Command;

    #[test]
    fn a_command_with_its_entry_fits_four_cache_lines() {
        let bytes = size_of::<Command>();
        assert!(bytes <= 4 * 64, "{bytes} bytes");
    }
}
