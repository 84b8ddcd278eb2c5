//! Restores the entries of lost SST files from the frames of payload files, which hold the rows of their write group.
//!
//! Invariant: an entry replaces only one of an earlier term.

use std::collections::BTreeSet;

use rocksdb::WriteBatch;

use super::Damage;
use super::write_batch::{self, Put};
use crate::encoding::keys::{self, BucketId, Tag};
use crate::encoding::record::{self, Body};
use crate::error::Result;
use crate::store::db::Db;
use crate::store::payload::recovery;

pub(super) fn restore_entries(db: &Db, buckets: &[BucketId], damage: &Damage) -> Result<()> {
    let is_affected = |id: &BucketId| damage.is_unknown || damage.buckets.contains(id);
    let affected: BTreeSet<_> = buckets.iter().copied().filter(is_affected).collect();
    if affected.iter().all(|id| db.payloads.size(*id).is_none()) {
        return Ok(());
    }
    // A group with several frames has its rows in only one of the files.
    for file in db.payloads.sizes().into_keys() {
        recovery::all_rows(&db.payloads, file, |rows| {
            let puts: Vec<_> = write_batch::puts(rows).collect();
            let ends = puts.iter().filter(|put| put.key.first() == Some(&(Tag::PayloadFile as u8)));
            let written = ends.filter_map(|put| keys::bucket_id(put.key));
            written
                .filter(|id| affected.contains(id))
                .try_for_each(|id| restore(db, id, &puts, damage))
        })?;
        db.flush_all(&[file], true)?;
    }
    Ok(())
}

fn restore(db: &Db, bucket: BucketId, puts: &[Put<'_>], damage: &Damage) -> Result<()> {
    let (Some(family), Ok(file)) = (db.bucket(bucket), db.payloads.reader(bucket)) else {
        return Ok(());
    };
    let entries =
        puts.iter().filter_map(|put| Some((put, write_batch::entry(put.key, put.value)?)));
    // Column family ids do not survive a repair, but a pointer matches only the file of its own bucket.
    let own = entries.clone().find(|(put, _)| {
        matches!(record::body(put.value), Body::External(pointer) if file.batch(&pointer).is_ok())
    });
    let Some((own, _)) = own else { return Ok(()) };
    let knows_logs = !damage.lacks_meta && db.row(&keys::bucket(bucket))?.is_some();
    let mut batch = WriteBatch::default();
    for (put, (id, head)) in entries.filter(|(put, _)| put.family == own.family) {
        if knows_logs && db.row(&keys::one(Tag::Partition, id))?.is_none() {
            // The log was deleted.
            continue;
        }
        let stored = db.raw().get_cf(&family, put.key).ok().flatten();
        let stored = stored.and_then(|value| record::decode(id, head.index, &value).ok());
        if stored.is_none_or(|stored| stored.term < head.term) {
            batch.put_cf(&family, put.key, put.value);
        }
    }
    if batch.is_empty() { Ok(()) } else { db.write(batch) }
}
