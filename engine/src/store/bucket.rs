//! The buckets that exist, and which one takes appends of a class.
//!
//! Invariants:
//! - Sequence numbers grow over all classes; none is used by two buckets that exist.
//! - A bucket's row is written in the batch that first writes into the bucket; a column family
//!   without a row is empty, and is dropped at the next start.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use rocksdb::{IteratorMode, WriteBatch};

use crate::clock;
use crate::encoding::keys::{self, BucketId, Tag};
use crate::encoding::rows::{self, BucketRow, BucketState};
use crate::error::{Error, Result};
use crate::options::{Options, RetentionClass};
use crate::store::db::{Db, failed};

/// A bucket is small below this part of what it may hold. Age alone does not close a small bucket.
const SMALL_PART: u64 = 64;
/// An old bucket is closed once it holds this part of its class's closed buckets. A class then has about this many buckets,
/// and keeps about this part of its data beyond retention.
const CLASS_PART: u64 = 16;
/// Any bucket is closed after this part of its class's retention, so that expired records leave the disk, ...
const RETENTION_PART: u64 = 4;
/// ... or after this long in the class without a limit.
const UNLIMITED_AGE_MAX_MS: u64 = 30 * 86_400_000;

/// The buckets that exist.
#[derive(Debug)]
pub(crate) struct Buckets {
    rows: BTreeMap<BucketId, BucketRow>,
    active: BTreeMap<RetentionClass, BucketId>,
    next_seq: u64,
    bytes_max: u64,
    age_max: Duration,
    /// Bytes appended since the active buckets' tables were counted, and how many are appended between two counts.
    uncounted_bytes: u64,
    count_every_bytes: u64,
    /// Active buckets that have as many tables as they may.
    crowded: Vec<BucketId>,
}

impl Buckets {
    /// Reads the bucket rows, and finishes what a crash left undone with `families`.
    pub(crate) fn load(
        db: &Db,
        dir: &Path,
        families: &[BucketId],
        options: &Options,
    ) -> Result<Self> {
        let mut rows = BTreeMap::new();
        let mut batch = WriteBatch::default();
        for (id, mut row) in read_rows(db, dir)? {
            let exists = families.contains(&id);
            match row.state {
                BucketState::Dropping => delete_rows(id, db, &mut batch),
                BucketState::Active | BucketState::Closed if !exists && options.accept_loss => {
                    tracing::error!(
                        bucket = id.family(),
                        "bucket is missing; all its entries are lost"
                    );
                    db.create_bucket(id)?;
                }
                BucketState::Active | BucketState::Closed if !exists => {
                    return Err(unusable(dir, format!("{} is missing", id.family())));
                }
                BucketState::Active => row.bytes = db.bucket_bytes(id),
                BucketState::Closed => {}
            }
            if row.state != BucketState::Dropping {
                rows.insert(id, row);
            }
        }
        for id in families.iter().filter(|id| !rows.contains_key(id)) {
            db.drop_bucket(*id)?;
        }
        db.write(batch)?;
        let next_seq = families.iter().chain(rows.keys()).map(|id| id.seq + 1).max().unwrap_or(1);
        let active = rows
            .iter()
            .filter(|(_, row)| row.state == BucketState::Active)
            .map(|(id, _)| (id.class, *id))
            .collect();
        let mut buckets = Self {
            rows,
            active,
            next_seq,
            bytes_max: options.bucket_bytes_max,
            age_max: options.bucket_age_max,
            uncounted_bytes: 0,
            count_every_bytes: options.memtable_bytes as u64 / 16,
            crowded: Vec::new(),
        };
        buckets.count_tables(db);
        Ok(buckets)
    }

    /// Those that exist.
    pub(crate) fn ids(&self) -> Vec<BucketId> {
        self.rows.keys().copied().collect()
    }

    /// How many there are.
    pub(crate) fn count(&self) -> usize {
        self.rows.len()
    }

    /// The bucket that takes `bytes` more of `class`. When that is a new one, the rows that say so
    /// are put into `batch` and the closed one is returned too.
    pub(crate) fn target(
        &mut self,
        class: RetentionClass,
        bytes: u64,
        db: &Db,
        batch: &mut WriteBatch,
    ) -> Result<(BucketId, Option<BucketId>)> {
        self.uncounted_bytes += bytes;
        if self.uncounted_bytes >= self.count_every_bytes {
            self.count_tables(db);
        }
        let full = match self.active.get(&class) {
            Some(id) if !self.is_full(*id) => {
                let id = *id;
                self.add(id, bytes);
                return Ok((id, None));
            }
            other => other.copied(),
        };
        if let Some(row) = full.and_then(|id| self.rows.get_mut(&id)) {
            row.state = BucketState::Closed;
        }
        let id = BucketId { class, seq: self.next_seq };
        self.next_seq += 1;
        db.create_bucket(id)?;
        fail::fail_point!("engine-roll-after-create", |_| Err(Error::Closed));
        let row =
            BucketRow { state: BucketState::Active, created_ms: clock::unsigned_ms(), bytes: 0 };
        self.rows.insert(id, row);
        self.active.insert(class, id);
        for id in [full, Some(id)].into_iter().flatten() {
            if let Some(row) = self.rows.get(&id) {
                batch.put_cf(&db.meta(), keys::bucket(id), rows::bucket(row));
            }
        }
        self.add(id, bytes);
        Ok((id, full))
    }

    /// Those that take appends.
    pub(crate) fn active(&self) -> impl Iterator<Item = BucketId> {
        self.active.values().copied()
    }

    /// The buckets and their rows.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&BucketId, &BucketRow)> {
        self.rows.iter()
    }

    /// The size below which a bucket is small.
    pub(crate) fn small_bytes(&self) -> u64 {
        self.bytes_max / SMALL_PART
    }

    /// Finds the active buckets that have as many tables as they may.
    pub(crate) fn count_tables(&mut self, db: &Db) {
        let is_crowded = |id: &BucketId| db.bucket_tables(*id) >= db.budget.bucket_tables_max();
        self.crowded = self.active().filter(is_crowded).collect();
        self.uncounted_bytes = 0;
    }

    /// Whether an active bucket is to be closed; `unneeded` says that no log has entries in it.
    pub(crate) fn is_finished(&self, id: BucketId, unneeded: bool) -> bool {
        let Some(row) = self.rows.get(&id).filter(|row| row.bytes > 0) else { return false };
        let age_ms = clock::unsigned_ms().saturating_sub(row.created_ms);
        let is_old = Duration::from_millis(age_ms) >= self.age_max;
        let is_overdue =
            age_ms >= id.class.time_ms().map_or(UNLIMITED_AGE_MAX_MS, |ms| ms / RETENTION_PART);
        let others = self.rows.iter().filter(|(other, _)| other.class == id.class && **other != id);
        let share = others.map(|(_, row)| row.bytes).sum::<u64>() / CLASS_PART;
        let is_large = row.bytes >= self.small_bytes();
        self.is_full(id)
            || (unneeded && is_large)
            || (is_old && (unneeded || is_overdue || (is_large && row.bytes >= share)))
    }

    /// Changes a bucket's state and puts its row into `batch`; returns it when it was closed.
    pub(crate) fn change(
        &mut self,
        id: BucketId,
        to: Option<BucketState>,
        db: &Db,
        batch: &mut WriteBatch,
    ) -> Option<BucketId> {
        let Some(to) = to else {
            self.rows.remove(&id);
            delete_rows(id, db, batch);
            return None;
        };
        let row = self.rows.get_mut(&id)?;
        if row.state == BucketState::Dropping {
            // A request to close it was overtaken.
            return None;
        }
        row.state = to;
        batch.put_cf(&db.meta(), keys::bucket(id), rows::bucket(row));
        let was_active = self.active.get(&id.class) == Some(&id);
        if was_active {
            self.active.remove(&id.class);
        }
        was_active.then_some(id)
    }

    fn add(&mut self, id: BucketId, bytes: u64) {
        if let Some(row) = self.rows.get_mut(&id) {
            row.bytes = row.bytes.saturating_add(bytes);
        }
    }

    fn is_full(&self, id: BucketId) -> bool {
        self.crowded.contains(&id)
            || self.rows.get(&id).is_none_or(|row| row.bytes >= self.bytes_max)
    }
}

fn delete_rows(id: BucketId, db: &Db, batch: &mut WriteBatch) {
    batch.delete_cf(&db.meta(), keys::bucket(id));
    batch.delete_cf(&db.meta(), keys::payload_file(id));
}

/// The buckets that are closed by their rows on disk.
pub(crate) fn closed(db: &Db) -> Result<Vec<BucketId>> {
    let rows = read_rows(db, db.raw().path())?.into_iter();
    Ok(rows.filter(|(_, row)| row.state == BucketState::Closed).map(|(id, _)| id).collect())
}

fn read_rows(db: &Db, dir: &Path) -> Result<Vec<(BucketId, BucketRow)>> {
    let start = [Tag::Bucket as u8];
    let mut options = rocksdb::ReadOptions::default();
    options.set_iterate_upper_bound([Tag::Bucket as u8 + 1]);
    let mode = IteratorMode::From(&start, rocksdb::Direction::Forward);
    let mut found = Vec::new();
    for item in db.raw().iterator_cf_opt(&db.meta(), options, mode) {
        let (key, value) = item.map_err(failed("reading bucket metadata"))?;
        match (keys::bucket_id(&key), rows::decode_bucket(&value)) {
            (Some(id), Some(row)) => found.push((id, row)),
            _ => return Err(unusable(dir, "cannot decode a bucket metadata row".to_owned())),
        }
    }
    Ok(found)
}

fn unusable(dir: &Path, reason: String) -> Error {
    Error::Directory { dir: dir.to_owned(), reason }
}
