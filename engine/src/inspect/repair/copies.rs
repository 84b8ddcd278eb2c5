//! Restores entries from their other copies: the frames of payload files, which hold the rows of their write group, and the
//! intact parts of quarantined SST files.
//!
//! Invariant: if `meta` is exact, it decides which entries are restored. Otherwise an entry replaces only one of an earlier term.

use std::collections::BTreeSet;
use std::collections::hash_map::{Entry, HashMap};

use rocksdb::WriteBatch;

use super::Damage;
use super::holes::Outline;
use super::write_batch::{self, Put};
use crate::encoding::keys::{self, BucketId, Tag};
use crate::encoding::record::{self, Body};
use crate::error::Result;
use crate::ids::PartitionId;
use crate::store::db::Db;
use crate::store::db::stamp::Stamp;
use crate::store::format::unusable;
use crate::store::payload::recovery;
use crate::store::read_error::is_file_damage;
use crate::store::{carve, lost};

/// Also adds to `damage` if a frame shows that the journal has lost its end: the watermark may be older.
pub(super) fn restore(db: &Db, buckets: &[BucketId], damage: &mut Damage) -> Result<()> {
    let knows_logs = !damage.lacks_meta && damage.appended_since.is_none();
    let mut restorer =
        Restorer { db, knows_logs, outlines: damage.has_exact_meta().then(HashMap::new) };
    for (name, bucket) in &damage.sst_files {
        // An inline entry may be in any bucket.
        if let Some(target) = bucket.or(buckets.first().copied()) {
            restorer.sst_file(name, target, bucket.is_some())?;
        }
    }
    let is_affected = |id: &BucketId| damage.is_unknown || damage.lacks_sst(*id);
    let affected: BTreeSet<_> = buckets.iter().copied().filter(is_affected).collect();
    if affected.iter().all(|id| db.payloads.size(*id).is_none()) {
        return Ok(());
    }
    // A group with several frames has its rows in only one of the files.
    for file in db.payloads.sizes().into_keys() {
        recovery::all_rows(&db.payloads, file, |rows| {
            if let Some((store, end)) = &damage.journal_end
                && Stamp::of(rows, store).is_some_and(|stamp| *end <= stamp.synced)
            {
                damage.appended_since = Some(BTreeSet::new());
            }
            let puts: Vec<_> = write_batch::puts(rows).collect();
            let ends = puts.iter().filter(|put| put.key.first() == Some(&(Tag::PayloadFile as u8)));
            let written = ends.filter_map(|put| keys::bucket_id(put.key));
            written.filter(|id| affected.contains(id)).try_for_each(|id| restorer.frame(id, &puts))
        })?;
        db.flush_all(&[file])?;
    }
    Ok(())
}

struct Restorer<'db> {
    db: &'db Db,
    /// Whether a log without a `p` row was deleted, provided that the entry's bucket has its row.
    knows_logs: bool,
    /// `None` unless `meta` is exact.
    outlines: Option<HashMap<PartitionId, Outline>>,
}

impl Restorer<'_> {
    fn sst_file(&mut self, name: &str, bucket: BucketId, takes_pointers: bool) -> Result<()> {
        let dir = self.db.payloads.data_dir();
        let (path, mut restored) = (lost::directory(dir).join(name), Ok(()));
        let read = carve::search_file(&path, |key, value| {
            if restored.is_ok()
                && (takes_pointers || matches!(record::body(value), Body::Inline(_)))
            {
                restored = self.offer(bucket, &key, value);
            }
        });
        match read {
            Err(error) if !is_file_damage(&error) => Err(unusable(dir, &path)(error)),
            _ => restored.and_then(|()| self.db.flush_all(&[bucket])),
        }
    }

    fn frame(&mut self, bucket: BucketId, puts: &[Put<'_>]) -> Result<()> {
        let Ok(file) = self.db.payloads.reader(bucket) else { return Ok(()) };
        let entries = puts.iter().filter(|put| write_batch::entry(put.key, put.value).is_some());
        // Column family ids do not survive a repair, but a pointer matches only the file of its own bucket.
        let own = entries.clone().find(|put| {
            matches!(record::body(put.value), Body::External(pointer) if file.batch(&pointer).is_ok())
        });
        entries
            .filter(|put| own.is_some_and(|own| own.family == put.family))
            .try_for_each(|put| self.offer(bucket, put.key, put.value))
    }

    fn offer(&mut self, bucket: BucketId, key: &[u8], value: &[u8]) -> Result<()> {
        let db = self.db;
        let (Some(family), Some((id, head))) =
            (db.bucket(bucket), write_batch::intact_entry(key, value))
        else {
            return Ok(());
        };
        let stored = db.raw().get_cf(&family, key).ok().flatten();
        let stored =
            stored.and_then(|value| write_batch::entry(key, &value)).map(|(_, it)| it.term);
        let is_wanted = match &mut self.outlines {
            None => {
                let is_deleted = self.knows_logs
                    && db.row(&keys::one(Tag::Partition, id))?.is_none()
                    && db.row(&keys::bucket(bucket))?.is_some();
                stored < Some(head.term) && !is_deleted
            }
            Some(outlines) => {
                let outline = match outlines.entry(id) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(unknown) => unknown.insert(Outline::read(db, id)?),
                };
                stored != Some(head.term) && outline.indexes(head.term).contains(&head.index.0)
            }
        };
        if !is_wanted {
            return Ok(());
        }
        let mut batch = WriteBatch::default();
        batch.put_cf(&family, key, value);
        db.write(batch)
    }
}
