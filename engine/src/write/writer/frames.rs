//! Commits a write group: through the journal, or, if large batches and runs make up most of it, as frames in payload files.
//!
//! A frame is written and synced, and only then are its rows logged, unsynced. All of this happens within the turn.
//!
//! Invariant: a frame can be replayed only on top of every earlier group. So its commands are complete once it is synced and the
//! journal is synced up to the last group that has no frame.
//!
//! Not here: which batches go to frames (`placement.rs`).

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use rocksdb::WriteBatch;

use super::Writer;
use super::placement::Placement;
use crate::encoding::at_rest;
use crate::encoding::keys::{self, BucketId};
use crate::encoding::record::{self, RECORD_HEADER_BYTES};
use crate::encoding::rows::{self, GroupRow};
use crate::encoding::usage::{self, UsageRow};
use crate::error::Result;
use crate::state::command::{Command, Op, StoredRecord};
use crate::state::partition::Partition;
use crate::store::db::Family;
use crate::store::db::commit::Batch;
use crate::store::groups::{Changes, Groups};
use crate::store::payload::buffer::Buffer;
use crate::store::payload::frame::Frame;
use crate::store::read_error::is_resource_shortage;

/// What the row that records a frame's end, and the stamp, add to a write batch, at most.
const END_ROW_BYTES: usize = 64;
/// After a sync that took this long, relaxed logs avoid frames, whose sync would delay their next append, ...
const SLOW_SYNC: Duration = Duration::from_millis(5);
/// ... for this many times its duration.
const SLOW_SYNC_FACTOR: u32 = 1000;
const RELAXED_INLINE_MAX: Duration = Duration::from_secs(600);

/// What the group that is being built holds beside its write batch.
#[derive(Debug, Default)]
pub(super) struct Contents {
    frames: Vec<Frame>,
    /// What the group adds to each bucket.
    added: Vec<(BucketId, UsageRow)>,
    /// Whether it has rows of the cleaner or of a key index build, which contain records.
    has_compaction_rows: bool,
    /// Whether it is the first to write to a bucket.
    pub(super) opens_bucket: bool,
}

/// How a group became durable, or will.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    /// With the next sync of the journal.
    Journal,
    /// In a frame, which is synced.
    Frame,
}

impl Contents {
    /// Counts an entry that is stored in `bucket` as `row`.
    fn count(&mut self, bucket: BucketId, record: &StoredRecord, row: &[u8]) {
        let batch_bytes = record::stored_batch(&record.value).map_or(0, at_rest::batch_bytes);
        let mut entry =
            UsageRow { weight: usage::weight(1, batch_bytes as u64), ..UsageRow::default() };
        entry.add_row(row);
        match self.added.iter_mut().find(|(id, _)| *id == bucket) {
            Some((_, sum)) => sum.add(&entry),
            None => self.added.push((bucket, entry)),
        }
    }
}

impl Writer<'_> {
    /// Decides where the batches of the next group go.
    pub(super) fn place(&mut self, commands: &[&Command]) {
        let until = self.core.groups.lock().relaxed_inline_until;
        self.placement = match self.core.uses_payload_files.load(Ordering::Relaxed) {
            true => Placement::of(
                commands,
                until.is_none_or(|until| until <= Instant::now()),
                self.core.compression.is_deferred.load(Ordering::Relaxed),
            ),
            false => Placement::default(),
        };
        self.contents.has_compaction_rows =
            commands.iter().any(|command| matches!(command.op, Op::Rows(_) | Op::Truncate(_)));
    }

    /// Puts an entry into `bucket`, as a pointer if it suits a payload file and `is_framed`.
    pub(super) fn put_entry(
        &mut self,
        (partition, record): (&Partition, &StoredRecord),
        (bucket, family): (BucketId, &Family<'_>),
        is_framed: bool,
        batch: &mut WriteBatch,
    ) -> Result<()> {
        let key = keys::data(partition.id, record.index);
        let is_framed = is_framed && self.placement.suits(partition, record);
        let frame = if is_framed { self.frame(bucket)? } else { None };
        let pointer = frame.map(|frame| {
            let position = frame.push(record.value.slice(RECORD_HEADER_BYTES..));
            record::external(partition.id, record.index, &record.value, position)
        });
        let row = pointer.as_ref().map_or(&record.value[..], |pointer| pointer);
        batch.put_cf(family, key, row);
        self.contents.count(bucket, record, row);
        let allows = partition.compression_level.lock().is_some();
        let mut windows = self.core.compression.windows.lock();
        windows.entry(bucket).or_default().add(&record.value, pointer.is_none(), allows);
        Ok(())
    }

    /// The group's frame for `bucket`; `None` if the process is out of file descriptors.
    fn frame(&mut self, bucket: BucketId) -> Result<Option<&mut Frame>> {
        let frames = &mut self.contents.frames;
        if !frames.iter().any(|frame| frame.bucket == bucket) {
            match Frame::begin(&self.db.payloads, bucket) {
                Ok(frame) => frames.push(frame),
                Err(error) if is_resource_shortage(&error.to_string()) => {}
                Err(error) => return Err(self.db.payloads.unwritable(bucket, &error)),
            }
        }
        Ok(frames.iter_mut().find(|frame| frame.bucket == bucket))
    }

    /// Logs the group's rows, after its frames if it has any. `written` is called between the write and the sync of
    /// the last frame: from then on, the group survives a crash of the process.
    pub(super) fn commit(
        &mut self,
        rows: WriteBatch,
        has_relaxed: bool,
        written: impl FnOnce(),
    ) -> Result<Route> {
        let Contents { frames, added, has_compaction_rows, opens_bucket } =
            std::mem::take(&mut self.contents);
        let mut changes = std::mem::take(&mut self.bookkeeping);
        // The last frame keeps a copy of the rows, with the records of other buckets in them.
        let is_mixed = has_compaction_rows || added.len() > 1;
        for (id, mut added) in added {
            added.has_residue = is_mixed && frames.last().is_some_and(|frame| frame.bucket == id);
            let row = self.core.buckets.lock().change_usage(id, |usage| usage.add(&added));
            changes.set(&keys::usage(id), &row);
        }
        let (mut batch, mut groups) = (Batch::of(rows), self.core.groups.lock());
        let is_change = !batch.rows.is_empty() || !changes.is_empty();
        if is_change {
            groups.last.number += 1;
            changes.set(&keys::GROUP, &rows::group(groups.last));
        }
        groups.bookkeeping.add(changes, self.db.meta_id(), &mut batch.bookkeeping);
        if frames.is_empty() {
            self.db.stamp(&mut batch, groups.framed);
            return self.db.log(batch, false).map(|()| Route::Journal);
        }
        let group = groups.last;
        let mut ends = Vec::with_capacity(frames.len());
        for (at, frame) in frames.iter().enumerate() {
            let is_last = at + 1 == frames.len();
            let end = frame.end(if is_last { batch.bytes() + END_ROW_BYTES } else { 0 });
            let mut changes = Changes::default();
            changes.set(&keys::payload_file(frame.bucket), &rows::payload_file(end));
            groups.bookkeeping.add(changes, self.db.meta_id(), &mut batch.bookkeeping);
            ends.push((frame, end));
        }
        self.db.stamp(&mut batch, std::mem::replace(&mut groups.framed, group.number));
        if has_relaxed {
            self.db.write_journal(true)?;
        }
        self.write_frames(&mut groups, (group, &batch.encode()), &ends, written)?;
        // A start refuses a bucket that has entries and no row before it replays any frame.
        self.db.log(batch, !opens_bucket)?;
        for (frame, end) in ends {
            self.core.unsynced.add_frame(end - frame.position);
            // RocksDB's repair keeps only column families that have an SST file, and pointers would take long to fill a memtable.
            if (frame.position..end).contains(&self.core.sizes.memtable_bytes()) {
                self.effects.flushes.push(frame.bucket);
            }
        }
        Ok(Route::Frame)
    }

    /// Writes and syncs `frames`, each up to its end, one after the other. The last one gets the rows.
    fn write_frames(
        &self,
        groups: &mut Groups,
        (group, rows): (GroupRow, &[u8]),
        frames: &[(&Frame, u64)],
        written: impl FnOnce(),
    ) -> Result<()> {
        let (payloads, mut written) = (&self.db.payloads, Some(written));
        for (at, (frame, end)) in frames.iter().enumerate() {
            let (is_last, begun) = (at + 1 == frames.len(), Instant::now());
            let failed = |operation| move |error| payloads.failed(operation, frame.bucket, &error);
            let buffer = groups.buffer.take().map_or_else(Buffer::new, Ok);
            let buffer = groups.buffer.insert(buffer.map_err(failed("writing"))?);
            let rows = if is_last { rows } else { &[] };
            frame.write(payloads, (group, rows), *end, buffer).map_err(failed("writing"))?;
            if let Some(written) = written.take_if(|_| is_last) {
                written();
            }
            let syncing = Instant::now();
            frame.sync().map_err(failed("syncing"))?;
            let took = syncing.elapsed();
            if took >= SLOW_SYNC {
                let pause = took.saturating_mul(SLOW_SYNC_FACTOR).min(RELAXED_INLINE_MAX);
                groups.relaxed_inline_until = Some(syncing + pause);
            }
            self.core.counters.sync.observe_duration(begun.elapsed());
            self.core.read_gate.synced();
        }
        Ok(())
    }
}
