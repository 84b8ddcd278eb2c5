//! Opens RocksDB: for a node, for a repair, or read-only.

use std::path::Path;

use rocksdb::{DBRecoveryMode, ErrorKind, WriteBufferManager};

use super::DB;
use super::manifest::Manifest;
use super::options::{Kinds, database_options, node_options};
use super::reopen::SHARED;
use super::trash::Trash;
use super::{COMPACTED, Db, KEYS, failed, log_file, merge, preflight, released, sst_files};
use crate::encoding::keys::{BucketId, META};
use crate::error::{Error, Result};
use crate::options::Options;
use crate::platform::handles::shown;
use crate::store::descriptors::{self, Budget};
use crate::store::direct_io;
use crate::store::format::{self, unusable};
use crate::store::lock::Lock;
use crate::store::payload::{self, Payloads};
use crate::store::read_error::{is_damage, is_out_of_space};
use crate::store::watermark::{self, Stated, Watermark};

/// The column families of a read-only view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shown<'a> {
    All,
    /// This one and `default`. A row of `meta` takes memory once however often it was written, but keeps its first sequence number. So
    /// only a point lookup is sure to find its last value, and only if it is never deleted by range. Released segments must have been set aside.
    Only(&'a str),
}

/// How a store is opened for writing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Opening {
    Usual,
    /// With all compactions suspended.
    Uncompacted,
    /// The same, for a caller that can try again with more disk space. No step is skipped for lack of it.
    Rationed,
}

impl Db {
    /// Opens or creates RocksDB in the data directory `dir`; returns the buckets found too.
    pub(crate) fn open(
        dir: &Path,
        options: &Options,
        budget: Budget,
        opening: Opening,
    ) -> Result<(Self, Vec<BucketId>)> {
        let (_lock, compacts) = (Lock::take(dir)?, opening == Opening::Usual);
        preflight::admit(dir, options, budget, opening)?;
        let (db, buckets) = Self::open_as_it_is(dir, options, budget, compacts)?;
        let is_wide = |id: &BucketId| db.bucket_ssts(*id) > budget.readable_ssts_max();
        let wide: Vec<_> = buckets.iter().copied().filter(is_wide).collect();
        if wide.is_empty() {
            return Ok((db, buckets));
        }
        let (lost_changes, was_cut_short) = (db.lost_changes, db.was_cut_short);
        drop(db);
        tracing::info!(buckets = wide.len(), "merging SST files to fit the open files limit");
        if let Err(error) = merge::wide_buckets(dir, options, budget, &wide) {
            if opening == Opening::Rationed && is_out_of_space(&error) {
                return Err(refused(dir, error));
            }
            tracing::error!(%error, "failed to merge SST files; raise the open files limit");
        }
        let (mut db, buckets) = Self::open_as_it_is(dir, options, budget, compacts)?;
        db.lost_changes += lost_changes;
        db.was_cut_short |= was_cut_short;
        Ok((db, buckets))
    }

    fn open_as_it_is(
        dir: &Path,
        options: &Options,
        budget: Budget,
        compacts: bool,
    ) -> Result<(Self, Vec<BucketId>)> {
        let store = format::store(dir);
        let direct_io = options.direct_io && direct_io::is_supported(dir)?;
        let mut kinds = Kinds::new(options).map_err(failed("building RocksDB options"))?;
        if !compacts {
            kinds.suspend_compactions();
        }
        let memtables =
            WriteBufferManager::new_write_buffer_manager(options.memtables_bytes_max, false);
        let database_options = node_options(direct_io, options, budget, &memtables)
            .map_err(failed("building RocksDB options"))?;
        let existing = if store.join("CURRENT").exists() {
            family_names(&database_options, dir)?
        } else {
            Vec::new()
        };
        let buckets: Vec<_> =
            existing.iter().filter_map(|name| BucketId::from_family(name)).collect();
        let others = ["default", META, KEYS, COMPACTED].map(str::to_owned);
        let names = buckets.iter().map(|id| id.family()).chain(others);
        let families = names.map(|name| kinds.descriptor(name));
        let inner = DB::open_cf_descriptors(&database_options, &store, families)
            .map_err(|error| refused(dir, error))?;
        fail::fail_point!("engine-open-after-store", |_| Err(Error::Closed));
        let payloads = Payloads::open(dir, direct_io)?;
        let mut db = Self::new((inner, payloads), kinds, memtables, budget);
        db.uncompacted.lock().extend(SHARED.map(str::to_owned).into_iter().filter(|_| !compacts));
        db.start_journal(options)?;
        payload::recovery::replay(&db, options.accept_loss)?;
        let (watermark, lost_changes, was_cut_short) =
            keep_watermark(dir, &db.inner, options.accept_loss, !buckets.is_empty())?;
        let trash = Trash::start(budget.trash).map_err(|error| Error::Directory {
            dir: dir.to_owned(),
            reason: format!("cannot start a thread: {error}"),
        })?;
        let (watermark, trash) = (Some(watermark), Some(trash));
        let (opened_with, _lock) = (Some(options.clone()), Some(Lock::mark_open(dir)?));
        Ok((
            Self { watermark, trash, lost_changes, was_cut_short, opened_with, _lock, ..db },
            buckets,
        ))
    }

    /// Has RocksDB make a new manifest of the SST files that it can read; the others go to `lost`.
    pub(crate) fn repair(dir: &Path) -> Result<()> {
        let budget = Budget::new(descriptors::default_share());
        let database = database_options(false, &Options::default(), budget);
        let database = database.map_err(failed("building RocksDB options"))?;
        let repaired = DB::repair(&database, format::store(dir));
        repaired.map_err(|source| Error::Storage { operation: "repairing the store", source })
    }

    /// Opens RocksDB in `dir` to complete a repair. The watermark is left as it is, so the next start still reports the loss.
    pub(crate) fn open_repaired(
        dir: &Path,
        may_lack_writes: bool,
    ) -> Result<(Self, Vec<BucketId>)> {
        let (store, options) = (format::store(dir), Options::default());
        let budget = Budget::new(descriptors::default_share());
        let kinds = Kinds::new(&options).map_err(failed("building RocksDB options"))?;
        let database = database_options(false, &options, budget);
        let mut database = database.map_err(failed("building RocksDB options"))?;
        if may_lack_writes {
            // SST files may be ahead of damage in the WAL, so stopping there gives no consistent state either.
            database.set_wal_recovery_mode(DBRecoveryMode::SkipAnyCorruptedRecord);
        }
        let mut names = match store.join("CURRENT").exists() {
            true => family_names(&database, dir)?,
            false => Vec::new(),
        };
        names.retain(|name| BucketId::from_family(name).is_some());
        let buckets = names.iter().filter_map(|name| BucketId::from_family(name)).collect();
        names.extend(["default", META, KEYS, COMPACTED].map(str::to_owned));
        let families = names.into_iter().map(|name| kinds.descriptor(name));
        let inner = DB::open_cf_descriptors(&database, &store, families)
            .map_err(|error| refused(dir, error))?;
        let bytes = options.memtables_bytes_max;
        let memtables = WriteBufferManager::new_write_buffer_manager(bytes, false);
        let db = Self::new((inner, Payloads::open(dir, false)?), kinds, memtables, budget);
        if may_lack_writes {
            // A new MANIFEST has all files in level 0, in an order that can mislead point lookups.
            for family in [db.meta(), db.node()] {
                db.inner.compact_range_cf(&family, None::<&[u8]>, None::<&[u8]>);
            }
        }
        Ok((db, buckets))
    }

    /// Opens RocksDB in `dir` to look at it: nothing is written, and a damaged file is no reason not to open.
    pub(crate) fn open_read_only(dir: &Path) -> Result<(Self, Vec<BucketId>)> {
        let budget = Budget::new(descriptors::default_share());
        let files = sst_files::open_all_if_possible(&format::store(dir), budget);
        let view = |is_strict| Self::view(dir, &Options::default(), files, is_strict, Shown::All);
        // As a node would, which stops at the first bad record of the log; if not even that goes, whatever can be read.
        view(true).or_else(|_| view(false))
    }

    /// Opens a quarantined snapshot read-only, with few descriptors: the node is running.
    pub(crate) fn open_snapshot(dir: &Path) -> Result<(Self, Vec<BucketId>)> {
        Self::view(dir, &Options::default(), 20, false, Shown::All)
    }

    /// Opens RocksDB read-only. What is `shown` of the WAL is replayed into memory, however large it is. Returns all buckets.
    pub(super) fn view(
        dir: &Path,
        options: &Options,
        open_files_max: i32,
        is_strict: bool,
        shown: Shown<'_>,
    ) -> Result<(Self, Vec<BucketId>)> {
        let store = format::store(dir);
        let mut kinds = Kinds::new(options).map_err(failed("building RocksDB options"))?;
        let bytes = options.memtables_bytes_max;
        let memtables = WriteBufferManager::new_write_buffer_manager(bytes, false);
        let mut database = rocksdb::Options::default();
        if shown != Shown::All {
            database.set_allow_concurrent_memtable_write(false);
            kinds.overwrite_metadata_in_place();
        }
        database.set_paranoid_checks(is_strict);
        database.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
        // The manifest has them, and RocksDB crashes when it recovers such a store without being told.
        database.set_track_and_verify_wals_in_manifest(true);
        database.set_max_open_files(open_files_max);
        database.set_table_cache_num_shard_bits(0);
        database.set_max_file_opening_threads(1);
        let wal_dir = match shown {
            Shown::All => released::hide(&store).map_err(unusable(dir, &store))?,
            Shown::Only(_) => None,
        };
        if let Some(wal_dir) = &wal_dir {
            database.set_wal_dir(wal_dir.path());
        }
        let names = family_names(&database, dir)?;
        let buckets = names.iter().filter_map(|name| BucketId::from_family(name)).collect();
        let names = names.into_iter().filter(|name| match shown {
            Shown::All => true,
            Shown::Only(wanted) => name == "default" || name == wanted,
        });
        let families = names.map(|name| kinds.descriptor(name));
        let inner = DB::open_cf_descriptors_read_only(&database, &store, families, false)
            .map_err(|error| refused(dir, error))?;
        let budget = Budget::new(descriptors::default_share());
        let payloads = Payloads::open(dir, false)?;
        Ok((Self::new((inner, payloads), kinds, memtables, budget), buckets))
    }
}

/// Every opening begins with this, so RocksDB reads no MANIFEST on which it would hang.
fn family_names(options: &rocksdb::Options, dir: &Path) -> Result<Vec<String>> {
    let store = format::store(dir);
    // RocksDB reports a file that cannot be read.
    if Manifest::current(&store)
        .and_then(std::fs::read)
        .is_ok_and(|it| log_file::has_recyclable(&it))
    {
        return Err(preflight::damaged(dir, "a record of the MANIFEST is damaged"));
    }
    DB::list_cf(options, store).map_err(|error| refused(dir, error))
}

/// Checks that the store holds what the watermark says it held, and keeps the watermark from now on. Returns
/// how many changes are missing, if that is accepted, and whether they are missing from the end of the same store.
fn keep_watermark(
    dir: &Path,
    db: &DB,
    accept_loss: bool,
    has_buckets: bool,
) -> Result<(Watermark, u64, bool)> {
    let unusable = |error: std::io::Error| Error::Directory {
        dir: dir.to_owned(),
        reason: format!("{}: {error}", watermark::path(dir).display()),
    };
    let identity = db.get_db_identity().map_err(failed("reading the store ID"))?;
    // Starting the journal has taken one.
    let (store, latest) = (watermark::store_id(&identity), db.latest_sequence_number() - 1);
    let (mut lost, mut is_cut_short) = (0, false);
    match watermark::read(dir).map_err(unusable)? {
        Stated::Mark(mark) => {
            if let Some(reason) = watermark::loss(&mark, store, latest) {
                tracing::error!(dir = %shown(dir.display()), reason, accept_loss, "acknowledged records are missing");
                if !accept_loss {
                    return Err(Error::Lost { dir: dir.to_owned(), reason });
                }
                lost = mark.sequence.saturating_sub(latest).max(1);
                is_cut_short = mark.store == store;
            }
        }
        Stated::Unreadable => tracing::error!(
            dir = %shown(dir.display()),
            "cannot decode the watermark file (durable sequence number); journal \
             truncation cannot be detected"
        ),
        Stated::Nothing if accept_loss && (has_buckets || !format::is_new(dir)) => {
            tracing::error!(dir = %shown(dir.display()), "the watermark file is missing; the end of each log may be lost");
            (lost, is_cut_short) = (1, true);
        }
        Stated::Nothing if latest > 0 => tracing::warn!(
            dir = %shown(dir.display()),
            "the watermark file (durable sequence number) is missing; journal \
             truncation cannot be detected"
        ),
        Stated::Nothing => {}
    }
    let watermark = Watermark::start(dir, store, db.latest_sequence_number()).map_err(unusable)?;
    format::set_marker(dir, format::CREATING, false)?;
    Ok((watermark, lost, is_cut_short))
}

pub(super) fn refused(dir: &Path, source: rocksdb::Error) -> Error {
    let text = shown(&source);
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

#[cfg(test)]
mod tests {
    use rocksdb::WriteBatch;

    use super::*;
    use crate::encoding::keys;
    use crate::encoding::rows::{self, BucketRow, BucketState};
    use crate::options::RetentionClass;

    fn open(dir: &Path) -> Db {
        format::prepare(dir).unwrap();
        let budget = Budget::new(descriptors::default_share());
        Db::open(dir, &Options::default(), budget, Opening::Usual).unwrap().0
    }

    #[test]
    fn a_start_sees_the_last_state_of_a_bucket_although_an_earlier_one_was_flushed() {
        let dir = tempfile::tempdir().unwrap();
        let (db, id) = (open(dir.path()), BucketId { seq: 1, class: RetentionClass(0) });
        for state in [BucketState::Active, BucketState::Closed, BucketState::Dropping] {
            db.raw().flush_cf(&db.meta()).unwrap();
            let (mut batch, row) =
                (WriteBatch::default(), BucketRow { state, created_ms: 0, bytes: 0 });
            batch.put_cf(&db.meta(), keys::bucket(id), rows::bucket(&row));
            db.write(batch).unwrap();
        }
        drop(db);
        assert!(open(dir.path()).row(&keys::bucket(id)).unwrap().is_some());
    }

    #[test]
    fn the_view_of_a_start_holds_an_overwritten_row_once() {
        let (dir, options) = (tempfile::tempdir().unwrap(), Options::default());
        let (db, mut batch) = (open(dir.path()), WriteBatch::default());
        (0..50_000_u64).for_each(|at| batch.put_cf(&db.meta(), keys::GROUP, at.to_be_bytes()));
        db.write(batch).unwrap();
        let bytes = |shown| {
            let view = Db::view(dir.path(), &options, 20, true, shown).unwrap().0;
            assert_eq!(view.row(&keys::GROUP).unwrap().unwrap()[..], 49_999_u64.to_be_bytes());
            view.family_bytes(&view.meta())
        };
        assert!(10 * bytes(Shown::Only(META)) < bytes(Shown::All));
    }
}
