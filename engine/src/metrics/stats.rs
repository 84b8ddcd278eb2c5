//! What an engine counts and what it holds, for metrics.
//!
//! Two kinds: [`EngineStats`] is read from memory and costs nothing; [`StoreStats`] asks RocksDB and
//! the file system, so it is for a thread that may block.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::metrics::histogram::{Histogram, HistogramSnapshot};

/// Upper bounds of the histograms of durations, in nanoseconds: 50 us to 10 s.
const DURATIONS: &[u64] = &[
    50_000,
    100_000,
    200_000,
    500_000,
    1_000_000,
    2_000_000,
    5_000_000,
    10_000_000,
    20_000_000,
    50_000_000,
    100_000_000,
    250_000_000,
    500_000_000,
    1_000_000_000,
    2_500_000_000,
    10_000_000_000,
];
/// Upper bounds of the bytes of a write group: 4 KiB to 16 MiB, each four times the one before.
const GROUP_BYTES: &[u64] = &[4 << 10, 16 << 10, 64 << 10, 256 << 10, 1 << 20, 4 << 20, 16 << 20];
/// Upper bounds of the commands of a write group.
const GROUP_COMMANDS: &[u64] = &[1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 2048];

/// What an engine has done.
#[derive(Debug)]
pub(crate) struct Counters {
    pub(crate) appended_bytes: AtomicU64,
    pub(crate) changes: AtomicU64,
    pub(crate) append: Histogram,
    pub(crate) queue_wait: Histogram,
    pub(crate) group_write: Histogram,
    pub(crate) group_bytes: Histogram,
    pub(crate) group_commands: Histogram,
    pub(crate) sync: Histogram,
    pub(crate) flush_wait_nanos: AtomicU64,
}

impl Default for Counters {
    fn default() -> Self {
        Self {
            appended_bytes: AtomicU64::new(0),
            changes: AtomicU64::new(0),
            append: Histogram::new(DURATIONS),
            queue_wait: Histogram::new(DURATIONS),
            group_write: Histogram::new(DURATIONS),
            group_bytes: Histogram::new(GROUP_BYTES),
            group_commands: Histogram::new(GROUP_COMMANDS),
            sync: Histogram::new(DURATIONS),
            flush_wait_nanos: AtomicU64::new(0),
        }
    }
}

/// What an engine holds in memory and has done since the start.
#[derive(Debug, Clone, Default)]
pub struct EngineStats {
    /// Bytes in the tail cache.
    pub cache_bytes: usize,
    /// The bound of the tail cache.
    pub cache_bytes_max: usize,
    /// Bytes accepted and not yet durable.
    pub queued_bytes: usize,
    /// The bound of `queued_bytes`.
    pub queue_bytes_max: usize,
    /// Time that callers have waited because that bound was reached, in nanoseconds.
    pub queue_full_nanos: u64,
    /// Time that the writer has waited for memtables to be flushed, in nanoseconds.
    pub flush_wait_nanos: u64,
    /// Time that reads of the disk have made way for syncs, in nanoseconds.
    pub read_wait_nanos: u64,
    /// The bound of the memory of all memtables, beyond which it waits.
    pub memtables_bytes_max: usize,
    /// From a command's acceptance until it is durable, in nanoseconds.
    pub append: HistogramSnapshot,
    /// From a command's acceptance until the writer takes it, in nanoseconds.
    pub queue_wait: HistogramSnapshot,
    /// Writing a group to RocksDB, unsynced, in nanoseconds.
    pub group_write: HistogramSnapshot,
    /// Bytes of a write group.
    pub group_bytes: HistogramSnapshot,
    /// Commands of a write group.
    pub group_commands: HistogramSnapshot,
    /// Syncs of the write-ahead log, in nanoseconds.
    pub sync: HistogramSnapshot,
    /// Write groups since the start that have changed anything.
    pub changes: u64,
    /// Syncs of the write-ahead log since the start.
    pub syncs: u64,
    /// Payload bytes appended since the start.
    pub appended_bytes: u64,
    /// Buckets that exist.
    pub buckets: usize,
    /// Changes that had been acknowledged and were not there when the store was opened, as far as is known;
    /// not 0 only with [`crate::Options::accept_loss`].
    pub lost_changes: u64,
    /// Reads since the start that met damaged bytes.
    pub corrupt_reads: u64,
}

impl Counters {
    /// Puts what is counted into `stats`.
    pub(crate) fn fill(&self, stats: &mut EngineStats) {
        stats.flush_wait_nanos = self.flush_wait_nanos.load(Ordering::Relaxed);
        stats.append = self.append.snapshot();
        stats.queue_wait = self.queue_wait.snapshot();
        stats.group_write = self.group_write.snapshot();
        stats.group_bytes = self.group_bytes.snapshot();
        stats.group_commands = self.group_commands.snapshot();
        stats.sync = self.sync.snapshot();
        stats.changes = self.changes.load(Ordering::Relaxed);
        stats.syncs = stats.sync.count();
        stats.appended_bytes = self.appended_bytes.load(Ordering::Relaxed);
    }
}

/// SST files of one kind of family at one level.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LevelStats {
    /// `buckets`, `keys` for key indexes, `compacted` for compacted batches, or `meta` for everything else.
    pub family: &'static str,
    /// RocksDB's level.
    pub level: u32,
    /// SST files.
    pub files: u64,
    /// Their bytes.
    pub bytes: u64,
}

/// What RocksDB holds.
#[derive(Debug, Clone, Default)]
pub struct StoreStats {
    /// SST files by family and level; levels that hold nothing are left out above level 0.
    pub levels: Vec<LevelStats>,
    /// Bytes of all memtables.
    pub memtable_bytes: u64,
    /// Memtables that are full and not yet flushed.
    pub immutable_memtables: u64,
    /// Bytes of the write-ahead log's files, those kept to be used again included.
    pub wal_bytes: u64,
    /// Bytes in the block caches.
    pub block_cache_bytes: u64,
    /// Errors of flushes and compactions since the start.
    pub background_errors: u64,
    /// The rate to which RocksDB slows writes down by itself; 0 as it must be.
    pub delayed_write_rate: u64,
    /// Whether RocksDB holds writes back by itself; false as it must be.
    pub writes_stopped: bool,
}

/// How the engine's disk space is used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct DiskUsage {
    /// False until the logs have been measured after a start. The next four figures are 0 until then.
    pub is_measured: bool,
    /// The retained records as stored, with their entry headers and key indexes.
    pub retained_bytes: u64,
    /// Space that deleted, expired and superseded records still occupy.
    pub reclaimable_bytes: u64,
    /// What compressing the buckets that were left uncompressed would save of `retained_bytes`; an estimate.
    pub compressible_bytes: u64,
    /// What the engine may use beyond 1.25 times `retained_bytes`.
    pub allowance_bytes: u64,
    /// Bytes freed since the start.
    pub reclaimed_bytes: u64,
    /// Bytes copied to free them.
    pub relocated_bytes: u64,
    /// Records deleted before this time (ms since the epoch) are in no file; 0 if unknown.
    pub erased_before_ms: u64,
}
