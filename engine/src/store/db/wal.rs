//! Reads the WAL of a stopped store past any damage, at which RocksDB would stop.
//!
//! Not here: making use of the records behind damage (`inspect/repair/wal.rs`).

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::log_file::{self, Record};
use super::manifest::Manifest;
use super::stamp::Stamp;
use crate::error::Result;
use crate::store::format::{self, unusable};
use crate::store::journal::marker;
use crate::store::write_batch;

/// What the intact records of some WAL files show.
#[derive(Debug, Default)]
pub(crate) struct Survey {
    /// From the first sequence number to the last.
    pub(crate) sequences: Option<Range<u64>>,
    /// The first sequence number known to be missing before the last.
    pub(crate) first_missing: Option<u64>,
    /// The highest sequence number that any of them states as synced.
    pub(crate) synced: u64,
    /// The first sequence number that replay needs, if they are segments of the journal.
    pub(crate) needed: Option<u64>,
    /// The ids of the column families that they put rows into, except `default`.
    pub(super) families: BTreeSet<u64>,
}

/// The WAL files that the MANIFEST needs, oldest first.
pub(crate) fn live_files(dir: &Path) -> Result<Vec<PathBuf>> {
    let store = format::store(dir);
    let oldest = Manifest::read(&store).map_err(unusable(dir, &store))?.oldest_log;
    let number = |file: &PathBuf| log_file::wal_number(file);
    let mut files = format::files(dir, "log")?;
    files.retain(|file| number(file) >= Some(oldest));
    files.sort_by_key(number);
    Ok(files)
}

/// The sequence numbers of a record, if it is an intact write batch of the store with this id.
pub(crate) fn sequences(record: &Record, store: &[u8]) -> Option<Range<u64>> {
    let is_own = !record.is_searched || Stamp::of(&record.bytes, store).is_some();
    let is_intact = is_own && record.is_whole && record.corrections.is_empty();
    let (first, rest) = record.bytes.split_first_chunk().filter(|_| is_intact)?;
    let (first, count) = (u64::from_le_bytes(*first), u32::from_le_bytes(*rest.first_chunk()?));
    Some(first..first.checked_add(count.into())?)
}

pub(crate) fn survey(files: &[PathBuf], store: &[u8]) -> io::Result<Survey> {
    let mut survey = Survey::default();
    for file in files {
        log_file::scan(file, |record| {
            let Some(range) = sequences(&record, store) else { return };
            let all = survey.sequences.get_or_insert(range.start..range.start);
            if all.end < range.start {
                survey.first_missing.get_or_insert(all.end);
            }
            all.end = range.end;
            survey.needed = survey.needed.max(marker::decode(&record.bytes));
            survey.families.extend(write_batch::puts(&record.bytes).map(|put| put.family));
            if let Some(stamp) = Stamp::of(&record.bytes, store) {
                survey.synced = survey.synced.max(stamp.synced);
            }
        })?;
    }
    if files.first().is_some_and(|file| starts_with_zeros(file)) {
        survey.first_missing = survey.sequences.as_ref().map(|all| all.start.saturating_sub(1));
    }
    if survey.sequences.as_ref().zip(survey.needed).is_some_and(|(all, needed)| all.start > needed)
    {
        survey.first_missing = survey.needed;
    }
    Ok(survey)
}

/// Passes on the batches of a segment that continue from the sequence number `next`. Returns the one after them, and whether others
/// lie behind a gap.
pub(super) fn each_batch(
    file: &Path,
    mut next: u64,
    mut each: impl FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<(u64, bool)> {
    let (mut has_gap, mut result) = (false, Ok(()));
    log_file::scan(file, |record| {
        let Some(sequences) = sequences(&record, &[]) else { return };
        has_gap |= sequences.start != next;
        if !has_gap && result.is_ok() {
            (next, result) = (sequences.end, each(&record.bytes));
        }
    })?;
    result.map(|()| (next, has_gap))
}

/// RocksDB takes such a block for preallocated space.
fn starts_with_zeros(file: &Path) -> bool {
    let mut header = [1; 7];
    File::open(file).and_then(|mut file| file.read_exact(&mut header)).is_ok() && header == [0; 7]
}
