//! Derives the rows of buckets from their column families and payload files.
//!
//! Invariant: every bucket ends up closed, so that new entries never mix with stale ones.

use std::collections::BTreeSet;

use rocksdb::WriteBatch;

use super::Damage;
use crate::clock;
use crate::encoding::keys::{self, BucketId, Tag};
use crate::encoding::rows::{self, BucketRow, BucketState};
use crate::error::Result;
use crate::store::db::Db;
use crate::store::lost;

fn row(db: &Db, id: BucketId) -> Result<Option<BucketRow>> {
    Ok(db.row(&keys::bucket(id))?.and_then(|value| rows::decode_bucket(&value)))
}

/// The buckets that may hold records. Each has a column family on return.
pub(super) fn gather(db: &Db, families: &[BucketId]) -> Result<Vec<BucketId>> {
    let all: BTreeSet<_> = db.payloads.sizes().keys().chain(families).copied().collect();
    let mut buckets = Vec::new();
    for id in all {
        if row(db, id)?.is_none_or(|row| row.state != BucketState::Dropping) {
            if db.bucket(id).is_none() {
                db.create_bucket(id)?;
            }
            buckets.push(id);
        }
    }
    Ok(buckets)
}

/// Leaves rows for exactly those of `buckets` that have entries or should have, and returns them.
pub(super) fn write_rows(db: &Db, buckets: &[BucketId], damage: &Damage) -> Result<Vec<BucketId>> {
    let mut used = Vec::new();
    for id in buckets {
        if db.has_entries(*id) || (damage.has_exact_meta() && row(db, *id)?.is_some()) {
            used.push(*id);
        }
    }
    let (meta, mut batch) = (db.meta(), WriteBatch::default());
    for id in buckets.iter().filter(|id| db.payloads.size(**id).is_some()) {
        // It may hold batches that no entry points to any more.
        if !used.contains(id) || damage.lacks_sst(*id) {
            lost::keep(db.payloads.data_dir(), &db.payloads.path(*id))?;
        }
    }
    for found in db.tagged(Tag::Bucket).chain(db.tagged(Tag::PayloadFile)) {
        let (key, value) = found?;
        let state = rows::decode_bucket(&value).map(|row| row.state);
        let is_used = keys::bucket_id(&key).is_some_and(|id| used.contains(&id));
        if !is_used && state != Some(BucketState::Dropping) {
            batch.delete_cf(&meta, key);
        }
    }
    for id in &used {
        let created_ms = row(db, *id)?.map_or_else(clock::unsigned_ms, |row| row.created_ms);
        let row = BucketRow { state: BucketState::Closed, created_ms, bytes: db.bucket_bytes(*id) };
        batch.put_cf(&meta, keys::bucket(*id), rows::bucket(&row));
    }
    if !damage.has_exact_meta() {
        // Usage counters, which are measured again.
        batch.delete_range_cf(&meta, [Tag::Usage as u8], [Tag::Usage as u8 + 1]);
    }
    db.write(batch)?;
    Ok(used)
}
