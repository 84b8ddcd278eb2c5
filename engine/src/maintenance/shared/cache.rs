//! Rewrites a column family with a damaged file if RocksDB can still read all of it, from its block cache or an open descriptor.

use rocksdb::{BottommostLevelCompaction, CompactOptions, DBRawIterator, ReadOptions};

use crate::error::Result;
use crate::log::logs::Engine;
use crate::store::db::failed;
use crate::store::db::property::Property;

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
        if db.property(&family, Property::LiveSstBytes) > REWRITE_BYTES_MAX {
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
        }
        Ok(())
    }
}
