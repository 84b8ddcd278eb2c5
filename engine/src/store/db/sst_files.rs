//! SST files: counting them, checking that they exist, and bounding how many are open.
//!
//! Not here: the numbers of the budget (`descriptors.rs`), merging SST files (`merge.rs`).

use std::fs;
use std::path::Path;

use super::manifest::Manifest;
use super::options::max_open_files;
use super::property::Property;
use super::{Db, failed};
use crate::encoding::keys::BucketId;
use crate::error::{Error, Result};
use crate::platform::handles::shown;
use crate::store::descriptors::{Budget, open_files_limit};
use crate::store::semaphore::Semaphore;

/// The SST files that one read may hold open.
#[derive(Debug)]
pub(crate) struct Reserved<'db> {
    reading: &'db Semaphore,
    sst_files: usize,
}

impl Drop for Reserved<'_> {
    fn drop(&mut self) {
        self.reading.give_back(self.sst_files);
    }
}

impl Db {
    /// The number of a bucket's SST files.
    pub(crate) fn bucket_ssts(&self, id: BucketId) -> usize {
        let count = |family| self.property(&family, Property::Level0Files);
        usize::try_from(self.bucket(id).map_or(0, count)).unwrap_or(usize::MAX)
    }

    /// Whether nothing was ever written to a bucket.
    pub(crate) fn is_bucket_empty(&self, id: BucketId) -> bool {
        self.bucket(id).is_some_and(|family| !self.is_unflushed(&family))
            && self.bucket_ssts(id) == 0
            && self.payloads.size(id).is_none()
    }

    /// The rows in a bucket's SST files, including overwritten ones and deletions; `None` if it has more in a memtable.
    pub(crate) fn flushed_rows(&self, id: BucketId) -> Result<Option<u64>> {
        if self.bucket(id).is_none_or(|family| self.is_unflushed(&family)) {
            return Ok(None);
        }
        let (name, sst_files) =
            (id.family(), self.inner.live_files().map_err(failed("listing SST files"))?);
        Ok(Some(
            sst_files
                .iter()
                .filter(|sst_file| sst_file.column_family_name == name)
                .map(|sst_file| sst_file.num_entries)
                .sum(),
        ))
    }

    /// Waits until the budget allows an iterator over a bucket. A thread holds one reservation at a time.
    pub(crate) fn reserve_ssts(&self, id: BucketId) -> Result<Reserved<'_>> {
        let sst_files = self.bucket_ssts(id) + usize::from(self.payloads.size(id).is_some());
        self.reading.take(sst_files)?;
        Ok(Reserved { reading: &self.reading, sst_files })
    }

    /// See [`crate::Engine::descriptors`].
    pub(crate) fn descriptors(&self) -> usize {
        self.budget.total() + self.created.lock().len()
    }
}

/// Refuses a store with a missing or truncated SST file. RocksDB notices that only in the few files that it opens at the start.
pub(super) fn check_present(dir: &Path, manifest: &Manifest) -> Result<()> {
    for (path, bytes) in manifest.sst_sizes() {
        let problem = match fs::metadata(&path) {
            Ok(found) if found.len() >= bytes => continue,
            Ok(found) => format!("has {} bytes, expected {bytes}", found.len()),
            Err(error) => format!("cannot be read: {error}"),
        };
        let reason = format!("SST file {} {problem}", shown(path.display()));
        return Err(Error::Damaged { dir: dir.to_owned(), reason });
    }
    Ok(())
}

/// RocksDB's `max_open_files` for offline tools: no limit if the process can open all files of `store` at once.
pub(super) fn open_all_if_possible(store: &Path, budget: Budget) -> i32 {
    let files = fs::read_dir(store).map_or(0, Iterator::count);
    if files < open_files_limit() / 2 { -1 } else { max_open_files(budget) }
}
