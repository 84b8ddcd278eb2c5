//! Takes damaged SST files out of an intact MANIFEST.
//!
//! A file of `compacted` stays if only data blocks are damaged, because its other blocks are still served.

use std::io;
use std::path::Path;

use rocksdb::{IteratorMode, LiveFile, ReadOptions, WriteBatch};

use super::Damage;
use crate::encoding::keys::{BucketId, META, Tag};
use crate::error::{Error, Result};
use crate::maintenance::scrub::sst;
use crate::store::db::manifest::Manifest;
use crate::store::db::preflight::{self, Row};
use crate::store::db::{COMPACTED, Db, failed};
use crate::store::format::{self, unusable};
use crate::store::read_error::is_file_damage;
use crate::store::shared::lost_rows::{self, LostRows};
use crate::store::{identity, lost, shared};

/// The rows that entries cannot replace. A partition has at most one of each.
const UNDERIVED: [Tag; 8] = [
    Tag::Node,
    Tag::Faults,
    Tag::Partition,
    Tag::Vote,
    Tag::Checkpoint,
    Tag::Purged,
    Tag::LogStart,
    Tag::Compaction,
];

/// Replaces the damaged shared files as far as possible, and sets the others aside. Returns whether there were any.
pub(super) fn repair(dir: &Path, reads_entries: bool, damage: &mut Damage) -> Result<bool> {
    let replaced = shared::repair(dir)?;
    let has_replaced = !replaced.is_empty();
    damage.reasons.extend(replaced);
    if has_replaced && lost_rows::read(dir)?.iter().any(|lost| lost.is_compacted) {
        // So that the report lists them.
        damage.save(dir)?;
    }
    Ok(remove_damaged(dir, reads_entries, damage)? || has_replaced)
}

/// Sets the damaged files aside; false if there are none, or the MANIFEST cannot be trusted. The data blocks of buckets
/// are verified only with `reads_entries`.
fn remove_damaged(dir: &Path, reads_entries: bool, damage: &mut Damage) -> Result<bool> {
    let db = match Db::open_read_only(dir) {
        Err(Error::Damaged { .. }) => return Ok(false),
        opened => opened?.0,
    };
    let mut damaged = Vec::new();
    for sst_file in db.raw().live_files().map_err(failed("listing SST files"))? {
        let path = format::sst_path(dir, &sst_file);
        match check(&path, &sst_file, reads_entries) {
            Err(error) if is_file_damage(&error) => damaged.push((sst_file, path, error)),
            checked => checked.map_err(unusable(dir, &path))?,
        }
    }
    // An outdated MANIFEST lists the inputs of a compaction instead of its output.
    let is_outdated = damaged.iter().any(|(_, path, _)| !path.exists())
        && !preflight::unlisted_ssts(dir, &db)?.is_empty();
    if damaged.is_empty() || is_outdated || db.raw().cf_handle(META).is_none() {
        return Ok(false);
    }
    if damaged
        .iter()
        .any(|(sst_file, ..)| [META, "default"].contains(&&*sst_file.column_family_name))
    {
        damage.salvaged = UNDERIVED.into_iter().flat_map(|tag| salvage(&db, tag)).collect();
    }
    drop(db);
    let store = format::store(dir);
    let mut manifest = Manifest::read(&store).map_err(unusable(dir, &store))?;
    lost::keep(dir, &manifest.path)?;
    for (sst_file, path, error) in &damaged {
        let family = &sst_file.column_family_name;
        damage.reasons.push(format!("{} of {family}: {error}", path.display()));
        damage.lacks_meta |= family == META;
        damage.lacks_node_values |= family == "default";
        damage.lacks_file |= check(path, sst_file, false).is_err();
        if shared::is_recoverable(sst_file) {
            let (first, last) =
                (sst_file.start_key.as_deref().unwrap_or_default(), sst_file.end_key.as_deref());
            lost_rows::add(dir, &[LostRows::new(family, first, last.unwrap_or(&[u8::MAX; 16]))])?;
        } else if let bucket @ Some(_) = BucketId::from_family(family) {
            damage.sst_files.insert(sst_file.name.trim_start_matches('/').to_owned(), bucket);
        }
        manifest.remove_sst(sst_file).map_err(unusable(dir, path))?;
    }
    damage.save(dir)?;
    for (_, path, _) in damaged.iter().filter(|(_, path, _)| path.exists()) {
        lost::keep(dir, path)?;
        std::fs::remove_file(path).map_err(unusable(dir, path))?;
    }
    manifest.write().map_err(unusable(dir, &store))?;
    Ok(true)
}

fn check(path: &Path, sst_file: &LiveFile, reads_entries: bool) -> io::Result<()> {
    let is_bucket = BucketId::from_family(&sst_file.column_family_name).is_some();
    let mut file = sst::Reader::open(path, sst_file.size as u64)?;
    let layout = file.layout(is_bucket)?;
    if (reads_entries || !is_bucket) && sst_file.column_family_name != COMPACTED {
        for block in layout.blocks {
            sst::verify(file.read(block.extent)?, block.extent.start, layout.salt)?;
        }
    }
    Ok(())
}

/// The rows with this tag on either side of the damage.
fn salvage(db: &Db, tag: Tag) -> Vec<Row> {
    let family = if tag == Tag::Node { db.node() } else { db.meta() };
    let mut rows = Vec::new();
    for mode in [IteratorMode::Start, IteratorMode::End] {
        let mut options = ReadOptions::default();
        options.set_iterate_range([tag as u8]..[tag as u8 + 1]);
        let mut found = db.raw().iterator_cf_opt(&family, options, mode);
        if found.try_for_each(|row| row.map(|row| rows.push(row))).is_ok() {
            break;
        }
    }
    rows
}

pub(super) fn restore_salvaged(db: &Db, damage: &Damage) -> Result<()> {
    let mut batch = WriteBatch::default();
    let mut copied = identity::read(db.payloads.data_dir());
    copied.retain(|_| damage.lacks_node_values || damage.is_unknown);
    for (key, value) in damage.salvaged.iter().chain(&copied) {
        let is_node = key.first() == Some(&(Tag::Node as u8));
        batch.put_cf(&if is_node { db.node() } else { db.meta() }, key, value);
    }
    db.write(batch)?;
    db.sync()
}
