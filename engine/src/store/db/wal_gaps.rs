//! Makes RocksDB's recovery stop at a gap between two WAL files.
//!
//! A power cut can lose the unsynced end of one file and keep the start of the next. If the first file then ends on a record
//! boundary, RocksDB replays both, although frames of payload files can only be replayed on top of a prefix. After an incomplete
//! record, however, it continues only with the next sequence number (`MaybeReviseStopReplayForCorruption`). So a file whose end may
//! be missing is given an incomplete record. RocksDB's own `track_and_verify_wals` is experimental, and incompatible with its repair.
//!
//! Invariant: no record is changed, and nothing is lost if there is no gap.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use super::wal_prefill;
use crate::error::{Error, Result};
use crate::store::format;
use crate::store::watermark::{self, Stated};

/// Of the WAL. A reader skips zeros up to the end of a block.
const BLOCK_BYTES: u64 = 32 << 10;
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
        reason: format!("preparing the write-ahead log failed: {error}"),
    };
    let store = format::store(dir);
    let path = |number: u64| store.join(format!("{number:06}.log"));
    let numbers = numbers(&store);
    for number in &numbers {
        // Recovery reports a file that cannot be read.
        let _ = wal_prefill::trim(&path(*number));
    }
    for pair in numbers.windows(2) {
        let first = first_sequence(&path(pair[1]), pair[1]);
        if first.is_some_and(|first| first > synced.saturating_add(1)) {
            end_with_incomplete_record(&path(pair[0])).map_err(failed)?;
        }
    }
    Ok(())
}

fn end_with_incomplete_record(path: &Path) -> io::Result<()> {
    let file = File::options().write(true).open(path)?;
    // One byte into a block. A hole needs no space, and repeating this changes nothing.
    file.set_len(file.metadata()?.len().saturating_sub(1).next_multiple_of(BLOCK_BYTES) + 1)
}

/// The lowest sequence number in any WAL file.
pub(super) fn oldest_sequence(store: &Path) -> Option<u64> {
    let first = |number| first_sequence(&store.join(format!("{number:06}.log")), number);
    numbers(store).into_iter().filter_map(first).min()
}

/// The numbers of the WAL files, ascending.
pub(super) fn numbers(store: &Path) -> Vec<u64> {
    let names = fs::read_dir(store).into_iter().flatten().flatten().map(|file| file.file_name());
    let mut numbers: Vec<u64> =
        names.filter_map(|name| name.to_str()?.strip_suffix(".log")?.parse().ok()).collect();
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
