//! Merges small SST files with RocksDB's own compactions.
//!
//! Not here: the usual way to merge a bucket's SST files, which is relocation (`space.rs`). A compaction that meets a damaged
//! block stops all writes, whereas a relocation only leaves that bucket in place.

use std::collections::BTreeMap;
use std::path::Path;

use rocksdb::{
    BottommostLevelCompaction, ColumnFamilyDescriptor, CompactOptions, LiveFile,
    WaitForCompactOptions,
};

use super::DB;
use super::options::{COMPACTION_MEMTABLES, Kinds, database_options, merging_options};
use super::property::Property;
use super::{Db, failed};
use crate::encoding::keys::BucketId;
use crate::error::Result;
use crate::options::Options;
use crate::store::descriptors::Budget;
use crate::store::format;

/// Adjacent small SST files of a leveled family are merged once there are this many, ...
const RUN_MIN: usize = 8;
/// ... and at most this many at a time.
const RUN_MAX: usize = 32;

/// Merges the SST files of `buckets` in a closed store, a few at a time, until each bucket is readable within `budget`.
///
/// The store is opened for this alone, so that a compaction that fails does not affect the engine.
pub(super) fn wide_buckets(
    dir: &Path,
    options: &Options,
    budget: Budget,
    buckets: &[BucketId],
) -> std::result::Result<(), rocksdb::Error> {
    let (store, kinds) = (format::store(dir), Kinds::new(options)?);
    let database = database_options(false, options, budget)?;
    let merging = merging_options(&kinds.bucket, budget)?;
    let describe = |name: String| match BucketId::from_family(&name) {
        Some(id) if buckets.contains(&id) => ColumnFamilyDescriptor::new(name, merging.clone()),
        _ => kinds.descriptor(name),
    };
    let families = DB::list_cf(&database, &store)?.into_iter().map(describe);
    let db = DB::open_cf_descriptors(&database, &store, families)?;
    db.wait_for_compact(&WaitForCompactOptions::default())
}

impl Db {
    /// Merges one run of small SST files in each level of the leveled families. RocksDB moves an SST file that overlaps no other
    /// down the levels without rewriting it, so keys that only grow would leave one file for each flush.
    pub(crate) fn merge_small_ssts(&self, small_bytes: u64) -> Result<()> {
        let mut levels: BTreeMap<(String, i32), Vec<LiveFile>> = BTreeMap::new();
        for sst_file in self.inner.live_files().map_err(failed("listing SST files"))? {
            if sst_file.level > 0 {
                let level = (sst_file.column_family_name.clone(), sst_file.level);
                levels.entry(level).or_default().push(sst_file);
            }
        }
        for ((name, _), mut sst_files) in levels {
            sst_files.sort_by(|a, b| a.start_key.cmp(&b.start_key));
            let mut runs = sst_files.split(|sst_file| sst_file.size as u64 >= small_bytes);
            let Some(run) = runs.find(|run| run.len() >= RUN_MIN) else { continue };
            let (first, last) = (&run[0], &run[run.len().min(RUN_MAX) - 1]);
            self.compact(&name, first.start_key.as_deref(), last.end_key.as_deref());
        }
        Ok(())
    }

    /// Flushes a key range of a leveled family and rewrites all SST files that overlap it, unless the family is damaged.
    pub(crate) fn compact(&self, name: &str, start: Option<&[u8]>, end: Option<&[u8]>) {
        let is_damaged = self.uncompacted.lock().contains(name);
        let Some(family) = self.inner.handle(name).filter(|_| !is_damaged) else { return };
        let mut options = CompactOptions::default();
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        self.inner.compact_range_cf_opt(&family, start, end, &options);
    }

    /// Whether a compaction runs or is due.
    pub(crate) fn is_compacting(&self) -> bool {
        self.property(&self.node(), Property::RunningCompactions) > 0
            || self
                .others()
                .iter()
                .any(|family| self.property(family, Property::CompactionPending) > 0)
    }

    /// The most that the next compaction writes: level 0 with the level below it, which is larger while compactions lag.
    pub(crate) fn compaction_bytes_max(&self, memtable_bytes: u64) -> u64 {
        let bytes = |family| {
            let memtables = COMPACTION_MEMTABLES + self.property(family, Property::Level0Files);
            // RocksDB's estimate multiplies the excess of a level by the fan-out.
            let excess = self.property(family, Property::PendingCompactionBytes) / 10;
            self.property(family, Property::LiveSstBytes).min(memtables * memtable_bytes + excess)
        };
        self.others().iter().map(bytes).max().unwrap_or(0)
    }
}
