//! The public types of key lookups and log compaction.

pub(crate) mod row;
pub(crate) mod unpacked;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::encoding::entry::LogId;
use crate::encoding::rows::CompactionRow;
use crate::ids::Offset;

/// Whether a log can be asked for keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyIndex {
    /// It has no key index.
    Off,
    /// Records that were there before the index was turned on are still being entered.
    Building,
    /// Every record from the log start to the end is entered, except that those of transactions wait for
    /// [`PartitionLog::index_committed`](crate::PartitionLog::index_committed).
    Ready,
}

/// A record found by its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyRecord {
    /// Its key.
    pub key: Bytes,
    /// Its offset.
    pub offset: Offset,
    /// Its timestamp, ms.
    pub timestamp: i64,
    /// Its value; `None` is a tombstone.
    pub value: Option<Bytes>,
    /// Its headers, in order.
    pub headers: Vec<(Bytes, Option<Bytes>)>,
}

/// Some of the keys of a log, in order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeyPage {
    /// The newest record of each.
    pub records: Vec<KeyRecord>,
    /// There may be more behind this key.
    pub next: Option<Bytes>,
}

impl KeyPage {
    /// A page that no other follows.
    pub(crate) fn last(records: Vec<KeyRecord>) -> Self {
        Self { records, next: None }
    }

    /// A page with no space for more.
    pub(crate) fn full(records: Vec<KeyRecord>) -> Self {
        let next = records.last().map(|record| record.key.clone());
        Self { records, next }
    }
}

/// Which records cleaning may take away.
#[derive(Debug, Clone)]
pub struct CleanRules {
    /// Only records below this offset are cleaned, and only by records below it: at most the high watermark, and
    /// the first record that is younger than `min.compaction.lag.ms`. What was begun for one offset is not gone on with for a
    /// lower one.
    pub until: Offset,
    /// The time now, ms since the epoch.
    pub now_ms: i64,
    /// How long a tombstone stays after it was first cleaned, and a transaction marker after the last batch of its transaction
    /// has gone, ms.
    pub delete_retention_ms: i64,
    /// The last offsets of batches that must stay, if need be without records: the last one of each producer.
    /// Ascending. A marker among them stays whole, and an aborted batch loses its records all the same.
    pub kept: Arc<[Offset]>,
    /// How many bytes of batches a step reads, about. It writes less: an eighth, or 512 KiB.
    pub bytes_max: u64,
}

/// What one step of cleaning did.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct CleanStep {
    /// Bytes of batches that were read.
    pub read_bytes: u64,
    /// Bytes of rows of the key index that were read to learn which records stay.
    pub index_bytes: u64,
    /// Bytes of batches that were written.
    pub written_bytes: u64,
    /// Records that were taken away.
    pub removed: u64,
    /// How long it only waited until what it wrote was durable.
    pub waited: Duration,
    /// Whether nothing is left to be cleaned by these rules.
    pub is_finished: bool,
    /// The log's [`Cleanliness::next_horizon_ms`], if that is of its last record, which stays until another is committed.
    pub held_horizon_ms: Option<i64>,
}

/// How clean a log is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Cleanliness {
    /// Bytes of batches in the compacted part.
    pub settled_bytes: u64,
    /// Bytes of batches behind it, up to the offset that was asked for.
    pub dirty_bytes: u64,
    /// Records of the compacted part that are superseded and not yet taken away, or may go later.
    pub marked: u64,
    /// When the first tombstone or marker of the compacted part may go, ms since the epoch; `i64::MAX` when there is none.
    /// It is 0 until a pass has ended, so that an interrupted one stays due.
    pub next_horizon_ms: i64,
    /// Largest timestamp of the first batch behind the compacted part, ms; -1 when there is none.
    pub oldest_dirty_ms: i64,
}

/// The compacted part of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Settled {
    /// The last Raft entry it stands for: everything up to it may be purged.
    pub upto: LogId,
    /// The offset behind it.
    pub next_offset: Offset,
    /// Bytes of its batches.
    pub bytes: u64,
}

/// Whether every record is entered.
pub(crate) fn readiness(compaction: &CompactionRow, log_start: Offset) -> KeyIndex {
    if !compaction.keyed {
        KeyIndex::Off
    } else if compaction.built_to.max(log_start) >= compaction.index_from {
        KeyIndex::Ready
    } else {
        KeyIndex::Building
    }
}
