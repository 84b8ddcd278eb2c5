//! How RocksDB and its column families are opened.
//!
//! Sources of the values: `engine/FORMAT.md`.

use rocksdb::{
    BlockBasedOptions, Cache, ChecksumType, ColumnFamilyDescriptor, DBRecoveryMode,
    WriteBufferManager,
};

use super::{BLOCK_BYTES, COMPACTED, KEYS};
use crate::encoding::keys::BucketId;
use crate::options::Options;
use crate::store::cores;
use crate::store::descriptors::Budget;
use crate::store::starts::Starts;

/// More level 0 files and memtables than there will ever be: no stall comes from their number.
const NEVER: i32 = 1 << 29;
/// A memtable of the key index: so small that the processor's own cache holds it, and few rows are passed to find the place of one.
const KEYS_MEMTABLE_BYTES: usize = 1 << 20;
/// Rows of `meta` in a memtable, at most.
const META_MEMTABLE_BYTES: usize = 32 << 20;
/// The size of a compaction below level 0, in memtables. They are small on a small disk, and so is the free space that it needs.
pub(super) const COMPACTION_MEMTABLES: u64 = 6;

/// RocksDB's defaults, with the features off that would break recovery if a later version turned them on.
fn pinned() -> std::result::Result<rocksdb::Options, rocksdb::Error> {
    // A WAL file that RocksDB creates ahead could be numbered among the journal's segments. The checks of a start expect a new
    // MANIFEST with all edits of the recovery. A read that writes a range tombstone changes rows outside the journal.
    rocksdb::Options::default().get_options_from_string(
        "async_wal_precreate=false;reuse_manifest_on_open=false;\
         optimize_manifest_for_recovery=false;min_tombstones_for_range_conversion=0",
    )
}

/// The layout of SST files that `store/sst.rs` parses. RocksDB's defaults change between versions.
fn pinned_table_options() -> BlockBasedOptions {
    let mut table = BlockBasedOptions::default();
    table.set_format_version(7);
    table.set_checksum_type(ChecksumType::XXH3);
    table.set_index_block_restart_interval(1);
    table
}

/// [`database_options`] for a node, whose `memtables` share one budget.
pub(super) fn node_options(
    direct_io: bool,
    options: &Options,
    budget: Budget,
    memtables: &WriteBufferManager,
) -> std::result::Result<rocksdb::Options, rocksdb::Error> {
    // A node writes no WAL, which RocksDB allows only without recycling. The journal has what is not flushed.
    let mut out = database_options(direct_io, options, budget)?
        .get_options_from_string("recycle_log_file_num=0;avoid_flush_during_shutdown=true")?;
    memtables.set_buffer_size(options.memtables_bytes_max);
    out.set_write_buffer_manager(memtables);
    Ok(out)
}

pub(super) fn database_options(
    direct_io: bool,
    options: &Options,
    budget: Budget,
) -> std::result::Result<rocksdb::Options, rocksdb::Error> {
    // Flush and compaction threads are set apart: the sum setting would give flushes one of four.
    // The rate of delayed writes is out of reach: only full memtables may hold the writer back.
    // SST files are written and read in pieces of 512 KiB. A sync waits for the piece in progress, but a flush gets only about one
    // piece through per sync, so with smaller ones it falls behind the journal.
    // No preallocation: each WAL file would take the space of a memtable, however little it holds.
    let mut out = pinned()?.get_options_from_string(format!(
        "max_background_flushes={};max_background_compactions=1;strict_bytes_per_sync=true;\
         delayed_write_rate=68719476736;allow_fallocate=false;\
         writable_file_max_buffer_size=524288;compaction_readahead_size=524288;\
         enforce_write_buffer_manager_during_recovery=true",
        // Each holds a descriptor, so there are more than two only where those are plentiful.
        cores::flush_threads_max().min(2 + budget.sst_files / 64),
    ))?;
    // RocksDB's repair writes SST files with these options.
    out.set_block_based_table_factory(&pinned_table_options());
    out.create_if_missing(true);
    out.create_missing_column_families(true);
    out.set_max_open_files(max_open_files(budget));
    // Each shard rounds its capacity up and evicts by itself.
    out.set_table_cache_num_shard_bits(if budget.sst_files < 1024 { 0 } else { 3 });
    out.set_max_file_opening_threads(2);
    out.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    out.set_track_and_verify_wals_in_manifest(true);
    // Makes a failed WAL write fatal. Otherwise RocksDB recovers from ENOSPC by flushing one column family at a time, and
    // refuses to open the store if the process exits in between. `Db::stage` flushes the buffer after every batch.
    out.set_manual_wal_flush(true);
    out.set_atomic_flush(false);
    out.set_paranoid_checks(true);
    out.set_avoid_unnecessary_blocking_io(true);
    // What a restart has to read again, at most; a family that is hardly written is flushed for it.
    let wal_bytes_max = options.memtables_bytes_max.saturating_mul(2);
    out.set_max_total_wal_size(wal_bytes_max as u64);
    // Gives the WAL of a repair the record format that the journal has, and that `log_file.rs` reads.
    out.set_recycle_log_file_num(1);
    out.set_bytes_per_sync(1 << 20);
    out.set_use_direct_io_for_flush_and_compaction(direct_io);
    // Reads use the page cache. The scrub and repair open the files themselves (`store/sst.rs`).
    out.set_use_direct_reads(false);
    // A start replays the manifest. RocksDB raises this bound to a multiple of the manifest's compacted size.
    out.set_max_manifest_file_size(256 << 10);
    // At the info level, RocksDB logs the bounds of manual compactions, which contain record keys.
    out.set_log_level(rocksdb::LogLevel::Warn);
    out.set_max_log_file_size(512 << 10);
    out.set_keep_log_file_num(2);
    #[cfg(feature = "failpoints")]
    if fail::eval("engine-flush-slowly", |_| ()).is_some() {
        out.set_ratelimiter(8 << 20, 10_000, 10);
    }
    Ok(out)
}

fn bucket_options(options: &Options) -> std::result::Result<rocksdb::Options, rocksdb::Error> {
    // The first key of every block lies in the index, so that a seek reads one block and not one of
    // each file. Insertion hints are kept per partition: runs of one partition insert in O(1). Most of the
    // cache is for index blocks, without which a read begins with one from each SST file of its bucket; few
    // shards, so that a block with a large batch in it drives out no index. Every row is a restart point, so that a repair
    // finds those behind a damaged one (`carve/blocks.rs`).
    let mut base = pinned()?;
    base.set_block_based_table_factory(&pinned_table_options());
    let mut out = base.get_options_from_string(format!(
        "memtable_insert_with_hint_prefix_extractor=rocksdb.FixedPrefix.4;compression_opts={{level=1}};\
         block_based_table_factory={{index_type=kBinarySearchWithFirstKey;\
         index_shortening=kNoShortening;block_size={BLOCK_BYTES};block_restart_interval=1;\
         filter_policy=bloomfilter:10:false;\
         whole_key_filtering=false;enable_index_compression=false;num_file_reads_for_auto_readahead=2;\
         initial_auto_readahead_size=262144;max_auto_readahead_size=1048576;cache_index_and_filter_blocks=true;\
         cache_index_and_filter_blocks_with_high_priority=true;\
         block_cache={{capacity={};num_shard_bits=2;high_pri_pool_ratio=0.8}}}}",
        options.block_cache_bytes
    ))?;
    out.set_disable_auto_compactions(true);
    out.set_level_zero_file_num_compaction_trigger(NEVER);
    out.set_level_zero_slowdown_writes_trigger(NEVER);
    out.set_level_zero_stop_writes_trigger(NEVER);
    out.set_num_levels(2);
    // `blocks.rs` switches it for data blocks.
    out.set_compression_type(rocksdb::DBCompressionType::None);
    out.set_write_buffer_size(options.memtable_bytes);
    out.set_max_write_buffer_number(NEVER);
    out.set_min_write_buffer_number_to_merge(1);
    out.set_prefix_extractor(rocksdb::SliceTransform::create_fixed_prefix(4));
    // No memtable filter: RocksDB allocates it for empty memtables too, and every closed bucket has one.
    Ok(out)
}

/// RocksDB's `max_open_files` for a budget: it subtracts ten for files that are not SST files.
pub(super) fn max_open_files(budget: Budget) -> i32 {
    i32::try_from(budget.sst_files + 10).unwrap_or(i32::MAX)
}

/// Options under which RocksDB merges a bucket's SST files until it has few enough. Only universal compaction bounds the
/// number of its inputs, and only if size amplification never triggers a full one.
pub(super) fn merging_options(
    bucket: &rocksdb::Options,
    budget: Budget,
) -> std::result::Result<rocksdb::Options, rocksdb::Error> {
    bucket.clone().get_options_from_string(format!(
        "compaction_style=kCompactionStyleUniversal;num_levels=1;disable_auto_compactions=false;\
         level0_file_num_compaction_trigger={};ttl=0;periodic_compaction_seconds=0;\
         compaction_options_universal={{size_ratio=100;max_merge_width={};\
         max_size_amplification_percent=4000000000}}",
        budget.bucket_ssts_max(),
        budget.readable_ssts_max(),
    ))
}

/// How each kind of column family is opened.
pub(super) struct Kinds {
    pub(super) bucket: rocksdb::Options,
    keys: rocksdb::Options,
    compacted: rocksdb::Options,
    meta: rocksdb::Options,
    pub(super) starts: Starts,
    pub(super) key_cache: Cache,
}

impl Kinds {
    pub(super) fn new(options: &Options) -> std::result::Result<Self, rocksdb::Error> {
        Self::with(options, Starts::default())
    }

    pub(super) fn with(
        options: &Options,
        starts: Starts,
    ) -> std::result::Result<Self, rocksdb::Error> {
        let bucket = bucket_options(options)?;
        let hinted = pinned()?.get_options_from_string(
            "memtable_insert_with_hint_prefix_extractor=rocksdb.FixedPrefix.8",
        )?;
        let shared = Cache::new_lru_cache(options.block_cache_bytes);
        let own = Cache::new_lru_cache(options.key_cache_bytes);
        let keys = keys_options(hinted, options, &own, &starts);
        let mut compacted = pinned()?;
        leveled(&mut compacted, options, &table(&shared, 32 << 10));
        // The cleaner stores batches as producers sent them, without compression at rest.
        compacted.set_compression_type(rocksdb::DBCompressionType::Lz4);
        let meta = meta_options(pinned()?, options, &shared);
        Ok(Self { bucket, keys, compacted, meta, starts, key_cache: own })
    }

    pub(super) fn suspend_compactions(&mut self) {
        for kind in [&mut self.keys, &mut self.compacted, &mut self.meta] {
            kind.set_disable_auto_compactions(true);
        }
    }

    /// For a database that is not written to concurrently. An overwritten row keeps its sequence number (`MemTable::Update`).
    pub(super) fn overwrite_metadata_in_place(&mut self) {
        self.meta.set_inplace_update_support(true);
    }

    /// How a column family is opened, by its name.
    pub(super) fn descriptor(&self, name: String) -> ColumnFamilyDescriptor {
        let kind = match name.as_str() {
            KEYS => &self.keys,
            COMPACTED => &self.compacted,
            _ if BucketId::from_family(&name).is_some() => &self.bucket,
            _ => &self.meta,
        };
        ColumnFamilyDescriptor::new(name, kind.clone())
    }
}

/// Rows of the key index come in any order and are looked up one by one: small blocks, so that a look-up reads little, and a cache
/// of their own, which nothing else can empty. A row goes into the memtable from where the last one went, as those of a batch come
/// in order; memtables are small, and as many as are one of another family are written to one SST file together.
///
/// There are no filters of prefixes: with them (RocksDB 11.8, an iterator with `prefix_same_as_start`) look-ups after a kill missed a
/// SST file that had thousands of rows of a key, most of them deleted, and cleaning left a superseded record behind.
fn keys_options(
    hinted: rocksdb::Options,
    options: &Options,
    cache: &Cache,
    starts: &Starts,
) -> rocksdb::Options {
    let mut out = hinted;
    leveled(&mut out, options, &table(cache, 4 << 10));
    let memtables = (options.memtable_bytes / KEYS_MEMTABLE_BYTES).max(1);
    out.set_write_buffer_size(KEYS_MEMTABLE_BYTES);
    out.set_min_write_buffer_number_to_merge(i32::try_from(memtables).unwrap_or(1));
    out.set_compression_type(rocksdb::DBCompressionType::Lz4);
    out.set_compaction_filter_factory(starts.clone());
    // So that rows below a log start go although nothing is written over them.
    out.set_periodic_compaction_seconds(7 * 86_400);
    out
}

/// Options for SST files with blocks of so many bytes.
fn table(cache: &Cache, block_bytes: usize) -> BlockBasedOptions {
    let mut table = pinned_table_options();
    table.set_block_size(block_bytes);
    table.set_cache_index_and_filter_blocks(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    table.set_block_cache(cache);
    table
}

/// A family that is compacted in levels; nothing of it ever holds a write back.
fn leveled(out: &mut rocksdb::Options, options: &Options, table: &BlockBasedOptions) {
    out.set_block_based_table_factory(table);
    out.set_level_compaction_dynamic_level_bytes(true);
    out.set_compression_type(rocksdb::DBCompressionType::None);
    out.set_write_buffer_size(options.memtable_bytes);
    let memtable_bytes = options.memtable_bytes as u64;
    out.set_target_file_size_base(memtable_bytes / 2);
    out.set_max_bytes_for_level_base(4 * memtable_bytes);
    out.set_max_compaction_bytes(COMPACTION_MEMTABLES * memtable_bytes);
    unstalled(out);
}

/// Takes every trigger of RocksDB's own write stalls out of reach.
fn unstalled(out: &mut rocksdb::Options) {
    out.set_max_write_buffer_number(NEVER);
    out.set_level_zero_slowdown_writes_trigger(NEVER);
    out.set_level_zero_stop_writes_trigger(NEVER);
    // 0 is none.
    out.set_soft_pending_compaction_bytes_limit(0);
    out.set_hard_pending_compaction_bytes_limit(0);
}

fn meta_options(mut out: rocksdb::Options, options: &Options, cache: &Cache) -> rocksdb::Options {
    let mut table = pinned_table_options();
    table.set_block_size(8 << 10);
    table.set_bloom_filter(10.0, false);
    table.set_block_cache(cache);
    out.set_block_based_table_factory(&table);
    out.set_num_levels(3);
    // A memtable with a few rows would otherwise take 1 MiB.
    out.set_arena_block_size(64 << 10);
    out.set_compression_type(rocksdb::DBCompressionType::None);
    out.set_write_buffer_size(META_MEMTABLE_BYTES.min(options.memtable_bytes));
    unstalled(&mut out);
    out.add_compact_on_deletion_collector_factory(1000, 500, 0.0);
    out
}
