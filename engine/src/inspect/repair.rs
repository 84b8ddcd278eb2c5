//! Makes a store open again that RocksDB refuses: what it cannot read at all is set aside.
//!
//! A table whose footer or index is damaged, or a manifest, keeps RocksDB from opening. Its own repair makes a new
//! manifest out of the tables that can be read and moves everything else to `store/lost`. What lay in those tables is missing
//! afterwards, so the next start has to be told that this is accepted. A payload file that is missing or truncated gets its length
//! back, as a hole; reads of its lost batches fail as corrupt. Lost rows of the aborted-transaction index are restored from the logs.
//!
//! Invariants:
//! - Nothing is deleted: whatever is set aside stays in `store/lost`.
//! - A store that opens is left as it is.

mod aborted_index;

use std::ffi::OsString;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use crate::error::Result;
use crate::store::db::Db;
use crate::store::db::open::Refused;
use crate::store::format;
use crate::store::payload::recovery::{self, Recorded};

/// Exists in the data directory while a repair is unfinished: the store may open by then, and still lack rows.
const UNFINISHED: &str = "jangbu-repairing";

/// What a repair did.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Repair {
    /// The store opens: nothing was done.
    NotNeeded,
    /// The store opens now.
    Done {
        /// Why it could not be opened.
        reason: String,
        /// Files that were set aside, tables and manifests.
        lost: Vec<PathBuf>,
    },
}

/// Makes the stopped store in the data directory `dir` open again. It reads every table, so it takes as long as that.
///
/// # Errors
/// [`crate::Error::Locked`] while a node runs on it, [`crate::Error::Directory`] when there is none,
/// [`crate::Error::UnknownFormat`], [`crate::Error::Storage`] when it cannot be repaired.
pub fn repair(dir: &Path) -> Result<Repair> {
    format::check_existing(dir)?;
    // A log that can be read goes to tables first: a repair drops what it has of families without any.
    let (mut reasons, mut lost) = (Vec::new(), Vec::new());
    if let Refused::Yes(reason) = Db::flush_log(dir)? {
        let before = set_aside(dir)?;
        recovery::allow_replay(dir, false)?;
        set_unfinished(dir, true)?;
        Db::repair(dir)?;
        let added = set_aside(dir)?.into_iter().filter(|name| !before.contains(name));
        lost.extend(added.map(|name| lost_dir(dir).join(name)));
        reasons.push(reason);
    }
    if dir.join(UNFINISHED).exists() {
        if reasons.is_empty() {
            reasons.push("an earlier repair was interrupted".to_owned());
        }
        aborted_index::restore(&Db::open_repaired(dir)?)?;
        set_unfinished(dir, false)?;
    }
    let (db, buckets) = Db::open_read_only(dir)?;
    let recorded = Recorded::read(db.raw(), &db.payloads, &buckets, true)?;
    for shortfall in recorded.shortfalls(&db.payloads, &buckets) {
        shortfall.fill(&db.payloads)?;
        reasons.push(shortfall.to_string());
    }
    if reasons.is_empty() {
        return Ok(Repair::NotNeeded);
    }
    Ok(Repair::Done { reason: reasons.join("; "), lost })
}

/// Durable on return.
fn set_unfinished(dir: &Path, is_unfinished: bool) -> Result<()> {
    let file = dir.join(UNFINISHED);
    let changed = if is_unfinished { fs::write(file, b"") } else { fs::remove_file(file) };
    changed.and_then(|()| File::open(dir)?.sync_all()).map_err(|error| {
        crate::error::Error::Directory {
            dir: dir.to_owned(),
            reason: format!("{UNFINISHED}: {error}"),
        }
    })
}

fn lost_dir(dir: &Path) -> PathBuf {
    format::store(dir).join("lost")
}

/// The names of the files in `store/lost`, sorted, without logs: those were read into tables.
fn set_aside(dir: &Path) -> Result<Vec<OsString>> {
    let unusable = |error: std::io::Error| crate::error::Error::Directory {
        dir: dir.to_owned(),
        reason: format!("store/lost: {error}"),
    };
    let entries = match fs::read_dir(lost_dir(dir)) {
        Ok(entries) => entries,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(unusable(error)),
    };
    let names = entries.map(|entry| entry.map(|entry| entry.file_name()));
    let mut names = names.collect::<std::io::Result<Vec<_>>>().map_err(unusable)?;
    names.retain(|name| Path::new(name).extension().is_none_or(|extension| extension != "log"));
    names.sort();
    Ok(names)
}
