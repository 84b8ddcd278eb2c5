//! Builds a new MANIFEST from the SST files and the WAL.
//!
//! RocksDB's repair knows only the column families that have an SST file, and discards the WAL records of the others. So the WAL
//! is hidden from it, the other families are recognized by their rows (`families.rs`), and the next opening replays the WAL.

use std::collections::BTreeMap;
use std::fs::{self, DirEntry, File};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::families::Families;
use super::write_batch::{self, Put};
use super::{Damage, wal};
use crate::error::Result;
use crate::store::db::manifest::Manifest;
use crate::store::db::wal::sequences;
use crate::store::db::{Db, log_file, preflight};
use crate::store::format::{self, unusable};
use crate::store::lost;
use crate::store::payload::Payloads;
use crate::store::read_error::is_file_damage;

fn hidden(dir: &Path) -> PathBuf {
    format::store(dir).join("repair-wal")
}

pub(super) fn is_interrupted(dir: &Path) -> bool {
    hidden(dir).exists()
}

pub(super) fn rebuild(dir: &Path, damage: &mut Damage) -> Result<()> {
    let store = format::store(dir);
    (damage.is_unknown, damage.lacks_manifest) = (true, true);
    let sst_files = format::files(dir, "sst")?;
    for path in &sst_files {
        // RocksDB would set a file aside for any error.
        if let Some(error) = File::open(path).err().filter(|error| !is_file_damage(error)) {
            return Err(unusable(dir, path)(error));
        }
    }
    damage.save(dir)?;
    preflight::keep_wal_and(dir, &[])?;
    prepare(dir).map_err(unusable(dir, &store))?;
    Db::repair(dir)?;
    for name in sst_files.iter().filter(|path| !path.exists()).filter_map(|path| path.file_name()) {
        damage.sst_files.insert(name.to_string_lossy().into(), None);
    }
    damage.save(dir)?;
    restore_wal(dir, &Payloads::open(dir, false)?).map_err(unusable(dir, &store))?;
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

/// A WAL file that has intact records, together with the files directly before it that have none.
struct WalFile {
    number: u64,
    sequences: Range<u64>,
    /// By column family: the number of the first of these files that has a readable entry, and the sequence number of the last
    /// intact record that has one.
    buckets: BTreeMap<u64, (u64, u64)>,
}

fn survey(all: &BTreeMap<u64, DirEntry>, store: &[u8]) -> io::Result<Vec<WalFile>> {
    let (mut files, mut buckets) = (Vec::new(), BTreeMap::new());
    for (&number, file) in all {
        let mut found = None;
        let mut add = |put: Put<'_>, sequence: u64| {
            let (_, last) = buckets.entry(put.family).or_insert((number, 0));
            *last = sequence.max(*last);
        };
        log_file::scan(&file.path(), |record| {
            let Some(Range { start, end }) = sequences(&record, store) else {
                let puts = write_batch::carve(record.in_place());
                return puts.into_iter().for_each(|(_, put)| add(put, 0));
            };
            found.get_or_insert(start..end).end = end;
            let is_entry = |put: &Put<'_>| write_batch::entry(put.key, put.value).is_some();
            write_batch::puts(&record.bytes).filter(is_entry).for_each(|put| add(put, start));
        })?;
        if let Some(sequences) = found {
            files.push(WalFile { number, sequences, buckets: std::mem::take(&mut buckets) });
        }
    }
    Ok(files)
}

/// The files before the last gap that a flush has passed. They may have waited to be recycled, and without their successors they
/// would bring old rows back.
fn before_gap<'a>(files: &'a [WalFile], manifest: &Manifest) -> &'a [WalFile] {
    let flushed = manifest.last_sequence.saturating_add(1);
    if files.last().is_some_and(|last| last.sequences.end < flushed) {
        return files;
    }
    let gap = files.windows(2).rposition(|two| {
        two[0].sequences.end < two[1].sequences.start && two[1].sequences.start <= flushed
    });
    &files[..gap.map_or(0, |gap| gap + 1)]
}

/// The number of the first file that has unflushed entries, by column family.
fn first_unflushed(files: &[WalFile], manifest: &Manifest) -> BTreeMap<u64, u64> {
    let mut first = BTreeMap::new();
    for file in files {
        for (family, (number, last)) in &file.buckets {
            let last = file.sequences.start.max(*last);
            if manifest.flushed.get(family).is_none_or(|flushed| *flushed < last) {
                first.entry(*family).or_insert(*number);
            }
        }
    }
    first
}

fn restore_wal(dir: &Path, payloads: &Payloads) -> io::Result<()> {
    let store = format::store(dir);
    let (mut manifest, id) = (Manifest::read(&store)?, wal::marked(dir).0);
    let mut all = BTreeMap::new();
    for file in fs::read_dir(hidden(dir))? {
        let file = file?;
        all.extend(log_file::wal_number(&file.path()).map(|number| (number, file)));
    }
    let files = survey(&all, &id)?;
    // Damage makes a gap too, so the files before it are still replayed into the buckets that lack their entries.
    let older = before_gap(&files, &manifest);
    let unflushed = first_unflushed(older, &manifest);
    let live = older.last().map_or(0, |last| last.number + 1);
    let first = unflushed.values().copied().min().unwrap_or(live);
    let mut families = Families::new(&mut manifest);
    for (_, file) in all.range(first..) {
        if families.scan(&file.path(), &id)? {
            fs::rename(file.path(), store.join(file.file_name()))?;
        }
    }
    families.finish(payloads)?;
    if first < live {
        for family in manifest.families.clone().into_keys() {
            manifest.set_first_log(family, unflushed.get(&family).copied().unwrap_or(live));
        }
    }
    manifest.write()?;
    // The others are in `store/lost`.
    fs::remove_dir_all(hidden(dir))?;
    File::open(store)?.sync_all()
}
