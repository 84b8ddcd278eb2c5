//! Backs an open store up into a directory.
//!
//! Invariant: from before the first file of the copy until after its last sync, the directory has the file [`INCOMPLETE`], with which
//! it does not open.
//!
//! Not here: what is copied (`maintenance/backup.rs`).

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use super::error::{Error, Result};
use super::store::{Shared, Store, other_file};
use crate::maintenance::backup::Failure;
use crate::maintenance::disk::{Priority, volume};
use crate::platform::handles::shown;
use crate::store::format;

const INCOMPLETE: &str = "jangbu-backup-incomplete";

impl Store {
    /// Copies the store into `dir` while it stays in use. The copy is a store of its own, and durable on return. Blocks.
    ///
    /// It holds the store as of one moment during the call: every append that had completed before, and all or nothing of each other
    /// one. Logs keep their [ids](super::Log::id). To restore it, open it, or move it to where the store was. The first
    /// append to each of its logs then follows a gap, so that no offset of the original gets another record.
    ///
    /// `dir` must be empty or missing, or hold a backup that has failed, which does not open. Until the call returns, no disk space is
    /// reclaimed, and retention and compaction wait.
    ///
    /// # Errors
    /// [`Error::Invalid`] for another `dir`; [`Error::Locked`] if another backup writes there; [`Error::DiskFull`] if the copy does not
    /// fit, or would use this store's reserve; [`Error::Closed`], also if the store is closed meanwhile; [`Error::Io`].
    pub fn backup(&self, dir: impl AsRef<Path>) -> Result<()> {
        let (shared, dir) = (&*self.0.shared, dir.as_ref());
        let engine = &shared.engine;
        engine.handle.core.read().map(drop).map_err(|it| Error::within(&engine.handle, it))?;
        let _marker = begin(engine.directory(), dir)?;
        let (bytes_max, is_closing) =
            (free_space(shared, dir).map_err(failed(dir))?, || !shared.stop.sleep(Duration::ZERO));
        engine.back_up(dir, bytes_max, &is_closing).map_err(|failure| {
            // Frees the space. The marker stays, or the directory would open as a new store.
            let _ = clear(dir);
            match failure {
                Failure::Engine(error) => Error::within(&engine.handle, error),
                Failure::Copy(error) => failed(dir)(error),
                Failure::NoSpace { bytes } => Error::DiskFull(format!(
                    "a backup in {} needs {} MiB, and {} MiB are available",
                    dir.display(),
                    bytes.div_ceil(1 << 20),
                    bytes_max >> 20
                )),
            }
        })?;
        format::set_marker(dir, format::BACKUP, true).map_err(Error::of)?;
        format::set_marker(dir, INCOMPLETE, false).map_err(Error::of)
    }
}

/// Refuses a directory whose backup has not ended.
pub(super) fn check_complete(dir: &Path) -> Result<()> {
    if !dir.join(INCOMPLETE).exists() {
        return Ok(());
    }
    Err(Error::Damaged(format!(
        "{} holds an incomplete backup; use another backup, or repeat this one",
        dir.display()
    )))
}

fn failed(dir: &Path) -> impl Fn(io::Error) -> Error {
    move |error| Error::Io(format!("the backup in {} has failed: {}", dir.display(), shown(error)))
}

/// Makes `dir` an empty, incomplete backup of the store in `source`. Returns the marker, which is locked.
fn begin(source: &Path, dir: &Path) -> Result<File> {
    let refused =
        |why: &str| Error::Invalid(format!("cannot back up into {}: {why}", dir.display()));
    if dir.as_os_str().is_empty() || dir.is_file() {
        return Err(refused("it is not a directory"));
    }
    if is_within(dir, source).map_err(failed(dir))? {
        return Err(refused("it is within the store"));
    }
    fs::create_dir_all(dir).map_err(failed(dir))?;
    let path = dir.join(INCOMPLETE);
    let is_repeated = path.exists();
    if !is_repeated && super::is_store(dir) {
        return Err(refused("it already holds a store; use a new or empty directory"));
    }
    if !is_repeated && let Some(name) = other_file(dir, INCOMPLETE).map_err(failed(dir))? {
        return Err(refused(&format!("it holds {name:?}; use a new or empty directory")));
    }
    let marker = File::options().append(true).create_new(!is_repeated).open(&path);
    let marker = marker.map_err(failed(dir))?;
    // A backup that has ended meanwhile has unlinked it.
    let is_ended = || marker.metadata().is_ok_and(|found| found.nlink() == 0);
    match marker.try_lock() {
        Err(fs::TryLockError::Error(error)) => return Err(failed(dir)(error)),
        Ok(()) if !is_ended() => {}
        _ => return Err(Error::Locked(dir.to_owned())),
    }
    let sync = |dir: &Path| File::open(dir)?.sync_all();
    let cleared = if is_repeated { clear(dir) } else { Ok(()) };
    cleared.and_then(|()| sync(dir)).and_then(|()| sync(&dir.join(".."))).map_err(failed(dir))?;
    Ok(marker)
}

/// Whether `dir`, which may not exist yet, is `outer` or lies in it.
fn is_within(dir: &Path, outer: &Path) -> io::Result<bool> {
    let existing = std::path::absolute(dir)?.ancestors().find_map(|it| it.canonicalize().ok());
    let outer = outer.canonicalize()?;
    Ok(existing.is_some_and(|existing| existing.starts_with(outer)))
}

/// Removes what a backup has written, but not the marker.
fn clear(dir: &Path) -> io::Result<()> {
    for path in format::NAMES.map(|name| dir.join(name)) {
        match if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) } {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

/// The bytes that a backup may take in `dir`.
fn free_space(Shared { engine, budget, .. }: &Shared, dir: &Path) -> io::Result<u64> {
    let volume = volume(dir)?;
    if !volume.is_limited() {
        return Ok(u64::MAX);
    }
    budget.look();
    let is_shared = dir.metadata()?.dev() == engine.directory().metadata()?.dev();
    Ok(if is_shared { budget.room(Priority::Records) } else { volume.free })
}
