//! Makes a damaged store open again, with every record that can still be read.
//!
//! RocksDB's files come first, by the least invasive remedy that works: a new `CURRENT`, a corrected bit, a WAL without its damaged
//! records (`wal.rs`), a MANIFEST without the damaged SST files (`sst_files.rs`), or a new MANIFEST (`manifest.rs`). Lost entries are
//! then restored from their other copies (`copies.rs`, `originals.rs`), and the rest become faults (`holes.rs`, `compacted.rs`). If `meta` may
//! lack rows, it is derived from the entries (`buckets.rs`, `runs.rs`, `logs.rs`, `aborted_index.rs`).
//!
//! Invariants:
//! - A file that leaves the store stays in `store/lost`, and an undamaged store is only read.
//! - After an operator's repair, a store that may have lost rows has a new id, so its next start has to accept the loss.
//! - An interrupted repair prevents a start, and can be repeated.

mod aborted_index;
mod buckets;
mod compacted;
mod copies;
mod damage;
mod families;
mod holes;
mod logs;
mod manifest;
mod notes;
mod originals;
mod outcome;
mod runs;
mod sst_files;
mod wal;

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::DirEntryExt;
use std::path::{Path, PathBuf};

use self::damage::Damage;
use self::holes::Outline;
pub use self::notes::Rebuilt;
pub use self::outcome::{Forgotten, Loss, Salvage};
use self::runs::Scan;
use super::{quarantine, salvage};
use crate::clock;
use crate::encoding::faults::Fault;
use crate::encoding::keys::BucketId;
use crate::error::{Error, Result};
use crate::log::recovery::partitions;
use crate::options::Options;
use crate::platform::handles::shown;
use crate::store::db::manifest::{Manifest, select_newest};
use crate::store::db::preflight::{self, Findings, REPAIRED_ID, REPAIRING, Scope};
use crate::store::db::{Db, failed};
use crate::store::descriptors::{self, Budget};
use crate::store::format::{self, unusable};
use crate::store::lock::Lock;
use crate::store::payload::recovery::{self, Recorded};
use crate::store::read_error::is_resource_shortage;
use crate::store::watermark::{self, Watermark};
use crate::store::{hard_links, lost, write_batch};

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

/// Who asks for a repair.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Operator,
    /// A node with peers. It reads no more than it must, and nobody has to accept the loss.
    Automatic,
}

/// Makes the stopped store in the data directory `dir` open again. This reads all of its data.
/// [`super::Store::salvage_report`] then tells what is lost.
///
/// # Errors
/// [`crate::Error::Locked`] while a node runs on it, [`crate::Error::Directory`] when there is none,
/// [`crate::Error::UnknownFormat`], [`crate::Error::Lost`] when all of RocksDB's files are gone,
/// [`crate::Error::Storage`] when it cannot be repaired.
pub fn repair(dir: &Path) -> Result<Repair> {
    run(dir, Mode::Operator)
}

pub(super) fn run(dir: &Path, mode: Mode) -> Result<Repair> {
    let lacked_format = format::restore(dir)?;
    format::check_existing(dir)?;
    hard_links::separate(dir)?;
    preflight::check_unlocked(dir)?;
    // RocksDB's lock is free between the steps.
    let _lock = Lock::take(dir)?;
    let mut damage = Damage::load(dir);
    damage.reasons.extend(lacked_format.then(|| "the storage format file was damaged".to_owned()));
    repair_locked(dir, mode, damage)
}

fn repair_locked(dir: &Path, mode: Mode, mut damage: Damage) -> Result<Repair> {
    if mode == Mode::Automatic && !dir.join(REPAIRING).exists() {
        quarantine::remove_files(dir)?;
        quarantine::begin(dir)?;
    }
    let before: BTreeSet<_> = set_aside(dir).map(|file| file.ino()).collect();
    repair_files(dir, mode, &mut damage)?;
    if mode == Mode::Operator && !dir.join(REPAIRING).exists() {
        find_damaged_batches(dir, &mut damage)?;
    }
    damage.reasons.dedup();
    fail::fail_point!("engine-repair-after-files", |_| Err(Error::Closed));
    if dir.join(REPAIRING).exists() {
        repair_rows(dir, mode, &mut damage)?;
        fail::fail_point!("engine-repair-after-rows", |_| Err(Error::Closed));
        format::set_marker(dir, REPAIRING, false)?;
    }
    format::set_marker(dir, format::DAMAGED, false)?;
    if damage.reasons.is_empty() {
        return Ok(Repair::NotNeeded);
    }
    if mode == Mode::Operator {
        format::set_marker(dir, quarantine::MARKER, false)?;
    }
    let added = set_aside(dir).filter(|file| !before.contains(&file.ino()));
    let mut lost: Vec<_> = added.map(|file| file.path()).collect();
    lost.sort();
    Ok(Repair::Done { reason: shown(damage.reasons.join("; ")), lost })
}

/// `None` if RocksDB's files are inconsistent; the reason is then added to `damage`.
fn examine(dir: &Path, damage: &mut Damage) -> Result<Option<Findings>> {
    let budget = Budget::new(descriptors::default_share());
    match preflight::examine(dir, &Options::default(), budget, Scope::All) {
        // RocksDB reports some failures to open a file as corruption.
        Err(Error::Damaged { dir, reason })
            if is_resource_shortage(&reason) || reason.contains("Permission denied") =>
        {
            Err(Error::Directory { dir, reason })
        }
        Err(Error::Damaged { reason, .. }) => {
            damage.reasons.push(reason);
            Ok(None)
        }
        other => other.map(Some),
    }
}

/// Leaves a store that RocksDB opens. It is marked as unfinished if its rows must be repaired.
fn repair_files(dir: &Path, mode: Mode, damage: &mut Damage) -> Result<()> {
    let store = format::store(dir);
    if manifest::is_interrupted(dir) {
        return manifest::rebuild(dir, damage);
    }
    let mut findings = examine(dir, damage)?;
    if findings.is_none() && select_newest(&store).map_err(unusable(dir, &store))? {
        findings = examine(dir, damage)?;
    }
    if let Some(absent) = findings.take_if(|_| !store.join("CURRENT").exists()) {
        if mode == Mode::Operator {
            let none = || unusable(dir, &store)(std::io::ErrorKind::NotFound.into());
            return Err(absent.loss.unwrap_or_else(none));
        }
        damage.reasons.push("store/ is missing or empty".to_owned());
        (damage.is_unknown, damage.appended_since) = (true, Some(BTreeSet::new()));
        return damage.save(dir);
    }
    if !findings.as_ref().is_some_and(Findings::is_sound) && wal::correct_bits(dir, damage)? {
        findings = examine(dir, damage)?;
    }
    // Damage to SST files can hide damage to the WAL, and the other way around.
    let is_rewritten = rewrite_wal(dir, mode, &mut findings, damage)?;
    let reads_entries = mode == Mode::Operator || damage.is_unknown || salvage::awaits_salvage(dir);
    if sst_files::repair(dir, reads_entries, damage)? {
        findings = examine(dir, damage)?;
        if !is_rewritten {
            rewrite_wal(dir, mode, &mut findings, damage)?;
        }
    }
    let Some(findings) = findings else { return manifest::rebuild(dir, damage) };
    // Outdated rows of `meta` name buckets that were dropped since.
    if let Some(reason) = findings.lost_bucket.filter(|_| damage.has_exact_meta()) {
        damage.reasons.push(reason);
        return manifest::rebuild(dir, damage);
    }
    if let Some(reason) = findings.lost_rows.filter(|_| damage.has_exact_meta()) {
        damage.reasons.push(reason);
        damage.lacks_meta = true;
        damage.save(dir)?;
    }
    let lacks_payloads = matches!(findings.loss, Some(Error::Damaged { .. }));
    if lacks_payloads { damage.save(dir) } else { Ok(()) }
}

/// Rewrites the WAL and examines the store again if synced writes are missing; returns whether they are.
fn rewrite_wal(
    dir: &Path,
    mode: Mode,
    findings: &mut Option<Findings>,
    damage: &mut Damage,
) -> Result<bool> {
    let names_wal = |reason: &String| reason.contains(" WAL") || reason.contains(".log:");
    let is_unmarked = || preflight::check_marked(dir, &Options::default()).is_err();
    match findings {
        Some(Findings { awaits_acceptance: true, .. }) if mode == Mode::Operator => {
            return Ok(false);
        }
        Some(Findings { loss: Some(Error::Lost { reason, .. }), .. }) => {
            damage.reasons.push(reason.clone())
        }
        Some(_) if damage.is_unknown => {}
        // Whatever took the watermark, such as an interrupted copy, may have taken the journal's end too.
        Some(Findings { is_unconfirmed: true, .. })
            if !damage.reasons.is_empty() || mode == Mode::Operator && is_unmarked() =>
        {
            damage.reasons.push("without a watermark, the journal may lack its end".to_owned())
        }
        None if damage.reasons.last().is_some_and(names_wal) => {}
        // RocksDB reports a damaged SST file first, but does not list its files until the WAL is repaired.
        None if Manifest::read(&format::store(dir)).is_ok_and(|it| it.has_short_wal()) => {}
        _ => return Ok(false),
    }
    wal::rewrite(dir, damage)?;
    *findings = examine(dir, damage)?;
    Ok(true)
}

/// Marks the store as unfinished if entries cannot be read that are no fault yet.
fn find_damaged_batches(dir: &Path, damage: &mut Damage) -> Result<()> {
    let (db, buckets) = Db::open_read_only(dir)?;
    if buckets.is_empty() {
        return Ok(());
    }
    let scan = Scan::of(&db, buckets)?;
    for (id, ..) in partitions(&db)? {
        let known = holes::faults(&db, id)?.entries;
        for (bucket, Fault { entries, .. }) in Outline::read(&db, id)?.compare(&db, &scan)?.faults {
            let covers =
                |it: &Fault| it.entries.start <= entries.start && entries.end <= it.entries.end;
            if !known.iter().any(covers) && damage.payloads.insert(bucket) {
                damage.reasons.push(format!("{} has unreadable batches", bucket.family()));
                damage.save(dir)?;
            }
        }
    }
    Ok(())
}

fn repair_rows(dir: &Path, mode: Mode, damage: &mut Damage) -> Result<()> {
    let store = format::store(dir);
    if store.join("CURRENT").exists() {
        let unlisted = preflight::unlisted_ssts(dir, &Db::open_read_only(dir)?.0)?;
        preflight::keep_wal_and(dir, &unlisted)?;
    }
    let (db, families) = Db::open_repaired(dir, damage.is_unknown)?;
    if damage.has_exact_meta() {
        recovery::replay(&db, true)?;
    }
    recovery::allow_replay(dir, false)?;
    sst_files::restore_salvaged(&db, damage)?;
    let buckets = buckets::gather(&db, &families)?;
    // Missing and truncated payload files get their length back, as a hole.
    for shortfall in
        Recorded::read(db.raw(), &db.payloads, &buckets, true)?.shortfalls(&db.payloads, &buckets)
    {
        shortfall.fill(&db.payloads)?;
        damage.payloads.insert(shortfall.bucket);
        damage.reasons.push(shortfall.to_string());
    }
    copies::restore(&db, &buckets, damage)?;
    db.flush_all(&buckets)?;
    let buckets = buckets::write_rows(&db, &buckets, damage)?;
    let forgotten = repair_logs(&db, &buckets, mode, damage)?;
    outcome::record(&db, damage, forgotten.clone())?;
    db.flush_all(&buckets)?;
    if mode == Mode::Automatic {
        let id = db.raw().get_db_identity().map_err(failed("reading the store ID"))?;
        let marked =
            Watermark::start(dir, watermark::store_id(&id), db.raw().latest_sequence_number());
        marked.map_err(unusable(dir, &watermark::path(dir)))?;
    } else if forgotten.is_some() || damage.lacks_file {
        drop(db);
        let mut manifest = Manifest::read(&store).map_err(unusable(dir, &store))?;
        manifest.set_store_id(&format!("{REPAIRED_ID}{}", clock::unsigned_ms()));
        manifest.write().map_err(unusable(dir, &store))?;
    }
    Ok(())
}

fn repair_logs(
    db: &Db,
    buckets: &[BucketId],
    mode: Mode,
    damage: &Damage,
) -> Result<Option<Forgotten>> {
    let mut derived = Some(Forgotten::All);
    if damage.has_exact_meta() {
        let mut affected = buckets.to_vec();
        affected.retain(|id| {
            mode == Mode::Operator || damage.lacks_sst(*id) || damage.payloads.contains(id)
        });
        let (scan, mut open_ended) = (Scan::of(db, affected)?, BTreeSet::new());
        for (id, ..) in partitions(db)? {
            let outline = Outline::read(db, id)?.checked(&scan);
            outline.mend(db, &scan)?;
            if outline.open_end().is_some_and(|bucket| damage.lacks_sst(bucket)) {
                open_ended.insert(id);
            }
        }
        derived = (!open_ended.is_empty()).then_some(Forgotten::Logs(open_ended));
    } else {
        compacted::mend(db, damage)?;
    }
    if let Some(which) = &derived {
        let scan = Scan::of(db, buckets.to_vec())?;
        logs::rebuild(db, &scan, which, damage)?;
        // Only then were the key indexes dropped.
        if !damage.has_exact_meta() {
            originals::restore(db, &scan)?;
        }
        aborted_index::restore(db)?;
    }
    Ok(if damage.lacks_node_values { Some(Forgotten::All) } else { derived })
}

/// The files in `store/lost`, without WAL files: those were replayed.
fn set_aside(dir: &Path) -> impl Iterator<Item = fs::DirEntry> {
    let files = fs::read_dir(lost::directory(dir)).into_iter().flatten().flatten();
    files.filter(|file| !file.file_name().to_string_lossy().contains(".log"))
}
