//! The space of dropped SST files goes back to the file system piece by piece, with a rest after each.
//!
//! A file system that tells the disk what is free (`discard`) keeps it busy for as long as a file is large, and syncs wait
//! (`engine/DESIGN.md`, "Gradual file deletion"). So SST files are held open while RocksDB removes their names, and then cut shorter.
//!
//! Invariants:
//! - A file that has a name, be it a hard link of somebody else's, is never touched.
//! - Nothing depends on it: what there is no space or time for is closed, which frees it at once, and so does the end of the process.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

/// What is freed at a time.
const PIECE_BYTES: u64 = 2 << 20;
/// The shortest rest: with a journal the disk is told later, and cutting itself takes no time.
const REST_MIN: Duration = Duration::from_millis(1);
/// How long after it was taken a file may have a name still, as somebody reads it, ...
const NAMED_MAX: Duration = Duration::from_secs(5);
/// ... and how long it is held in all.
const HELD_MAX: Duration = Duration::from_secs(30);

/// Takes files that are about to be removed.
#[derive(Debug)]
pub(super) struct Trash {
    files: SyncSender<(File, Instant)>,
    is_closed: Arc<AtomicBool>,
}

impl Trash {
    /// Starts its thread, which ends when it is dropped. At most `files_max` files wait for it.
    pub(super) fn start(files_max: usize) -> io::Result<Self> {
        let (files, taken) = sync_channel::<(File, Instant)>(files_max);
        let is_closed = Arc::new(AtomicBool::new(false));
        let closed = Arc::clone(&is_closed);
        thread::Builder::new().name("engine-trash".to_owned()).spawn(move || {
            for (file, since) in taken {
                let is_within = |time| since.elapsed() < time && !closed.load(Ordering::Relaxed);
                if let Err(error) = empty(&file, is_within) {
                    tracing::debug!(%error, "cannot free a dropped SST file gradually; freeing it at once");
                }
            }
        })?;
        Ok(Self { files, is_closed })
    }

    /// Holds the file at `path`, to free its space once somebody has removed it.
    pub(super) fn take(&self, path: &Path) {
        let file = File::options().write(true).open(path);
        if !file.is_ok_and(|file| self.files.try_send((file, Instant::now())).is_ok()) {
            tracing::debug!(?path, "cannot free a dropped SST file gradually; freeing it at once");
        }
    }
}

impl Drop for Trash {
    fn drop(&mut self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }
}

/// Waits until `file` has no name and cuts it down, as long as it `is_within` the time for that.
fn empty(file: &File, mut is_within: impl FnMut(Duration) -> bool) -> io::Result<()> {
    while file.metadata()?.nlink() > 0 {
        if !is_within(NAMED_MAX) {
            return Ok(());
        }
        thread::sleep(REST_MIN);
    }
    let mut left = file.metadata()?.len();
    while left > 0 && is_within(HELD_MAX) {
        let begun = Instant::now();
        left = left.saturating_sub(PIECE_BYTES);
        file.set_len(left)?;
        thread::sleep(begun.elapsed().max(REST_MIN));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lengths that a removed file of two pieces and a byte has, one after the other.
    fn lengths(has_other_name: bool) -> Vec<u64> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("table");
        let file = File::create(&path).unwrap();
        file.set_len(2 * PIECE_BYTES + 1).unwrap();
        if has_other_name {
            std::fs::hard_link(&path, dir.path().join("backup")).unwrap();
        }
        std::fs::remove_file(&path).unwrap();
        let mut lengths = Vec::new();
        let is_within = |_| {
            lengths.push(file.metadata().unwrap().len());
            lengths.len() < 10
        };
        empty(&file, is_within).unwrap();
        lengths.push(file.metadata().unwrap().len());
        lengths.dedup();
        lengths
    }

    #[test]
    fn a_file_without_a_name_is_freed_piece_by_piece() {
        assert_eq!(lengths(false), [2 * PIECE_BYTES + 1, PIECE_BYTES + 1, 1, 0]);
    }

    #[test]
    fn a_file_with_another_name_stays_whole() {
        assert_eq!(lengths(true), [2 * PIECE_BYTES + 1]);
    }
}
