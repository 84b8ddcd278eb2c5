//! The engine's budget of file descriptors.
//!
//! RocksDB treats a failed `open` during a flush as a failed write, which ends the node, so the engine stays within a
//! fixed budget however many SST files the store has. RocksDB's table cache alone is no bound: it exceeds its capacity
//! for SST files that are in use, and an iterator over a bucket uses every SST file of that bucket.
//!
//! Invariant: the SST files in use fit in the cache. RocksDB pins a quarter of it, reads wait while they use another quarter,
//! and the read that is admitted last adds one bucket, which has at most half.
//!
//! Not here: the budget of clients and peers (`server/base/src/resources/descriptors.rs`).

use rustix::process::{Resource, getrlimit};

/// Write-ahead logs, the manifest, directories, and the files that flushes and compactions write.
const FIXED: usize = 24;
/// The smallest table cache that RocksDB allows.
const SST_FILES_MIN: usize = 10;
/// Enough for the largest buckets; beyond this, clients have more use for descriptors.
const AMPLE: usize = 1536;
/// An open SST file also costs memory.
const TOTAL_MAX: usize = 8192;
const TRASH_MAX: usize = 256;
/// A read seeks in every SST file of its bucket.
const BUCKET_SSTS_MAX: usize = 128;

/// How the engine's descriptors are divided.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Budget {
    /// Capacity of RocksDB's table cache.
    pub(crate) sst_files: usize,
    /// Dropped SST files that are held open while their space is freed.
    pub(crate) trash: usize,
}

/// The soft limit of open files of this process.
#[must_use]
pub fn open_files_limit() -> usize {
    let limit = getrlimit(Resource::Nofile).current;
    limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX)
}

/// The engine's default share of the process's limit.
pub(crate) fn default_share() -> usize {
    let eighth = open_files_limit() / 8;
    eighth.saturating_mul(3).min(eighth.clamp(AMPLE, TOTAL_MAX))
}

impl Budget {
    /// Divides `total` descriptors. The result exceeds a `total` that is too small to run with.
    pub(crate) fn new(total: usize) -> Self {
        let flexible = total.saturating_sub(FIXED);
        let trash = (flexible / 8).clamp(1, TRASH_MAX);
        Self { sst_files: flexible.saturating_sub(trash).max(SST_FILES_MIN), trash }
    }

    pub(crate) fn total(self) -> usize {
        FIXED + self.sst_files + self.trash
    }

    /// Reads wait while they use this many SST files.
    pub(crate) fn reading(self) -> usize {
        self.sst_files / 4
    }

    /// An active bucket is closed at this many SST files. A few more are flushed before that takes effect.
    pub(crate) fn bucket_ssts_max(self) -> usize {
        (self.sst_files / 4).clamp(4, BUCKET_SSTS_MAX)
    }

    /// A bucket with more SST files than this cannot be read within the budget.
    pub(crate) fn readable_ssts_max(self) -> usize {
        self.sst_files / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_add_up_and_a_full_bucket_is_readable() {
        for total in [36, 96, 384, 1536, TOTAL_MAX] {
            let budget = Budget::new(total);
            assert_eq!(budget.total(), total);
            assert!(budget.bucket_ssts_max() < budget.readable_ssts_max(), "{total}");
        }
        assert_eq!(Budget::new(0).sst_files, SST_FILES_MIN);
    }
}
