//! Repairs the SST files of the column families that all logs share: `meta`, `default`, `keys` and `compacted`.
//!
//! A damaged file is replaced, while RocksDB is closed, by one with the same name and layout (`rebuild.rs`). Its rows therefore keep
//! their sequence numbers, and its range deletions stay in force.
//!
//! Invariants:
//! - `meta` and `default` never lose a row here: they are restored from a second copy (`copies.rs`), or left alone.
//! - A lost key range is durable before its file is replaced, because older versions of its rows then become visible.
//!
//! Not here: what a lost range means for a log, and repairs of a running store (`maintenance/shared.rs`).

pub(crate) mod copies;
pub(crate) mod lost_rows;
pub(crate) mod rebuild;
pub(crate) mod suspects;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use rocksdb::LiveFile;

use self::rebuild::Replacement;
use crate::encoding::keys::BucketId;
use crate::error::{Error, Result};
use crate::platform::handles::shown;
use crate::store::db::{COMPACTED, Db, KEYS, failed, preflight};
use crate::store::format::{self, unusable};
use crate::store::read_error::is_file_damage;
use crate::store::sst::{self, Extent, Reader};

/// How the repairs of a running engine stand.
#[derive(Debug, Default)]
pub(crate) struct Repairs {
    /// The disk space that copies were last allowed; `None` if none are made.
    pub(crate) free_bytes: Option<u64>,
    /// The versions of the column families when all their files last had a copy.
    pub(crate) copied: Option<[u64; 4]>,
    /// Whether it is known that no replaced file is kept.
    pub(crate) has_no_replaced: bool,
    /// What is wrong with the live files that cannot be replaced, by name.
    pub(crate) unrepairable: BTreeMap<String, String>,
}

impl Db {
    /// The SST files that belong to no bucket.
    pub(crate) fn shared_files(&self) -> Result<Vec<LiveFile>> {
        let mut files = self.raw().live_files().map_err(failed("listing SST files"))?;
        files.retain(|file| BucketId::from_family(&file.column_family_name).is_none());
        Ok(files)
    }
}

/// Whether the rows of a file can be derived again or fetched from another replica.
pub(crate) fn is_recoverable(file: &LiveFile) -> bool {
    [KEYS, COMPACTED].contains(&file.column_family_name.as_str())
}

fn verify(path: &Path, size: u64) -> io::Result<()> {
    sst::verify_file(path, size, false)
}

/// Whether everything but the data blocks of a file can be read.
pub(crate) fn has_layout(dir: &Path, file: &LiveFile) -> bool {
    Reader::open(&format::sst_path(dir, file), file.size as u64)
        .and_then(|mut reader| reader.layout(false))
        .is_ok()
}

fn length(extent: Extent) -> usize {
    usize::try_from(extent.end - extent.start).unwrap_or(usize::MAX)
}

/// What is wrong with a file, if two attempts to read it fail.
pub(crate) fn damage(dir: &Path, file: &LiveFile) -> Result<Option<String>> {
    let (path, size) = (format::sst_path(dir, file), file.size as u64);
    match verify(&path, size).or_else(|_| verify(&path, size)) {
        Err(error) if is_file_damage(&error) => {
            Ok(Some(format!("{} of {}: {error}", shown(path.display()), file.column_family_name)))
        }
        other => other.map(|()| None).map_err(unusable(dir, &path)),
    }
}

/// Calls `open` on a store whose damaged files were replaced, provided that it keeps copies. Returns what was wrong too.
/// `free_up_space` is called before each repair.
pub(crate) fn open_repaired<T>(
    dir: &Path,
    open: impl Fn() -> Result<T>,
    free_up_space: impl Fn(),
) -> Result<(T, Vec<String>)> {
    let repair = |dir| {
        free_up_space();
        repair(dir)
    };
    let mut reasons = if copies::is_metadata_damaged(dir) { repair(dir)? } else { Vec::new() };
    let mut opened = open();
    if matches!(opened, Err(Error::Damaged { .. })) && copies::directory(dir).exists() {
        let more = repair(dir)?;
        if !more.is_empty() {
            reasons.extend(more);
            opened = open();
        }
    }
    Ok((opened?, reasons))
}

/// Verifies the shared files of a stopped store and replaces the damaged ones, as far as possible. Returns what was wrong with those.
/// Lost ranges are left in `lost_rows.rs` for the next opening.
pub(crate) fn repair(dir: &Path) -> Result<Vec<String>> {
    preflight::check_unlocked(dir)?;
    let db = match Db::open_read_only(dir) {
        Err(Error::Damaged { .. } | Error::Storage { .. }) => return Ok(Vec::new()),
        opened => opened?.0,
    };
    let files = db.shared_files()?;
    let has_unlisted = !preflight::unlisted_ssts(dir, &db)?.is_empty();
    drop(db);
    let mut reasons = Vec::new();
    for file in files {
        let Some(reason) = damage(dir, &file)? else { continue };
        // An outdated MANIFEST lists the inputs of a compaction instead of its output.
        let is_gone = !format::sst_path(dir, &file).exists() && !copies::path(dir, &file).exists();
        if is_gone && has_unlisted {
            continue;
        }
        let Some(replacement) = Replacement::prepare(dir, &file)? else { continue };
        lost_rows::add(dir, &replacement.lost)?;
        replacement.install(dir, &file)?;
        tracing::warn!(reason, "replaced a damaged SST file");
        reasons.push(reason);
    }
    Ok(reasons)
}
