//! Decides whether a store may be opened for writing, from a read-only view of it.
//!
//! Opening for writing deletes the WAL, the SST files that the MANIFEST does not list, and the buckets that `meta` does not list.
//! That is safe after a crash, and destroys records after damage.
//!
//! Invariants:
//! - A refusal deletes nothing and needs no disk space. A store that is admitted is pruned (`prune.rs`).
//! - Unless the watermark confirms that the store is complete, whatever the opening deletes is kept in `store/lost`.
//! - A start replays no entries into the view: the WAL may be from a run with more memory, and a view cannot flush.

use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};

use rocksdb::{InfoLogger, IteratorMode, LogLevel, ReadOptions};

use super::DB;
use super::manifest::Manifest;
use super::open::{Opening, Shown, refused};
use super::options::max_open_files;
use super::stamp::Stamp;
use super::wal::Survey;
use super::{Db, failed, outdated, prune, released, sst_files, wal, wal_gaps};
use crate::encoding::keys::{self, BucketId, META, Tag};
use crate::encoding::rows::{self, BucketState};
use crate::error::{Error, Result, STORE_GONE};
use crate::options::Options;
use crate::store::descriptors::Budget;
use crate::store::format::{self, unusable};
use crate::store::lock::Lock;
use crate::store::lost;
use crate::store::payload::Payloads;
use crate::store::payload::recovery::{self, Recorded};
use crate::store::read_error::is_damage;
use crate::store::watermark::{self, Mark, Stated};

/// Exists in the data directory while a repair is unfinished: RocksDB may open by then, and still lack rows.
pub(crate) const REPAIRING: &str = "jangbu-repairing";
/// The prefix of the id that a repair gives to a store.
pub(crate) const REPAIRED_ID: &str = "repaired-";

/// Which column families RocksDB opens for an examination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// `meta` and `default`, whose memtables are small. Opening for writing refuses damage to the others before it deletes anything.
    Metadata,
    /// All, so that the store is known to open afterwards.
    All,
}

/// What is wrong with a store that RocksDB can open.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// Why `meta` does not describe the buckets. Only a repair helps.
    pub(crate) lost_rows: Option<String>,
    /// Names a bucket that has a row but no column family.
    pub(crate) lost_bucket: Option<String>,
    /// Any other loss that an operator may accept.
    pub(crate) loss: Option<Error>,
    /// SST files that the MANIFEST does not list, and payload files that `meta` does not list.
    pub(crate) strays: Vec<PathBuf>,
    /// Whether a repair has given the store a new id, and no start has accepted that.
    pub(crate) awaits_acceptance: bool,
    /// Whether there are records, but no watermark to check them against.
    pub(crate) is_unconfirmed: bool,
}

/// Refuses the start, or prepares for it. The caller holds the directory's lock.
pub(super) fn admit(dir: &Path, options: &Options, budget: Budget, opening: Opening) -> Result<()> {
    check_unlocked(dir)?;
    if dir.join(REPAIRING).exists() {
        return Err(damaged(dir, "a repair is unfinished"));
    }
    let synced = prune::sync_manifest(dir);
    let findings = examine(dir, options, budget, Scope::Metadata)?;
    if let Some(reason) = &findings.lost_rows {
        return Err(damaged(dir, reason));
    }
    match findings.lost_bucket.map(|reason| damaged(dir, &reason)).or(findings.loss) {
        Some(error) if !options.accept_loss => Err(error),
        None if !findings.is_unconfirmed => {
            synced.map_or(Ok(()), |synced| prune::run(dir, synced, opening))
        }
        _ => keep_wal_and(dir, &findings.strays),
    }
}

/// Refuses a store that has buckets but no watermark, unless the loss is accepted. It is for a store whose lost end no replica
/// would notice. A crash leaves no such store, because the first watermark precedes the first bucket.
pub(crate) fn check_marked(dir: &Path, options: &Options) -> Result<()> {
    let has_buckets = |manifest: Manifest| {
        manifest.families.values().any(|name| BucketId::from_family(name).is_some())
    };
    // The opening reports whatever cannot be read here.
    let is_unmarked = !options.accept_loss
        && matches!(watermark::read(dir), Ok(Stated::Nothing))
        && format::check_existing(dir).is_ok()
        && Manifest::read(&format::store(dir)).is_ok_and(has_buckets);
    if !is_unmarked {
        return Ok(());
    }
    let reason = "`jangbu-watermark` is missing or empty, as after an interrupted copy, so the journal may lack its end";
    Err(Error::Lost { dir: dir.to_owned(), reason: reason.to_owned() })
}

/// Keeps the WAL and `files` in `store/lost`.
pub(crate) fn keep_wal_and(dir: &Path, files: &[PathBuf]) -> Result<()> {
    let mut wal = format::files(dir, "log")?;
    wal.retain(|file| file.metadata().is_ok_and(|found| found.len() > 0));
    wal.iter().chain(files).try_for_each(|file| lost::keep(dir, file))
}

/// Lets RocksDB test its lock, in an opening that must fail right afterwards. Opening the lock file here would release the lock
/// if this process holds it.
pub(crate) fn check_unlocked(dir: &Path) -> Result<()> {
    if !format::store(dir).exists() {
        return Ok(());
    }
    Lock::check_closed(dir)?;
    let mut options = rocksdb::Options::default();
    options.set_error_if_exists(true);
    options.set_info_logger(InfoLogger::new_callback_logger(LogLevel::Fatal, |_, _| ()));
    match DB::open(&options, format::store(dir)).map_err(|error| refused(dir, error)) {
        Err(error @ (Error::Locked { .. } | Error::Directory { .. })) => Err(error),
        _ => Ok(()),
    }
}

/// Examines a stopped store. [`Error::Damaged`] means that RocksDB's own files are inconsistent.
pub(crate) fn examine(
    dir: &Path,
    options: &Options,
    budget: Budget,
    scope: Scope,
) -> Result<Findings> {
    let mark = match watermark::read(dir).map_err(unusable(dir, &watermark::path(dir)))? {
        Stated::Mark(mark) => Some(mark),
        Stated::Nothing | Stated::Unreadable => None,
    };
    if !format::store(dir).join("CURRENT").exists() {
        return examine_absent(dir, mark);
    }
    let store = format::store(dir);
    released::set_aside(&store).map_err(unusable(dir, &store))?;
    // A repair replays the records behind a gap too.
    if !dir.join(REPAIRING).exists() {
        wal_gaps::guard(dir)?;
    }
    let view = |shown: Shown<'_>| Db::view(dir, options, max_open_files(budget), true, shown);
    let (db, families) = view(if scope == Scope::All { Shown::All } else { Shown::Only(META) })?;
    let manifest = Manifest::read(&store).map_err(unusable(dir, &store))?;
    if manifest.has_flipped_bit {
        return Err(damaged(dir, "a record of the MANIFEST is damaged"));
    }
    sst_files::check_present(dir, &manifest)?;
    let identity = db.raw().get_db_identity().map_err(failed("reading the store ID"))?;
    let store_id = watermark::store_id(&identity);
    let survey = wal::survey(&wal::live_files(dir)?, &store_id).map_err(unusable(dir, &store))?;
    let strays = ssts_except(dir, manifest.sst_sizes().map(|(path, _)| path).collect())?;
    let mut findings = Findings { strays, ..Findings::default() };
    let synced = mark.filter(|mark| mark.store == store_id).map(|mark| mark.sequence);
    if outdated::omits_ssts(&manifest, &findings.strays, synced) {
        return Err(damaged(dir, "the MANIFEST is truncated or outdated, and omits SST files"));
    }
    findings.awaits_acceptance = mark.is_some_and(|mark| awaits_acceptance(&identity, &mark));
    let has_records = !families.is_empty() || !db.payloads.sizes().is_empty();
    findings.is_unconfirmed = mark.is_none() && has_records;
    if db.raw().cf_handle(META).is_none() {
        // The very first start may have been interrupted.
        let is_new = mark.is_none() && !has_records;
        return if is_new { Ok(findings) } else { Err(damaged(dir, "`meta` is missing")) };
    }
    let has_entries = |id: BucketId| {
        let name = id.family();
        Ok(was_written(&name, &manifest, &survey) && view(Shown::Only(&name))?.0.has_entries(id))
    };
    match findings.buckets(&db, &families, has_entries) {
        Err(Error::Storage { source, .. }) if is_damage(&source) => {
            findings.lost_rows = Some(source.to_string());
        }
        Ok(live) => match check_complete(&db, &live, (&survey, &manifest), mark, store_id) {
            Err(error @ (Error::Lost { .. } | Error::Damaged { .. })) => {
                findings.loss = Some(error)
            }
            other => other?,
        },
        Err(error) => return Err(error),
    }
    Ok(findings)
}

/// Whether a repair has given the store this `identity`, and no start has accepted that.
pub(crate) fn awaits_acceptance(identity: &[u8], mark: &Mark) -> bool {
    identity.starts_with(REPAIRED_ID.as_bytes()) && mark.store != watermark::store_id(identity)
}

/// Whether a column family has an SST file, or rows in the WAL. A spare has neither.
fn was_written(name: &str, manifest: &Manifest, survey: &Survey) -> bool {
    manifest.family(name).is_none_or(|id| {
        survey.families.contains(&id)
            || manifest.sst_files.values().any(|sst_file| sst_file.family == id)
    })
}

/// Without `CURRENT`, RocksDB creates an empty store.
fn examine_absent(dir: &Path, mark: Option<Mark>) -> Result<Findings> {
    if !format::files(dir, "sst")?.is_empty() || !format::files(dir, "log")?.is_empty() {
        return Err(damaged(dir, "store/CURRENT is missing"));
    }
    let payloads = Payloads::open(dir, false)?;
    let strays: Vec<_> = payloads.sizes().keys().map(|bucket| payloads.path(*bucket)).collect();
    let reason = STORE_GONE.to_owned();
    let is_lost = mark.is_some() || !strays.is_empty() || !format::is_new(dir);
    let loss = is_lost.then(|| Error::Lost { dir: dir.to_owned(), reason });
    Ok(Findings { loss, strays, ..Findings::default() })
}

/// A crash leaves such files, from an unfinished flush, compaction or drop. So does a MANIFEST that has lost its end.
pub(crate) fn unlisted_ssts(dir: &Path, db: &Db) -> Result<Vec<PathBuf>> {
    let live = db.raw().live_files().map_err(failed("listing SST files"))?;
    ssts_except(dir, live.iter().map(|sst_file| format::sst_path(dir, sst_file)).collect())
}

fn ssts_except(dir: &Path, live: HashSet<PathBuf>) -> Result<Vec<PathBuf>> {
    Ok(format::files(dir, "sst")?.into_iter().filter(|file| !live.contains(file)).collect())
}

fn check_complete(
    db: &Db,
    buckets: &[BucketId],
    (survey, manifest): (&Survey, &Manifest),
    mark: Option<Mark>,
    store: [u8; 36],
) -> Result<()> {
    let dir = db.payloads.data_dir();
    let latest = recovered_end(db, survey)?;
    let synced = mark.map_or(0, |mark| mark.sequence).max(manifest.last_sequence);
    let reason = match mark.and_then(|mark| watermark::loss(&mark, store, latest)) {
        None => synced_damage(db, survey, &store, synced, latest)?,
        reason => reason,
    };
    if let Some(reason) = reason {
        return Err(Error::Lost { dir: dir.to_owned(), reason });
    }
    let recorded = Recorded::read(db.raw(), &db.payloads, buckets, false)?;
    let shortfall = recorded.shortfalls(&db.payloads, buckets).pop();
    shortfall.map_or(Ok(()), |shortfall| Err(damaged(dir, &shortfall.to_string())))
}

/// The last sequence number that a start recovers.
fn recovered_end(db: &Db, survey: &Survey) -> Result<u64> {
    let pending = recovery::unreplayed_changes(db.raw(), &db.payloads)?;
    // One column family may be flushed beyond the end of a damaged journal. Whatever it has was durable.
    let logged = survey.needed.and(survey.sequences.as_ref()).map(|all| all.end.saturating_sub(1));
    Ok(db.raw().latest_sequence_number().min(logged.unwrap_or(u64::MAX)) + pending)
}

/// Describes a missing write for which a start is refused, although the watermark may be older. Changes no file.
pub(crate) fn missing_write(db: &Db, mark: &Mark) -> Result<Option<String>> {
    let dir = db.payloads.data_dir();
    let path = format::store(dir);
    let survey = released::live(&path).and_then(|files| wal::survey(&files, &mark.store));
    let survey = survey.map_err(unusable(dir, &path))?;
    let flushed = Manifest::read(&path).map_err(unusable(dir, &path))?.last_sequence;
    synced_damage(db, &survey, &mark.store, mark.sequence.max(flushed), recovered_end(db, &survey)?)
}

fn gap(db: &Db, survey: &Survey, synced: u64, latest: u64) -> Option<String> {
    // RocksDB skips zeroed blocks, and continues with the next file after a short one.
    let skipped = survey.first_missing.filter(|at| *at <= db.raw().latest_sequence_number());
    let missing = skipped.unwrap_or(latest + 1);
    (missing <= synced).then(|| {
        format!(
            "the journal is damaged at sequence number {missing}, and was synced up to {synced}"
        )
    })
}

/// Describes a write that is missing although the watermark or a later write states that it was synced. Recovery ends at `latest`.
fn synced_damage(
    db: &Db,
    survey: &Survey,
    store: &[u8],
    marked: u64,
    latest: u64,
) -> Result<Option<String>> {
    let (mut synced, mut framed) = (survey.synced.max(marked), HashSet::new());
    let group = recovery::last_group(db.raw(), &db.payloads, |rows| {
        if let Some(stamp) = Stamp::of(rows, store) {
            synced = synced.max(stamp.synced);
            framed.insert(stamp.framed);
        }
    })?;
    let damaged_frame = || "a synced frame near the end of a payload file is damaged".to_owned();
    Ok(gap(db, survey, synced, latest)
        .or_else(|| framed.contains(&(group + 1)).then(damaged_frame)))
}

impl Findings {
    pub(crate) fn is_sound(&self) -> bool {
        self.lost_rows.is_none() && self.lost_bucket.is_none() && self.loss.is_none()
    }

    /// Compares `meta` with the column families and payload files. Returns the buckets that stay.
    fn buckets(
        &mut self,
        db: &Db,
        families: &[BucketId],
        has_entries: impl Fn(BucketId) -> Result<bool>,
    ) -> Result<Vec<BucketId>> {
        db.tagged(Tag::Partition).try_for_each(|row| row.map(drop))?;
        let mut states = BTreeMap::new();
        for row in db.tagged(Tag::Bucket) {
            let key = row?.0;
            // The iterator's value may be outdated: see `Shown::Only`.
            let value =
                db.raw().get_cf(&db.meta(), &key).map_err(failed("reading log metadata"))?;
            let value = value.unwrap_or_default();
            match keys::bucket_id(&key).zip(rows::decode_bucket(&value)) {
                Some((id, row)) => _ = states.insert(id, row.state),
                None => self.lost_rows = Some("cannot decode a bucket metadata row".to_owned()),
            }
        }
        let is_unlisted = |id: &BucketId| !states.contains_key(id);
        for id in families.iter().filter(|id| is_unlisted(id)) {
            if has_entries(*id)? {
                self.lost_rows = Some(format!("{} has entries but no metadata row", id.family()));
                break;
            }
        }
        let files = db.payloads.sizes().into_keys().filter(is_unlisted);
        self.strays.extend(files.map(|id| db.payloads.path(id)));
        states.retain(|_, state| *state != BucketState::Dropping);
        let missing = states.keys().find(|id| !families.contains(id));
        self.lost_bucket = missing.map(|id| format!("{} is missing", id.family()));
        Ok(states.into_keys().collect())
    }
}

/// A key and its value.
pub(crate) type Row = (Box<[u8]>, Box<[u8]>);

impl Db {
    /// The rows of `meta` that have this tag.
    pub(crate) fn tagged(&self, tag: Tag) -> impl Iterator<Item = Result<Row>> {
        let mut options = ReadOptions::default();
        options.set_iterate_range([tag as u8]..[tag as u8 + 1]);
        let rows = self.raw().iterator_cf_opt(&self.meta(), options, IteratorMode::Start);
        rows.map(|row| row.map_err(failed("reading log metadata")))
    }

    /// Whether a bucket has any entry, readable or not.
    pub(crate) fn has_entries(&self, id: BucketId) -> bool {
        let first = |family| self.raw().full_iterator_cf(&family, IteratorMode::Start).next();
        self.bucket(id).and_then(first).is_some()
    }
}

pub(super) fn damaged(dir: &Path, reason: &str) -> Error {
    Error::Damaged { dir: dir.to_owned(), reason: reason.to_owned() }
}
