//! The locks on a data directory, beside RocksDB's own.
//!
//! Work that changes files while RocksDB is closed locks the format file. An open store locks RocksDB's directory, because people
//! delete a `LOCK` file that they take for stale. The data directory itself is left to wrappers and embedding programs.

use std::fs::File;
use std::path::Path;

use rustix::fs::{FlockOperation, flock};

use crate::error::{Error, Result};
use crate::store::format::{self, unusable};

/// Excludes other starts and repairs. On a file system without `flock` it excludes nothing.
#[derive(Debug)]
pub(crate) struct Lock(File);

impl Lock {
    /// Fails with [`Error::Locked`] if it is held.
    pub(crate) fn take(dir: &Path) -> Result<Self> {
        Self::with(dir, &dir.join(format::FILE), FlockOperation::NonBlockingLockExclusive)
    }

    /// For the holder of RocksDB's lock, at which any other holder of this one soon fails.
    pub(crate) fn wait(dir: &Path) -> Result<Self> {
        Self::with(dir, &dir.join(format::FILE), FlockOperation::LockExclusive)
    }

    /// Marks the store as open. The caller holds both other locks, so it can wait only for [`Self::check_closed`].
    pub(crate) fn mark_open(dir: &Path) -> Result<Self> {
        Self::with(dir, &format::store(dir), FlockOperation::LockExclusive)
    }

    /// Fails with [`Error::Locked`] if the store is marked as open.
    pub(crate) fn check_closed(dir: &Path) -> Result<()> {
        Self::with(dir, &format::store(dir), FlockOperation::NonBlockingLockShared).map(drop)
    }

    fn with(dir: &Path, path: &Path, operation: FlockOperation) -> Result<Self> {
        let file = File::open(path).map_err(unusable(dir, path))?;
        match rustix::io::retry_on_intr(|| flock(&file, operation)) {
            Err(rustix::io::Errno::WOULDBLOCK) => Err(Error::Locked { dir: dir.to_owned() }),
            _ => Ok(Self(file)),
        }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // Closing is not enough while a forked child shares the descriptor.
        let _ = flock(&self.0, FlockOperation::Unlock);
    }
}
