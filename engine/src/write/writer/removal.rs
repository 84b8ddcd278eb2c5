//! The writer's part of a truncation, a purge, a reset or a deletion: which rows go with a log's entries.

use std::collections::BTreeSet;

use rocksdb::WriteBatch;

use super::{Writer, delete_range};
use crate::encoding::compaction::row::KeyRows;
use crate::encoding::keys::{self, Tag};
use crate::encoding::rows::{self, PurgedRow, SparseRow, Truncated};
use crate::error::Result;
use crate::ids::{Index, Offset, PartitionId, Term};
use crate::state::command::{Home, SparseCut};
use crate::state::partition::Partition;

/// Up to this many keys are deleted one by one; a range deletion costs every later read a little.
const POINT_DELETES_MAX: u64 = 256;

impl Writer<'_> {
    /// Deletes the key index rows of truncated entries, and records where they were.
    pub(super) fn truncate_keys(
        &self,
        id: PartitionId,
        entered: &[KeyRows],
        truncated: Option<&Truncated>,
        batch: &mut WriteBatch,
    ) {
        if let Some(truncated) = truncated {
            batch.put_cf(self.meta(), keys::one(Tag::Truncated, id), rows::truncated(truncated));
        }
        for (key, _) in entered.iter().flat_map(|rows| rows.iter()) {
            batch.delete_cf(self.home(Home::Keys), key);
        }
    }

    pub(super) fn truncate(
        &mut self,
        partition: &Partition,
        from: Index,
        to_last: Index,
        batch: &mut WriteBatch,
    ) -> Result<()> {
        let end = Index(to_last.0.saturating_add(1));
        for (segment, from, end) in partition.parts(from, end) {
            let family = self.family(partition, segment.bucket, from)?;
            if end.0 - from.0 > POINT_DELETES_MAX {
                let range = (keys::data(partition.id, from), keys::data(partition.id, end));
                delete_range(batch, &family, &range.0, &range.1);
            } else {
                for index in from.0..end.0 {
                    batch.delete_cf(&family, keys::data(partition.id, Index(index)));
                }
            }
        }
        let mut segments = partition.segments.lock();
        let count = segments.len();
        while let Some(segment) = segments.pop_if(|segment| segment.first >= from) {
            batch.delete_cf(self.meta(), keys::directory(partition.id, segment.first));
        }
        // The bucket that is last now may have old copies of repaired entries, which a start would take for the end of the log.
        if let Some(last) = segments.last().filter(|_| segments.len() < count) {
            let family = self.family(partition, last.bucket, from)?;
            delete_range(
                batch,
                &family,
                &keys::data(partition.id, from),
                &keys::data_end(partition.id),
            );
        }
        Ok(())
    }

    /// Drops the segments and sparse rows behind a purge, but not those below `compacted_end`. The last segment stays unless `all` entries
    /// go: its bucket may get more of them.
    pub(super) fn purge(
        &self,
        partition: &Partition,
        row: &PurgedRow,
        all: bool,
        compacted_end: Offset,
        batch: &mut WriteBatch,
    ) {
        self.put_purged(partition.id, row, batch);
        let (start, end) = (
            keys::sparse(partition.id, compacted_end),
            keys::sparse(partition.id, row.next_offset),
        );
        delete_range(batch, self.meta(), &start, &end);
        let mut segments = partition.segments.lock();
        let begun = segments
            .partition_point(|segment| segment.first.0 <= row.purged.index.0.saturating_add(1));
        let dropped = if all { segments.len() } else { begun.saturating_sub(1) };
        for segment in segments.drain(..dropped) {
            batch.delete_cf(self.meta(), keys::directory(partition.id, segment.first));
        }
    }

    pub(super) fn put_purged(&self, id: PartitionId, row: &PurgedRow, batch: &mut WriteBatch) {
        batch.put_cf(self.meta(), keys::one(Tag::Purged, id), rows::purged(row));
    }

    pub(super) fn put_log_start(
        &self,
        id: PartitionId,
        start: Option<Offset>,
        batch: &mut WriteBatch,
    ) {
        if let Some(start) = start {
            batch.put_cf(self.meta(), keys::one(Tag::LogStart, id), rows::offset(start));
        }
    }

    pub(super) fn delete_epochs(&self, id: PartitionId, epochs: &[Term], batch: &mut WriteBatch) {
        for term in epochs {
            batch.delete_cf(self.meta(), keys::epoch(id, *term));
        }
    }

    /// Takes rows of the sparse index away, and puts the one behind the compacted part back.
    pub(super) fn cut_sparse(
        &self,
        id: PartitionId,
        cut: &SparseCut,
        behind_compacted: Option<&SparseRow>,
        batch: &mut WriteBatch,
    ) {
        match cut {
            SparseCut::Points(offsets) => {
                for offset in offsets {
                    batch.delete_cf(self.meta(), keys::sparse(id, *offset));
                }
            }
            SparseCut::From(offset) => {
                let (start, end) = (keys::sparse(id, *offset), keys::sparse(id, Offset(i64::MAX)));
                delete_range(batch, self.meta(), &start, &end);
            }
        }
        if let Some(row) = behind_compacted {
            batch.put_cf(self.meta(), keys::sparse(id, row.offset), rows::sparse(row));
        }
    }

    /// Removes all entries, directory rows, sparse rows and append times. What was purged goes too where the next entries may be put:
    /// their indexes may be lower, and an entry behind them would be taken for theirs.
    pub(super) fn clear(&mut self, partition: &Partition, batch: &mut WriteBatch) -> Result<()> {
        let segments = std::mem::take(&mut *partition.segments.lock());
        let mut buckets: BTreeSet<_> = self.core.buckets.lock().active().collect();
        for segment in &segments {
            buckets.insert(segment.bucket);
            batch.delete_cf(self.meta(), keys::directory(partition.id, segment.first));
        }
        let start = keys::data(partition.id, Index(0));
        let end = keys::data_end(partition.id);
        for bucket in buckets {
            let family = self.family(partition, bucket, Index(0))?;
            delete_range(batch, &family, &start, &end);
        }
        batch.delete_cf(self.meta(), keys::one(Tag::Savings, partition.id));
        for tag in [Tag::Sparse, Tag::AppendTime] {
            let (start, end) = keys::all(tag, partition.id);
            delete_range(batch, self.meta(), &start, &end);
        }
        Ok(())
    }

    pub(super) fn delete(&mut self, partition: &Partition, batch: &mut WriteBatch) -> Result<()> {
        self.clear(partition, batch)?;
        // The directory too: rows that did not decode are in no list.
        for tag in [Tag::Epoch, Tag::Directory] {
            let (start, end) = keys::all(tag, partition.id);
            delete_range(batch, self.meta(), &start, &end);
        }
        let aborted = partition.state.lock().truncate_aborted(partition.id, Offset(0));
        self.change_rows(aborted.as_slice(), batch);
        if partition.state.lock().has_compaction_state() {
            let (start, end) = keys::all_areas(partition.id);
            delete_range(batch, self.home(Home::Keys), &start, &end);
            delete_range(batch, self.home(Home::Compacted), &start, &end);
        }
        for tag in [
            Tag::Partition,
            Tag::Vote,
            Tag::Committed,
            Tag::Checkpoint,
            Tag::Purged,
            Tag::LogStart,
            Tag::Compaction,
            Tag::Truncated,
            Tag::End,
            Tag::Faults,
        ] {
            batch.delete_cf(self.meta(), keys::one(tag, partition.id));
        }
        Ok(())
    }
}
