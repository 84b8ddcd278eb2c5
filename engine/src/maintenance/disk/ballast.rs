//! Files that hold disk space and inodes for the time when another program has taken the rest.
//!
//! They have no content and are never synced. They may be deleted at any time.
//!
//! Not here: their size (`limits.rs`) and number (`inodes.rs`).

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read};
use std::ops::RangeInclusive;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use rustix::io::Errno;

use super::inodes::BALLAST_MAX;
use super::volume::{Volume, volume};
use crate::options::Options;
use crate::store::read_error::is_out_of_space;

const FILE_NAME: &str = "ballast";
const INODES_NAME: &str = "ballast-inodes";
/// The file is allocated in about this many extents, because Btrfs frees only whole ones.
const EXTENTS: u64 = 32;
const EXTENT_BYTES_MIN: u64 = 64 << 10;
/// Recovery writes one SST file for each memtable that the journal fills, so it gets the ballast's inodes unless this many are free.
const RECOVERY_INODES: u64 = 4096;
/// The free space that a recovery is given at a time, by attempt. One fails if it writes more than that between two measurements.
const RATIONS: [u64; 2] = [2 << 20, 8 << 20];
const RATION_PERIOD: Duration = Duration::from_micros(500);
/// What the next start of a recovered store writes: a MANIFEST, an OPTIONS file and an info log.
const RESTART_BYTES: u64 = 4 << 20;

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

    /// Lets `open` use the ballast of `dir` if less than `needed` bytes, or few inodes, are free. It gets the inodes and a little space at
    /// once; the engine takes the rest as it needs it. If `open` fails, the ballast is restored for the next attempt.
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
        resize(rationed(bytes, found.free, RATIONS[0]..=u64::MAX), 0);
        open().inspect_err(|_| resize(bytes.min(ballast.bytes() + measure().free), inodes))
    }

    /// The ballast of `dir`, if it has one and the disk is so full that an engine with these `options` may need it.
    fn if_needed(dir: &Path, options: &Options) -> Option<Self> {
        let is_short = |found: Volume| found.free < options.unwritten_bytes_max();
        Some(Self::of(dir)).filter(|it| it.bytes() > 0 && volume(dir).is_ok_and(is_short))
    }

    /// Gives up all its space on a nearly full disk, before work that must not meet a full disk if that can be avoided.
    pub(crate) fn release_if_needed(dir: &Path, options: &Options) {
        Self::if_needed(dir, options).inspect(|ballast| ballast.shrink(0));
    }

    /// Runs `recover` on a nearly full disk, and releases space only as fast as that uses it. Space that it frees becomes ballast.
    /// Whatever is free when the process is killed may go to another program, so this keeps enough for the next start.
    ///
    /// `None` if the disk has space, or if it has failed. The caller then recovers as usual, and the ballast is not in its way.
    pub(crate) fn ration<T>(
        dir: &Path,
        options: &Options,
        recover: impl Fn() -> crate::error::Result<T>,
    ) -> Option<T> {
        let ballast = Self::if_needed(dir, options)?;
        // A repeated attempt would not know of the loss that the first has accepted.
        for ration in RATIONS.into_iter().filter(|_| !options.accept_loss) {
            match ballast.keep_free(dir, (ration, options.unwritten_bytes_max()), &recover) {
                Some(Ok(recovered)) => {
                    // Compactions begin now. The budget takes back what they do not need.
                    ballast.shrink((ballast.bytes() / 4).min(RESTART_BYTES));
                    return Some(recovered);
                }
                Some(Err(error)) if is_out_of_space(&error) => {}
                _ => break,
            }
        }
        ballast.shrink(0);
        None
    }

    /// Runs `work` while a thread keeps `ration` bytes free, or as many as are free now. The ballast grows to at most `bytes_max`.
    /// `None` if there is no thread.
    fn keep_free<T>(
        &self,
        dir: &Path,
        (ration, bytes_max): (u64, u64),
        work: impl FnOnce() -> T,
    ) -> Option<T> {
        let wanted = ration..=volume(dir).ok()?.free.max(ration) + ration / 8;
        let adjust = move || {
            let (held, Ok(found)) = (self.bytes(), volume(dir)) else { return };
            let target = rationed(held, found.free, wanted.clone()).min(bytes_max.max(held));
            if target != held {
                // The next round tries again.
                let _ = self.resize(target);
            }
        };
        adjust();
        thread::scope(|scope| {
            let (_working, ended) = mpsc::channel::<()>();
            let feed = move || {
                while ended.recv_timeout(RATION_PERIOD) == Err(RecvTimeoutError::Timeout) {
                    adjust();
                }
            };
            thread::Builder::new()
                .name("engine-ballast".to_owned())
                .spawn_scoped(scope, feed)
                .ok()?;
            Some(work())
        })
    }

    fn shrink(&self, bytes: u64) {
        if let Err(error) = self.resize(bytes) {
            tracing::warn!(target: super::LOG_TARGET, %error, "cannot resize the ballast");
        }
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

/// The size for a ballast that has `held` bytes, which brings the `free` ones into the `wanted` range as far as it can.
fn rationed(held: u64, free: u64, wanted: RangeInclusive<u64>) -> u64 {
    held.saturating_add(free).saturating_sub(free.clamp(*wanted.start(), *wanted.end()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_gives_what_is_lacking_and_takes_what_is_freed() {
        let sizes = [0, 3, 4, 5, 9].map(|free| rationed(10, free, 4..=5));
        assert_eq!((sizes, rationed(1, 0, 4..=5)), ([6, 9, 10, 10, 14], 0));
    }
}
