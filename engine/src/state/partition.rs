//! One partition as the engine's threads share it.
//!
//! Invariants:
//! - No lock here but `maintaining` and `indexing` is held across I/O or while waiting for the queue budget.
//! - `segments` is changed by the log thread that writes, before RocksDB's state is published to readers.
//! - Every entry in RocksDB that is not purged lies in the bucket its segment names; a bucket
//!   without a segment holds no live entry of the partition and never gets a stale one back.

use std::borrow::Cow;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64, AtomicUsize, Ordering};

use jangbu_panics::sync::Mutex;

use crate::encoding::keys::{self, Tag};
use crate::encoding::rows::{self, Segment};
use crate::error::{Error, Result};
use crate::ids::{Index, PartitionId};
use crate::options::RetentionClass;
use crate::state::State;
use crate::store::compression::Probe;

static NEXT_SERIAL: AtomicU64 = AtomicU64::new(0);

/// One partition. The fields that every append uses come first, so that they share cache lines.
#[derive(Debug)]
#[repr(C)]
pub(crate) struct Partition {
    pub(crate) id: PartitionId,
    class: AtomicU8,
    /// Whether it is listed as changed (`log/positions.rs`).
    pub(crate) is_changed: AtomicBool,
    /// A copy of `compaction.keyed` in `state`, so that an append is prepared without that lock.
    pub(crate) is_keyed: AtomicBool,
    /// Whether a relocation is in the journal and not yet in `segments`.
    pub(crate) is_relocating: AtomicBool,
    /// Whether its appends stay in the tail cache on borrowed memory (`tail_cache.rs`).
    pub(crate) is_leader: AtomicBool,
    pub(crate) completions: Completions,
    /// The zstd level, if the engine may compress its batches.
    pub(crate) compression_level: Mutex<Option<i32>>,
    /// Which bucket holds which entries, oldest first.
    pub(crate) segments: Mutex<Vec<Segment>>,
    pub(crate) state: Mutex<State>,

    /// Distinguishes this log from earlier ones with the same id.
    pub(crate) serial: u64,
    /// The number of the replica whose log this is; changed only by `renumber.rs`.
    pub(crate) replica: AtomicU32,
    /// Whether the last shared read found its batches among those of other logs in a payload file.
    pub(crate) is_interleaved: AtomicBool,
    /// Held by what changes the compaction state step by step: cleaning, entering old records, trimming; and by a truncation. Never by a reader or an append.
    pub(crate) maintaining: Mutex<()>,
    /// Held while committed transactional batches are entered into the key index.
    pub(crate) indexing: Mutex<()>,
    /// Whether its large uncompressed batches shrink.
    pub(crate) probe: Probe,
    /// What block compression has saved in large segments, by their first index and the size of their bucket's SST files.
    pub(crate) block_savings: Mutex<Vec<((Index, u64), u64)>>,
}

/// When the partition's appends are completed.
///
/// `waiting` grows only within a log thread's turn, and shrinks only after a completion has been called: as long as one waits for a sync, everything behind it waits too, so that completions keep
/// the order of the commands also while the mode changes.
#[derive(Debug, Default)]
pub(crate) struct Completions {
    /// Batches appended from now on are completed once they are written; otherwise, and for everything else,
    /// once synced.
    pub(crate) relaxed: AtomicBool,
    /// Completions that wait for a sync.
    waiting: AtomicUsize,
}

impl Completions {
    /// Whether a completion may be called now, before the sync. Otherwise it is counted as waiting.
    pub(crate) fn now_or_wait(&self, relaxed: bool) -> bool {
        if relaxed && self.waiting.load(Ordering::Acquire) == 0 {
            return true;
        }
        self.waiting.fetch_add(1, Ordering::AcqRel);
        false
    }

    /// Notes that a completion that waited has been called.
    pub(crate) fn called(&self) {
        let waiting = self.waiting.fetch_sub(1, Ordering::AcqRel);
        assert!(waiting > 0, "a completion that waits for a sync is counted before it is called");
    }
}

impl Partition {
    /// The partition `id` of a class and replica with what is known of its log.
    pub(crate) fn new(
        id: PartitionId,
        (class, replica): (RetentionClass, u32),
        state: State,
        segments: Vec<Segment>,
    ) -> Self {
        let is_keyed = AtomicBool::new(state.compaction.keyed);
        let (state, segments) = (Mutex::new(state), Mutex::new(segments));
        let completions = Completions::default();
        let (class, maintaining, indexing) =
            (AtomicU8::new(class.0), Mutex::new(()), Mutex::new(()));
        Self {
            id,
            serial: NEXT_SERIAL.fetch_add(1, Ordering::Relaxed),
            replica: replica.into(),
            is_changed: AtomicBool::new(false),
            is_keyed,
            is_relocating: AtomicBool::new(false),
            is_interleaved: AtomicBool::new(false),
            is_leader: AtomicBool::new(false),
            class,
            state,
            segments,
            completions,
            maintaining,
            indexing,
            compression_level: Mutex::default(),
            probe: Probe::default(),
            block_savings: Mutex::default(),
        }
    }

    /// The class whose buckets take its entries from now on.
    pub(crate) fn class(&self) -> RetentionClass {
        RetentionClass(self.class.load(Ordering::Relaxed))
    }

    /// Its row as it is now.
    pub(crate) fn row(&self) -> (Vec<u8>, Vec<u8>) {
        let replica = self.replica.load(Ordering::Relaxed);
        (keys::one(Tag::Partition, self.id), rows::partition(self.class(), replica))
    }

    /// Changes the class; true if it was another one.
    pub(crate) fn set_class(&self, class: RetentionClass) -> bool {
        self.class.swap(class.0, Ordering::Relaxed) != class.0
    }

    /// The parts of the segments between `start` and `end`, oldest first.
    pub(crate) fn parts(&self, start: Index, end: Index) -> Vec<(Segment, Index, Index)> {
        let segments = self.segments.lock();
        let skip = segments.partition_point(|segment| segment.first <= start).saturating_sub(1);
        let mut parts = Vec::new();
        for (at, segment) in segments.iter().enumerate().skip(skip) {
            let next = segments.get(at + 1).map_or(Index(u64::MAX), |next| next.first);
            let (from, to) = (segment.first.max(start), next.min(end));
            if segment.first >= end {
                break;
            }
            if from < to {
                parts.push((*segment, from, to));
            }
        }
        parts
    }

    /// The error for stored bytes at `index` that do not decode.
    pub(crate) fn corrupt(&self, index: Index, what: impl Into<Cow<'static, str>>) -> Error {
        Error::Corrupt { partition: self.id, index, what: what.into() }
    }

    /// Locks the state of a log that is not deleted.
    pub(crate) fn live(&self) -> Result<jangbu_panics::sync::MutexGuard<'_, State>> {
        let state = self.state.lock();
        if state.deleted { Err(Error::Deleted(self.id)) } else { Ok(state) }
    }
}
