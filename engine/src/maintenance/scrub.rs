//! Verification of a running engine, in steps that the caller paces.
//!
//! `files.rs` checks what is on the disk against RocksDB's block checksums. This file checks logs, and with them the
//! payload files: that no entry is missing, that each batch matches its own CRC, and what a range sums to, for comparison with other replicas.
//!
//! Invariant: no data block enters the block cache, and the tail cache serves only entries that are not written yet.
//!
//! Not here: pacing (`rules/scrub.rs`), comparing (`server/broker/src/tasks/scrub.rs`), checking a stopped store (`inspect.rs`).

pub(crate) mod files;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::encoding::batch::{HEADER_BYTES, Header, Invalid};
use crate::encoding::entry::{Entry, EntryKind, PayloadPart};
use crate::encoding::keys::BucketId;
use crate::encoding::rows::BucketState;
use crate::error::Result;
use crate::ids::{Index, Offset, PartitionId};
use crate::log::compaction::compacted_part::Batches;
use crate::log::logs::Engine;
use crate::log::read::{READ_AT_ONCE_MAX, Walk, Want};
use crate::log::{Budget, PartitionLog};
pub(crate) use crate::store::sst;

/// One checksum covers at most this many entries, ...
const CHECKSUM_ENTRIES_MAX: u64 = 4096;
/// ... and this many bytes, or one entry. Replicas must agree on both bounds.
const CHECKSUM_BYTES_MAX: usize = 1 << 20;

/// The checksum of a range of entries; equal on replicas that hold the same entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Checksum {
    /// The index after the last entry covered.
    pub end: Index,
    /// CRC-32C of the entries.
    pub crc: u32,
    /// Payload bytes read.
    pub bytes: u64,
}

fn verify_batch(batch: &[u8]) -> std::result::Result<(), Invalid> {
    Header::parse_stored(batch)?.verify_crc(batch)
}

fn add_entry(crc: u32, entry: &Entry) -> u32 {
    let (kind, payload): (u64, &[u8]) = match entry.kind {
        // The header holds the CRC of the records.
        EntryKind::Batch => (1, entry.payload.get(..HEADER_BYTES).unwrap_or_default()),
        EntryKind::Blank => (2, &[]),
        // Each replica encodes a membership itself.
        EntryKind::Membership => (3, &[]),
        EntryKind::Command => (4, &entry.payload),
    };
    let fields = [kind, entry.term.0, entry.base_offset.0.cast_unsigned()].map(u64::to_be_bytes);
    crc32c::crc32c_append(crc32c::crc32c_append(crc, fields.as_flattened()), payload)
}

impl Engine {
    /// The sequence numbers of the buckets, ascending. Verifying logs bucket by bucket loads each SST index once.
    #[must_use]
    pub fn bucket_numbers(&self) -> Vec<u64> {
        self.handle.core.buckets.lock().ids().iter().map(|id| id.seq).collect()
    }

    /// The log of `id` if it exists and was created for the replica with this number.
    ///
    /// # Errors
    /// As [`Engine::log`].
    pub fn existing_log(&self, id: PartitionId, replica: u32) -> Result<Option<PartitionLog>> {
        let _opening = self.handle.opening.lock();
        let partition = self
            .handle
            .existing(id)?
            .filter(|found| found.replica.load(Ordering::Relaxed) == replica);
        Ok(partition.map(|partition| PartitionLog::new(Arc::clone(&self.handle), partition)))
    }

    /// Closes the active buckets that are `chosen`, so that nothing new is stored among damaged blocks.
    pub(crate) fn close_buckets(&self, chosen: impl Fn(BucketId) -> bool) -> Result<()> {
        let active: Vec<_> = self.handle.core.buckets.lock().active().collect();
        let mut closing = active.into_iter().filter(|id| chosen(*id));
        closing.try_for_each(|id| self.change_bucket(id, Some(BucketState::Closed)))
    }
}

impl PartitionLog {
    /// The first run of entries at or after `from` that the bucket with this sequence number holds.
    #[must_use]
    pub fn entries_in_bucket(&self, bucket: u64, from: Index) -> Option<Range<Index>> {
        let state = self.partition.live().ok()?;
        let (from, next) = (from.max(state.first), state.next_index());
        drop(state);
        let segments = self.partition.segments.lock();
        let held = segments.iter().enumerate().filter(|(_, segment)| segment.bucket.seq == bucket);
        held.map(|(at, segment)| {
            let end = segments.get(at + 1).map_or(next, |after| after.first.min(next));
            segment.first.max(from)..end
        })
        .find(|run| !run.is_empty())
    }

    /// The first run of entries in `start..end` without a known fault. It is empty if there is none.
    #[must_use]
    pub fn readable(&self, mut start: Index, end: Index) -> (Index, Index) {
        for fault in self.faults().entries {
            if fault.entries.start > start {
                return (start, end.min(fault.entries.start));
            }
            start = start.max(fault.entries.end);
        }
        (start, end)
    }

    /// Verifies entries from `start` on, below `end` and about 1 MiB at most, and returns their checksum; `None` if the log
    /// does not hold `start`. Blocks.
    ///
    /// # Errors
    /// [`crate::Error::Corrupt`], which records a fault; [`crate::Error::Storage`], [`crate::Error::Deleted`].
    pub fn checksum(&self, start: Index, end: Index) -> Result<Option<Checksum>> {
        self.check_open()?;
        let end = end.min(Index(start.0.saturating_add(CHECKSUM_ENTRIES_MAX)));
        let corrupt_reads = self.handle.core.corrupt_reads.count();
        let entries = loop {
            let generation = self.partition.live()?.generation;
            let walk = Walk { uses_caches: false, ..self.walk(generation, READ_AT_ONCE_MAX) };
            let mut budget = Budget::new(CHECKSUM_BYTES_MAX);
            if let Some(read) =
                walk.run(start, end, |head| budget.wants(head, PayloadPart::Full))?
            {
                break read;
            }
        };
        if entries.first().is_none_or(|first| first.index != start) {
            return Ok(None);
        }
        let mut sum = Checksum { end: start, crc: 0, bytes: 0 };
        for entry in &entries {
            if entry.kind == EntryKind::Batch {
                let corrupt = |why| self.corrupt_entry(entry.index, format!("batch ({why})"));
                verify_batch(&entry.payload).map_err(corrupt)?;
            }
            sum.end = Index(entry.index.0 + 1);
            sum.crc = add_entry(sum.crc, entry);
            sum.bytes += entry.payload.len() as u64;
        }
        if self.handle.core.corrupt_reads.count() != corrupt_reads {
            // A read returns what lies before the damage; the next one begins at it and fails.
            let generation = self.partition.live()?.generation;
            let walk = Walk { uses_caches: false, ..self.walk(generation, 0) };
            walk.run(sum.end, end, |_| Want::Last(PayloadPart::Full))?;
        }
        Ok(Some(sum))
    }

    /// Verifies about 1 MiB of compacted batches from `from` on. Returns the bytes read, and where to continue unless that
    /// was all. Blocks.
    ///
    /// # Errors
    /// As [`PartitionLog::checksum`].
    pub fn verify_compacted(&self, from: Offset) -> Result<(u64, Option<Offset>)> {
        let state = self.partition.live()?;
        let (area, from, end) =
            (state.area(self.id()), from.max(state.log_start), state.compaction.compacted_end);
        drop(state);
        if from >= end {
            return Ok((0, None));
        }
        let db = self.handle.core.read()?;
        let _place = self.handle.core.read_gate.enter(READ_AT_ONCE_MAX);
        let mut batches = Batches::uncached(&db, area, from);
        let mut bytes = 0;
        while let Some((head, batch)) = batches.current()? {
            verify_batch(batch).map_err(|why| {
                let what = format!("compacted batch at offset {} ({why})", head.base_offset);
                self.mark_damaged(Index(0), what)
            })?;
            bytes += batch.len();
            if bytes >= CHECKSUM_BYTES_MAX {
                return Ok((bytes as u64, Some(head.next_offset())));
            }
            batches.next();
        }
        Ok((bytes as u64, None))
    }

    /// Records a fault at `index` if the stored entry fails its CRC, and otherwise marks the log.
    fn corrupt_entry(&self, index: Index, what: String) -> crate::error::Error {
        loop {
            let generation = self.partition.state.lock().generation;
            match self.walk(generation, 0).locate(index) {
                Ok(true) => return self.partition.corrupt(index, what),
                Ok(false) if self.partition.state.lock().generation != generation => {}
                Ok(false) => return self.mark_damaged(index, what),
                Err(error) => return error,
            }
        }
    }

    /// Lists the log in [`Engine::damaged`] until it is deleted or the engine is closed, and returns the error that
    /// describes the damage. `what` completes "corrupt ...".
    pub fn mark_damaged(&self, index: Index, what: String) -> crate::error::Error {
        let error = self.partition.corrupt(index, what);
        if self.partition.live().is_ok() {
            self.handle.core.corrupt_reads.note(&error);
        }
        error
    }
}
