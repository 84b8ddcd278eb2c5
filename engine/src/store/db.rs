//! RocksDB: its column families, and nothing about logs.
//!
//! The options are in `options.rs`. In short: buckets are never compacted
//! (level 0 only), and every trigger of RocksDB's own write stalls is out of reach: what holds the
//! writer back is its own wait for memtables (`write/apply.rs`). A node writes through the
//! journal (`commit.rs`), and a repair through RocksDB's WAL. Recovery stops at the first torn record.

mod blocks;
pub(crate) mod commit;
mod families;
pub(crate) mod log_file;
pub(crate) mod manifest;
mod merge;
pub(crate) mod open;
mod options;
mod outdated;
pub(crate) mod preflight;
pub(crate) mod property;
mod prune;
mod released;
pub(crate) mod reopen;
mod sst_files;
pub(crate) mod stamp;
pub(crate) mod stats;
mod trash;
pub(crate) mod version;
pub(crate) mod wal;
mod wal_gaps;

use std::collections::HashSet;
use std::sync::Arc;

use jangbu_panics::sync::Mutex;
use rocksdb::{BoundColumnFamily, FlushOptions, ReadOptions, WriteBufferManager};

use self::commit::Commits;
use self::families::{Families, Name};
pub(crate) use self::open::Opening;
use self::options::Kinds;
use self::property::Property;
use self::trash::Trash;

use crate::encoding::keys::{self, BucketId, META};
use crate::error::{Error, Result, SHARED_BLOCK};
use crate::ids::{Index, PartitionId};
use crate::platform::handles::shown;
use crate::store::corrupt::CorruptReads;
use crate::store::descriptors::Budget;
use crate::store::payload::Payloads;
use crate::store::read_error::is_damage;
use crate::store::semaphore::Semaphore;
use crate::store::shared::suspects::Suspects;
use crate::store::starts::Starts;
use crate::store::watermark::Watermark;

/// Not rocksdb's own aliases: those need its feature `multi-threaded-cf`, which would change them in the application too.
pub(crate) type DB = rocksdb::DBWithThreadMode<rocksdb::MultiThreaded>;
pub(crate) type DBRawIterator<'a> = rocksdb::DBRawIteratorWithThreadMode<'a, DB>;

/// A block of a bucket's SST file ends behind the entry that makes it this large.
pub(crate) const BLOCK_BYTES: u64 = 32 << 10;

pub(crate) const KEYS: &str = "keys";
pub(crate) const COMPACTED: &str = "compacted";

/// An open RocksDB.
pub(crate) struct Db {
    inner: Families,
    bucket_options: rocksdb::Options,
    key_cache: rocksdb::Cache,
    /// Counts the memory of all memtables.
    memtables: WriteBufferManager,
    /// None when open read only.
    watermark: Option<Watermark>,
    /// None when open read only.
    trash: Option<Trash>,
    lost_changes: u64,
    /// Whether this opening has accepted the loss of the last changes, without a repair.
    pub(crate) was_cut_short: bool,
    pub(crate) payloads: Payloads,
    /// Where logs with a key index begin, for compaction to drop rows below that.
    pub(crate) starts: Starts,
    pub(crate) budget: Budget,
    /// SST files that reads of buckets hold open.
    reading: Semaphore,
    /// Buckets created since the start; RocksDB keeps a directory open for each.
    created: Mutex<HashSet<BucketId>>,
    compressing: Mutex<blocks::Compressing>,
    /// `None` unless it was opened for a node.
    commits: Option<Commits>,
    pub(crate) corrupt_reads: Arc<CorruptReads>,
    /// Column families that must not be compacted, because they have a damaged file.
    pub(crate) uncompacted: Mutex<HashSet<String>>,
    pub(crate) suspects: Suspects,
    /// `None` unless it was opened for a node.
    opened_with: Option<crate::options::Options>,
    /// `None` unless it was opened for a node. The last field, so that it is released last.
    _lock: Option<crate::store::lock::Lock>,
}

/// A column family of an open RocksDB.
pub(crate) type Family<'db> = Arc<BoundColumnFamily<'db>>;

impl std::fmt::Debug for Db {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Db").field("path", &self.inner.path()).finish_non_exhaustive()
    }
}

/// Wraps what RocksDB said into the engine's error.
pub(crate) fn failed(operation: &'static str) -> impl FnOnce(rocksdb::Error) -> Error {
    move |source| Error::Storage { operation, source }
}

/// Wraps what RocksDB said about entries from `index` on: blocks that cannot be read or fail RocksDB's checksum are as
/// corrupt as entries that fail ours.
pub(crate) fn unreadable(
    partition: PartitionId,
    index: Index,
) -> impl FnOnce(rocksdb::Error) -> Error {
    move |source| {
        if !is_damage(&source) {
            return Error::Storage { operation: "reading stored data", source };
        }
        Error::Corrupt { partition, index, what: format!("block ({})", shown(source)).into() }
    }
}

impl Db {
    fn new(
        (inner, payloads): (DB, Payloads),
        kinds: Kinds,
        memtables: WriteBufferManager,
        budget: Budget,
    ) -> Self {
        Self {
            inner: Families::of(inner),
            bucket_options: kinds.bucket,
            key_cache: kinds.key_cache,
            memtables,
            watermark: None,
            trash: None,
            lost_changes: 0,
            was_cut_short: false,
            payloads,
            starts: kinds.starts,
            budget,
            reading: Semaphore::new(budget.reading()),
            created: Mutex::default(),
            compressing: Mutex::default(),
            commits: None,
            corrupt_reads: Arc::default(),
            uncompacted: Mutex::default(),
            suspects: Suspects::default(),
            opened_with: None,
            _lock: None,
        }
    }

    /// Stops RocksDB without closing it. A close that does not find its MANIFEST writes a new one, and points `CURRENT` to it.
    pub(crate) fn leak(self) {
        self.inner.cancel_all_background_work(true);
        std::mem::forget(self.inner);
    }

    /// Changes that were acknowledged and are not there, as far as the watermark knew when the store was opened.
    pub(crate) fn lost_changes(&self) -> u64 {
        self.lost_changes
    }

    /// RocksDB itself, for iterators.
    pub(crate) fn raw(&self) -> &DB {
        &self.inner
    }

    /// The family of node values.
    pub(crate) fn node(&self) -> Family<'_> {
        self.inner.handle("default").expect("RocksDB always has it")
    }

    /// The family of everything that is no entry.
    pub(crate) fn meta(&self) -> Family<'_> {
        self.inner.handle(META).expect("the database was opened with it")
    }

    /// The family of the key indexes.
    pub(crate) fn keys(&self) -> Family<'_> {
        self.inner.handle(KEYS).expect("the database was opened with it")
    }

    /// The family of compacted batches.
    pub(crate) fn compacted(&self) -> Family<'_> {
        self.inner.handle(COMPACTED).expect("the database was opened with it")
    }

    /// The families that are no buckets.
    pub(crate) fn others(&self) -> [Family<'_>; 4] {
        [self.meta(), self.keys(), self.compacted(), self.node()]
    }

    /// The family of a bucket, if the bucket exists.
    pub(crate) fn bucket(&self, id: BucketId) -> Option<Family<'_>> {
        self.inner.get(Name::Bucket(id))
    }

    /// Creates a bucket's family.
    pub(crate) fn create_bucket(&self, id: BucketId) -> Result<()> {
        fail::fail_point!("engine-roll-before-create", |_| Err(Error::Closed));
        self.created.lock().insert(id);
        self.inner.create(id, &self.new_bucket_options(id)).map_err(failed("creating a bucket"))
    }

    /// Drops a bucket's family and payload file. Its space comes back a little later.
    pub(crate) fn drop_bucket(&self, id: BucketId) -> Result<()> {
        fail::fail_point!("engine-drop-before", |_| Err(injected("dropping a bucket")));
        // A flush that the drop interrupts leaves its SST file behind for hours.
        self.finish_flush(id)?;
        let family = id.family();
        if let Some(trash) = &self.trash {
            let sst_files = self.inner.live_files().map_err(failed("listing SST files"))?;
            for sst_file in
                sst_files.iter().filter(|sst_file| sst_file.column_family_name == family)
            {
                trash.take(&self.inner.path().join(sst_file.name.trim_start_matches('/')));
            }
        }
        self.created.lock().remove(&id);
        self.compressing.lock().buckets.remove(&id);
        self.inner.remove(id).map_err(failed("dropping a bucket"))?;
        fail::fail_point!("engine-drop-before-payloads", |_| Err(Error::Closed));
        if let Some(trash) = self.trash.as_ref().filter(|_| self.payloads.size(id).is_some()) {
            trash.take(&self.payloads.path(id));
        }
        self.payloads.remove(id)
    }

    /// Starts writing a closed bucket's memtable to disk.
    pub(crate) fn flush_bucket(&self, id: BucketId) -> Result<()> {
        fail::fail_point!("engine-flush-before", |_| Err(injected("flushing a bucket")));
        let Some(family) = self.bucket(id) else { return Ok(()) };
        let mut options = FlushOptions::default();
        options.set_wait(false);
        self.inner.flush_cf_opt(&family, &options).map_err(failed("flushing a bucket"))
    }

    /// Evicts the cached blocks of the key indexes.
    pub(crate) fn clear_key_cache(&self) {
        if let Some(options) = &self.opened_with {
            let mut cache = self.key_cache.clone();
            cache.set_capacity(0);
            cache.set_capacity(options.key_cache_bytes);
        }
    }

    /// Memory of all memtables, those that are being flushed included.
    pub(crate) fn memtables_bytes(&self) -> usize {
        self.memtables.get_usage()
    }

    /// Whether memtables of `buckets` or of the other families are on their way to disk. (Full ones of the key index may wait for
    /// more of them.)
    pub(crate) fn is_flushing(&self, buckets: &[BucketId]) -> bool {
        let buckets = buckets.iter().filter_map(|id| self.bucket(*id));
        let pending = |family: Family<'_>| self.property(&family, Property::FlushPending) > 0;
        buckets.chain(self.others()).any(pending)
            || self.property(&self.node(), Property::RunningFlushes) > 0
    }

    /// Errors of flushes and compactions since the start.
    pub(crate) fn background_errors(&self) -> u64 {
        self.property(&self.node(), Property::BackgroundErrors)
    }

    /// Flushes each family that holds anything, and waits for that. One after the other, because a second request for a family
    /// that is being written would leave a second, small file.
    pub(crate) fn flush_all(&self, buckets: &[BucketId]) -> Result<()> {
        for id in buckets {
            // It may have been dropped meanwhile.
            self.finish_flush(*id)
                .or_else(|error| self.bucket(*id).map_or(Ok(()), |_| Err(error)))?;
        }
        fail::fail_point!("engine-checkpoint-between-flushes", |_| Err(Error::Closed));
        for family in self.others().iter().filter(|family| self.is_unflushed(family)) {
            self.inner.flush_cf(family).map_err(failed("flushing"))?;
        }
        Ok(())
    }

    fn is_unflushed(&self, family: &Family<'_>) -> bool {
        let holds = |property| self.property(family, property) > 0;
        holds(Property::ActiveMemtableEntries) || holds(Property::ImmutableMemtables)
    }

    /// Whether a checkpoint frees at least `bytes_min` of memory, or the disk space of what cleaning has deleted.
    pub(crate) fn is_worth_flushing(&self, bytes_min: u64) -> bool {
        self.journal().live_bytes() >= bytes_min || self.is_unflushed(&self.compacted())
    }

    /// Bytes of a bucket on disk and in memory.
    pub(crate) fn bucket_bytes(&self, id: BucketId) -> u64 {
        let rows = self.bucket(id).map_or(0, |family| self.family_bytes(&family));
        rows + self.payloads.allocated(id)
    }

    /// Bytes of a family on disk and in memory.
    pub(crate) fn family_bytes(&self, family: &Family<'_>) -> u64 {
        [Property::TotalSstBytes, Property::MemtableBytes]
            .iter()
            .map(|property| self.property(family, *property))
            .sum()
    }

    /// Goes through rows of the key index up to `end`.
    pub(crate) fn key_rows(&self, end: Vec<u8>) -> DBRawIterator<'_> {
        self.key_rows_with(ReadOptions::default(), end)
    }

    /// The same for rows that are read once, one after the other: they take the place of no others in the cache.
    pub(crate) fn key_rows_once(&self, end: Vec<u8>) -> DBRawIterator<'_> {
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        self.key_rows_with(options, end)
    }

    fn key_rows_with(&self, mut options: ReadOptions, end: Vec<u8>) -> DBRawIterator<'_> {
        options.set_iterate_upper_bound(end);
        options.set_background_purge_on_iterator_cleanup(true);
        self.inner.raw_iterator_cf_opt(&self.keys(), options)
    }

    /// As [`unreadable`] for a shared column family. Damage makes its file suspect.
    pub(crate) fn unreadable(
        &self,
        partition: PartitionId,
        index: Index,
    ) -> impl FnOnce(rocksdb::Error) -> Error {
        move |source| {
            if !is_damage(&source) {
                return unreadable(partition, index)(source);
            }
            self.suspects.add(source.as_ref());
            self.noted(Error::Corrupt {
                partition,
                index,
                what: format!("{SHARED_BLOCK} ({})", shown(source)).into(),
            })
        }
    }

    /// Marks the log that `error` names, if it is damage.
    pub(crate) fn noted(&self, error: Error) -> Error {
        self.corrupt_reads.note(&error);
        error
    }

    /// Reads a partition's row of `meta`.
    pub(crate) fn row(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let id = keys::partition(key).unwrap_or_default();
        self.inner.get_cf(&self.meta(), key).map_err(self.unreadable(id, Index(0)))
    }

    /// Reads a row of the key index.
    ///
    /// It seeks, because a repaired file can have empty blocks (`shared/rebuild.rs`), and `Get` can crash on those.
    pub(crate) fn key_index_row(
        &self,
        key: &[u8],
    ) -> std::result::Result<Option<Vec<u8>>, rocksdb::Error> {
        let mut rows = self.key_rows([key, &[0]].concat());
        rows.seek(key);
        rows.status().map(|()| rows.value().map(<[u8]>::to_vec))
    }
}

/// An error as RocksDB gives it, for fault points: opening what is not there.
#[cfg(feature = "failpoints")]
fn injected(operation: &'static str) -> Error {
    match DB::list_cf(&rocksdb::Options::default(), "/dev/null/jangbu") {
        Err(source) => Error::Storage { operation, source },
        Ok(_) => Error::Closed,
    }
}
