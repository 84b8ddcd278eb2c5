//! Copying what is alive in an old bucket to a bucket for relocated entries, so that the old one can be dropped.
//!
//! Entries keep their keys. A piece is read here, checked, and handed to the writer, which puts it into the
//! active bucket and moves the directory row in one batch: a reader finds each entry in one of the two.
//!
//! Invariants:
//! - What was truncated is not brought back: the writer takes a piece only while its segment is as it was
//!   when the piece was read, and the log's generation is the same.
//! - Bytes that fail their checksum are not copied; they become a fault, and their bucket stays until that is repaired.
//!
//! Not here: which buckets (`plan.rs`), the writer's part (`writer/relocate.rs`).

use std::time::Duration;

use super::plan::Bucket;
use super::step::{Outcome, Step};
use super::sweep::Run;
use crate::encoding::at_rest::{Compressor, LARGE_BATCH_BYTES};
use crate::encoding::keys::{self, BucketId, Tag};
use crate::encoding::record::{self, RECORD_HEADER_BYTES};
use crate::encoding::rows;
use crate::error::{Error, Result};
use crate::log::PartitionLog;
use crate::log::locate::{Met, proceed};
use crate::state::Change;
use crate::state::command::{Home, Op, Piece, RowChange};
use crate::store::payload::holes::Precision;

/// Bytes copied in one batch.
const PIECE_BYTES: usize = 1 << 20;
/// What a piece counts toward the next sync at least, for its read of the disk.
const PIECE_COST_MIN: u64 = 16 << 10;

/// How often relocation checks whether its target bucket has been created.
const SPARE_POLL: Duration = Duration::from_millis(2);

impl Step<'_> {
    /// Relocates all readable entries of a closed bucket, durable on return.
    pub(super) fn empty(&mut self, id: BucketId) -> Result<Outcome> {
        let Some(bucket) = self.plan.buckets.get(&id) else { return Ok(Outcome::Done) };
        if bucket.copy_bytes() > (self.free_space)() {
            return self.leave(id);
        }
        self.state.emptying.insert(id);
        let (mut logs, copied_before) = (self.census.logs.clone(), self.copied_bytes);
        let mut has_faults = false;
        loop {
            // A piece changes its log's segments, so a round takes one from each log.
            let mut runs = self.runs(&logs, id)?;
            runs.retain_mut(|run| {
                let fault = run.log.partition.state.lock().faults.at(run.range.start).cloned();
                has_faults |= fault.is_some();
                run.range.start = fault.map_or(run.range.start, |fault| fault.entries.end);
                !run.range.is_empty()
            });
            runs.dedup_by_key(|run| run.log.id());
            if runs.is_empty() && has_faults {
                if self.copied_bytes > copied_before {
                    self.recount()?;
                }
                return self.leave(id);
            }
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

    /// Leaves a bucket that cannot be emptied now. A damaged one may stay for long, so the dead parts of its payload file are freed.
    fn leave(&mut self, id: BucketId) -> Result<Outcome> {
        let bucket = self.plan.buckets.get(&id);
        if bucket.is_some_and(|at| {
            at.usage.is_damaged && at.payload_bytes > 0 && at.weight != at.usage.weight
        }) {
            self.sweep(id, Precision::Blocks)?;
        }
        Ok(Outcome::Blocked)
    }

    /// Copies the first piece of each run. Small pieces share a sync.
    fn relocate_round(&mut self, runs: &[Run], copied_before: u64) -> Result<Outcome> {
        let (core, mut unsynced, mut outcome) = (&self.engine.handle.core, 0, Outcome::Done);
        for run in runs {
            if self.is_over() && self.copied_bytes > copied_before {
                outcome = Outcome::Unfinished;
                break;
            }
            let class = run.log.partition.class().relocated();
            if self.plan.buckets.get(&run.segment.bucket).is_some_and(Bucket::has_compressible_rows)
                && run.log.partition.compression_level.lock().is_some()
            {
                self.engine.expect_compressible(class)?;
            }
            while core.buckets.lock().awaits_spare(class) {
                run.log.check_open()?;
                std::thread::sleep(SPARE_POLL);
            }
            let bytes =
                match run.log.relocate_piece(run, (self.free_space)(), self.is_compressible(run)) {
                    Ok(Some(bytes)) => bytes,
                    Ok(None) => {
                        outcome = Outcome::Blocked;
                        break;
                    }
                    Err(Error::Corrupt { .. }) if run.is_stale() => continue,
                    Err(Error::Deleted(_)) => continue,
                    Err(error) => return Err(error),
                };
            self.copied_bytes += bytes;
            core.disk_usage.lock().relocated_bytes += bytes;
            unsynced += bytes.max(PIECE_COST_MIN);
            if unsynced >= PIECE_BYTES as u64 {
                self.sync_pieces(run)?;
                self.pace()?;
                unsynced = 0;
            }
        }
        if let Some(run) = runs.first().filter(|_| unsynced > 0) {
            self.sync_pieces(run)?;
        }
        Ok(outcome)
    }

    /// Whether the bucket of `run` is known to have batches that shrink.
    fn is_compressible(&self, run: &Run) -> bool {
        self.plan
            .buckets
            .get(&run.segment.bucket)
            .is_some_and(|bucket| bucket.usage.saving_bytes > 0)
    }

    /// Makes the queued pieces durable, and counts what compression saves in their new bucket.
    fn sync_pieces(&self, run: &Run) -> Result<()> {
        self.engine.through_writer(Op::Barrier, 0)?;
        if self.is_compressible(run) { self.engine.evaluate_samples() } else { Ok(()) }
    }
}

impl PartitionLog {
    /// Queues the first piece of `run` for the writer and returns its size; `None` if it does not fit in `free_space`.
    fn relocate_piece(&self, run: &Run, free_space: u64, compresses: bool) -> Result<Option<u64>> {
        // Inline entries are written twice.
        let free_space = usize::try_from(free_space / 2).unwrap_or(usize::MAX);
        let level = self.partition.compression_level.lock().filter(|_| compresses);
        let Some((mut piece, saved)) =
            self.read_piece(run, (free_space / 2).clamp(1, PIECE_BYTES), level)?
        else {
            return Ok(Some(0));
        };
        let bytes = piece.bytes();
        if bytes > free_space {
            return Ok(None);
        }
        self.handle.core.submit(&self.partition, bytes, None, |state| {
            if state.generation != run.generation {
                return Ok(None);
            }
            piece.held = state.first..state.next_index();
            if saved > 0 {
                state.savings.include(piece.records[0].position, piece.end_position, saved);
                let (key, value) =
                    (keys::one(Tag::Savings, self.id()), rows::savings(state.savings));
                piece.rows.push(RowChange::Put { home: Home::Meta, key, value: value.into() });
            }
            let seq = state.next_seq();
            Ok(Some(Change { op: Op::Relocate(piece), seq, cached: 0, freed: 0 }))
        })?;
        Ok(Some(bytes as u64))
    }

    /// The first entries of `run`, up to any damage. `None` if it starts with damage, which is then a fault.
    ///
    /// With a `level`, large batches are compressed; the second value is what that has saved.
    fn read_piece(
        &self,
        run: &Run,
        bytes_max: usize,
        level: Option<i32>,
    ) -> Result<Option<(Piece, u64)>> {
        let (compressor, mut saved) = (Compressor::default(), 0);
        let (walk, mut piece, mut bytes) = (self.walk(run.generation, PIECE_BYTES), None, 0);
        walk.scan(run.range.clone(), |met, position| {
            let Met::Row(head, rows) = met else { return Ok(proceed(false)) };
            let Some(payload) = rows.intact_payload(&head)? else { return Ok(proceed(false)) };
            let is_large = head.batch_bytes() >= LARGE_BATCH_BYTES as u64;
            let level = level.filter(|_| is_large && compressor.is_promising(&payload));
            let compressed = level.and_then(|level| compressor.compress(&payload, level));
            let stored = compressed.as_ref().unwrap_or(&payload);
            saved += (payload.len() - stored.len()) as u64;
            bytes += RECORD_HEADER_BYTES + payload.len();
            let value = record::inline(self.id(), &head, stored);
            piece
                .get_or_insert_with(|| Piece::new(Some(run.segment.bucket), position))
                .push(&head, value);
            Ok(proceed(bytes < bytes_max))
        })?;
        if piece.is_none() && !walk.locate(run.range.start)? {
            return Err(self
                .partition
                .corrupt(run.range.start, "entry (intermittently unreadable)"));
        }
        Ok(piece.map(|piece| (piece, saved)))
    }
}
