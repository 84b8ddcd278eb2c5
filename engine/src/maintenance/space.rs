//! Giving space back: which buckets nothing alive lies in, dropping them, and emptying those in which
//! little does or that are fragmented.
//!
//! A bucket goes in three steps, each finished at the next start when a crash comes between: its row says
//! `Dropping` (durable, and with it that no directory row names it), its family is dropped, its row goes.
//!
//! Invariants:
//! - A bucket is dropped only when no directory row on disk names it and none ever will: it is closed.
//! - A closed bucket gets no directory row any more: appends and relocation write into the active one.
//!
//! Not here: moving entries (`relocate.rs`), when the log start moves (`server/src/replication/retention.rs`).

use std::collections::{BTreeMap, HashSet};
use std::sync::atomic::Ordering;

use rocksdb::{Direction, IteratorMode, ReadOptions};

use crate::clock;
use crate::encoding::keys::{self, BucketId, Tag};
use crate::encoding::rows::{self, BucketRow, BucketState, Segment};
use crate::error::{Error, Result};
use crate::ids::{Index, Offset, PartitionId};
use crate::log::PartitionLog;
use crate::log::logs::{Engine, live};
use crate::state::command::Op;
use crate::store::db::{Db, failed};

/// Entries of a bucket are copied away when they are at most one part in this many of it.
const WORTH_COPYING: u64 = 4;
/// A class's small closed buckets are merged when it has more than this many. Steady retention leaves fewer.
const SMALL_BUCKETS_MAX: usize = 8;
/// A bucket is rewritten when it has this many tables more than its size justifies.
const SURPLUS_TABLES_MAX: u64 = 16;
/// All families are flushed after this many flushes of only some, each of which leaves a write-ahead log file.
const PARTIAL_FLUSHES_MAX: u64 = 8;

/// How much space all logs take.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct EngineSpace {
    /// Bytes of batches that can be read.
    pub live_bytes: u64,
    /// Bytes of the buckets, in tables, in payload files and in memory.
    pub stored_bytes: u64,
}

/// How the engine's disk space is used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct DiskUsage {
    /// The retained records as stored, with their entry headers and key indexes.
    pub retained_bytes: u64,
    /// Space that deleted, expired and superseded records still occupy.
    pub reclaimable_bytes: u64,
    /// What the engine may use beyond 1.25 times `retained_bytes`.
    pub allowance_bytes: u64,
    /// Bytes freed since the start.
    pub reclaimed_bytes: u64,
    /// Bytes copied to free them.
    pub relocated_bytes: u64,
    /// Records deleted before this time (ms since the epoch) are in no file; 0 if unknown.
    pub erased_before_ms: u64,
}

/// What a bucket holds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Use {
    pub(crate) row: BucketRow,
    pub(crate) live_bytes: u64,
    /// Whether everything in it lies below a log start.
    pub(crate) dead: bool,
    /// Whether it is one of too many small buckets, or has too many small tables.
    fragmented: bool,
}

/// One segment of a log with what it holds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Held {
    pub(crate) segment: Segment,
    /// The last entry of it.
    last: Index,
    live_bytes: u64,
    dead: bool,
}

/// Logs with their segments, and the buckets these lie in.
pub(crate) struct Usage {
    pub(crate) logs: Vec<(PartitionLog, Vec<Held>)>,
    pub(crate) buckets: BTreeMap<BucketId, Use>,
    small_bucket_bytes: u64,
    now_ms: u64,
    /// Whether space is so short that no bucket is waited for.
    pressed: bool,
}

impl Usage {
    /// Whether a bucket is to be emptied by purging, and by copying what is alive.
    pub(crate) fn is_freeable(&self, id: BucketId) -> bool {
        let Some(held) = self.buckets.get(&id) else { return false };
        let bytes = held.row.bytes;
        if held.row.state == BucketState::Active {
            return held.dead && bytes >= self.small_bucket_bytes;
        }
        held.dead || held.live_bytes == 0 || held.fragmented || self.is_worth_copying(id, held)
    }

    /// A bucket of a class is expected to empty itself within the class's time. Live bytes are counted before compression at rest,
    /// because an estimate that is too low would have the same entries copied again and again.
    fn is_worth_copying(&self, id: BucketId, held: &Use) -> bool {
        let age_ms = self.now_ms.saturating_sub(held.row.created_ms);
        let overdue = id.class.time_ms().is_none_or(|time| age_ms > time.saturating_mul(2));
        held.live_bytes < held.row.bytes / WORTH_COPYING && (self.pressed || overdue)
    }
}

impl Engine {
    /// How the disk space is used.
    #[must_use]
    pub fn disk_usage(&self) -> DiskUsage {
        let EngineSpace { live_bytes, stored_bytes } = self.space().unwrap_or_default();
        DiskUsage {
            retained_bytes: live_bytes.min(stored_bytes),
            reclaimable_bytes: stored_bytes.saturating_sub(live_bytes),
            ..DiskUsage::default()
        }
    }

    /// The disk space that the engine may still need for what it has accepted.
    #[must_use]
    pub fn pending_write_bytes(&self) -> u64 {
        let core = &self.handle.core;
        (2 * core.room.taken() + core.read().map_or(0, |db| db.memtables_bytes())) as u64
    }

    /// How much space all logs take.
    ///
    /// # Errors
    /// [`Error::Closed`]; as [`PartitionLog::size`].
    pub fn space(&self) -> Result<EngineSpace> {
        let mut live_bytes = 0;
        for log in self.open_logs()? {
            live_bytes += live(log.size())?.map_or(0, |size| size.live_bytes);
        }
        let ids = self.handle.core.buckets.lock().ids();
        let db = self.handle.core.read()?;
        let in_buckets: u64 = ids.into_iter().map(|id| db.bucket_bytes(id)).sum();
        let stored_bytes =
            in_buckets + db.family_bytes(&db.keys()) + db.family_bytes(&db.compacted());
        Ok(EngineSpace { live_bytes, stored_bytes })
    }

    /// The logs that must be purged, and up to where, so that buckets can go. `pressed` says that space is
    /// short: then buckets are emptied that would have emptied themselves in time.
    ///
    /// # Errors
    /// As [`Engine::space`].
    pub fn forgettable(&self, pressed: bool) -> Result<Vec<(PartitionId, Index)>> {
        let usage = self.usage(pressed)?;
        let mut found = Vec::new();
        for (log, held) in &usage.logs {
            let mut freeable = held.iter().filter(|held| usage.is_freeable(held.segment.bucket));
            let Some(last) = freeable.rfind(|held| held.dead || held.live_bytes > 0) else {
                continue;
            };
            let upto = if last.dead { Some(last.last) } else { live(log.last_dead())?.flatten() };
            let purged = log.state().purged.map(|purged| purged.index);
            found.extend(upto.filter(|upto| purged < Some(*upto)).map(|upto| (log.id(), upto)));
        }
        Ok(found)
    }

    /// Closes active buckets that are old or fragmented, and drops buckets that no log lies in. Returns how many were
    /// dropped.
    ///
    /// # Errors
    /// [`Error::Storage`], [`Error::Closed`].
    pub fn drop_dead_buckets(&self) -> Result<usize> {
        // Purges and deletions asked for before this are on disk behind it.
        self.through_writer(Op::Barrier, 0)?;
        if self.handle.core.freed.swap(false, Ordering::AcqRel) {
            // What was settled of deleted logs goes with compactions, which see their deletion once it is in a table.
            self.handle.core.read()?.flush_others()?;
        }
        for log in self.open_logs()? {
            live(log.trim_settled())?;
            live(log.trim_append_times())?;
            live(log.prune_aborted())?;
        }
        for id in self.finished_buckets()? {
            self.change_bucket(id, Some(BucketState::Closed))?;
        }
        // The closing rows are on disk, and with them every directory row that names a closed bucket.
        let db = self.handle.core.read()?;
        let closed = crate::store::bucket::closed(&db)?;
        let named = named_buckets(&db)?;
        drop(db);
        let dead: Vec<_> = closed.into_iter().filter(|id| !named.contains(id)).collect();
        for id in &dead {
            self.drop_bucket(*id)?;
        }
        Ok(dead.len())
    }

    /// Keeps the number of files in proportion to the data: merges small tables outside the buckets, and releases old
    /// write-ahead log files. Buckets are merged by [`Engine::relocate`]. Blocks.
    ///
    /// # Errors
    /// [`Error::Storage`], [`Error::Closed`].
    pub fn merge_small_files(&self) -> Result<()> {
        let core = &self.handle.core;
        let buckets = core.buckets.lock().ids();
        let db = core.read()?;
        db.merge_small_tables(core.small_table_bytes)?;
        if db.backlog.partial_flushes() >= PARTIAL_FLUSHES_MAX {
            db.flush_all(&buckets, false)?;
        }
        Ok(())
    }

    /// The active buckets that are to be closed.
    fn finished_buckets(&self) -> Result<Vec<BucketId>> {
        let db = self.handle.core.read()?;
        let named = named_buckets(&db)?;
        let mut buckets = self.handle.core.buckets.lock();
        buckets.count_tables(&db);
        let active = buckets.iter().filter(|(_, row)| row.state == BucketState::Active);
        let finished = active.filter(|(id, row)| {
            buckets.is_finished(**id, !named.contains(id)) || self.has_small_tables(&db, **id, row)
        });
        Ok(finished.map(|(id, _)| *id).collect())
    }

    /// Whether a bucket has so many small tables that copying it is worthwhile: at most one small table's worth of bytes is
    /// copied for each table that goes.
    fn has_small_tables(&self, db: &Db, id: BucketId, row: &BucketRow) -> bool {
        let justified = row.bytes / self.handle.core.small_table_bytes.max(1);
        db.bucket_tables(id) as u64 > justified + SURPLUS_TABLES_MAX
    }

    /// Marks the buckets that are to be merged into the active one of their class.
    fn mark_fragmented(&self, usage: &mut Usage) -> Result<()> {
        let small_bytes = usage.small_bucket_bytes;
        let is_small =
            |held: &Use| held.row.state == BucketState::Closed && held.row.bytes < small_bytes;
        let mut small_buckets = BTreeMap::new();
        for (id, held) in &usage.buckets {
            *small_buckets.entry(id.class).or_insert(0) += usize::from(is_small(held));
        }
        let db = self.handle.core.read()?;
        for (id, held) in &mut usage.buckets {
            held.fragmented = (is_small(held) && small_buckets[&id.class] > SMALL_BUCKETS_MAX)
                || self.has_small_tables(&db, *id, &held.row);
        }
        Ok(())
    }

    fn drop_bucket(&self, id: BucketId) -> Result<()> {
        self.change_bucket(id, Some(BucketState::Dropping))?;
        fail::fail_point!("engine-drop-after-mark", |_| Err(Error::Closed));
        self.handle.core.read()?.drop_bucket(id)?;
        fail::fail_point!("engine-drop-after-family", |_| Err(Error::Closed));
        self.change_bucket(id, None)?;
        tracing::info!(bucket = id.family(), "dropped a bucket");
        Ok(())
    }

    /// Changes a bucket's row through the writer, durable on return.
    pub(crate) fn change_bucket(&self, id: BucketId, to: Option<BucketState>) -> Result<()> {
        self.through_writer(Op::Bucket { id, to }, 0)
    }

    pub(crate) fn usage(&self, pressed: bool) -> Result<Usage> {
        let mut logs = Vec::new();
        for log in self.open_logs()? {
            if let Some(held) = live(log.held())? {
                logs.push((log, held));
            }
        }
        let rows = self.handle.core.buckets.lock();
        let mut buckets: BTreeMap<BucketId, Use> = rows
            .iter()
            .map(|(id, row)| (*id, Use { row: *row, live_bytes: 0, dead: true, fragmented: false }))
            .collect();
        let small_bucket_bytes = rows.small_bytes();
        drop(rows);
        for held in logs.iter().flat_map(|(_, held)| held) {
            if let Some(bucket) = buckets.get_mut(&held.segment.bucket) {
                bucket.live_bytes += held.live_bytes;
                bucket.dead &= held.dead;
            }
        }
        let mut usage =
            Usage { logs, buckets, small_bucket_bytes, now_ms: clock::unsigned_ms(), pressed };
        // Merging needs space and frees none.
        if !pressed {
            self.mark_fragmented(&mut usage)?;
        }
        Ok(usage)
    }
}

impl PartitionLog {
    /// The segments with what they hold.
    fn held(&self) -> Result<Vec<Held>> {
        let extent = self.extent()?;
        let segments = self.partition.segments.lock().clone();
        let state = self.partition.live()?;
        let (log_start, end, next) = (state.floor(), state.end, state.next_index());
        drop(state);
        let behind = |at: usize| match segments.get(at + 1) {
            Some(next) => (next.first, next.first_offset, next.position),
            None => (next, end, extent.end),
        };
        let hold = |(at, segment): (usize, &Segment)| {
            let (next, end_offset, position) = behind(at);
            // The last one holds what comes next, too, unless the log has no records at all.
            let is_last = at + 1 == segments.len();
            let dead = end_offset <= log_start && (!is_last || log_start == end);
            let live_bytes = position.saturating_sub(segment.position.max(extent.start));
            let live_bytes = if dead { 0 } else { live_bytes };
            Held { segment: *segment, last: Index(next.0.saturating_sub(1)), live_bytes, dead }
        };
        Ok(segments.iter().enumerate().map(hold).collect())
    }

    /// The last entry below the log start, if there is one.
    fn last_dead(&self) -> Result<Option<Index>> {
        let start: Offset = self.partition.live()?.floor();
        let (_, index) = self.index_of(start)?;
        let first = self.partition.live()?.first;
        Ok((index > first).then(|| Index(index.0 - 1)))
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
