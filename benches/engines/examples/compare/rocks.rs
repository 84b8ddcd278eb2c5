//! Plain RocksDB: one leveled column family whose keys are the log and the index, with as much memory as jangbu's default.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use rocksdb::{
    BlockBasedOptions, Cache, DB, DBCompressionType, Options, ReadOptions, WriteBatch, WriteOptions,
};

use super::{Entry, Subject};

pub fn open(dir: &Path, _: u64) -> Result<Box<dyn Subject>> {
    let (mut options, mut table) = (Options::default(), BlockBasedOptions::default());
    table.set_block_size(32 << 10);
    table.set_block_cache(&Cache::new_lru_cache(64 << 20));
    options.set_block_based_table_factory(&table);
    options.create_if_missing(true);
    options.set_compression_type(DBCompressionType::None);
    options.set_write_buffer_size(64 << 20);
    options.set_max_write_buffer_number(3);
    options.set_max_background_jobs(4);
    options.set_enable_pipelined_write(true);
    options.set_recycle_log_file_num(4);
    options.set_bytes_per_sync(1 << 20);
    options.set_use_direct_io_for_flush_and_compaction(true);
    Ok(Box::new(DB::open(&options, dir)?))
}

fn key(log: u64, index: u64) -> [u8; 16] {
    (u128::from(log) << 64 | u128::from(index)).to_be_bytes()
}

impl Subject for DB {
    fn write(&self, entries: Vec<Entry>) -> Result<()> {
        let (mut batch, mut options) = (WriteBatch::default(), WriteOptions::default());
        entries.iter().for_each(|entry| batch.put(key(entry.log, entry.index), &entry.value));
        options.set_sync(true);
        Ok(self.write_opt(batch, &options)?)
    }

    /// Also the compactions that are due.
    fn flush(&self) -> Result<()> {
        DB::flush(self)?;
        let is_set = |name| self.property_int_value(name).map(|value| value > Some(0));
        while is_set("rocksdb.compaction-pending")? || is_set("rocksdb.num-running-compactions")? {
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(())
    }

    fn scan(&self, log: u64, _: u64, each: &mut dyn FnMut(&[u8])) -> Result<()> {
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(key(log + 1, 0));
        let mut rows = self.raw_iterator_opt(options);
        rows.seek(key(log, 0));
        while let Some(value) = rows.value() {
            each(value);
            rows.next();
        }
        Ok(rows.status()?)
    }
}
