//! Files that hold disk space and inodes for the time when another program has taken the rest.
//!
//! They have no content and are never synced. They may be deleted at any time.
//!
//! Not here: their size (`limits.rs`) and number (`inodes.rs`).

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::io::Errno;

use super::inodes::BALLAST_MAX;
use super::volume::volume;

const FILE_NAME: &str = "ballast";
const INODES_NAME: &str = "ballast-inodes";
/// The file is allocated in about this many extents, because Btrfs frees only whole ones.
const EXTENTS: u64 = 32;
const EXTENT_BYTES_MIN: u64 = 64 << 10;
/// Recovery writes one SST file for each memtable that the journal fills, so it gets the ballast's inodes unless this many are free.
const RECOVERY_INODES: u64 = 4096;

/// The ballast of a data directory.
#[derive(Debug)]
pub struct Ballast {
    file: PathBuf,
    /// A directory of empty files.
    inodes: PathBuf,
}

impl Ballast {
    pub(super) fn of(dir: &Path) -> Self {
        Self { file: dir.join(FILE_NAME), inodes: dir.join(INODES_NAME) }
    }

    /// Runs `open` without the ballast of `dir` if less than `needed` bytes, or few inodes, are free: recovery writes SST files. If it
    /// fails, the ballast is restored for the next attempt.
    pub fn lend<T, E>(
        dir: &Path,
        needed: u64,
        open: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, E> {
        let (ballast, measure) = (Self::of(dir), || volume(dir).unwrap_or_default());
        let found = measure();
        let bytes = if found.free < needed { ballast.bytes() } else { 0 };
        let lacks_inodes = found.inodes.is_some_and(|inodes| inodes.free < RECOVERY_INODES);
        let inodes = if lacks_inodes { ballast.inodes().unwrap_or(0) } else { 0 };
        let resize = |to_bytes, to_inodes| {
            let file = if bytes > 0 { ballast.resize(to_bytes) } else { Ok(()) };
            let files = if inodes > 0 { ballast.set_inodes(to_inodes) } else { Ok(()) };
            if let Err(error) = file.and(files) {
                tracing::warn!(target: super::LOG_TARGET, %error, "cannot resize the ballast");
            }
        };
        resize(0, 0);
        open().inspect_err(|_| resize(bytes.min(measure().free), inodes))
    }

    /// Its allocated size; 0 if it does not exist.
    pub(super) fn bytes(&self) -> u64 {
        self.file.metadata().map_or(0, |file| file.len().min(file.blocks() * 512))
    }

    /// Truncates or extends it, and allocates any holes, which a copied file may have.
    ///
    /// # Errors
    /// Those of the file system. The file is then no larger than before.
    pub(super) fn resize(&self, bytes: u64) -> io::Result<()> {
        let mut file = OpenOptions::new().append(true).create(true).open(&self.file)?;
        let before = file.metadata()?.len();
        if bytes < before || bytes == 0 {
            return file.set_len(bytes);
        }
        let extent = (bytes / EXTENTS).max(1).next_multiple_of(EXTENT_BYTES_MIN);
        let allocate = |at: u64| crate::platform::allocate(&file, at, extent.min(bytes - at));
        let allocated = match (0..bytes.div_ceil(extent)).map(|n| n * extent).try_for_each(allocate)
        {
            Err(Errno::OPNOTSUPP) => {
                io::copy(&mut io::repeat(0).take(bytes - before), &mut file).map(drop)
            }
            result => result.map_err(io::Error::from),
        };
        allocated.or_else(|error| file.set_len(before).and(Err(error)))
    }

    /// The number of its empty files.
    pub(super) fn inodes(&self) -> io::Result<u64> {
        match fs::read_dir(&self.inodes) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            listed => Ok(listed?.count() as u64),
        }
    }

    /// Removes or creates empty files until there are `count`.
    pub(super) fn set_inodes(&self, count: u64) -> io::Result<()> {
        let path = |number: u64| self.inodes.join(number.to_string());
        for number in count..BALLAST_MAX {
            match fs::remove_file(path(number)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        fs::create_dir_all(&self.inodes)?;
        let mut missing = (0..count).map(path).filter(|path| !path.exists());
        missing.try_for_each(|path| File::create(path).map(drop))
    }
}
