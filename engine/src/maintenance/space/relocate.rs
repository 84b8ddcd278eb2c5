//! Copying what is alive in an old bucket to a bucket for relocated entries, so that the old one can be dropped.
//!
//! Entries keep their keys. A piece is read here, checked, and handed to the writer, which puts it into the
//! active bucket and moves the directory row in one batch: a reader finds each entry in one of the two.
//!
//! Invariants:
//! - What was truncated is not brought back: the writer takes a piece only while its segment is as it was
//!   when the piece was read, and the log's generation is the same.
//! - Bytes that fail their checksum are not copied; their bucket stays.
//!
//! Not here: which buckets (`plan.rs`), the writer's part (`writer/relocate.rs`).

use std::time::Duration;

use bytes::Bytes;

use super::step::{Outcome, Step};
use super::sweep::Run;
use crate::encoding::at_rest;
use crate::encoding::entry::EntryKind;
use crate::encoding::keys::{self, BucketId};
use crate::encoding::record::{self, Body};
use crate::encoding::rows::Segment;
use crate::error::{Error, Result};
use crate::ids::Index;
use crate::log::PartitionLog;
use crate::state::Change;
use crate::state::command::{Op, Piece, StoredRecord};
use crate::store::payload::holes::Precision;

/// Bytes copied in one batch.
const PIECE_BYTES: usize = 1 << 20;
/// What a piece counts against the caller's bound at least, for its read of the disk.
const PIECE_COST_MIN: u64 = 16 << 10;

/// How often relocation checks whether its target bucket has been created.
const SPARE_POLL: Duration = Duration::from_millis(2);

impl Step<'_> {
    /// Relocates all entries of a closed bucket, durable on return.
    pub(super) fn empty(&mut self, id: BucketId) -> Result<Outcome> {
        let Some(bucket) = self.plan.buckets.get(&id) else { return Ok(Outcome::Done) };
        if bucket.copy_bytes() > (self.room)() {
            return Ok(Outcome::Blocked);
        }
        self.state.emptying.insert(id);
        let (mut logs, copied_before) = (self.census.logs.clone(), self.copied_bytes);
        loop {
            // A piece changes its log's segments, so a round takes one from each log.
            let mut runs = self.runs(&logs, id)?;
            runs.dedup_by_key(|run| run.log.id());
            if runs.is_empty() {
                self.state.emptying.remove(&id);
                self.plan.buckets.remove(&id);
                self.emptied.push(id);
                return Ok(Outcome::Done);
            }
            match self.relocate_round(&runs, copied_before)? {
                Outcome::Done => logs = runs.into_iter().map(|run| run.log).collect(),
                Outcome::Blocked if self.copied_bytes > copied_before => {
                    self.recount()?;
                    self.work_on(id, |step| step.sweep(id, Precision::Blocks))?;
                    return Ok(Outcome::Unfinished);
                }
                outcome => return Ok(outcome),
            }
        }
    }

    /// Copies the first piece of each run. Small pieces share a sync.
    fn relocate_round(&mut self, runs: &[Run], copied_before: u64) -> Result<Outcome> {
        let (core, mut unsynced, mut outcome) = (&self.engine.handle.core, 0, Outcome::Done);
        for run in runs {
            if self.bytes_left == 0 || (self.is_over() && self.copied_bytes > copied_before) {
                outcome = Outcome::Unfinished;
                break;
            }
            while core.buckets.lock().awaits_spare(run.log.partition.class().relocated()) {
                run.log.check_open()?;
                std::thread::sleep(SPARE_POLL);
            }
            let bytes = match run.log.relocate_piece(run, (self.room)()) {
                Ok(Some(bytes)) => bytes,
                Ok(None) => {
                    outcome = Outcome::Blocked;
                    break;
                }
                Err(Error::Corrupt { .. }) if run.is_stale() => continue,
                Err(Error::Deleted(_)) => continue,
                Err(error) => return Err(error),
            };
            self.bytes_left = self.bytes_left.saturating_sub(bytes.max(PIECE_COST_MIN));
            self.copied_bytes += bytes;
            core.disk_usage.lock().relocated_bytes += bytes;
            unsynced += bytes.max(PIECE_COST_MIN);
            if unsynced >= PIECE_BYTES as u64 {
                self.engine.through_writer(Op::Barrier, 0)?;
                self.pace()?;
                unsynced = 0;
            }
        }
        if unsynced > 0 {
            self.engine.through_writer(Op::Barrier, 0)?;
        }
        Ok(outcome)
    }
}

impl PartitionLog {
    /// Queues the first piece of `run` for the writer and returns its size; `None` if it does not fit in `room`.
    fn relocate_piece(&self, run: &Run, room: u64) -> Result<Option<u64>> {
        let Run { generation, segment, range, .. } = run;
        let purged_position = self.partition.live()?.purged_position();
        let position =
            if range.start == segment.first { segment.position } else { purged_position };
        // Inline entries are written twice.
        let room = usize::try_from(room / 2).unwrap_or(usize::MAX);
        let piece =
            self.read_piece(segment, range.clone(), position, (room / 2).clamp(1, PIECE_BYTES))?;
        let bytes: usize = piece.records.iter().map(|record| record.value.len()).sum();
        if bytes > room {
            return Ok(None);
        }
        self.handle.core.submit(&self.partition, bytes, None, |state| {
            if state.generation != *generation {
                return Ok(None);
            }
            let seq = state.next_seq();
            Ok(Some(Change { op: Op::Relocate(piece), seq, cached: 0, freed: 0 }))
        })?;
        Ok(Some(bytes as u64))
    }

    fn read_piece(
        &self,
        segment: &Segment,
        range: std::ops::Range<Index>,
        mut position: u64,
        bytes_max: usize,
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
            // Not marked as damage: the log may have been truncated.
            let (key, value) = iterator.item().ok_or_else(missing)?;
            if keys::data_index(id, key) != Some(index) {
                return Err(missing());
            }
            let corrupt = |what: &'static str| self.mark_damaged(index, what.to_owned());
            let head = record::decode(id, index, value).map_err(corrupt)?;
            if bytes >= bytes_max {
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
