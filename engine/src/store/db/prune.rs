//! Removes from an intact store what its recovery does not need, before RocksDB opens it.
//!
//! RocksDB deletes what earlier attempts left only after it has recovered, and replays the whole journal into every column family.
//! After this, it writes only the rows that were in memtables, for which the ballast holds space.
//!
//! Invariants:
//! - Nothing is removed on the word of a MANIFEST that is not synced, or before the SST files of the last flushes are verified.
//! - Segments are replaced atomically, and oldest first, so each column family replays a suffix of its changes at any interruption.
//! - Every change keeps its sequence number, so earlier releases replay the result too.

use std::collections::{BTreeMap, HashSet};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use super::log_file::{self, BLOCK_BYTES};
use super::manifest::Manifest;
use super::{Opening, released, wal, wal_gaps};
use crate::encoding::keys::{BucketId, META};
use crate::error::Result;
use crate::platform;
use crate::platform::handles::shown;
use crate::store::journal::SPARE;
use crate::store::read_error::is_out_of_space;
use crate::store::shared::lost_rows;
use crate::store::{format, sst, write_batch};

/// A rewritten segment is written in pieces of this size.
const PIECE_BYTES: usize = 32 * BLOCK_BYTES;

/// Proof that the MANIFEST and the names in the store are on the disk.
pub(super) struct Synced(());

/// A killed process may have left the last edit in the page cache. If its sync had failed, a later one succeeds without writing it,
/// so it is read from the disk again.
pub(super) fn sync_manifest(dir: &Path) -> Option<Synced> {
    let store = format::store(dir);
    let current = File::open(Manifest::current(&store).ok()?).ok()?;
    current.sync_all().and_then(|()| File::open(store)?.sync_all()).ok()?;
    platform::evict(&current);
    Some(Synced(()))
}

/// Prunes the closed store in `dir`. If that fails, recovery merely needs more space.
pub(super) fn run(dir: &Path, _: Synced, opening: Opening) -> Result<()> {
    let store = format::store(dir);
    let Ok(manifest) = Manifest::read(&store) else { return Ok(()) };
    let files = wal::live_files(dir)?;
    // RocksDB's own WAL has no marker, and the MANIFEST says which of its files each column family has.
    let first = files.first().and_then(|first| released::first_sequence(first));
    let prune = || {
        first.map_or(Ok(()), |first| verify_ssts(&manifest, first))?;
        remove_leftovers(&store, &manifest)?;
        // The journal may have the last copy of rows that a replaced SST file lacks.
        let first = first.filter(|_| !lost_rows::exists(dir));
        first.map_or(Ok(()), |first| drop_flushed(&files, first, &manifest))
    };
    if let Err(error) = prune() {
        if opening == Opening::Rationed && is_out_of_space(&error) {
            return Err(format::unusable(dir, &store)(error));
        }
        tracing::warn!(%error, "failed to prune the store; recovery may need more disk space");
    }
    // A rewritten segment has lost the incomplete record that ends it at a gap.
    wal_gaps::guard(dir)
}

/// Verifies the SST files that have changes from the sequence number `first` on.
fn verify_ssts(manifest: &Manifest, first: u64) -> io::Result<()> {
    for (number, sst_file) in manifest.sst_files.iter().filter(|it| it.1.last_sequence >= first) {
        let (path, name) = (manifest.sst_path(*number), manifest.families.get(&sst_file.family));
        let is_bucket = name.and_then(|name| BucketId::from_family(name)).is_some();
        sst::verify_file(&path, sst_file.bytes, is_bucket)
            .map_err(|error| io::Error::other(format!("{}: {error}", shown(path.display()))))?;
    }
    Ok(())
}

/// Deletes the files that a successful opening deletes too.
fn remove_leftovers(store: &Path, manifest: &Manifest) -> io::Result<()> {
    let live: HashSet<_> = manifest.sst_sizes().map(|(path, _)| path).collect();
    for file in fs::read_dir(store)? {
        let path = file?.path();
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let is_leftover = match name.rsplit_once('.') {
            Some((_, "sst")) => !live.contains(&path),
            Some((_, "log")) => log_file::wal_number(&path).is_some_and(|number| {
                let is_empty = path.metadata().is_ok_and(|found| found.len() == 0);
                number < manifest.oldest_log
                    || (is_empty && !manifest.wal_sizes.contains_key(&number))
            }),
            Some((_, SPARE | "dbtmp" | "new") | ("LOG.old", _)) => true,
            _ => name.starts_with("MANIFEST-") && path != manifest.path,
        };
        if is_leftover {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// Replaces the changes that are in SST files by empty operations. The journal starts at the sequence number `next`.
fn drop_flushed(files: &[PathBuf], mut next: u64, manifest: &Manifest) -> io::Result<()> {
    // `meta` gets its bookkeeping rows only at checkpoints, so a flush there does not cover all earlier changes.
    let has_all = |id: &u64| manifest.families.get(id).is_some_and(|name| name != META);
    let flushed: BTreeMap<_, _> = manifest.flushed.iter().filter(|(id, _)| has_all(id)).collect();
    let is_flushed = |family, sequence| flushed.get(&family).is_some_and(|last| sequence <= **last);
    let without = |batch: &[u8]| {
        write_batch::without(batch, is_flushed).ok_or_else(|| format::unknown("write batch"))
    };
    for file in files {
        if flushed.values().all(|last| **last < next) || !file.exists() {
            break;
        }
        let mut is_changed = false;
        let (end, has_gap) = wal::each_batch(file, next, |batch| {
            is_changed |= without(batch)? != batch;
            Ok(())
        })?;
        if is_changed {
            rewrite(file, next, without)?;
            fail::fail_point!("engine-prune-after-segment");
        }
        if has_gap {
            break;
        }
        next = end;
    }
    Ok(())
}

/// Batches behind a gap are left out. They were never synced, or the start would have been refused.
fn rewrite(path: &Path, next: u64, edit: impl Fn(&[u8]) -> io::Result<Vec<u8>>) -> io::Result<()> {
    format::replace_with(path, |file| {
        let (number, mut piece) = (log_file::number(path), Vec::new());
        wal::each_batch(path, next, |batch| {
            log_file::append(&mut piece, number, &edit(batch)?);
            // Whole blocks, so that what is left keeps its position within one.
            let complete = piece.len() - piece.len() % PIECE_BYTES;
            file.write_all(&piece[..complete])?;
            piece.drain(..complete);
            Ok(())
        })?;
        file.write_all(&piece)
    })
}
