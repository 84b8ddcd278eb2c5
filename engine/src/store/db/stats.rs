//! Collects [`StoreStats`] from RocksDB and the file system.

use crate::encoding::keys::BucketId;
use crate::error::Result;
use crate::metrics::stats::{LevelStats, StoreStats};
use crate::store::db::property::Property;
use crate::store::db::{Db, failed};

/// Asks RocksDB what it holds.
pub(crate) fn store(db: &Db, buckets: &[BucketId]) -> Result<StoreStats> {
    let mut stats = StoreStats { levels: levels(db)?, ..StoreStats::default() };
    let buckets: Vec<_> = buckets.iter().filter_map(|id| db.bucket(*id)).collect();
    let others = db.others();
    for family in buckets.iter().chain(&others) {
        stats.immutable_memtables += db.property(family, Property::ImmutableMemtables);
    }
    // All buckets share one block cache, key indexes have one, and everything else has one.
    for family in buckets.first().into_iter().chain([&db.keys(), &db.meta()]) {
        stats.block_cache_bytes += db.property(family, Property::BlockCacheBytes);
    }
    stats.memtable_bytes = db.memtables_bytes() as u64;
    stats.background_errors = db.background_errors();
    stats.delayed_write_rate = db.property(&db.node(), Property::DelayedWriteRate);
    stats.writes_stopped = db.property(&db.node(), Property::WritesStopped) != 0;
    stats.wal_bytes = db.journal().bytes();
    Ok(stats)
}

fn levels(db: &Db) -> Result<Vec<LevelStats>> {
    let empty = |family| LevelStats { family, ..LevelStats::default() };
    let mut levels = ["buckets", "meta", "keys", "compacted"].map(empty).to_vec();
    for file in db.raw().live_files().map_err(failed("listing SST files"))? {
        let bucket = BucketId::from_family(&file.column_family_name).is_some();
        let family = match file.column_family_name.as_str() {
            "keys" => "keys",
            "compacted" => "compacted",
            _ if bucket => "buckets",
            _ => "meta",
        };
        let level = u32::try_from(file.level).unwrap_or(0);
        let at = levels.iter().position(|l| l.family == family && l.level == level);
        let at = at.unwrap_or_else(|| {
            levels.push(LevelStats { level, ..empty(family) });
            levels.len() - 1
        });
        levels[at].files += 1;
        levels[at].bytes += file.size as u64;
    }
    Ok(levels)
}
