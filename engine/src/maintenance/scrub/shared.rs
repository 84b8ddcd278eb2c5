//! Damage in the column families that all logs share and RocksDB compacts: `meta`, `keys`, `compacted` and `default`.
//!
//! Such a file outlives the logs in it, and a compaction that reads a damaged block stops all writes. So the family is
//! rewritten while the block cache still has intact copies, or else no longer compacted.

use std::ops::RangeInclusive;

use rocksdb::{BottommostLevelCompaction, CompactOptions, DBRawIterator, ReadOptions};

use crate::encoding::keys;
use crate::error::{Error, Result};
use crate::ids::{Index, PartitionId};
use crate::log::logs::Engine;
use crate::store::db::{COMPACTED, KEYS, failed};

/// A larger family takes so long to rewrite that the cache may evict the intact blocks first.
const REWRITE_BYTES_MAX: u64 = 16 << 20;

fn read_to_end(mut rows: DBRawIterator<'_>) -> std::result::Result<(), rocksdb::Error> {
    rows.seek_to_first();
    while rows.valid() {
        rows.next();
    }
    rows.status()
}

impl Engine {
    /// Compacts a small family into new files if every block of it can be read, from the cache or the disk.
    pub(super) fn rewrite_from_cache(&self, name: &str) -> Result<()> {
        let db = self.handle.core.read()?;
        let Some(family) = db.raw().cf_handle(name) else { return Ok(()) };
        if db.property(&family, "rocksdb.live-sst-files-size") > REWRITE_BYTES_MAX {
            return Ok(());
        }
        // The compaction will read overwritten and deleted rows, so the trial must not seek past them.
        let set_skip = |rows| {
            let options = [("max_sequential_skip_in_iterations", rows)];
            db.raw().set_options_cf(&family, &options).map_err(failed("setting RocksDB options"))
        };
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        #[allow(deprecated, reason = "no other option reads the rows below a range deletion")]
        options.set_ignore_range_deletions(true);
        set_skip("1000000000")?;
        let trial = read_to_end(db.raw().raw_iterator_cf_opt(&family, options));
        set_skip("8")?;
        if trial.is_ok() {
            let mut options = CompactOptions::default();
            options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
            db.raw().compact_range_cf_opt(&family, None::<&[u8]>, None::<&[u8]>, &options);
            db.backlog.partial_flush();
        }
        Ok(())
    }

    /// Stops compactions of a family until the engine is opened again.
    pub(super) fn stop_compacting(&self, name: &str) -> Result<()> {
        let db = self.handle.core.read()?;
        let Some(family) = db.raw().cf_handle(name) else { return Ok(()) };
        if !db.uncompacted.lock().insert(name.to_owned()) {
            return Ok(());
        }
        let options = [("disable_auto_compactions", "true")];
        db.raw().set_options_cf(&family, &options).map_err(failed("setting RocksDB options"))
    }

    /// Marks those of the logs `ids` whose key index or compacted batches cannot be read within `damaged`.
    pub(super) fn mark_unreadable(
        &self,
        name: &str,
        ids: RangeInclusive<PartitionId>,
        damaged: &RangeInclusive<Vec<u8>>,
    ) -> Result<Vec<PartitionId>> {
        let mut marked = Vec::new();
        let logs = if [KEYS, COMPACTED].contains(&name) { self.open_logs()? } else { Vec::new() };
        for log in logs.iter().filter(|log| ids.contains(&log.id())) {
            let db = self.handle.core.read()?;
            let Some(family) = db.raw().cf_handle(name) else { break };
            let (start, end) = keys::all_areas(log.id());
            let start = start.max(damaged.start().clone());
            let end = end.min(keys::behind(damaged.end().clone()));
            if start >= end || !log.partition.state.lock().has_table() {
                continue;
            }
            let mut options = ReadOptions::default();
            options.fill_cache(false);
            options.set_iterate_range(start..end);
            let read = read_to_end(db.raw().raw_iterator_cf_opt(&family, options));
            match read.map_err(db.unreadable(log.id(), Index(0))) {
                Err(Error::Corrupt { .. }) => marked.push(log.id()),
                other => other?,
            }
        }
        Ok(marked)
    }
}
