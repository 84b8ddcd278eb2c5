//! Commits a write group: through the journal, or, if large batches make up most of it, as frames in payload files.
//!
//! A frame is written and synced, and only then are its rows logged, unsynced. All of this happens within the turn.
//!
//! Invariant: a frame can be replayed only on top of every earlier group. So its commands are complete once it is synced and the
//! journal is synced up to the last group that has no frame.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use rocksdb::WriteBatch;

use super::Writer;
use crate::encoding::at_rest;
use crate::encoding::batch;
use crate::encoding::keys::{self, BucketId};
use crate::encoding::record::{self, RECORD_HEADER_BYTES};
use crate::encoding::rows::{self, GroupRow};
use crate::encoding::usage::{self, UsageRow};
use crate::error::Result;
use crate::options::RetentionClass;
use crate::state::command::{Command, Op, StoredRecord};
use crate::state::partition::Partition;
use crate::store::db::Family;
use crate::store::db::commit::Prefix;
use crate::store::format;
use crate::store::groups::{Changes, Groups};
use crate::store::payload::buffer::Buffer;
use crate::store::payload::frame::Frame;
use crate::store::read_error::is_resource_shortage;

/// Smaller batches stay inline, where a flush sorts them by partition: each would cost a read of its own in a payload file.
/// Full batches of the Java client, which are just under 16 KiB by default, count as large.
const BATCH_BYTES_MIN: usize = 8 << 10;
/// While the node is busy, a group from this size on puts its large batches into payload files although they would shrink. No flush
/// compresses them then, so inline they would only be written twice.
const BUSY_GROUP_BYTES_MIN: usize = 128 << 10;
/// A frame needs this many bytes of large batches. Its sync also commits file system metadata, which that of the journal does not.
const FRAME_BYTES_MIN: usize = 32 << 10;
/// What the row that records a frame's end, and the stamp, add to a write batch, at most.
const END_ROW_BYTES: usize = 64;
/// After a sync that took this long, relaxed logs avoid frames, whose sync would delay their next append, ...
const SLOW_SYNC: Duration = Duration::from_millis(5);
/// ... for this many times its duration.
const SLOW_SYNC_FACTOR: u32 = 1000;
const RELAXED_INLINE_MAX: Duration = Duration::from_secs(600);

/// Where the batches of one group go.
#[derive(Debug, Default)]
pub(super) struct Placement {
    /// The classes whose large batches go to payload files.
    classes: Vec<RetentionClass>,
    /// The size of those batches.
    pub(super) bytes: usize,
    includes_relaxed: bool,
    /// Whether compression is deferred, and the group is large.
    is_busy: bool,
    frames: Vec<Frame>,
    /// What the group adds to each bucket.
    added: Vec<(BucketId, UsageRow)>,
    /// Whether it has rows of the cleaner or of a key index build, which contain records.
    has_table_rows: bool,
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

/// A control batch never is: reads of headers return it whole, without the payload file.
fn is_large(record: &StoredRecord) -> bool {
    record.value.len() >= BATCH_BYTES_MIN
        && record::stored_batch(&record.value).is_some_and(|stored| !batch::is_control(stored))
}

/// The batch of `record`, if it is uncompressed and its log allows compression.
fn compressible<'r>(partition: &Partition, record: &'r StoredRecord) -> Option<&'r [u8]> {
    record::stored_batch(&record.value)
        .filter(|batch| at_rest::is_plain(batch) && partition.compression_level.lock().is_some())
}

fn records(command: &Command) -> &[StoredRecord] {
    match &command.op {
        Op::Append { records, .. } => records,
        Op::Relocate(piece) => &piece.records,
        _ => &[],
    }
}

fn is_thinned(record: &StoredRecord) -> bool {
    record::stored_batch(&record.value)
        .is_some_and(|stored| batch::Header::parse_prefix(stored).is_ok_and(|it| it.is_thinned()))
}

/// Whether format 4 cannot hold it, even inline.
fn needs_upgrade(record: &StoredRecord) -> bool {
    record::is_compressed(&record.value) || is_thinned(record)
}

/// Whether a command has a batch that format 4 cannot hold, or one that is large enough for a payload file.
pub(super) fn may_need_format_5(command: &Command) -> bool {
    records(command).iter().any(|record| is_large(record) || needs_upgrade(record))
}

impl Placement {
    fn of(commands: &[Command], includes_relaxed: bool, is_busy: bool) -> Self {
        let is_busy = is_busy && super::bytes_of(commands) >= BUSY_GROUP_BYTES_MIN;
        let placement = Self { includes_relaxed, is_busy, ..Self::default() };
        let mut large: Vec<(RetentionClass, usize)> = Vec::new();
        for command in commands.iter().filter(|command| includes_relaxed || !command.is_relaxed()) {
            let Some(partition) = &command.partition else { continue };
            let mut bytes = 0;
            for record in records(command).iter().filter(|record| is_large(record)) {
                if let Some(batch) = compressible(partition, record) {
                    partition.probe.add(batch);
                }
                bytes += if placement.suits(partition, record) { record.value.len() } else { 0 };
            }
            if bytes == 0 {
                continue;
            }
            match large.iter_mut().find(|(class, _)| *class == partition.class()) {
                Some((_, sum)) => *sum += bytes,
                None => large.push((partition.class(), bytes)),
            }
        }
        large.retain(|(_, bytes)| *bytes >= FRAME_BYTES_MIN);
        let bytes = large.iter().map(|(_, bytes)| bytes).sum();
        // The rest is written once more than without a frame.
        if 2 * bytes < super::bytes_of(commands) {
            return Self::default();
        }
        let classes = large.into_iter().map(|(class, _)| class).collect();
        let has_table_rows =
            commands.iter().any(|command| matches!(command.op, Op::Rows(_) | Op::Truncate { .. }));
        Self { classes, bytes, has_table_rows, ..placement }
    }

    /// Whether a batch belongs in a payload file. One that shrinks stays inline, where a flush compresses it with its neighbors.
    fn suits(&self, partition: &Partition, record: &StoredRecord) -> bool {
        is_large(record)
            && (self.is_busy
                || !partition.probe.shrinks()
                || compressible(partition, record).is_none())
    }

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

    /// Whether the large batches of `command` go to a payload file.
    pub(super) fn takes(&self, command: &Command, partition: &Partition) -> bool {
        self.classes.contains(&partition.class())
            && (self.includes_relaxed || !command.is_relaxed())
    }
}

impl Writer<'_> {
    /// Decides where the batches of the next group go, and upgrades the storage format if they need it.
    pub(super) fn place(&mut self, commands: &[Command]) -> Result<()> {
        let groups = self.core.groups.lock();
        let until = groups.relaxed_inline_until;
        let [has_frames, has_thinned] =
            [format::PAYLOAD_FORMAT, format::FORMAT].map(|format| groups.has_format(format));
        drop(groups);
        self.placement = match self.core.uses_payload_files.load(Ordering::Relaxed) {
            true => Placement::of(
                commands,
                until.is_none_or(|until| until <= Instant::now()),
                self.core.compression.is_deferred.load(Ordering::Relaxed),
            ),
            false => Placement::default(),
        };
        let any = |test: fn(&StoredRecord) -> bool| commands.iter().flat_map(records).any(test);
        if !has_frames && (!self.placement.classes.is_empty() || any(needs_upgrade)) {
            let _syncing = self.core.syncing.lock();
            // A sync that failed meanwhile must not be repeated.
            self.core.failure().map_or_else(|| self.upgrade(format::PAYLOAD_FORMAT), Err)?;
        }
        if !has_thinned && any(is_thinned) { self.upgrade(format::FORMAT) } else { Ok(()) }
    }

    fn upgrade(&self, format: u32) -> Result<()> {
        let buckets = self.core.buckets.lock().ids();
        self.core.groups.lock().upgrade(self.db, format, &buckets)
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
        self.placement.count(bucket, record, row);
        let allows = partition.compression_level.lock().is_some();
        let mut windows = self.core.compression.windows.lock();
        windows.entry(bucket).or_default().add(&record.value, pointer.is_none(), allows);
        Ok(())
    }

    /// The group's frame for `bucket`; `None` if the process is out of file descriptors.
    fn frame(&mut self, bucket: BucketId) -> Result<Option<&mut Frame>> {
        let frames = &mut self.placement.frames;
        if !frames.iter().any(|frame| frame.bucket == bucket) {
            match Frame::begin(&self.db.payloads, bucket) {
                Ok(frame) => frames.push(frame),
                Err(error) if is_resource_shortage(&error.to_string()) => {}
                Err(error) => return Err(self.db.payloads.failed("opening", bucket, &error)),
            }
        }
        Ok(frames.iter_mut().find(|frame| frame.bucket == bucket))
    }

    /// Logs the group's rows, after its frames if it has any. `written` is called between the write and the sync of
    /// the last frame: from then on, the group survives a crash of the process.
    pub(super) fn commit(
        &mut self,
        mut batch: WriteBatch,
        has_relaxed: bool,
        written: impl FnOnce(),
    ) -> Result<Route> {
        let Placement { frames, added, has_table_rows, opens_bucket, .. } =
            std::mem::take(&mut self.placement);
        let mut changes = std::mem::take(&mut self.bookkeeping);
        // The last frame keeps a copy of the rows, with the records of other buckets in them.
        let is_mixed = has_table_rows || added.len() > 1;
        for (id, mut added) in added {
            added.has_residue = is_mixed && frames.last().is_some_and(|frame| frame.bucket == id);
            let row = self.core.buckets.lock().change_usage(id, |usage| usage.add(&added));
            changes.set(&keys::usage(id), row);
        }
        let (mut groups, prefix) = (self.core.groups.lock(), Prefix::of(&batch));
        let is_change = !batch.is_empty() || !changes.is_empty();
        if let Some(group) = groups.last.as_mut().filter(|_| is_change) {
            group.number += 1;
            changes.set(&keys::GROUP, rows::group(*group));
        }
        groups.bookkeeping.add(changes, &self.meta, &mut batch);
        let Some(group) = groups.last.filter(|_| !frames.is_empty()) else {
            self.db.stamp(&mut batch, groups.framed);
            return self.db.log(batch, prefix, false).map(|()| Route::Journal);
        };
        let mut ends = Vec::with_capacity(frames.len());
        for (at, frame) in frames.iter().enumerate() {
            let is_last = at + 1 == frames.len();
            let end = frame.end(if is_last { batch.size_in_bytes() + END_ROW_BYTES } else { 0 });
            let mut changes = Changes::default();
            changes.set(&keys::payload_file(frame.bucket), rows::payload_file(end));
            groups.bookkeeping.add(changes, &self.meta, &mut batch);
            ends.push((frame, end));
        }
        self.db.stamp(&mut batch, std::mem::replace(&mut groups.framed, group.number));
        if has_relaxed {
            self.db.write_journal(true)?;
        }
        self.write_frames(&mut groups, (group, batch.data()), &ends, written)?;
        // A start refuses a bucket that has entries and no row before it replays any frame.
        self.db.log(batch, prefix, !opens_bucket)?;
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
