//! The buckets that exist, and which one takes appends of a class.
//!
//! Invariants:
//! - Sequence numbers grow over all classes; none is used by two buckets that exist.
//! - A bucket's row is written in the batch that first writes into the bucket; a column family
//!   without a row is empty. It is a spare, or is dropped at the next start.
//! - Any entry may be in any bucket. Classes only keep together what expires together.

pub(crate) mod spares;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use rocksdb::{IteratorMode, WriteBatch};

use self::spares::Spares;
use crate::clock::{self, History};
use crate::encoding::keys::{self, BucketId, Tag};
use crate::encoding::rows::{self, BucketRow, BucketState};
use crate::encoding::usage::UsageRow;
use crate::error::{Error, Result};
use crate::options::{Options, RetentionClass};
use crate::store::db::{Db, failed};
use crate::store::hard_links;

/// A bucket is small below this part of what it may hold. Age alone does not close a small bucket.
const SMALL_PART: u64 = 64;
const SMALL_BYTES_MAX: u64 = 64 << 20;
/// SST files are freed only with their bucket, so a bucket's rows are limited to this part of its class, or to the slack.
const ROWS_PART: u64 = 8;
/// Rows that a full bucket takes while it waits for a spare, or its own size if that is more.
const OVERFILL_BYTES: u64 = 32 << 20;
/// An old bucket is closed once it holds this part of its class's closed buckets. A class then has about this many buckets,
/// and keeps about this part of its data beyond retention.
const CLASS_PART: u64 = 16;
/// Any bucket is closed after this part of its class's retention, so that expired records leave the disk, ...
const RETENTION_PART: u64 = 4;
/// ... or after this long in the class without a limit.
const UNLIMITED_AGE_MAX_MS: u64 = 30 * 86_400_000;
/// Up to this much, the SST files of a bucket may exceed its rows because of their own overhead.
const COPIES_BYTES_MIN: u64 = 1 << 20;

/// The buckets that exist.
#[derive(Debug)]
pub(crate) struct Buckets {
    rows: BTreeMap<BucketId, BucketRow>,
    active: BTreeMap<RetentionClass, BucketId>,
    usage: BTreeMap<BucketId, UsageRow>,
    pub(crate) spares: Spares,
    next_seq: u64,
    slack_bytes: u64,
    bytes_max: u64,
    age_max: Duration,
    /// Bytes appended since the active buckets' SST files were counted, and how many are appended between two counts.
    uncounted_bytes: u64,
    count_every_bytes: u64,
    /// Active buckets that have as many SST files or rows as they may.
    crowded: Vec<BucketId>,
    /// Those of them that cannot wait for a spare.
    overcrowded: Vec<BucketId>,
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
                BucketState::Active => {
                    let saved = db.block_saving(id, &read_usage(db, id));
                    row.bytes = db.bucket_bytes(id) + saved.map_or(0, |saved| saved.bytes);
                    // A copy of the store may append to the same file.
                    if hard_links::is_linked(&db.payloads.path(id)) {
                        row.state = BucketState::Closed;
                        batch.put_cf(&db.meta(), keys::bucket(id), rows::bucket(&row));
                    }
                }
                BucketState::Closed => {}
            }
            if row.state != BucketState::Dropping {
                rows.insert(id, row);
            }
        }
        let mut spares = Spares::default();
        for id in families.iter().filter(|id| !rows.contains_key(id)) {
            if db.is_bucket_empty(*id) && !spares.by_class.contains_key(&id.class) {
                spares.by_class.insert(id.class, Some(*id));
            } else {
                db.drop_bucket(*id)?;
            }
        }
        db.write(batch)?;
        let next_seq = families.iter().chain(rows.keys()).map(|id| id.seq + 1).max().unwrap_or(1);
        let active = rows
            .iter()
            .filter(|(_, row)| row.state == BucketState::Active)
            .map(|(id, _)| (id.class, *id))
            .collect();
        let mut buckets = Self {
            usage: rows.keys().map(|id| (*id, read_usage(db, *id))).collect(),
            spares,
            slack_bytes: 0,
            overcrowded: Vec::new(),
            rows,
            active,
            next_seq,
            bytes_max: 0,
            age_max: options.bucket_age_max,
            uncounted_bytes: 0,
            count_every_bytes: 0,
            crowded: Vec::new(),
        };
        buckets.set_sizes(options);
        buckets.count_ssts(db);
        Ok(buckets)
    }

    /// An active bucket that is too large for the new sizes is closed by the next append.
    pub(crate) fn set_sizes(&mut self, options: &Options) {
        (self.slack_bytes, self.bytes_max) = (options.slack_bytes(), options.bucket_bytes_max);
        self.count_every_bytes = options.memtable_bytes as u64 / 16;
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
    ///
    /// While the spare is being created, the full bucket is used, or that of another class.
    pub(crate) fn target(
        &mut self,
        class: RetentionClass,
        bytes: u64,
        db: &Db,
        batch: &mut WriteBatch,
    ) -> Result<(BucketId, Option<BucketId>)> {
        self.uncounted_bytes += bytes;
        if self.uncounted_bytes >= self.count_every_bytes {
            self.count_ssts(db);
        }
        let full = self.active.get(&class).copied();
        let usable = match full {
            Some(id) if !self.is_full(id) => Some(id),
            _ if self.spares.request(class) => {
                full.or_else(|| self.active().next()).filter(|id| !self.overcrowded.contains(id))
            }
            _ => None,
        };
        if let Some(id) = usable {
            self.add(id, bytes);
            return Ok((id, None));
        }
        if let Some(row) = full.and_then(|id| self.rows.get_mut(&id)) {
            row.state = BucketState::Closed;
        }
        let id = match self.spares.take(class) {
            Some(spare) => spare,
            None => {
                let id = self.next_id(class);
                db.create_bucket(id).map(|()| id)?
            }
        };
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

    /// Those that take appends, or will next.
    pub(crate) fn active_and_spare(&self) -> Vec<BucketId> {
        self.active().chain(self.spares.by_class.values().flatten().copied()).collect()
    }

    /// Adds to what compression would save in a bucket. It is stored with the next change of its usage.
    pub(crate) fn add_saving(&mut self, id: BucketId, bytes: u64) {
        self.usage.entry(id).and_modify(|usage| usage.saving_bytes += bytes);
    }

    /// Whether `class` needs a new bucket and its spare is not ready.
    pub(crate) fn awaits_spare(&mut self, class: RetentionClass) -> bool {
        self.active.get(&class).is_none_or(|id| self.is_full(*id)) && self.spares.request(class)
    }

    fn next_id(&mut self, class: RetentionClass) -> BucketId {
        self.next_seq += 1;
        BucketId { class, seq: self.next_seq - 1 }
    }

    /// The active and closed buckets with their rows.
    pub(crate) fn snapshot(&self) -> Vec<(BucketId, BucketRow, UsageRow)> {
        let rows = self.rows.iter().filter(|(_, row)| row.state != BucketState::Dropping);
        rows.map(|(id, row)| (*id, *row, self.usage(*id))).collect()
    }

    pub(crate) fn usage(&self, id: BucketId) -> UsageRow {
        self.usage.get(&id).copied().unwrap_or_default()
    }

    /// The usage row of a bucket that has one.
    pub(crate) fn usage_row(&self, id: BucketId) -> Option<Vec<u8>> {
        self.usage.get(&id).map(UsageRow::encode)
    }

    /// Changes a bucket's usage, and returns its row.
    pub(crate) fn change_usage(
        &mut self,
        id: BucketId,
        change: impl FnOnce(&mut UsageRow),
    ) -> Vec<u8> {
        let usage = self.usage.entry(id).or_default();
        change(usage);
        usage.encode()
    }

    /// Notes that a bucket has a damaged file; false if that is known, or the bucket is gone.
    pub(crate) fn mark_damaged(&mut self, id: BucketId) -> bool {
        self.rows.get(&id).is_some_and(|row| row.state != BucketState::Dropping)
            && !std::mem::replace(&mut self.usage.entry(id).or_default().is_damaged, true)
    }

    pub(crate) fn damaged(&self) -> Vec<BucketId> {
        self.usage.iter().filter(|(_, usage)| usage.is_damaged).map(|(id, _)| *id).collect()
    }

    /// The size below which a bucket is small.
    pub(crate) fn small_bytes(&self) -> u64 {
        (self.bytes_max / SMALL_PART).min(SMALL_BYTES_MAX)
    }

    /// Finds the active buckets that have as many SST files or rows as they may.
    pub(crate) fn count_ssts(&mut self, db: &Db) {
        let (mut crowded, mut overcrowded) = (Vec::new(), Vec::new());
        let ssts_max = db.budget.bucket_ssts_max();
        for id in self.active() {
            let (sst_files, row_bytes) = (db.bucket_ssts(id), self.usage(id).row_bytes);
            let class = self.usage.iter().filter(|(other, _)| other.class == id.class);
            let has_its_part =
                || row_bytes >= class.map(|(_, usage)| usage.stored_bytes).sum::<u64>() / ROWS_PART;
            if sst_files >= ssts_max || (row_bytes >= self.slack_bytes && has_its_part()) {
                crowded.push(id);
            }
            // It must stay readable within the descriptor budget, and small enough to be copied on a full disk.
            if sst_files >= ssts_max + ssts_max / 4
                || row_bytes.saturating_sub(self.bytes_max) >= self.bytes_max.max(OVERFILL_BYTES)
            {
                overcrowded.push(id);
            }
        }
        (self.crowded, self.overcrowded) = (crowded, overcrowded);
        self.uncounted_bytes = 0;
    }

    /// Whether an active bucket is to be closed; `unneeded` says that no log has entries in it.
    pub(crate) fn is_finished(&self, id: BucketId, unneeded: bool, history: &History) -> bool {
        let Some(row) = self.rows.get(&id).filter(|row| row.bytes > 0) else { return false };
        let age_ms = history.age_ms(row.created_ms.cast_signed(), clock::now_ms()).unsigned_abs();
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
            self.usage.remove(&id);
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
    batch.delete_cf(&db.meta(), keys::usage(id));
}

/// A usage row that is missing or unreadable is replaced by the next sweep.
fn read_usage(db: &Db, id: BucketId) -> UsageRow {
    let row_bytes = db.bucket(id).map_or(0, |family| db.family_bytes(&family));
    let stored = db.raw().get_cf(&db.meta(), keys::usage(id)).ok().flatten();
    let Some(usage) = stored.and_then(|value| UsageRow::decode(&value)) else {
        return UsageRow::unknown(row_bytes);
    };
    // Recovery writes the rows again that were flushed since the last checkpoint. The copies count as dead.
    let has_copies = row_bytes > usage.row_bytes + usage.row_bytes / 16 + COPIES_BYTES_MIN;
    if has_copies { UsageRow { row_bytes, has_residue: true, ..usage } } else { usage }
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
