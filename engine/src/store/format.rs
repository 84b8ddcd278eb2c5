//! The data directory: making it, and the file that says in which format it is written.
//!
//! Invariant: the format is on stable storage before RocksDB writes anything. It and RocksDB's version are checked before
//! RocksDB is opened, so that a version that does not know it touches nothing.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use crate::error::{Error, NO_FORMAT, Result};
use crate::store::db::version;
use crate::store::read_error::is_file_damage;

/// The newest format that this version reads. A store gets it with the first entry whose batch is thinned, which earlier releases
/// would take for damage.
pub(crate) const FORMAT: u32 = 6;
/// The format of a new store.
pub(crate) const PAYLOAD_FORMAT: u32 = 5;
/// The format without payload files and compression at rest. A store keeps it until it needs either, so that the release that wrote it
/// can still open it during a rolling upgrade.
const INLINE_FORMAT: u32 = 4;
/// Formats that become [`INLINE_FORMAT`] by opening the store. 2 lacks only families that are empty at first, 3 has rows of tables that
/// are still read.
const EARLIER: [u32; 2] = [2, 3];
/// Added to the number of an embedded store. Releases that know no such stores then refuse it, instead of running a broker on it.
const EMBEDDED_BASE: u32 = 1000;

pub(super) const FILE: &str = "jangbu-format";
const FILE_NEW: &str = "jangbu-format.new";
const PREFIX: &str = "jangbu storage format ";

/// Exists once a log has lost entries or batches, so that no repair takes the gap for purged entries.
pub(crate) const GAPS: &str = "jangbu-gaps";
/// Exists from the moment an engine stops because of damage until a repair has checked every file.
pub(crate) const DAMAGED: &str = "jangbu-damaged";
/// Marks an embedded store before it has a format file, and if that is lost.
pub(crate) const EMBEDDED: &str = "jangbu-embedded";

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
pub(crate) fn table(dir: &Path, table: &rocksdb::LiveFile) -> PathBuf {
    store(dir).join(table.name.trim_start_matches('/'))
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
        let (dir, path) = (dir.to_owned(), path.display());
        match is_unknown(&error) {
            true => {
                Error::UnknownFormat { dir, found: format!("({error} in {path})"), known: FORMAT }
            }
            false => Error::Directory { dir, reason: format!("{path}: {error}") },
        }
    }
}

/// Makes `dir` if it is not there, and checks or writes its format, which is returned.
pub(crate) fn prepare(dir: &Path) -> Result<u32> {
    let unusable =
        |error: io::Error| Error::Directory { dir: dir.to_owned(), reason: error.to_string() };
    version::check(dir)?;
    fs::create_dir_all(dir).map_err(unusable)?;
    match fs::read_to_string(dir.join(FILE)) {
        Ok(text) if stated(&text).parse().is_ok_and(|stated| EARLIER.contains(&stated)) => {
            let from = stated(&text);
            tracing::info!(dir = %dir.display(), from, to = INLINE_FORMAT, "upgrading the storage format");
            // First of all: a version that does not know what is new must touch nothing once that may be there.
            write(dir, INLINE_FORMAT).map_err(unusable)?;
            Ok(INLINE_FORMAT)
        }
        Ok(text) => check(dir, &text),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => check(dir, "not text"),
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(unusable(error)),
        Err(_) if store(dir).exists() => check(dir, "none"),
        Err(_) => write(dir, PAYLOAD_FORMAT).map(|()| PAYLOAD_FORMAT).map_err(unusable),
    }
}

/// Raises the format of an open store by one.
pub(crate) fn upgrade(dir: &Path, to: u32) -> Result<()> {
    tracing::info!(dir = %dir.display(), from = to - 1, to, "upgrading the storage format");
    write(dir, to)
        .map_err(|error| Error::Directory { dir: dir.to_owned(), reason: error.to_string() })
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
            is_newer || stated(&text).parse().is_ok_and(|format: u32| format >= EARLIER[0])
        }
        Err(error) => !is_file_damage(&error),
    };
    if is_intact || !store(dir).exists() {
        return Ok(false);
    }
    write(dir, PAYLOAD_FORMAT).map(|()| true).map_err(unusable(dir, &dir.join(FILE)))
}

/// The number that a format file states.
fn stated(text: &str) -> &str {
    text.trim_end().strip_prefix(PREFIX).unwrap_or("unreadable")
}

fn check(dir: &Path, text: &str) -> Result<u32> {
    let stated = stated(text);
    let number = stated.parse().map(|it: u32| it.checked_sub(EMBEDDED_BASE).unwrap_or(it));
    if let Ok(format @ INLINE_FORMAT..=FORMAT) = number {
        return Ok(format);
    }
    let found = if text == "none" { NO_FORMAT } else { stated };
    Err(Error::UnknownFormat { dir: dir.to_owned(), found: found.to_owned(), known: FORMAT })
}

fn write(dir: &Path, format: u32) -> io::Result<()> {
    let path = dir.join(FILE_NEW);
    let format = if is_embedded(dir) { EMBEDDED_BASE + format } else { format };
    let mut file = File::create(&path)?;
    writeln!(file, "{PREFIX}{format}")?;
    file.sync_all()?;
    fail::fail_point!("engine-format-before-rename", |_| Err(io::Error::other("injected")));
    fs::rename(&path, dir.join(FILE))?;
    fail::fail_point!("engine-format-after-rename", |_| Err(io::Error::other("injected")));
    File::open(dir)?.sync_all()?;
    if let Some(parent) = dir.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        File::open(parent)?.sync_all()?;
    }
    Ok(())
}
