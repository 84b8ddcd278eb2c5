//! The lock on the data directory for work that changes files while RocksDB, and so its own lock, is closed.
//!
//! It is held on the format file, because a wrapper or the embedding program may lock the directory itself.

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
        Self::with(dir, FlockOperation::NonBlockingLockExclusive)
    }

    /// For the holder of RocksDB's lock, at which any other holder of this one soon fails.
    pub(crate) fn wait(dir: &Path) -> Result<Self> {
        Self::with(dir, FlockOperation::LockExclusive)
    }

    fn with(dir: &Path, operation: FlockOperation) -> Result<Self> {
        let path = dir.join(format::FILE);
        let file = File::open(&path).map_err(unusable(dir, &path))?;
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
