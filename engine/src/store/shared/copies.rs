//! `store/copies`: a second copy of what no other replica can supply. SST files never change, so a copy is never outdated.
//!
//! ```text
//! NNNNNN.copy      a whole SST file of `meta` or `default`
//! NNNNNN.tail      what follows the data blocks of a file of `keys` or `compacted`: index, range deletions, footer
//! NNNNNN.damaged   a file of `compacted` that was replaced, until its records are back
//! ```
//!
//! Invariant: every block of a copy is verified before it is used.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use rocksdb::LiveFile;

use super::{is_recoverable, verify};
use crate::error::Result;
use crate::store::db::Db;
use crate::store::format::{self, unusable};
use crate::store::read_error::is_file_damage;
use crate::store::sst::Reader;

const WHOLE: &str = "copy";
const TAIL: &str = "tail";
pub(super) const DAMAGED: &str = "damaged";
/// Startup verifies this much of the newest metadata files.
const STARTUP_BYTES_MAX: u64 = 64 << 20;

pub(crate) fn directory(dir: &Path) -> PathBuf {
    format::store(dir).join("copies")
}

pub(super) fn path(dir: &Path, file: &LiveFile) -> PathBuf {
    let extension = if is_recoverable(file) { TAIL } else { WHOLE };
    directory(dir).join(file.name.trim_start_matches('/')).with_extension(extension)
}

fn list(dir: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(directory(dir)).into_iter().flatten().flatten().map(|file| file.path())
}

fn is_kind(path: &Path, extension: &str) -> bool {
    path.extension().is_some_and(|found| found == extension)
}

/// Removes the copies of all but these files. Returns the copies that these files lack.
pub(crate) fn remove_stale(dir: &Path, files: &[LiveFile]) -> Result<HashSet<PathBuf>> {
    let mut missing: HashSet<_> = files.iter().map(|file| path(dir, file)).collect();
    for stale in list(dir).filter(|copy| !missing.remove(copy) && !is_kind(copy, DAMAGED)) {
        fs::remove_file(&stale).map_err(unusable(dir, &stale))?;
    }
    Ok(missing)
}

/// Removes the copies of deleted files, and makes the missing ones within `free_bytes`. Returns whether every file has its copy.
pub(crate) fn update(db: &Db, mut free_bytes: u64) -> Result<bool> {
    let (dir, files) = (db.payloads.data_dir(), db.shared_files()?);
    let copies = directory(dir);
    if !copies.exists() {
        fs::create_dir(&copies).map_err(unusable(dir, &copies))?;
    }
    let missing = remove_stale(dir, &files)?;
    let (mut is_complete, mut unknown) = (true, None);
    for file in files.iter().filter(|file| missing.contains(&path(dir, file))) {
        match make(dir, file, &mut free_bytes) {
            Ok(is_made) => is_complete &= is_made,
            Err(error) if is_file_damage(&error) => {
                let is_known = db.uncompacted.lock().contains(&file.column_family_name);
                if !is_known {
                    db.suspects.add(&file.name);
                }
            }
            // The other files still get their copies.
            Err(error) if format::is_unknown(&error) => {
                unknown = Some(unusable(dir, &format::sst_path(dir, file))(error));
            }
            Err(error) => return Err(unusable(dir, &path(dir, file))(error)),
        }
    }
    unknown.map_or(Ok(is_complete), Err)
}

/// Verifies the part of a file that is copied, and opens the file there. Returns the length of that part too.
fn source(dir: &Path, file: &LiveFile) -> io::Result<(File, u64)> {
    let (path, size) = (format::sst_path(dir, file), file.size as u64);
    let start = if is_recoverable(file) {
        Reader::open(&path, size)?.layout(false)?.blocks.last().map_or(0, |last| last.extent.end)
    } else {
        verify(&path, size).map(|()| 0)?
    };
    let mut source = File::open(path)?;
    source.seek(SeekFrom::Start(start))?;
    Ok((source, size - start))
}

fn make(dir: &Path, file: &LiveFile, free_bytes: &mut u64) -> io::Result<bool> {
    if *free_bytes < file.size as u64 {
        return Ok(false);
    }
    let (mut source, bytes) = source(dir, file)?;
    *free_bytes -= bytes;
    let unfinished = directory(dir).join("unfinished");
    let (mut copy, mut buffer) = (File::create(&unfinished)?, vec![0; 128 << 10]);
    // Not `io::copy`: on XFS and Btrfs, both files would share their blocks.
    while let read @ 1.. = source.read(&mut buffer)? {
        copy.write_all(&buffer[..read])?;
    }
    copy.sync_data()?;
    fs::rename(unfinished, path(dir, file)).map(|()| true)
}

/// What the scrub finds of the copy of an intact file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Checked {
    /// Nothing is known to be wrong with it.
    Kept,
    /// It has not been made yet, or there was no space for it. That is no damage.
    Missing,
    /// It was damaged.
    Removed,
}

/// Removes the copy of an intact file if the two differ.
pub(crate) fn check(dir: &Path, file: &LiveFile) -> Checked {
    let copy = path(dir, file);
    let is_intact = if is_recoverable(file) {
        let mut tail = Vec::new();
        if source(dir, file).and_then(|(mut source, _)| source.read_to_end(&mut tail)).is_err() {
            return Checked::Kept;
        }
        fs::read(&copy).map(|found| found == tail)
    } else {
        verify(&copy, file.size as u64).map(|()| true)
    };
    let is_damaged = match is_intact {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Checked::Missing,
        Err(error) => is_file_damage(&error) && source(dir, file).is_ok(),
        Ok(is_intact) => !is_intact,
    };
    if !is_damaged {
        return Checked::Kept;
    }
    if fs::remove_file(copy).is_ok() { Checked::Removed } else { Checked::Kept }
}

/// The damaged files that are kept.
pub(crate) fn replaced(dir: &Path) -> impl Iterator<Item = PathBuf> {
    list(dir).filter(|path| is_kind(path, DAMAGED))
}

pub(crate) fn remove_replaced(dir: &Path) -> Result<()> {
    replaced(dir).try_for_each(|path| fs::remove_file(&path).map_err(unusable(dir, &path)))
}

/// Whether one of the newest files that have a whole copy is damaged. Needs no MANIFEST, and ignores missing files.
pub(crate) fn is_metadata_damaged(dir: &Path) -> bool {
    let original = |copy: PathBuf| {
        let number: u64 = copy.file_stem()?.to_str()?.parse().ok()?;
        let path = format::store(dir).join(copy.file_name()?).with_extension("sst");
        Some((number, path.metadata().ok()?.len(), path))
    };
    let mut files: Vec<_> =
        list(dir).filter(|copy| is_kind(copy, WHOLE)).filter_map(original).collect();
    files.sort_unstable();
    let mut bytes = 0;
    files.iter().rev().any(|(_, size, path)| {
        bytes += size;
        bytes <= STARTUP_BYTES_MAX && verify(path, *size).is_err_and(|error| is_file_damage(&error))
    })
}
