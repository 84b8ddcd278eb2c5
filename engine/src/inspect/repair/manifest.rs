//! Builds a new MANIFEST from the SST files and the WAL.
//!
//! RocksDB's repair knows only the column families that have an SST file, and discards the WAL records of the others. So the WAL
//! is hidden from it, the other families are recognized by their rows (`families.rs`), and the next opening replays the WAL.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::families::Families;
use super::{Damage, wal};
use crate::error::Result;
use crate::store::db::manifest::Manifest;
use crate::store::db::wal::survey;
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

fn restore_wal(dir: &Path, payloads: &Payloads) -> io::Result<()> {
    let store = format::store(dir);
    let (mut manifest, mut files) = (Manifest::read(&store)?, Vec::new());
    let id = wal::marked(dir).0;
    let mut all = fs::read_dir(hidden(dir))?.collect::<io::Result<Vec<_>>>()?;
    all.sort_by_key(|file| log_file::wal_number(&file.path()));
    // The newest files may have no intact record, and still intact entries.
    let mut newest = Vec::new();
    for file in all {
        if let Some(range) = survey(&[file.path()], &id)?.sequences {
            files.push((range, file));
            newest.clear();
        } else {
            newest.push(file);
        }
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
    let mut families = Families::new(&mut manifest);
    for file in live.iter().map(|(_, file)| file).chain(&newest) {
        if families.scan(&file.path(), &id)? {
            fs::rename(file.path(), store.join(file.file_name()))?;
        }
    }
    families.finish(payloads)?;
    manifest.write()?;
    // The others are in `store/lost`.
    fs::remove_dir_all(hidden(dir))?;
    File::open(store)?.sync_all()
}
