//! The engine's budget of file descriptors.
//!
//! RocksDB treats a failed `open` during a flush as a failed write, which ends the node, so the engine stays within a
//! fixed budget however many table files the store has. RocksDB's table cache alone is no bound: it exceeds its capacity
//! for tables that are in use, and an iterator over a bucket uses every table of that bucket.
//!
//! Invariant: the tables in use fit in the cache. RocksDB pins a quarter of it, reads wait while they use another quarter,
//! and the read that is admitted last adds one bucket, which has at most half.
//!
//! Not here: the budget of clients and peers (`server/base/src/resources/descriptors.rs`).

use rustix::process::{Resource, getrlimit};

/// Write-ahead logs, the manifest, directories, and the files that flushes and compactions write.
const FIXED: usize = 24;
/// The smallest table cache that RocksDB allows.
const TABLES_MIN: usize = 10;
/// Enough for the largest buckets; beyond this, clients have more use for descriptors.
const AMPLE: usize = 1536;
/// An open table also costs memory.
const TOTAL_MAX: usize = 8192;
const TRASH_MAX: usize = 256;
/// A read seeks in every table of its bucket.
const BUCKET_TABLES_MAX: usize = 128;

/// How the engine's descriptors are divided.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Budget {
    /// Capacity of RocksDB's table cache.
    pub(crate) tables: usize,
    /// Dropped tables that are held open while their space is freed.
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
        Self { tables: flexible.saturating_sub(trash).max(TABLES_MIN), trash }
    }

    pub(crate) fn total(self) -> usize {
        FIXED + self.tables + self.trash
    }

    /// Reads wait while they use this many tables.
    pub(crate) fn reading(self) -> usize {
        self.tables / 4
    }

    /// An active bucket is closed at this many tables. A few more are flushed before that takes effect.
    pub(crate) fn bucket_tables_max(self) -> usize {
        (self.tables / 4).clamp(4, BUCKET_TABLES_MAX)
    }

    /// A bucket with more tables than this cannot be read within the budget.
    pub(crate) fn readable_tables_max(self) -> usize {
        self.tables / 2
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
            assert!(budget.bucket_tables_max() < budget.readable_tables_max(), "{total}");
        }
        assert_eq!(Budget::new(0).tables, TABLES_MIN);
    }
}
