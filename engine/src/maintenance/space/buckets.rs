//! Closes buckets, and drops those that no log refers to.
//!
//! A bucket goes in three steps, each finished at the next start when a crash comes between: its row says
//! `Dropping` (durable, and with it that no directory row names it), its family is dropped, its row goes.
//!
//! Invariants:
//! - A bucket is dropped only when no directory row on disk names it and none ever will: it is closed.
//! - A closed bucket gets no directory row any more: appends and relocation write into active ones.

use std::collections::HashSet;

use rocksdb::{Direction, IteratorMode, ReadOptions};

use super::census::Census;
use crate::encoding::keys::{self, BucketId, Tag};
use crate::encoding::rows::{self, BucketRow, BucketState};
use crate::error::{Error, Result};
use crate::ids::Index;
use crate::log::logs::Engine;
use crate::state::command::Op;
use crate::store::bucket;
use crate::store::db::{Db, failed};

/// A bucket is rewritten when it has this many SST files more than its size justifies.
const SURPLUS_SSTS_MAX: u64 = 16;

impl Engine {
    /// Closes the active buckets that are finished, and drops buckets that no log refers to, while `has_time`.
    pub(super) fn retire_buckets(
        &self,
        census: &mut Census,
        has_time: impl Fn() -> bool,
    ) -> Result<()> {
        let (core, mut unneeded) = (&self.handle.core, Vec::new());
        let (db, history) = (core.read()?, core.clock.history());
        core.buckets.lock().count_ssts(&db);
        for (id, row, _) in &census.rows {
            let is_unneeded = !census.weights.contains_key(id) && !census.pinned.contains(id);
            if row.state == BucketState::Active {
                let is_finished = core.buckets.lock().is_finished(*id, is_unneeded, &history);
                if !is_finished && !self.has_small_ssts(&db, *id, row) {
                    continue;
                }
                self.change_bucket(*id, Some(BucketState::Closed))?;
            }
            unneeded.extend(is_unneeded.then_some(*id));
        }
        drop(db);
        let dropped = self.drop_unnamed(unneeded, has_time)?;
        census.rows.retain(|(id, ..)| !dropped.contains(id));
        Ok(())
    }

    /// Drops those of `candidates` that are closed and unreferenced according to the rows on disk, and returns them.
    pub(super) fn drop_unnamed(
        &self,
        mut candidates: Vec<BucketId>,
        has_time: impl Fn() -> bool,
    ) -> Result<Vec<BucketId>> {
        if candidates.is_empty() {
            return Ok(candidates);
        }
        self.through_writer(Op::Barrier, 0)?;
        // In this order: every directory row that names a closed bucket is written before the row that closes it.
        let db = self.handle.core.read()?;
        let (closed, named) = (bucket::closed(&db)?, named_buckets(&db)?);
        drop(db);
        candidates.retain(|id| closed.contains(id) && !named.contains(id));
        for (at, id) in candidates.iter().enumerate() {
            self.drop_bucket(*id)?;
            if !has_time() {
                return Ok(candidates[..=at].to_vec());
            }
        }
        Ok(candidates)
    }

    /// The SST files that buckets of `bytes` in all have beyond what their size justifies. If there are any, copying them costs at most
    /// one small SST file's worth of bytes for each SST file that goes.
    pub(super) fn surplus_ssts(&self, db: &Db, ids: &[BucketId], bytes: u64) -> u64 {
        let justified = bytes / self.handle.core.sizes.small_sst_bytes().max(1);
        ids.iter().map(|id| db.bucket_ssts(*id) as u64).sum::<u64>().saturating_sub(justified)
    }

    pub(super) fn has_small_ssts(&self, db: &Db, id: BucketId, row: &BucketRow) -> bool {
        self.surplus_ssts(db, &[id], row.bytes) > SURPLUS_SSTS_MAX
    }

    fn drop_bucket(&self, id: BucketId) -> Result<()> {
        self.change_bucket(id, Some(BucketState::Dropping))?;
        fail::fail_point!("engine-drop-after-mark", |_| Err(Error::Closed));
        let db = self.handle.core.read()?;
        let bytes = db.bucket_bytes(id);
        db.drop_bucket(id)?;
        drop(db);
        self.handle.core.disk_usage.lock().reclaimed_bytes += bytes;
        fail::fail_point!("engine-drop-after-family", |_| Err(Error::Closed));
        self.change_bucket(id, None)?;
        self.handle.core.compression.windows.lock().remove(&id);
        tracing::info!(bucket = id.family(), "dropped a bucket");
        Ok(())
    }

    /// Changes a bucket's row through the writer, durable on return.
    pub(crate) fn change_bucket(&self, id: BucketId, to: Option<BucketState>) -> Result<()> {
        self.through_writer(Op::Bucket { id, to }, 0)
    }
}

/// The buckets that directory rows on disk name.
fn named_buckets(db: &Db) -> Result<HashSet<BucketId>> {
    let mut options = ReadOptions::default();
    options.set_iterate_upper_bound([Tag::Directory as u8 + 1]);
    let start = [Tag::Directory as u8];
    let mode = IteratorMode::From(&start, Direction::Forward);
    let mut named = HashSet::new();
    for item in db.raw().iterator_cf_opt(&db.meta(), options, mode) {
        let (key, value) = item.map_err(failed("reading the segment directory"))?;
        let id = keys::partition(&key).unwrap_or_default();
        let corrupt =
            Error::Corrupt { partition: id, index: Index(0), what: "segment directory row".into() };
        let segment = rows::decode_segment(Index(0), &value).ok_or(corrupt)?;
        named.insert(segment.bucket);
    }
    Ok(named)
}
