//! Builds a new MANIFEST from the SST files and the WAL.
//!
//! RocksDB's repair knows only the column families that have an SST file, and discards the WAL records of the others. So the WAL
//! is hidden from it, the other families are recognized by their rows, and the next opening replays the WAL.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::{Damage, wal, write_batch};
use crate::encoding::keys::{self, META, Tag};
use crate::encoding::rows;
use crate::error::Result;
use crate::ids::Index;
use crate::store::db::manifest::Manifest;
use crate::store::db::wal::survey;
use crate::store::db::{COMPACTED, Db, log_file, preflight};
use crate::store::format::{self, unusable};
use crate::store::lost;
use crate::store::read_error::is_file_damage;

fn hidden(dir: &Path) -> PathBuf {
    format::store(dir).join("repair-wal")
}

pub(super) fn is_interrupted(dir: &Path) -> bool {
    hidden(dir).exists()
}

pub(super) fn rebuild(dir: &Path, damage: &mut Damage) -> Result<()> {
    let store = format::store(dir);
    damage.is_unknown = true;
    let tables = format::files(dir, "sst")?;
    for path in &tables {
        // RocksDB would set a file aside for any error.
        if let Some(error) = File::open(path).err().filter(|error| !is_file_damage(error)) {
            return Err(unusable(dir, path)(error));
        }
    }
    damage.save(dir)?;
    preflight::keep_wal_and(dir, &[])?;
    prepare(dir).map_err(unusable(dir, &store))?;
    Db::repair(dir)?;
    for name in tables.iter().filter(|path| !path.exists()).filter_map(|path| path.file_name()) {
        damage.tables.insert(name.to_string_lossy().into(), None);
    }
    damage.save(dir)?;
    restore_wal(dir).map_err(unusable(dir, &store))?;
    wal::rewrite(dir, damage)
}

fn prepare(dir: &Path) -> io::Result<()> {
    fs::create_dir_all(hidden(dir))?;
    for file in fs::read_dir(format::store(dir))?.collect::<io::Result<Vec<_>>>()? {
        let path = file.path();
        if path.extension().is_some_and(|extension| extension == "log") {
            fs::rename(path, hidden(dir).join(file.file_name()))?;
        } else {
            // RocksDB would overwrite what an earlier repair has set aside.
            lost::vacate(dir, &path)?;
        }
    }
    File::open(hidden(dir))?.sync_all()?;
    File::open(format::store(dir))?.sync_all()
}

fn restore_wal(dir: &Path) -> io::Result<()> {
    let store = format::store(dir);
    let (mut manifest, mut files) = (Manifest::read(&store)?, Vec::new());
    for file in fs::read_dir(hidden(dir))? {
        let file = file?;
        files.extend(
            survey(&[file.path()], &wal::marked(dir).0)?.sequences.map(|range| (range, file)),
        );
    }
    files.sort_by_key(|(range, _)| range.start);
    // A file that waited to be recycled is obsolete. Without its successors, it would bring old values back.
    let flushed = manifest.last_sequence.saturating_add(1);
    let gap = files
        .windows(2)
        .rposition(|two| two[0].0.end < two[1].0.start && two[1].0.start <= flushed);
    let mut live = &files[gap.map_or(0, |gap| gap + 1)..];
    if live.last().is_some_and(|(range, _)| range.end < flushed) {
        live = &[];
    }
    for (_, file) in live {
        log_file::read(&file.path(), |batch| add_families(batch, &mut manifest))?;
        fs::rename(file.path(), store.join(file.file_name()))?;
    }
    manifest.write()?;
    // The others are in `store/lost`.
    fs::remove_dir_all(hidden(dir))?;
    File::open(store)?.sync_all()
}

/// A bucket's first entry is in one write batch with a `d` row that names the bucket. Key indexes are built again.
fn add_families(batch: &[u8], manifest: &mut Manifest) {
    let (mut entries, mut segments) = (HashMap::new(), Vec::new());
    for put in write_batch::puts(batch) {
        if let Some((id, head)) = write_batch::entry(put.key, put.value) {
            entries.insert((id, head.index), put.family);
        } else if write_batch::compacted(put.key, put.value).is_some() {
            manifest.add_family(put.family, COMPACTED);
        } else if put.key.len() < keys::AREA_BYTES {
            manifest.add_family(put.family, META);
        } else if put.key.first() == Some(&(Tag::Directory as u8)) {
            let first = keys::position(put.key).map(Index);
            let segment = first.and_then(|first| rows::decode_segment(first, put.value));
            segments.extend(keys::partition(put.key).zip(segment));
        }
    }
    for (id, segment) in segments {
        if let Some(family) = entries.get(&(id, segment.first)) {
            manifest.add_family(*family, &segment.bucket.family());
        }
    }
}
