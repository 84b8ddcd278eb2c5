//! Sweeps a closed bucket: reads the rows that logs still hold, and removes everything else from its payload file.
//!
//! Invariants:
//! - Nothing is removed unless every held row was read intact.
//! - The purges, truncations, deletions and relocations that made a range dead are synced in the WAL before it is removed. So is the
//!   row that closed the bucket, and therefore no frame of it is replayed again.

use std::io;
use std::ops::Range;

use super::plan::Bucket;
use super::step::{Outcome, Step};
use crate::encoding::keys::BucketId;
use crate::encoding::record::{self, Body};
use crate::encoding::rows::Segment;
use crate::encoding::usage::{UsageRow, share};
use crate::error::Result;
use crate::ids::{Index, PartitionId};
use crate::log::PartitionLog;
use crate::log::cursor::Rows;
use crate::log::logs::live;
use crate::log::read::{READ_AT_ONCE_MAX, Walk};
use crate::state::command::Op;
use crate::store::db::Db;
use crate::store::payload::frame;
use crate::store::payload::holes::Precision;

/// Bytes of rows that one iterator reads.
const CHUNK_BYTES: u64 = 4 << 20;

/// Consecutive entries of a log in one bucket.
pub(super) struct Run {
    pub(super) log: PartitionLog,
    pub(super) generation: u64,
    pub(super) segment: Segment,
    pub(super) range: Range<Index>,
}

impl Run {
    /// Whether the log was truncated, purged, relocated or deleted since the run was listed.
    pub(super) fn is_stale(&self) -> bool {
        self.log.partition.state.lock().generation != self.generation
    }
}

/// What the held rows add up to.
#[derive(Default)]
struct Found {
    usage: UsageRow,
    rows: u64,
    /// Their batches in the payload file. Neighbors are joined, so that a range covers a large batch or a run.
    batches: Vec<Range<u64>>,
}

impl Step<'_> {
    /// The entries that `logs` hold in a closed bucket.
    pub(super) fn runs(&self, logs: &[PartitionLog], id: BucketId) -> Result<Vec<Run>> {
        let bounds = |log: &PartitionLog| {
            let state = log.partition.state.lock();
            (state.generation, state.first, state.next_index())
        };
        let bounds: Vec<_> = logs.iter().map(bounds).collect();
        // Until they are written, queued entries seem to be in the last segment.
        self.engine.through_writer(Op::Barrier, 0)?;
        let mut runs = Vec::new();
        for (log, (generation, first, next)) in logs.iter().zip(bounds) {
            let parts = log.partition.parts(first, next).into_iter();
            for (segment, from, to) in parts.filter(|(segment, ..)| segment.bucket == id) {
                runs.push(Run { log: log.clone(), generation, segment, range: from..to });
            }
        }
        Ok(runs)
    }

    /// Sweeps a bucket and updates its usage. With [`Precision::Bytes`], it has no residue afterwards unless that is in its SST files
    /// or the file system cannot punch holes.
    pub(super) fn sweep(&mut self, id: BucketId, precision: Precision) -> Result<Outcome> {
        let Some(mut bucket) = self.plan.buckets.get(&id).copied() else {
            return Ok(Outcome::Done);
        };
        assert!(!bucket.is_active, "only a closed bucket is swept");
        let mut found = Found::default();
        let runs = self.runs(&self.census.logs, id)?;
        let ranges: Vec<_> = runs.iter().map(|run| (run.log.id(), run.range.clone())).collect();
        for mut run in runs {
            while !run.range.is_empty() {
                if !read_chunk(&mut run, &mut found)? {
                    // The lost row may point to a batch that can still be salvaged.
                    live(run.log.walk(run.generation, 0).locate(run.range.start))?;
                    return Ok(if run.is_stale() { Outcome::Unfinished } else { Outcome::Blocked });
                }
                self.pace()?;
            }
        }
        let (engine, core) = (self.engine, &self.engine.handle.core);
        engine.through_writer(Op::Barrier, 0)?;
        // The census may have seen the bucket closed before the writer had counted its last group.
        bucket.usage = core.buckets.lock().usage(id);
        let db = core.read()?;
        let pace = || self.pace().map_err(io::Error::other);
        let punched = db.payloads.keep_only(id, found.batches, precision, pace);
        fail::fail_point!("engine-sweep-after-holes", |_| Err(crate::error::Error::Closed));
        if let Err(error) = &punched {
            tracing::debug!(bucket = id.family(), %error, "cannot punch holes; relocating instead");
        }
        if bucket.usage.is_unknown() && db.flushed_rows(id)? == Some(found.rows) {
            bucket.usage.inline_bytes = found.usage.inline_bytes;
        }
        let is_erased = precision == Precision::Bytes
            && punched.is_ok()
            && found.usage.inline_bytes == bucket.usage.inline_bytes;
        let stored_bytes = measure_blocks(&db, (id, &mut bucket), &found.usage, &ranges)?;
        bucket.usage = UsageRow {
            weight: bucket.weight,
            stored_bytes,
            is_swept: true,
            has_residue: bucket.has_residue() && !is_erased,
            ..bucket.usage
        };
        let before = std::mem::replace(&mut bucket.payload_bytes, db.payloads.allocated(id));
        core.disk_usage.lock().reclaimed_bytes += before.saturating_sub(bucket.payload_bytes);
        drop(db);
        engine.through_writer(Op::Usage { id, usage: bucket.usage }, 0)?;
        self.plan.buckets.insert(id, bucket);
        Ok(Outcome::Done)
    }
}

/// What the `held` entries, which are those of `ranges`, take after block compression. Updates the bucket's savings.
fn measure_blocks(
    db: &Db,
    (id, bucket): (BucketId, &mut Bucket),
    held: &UsageRow,
    ranges: &[(PartitionId, Range<Index>)],
) -> Result<u64> {
    let usage = &mut bucket.usage;
    // A usage row that was lost starts from the size of the files.
    if usage.is_unknown() && held.row_bytes > usage.row_bytes + usage.row_bytes / 8 {
        (usage.saving_bytes, usage.row_bytes) = (held.row_bytes - usage.row_bytes, held.row_bytes);
    }
    if usage.saving_bytes == 0 {
        return Ok(held.stored_bytes);
    }
    db.finish_flush(id)?;
    let saved = db.block_saving(id, usage).map_or(0, |saved| saved.bytes);
    usage.saving_bytes =
        saved + share(usage.saving_bytes.saturating_sub(saved), bucket.weight, usage.weight);
    (bucket.saved_bytes, bucket.unflushed_bytes) = (saved, 0);
    if saved == 0 {
        return Ok(held.stored_bytes);
    }
    let rows: u64 = ranges.iter().map(|(log, range)| db.flushed_bytes(id, *log, range)).sum();
    Ok(held.stored_bytes - held.row_bytes.saturating_sub(rows))
}

/// Adds the first rows of `run` to `found`, and removes them from its range. False if it stops at a lost row.
fn read_chunk(run: &mut Run, found: &mut Found) -> Result<bool> {
    let Run { log, generation, segment, range } = run;
    let db = log.handle.core.read()?;
    let _sst_files = db.reserve_ssts(segment.bucket)?;
    let walk = Walk { uses_caches: false, ..log.walk(*generation, READ_AT_ONCE_MAX) };
    let mut rows = Rows::new(&walk, &db, segment.bucket, range.clone());
    let limit = found.usage.row_bytes + CHUNK_BYTES;
    while range.start < range.end && found.usage.row_bytes < limit {
        if rows.advance()?.is_none_or(|head| head.index != range.start) {
            return Ok(false);
        }
        let value = rows.value();
        if let Body::External(pointer) = record::body(value) {
            match found.batches.last_mut().filter(|last| frame::follows(last.end, &pointer)) {
                Some(last) => last.end = pointer.end(),
                None => found.batches.push(pointer.position..pointer.end()),
            }
        }
        found.usage.add_row(value);
        found.rows += 1;
        range.start.0 += 1;
    }
    Ok(true)
}
