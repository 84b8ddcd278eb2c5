//! Recognises a MANIFEST that has lost its end, which RocksDB takes for complete.
//!
//! Invariant: what a crash leaves unlisted is an unfinished flush, whose changes are in the WAL, or part of a compaction, whose changes
//! the MANIFEST has seen flushed.

use std::path::{Path, PathBuf};

use super::manifest::Manifest;
use super::wal_gaps;
use crate::store::sst::Reader;

/// Whether some changes are only in the `unlisted` SST files. The watermark states that the store was `synced` that far.
pub(super) fn omits_ssts(manifest: &Manifest, unlisted: &[PathBuf], synced: Option<u64>) -> bool {
    if unlisted.is_empty() {
        return false;
    }
    let logged = wal_gaps::oldest_sequence(&manifest.path.with_file_name(""));
    let has_more = synced.map_or(logged.is_some(), |synced| synced > manifest.last_sequence);
    if has_more && logged.is_none_or(|first| first > manifest.last_sequence.saturating_add(1)) {
        return true;
    }
    // A start flushes one row before it has a journal.
    let released = logged.or(synced.map(|synced| synced.saturating_add(1))).unwrap_or(0);
    unlisted
        .iter()
        .filter_map(|sst_file| first_omitted(manifest, sst_file))
        .any(|first| first < released)
}

/// The first sequence number of an intact SST file, if it is beyond all that the MANIFEST lists for its column family.
fn first_omitted(manifest: &Manifest, sst_file: &Path) -> Option<u64> {
    let number = |path: &Path| path.file_stem()?.to_str()?.rsplit('-').next()?.parse::<u64>().ok();
    // A new MANIFEST forgets the earlier flushes, and compaction sets their sequence numbers to zero.
    if number(sst_file)? < number(&manifest.path)? {
        return None;
    }
    let (family, first) =
        Reader::open(sst_file, sst_file.metadata().ok()?.len()).ok()?.origin().ok()?;
    let flushed = manifest.flushed.get(&family).copied().unwrap_or(0);
    (manifest.families.contains_key(&family) && first > flushed).then_some(first)
}
