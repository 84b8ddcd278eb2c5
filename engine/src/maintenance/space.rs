//! Keeps disk use in proportion to the retained records (`docs/reference/disk-space.md`).
//!
//! A census adds up what the logs hold in each bucket, and a plan picks the emptiest buckets. These are swept, which frees the dead
//! parts of payload files in place, and relocated if too much is still dead. The leveled column families are rewritten.
//!
//! Invariant: one step runs at a time.
//!
//! Not here: moving log start offsets and purging, which go through Raft (`server/broker/src/tasks/housekeeping.rs`).

mod buckets;
mod census;
mod erasure;
mod files;
mod plan;
mod relocate;
mod rewrite;
mod step;
mod sweep;

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use self::census::Census;
use self::plan::Bucket;
use self::rewrite::Leveled;
use self::step::Step;
use crate::error::Result;
use crate::ids::{Index, Offset, PartitionId};
use crate::log::logs::{Engine, live};
use crate::metrics::stats::DiskUsage;

/// Each kind of work in [`Engine::reclaim`] begins nothing new after this long.
const SLICE: Duration = Duration::from_millis(500);
/// What a column family adds to RocksDB's OPTIONS file. Two such files are kept, and a third is written beside them.
const OPTIONS_BYTES: u64 = 8 << 10;
/// Column families beside the buckets: four fixed ones, and a few spares.
const OTHER_FAMILIES: u64 = 12;
/// For the MANIFEST and RocksDB's info log.
const FIXED_BYTES: u64 = 2 << 20;

/// How much space all logs take.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct EngineSpace {
    /// Bytes of batches that can be read.
    pub live_bytes: u64,
    /// Bytes of the buckets, in SST files, in payload files and in memory.
    pub stored_bytes: u64,
}

/// What [`Engine::reclaim`] needs to know from its caller.
#[allow(missing_debug_implementations, reason = "it holds closures")]
pub struct ReclaimRules<'a> {
    /// Whether space is short. Then much less dead data is tolerated, and reclamation does not yield to writes.
    pub pressed: bool,
    /// How long a deleted record may stay in any file.
    pub erase_deadline: Duration,
    /// The bytes that may be written now, beyond [`Engine::pending_write_bytes`].
    pub room: &'a dyn Fn() -> u64,
    /// The last stable offset of a log, or 0 if it is not known.
    pub last_stable: &'a dyn Fn(PartitionId) -> Offset,
}

impl Engine {
    /// How much space all logs take.
    ///
    /// # Errors
    /// [`crate::Error::Closed`]; as [`crate::PartitionLog::size`].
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

    /// The disk use as of the last [`Engine::reclaim`]. Never blocks.
    #[must_use]
    pub fn disk_usage(&self) -> DiskUsage {
        *self.handle.core.disk_usage.lock()
    }

    /// The disk space that the engine may still need for what it has accepted: the queue goes to the WAL and to SST files, memtables
    /// are flushed, and a compaction that is due writes its output before it deletes its input.
    #[must_use]
    pub fn pending_write_bytes(&self) -> u64 {
        let core = &self.handle.core;
        let Ok(db) = core.read() else { return 0 };
        let compaction = if db.is_compacting() {
            db.compaction_bytes_max(core.sizes.memtable_bytes())
        } else {
            0
        };
        (2 * core.queue_budget.taken() + db.memtables_bytes()) as u64 + compaction
    }

    /// The free space with which any dead data can be reclaimed: for the rows of the largest bucket, or for one compaction.
    #[must_use]
    pub fn working_space_bytes(&self) -> u64 {
        self.compaction_space_bytes()
            .max(self.handle.core.bucket_rows_bytes_max.load(Ordering::Relaxed))
    }

    /// The free space that RocksDB's next compaction may need. Any flush can start one, also that of a recovery.
    #[must_use]
    pub fn compaction_space_bytes(&self) -> u64 {
        let core = &self.handle.core;
        core.read().map_or(0, |db| db.compaction_bytes_max(core.sizes.memtable_bytes()))
    }

    /// The logs that must be purged, and up to where, so that their space can be reclaimed. `pressed` says that space is short: then
    /// much less dead data is tolerated.
    ///
    /// # Errors
    /// As [`Engine::space`].
    pub fn forgettable(&self, pressed: bool) -> Result<Vec<(PartitionId, Index)>> {
        let mut state = self.handle.core.reclamation.lock();
        let census = self.census(&mut state)?;
        let plan = self.plan(&census, pressed, |weights| weights.live)?;
        let chosen = plan.actions(|id| !census.pinned.contains(&id)).into_iter().map(|(id, _)| id);
        let mut chosen: BTreeSet<_> = chosen.chain(state.emptying.iter().copied()).collect();
        chosen.extend(self.handle.core.buckets.lock().damaged());
        chosen
            .retain(|id| census.weights.get(id).is_some_and(|weights| weights.live < weights.held));
        let mut found = Vec::new();
        for log in census.logs.iter().take_while(|_| !chosen.is_empty()) {
            let mut held = live(log.held())?.unwrap_or_default();
            held.retain(|held| {
                held.weights.live < held.weights.held && chosen.contains(&held.bucket)
            });
            let upto = match held.last() {
                Some(held) if held.weights.live == 0 => Some(held.last),
                Some(_) => live(log.last_dead())?.flatten(),
                None => None,
            };
            found.extend(upto.map(|upto| (log.id(), upto)));
        }
        Ok(found)
    }

    /// Frees the space of purged entries and deleted logs, and erases their records. Blocks for a second or two, or for the sweep of
    /// one bucket, and returns whether more can be done at once.
    ///
    /// Before each call, purge what [`Engine::forgettable`] and [`Engine::erasable`] name.
    ///
    /// # Errors
    /// [`crate::Error::Storage`], [`crate::Error::Directory`], [`crate::Error::Closed`].
    pub fn reclaim(&self, rules: &ReclaimRules<'_>) -> Result<bool> {
        let mut state = self.handle.core.reclamation.lock();
        let mut census = self.census(&mut state)?;
        trim_rows(&census)?;
        let (begun, before) = (Instant::now(), self.disk_usage());
        self.retire_buckets(&mut census, || begun.elapsed() < SLICE)?;
        let mut step = Step::new(self, &mut state, census, rules)?;
        let leveled = step.measure_leveled()?;
        self.publish_usage(&step.census, &leveled)?;
        step.deadline = Instant::now() + SLICE;
        let mut has_more = step.reclaim_buckets()?;
        step.deadline = Instant::now() + SLICE;
        has_more |= step.reclaim_leveled(leveled)?;
        step.deadline = Instant::now() + SLICE;
        has_more |= step.erase(rules)?;
        step.deadline = Instant::now() + SLICE;
        has_more = has_more || step.catch_up()?;
        // What was freed may make space for more, and changes the figures.
        Ok(has_more || self.disk_usage().reclaimed_bytes > before.reclaimed_bytes)
    }

    fn publish_usage(&self, census: &Census, leveled: &Leveled) -> Result<()> {
        let core = &self.handle.core;
        let buckets = self.plan(census, false, |weights| weights.live)?.buckets;
        let live: u64 = buckets.values().map(Bucket::live_bytes).sum();
        let stored: u64 = buckets.values().map(Bucket::disk_bytes).sum();
        let options_bytes = 2 * OPTIONS_BYTES * (buckets.len() as u64 + OTHER_FAMILIES);
        let largest = buckets.values().map(Bucket::copy_bytes).max();
        core.bucket_rows_bytes_max.store(largest.unwrap_or(0), Ordering::Relaxed);
        let mut usage = core.disk_usage.lock();
        usage.is_measured = true;
        usage.retained_bytes = live + leveled.bytes - leveled.dead_bytes;
        usage.compressible_bytes = buckets
            .values()
            .map(|bucket| bucket.compressible_bytes(core.sizes.small_sst_bytes()))
            .sum();
        usage.reclaimable_bytes = stored - live + leveled.dead_bytes;
        // The slack of the closed buckets, and half as much each for the active ones and for the leveled column families.
        usage.allowance_bytes =
            2 * core.sizes.slack_bytes() + self.journal_bytes_max() + options_bytes + FIXED_BYTES;
        Ok(())
    }
}

/// Deletes the rows outside buckets that are below log start offsets.
fn trim_rows(census: &Census) -> Result<()> {
    for log in &census.logs {
        live(log.trim_compacted())?;
        live(log.trim_append_times())?;
        live(log.prune_aborted())?;
    }
    Ok(())
}
