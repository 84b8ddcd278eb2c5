//! Switches the block compression of buckets, and measures its effect.
//!
//! Every block states its own codec, so the setting matters only to the next flush. It is off after opening.

use std::collections::HashSet;
use std::ops::Range;

use rocksdb::{ReadOptions, ReadTier};

use super::property::Property;
use super::{Db, failed};
use crate::encoding::keys::{self, BucketId};
use crate::encoding::record::{self, Body};
use crate::encoding::usage::UsageRow;
use crate::error::Result;
use crate::ids::{Index, PartitionId};
use crate::options::RetentionClass;
use crate::store::compression::BlockSaving;

/// The entries that [`Db::inline_share`] reads.
const SAMPLED_ENTRIES: u64 = 8;

/// Where flushes compress blocks.
#[derive(Debug, Default)]
pub(super) struct Compressing {
    pub(super) buckets: HashSet<BucketId>,
    /// New buckets of these classes do from the start.
    classes: HashSet<RetentionClass>,
}

impl Db {
    /// Sets whether flushes compress blocks in the `open` and the future buckets of a class. A change rewrites the OPTIONS file.
    pub(crate) fn compress_blocks(&self, class: RetentionClass, open: &[BucketId], is_on: bool) {
        match is_on {
            true => self.compressing.lock().classes.insert(class),
            false => self.compressing.lock().classes.remove(&class),
        };
        open.iter().filter(|id| id.class == class).for_each(|id| self.set_codec(*id, is_on));
    }

    /// The options for a bucket that is about to be created.
    pub(super) fn new_bucket_options(&self, id: BucketId) -> rocksdb::Options {
        let (mut options, mut compressing) = (self.bucket_options.clone(), self.compressing.lock());
        if compressing.classes.contains(&id.class) {
            compressing.buckets.insert(id);
            options.set_compression_type(rocksdb::DBCompressionType::Zstd);
        }
        options
    }

    fn set_codec(&self, id: BucketId, is_on: bool) {
        let Some(family) = self.bucket(id) else { return };
        let (is_change, codec) = match is_on {
            true => (self.compressing.lock().buckets.insert(id), "kZSTD"),
            false => (self.compressing.lock().buckets.remove(&id), "kNoCompression"),
        };
        // RocksDB applies the option even if it cannot write the file.
        if is_change
            && let Err(error) = self.inner.set_options_cf(&family, &[("compression", codec)])
        {
            tracing::debug!(bucket = id.family(), %error, "failed to set RocksDB options");
        }
    }

    /// `None` unless the rows of a bucket take noticeably less than their size.
    pub(crate) fn block_saving(&self, id: BucketId, usage: &UsageRow) -> Option<BlockSaving> {
        if usage.saving_bytes == 0 {
            return None;
        }
        // In this order, so that a flush in between is counted twice rather than missed.
        let unflushed = self.unflushed_bytes(id);
        let file_bytes = self.property(&self.bucket(id)?, Property::TotalSstBytes);
        let (bytes, row_bytes) =
            (usage.row_bytes.saturating_sub(file_bytes + unflushed), usage.row_bytes);
        (bytes > row_bytes / 16).then_some(BlockSaving { bytes, row_bytes, file_bytes })
    }

    /// The size of a bucket's memtables.
    pub(crate) fn unflushed_bytes(&self, id: BucketId) -> u64 {
        self.bucket(id).map_or(0, |family| self.property(&family, Property::MemtableBytes))
    }

    /// Flushes a bucket's memtables, and waits for that.
    pub(crate) fn finish_flush(&self, id: BucketId) -> Result<()> {
        let Some(family) = self.bucket(id).filter(|family| self.is_unflushed(family)) else {
            return Ok(());
        };
        self.inner.flush_cf(&family).map_err(failed("flushing a bucket"))
    }

    /// What entries of a log take in a bucket's SST files, give or take a block in each. Reads the files' indexes.
    pub(crate) fn flushed_bytes(
        &self,
        bucket: BucketId,
        id: PartitionId,
        range: &Range<Index>,
    ) -> u64 {
        let (start, end) = (keys::data(id, range.start), keys::data(id, range.end));
        self.bucket(bucket).filter(|_| start < end).map_or(0, |family| {
            self.inner.get_approximate_sizes_cf(&family, &[rocksdb::Range::new(&start, &end)])[0]
        })
    }

    /// The part of a log's batches in `range` that is stored in rows instead of the payload file, by a sample: `(inline, all)` bytes.
    pub(crate) fn inline_share(
        &self,
        bucket: BucketId,
        id: PartitionId,
        range: &Range<Index>,
    ) -> (u64, u64) {
        let (Some(family), Ok(_sst_files)) = (self.bucket(bucket), self.reserve_ssts(bucket))
        else {
            return (0, 1);
        };
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(keys::data(id, range.end));
        let mut rows = self.inner.raw_iterator_cf_opt(&family, options);
        let step = range.end.0.saturating_sub(range.start.0).div_ceil(SAMPLED_ENTRIES).max(1);
        let (mut inline, mut external) = (0, 0);
        let indexes = (0..SAMPLED_ENTRIES).map(|n| range.start.0 + n * step + step / 2);
        for index in indexes.map(Index).take_while(|index| *index < range.end) {
            rows.seek(keys::data(id, index));
            match rows.value().filter(|value| record::is_batch(value)).map(record::body) {
                Some(Body::Inline(batch)) => inline += batch.len() as u64,
                Some(Body::External(pointer)) => external += pointer.bytes as u64,
                None => {}
            }
        }
        (inline, (inline + external).max(1))
    }

    /// The first entry of `range` in a bucket's memtables.
    pub(crate) fn first_unflushed(
        &self,
        bucket: BucketId,
        id: PartitionId,
        range: &Range<Index>,
    ) -> Option<Index> {
        let (family, mut options) = (self.bucket(bucket)?, ReadOptions::default());
        options.set_read_tier(ReadTier::Memtable);
        options.set_total_order_seek(true);
        options.set_iterate_upper_bound(keys::data(id, range.end));
        let mut rows = self.inner.raw_iterator_cf_opt(&family, options);
        rows.seek(keys::data(id, range.start));
        keys::data_index(id, rows.key()?)
    }
}
