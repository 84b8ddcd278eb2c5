//! Copying what is alive in an old bucket to the active one of its log, so that the old one can be dropped.
//!
//! Entries keep their keys. A piece is read here, checked, and handed to the writer, which puts it into the
//! active bucket and moves the directory row in one batch: a reader finds each entry in one of the two.
//!
//! Invariants:
//! - What was truncated is not brought back: the writer takes a piece only while its segment is as it was
//!   when the piece was read, and the log's generation is the same.
//! - Bytes that fail their checksum are not copied; their bucket stays.
//!
//! Not here: which buckets (`space.rs`), the writer's part (`writer/relocate.rs`).

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::encoding::at_rest;
use crate::encoding::entry::EntryKind;
use crate::encoding::keys::{self, BucketId};
use crate::encoding::record::{self, Body};
use crate::encoding::rows::{BucketState, Segment};
use crate::error::{Error, Result};
use crate::ids::Index;
use crate::log::PartitionLog;
use crate::log::logs::{Engine, live};
use crate::state::Change;
use crate::state::command::{Op, Piece, StoredRecord};

/// Bytes copied in one batch.
const PIECE_BYTES: usize = 1 << 20;
/// What a piece counts against the caller's bound at least, for its read of the disk.
const PIECE_COST_MIN: u64 = 16 << 10;

impl Engine {
    /// Copies entries out of buckets that hold little or are fragmented, at most about `bytes_max`; returns how many bytes.
    /// A bucket without any entry left goes with [`Engine::drop_dead_buckets`].
    ///
    /// # Errors
    /// [`Error::Storage`], [`Error::Closed`].
    pub fn relocate(&self, bytes_max: u64, pressed: bool) -> Result<u64> {
        let usage = self.usage(pressed)?;
        let is_source = |id: &BucketId| {
            let closed = usage.buckets.get(id).map(|held| held.row.state);
            closed == Some(BucketState::Closed) && usage.is_freeable(*id)
        };
        let mut sources: BTreeMap<BucketId, Vec<&PartitionLog>> = BTreeMap::new();
        for (log, segments) in &usage.logs {
            for id in segments.iter().map(|held| held.segment.bucket).filter(is_source) {
                let logs = sources.entry(id).or_default();
                if logs.last().is_none_or(|last| last.id() != log.id()) {
                    logs.push(log);
                }
            }
        }
        let (mut copied, mut left) = (0, bytes_max);
        for (source, mut logs) in sources {
            while !logs.is_empty() && left > 0 {
                copied += self.relocate_round(source, &mut logs, &mut left)?;
            }
        }
        Ok(copied)
    }

    /// Copies one piece of each log, durable on return, and removes the logs that have nothing left in `source`. Small pieces
    /// share a sync. Returns the bytes copied and subtracts their cost from `left`.
    fn relocate_round(
        &self,
        source: BucketId,
        logs: &mut Vec<&PartitionLog>,
        left: &mut u64,
    ) -> Result<u64> {
        let (mut copied, mut synced) = (0, 0);
        for log in std::mem::take(logs) {
            if *left == 0 {
                break;
            }
            let Some(bytes) = live(log.relocate_piece(source))?.flatten() else { continue };
            logs.push(log);
            *left = left.saturating_sub(bytes.max(PIECE_COST_MIN));
            copied += bytes;
            if copied - synced >= PIECE_BYTES as u64 {
                self.through_writer(Op::Barrier, 0)?;
                synced = copied;
            }
        }
        if copied > synced {
            self.through_writer(Op::Barrier, 0)?;
        }
        Ok(copied)
    }
}

impl PartitionLog {
    /// Queues the first piece of what the log has in `source` for the writer; `None` when it has nothing there. The next
    /// call must wait until the piece is written.
    fn relocate_piece(&self, source: BucketId) -> Result<Option<u64>> {
        let state = self.partition.live()?;
        let (generation, first, next) = (state.generation, state.first, state.next_index());
        let purged_position = state.purged_position();
        drop(state);
        let parts = self.partition.parts(first, next);
        let part = parts.into_iter().find(|(segment, _, _)| segment.bucket == source);
        let Some((segment, from, to)) = part else { return Ok(None) };
        let position = if from == segment.first { segment.position } else { purged_position };
        let piece = self.read_piece(&segment, from..to, position)?;
        let bytes: usize = piece.records.iter().map(|record| record.value.len()).sum();
        self.handle.core.submit(&self.partition, bytes, None, |state| {
            if state.generation != generation {
                return Ok(None);
            }
            let seq = state.next_seq();
            Ok(Some(Change { op: Op::Relocate(piece), seq, cached: 0, freed: 0 }))
        })?;
        Ok(Some(u64::try_from(bytes).unwrap_or(u64::MAX)))
    }

    fn read_piece(
        &self,
        segment: &Segment,
        range: std::ops::Range<Index>,
        mut position: u64,
    ) -> Result<Piece> {
        let id = self.id();
        let db = self.handle.core.read()?;
        let generation = self.partition.live()?.generation;
        let _tables = db.reserve_tables(segment.bucket)?;
        let mut iterator = self.walk(generation, PIECE_BYTES).iterator(&db, segment, &range)?;
        let (mut records, mut bytes, mut rest) = (Vec::new(), 0, None);
        for index in range.start.0..range.end.0 {
            let index = Index(index);
            let missing =
                || Error::Corrupt { partition: id, index, what: "entry (missing)".into() };
            iterator.status().map_err(db.unreadable(id, index))?;
            // Not marked as damage: the last entries may still be in the write queue.
            let (key, value) = iterator.item().ok_or_else(missing)?;
            if keys::data_index(id, key) != Some(index) {
                return Err(missing());
            }
            let corrupt = |what: &'static str| self.mark_damaged(index, what.to_owned());
            let head = record::decode(id, index, value).map_err(corrupt)?;
            if bytes >= PIECE_BYTES {
                let (first, first_offset) = (index, head.base_offset);
                rest = Some(Segment { first, bucket: segment.bucket, first_offset, position });
                break;
            }
            let at = position;
            let value = match record::body(value) {
                Body::Inline(payload) => {
                    if head.kind == EntryKind::Batch {
                        at_rest::verify(payload).map_err(|_| corrupt("batch"))?;
                    }
                    Bytes::copy_from_slice(value)
                }
                Body::External(pointer) => {
                    let read = db.payloads.reader(segment.bucket).and_then(|f| f.batch(&pointer));
                    let unreadable = |e| db.payloads.unreadable((id, index), segment.bucket, &e);
                    record::inline(id, &head, &read.map_err(|error| db.noted(unreadable(error)))?)
                }
            };
            if head.kind == EntryKind::Batch {
                position += head.payload_bytes as u64;
            }
            bytes += value.len();
            let base_offset = head.base_offset;
            let rows = crate::encoding::table::row::KeyRows::default();
            records.push(StoredRecord { index, base_offset, position: at, value, rows });
            iterator.next();
        }
        Ok(Piece { source: segment.bucket, records, rest })
    }
}
