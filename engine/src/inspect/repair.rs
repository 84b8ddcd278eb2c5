//! Makes a damaged store open again, with every record that can still be read.
//!
//! RocksDB's files come first, by the least invasive remedy that works: a new `CURRENT`, a MANIFEST without the damaged SST files
//! (`tables.rs`), or a new MANIFEST (`manifest.rs`). The last two may lose rows, so entries are then restored from payload files
//! (`frames.rs`) and `meta` is derived from the entries (`buckets.rs`, `runs.rs`, `logs.rs`, `aborted_index.rs`).
//!
//! Invariants:
//! - A file that leaves the store stays in `store/lost`, and an undamaged store is only read.
//! - A store that may have lost rows gets a new id, so its next start has to accept the loss.
//! - An interrupted repair prevents a start, and can be repeated.

mod aborted_index;
mod buckets;
mod frames;
mod logs;
mod manifest;
mod notes;
mod outcome;
mod runs;
mod tables;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::DirEntryExt;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};

pub use self::notes::Rebuilt;
pub use self::outcome::{Forgotten, Loss, Salvage};
use crate::clock;
use crate::encoding::keys::{self, BucketId, Tag};
use crate::encoding::rows::{self, BucketState};
use crate::error::{Error, Result};
use crate::options::Options;
use crate::store::db::Db;
use crate::store::db::manifest::{Manifest, select_newest};
use crate::store::db::preflight::{self, Findings, REPAIRING, Row};
use crate::store::descriptors::{self, Budget};
use crate::store::format::{self, unusable};
use crate::store::lost;
use crate::store::payload::recovery::{self, Recorded};
use crate::store::write_batch;

/// What a repair did.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Repair {
    /// The store opens: nothing was done.
    NotNeeded,
    /// The store opens now.
    Done {
        /// Why it could not be opened.
        reason: String,
        /// Files that were set aside, except WAL files.
        lost: Vec<PathBuf>,
    },
}

/// What the store may have lost.
#[derive(Debug, Default)]
struct Damage {
    reasons: Vec<String>,
    /// Whether any column family may lack rows, because the list of its files is gone.
    is_unknown: bool,
    lacks_meta: bool,
    /// The buckets that have lost an SST file.
    buckets: BTreeSet<BucketId>,
    /// Rows of `meta` and `default` that could be read before their file was set aside.
    salvaged: Vec<Row>,
}

/// Makes the stopped store in the data directory `dir` open again. If it is damaged, this reads all of its data.
///
/// # Errors
/// [`crate::Error::Locked`] while a node runs on it, [`crate::Error::Directory`] when there is none,
/// [`crate::Error::UnknownFormat`], [`crate::Error::Lost`] when all of RocksDB's files are gone,
/// [`crate::Error::Storage`] when it cannot be repaired.
pub fn repair(dir: &Path) -> Result<Repair> {
    format::check_existing(dir)?;
    preflight::check_unlocked(dir)?;
    // RocksDB's lock is free between the steps.
    let lock = File::open(dir).map_err(unusable(dir, dir))?;
    if flock(&lock, FlockOperation::NonBlockingLockExclusive) == Err(rustix::io::Errno::WOULDBLOCK)
    {
        return Err(Error::Locked { dir: dir.to_owned() });
    }
    let repaired = repair_locked(dir);
    // Closing is not enough while a forked child shares the descriptor.
    let _ = flock(&lock, FlockOperation::Unlock);
    repaired
}

fn repair_locked(dir: &Path) -> Result<Repair> {
    let before: BTreeSet<_> = set_aside(dir).map(|file| file.ino()).collect();
    let mut damage = Damage::default();
    if dir.join(REPAIRING).exists() {
        damage.reasons.push("an earlier repair was interrupted".to_owned());
        damage.is_unknown = true;
    }
    repair_files(dir, &mut damage)?;
    if dir.join(REPAIRING).exists() {
        rebuild_rows(dir, &damage)?;
        set_unfinished(dir, false)?;
    }
    fill_payload_files(dir, &mut damage)?;
    if damage.reasons.is_empty() {
        return Ok(Repair::NotNeeded);
    }
    let added = set_aside(dir).filter(|file| !before.contains(&file.ino()));
    let mut lost: Vec<_> = added.map(|file| file.path()).collect();
    lost.sort();
    damage.reasons.dedup();
    Ok(Repair::Done { reason: damage.reasons.join("; "), lost })
}

/// `None` if RocksDB's files are inconsistent; the reason is then added to `damage`.
fn examine(dir: &Path, damage: &mut Damage) -> Result<Option<Findings>> {
    match preflight::examine(dir, &Options::default(), Budget::new(descriptors::default_share())) {
        Err(Error::Damaged { reason, .. }) => {
            damage.reasons.push(reason);
            Ok(None)
        }
        other => other.map(Some),
    }
}

/// Leaves a store that RocksDB opens. It is marked as unfinished if its rows must be rebuilt.
fn repair_files(dir: &Path, damage: &mut Damage) -> Result<()> {
    let store = format::store(dir);
    if manifest::is_interrupted(dir) {
        return manifest::rebuild(dir, damage);
    }
    let mut findings = examine(dir, damage)?;
    if findings.is_none() && select_newest(&store).map_err(unusable(dir, &store))? {
        findings = examine(dir, damage)?;
    }
    if let Some(absent) = findings.take_if(|_| !store.join("CURRENT").exists()) {
        let none = || unusable(dir, &store)(std::io::ErrorKind::NotFound.into());
        return Err(absent.loss.unwrap_or_else(none));
    }
    if tables::remove_damaged(dir, damage)? {
        findings = examine(dir, damage)?;
    }
    let Some(findings) = findings else { return manifest::rebuild(dir, damage) };
    // Outdated rows of `meta` name buckets that were dropped since.
    if let Some(reason) = findings.lost_bucket.filter(|_| !damage.lacks_meta) {
        damage.reasons.push(reason);
        return manifest::rebuild(dir, damage);
    }
    if let Some(reason) = findings.lost_rows {
        damage.reasons.push(reason);
        damage.lacks_meta = true;
        set_unfinished(dir, true)?;
    }
    Ok(())
}

fn rebuild_rows(dir: &Path, damage: &Damage) -> Result<()> {
    let store = format::store(dir);
    let unlisted = preflight::unlisted_tables(dir, &Db::open_read_only(dir)?.0)?;
    preflight::keep_wal_and(dir, &unlisted)?;
    let mut manifest = Manifest::read(&store).map_err(unusable(dir, &store))?;
    manifest.set_store_id(&format!("repaired-{}", clock::unsigned_ms()));
    manifest.write().map_err(unusable(dir, &store))?;
    let (db, families) = Db::open_repaired(dir, damage.is_unknown)?;
    if !damage.is_unknown && !damage.lacks_meta {
        recovery::replay(db.raw(), &db.payloads, true)?;
        db.sync()?;
    }
    recovery::allow_replay(dir, false)?;
    tables::restore_salvaged(&db, damage)?;
    let buckets = buckets::gather(&db, &families)?;
    frames::restore_entries(&db, &buckets, damage)?;
    db.flush_all(&buckets, true)?;
    let buckets = buckets::write_rows(&db, &buckets, damage)?;
    logs::rebuild(&db, &buckets, damage)?;
    aborted_index::restore(&db)
}

/// Gives missing and truncated payload files their length back, as a hole. Reads of their lost batches fail as corrupt.
fn fill_payload_files(dir: &Path, damage: &mut Damage) -> Result<()> {
    let (db, mut buckets) = Db::open_read_only(dir)?;
    if buckets.is_empty() {
        return Ok(());
    }
    for (key, value) in db.tagged(Tag::Bucket).flatten() {
        if rows::decode_bucket(&value).is_some_and(|row| row.state == BucketState::Dropping) {
            buckets.retain(|id| keys::bucket_id(&key) != Some(*id));
        }
    }
    let recorded = Recorded::read(db.raw(), &db.payloads, &buckets, true)?;
    for shortfall in recorded.shortfalls(&db.payloads, &buckets) {
        shortfall.fill(&db.payloads)?;
        damage.reasons.push(shortfall.to_string());
    }
    Ok(())
}

fn set_unfinished(dir: &Path, is_unfinished: bool) -> Result<()> {
    format::set_marker(dir, REPAIRING, is_unfinished)
}

/// The files in `store/lost`, without WAL files: those were replayed.
fn set_aside(dir: &Path) -> impl Iterator<Item = fs::DirEntry> {
    let files = fs::read_dir(lost::directory(dir)).into_iter().flatten().flatten();
    files.filter(|file| !file.file_name().to_string_lossy().contains(".log"))
}
