//! A file that holds disk space for the time when another program has taken the rest.
//!
//! It has no content and is never synced. It may be deleted at any time.
//!
//! Not here: its size (`limits.rs`).

use std::fs::OpenOptions;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

const FILE_NAME: &str = "ballast";

/// The ballast of a data directory.
#[derive(Debug)]
pub struct Ballast(PathBuf);

impl Ballast {
    pub(super) fn of(dir: &Path) -> Self {
        Self(dir.join(FILE_NAME))
    }

    /// Runs `open` without the ballast of `dir` if less than `needed` bytes are free: recovery writes SST files. If it fails,
    /// the ballast is restored for the next attempt.
    pub fn lend<T, E>(
        dir: &Path,
        needed: u64,
        open: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        let (ballast, free) = (Self::of(dir), || super::volume(dir).map_or(0, |(_, free)| free));
        let held = ballast.bytes();
        if held == 0 || free() >= needed {
            return open();
        }
        let resize = |bytes| {
            if let Err(error) = ballast.resize(bytes) {
                jangbu_log::warn!(%error, "cannot resize the ballast file");
            }
        };
        resize(0);
        open().inspect_err(|_| resize(held.min(free())))
    }

    /// Its allocated size; 0 if it does not exist.
    pub(super) fn bytes(&self) -> u64 {
        self.0.metadata().map_or(0, |file| file.len().min(file.blocks() * 512))
    }

    /// Truncates or extends it, and allocates any holes, which a copied file may have.
    ///
    /// # Errors
    /// Those of the file system. The file is then no larger than before.
    pub(super) fn resize(&self, bytes: u64) -> io::Result<()> {
        let mut file = OpenOptions::new().append(true).create(true).open(&self.0)?;
        let before = file.metadata()?.len();
        if bytes < before || bytes == 0 {
            return file.set_len(bytes);
        }
        let allocated = match fallocate(&file, FallocateFlags::empty(), 0, bytes) {
            Err(Errno::OPNOTSUPP) => {
                io::copy(&mut io::repeat(0).take(bytes - before), &mut file).map(drop)
            }
            result => result.map_err(io::Error::from),
        };
        allocated.or_else(|error| file.set_len(before).and(Err(error)))
    }
}
