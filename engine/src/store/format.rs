//! The files that mark a data directory, and the one that says in which format it is written.
//!
//! Invariant: the format is on stable storage before RocksDB writes anything. It and RocksDB's version are checked before
//! RocksDB is opened, so that a version that does not know it touches nothing.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use crate::error::{Error, NO_FORMAT, Result};
use crate::platform::handles::shown;
use crate::store::db::version;
use crate::store::read_error::is_file_damage;

/// The format that this version writes.
pub(crate) const FORMAT: u32 = 6;
/// The format of the first release. Each one since has only added to it, so [`raise`] is the whole migration.
const FIRST: u32 = 4;
/// Added to the number of an embedded store. Releases that know no such stores then refuse it, instead of running a broker on it.
const EMBEDDED_BASE: u32 = 1000;

pub(crate) const FILE: &str = "jangbu-format";
const FILE_NEW: &str = "jangbu-format.new";
const PREFIX: &str = "jangbu storage format ";

/// Exists once a log has lost entries or batches, so that no repair takes the gap for purged entries.
pub(crate) const GAPS: &str = "jangbu-gaps";
/// Exists from the moment an engine stops because of damage until a repair has checked every file.
pub(crate) const DAMAGED: &str = "jangbu-damaged";
/// Marks an embedded store before it has a format file, and if that is lost.
pub(crate) const EMBEDDED: &str = "jangbu-embedded";
/// Marks the backup of an embedded store until it is first opened.
pub(crate) const BACKUP: &str = "jangbu-backup";

/// Exists from before the first other file of a new store until it has a watermark. Without it, any other file shows that there was a store.
pub(crate) const CREATING: &str = "jangbu-creating";
/// The names in a data directory that only a store which has been created has; see `engine/FORMAT.md`.
pub(crate) const NAMES: [&str; 16] = [
    FILE,
    EMBEDDED,
    BACKUP,
    GAPS,
    DAMAGED,
    "jangbu-applied",
    "jangbu-identity",
    "jangbu-lost-rows",
    "jangbu-quarantine",
    "jangbu-repairing",
    "jangbu-watermark",
    "ballast",
    "ballast-inodes",
    "conflicts",
    "payloads",
    "store",
];

/// Where RocksDB lies in `dir`.
pub(crate) fn store(dir: &Path) -> PathBuf {
    dir.join("store")
}

/// Whether an engine has ever been opened in `dir`.
pub(crate) fn exists(dir: &Path) -> bool {
    dir.join(FILE).exists() || store(dir).join("CURRENT").exists()
}

/// Whether `dir` holds an embedded store.
pub(crate) fn is_embedded(dir: &Path) -> bool {
    let is_stated = |text: String| stated(&text).parse().is_ok_and(|it: u32| it > EMBEDDED_BASE);
    dir.join(EMBEDDED).exists() || fs::read_to_string(dir.join(FILE)).is_ok_and(is_stated)
}

/// The path of an SST file.
pub(crate) fn sst_path(dir: &Path, sst_file: &rocksdb::LiveFile) -> PathBuf {
    store(dir).join(sst_file.name.trim_start_matches('/'))
}

/// RocksDB's files with this extension.
pub(crate) fn files(dir: &Path, extension: &str) -> Result<Vec<PathBuf>> {
    let store = store(dir);
    let listed = fs::read_dir(&store).and_then(|all| all.map(|file| Ok(file?.path())).collect());
    let mut files: Vec<PathBuf> = match listed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        listed => listed.map_err(unusable(dir, &store))?,
    };
    files.retain(|file| file.extension().is_some_and(|found| found == extension));
    Ok(files)
}

/// Creates or removes an empty file in `dir`; durable on return.
pub(crate) fn set_marker(dir: &Path, name: &str, exists: bool) -> Result<()> {
    let file = dir.join(name);
    if !exists && !file.exists() {
        return Ok(());
    }
    let changed = if exists { fs::write(&file, b"") } else { fs::remove_file(&file) };
    changed.and_then(|()| File::open(dir)?.sync_all()).map_err(unusable(dir, &file))
}

/// Replaces a file atomically; durable on return.
pub(crate) fn replace(path: &Path, contents: &[u8]) -> io::Result<()> {
    replace_with(path, |file| file.write_all(contents))
}

/// As [`replace`], with what `write` writes. A failure leaves no space taken.
pub(crate) fn replace_with(
    path: &Path,
    write: impl FnOnce(&mut File) -> io::Result<()>,
) -> io::Result<()> {
    let new = path.with_extension("new");
    let mut file = File::create(&new)?;
    write(&mut file).and_then(|()| file.sync_all()).inspect_err(|_| _ = fs::remove_file(&new))?;
    fs::rename(new, path)?;
    File::open(path.with_file_name("."))?.sync_all()
}

/// The error for intact bytes of one of RocksDB's files that this version does not understand. They are never damage.
pub(crate) fn unknown(what: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, format!("unknown {what}"))
}

/// Whether `error` is from [`unknown`].
pub(crate) fn is_unknown(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::Unsupported && error.raw_os_error().is_none()
}

/// The engine's error for a failed operation on `path` in the data directory `dir`.
pub(crate) fn unusable(dir: &Path, path: &Path) -> impl FnOnce(io::Error) -> Error {
    move |error| {
        let (dir, path) = (dir.to_owned(), shown(path.display()));
        match is_unknown(&error) {
            true => {
                Error::UnknownFormat { dir, found: format!("({error} in {path})"), known: FORMAT }
            }
            false => Error::Directory { dir, reason: format!("{path}: {error}") },
        }
    }
}

/// Marks `dir` as that of a new store, if it has none of a store's files.
pub(crate) fn begin(dir: &Path) -> Result<()> {
    let is_used = NAMES.iter().any(|name| dir.join(name).exists());
    if is_used { Ok(()) } else { set_marker(dir, CREATING, true) }
}

/// Whether the store in `dir` is being created.
pub(crate) fn is_new(dir: &Path) -> bool {
    dir.join(CREATING).exists()
}

/// Checks or writes the format of `dir`.
pub(crate) fn prepare(dir: &Path) -> Result<()> {
    let unusable =
        |error: io::Error| Error::Directory { dir: dir.to_owned(), reason: error.to_string() };
    begin(dir)?;
    match fs::read_to_string(dir.join(FILE)) {
        Ok(text) => check(dir, &text).map(drop),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            check(dir, "not text").map(drop)
        }
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(unusable(error)),
        Err(_) if store(dir).exists() => check(dir, "none").map(drop),
        Err(_) => write(dir).map_err(unusable),
    }
}

/// Gives an open store the current format; durable on return.
pub(crate) fn raise(dir: &Path) -> Result<()> {
    let file = dir.join(FILE);
    let from = check(dir, &fs::read_to_string(&file).map_err(unusable(dir, &file))?)?;
    if from == FORMAT {
        return Ok(());
    }
    tracing::info!(dir = %shown(dir.display()), from, to = FORMAT, "upgrading the storage format");
    write(dir).map_err(unusable(dir, &file))
}

/// Checks the format of a directory that must exist, and changes nothing.
pub(crate) fn check_existing(dir: &Path) -> Result<()> {
    version::check(dir)?;
    match fs::read_to_string(dir.join(FILE)) {
        Ok(text) => check(dir, &text).map(drop),
        Err(_) if store(dir).exists() => check(dir, "none").map(drop),
        Err(error) => {
            let reason = format!("{FILE}: {error}");
            Err(Error::Directory { dir: dir.to_owned(), reason })
        }
    }
}

/// Writes the format file of a store again if it is missing, unreadable or states no released format; returns whether it did.
/// A higher number is never taken for damage.
pub(crate) fn restore(dir: &Path) -> Result<bool> {
    let is_intact = match fs::read_to_string(dir.join(FILE)) {
        Ok(text) => {
            let number = text.strip_prefix(PREFIX).and_then(|rest| rest.lines().next());
            let is_newer = number.and_then(|number| number.parse().ok()) > Some(FORMAT);
            is_newer || stated(&text).parse().is_ok_and(|format: u32| format >= FIRST)
        }
        Err(error) => !is_file_damage(&error),
    };
    if is_intact || !store(dir).exists() {
        return Ok(false);
    }
    write(dir).map(|()| true).map_err(unusable(dir, &dir.join(FILE)))
}

/// The number that a format file states.
fn stated(text: &str) -> &str {
    text.trim_end().strip_prefix(PREFIX).unwrap_or("unreadable")
}

fn check(dir: &Path, text: &str) -> Result<u32> {
    let stated = stated(text);
    let number = stated.parse().map(|it: u32| it.checked_sub(EMBEDDED_BASE).unwrap_or(it));
    if let Ok(format @ FIRST..=FORMAT) = number {
        return Ok(format);
    }
    let found = if text == "none" { NO_FORMAT } else { stated };
    Err(Error::UnknownFormat { dir: dir.to_owned(), found: found.to_owned(), known: FORMAT })
}

fn write(dir: &Path) -> io::Result<()> {
    let path = dir.join(FILE_NEW);
    let format = if is_embedded(dir) { EMBEDDED_BASE + FORMAT } else { FORMAT };
    let mut file = File::create(&path)?;
    writeln!(file, "{PREFIX}{format}")?;
    file.sync_all()?;
    fail::fail_point!("engine-format-before-rename", |_| Err(io::Error::other("injected")));
    fs::rename(&path, dir.join(FILE))?;
    fail::fail_point!("engine-format-after-rename", |_| Err(io::Error::other("injected")));
    File::open(dir)?.sync_all()?;
    File::open(dir.join(".."))?.sync_all()
}
