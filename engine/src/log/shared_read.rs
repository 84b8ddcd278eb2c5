//! Reads for consumers through the read cache, so that they share the I/O, checksums and decompression of a range.
//!
//! Invariant: a shared read returns only batches that an uncached read would have returned at some moment during the call. Runs
//! come from verified reads, and are used only in the version of the log that held before and after that read. Truncation, purge,
//! reset, compaction, a change of faults, repair, giving up and deletion each end a version; the log start is checked on every read.
//!
//! Not here: eviction (`state/read_cache.rs`), coalescing concurrent misses and choosing what to prefetch (the server).

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::PartitionLog;
use super::compaction::compacted_part::is_empty;
use super::logs::Engine;
use crate::encoding::entry::Entry;
use crate::error::Result;
use crate::ids::Offset;
use crate::state::State;
use crate::state::read_cache::{Run, Version};

/// Decompressing this much takes about as long as handing the read to another thread and back.
const QUICK_EXPANSION_BYTES_MAX: usize = 64 << 10;

/// A read that has found this much in the cache, and half of its limit, does not wait for more.
const SUFFICIENT_BYTES: usize = 384 << 10;

/// The result of [`PartitionLog::read_cached`].
#[derive(Debug)]
pub enum Cached {
    /// The batches.
    Hit(Vec<Entry>),
    /// Batches from this offset on must be read or decompressed first.
    Miss(Offset),
}

/// A read in progress.
struct Gathered {
    version: Version,
    parts: Vec<(Run, Range<usize>)>,
    /// The offsets that are still wanted.
    rest: Range<Offset>,
    bytes: usize,
    bytes_max: usize,
}

impl Gathered {
    fn left(&self) -> usize {
        self.bytes_max.saturating_sub(self.bytes)
    }

    fn is_full(&self) -> bool {
        self.rest.is_empty() || (self.bytes > 0 && self.left() == 0)
    }

    fn is_sufficient(&self) -> bool {
        self.is_full() || self.bytes >= SUFFICIENT_BYTES.max(self.bytes_max / 2)
    }

    /// Takes what fits of a run that covers the next offset. Returns whether that reaches the run's end.
    fn take(&mut self, run: &Run) -> bool {
        let start = run.partition_point(|batch| batch.next_offset() <= self.rest.start);
        let mut end = start;
        for batch in &run[start..] {
            let is_too_large = self.bytes > 0 && batch.payload.len() > self.left();
            if is_too_large || batch.next_offset() > self.rest.end {
                self.rest.end = self.rest.start;
                break;
            }
            self.rest.start = batch.next_offset();
            self.bytes += batch.payload.len();
            end += 1;
        }
        self.parts.push((Arc::clone(run), start..end));
        end == run.len()
    }

    /// The batches that have records. `None` if the last one has none: that takes [`PartitionLog::read_records`].
    fn records(&self) -> Option<Vec<Entry>> {
        let batches = || self.parts.iter().flat_map(|(run, range)| &run[range.clone()]);
        if batches().next_back().is_some_and(|last| is_empty(last.payload.len())) {
            return None;
        }
        let mut records = Vec::with_capacity(self.parts.iter().map(|(_, range)| range.len()).sum());
        records.extend(batches().filter(|batch| !is_empty(batch.payload.len())).cloned());
        Some(records)
    }
}

impl PartitionLog {
    /// As [`PartitionLog::read_shared`], for a thread that must not block: uses only the caches, and decompresses at most 64 KiB.
    ///
    /// # Errors
    /// As [`PartitionLog::read`].
    pub fn read_cached(&self, from: Offset, until: Offset, bytes_max: usize) -> Result<Cached> {
        if self.tail_expansion(from, bytes_max) == Some(0) {
            return self.read_records(from, until, bytes_max).map(Cached::Hit);
        }
        let mut read = self.gather(from, until, bytes_max)?;
        if !read.is_sufficient() {
            let expansion = self.tail_expansion(read.rest.start, read.left());
            if expansion.is_none_or(|bytes| bytes > QUICK_EXPANSION_BYTES_MAX) {
                return Ok(Cached::Miss(read.rest.start));
            }
            self.load_rest(&mut read)?;
        }
        Ok(read.records().map_or(Cached::Miss(from), Cached::Hit))
    }

    /// As [`PartitionLog::read_records`], through the read cache. A large read may return as little as half of `bytes_max`.
    ///
    /// # Errors
    /// As [`PartitionLog::read`].
    pub fn read_shared(&self, from: Offset, until: Offset, bytes_max: usize) -> Result<Vec<Entry>> {
        let mut read = self.gather(from, until, bytes_max)?;
        if !read.is_sufficient() {
            self.load_rest(&mut read)?;
        }
        read.records().map_or_else(|| self.read_records(from, until, bytes_max), Ok)
    }

    /// Reads batches into the read cache, where they stay until they are served: for two seconds at least, and for up to
    /// a minute while the cache has space. The caller limits [`PartitionLog::prefetched_bytes`].
    ///
    /// # Errors
    /// As [`PartitionLog::read`].
    pub fn prefetch(&self, from: Offset, until: Offset, bytes_max: usize) -> Result<()> {
        let version = self.version(&self.partition.state.lock());
        if self.handle.core.read_cache.get(version, from).is_none() {
            let run = Arc::new(self.read_batches(from, until, bytes_max, true)?);
            self.keep(version, from, &run, true);
        }
        Ok(())
    }

    /// Whether the last shared read from the disk found this log's batches among those of others. Such logs are best read in step.
    #[must_use]
    pub fn is_interleaved(&self) -> bool {
        self.partition.is_interleaved.load(Ordering::Relaxed)
    }

    /// The first offset from `from` on that is not in the read cache, unless at least `bytes` are cached before it.
    #[must_use]
    pub fn first_uncached(&self, mut from: Offset, mut bytes: usize) -> Option<Offset> {
        let version = self.version(&self.partition.state.lock());
        while let Some(hit) = self.handle.core.read_cache.get(version, from) {
            for batch in &hit.run[hit.run.partition_point(|batch| batch.next_offset() <= from)..] {
                bytes = bytes.checked_sub(batch.payload.len()).filter(|left| *left > 0)?;
                from = batch.next_offset();
            }
        }
        Some(from)
    }

    /// The bytes that all logs of the engine have prefetched in the last two seconds and not yet served.
    #[must_use]
    pub fn prefetched_bytes(&self) -> usize {
        self.handle.core.read_cache.bytes().0
    }

    /// Whether the tail cache holds the batch at `from` uncompressed, so that a prefetch would gain nothing.
    #[must_use]
    pub fn is_ready(&self, from: Offset) -> bool {
        self.tail_expansion(from, 0) == Some(0)
    }

    /// Says whether this replica leads. Only a leader's appends use the loan of [`Engine::set_tail_cache_loan`].
    pub fn set_leader(&self, is_leader: bool) {
        self.partition.is_leader.store(is_leader, Ordering::Relaxed);
    }

    pub(super) fn version(&self, state: &State) -> Version {
        // Each of them only grows.
        let changes = state.generation + state.compaction_epoch + state.revision;
        Version { log: self.partition.serial, changes }
    }

    /// The bytes that a read has to decompress, if the tail cache serves it.
    fn tail_expansion(&self, from: Offset, bytes_max: usize) -> Option<usize> {
        let state = self.partition.state.lock();
        let is_held = from >= state.floor() && state.tail.first_offset()? <= from;
        is_held.then(|| state.tail.expanded_bytes(from, bytes_max))
    }

    /// Begins a read with what the cache has.
    fn gather(&self, from: Offset, until: Offset, bytes_max: usize) -> Result<Gathered> {
        self.check_open()?;
        let state = self.partition.live()?;
        let (version, until) = (self.version(&state), until.min(state.end));
        if from < state.log_start || from > until {
            return Err(self.out_of_range(from, state.log_start, until));
        }
        drop(state);
        let cache = &self.handle.core.read_cache;
        let mut read =
            Gathered { version, parts: Vec::new(), rest: from..until, bytes: 0, bytes_max };
        while !read.is_full()
            && let Some(hit) = cache.get(version, read.rest.start)
        {
            if read.take(&hit.run) {
                cache.mark_served(&hit);
            }
        }
        Ok(read)
    }

    fn load_rest(&self, read: &mut Gathered) -> Result<()> {
        let run = match self.read_batches(read.rest.start, read.rest.end, read.left(), true) {
            Ok(batches) => Arc::new(batches),
            // The next read begins at the error.
            Err(_) if read.bytes > 0 => return Ok(()),
            Err(error) => return Err(error),
        };
        // Batches of two versions are never joined.
        if self.keep(read.version, read.rest.start, &run, false) || read.bytes == 0 {
            read.take(&run);
        }
        Ok(())
    }

    /// Caches `run` and returns true, if the log is still in the version in which the read began.
    fn keep(&self, version: Version, from: Offset, run: &Run, is_prefetched: bool) -> bool {
        let is_current = self.version(&self.partition.state.lock()) == version;
        if is_current {
            let core = &self.handle.core;
            core.read_cache.insert(version, from, Arc::clone(run), is_prefetched);
            core.tail_cache.repay(&core.read_cache);
        }
        is_current
    }
}

impl Engine {
    /// Sets the size to which the read cache may grow while ranges are read repeatedly or wait for slow consumers, not counting
    /// [`PartitionLog::prefetched_bytes`]. The default is 16 MiB.
    pub fn set_read_cache_limit(&self, bytes_max: usize) {
        self.handle.core.read_cache.set_limit(bytes_max);
    }

    /// The bytes in the read cache, including prefetched batches.
    #[must_use]
    pub fn read_cache_bytes(&self) -> usize {
        let (prefetched, served) = self.handle.core.read_cache.bytes();
        prefetched + served
    }

    /// Shrinks the read cache to what its readers have needed since the last call. To be called periodically.
    pub fn age_read_cache(&self) {
        self.handle.core.read_cache.age();
    }

    /// Lets the tail cache exceed its size by up to `bytes_max` of the read cache's limit, while the read cache does not use them.
    /// The default is 0.
    pub fn set_tail_cache_loan(&self, bytes_max: usize) {
        self.handle.core.tail_cache.set_loan_limit(bytes_max);
    }

    /// Drops the entries on borrowed memory that were appended ten calls ago. To be called periodically. May block.
    pub fn age_tail_cache(&self) {
        self.handle.core.tail_cache.age();
    }
}
