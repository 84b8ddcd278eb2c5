//! `jangbu-identity`: a copy, outside RocksDB, of the node values that say which node of which cluster the directory is.
//!
//! ```text
//! (length u32 | key | length u32 | value)* | crc32c u32
//! ```
//! Invariant: RocksDB is written first, and every opening brings the copy up to date.

use std::fs;
use std::io;
use std::path::Path;

use jangbu_panics::sync::Mutex;
use rocksdb::{IteratorMode, ReadOptions};

use crate::encoding::keys;
use crate::store::db::Db;
use crate::store::db::preflight::Row;
use crate::store::format;

const FILE: &str = "jangbu-identity";
const PREFIXES: [&str; 4] = ["cluster.", "directory.", "node.", "recovery."];

/// Keeps an older copy from replacing a newer one.
static WRITING: Mutex<()> = Mutex::new(());

/// Whether the node value with this name is copied.
pub(crate) fn includes(name: &str) -> bool {
    PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// Brings the copy up to date. A failure is only logged, because RocksDB has the values.
pub(crate) fn mirror(db: &Db) {
    if let Err(error) = write(db) {
        tracing::warn!(%error, "cannot update {FILE}");
    }
}

fn write(db: &Db) -> io::Result<()> {
    let (_writing, mut contents) = (WRITING.lock(), Vec::new());
    for prefix in PREFIXES.map(keys::node) {
        let mut options = ReadOptions::default();
        options.set_iterate_range(prefix.clone()..keys::behind(prefix));
        for row in db.raw().iterator_cf_opt(&db.node(), options, IteratorMode::Start) {
            for part in <[_; 2]>::from(row.map_err(io::Error::other)?) {
                contents.extend(u32::try_from(part.len()).map_err(io::Error::other)?.to_be_bytes());
                contents.extend(part);
            }
        }
    }
    if contents.is_empty() {
        return Ok(());
    }
    contents.extend(crc32c::crc32c(&contents).to_be_bytes());
    let path = db.payloads.data_dir().join(FILE);
    match fs::read(&path) {
        Ok(found) if found == contents => Ok(()),
        _ => format::replace(&path, &contents),
    }
}

/// The copied rows of `default`; none if the file is missing or damaged.
pub(crate) fn read(dir: &Path) -> Vec<Row> {
    let contents = fs::read(dir.join(FILE)).unwrap_or_default();
    let mut rest = match contents.split_last_chunk() {
        Some((rows, crc)) if crc32c::crc32c(rows).to_be_bytes() == *crc => rows,
        _ => &[],
    };
    let mut part = || {
        let length = u32::from_be_bytes(rest.split_off(..4)?.try_into().ok()?);
        rest.split_off(..length as usize).map(Box::from)
    };
    std::iter::from_fn(|| part().zip(part())).collect()
}
