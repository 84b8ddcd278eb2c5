//! RocksDB: its column families, and nothing about logs.
//!
//! The options are in `options.rs`. In short: buckets are never compacted
//! (level 0 only), and every trigger of RocksDB's own write stalls is out of reach: what holds the
//! writer back is its own wait for memtables (`writer.rs`). WAL files are recycled so that a sync
//! writes no inode; recovery stops at the first torn record of the WAL's unsynced end.

mod backlog;
mod merge;
mod options;
mod tables;
mod trash;
mod wal_gaps;

use std::collections::HashSet;
use std::fs::File;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use rocksdb::{
    BoundColumnFamily, DB, DBRawIterator, DBRecoveryMode, ErrorKind, FlushOptions, ReadOptions,
    WriteBatch, WriteBufferManager, WriteOptions,
};

use self::backlog::Backlog;
use self::options::{Kinds, database_options};
use self::trash::Trash;

use crate::corrupt::CorruptReads;
use crate::descriptors::{self, Budget};
use crate::keys::{self, BucketId, META};
use crate::payload::{self, Payloads};
use crate::queue::Room;
use crate::read_error::is_damage;
use crate::table::starts::Starts;
use crate::watermark::{self, Stated, Watermark};
use crate::{Error, Index, Options, PartitionId, Result, format, rows};

/// A block of a bucket's table ends behind the entry that makes it this large.
pub(crate) const BLOCK_BYTES: u64 = 32 << 10;

pub(crate) const KEYS: &str = "keys";
pub(crate) const COMPACTED: &str = "compacted";
/// The node value that every opening writes: the number of the last change it found.
const OPENED: &str = "opened";

/// An open RocksDB.
pub(crate) struct Db {
    inner: DB,
    bucket_options: rocksdb::Options,
    /// Counts the memory of all memtables.
    memtables: WriteBufferManager,
    /// None when open read only.
    watermark: Option<Watermark>,
    /// None when open read only.
    trash: Option<Trash>,
    lost_changes: u64,
    pub(crate) payloads: Payloads,
    /// Where logs with a key index begin, for compaction to drop rows below that.
    pub(crate) starts: Starts,
    pub(crate) budget: Budget,
    /// Tables that reads of buckets hold open.
    reading: Room,
    /// Buckets created since the start; RocksDB keeps a directory open for each.
    created: Mutex<HashSet<BucketId>>,
    pub(crate) backlog: Backlog,
    pub(crate) corrupt_reads: Arc<CorruptReads>,
    /// Column families that must not be compacted, because they have a damaged file.
    pub(crate) uncompacted: Mutex<HashSet<String>>,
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
        Error::Corrupt { partition, index, what: format!("block ({source})").into() }
    }
}

/// Whether RocksDB refuses to open a store, and why.
pub(crate) enum Refused {
    No,
    Yes(String),
}

impl Db {
    /// Opens or creates RocksDB in the data directory `dir`; returns the buckets found too.
    pub(crate) fn open(
        dir: &Path,
        options: &Options,
        budget: Budget,
    ) -> Result<(Self, Vec<BucketId>)> {
        let (db, buckets) = Self::open_as_it_is(dir, options, budget)?;
        let is_wide = |id: &BucketId| db.bucket_tables(*id) > budget.readable_tables_max();
        let wide: Vec<_> = buckets.iter().copied().filter(is_wide).collect();
        if wide.is_empty() {
            return Ok((db, buckets));
        }
        let lost_changes = db.lost_changes;
        drop(db);
        tracing::info!(buckets = wide.len(), "merging SST files to fit the open files limit");
        if let Err(error) = merge::wide_buckets(dir, options, budget, &wide) {
            tracing::error!(%error, "failed to merge SST files; raise the open files limit");
        }
        let (mut db, buckets) = Self::open_as_it_is(dir, options, budget)?;
        db.lost_changes += lost_changes;
        Ok((db, buckets))
    }

    fn open_as_it_is(
        dir: &Path,
        options: &Options,
        budget: Budget,
    ) -> Result<(Self, Vec<BucketId>)> {
        let store = format::store(dir);
        let direct_io = options.direct_io && supports_direct_io(dir);
        let kinds = Kinds::new(options).map_err(failed("building RocksDB options"))?;
        let mut database_options = database_options(direct_io, options, budget)
            .map_err(failed("building RocksDB options"))?;
        let memtables =
            WriteBufferManager::new_write_buffer_manager(options.memtables_bytes_max, false);
        database_options.set_write_buffer_manager(&memtables);
        let existing = if store.join("CURRENT").exists() {
            DB::list_cf(&database_options, &store).map_err(|error| refused(dir, error))?
        } else {
            Vec::new()
        };
        let buckets: Vec<_> =
            existing.iter().filter_map(|name| BucketId::from_family(name)).collect();
        let others = ["default", META, KEYS, COMPACTED].map(str::to_owned);
        let names = buckets.iter().map(|id| id.family()).chain(others);
        let families = names.map(|name| kinds.descriptor(name));
        wal_gaps::guard(dir)?;
        let inner = DB::open_cf_descriptors(&database_options, &store, families)
            .map_err(|error| refused(dir, error))?;
        tables::check_present(dir, &inner)?;
        fail::fail_point!("engine-open-after-store", |_| Err(Error::Closed));
        let payloads = Payloads::open(dir, direct_io)?;
        payload::recovery::replay(&inner, &payloads, options.accept_loss)?;
        let (watermark, lost_changes) = keep_watermark(dir, &inner, options.accept_loss)?;
        let trash = Trash::start(budget.trash).map_err(|error| Error::Directory {
            dir: dir.to_owned(),
            reason: format!("cannot start a thread: {error}"),
        })?;
        let (watermark, trash) = (Some(watermark), Some(trash));
        let db = Self::new((inner, payloads), kinds, memtables, budget);
        Ok((Self { watermark, trash, lost_changes, ..db }, buckets))
    }

    fn new(
        (inner, payloads): (DB, Payloads),
        kinds: Kinds,
        memtables: WriteBufferManager,
        budget: Budget,
    ) -> Self {
        Self {
            inner,
            bucket_options: kinds.bucket,
            memtables,
            watermark: None,
            trash: None,
            lost_changes: 0,
            payloads,
            starts: kinds.starts,
            budget,
            reading: Room::new(budget.reading()),
            created: Mutex::default(),
            backlog: Backlog::default(),
            corrupt_reads: Arc::default(),
            uncompacted: Mutex::default(),
        }
    }

    /// Opens RocksDB in `dir` as far as it opens, so that its log is written to tables. Whether a node would be refused.
    pub(crate) fn flush_log(dir: &Path) -> Result<Refused> {
        let (store, options) = (format::store(dir), Options::default());
        let budget = Budget::new(descriptors::default_share());
        let open = |paranoid| {
            let mut database = database_options(false, &options, budget)?;
            // Opening every table shows whether one is damaged.
            database.set_max_open_files(tables::open_all_if_possible(&store, budget));
            database.create_if_missing(false);
            database.set_paranoid_checks(paranoid);
            let names = DB::list_cf(&database, &store)?.into_iter();
            let kinds = Kinds::new(&options)?;
            let families = names.map(|name| kinds.descriptor(name));
            DB::open_cf_descriptors(&database, &store, families)
        };
        wal_gaps::guard(dir)?;
        let Err(error) = open(true) else { return Ok(Refused::No) };
        if error.kind() != ErrorKind::Corruption {
            return Err(refused(dir, error));
        }
        let reason = error.to_string();
        if let Err(error) = open(false) {
            tracing::warn!(%error, "cannot flush the write-ahead log; it will be repaired with the rest of the store");
        }
        Ok(Refused::Yes(reason))
    }

    /// Has RocksDB make a new manifest of the tables that it can read; the others go to `lost`.
    pub(crate) fn repair(dir: &Path) -> Result<()> {
        let budget = Budget::new(descriptors::default_share());
        let database = database_options(false, &Options::default(), budget);
        let database = database.map_err(failed("building RocksDB options"))?;
        let repaired = DB::repair(&database, format::store(dir));
        repaired.map_err(|source| Error::Storage { operation: "repairing the store", source })
    }

    /// Opens RocksDB in `dir` to complete a repair. The watermark is left as it is, so the next start still reports the loss.
    pub(crate) fn open_repaired(dir: &Path) -> Result<Self> {
        let (store, options) = (format::store(dir), Options::default());
        let budget = Budget::new(descriptors::default_share());
        let kinds = Kinds::new(&options).map_err(failed("building RocksDB options"))?;
        let database = database_options(false, &options, budget);
        let database = database.map_err(failed("building RocksDB options"))?;
        let mut names = DB::list_cf(&database, &store).map_err(|error| refused(dir, error))?;
        names.retain(|name| BucketId::from_family(name).is_some());
        names.extend(["default", META, KEYS, COMPACTED].map(str::to_owned));
        let families = names.into_iter().map(|name| kinds.descriptor(name));
        let inner = DB::open_cf_descriptors(&database, &store, families)
            .map_err(|error| refused(dir, error))?;
        let bytes = options.memtables_bytes_max;
        let memtables = WriteBufferManager::new_write_buffer_manager(bytes, false);
        Ok(Self::new((inner, Payloads::open(dir, false)?), kinds, memtables, budget))
    }

    /// Opens RocksDB in `dir` to look at it: nothing is written, and a damaged file is no reason not to open.
    pub(crate) fn open_read_only(dir: &Path) -> Result<(Self, Vec<BucketId>)> {
        let (store, options) = (format::store(dir), Options::default());
        let kinds = Kinds::new(&options).map_err(failed("building RocksDB options"))?;
        let bytes = options.memtables_bytes_max;
        let memtables = WriteBufferManager::new_write_buffer_manager(bytes, false);
        let list = || DB::list_cf(&rocksdb::Options::default(), &store);
        let existing = list().map_err(|error| refused(dir, error))?;
        let buckets = existing.iter().filter_map(|name| BucketId::from_family(name)).collect();
        let budget = Budget::new(descriptors::default_share());
        let open = |paranoid| {
            let mut database = rocksdb::Options::default();
            database.set_paranoid_checks(paranoid);
            database.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
            // The manifest has them, and RocksDB crashes when it recovers such a store without being told.
            database.set_track_and_verify_wals_in_manifest(true);
            database.set_max_open_files(tables::open_all_if_possible(&store, budget));
            let names = existing.iter().cloned();
            let families = names.map(|name| kinds.descriptor(name));
            DB::open_cf_descriptors_read_only(&database, &store, families, false)
        };
        // As a node would, which stops at the first bad record of the log; if not even that goes, whatever can be read.
        let opened = open(true).or_else(|_| open(false));
        let inner = opened.map_err(|error| refused(dir, error))?;
        let payloads = Payloads::open(dir, false)?;
        Ok((Self::new((inner, payloads), kinds, memtables, budget), buckets))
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
        self.inner.cf_handle("default").expect("RocksDB always has it")
    }

    /// The family of everything that is no entry.
    pub(crate) fn meta(&self) -> Family<'_> {
        self.inner.cf_handle(META).expect("the database was opened with it")
    }

    /// The family of the key indexes.
    pub(crate) fn keys(&self) -> Family<'_> {
        self.inner.cf_handle(KEYS).expect("the database was opened with it")
    }

    /// The family of settled batches.
    pub(crate) fn compacted(&self) -> Family<'_> {
        self.inner.cf_handle(COMPACTED).expect("the database was opened with it")
    }

    /// The families that are no buckets.
    pub(crate) fn others(&self) -> [Family<'_>; 4] {
        [self.meta(), self.keys(), self.compacted(), self.node()]
    }

    /// The family of a bucket, if the bucket exists.
    pub(crate) fn bucket(&self, id: BucketId) -> Option<Family<'_>> {
        self.inner.cf_handle(&id.family())
    }

    /// Creates a bucket's family.
    pub(crate) fn create_bucket(&self, id: BucketId) -> Result<()> {
        fail::fail_point!("engine-roll-before-create", |_| Err(Error::Closed));
        self.created.lock().insert(id);
        self.inner.create_cf(id.family(), &self.bucket_options).map_err(failed("creating a bucket"))
    }

    /// Drops a bucket's family and payload file. Its space comes back a little later.
    pub(crate) fn drop_bucket(&self, id: BucketId) -> Result<()> {
        fail::fail_point!("engine-drop-before", |_| Err(injected("dropping a bucket")));
        let family = id.family();
        if let Some(trash) = &self.trash {
            let tables = self.inner.live_files().map_err(failed("listing SST files"))?;
            for table in tables.iter().filter(|table| table.column_family_name == family) {
                trash.take(&self.inner.path().join(table.name.trim_start_matches('/')));
            }
        }
        self.created.lock().remove(&id);
        self.inner.drop_cf(&family).map_err(failed("dropping a bucket"))?;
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
        self.backlog.partial_flush();
        self.inner.flush_cf_opt(&family, &options).map_err(failed("flushing a bucket"))
    }

    /// Memory of all memtables, those that are being flushed included.
    pub(crate) fn memtables_bytes(&self) -> usize {
        self.memtables.get_usage()
    }

    /// Whether memtables of `buckets` or of the other families are on their way to disk. (Full ones of the key index may wait for
    /// more of them.)
    pub(crate) fn is_flushing(&self, buckets: &[BucketId]) -> bool {
        let buckets = buckets.iter().filter_map(|id| self.bucket(*id));
        let pending =
            |family: Family<'_>| self.property(&family, "rocksdb.mem-table-flush-pending") > 0;
        buckets.chain(self.others()).any(pending)
            || self.property(&self.node(), "rocksdb.num-running-flushes") > 0
    }

    /// Errors of flushes and compactions since the start.
    pub(crate) fn background_errors(&self) -> u64 {
        self.property(&self.node(), "rocksdb.background-errors")
    }

    /// Starts writing every memtable that holds anything to disk, and waits for it with `wait`.
    pub(crate) fn flush_all(&self, buckets: &[BucketId], wait: bool) -> Result<()> {
        self.backlog.clear();
        if wait {
            // So that several are written at the same time.
            self.flush(buckets, false)?;
        }
        self.flush(buckets, wait)
    }

    /// Starts flushing the families that are not buckets.
    pub(crate) fn flush_others(&self) -> Result<()> {
        self.backlog.partial_flush();
        self.flush(&[], false)
    }

    fn flush(&self, buckets: &[BucketId], wait: bool) -> Result<()> {
        let mut options = FlushOptions::default();
        options.set_wait(wait);
        let buckets = buckets.iter().filter_map(|id| self.bucket(*id));
        for family in buckets.chain(self.others()).filter(|family| self.is_unflushed(family)) {
            self.inner.flush_cf_opt(&family, &options).map_err(failed("flushing"))?;
        }
        Ok(())
    }

    fn is_unflushed(&self, family: &Family<'_>) -> bool {
        let holds = |name| self.property(family, name) > 0;
        holds("rocksdb.num-entries-active-mem-table") || holds("rocksdb.num-immutable-mem-table")
    }

    /// Whether a flush of everything frees at least `bytes_min` of memory, or disk space: old log files, or what cleaning has
    /// deleted.
    pub(crate) fn is_worth_flushing(&self, bytes_min: u64) -> bool {
        self.backlog.bytes() >= bytes_min
            || self.backlog.partial_flushes() > 0
            || self.is_unflushed(&self.compacted())
    }

    /// Bytes of a bucket on disk and in memory.
    pub(crate) fn bucket_bytes(&self, id: BucketId) -> u64 {
        let rows = self.bucket(id).map_or(0, |family| self.family_bytes(&family));
        rows + self.payloads.size(id).unwrap_or(0)
    }

    /// Bytes of a family on disk and in memory.
    pub(crate) fn family_bytes(&self, family: &Family<'_>) -> u64 {
        ["rocksdb.total-sst-files-size", "rocksdb.cur-size-all-mem-tables"]
            .iter()
            .map(|name| self.property(family, name))
            .sum()
    }

    /// A number that RocksDB keeps of a family; 0 when it has none of that name.
    pub(crate) fn property(&self, family: &Family<'_>, name: &str) -> u64 {
        self.inner.property_int_value_cf(family, name).ok().flatten().unwrap_or(0)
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

    /// As [`unreadable`], and marks the log if the error is damage.
    pub(crate) fn unreadable(
        &self,
        partition: PartitionId,
        index: Index,
    ) -> impl FnOnce(rocksdb::Error) -> Error {
        move |source| self.noted(unreadable(partition, index)(source))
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

    /// Writes a batch as far as the page cache, without a sync.
    pub(crate) fn write(&self, batch: WriteBatch) -> Result<()> {
        fail::fail_point!("engine-write-before", |_| Err(injected("writing")));
        if let Some(watermark) = &self.watermark {
            watermark.written(batch.size_in_bytes());
        }
        self.backlog.written(batch.size_in_bytes());
        self.inner.write_opt(batch, &WriteOptions::default()).map_err(failed("writing"))?;
        self.inner.flush_wal(false).map_err(failed("writing"))?;
        fail::fail_point!("engine-write-after", |_| Err(injected("writing")));
        Ok(())
    }

    /// Makes everything written durable.
    pub(crate) fn sync(&self) -> Result<()> {
        fail::fail_point!("engine-sync-before", |_| Err(injected("syncing the write-ahead log")));
        let sequence = self.inner.latest_sequence_number();
        self.inner.flush_wal(true).map_err(failed("syncing the write-ahead log"))?;
        if let Some(watermark) = &self.watermark {
            watermark.synced(sequence);
        }
        fail::fail_point!("engine-sync-after", |_| Err(injected("syncing the write-ahead log")));
        Ok(())
    }
}

/// Checks that the store holds what the watermark says it held, and keeps the watermark from now on. Returns
/// how many changes are missing, if that is accepted.
fn keep_watermark(dir: &Path, db: &DB, accept_loss: bool) -> Result<(Watermark, u64)> {
    let unusable = |error: std::io::Error| Error::Directory {
        dir: dir.to_owned(),
        reason: format!("{}: {error}", watermark::path(dir).display()),
    };
    let identity = db.get_db_identity().map_err(failed("reading the store ID"))?;
    let (store, latest) = (watermark::store_id(&identity), db.latest_sequence_number());
    let mut lost = 0;
    match watermark::read(dir).map_err(unusable)? {
        Stated::Mark(mark) => {
            if let Some(reason) = watermark::loss(&mark, store, latest) {
                tracing::error!(dir = %dir.display(), reason, accept_loss, "acknowledged records are missing");
                if !accept_loss {
                    return Err(Error::Lost { dir: dir.to_owned(), reason });
                }
                lost = mark.sequence.saturating_sub(latest).max(1);
            }
        }
        Stated::Unreadable => tracing::error!(
            dir = %dir.display(),
            "cannot decode the watermark file (durable sequence number); write-ahead log \
             truncation cannot be detected"
        ),
        Stated::Nothing if latest > 0 => tracing::warn!(
            dir = %dir.display(),
            "the watermark file (durable sequence number) is missing; write-ahead log \
             truncation cannot be detected"
        ),
        Stated::Nothing => {}
    }
    // What recovery found in the log RocksDB has written to tables by now, and synced them; but a number whose change
    // left nothing behind (a family that was dropped since) is remembered nowhere. A row that stays makes it last.
    db.put(keys::node(OPENED), rows::opaque(&latest.to_be_bytes())).map_err(failed("writing"))?;
    db.flush_wal(true).map_err(failed("syncing the write-ahead log"))?;
    let watermark = Watermark::start(dir, store, db.latest_sequence_number()).map_err(unusable)?;
    Ok((watermark, lost))
}

/// An error as RocksDB gives it, for fault points: opening what is not there.
#[cfg(feature = "failpoints")]
fn injected(operation: &'static str) -> Error {
    match DB::list_cf(&rocksdb::Options::default(), "/dev/null/jangbu") {
        Err(source) => Error::Storage { operation, source },
        Ok(_) => Error::Closed,
    }
}

fn refused(dir: &Path, source: rocksdb::Error) -> Error {
    let text = source.to_string();
    let dir = dir.to_owned();
    if text.contains("lock file") || text.contains("lock hold by") {
        return Error::Locked { dir };
    }
    let denied = ["Permission denied", "Read-only file system", "Not a directory", "While mkdir"];
    if source.kind() == ErrorKind::IOError && denied.iter().any(|part| text.contains(part)) {
        return Error::Directory { dir, reason: text };
    }
    if is_damage(&source) {
        return Error::Damaged { dir, reason: text };
    }
    Error::Storage { operation: "opening the data directory", source }
}

/// Whether files in `dir` can be opened past the page cache. Some file systems in memory cannot.
fn supports_direct_io(dir: &Path) -> bool {
    let path = dir.join("direct-io-probe");
    let flags = rustix::fs::OFlags::DIRECT.bits().cast_signed();
    let opened =
        File::options().write(true).create(true).truncate(true).custom_flags(flags).open(&path);
    let _ = std::fs::remove_file(&path);
    opened.is_ok()
}
