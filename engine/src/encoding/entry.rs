//! One entry of a partition's log: what the engine is given and what it gives back.

use bytes::Bytes;

use crate::ids::{Index, Offset, Term};

/// What an entry's payload is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EntryKind {
    /// A Kafka record batch (magic 2). The only kind that takes offsets.
    Batch,
    /// A leader's first entry of its term; no payload.
    Blank,
    /// A change of the group's members, opaque to the engine.
    Membership,
    /// A command of a replicated state machine, opaque to the engine.
    Command,
}

/// An entry to append. Offsets are assigned by the engine.
#[derive(Debug, Clone)]
pub struct NewEntry {
    /// Follows the log's last index without a gap (any index when the log is empty).
    pub index: Index,
    /// At least the term of the entry before it.
    pub term: Term,
    /// What `payload` is.
    pub kind: EntryKind,
    /// For [`EntryKind::Batch`], exactly one record batch whose CRC the caller has checked. It may be
    /// [compressed at rest](crate::at_rest).
    pub payload: Bytes,
}

/// A stored entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// Its place in the Raft log.
    pub index: Index,
    /// The term of the leader that proposed it.
    pub term: Term,
    /// What `payload` is.
    pub kind: EntryKind,
    /// Offset of its first record; for other kinds, the offset the next batch will take.
    pub base_offset: Offset,
    /// Offsets it takes: 0 for every kind but a batch.
    pub record_count: u32,
    /// Largest timestamp in the batch in ms since the epoch, -1 for other kinds.
    pub max_timestamp: i64,
    /// For a batch, the batch with base offset and leader epoch stamped in.
    pub payload: Bytes,
}

impl Entry {
    /// The offset after the last one this entry takes.
    #[must_use]
    pub fn next_offset(&self) -> Offset {
        Offset(self.base_offset.0.saturating_add(i64::from(self.record_count)))
    }
}

/// A position in the Raft log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogId {
    /// The term of the entry.
    pub term: Term,
    /// Its index.
    pub index: Index,
}

/// Where a term begins in the log (Kafka's leader-epoch lineage).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Epoch {
    /// The term, which is the leader epoch.
    pub term: Term,
    /// Index of its first entry.
    pub first_index: Index,
    /// Offset the first batch of the term takes or would take.
    pub start_offset: Offset,
}

/// Both ends of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogState {
    /// The last entry removed from the start of the Raft log, if any.
    pub purged: Option<LogId>,
    /// The last entry; `purged` when the log is empty, `None` when it never held any.
    pub last: Option<LogId>,
    /// The first offset that may be read.
    pub log_start_offset: Offset,
    /// The offset the next batch takes.
    pub end_offset: Offset,
}

/// How much of each payload a read returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PayloadPart {
    /// All of it.
    Full,
    /// The first [`crate::batch::HEADER_BYTES`] of a data batch; all of a control batch, and of any other kind.
    Header,
}

/// An aborted transaction in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Aborted {
    /// Its producer.
    pub producer_id: i64,
    /// The offset of its first record.
    pub first: Offset,
    /// The offset of its abort marker.
    pub marker: Offset,
    /// The last stable offset after the marker: no transaction that ends later begins below it.
    pub stable: Offset,
}
