//! Makes RocksDB's recovery stop at a gap between two WAL files, and only there.
//!
//! A power cut can lose the unsynced end of one file and keep the start of the next. If the first file then ends on a record
//! boundary, RocksDB replays both, although frames of payload files can only be replayed on top of a prefix. After an incomplete
//! record, however, it continues only with the next sequence number (`MaybeReviseStopReplayForCorruption`). So a file whose end may
//! be missing is given an incomplete record. RocksDB's own `track_and_verify_wals` is experimental, and incompatible with its repair.
//!
//! A power cut can also undo the truncation of a closed file, which RocksDB does not sync. RocksDB then takes filler, or the old
//! contents of a recycled file, for corruption, and refuses to open if a column family was flushed afterwards. So the truncation is
//! repeated.
//!
//! Invariant: no record is changed, and nothing is lost if there is no gap.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use super::log_file::{self, BLOCK_BYTES, wal_number, wal_path};
use super::manifest::Manifest;
use crate::error::{Error, Result};
use crate::store::format;
use crate::store::watermark::{self, Stated};

/// `kRecyclableFullType` and `kRecyclableFirstType`.
const FIRST_FRAGMENT_TYPES: [u8; 2] = [5, 6];

/// Prepares the WAL files of the data directory `dir`. The store must not be in use.
pub(super) fn guard(dir: &Path) -> Result<()> {
    let synced = match watermark::read(dir) {
        Ok(Stated::Mark(mark)) => mark.sequence,
        _ => 0,
    };
    let failed = |error: io::Error| Error::Directory {
        dir: dir.to_owned(),
        reason: format!("preparing the journal failed: {error}"),
    };
    let store = format::store(dir);
    let path = |number| wal_path(&store, number);
    let manifest = match Manifest::read(&store) {
        Err(error) if format::is_unknown(&error) => {
            return Err(format::unusable(dir, &store)(error));
        }
        // Recovery reports a file that is missing or cannot be read.
        read => read.unwrap_or_default(),
    };
    for (number, size) in manifest.wal_sizes {
        let _ = repeat_truncation(&path(number), size);
    }
    for pair in numbers(&store).windows(2) {
        let first = first_sequence(&path(pair[1]), pair[1]);
        if first.is_some_and(|first| first > synced.saturating_add(1)) {
            end_with_incomplete_record(&path(pair[0])).map_err(failed)?;
        }
    }
    Ok(())
}

fn repeat_truncation(path: &Path, synced_size: u64) -> io::Result<()> {
    // The size is not the final one if the file got its successor during a sync.
    if path.metadata()?.len() > synced_size && !log_file::continues(path, synced_size)? {
        File::options().write(true).open(path)?.set_len(synced_size)?;
    }
    Ok(())
}

fn end_with_incomplete_record(path: &Path) -> io::Result<()> {
    let file = File::options().write(true).open(path)?;
    // One byte into a block. A hole needs no space, and repeating this changes nothing.
    file.set_len(file.metadata()?.len().saturating_sub(1).next_multiple_of(BLOCK_BYTES as u64) + 1)
}

/// The lowest sequence number in any WAL file.
pub(super) fn oldest_sequence(store: &Path) -> Option<u64> {
    let first = |number| first_sequence(&wal_path(store, number), number);
    numbers(store).into_iter().filter_map(first).min()
}

/// The numbers of the WAL files, ascending.
pub(super) fn numbers(store: &Path) -> Vec<u64> {
    let files = fs::read_dir(store).into_iter().flatten().flatten();
    let mut numbers: Vec<_> = files.filter_map(|file| wal_number(&file.path())).collect();
    numbers.sort_unstable();
    numbers
}

/// The sequence number of the first write batch in a WAL file; `None` if it is empty, or recycled and not written yet.
fn first_sequence(path: &Path, number: u64) -> Option<u64> {
    // CRC u32, length u16, type u8, file number u32, and then the write batch; little-endian.
    let mut start = [0; 19];
    File::open(path).ok()?.read_exact(&mut start).ok()?;
    let is_own =
        FIRST_FRAGMENT_TYPES.contains(&start[6]) && start[7..11] == number.to_le_bytes()[..4];
    start.last_chunk().filter(|_| is_own).map(|sequence| u64::from_le_bytes(*sequence))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncation_removes_old_contents_and_keeps_later_records() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("000007.log");
        // Records that end on each side of a block's trailer.
        for length in (32_740..32_770).chain([1]) {
            for (number, is_kept) in [(7_u32, true), (3, false)] {
                let mut bytes = Vec::new();
                log_file::append(&mut bytes, log_file::number(&path), &vec![1; length]);
                let synced = bytes.len();
                log_file::append(&mut bytes, Some(number.to_le_bytes()), b"next");
                fs::write(&path, &bytes).unwrap();
                repeat_truncation(&path, synced as u64).unwrap();
                let expected = if is_kept { bytes.len() } else { synced };
                assert_eq!(fs::read(&path).unwrap().len(), expected, "{length} {number}");
            }
        }
    }
}
