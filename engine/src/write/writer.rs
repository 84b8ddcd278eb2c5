//! The log threads: many partitions' commands, in order, into one RocksDB batch and one sync.
//!
//! Two threads do the same in turns: take what has queued up, write it unsynced, sync. While one
//! syncs group *k*, the other writes group *k+1*; with little to do, one thread
//! does it all (`queue.rs`). If only a few commands have come until it can sync, they go along: a sync of their
//! own would cost more than they do. While the memtables are over their bound the one that writes waits for a flush, and the
//! queue in front of it holds the callers back: RocksDB itself never does.
//!
//! A group of large batches is synced in a payload file instead (`writer/frames.rs`).
//!
//! Invariants:
//! - Commands reach RocksDB in the order they were queued, and are completed in that order.
//! - After the first failure nothing more is written; what is queued is failed, and the last thread
//!   to end calls `on_failure`, once.

mod frames;
mod relocate;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use rocksdb::WriteBatch;

use self::frames::{Placement, Route};
use crate::encoding::entry::Epoch;
use crate::encoding::faults::EndRow;
use crate::encoding::keys::{self, BucketId, Tag};
use crate::encoding::record;
use crate::encoding::rows::{self, AppendTimeRow, PurgedRow, Segment, SparseRow, Truncated};
use crate::encoding::table::row::KeyRows;
use crate::encoding::usage::UsageRow;
use crate::error::{Error, Result};
use crate::ids::{Index, Offset, PartitionId, Term};
use crate::metrics::histogram::nanos;
use crate::state::command::{Command, Home, Op, RowChange, SparseCut, StoredRecord};
use crate::state::partition::Partition;
use crate::store::db::{Db, Family};
use crate::write::core::Core;
use crate::write::queue::Turn;
use crate::write::{plug, sync};

const GROUP_BYTES_MAX: usize = 4 << 20;
const GROUP_COMMANDS_MAX: usize = 512;
/// So much goes along with a group that has waited for the sync before its own: writing it takes less time than another sync.
/// More of it is better written while this group is synced.
const LATE_BYTES_MAX: usize = 64 << 10;
const LATE_COMMANDS_MAX: usize = 32;
/// How often a flush that is waited for is looked at.
const FLUSH_POLL: Duration = Duration::from_millis(1);
/// What RocksDB's batch adds to a record, at most.
const RECORD_OVERHEAD: usize = 32;
/// Up to this many keys are deleted one by one; a range deletion costs every later read a little.
const POINT_DELETES_MAX: u64 = 256;

/// Deletes `start..end`. An empty range is left out: RocksDB counts it when it is written and not when the log is
/// recovered, so that a store would come back with fewer changes than its watermark states.
fn delete_range(batch: &mut WriteBatch, family: &Family<'_>, start: &[u8], end: &[u8]) {
    if start < end {
        batch.delete_range_cf(family, start, end);
    }
}

/// Runs until the engine is closed and everything is durable, or something fails.
pub(crate) fn run(core: &Core, on_failure: &(dyn Fn(&Error) + Send + Sync)) {
    let end = End { core, on_failure };
    let mut errors = 0;
    while let Some((mut commands, turn)) = next_group(core) {
        let Some(db) = core.writable() else {
            answer_relaxed(core, &mut commands);
            let _order = (core.syncing.lock(), core.completing.lock());
            sync::complete(core, commands, &Err(Error::Closed));
            continue;
        };
        let (mut writer, begun) = (Writer::new(core, &db, errors), Instant::now());
        let (route, answered) = writer.take_in(&mut commands);
        errors = writer.errors;
        if commands.iter().all(|command| command.done.is_none()) {
            let bytes = bytes_of(&commands);
            let held = if answered && route == Route::Wal { bytes } else { 0 };
            if answered {
                core.unsynced.hold(held);
            }
            core.room.give_back(bytes - held);
            continue;
        }
        // Taken before the turn is given back: whoever writes next syncs next.
        let syncing = core.syncing.lock();
        let needs_sync = route == Route::Wal
            || core.has_unsynced_group.load(Ordering::Acquire)
            || commands.iter().any(Command::needs_wal_sync);
        let mut late = if needs_sync { writer.latecomers(&turn) } else { Vec::new() };
        if !late.is_empty() {
            writer.take_in(&mut late);
            commands.append(&mut late);
        }
        let group = turn.begin_sync();
        let (held, result) = match needs_sync {
            true => (core.unsynced.take(), sync::sync(core, &db)),
            false => (0, core.failure().map_or(Ok(()), Err)),
        };
        drop(writer);
        drop(db);
        // While these are completed the next ones are synced.
        let completing = core.completing.lock();
        drop(syncing);
        core.room.give_back(held);
        let waiting = commands.iter().filter(|command| command.done.is_some()).count();
        group.expect(waiting, bytes_of(&commands), begun.elapsed());
        plug::hold(|| {
            sync::complete(core, commands, &result);
            drop((completing, group));
        });
    }
    drop(end);
}

/// Writes the queued commands, and returns them for the caller to sync and complete.
#[cfg(feature = "simulation")]
pub(crate) fn write_queued(core: &Core) -> Vec<Command> {
    let mut written = Vec::new();
    while !core.commands.is_empty()
        && let Some((mut commands, _turn)) = next_group(core)
    {
        write_group(core, &mut commands);
        written.append(&mut commands);
    }
    written
}

#[cfg(feature = "simulation")]
pub(crate) fn write_group(core: &Core, commands: &mut [Command]) {
    match core.writable() {
        Some(db) => _ = Writer::new(core, &db, 0).take_in(commands),
        None => _ = answer_relaxed(core, commands),
    }
}

/// Completes the relaxed appends at the front of the queue, and returns them unwritten, with the lazy commands behind them.
#[cfg(feature = "simulation")]
pub(crate) fn complete_relaxed(core: &Core, mut has_begun: bool) -> Vec<Command> {
    let needs_no_sync = |next: &Command| {
        has_begun |= next.is_relaxed();
        next.is_relaxed() || has_begun && next.done.is_none() && !matches!(next.op, Op::Relocate(_))
    };
    let taken = (!core.commands.is_empty()).then(|| core.commands.drain(needs_no_sync)).flatten();
    let mut commands = taken.map(|(commands, _turn)| commands).unwrap_or_default();
    answer_relaxed(core, &mut commands);
    commands
}

/// What is left to do when a log thread ends, however it ends.
struct End<'a> {
    core: &'a Core,
    on_failure: &'a (dyn Fn(&Error) + Send + Sync),
}

impl Drop for End<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.core.fail(&Error::Closed);
        }
        if self.core.running.fetch_sub(1, Ordering::AcqRel) > 1 {
            return;
        }
        while let Some((mut commands, _turn)) = next_group(self.core) {
            answer_relaxed(self.core, &mut commands);
            sync::complete(self.core, commands, &Err(Error::Closed));
        }
        // Lazy commands behind the last group are not durable yet; a failure has latched already.
        let held = self.core.unsynced.take();
        let _ = self.core.database().map(|db| sync::sync(self.core, &db));
        self.core.room.give_back(held);
        if let Some(error) = self.core.failure() {
            (self.on_failure)(&error);
        }
    }
}

fn next_group(core: &Core) -> Option<(Vec<Command>, Turn<'_, Command>)> {
    let (mut bytes, mut count) = (0, 0);
    let mut alone = false;
    let commands = core.commands.drain(|next| {
        let first = count == 0;
        let fits = first || !(alone || matches!(next.op, Op::Relocate(_)));
        alone = matches!(next.op, Op::Relocate(_));
        bytes += next.bytes;
        count += 1;
        fits && (first || bytes <= GROUP_BYTES_MAX && count <= GROUP_COMMANDS_MAX)
    });
    if let Some((commands, _)) = &commands {
        observe_wait(core, commands);
    }
    commands
}

fn observe_wait(core: &Core, commands: &[Command]) {
    let now = Instant::now();
    for command in commands {
        core.counters.queue_wait.observe_duration(now.duration_since(command.accepted));
    }
}

fn bytes_of<'a>(commands: impl IntoIterator<Item = &'a Command>) -> usize {
    commands.into_iter().map(|command| command.bytes).sum()
}

/// Answers the appends that need not wait for the sync; whether there were any. The others are counted,
/// which holds back what comes behind them. Called within the turn, so in the order of commands.
fn answer_relaxed(core: &Core, commands: &mut [Command]) -> bool {
    let mut any = false;
    plug::hold(|| {
        for command in commands {
            let Some(partition) = command.partition.as_ref().filter(|_| command.done.is_some())
            else {
                continue;
            };
            let early = !core.is_failed() && command.is_relaxed();
            if partition.answers.now_or_wait(early)
                && let Some(done) = command.done.take()
            {
                core.counters.append.observe_duration(command.accepted.elapsed());
                sync::call(done, &Ok(()));
                any = true;
            }
        }
    });
    any
}

/// Lets readers find the group's entries on disk and the tail cache drop them.
fn publish(core: &Core, commands: &[Command]) {
    for command in commands {
        if let Some(partition) = &command.partition {
            partition.state.lock().written(command.seq);
        }
    }
    core.evict();
}

struct Writer<'db> {
    core: &'db Core,
    db: &'db Db,
    meta: Family<'db>,
    keys: Family<'db>,
    compacted: Family<'db>,
    node: Family<'db>,
    /// The bucket written last: looking up a family takes a lock and a string.
    bucket: Option<(BucketId, Family<'db>)>,
    /// Where the batches of the current group go.
    placement: Placement,
    /// The new ends of the logs that the current group changes.
    ends: BTreeMap<PartitionId, EndRow>,
    /// Errors of flushes that have been seen.
    errors: u64,
}

impl<'db> Writer<'db> {
    fn new(core: &'db Core, db: &'db Db, errors: u64) -> Self {
        let [meta, keys, compacted, node] = db.others();
        let placement = Placement::default();
        Self {
            core,
            db,
            meta,
            keys,
            compacted,
            node,
            bucket: None,
            placement,
            ends: BTreeMap::new(),
            errors,
        }
    }

    /// Writes commands, lets readers find what they add, and answers those that need not wait for the sync. Returns their route, and
    /// whether any were answered.
    fn take_in(&mut self, commands: &mut [Command]) -> (Route, bool) {
        let (core, mut route, mut answered) = (self.core, Route::Wal, None);
        if !core.is_failed() {
            match self.write(commands, |commands| answered = Some(answer_relaxed(core, commands))) {
                Ok(taken) => {
                    route = taken;
                    publish(core, commands);
                }
                Err(error) => core.fail(&error),
            }
        }
        (route, answered.unwrap_or_else(|| answer_relaxed(core, commands)))
    }

    /// What has come since the turn began, if it is little and has no flush to wait for.
    fn latecomers(&self, turn: &Turn<'_, Command>) -> Vec<Command> {
        if self.is_over() {
            return Vec::new();
        }
        // The upgrade takes the sync lock, which the caller holds.
        let may_upgrade = self.core.journal.lock().group.is_none();
        let late = turn.take_along(|waiting| {
            waiting.len() <= LATE_COMMANDS_MAX
                && bytes_of(waiting) <= LATE_BYTES_MAX
                && !waiting.iter().any(|command| matches!(command.op, Op::Relocate(_)))
                && !(may_upgrade && waiting.iter().any(frames::may_need_format_5))
        });
        observe_wait(self.core, &late);
        late
    }

    /// Whether the memtables are over their bound.
    fn is_over(&self) -> bool {
        self.db.memtables_bytes() > self.core.sizes.memtables_bytes_max()
    }

    /// `before_sync` is called if the group has a frame, once that is written.
    fn write(
        &mut self,
        commands: &mut [Command],
        before_sync: impl FnOnce(&mut [Command]),
    ) -> Result<Route> {
        if !matches!(commands, [Command { op: Op::Relocate(_), .. }]) {
            self.wait_for_flushes();
        }
        // Every step may sync, as when it creates a bucket or a payload file, and so every step may hang.
        let latency = &self.core.write_latency;
        latency.measure(|| self.build_and_commit(commands, before_sync))
    }

    fn build_and_commit(
        &mut self,
        commands: &mut [Command],
        before_sync: impl FnOnce(&mut [Command]),
    ) -> Result<Route> {
        self.place(commands)?;
        if let [command @ Command { partition: Some(partition), op: Op::Relocate(piece), .. }] =
            &*commands
        {
            return self.relocate(partition, piece, self.placement.takes(command, partition));
        }
        let bytes = bytes_of(&*commands) + commands.len() * RECORD_OVERHEAD;
        let framed_bytes = self.placement.bytes;
        let mut batch = WriteBatch::with_capacity_bytes(bytes - framed_bytes + (4 << 10));
        let mut closed = Vec::new();
        for command in &*commands {
            self.add(command, &mut batch, &mut closed)?;
            if let Some(partition) = &command.partition {
                self.track(partition, &command.op, &mut batch);
            }
        }
        for (id, end) in std::mem::take(&mut self.ends) {
            batch.put_cf(&self.meta, keys::one(Tag::End, id), end.encode());
        }
        let (begun, counters) = (Instant::now(), &self.core.counters);
        counters.changes.fetch_add(u64::from(!batch.is_empty()), Ordering::Relaxed);
        counters.group_bytes.observe((batch.size_in_bytes() + framed_bytes) as u64);
        counters.group_commands.observe(commands.len() as u64);
        if framed_bytes == 0 && commands.iter().any(|it| it.done.is_some() && !it.relaxed) {
            self.core
                .journal
                .lock()
                .prefill
                .before_write(self.db.raw().path(), batch.size_in_bytes());
        }
        let route = self.commit(batch, || before_sync(commands))?;
        counters.group_write.observe_duration(begun.elapsed());
        // A family that is held keeps the tables of its bucket from going.
        self.bucket = None;
        closed.into_iter().try_for_each(|id| self.db.flush_bucket(id))?;
        Ok(route)
    }

    /// Waits while the memtables are over their bound and one of them is on its way to disk. When none
    /// is, the write itself makes RocksDB begin a flush; and after an error it tells whether writing can
    /// go on.
    fn wait_for_flushes(&mut self) {
        if !self.is_over() {
            return;
        }
        let begun = Instant::now();
        let buckets = self.core.buckets.lock().ids();
        let core = self.core;
        core.flush_wait.measure(|| {
            while self.is_over() && self.db.is_flushing(&buckets) {
                let errors = self.db.background_errors();
                if errors != self.errors {
                    self.errors = errors;
                    break;
                }
                std::thread::sleep(FLUSH_POLL);
            }
        });
        let waited = nanos(begun.elapsed());
        self.core.counters.flush_wait_nanos.fetch_add(waited, Ordering::Relaxed);
    }

    fn add(
        &mut self,
        command: &Command,
        batch: &mut WriteBatch,
        closed: &mut Vec<BucketId>,
    ) -> Result<()> {
        let partition = command.partition.as_ref();
        match (&command.op, partition) {
            (Op::Node { key, value }, _) => batch.put_cf(&self.node, key, value),
            (Op::Barrier | Op::Faults | Op::Relocate(_), _) => {}
            (Op::Bucket { id, to }, _) => {
                closed.extend(self.core.buckets.lock().change(*id, *to, self.db, batch));
            }
            (Op::Usage { id, usage }, _) => {
                self.put_usage(*id, *usage, batch);
            }
            (Op::Row { key, value }, _) => self.put_row(key, value, batch),
            (Op::Rows(changes), _) => self.change_rows(changes, batch),
            (
                Op::Append { records, epochs, sparse, committed, append_time, savings, .. },
                Some(partition),
            ) => {
                let is_framed = self.placement.takes(command, partition);
                closed.extend(self.append(partition, records, is_framed, batch)?);
                if let Some(savings) = savings {
                    let key = keys::one(Tag::Savings, partition.id);
                    batch.put_cf(&self.meta, key, rows::savings(*savings));
                }
                if let Some(committed) = committed {
                    let key = keys::one(Tag::Committed, partition.id);
                    batch.put_cf(&self.meta, key, rows::opaque(committed));
                }
                self.put_indexes(partition.id, epochs, sparse, append_time.as_ref(), batch);
            }
            (
                Op::Truncate {
                    from,
                    to_last,
                    epochs,
                    sparse,
                    settled,
                    log_start,
                    entered,
                    truncated,
                    deletes,
                    ..
                },
                Some(partition),
            ) => {
                self.truncate_keys(partition.id, entered, truncated.as_ref(), batch);
                self.change_rows(deletes, batch);
                if let Some(start) = log_start {
                    let key = keys::one(Tag::LogStart, partition.id);
                    batch.put_cf(&self.meta, key, rows::offset(*start));
                }
                self.truncate(partition, *from, *to_last, batch)?;
                self.delete_epochs(partition.id, epochs, batch);
                self.cut_sparse(partition.id, sparse, settled.as_ref(), batch);
            }
            (Op::Purge { row, epochs, all, settled }, Some(partition)) => {
                self.purge(partition, row, *all, *settled, batch);
                self.delete_epochs(partition.id, epochs, batch);
            }
            (Op::Reset { row, log_start, epochs, table }, Some(partition)) => {
                self.clear(partition, batch)?;
                self.delete_epochs(partition.id, epochs, batch);
                self.put_purged(partition.id, row, batch);
                let start = rows::offset(*log_start);
                batch.put_cf(&self.meta, keys::one(Tag::LogStart, partition.id), start);
                self.change_rows(table, batch);
            }
            (Op::Delete, Some(partition)) => self.delete(partition, batch)?,
            (_, None) => return Err(Error::Closed),
        }
        Ok(())
    }

    /// Keeps the rows of a log's end and faults in step with `op`.
    fn track(&mut self, partition: &Partition, op: &Op, batch: &mut WriteBatch) {
        match op {
            Op::Append { end, .. } => {
                self.ends.insert(partition.id, *end);
                return;
            }
            Op::Truncate { from, end, .. } => {
                self.ends.insert(partition.id, EndRow { next: *from, offset: *end });
            }
            Op::Delete => drop(self.ends.remove(&partition.id)),
            _ => {}
        }
        self.save_faults(partition, batch);
    }

    fn put_usage(&self, id: BucketId, usage: UsageRow, batch: &mut WriteBatch) {
        let set =
            |known: &mut UsageRow| *known = UsageRow { is_damaged: known.is_damaged, ..usage };
        batch.put_cf(&self.meta, keys::usage(id), self.core.buckets.lock().change_usage(id, set));
    }

    fn put_row(&self, key: &[u8], value: &[u8], batch: &mut WriteBatch) {
        batch.put_cf(&self.meta, key, value);
        if key == [Tag::Checkpoint as u8, 0, 0, 0, 0] {
            batch.put_cf(&self.node, keys::node(keys::CHECKPOINT_COPY), value);
        }
    }

    /// Puts the rows by which appended entries are found.
    fn put_indexes(
        &self,
        id: PartitionId,
        epochs: &[Epoch],
        sparse: &[SparseRow],
        append_time: Option<&AppendTimeRow>,
        batch: &mut WriteBatch,
    ) {
        for row in epochs {
            batch.put_cf(&self.meta, keys::epoch(id, row.term), rows::epoch(row));
        }
        for row in sparse {
            batch.put_cf(&self.meta, keys::sparse(id, row.offset), rows::sparse(row));
        }
        if let Some(row) = append_time {
            batch.put_cf(&self.meta, keys::append_time(id, row.first), rows::append_time(row));
        }
    }

    /// Deletes the key index rows of truncated entries, and records where they were.
    fn truncate_keys(
        &self,
        id: PartitionId,
        entered: &[KeyRows],
        truncated: Option<&Truncated>,
        batch: &mut WriteBatch,
    ) {
        if let Some(truncated) = truncated {
            batch.put_cf(&self.meta, keys::one(Tag::Truncated, id), rows::truncated(truncated));
        }
        for (key, _) in entered.iter().flat_map(|rows| rows.iter()) {
            batch.delete_cf(&self.keys, key);
        }
    }

    fn change_rows(&self, changes: &[RowChange], batch: &mut WriteBatch) {
        let family = |home: &Home| match home {
            Home::Meta => &self.meta,
            Home::Node => &self.node,
            Home::Keys => &self.keys,
            Home::Compacted => &self.compacted,
        };
        for change in changes {
            match change {
                RowChange::Put { home, key, value } => batch.put_cf(family(home), key, value),
                RowChange::Delete { home, key } => batch.delete_cf(family(home), key),
                RowChange::DeleteRange { home, start, end } => {
                    delete_range(batch, family(home), start, end);
                }
                RowChange::Enter(rows) => {
                    for (key, value) in rows.iter() {
                        batch.put_cf(&self.keys, key, value);
                    }
                }
            }
        }
    }

    /// Puts the records into the active bucket; returns the bucket closed for it, if one was.
    fn append(
        &mut self,
        partition: &Arc<Partition>,
        records: &[StoredRecord],
        is_framed: bool,
        batch: &mut WriteBatch,
    ) -> Result<Option<BucketId>> {
        let Some(first) = records.first() else { return Ok(None) };
        let bytes: usize = records.iter().map(|record| record.value.len()).sum();
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        let target = self.core.buckets.lock().target(partition.class(), bytes, self.db, batch);
        let (bucket, closed) = target?;
        self.begin_segment(partition, first, bucket, batch);
        let family = self.family(partition, bucket, first.index)?;
        for record in records {
            self.put_entry((partition, record), (bucket, &family), is_framed, batch)?;
            for (key, value) in record.rows.iter() {
                batch.put_cf(&self.keys, key, value);
            }
        }
        let saved: usize = records.iter().map(|record| record::saved_bytes(&record.value)).sum();
        self.core.counters.appended_bytes.fetch_add(bytes + saved as u64, Ordering::Relaxed);
        Ok(closed)
    }

    fn begin_segment(
        &self,
        partition: &Partition,
        first: &StoredRecord,
        bucket: BucketId,
        batch: &mut WriteBatch,
    ) {
        let mut segments = partition.segments.lock();
        if segments.last().is_some_and(|last| last.bucket == bucket) {
            return;
        }
        let segment = Segment {
            first: first.index,
            bucket,
            first_offset: first.base_offset,
            position: first.position,
        };
        segments.push(segment);
        let key = keys::directory(partition.id, first.index);
        batch.put_cf(&self.meta, key, rows::segment(&segment));
    }

    fn family(&mut self, partition: &Partition, id: BucketId, at: Index) -> Result<Family<'db>> {
        if let Some((cached, family)) = &self.bucket
            && *cached == id
        {
            return Ok(Arc::clone(family));
        }
        let missing = || partition.corrupt(at, "bucket (missing)");
        let family = self.db.bucket(id).ok_or_else(missing)?;
        self.bucket = Some((id, Arc::clone(&family)));
        Ok(family)
    }

    fn truncate(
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
            batch.delete_cf(&self.meta, keys::directory(partition.id, segment.first));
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

    /// Drops the segments and sparse rows behind a purge, but not those below `settled`. The last segment stays unless `all` entries
    /// go: its bucket may get more of them.
    fn purge(
        &self,
        partition: &Partition,
        row: &PurgedRow,
        all: bool,
        settled: Offset,
        batch: &mut WriteBatch,
    ) {
        self.put_purged(partition.id, row, batch);
        let (start, end) =
            (keys::sparse(partition.id, settled), keys::sparse(partition.id, row.next_offset));
        delete_range(batch, &self.meta, &start, &end);
        let mut segments = partition.segments.lock();
        let begun = segments
            .partition_point(|segment| segment.first.0 <= row.purged.index.0.saturating_add(1));
        let dropped = if all { segments.len() } else { begun.saturating_sub(1) };
        for segment in segments.drain(..dropped) {
            batch.delete_cf(&self.meta, keys::directory(partition.id, segment.first));
        }
    }

    fn put_purged(&self, id: PartitionId, row: &PurgedRow, batch: &mut WriteBatch) {
        batch.put_cf(&self.meta, keys::one(Tag::Purged, id), rows::purged(row));
    }

    fn delete_epochs(&self, id: PartitionId, epochs: &[Term], batch: &mut WriteBatch) {
        for term in epochs {
            batch.delete_cf(&self.meta, keys::epoch(id, *term));
        }
    }

    /// Takes rows of the sparse index away, and puts the one behind the settled part back.
    fn cut_sparse(
        &self,
        id: PartitionId,
        cut: &SparseCut,
        settled: Option<&SparseRow>,
        batch: &mut WriteBatch,
    ) {
        match cut {
            SparseCut::Points(offsets) => {
                for offset in offsets {
                    batch.delete_cf(&self.meta, keys::sparse(id, *offset));
                }
            }
            SparseCut::From(offset) => {
                let (start, end) = (keys::sparse(id, *offset), keys::sparse(id, Offset(i64::MAX)));
                delete_range(batch, &self.meta, &start, &end);
            }
        }
        if let Some(row) = settled {
            batch.put_cf(&self.meta, keys::sparse(id, row.offset), rows::sparse(row));
        }
    }

    /// Removes all entries, directory rows, sparse rows and append times. What was purged goes too where the next entries may be put:
    /// their indexes may be lower, and an entry behind them would be taken for theirs.
    fn clear(&mut self, partition: &Partition, batch: &mut WriteBatch) -> Result<()> {
        let segments = std::mem::take(&mut *partition.segments.lock());
        let mut buckets: BTreeSet<_> = self.core.buckets.lock().active().collect();
        for segment in &segments {
            buckets.insert(segment.bucket);
            batch.delete_cf(&self.meta, keys::directory(partition.id, segment.first));
        }
        let start = keys::data(partition.id, Index(0));
        let end = keys::data_end(partition.id);
        for bucket in buckets {
            let family = self.family(partition, bucket, Index(0))?;
            delete_range(batch, &family, &start, &end);
        }
        batch.delete_cf(&self.meta, keys::one(Tag::Savings, partition.id));
        for tag in [Tag::Sparse, Tag::AppendTime] {
            let (start, end) = keys::all(tag, partition.id);
            delete_range(batch, &self.meta, &start, &end);
        }
        Ok(())
    }

    fn delete(&mut self, partition: &Partition, batch: &mut WriteBatch) -> Result<()> {
        self.clear(partition, batch)?;
        // The directory too: rows that did not decode are in no list.
        for tag in [Tag::Epoch, Tag::Directory] {
            let (start, end) = keys::all(tag, partition.id);
            delete_range(batch, &self.meta, &start, &end);
        }
        let aborted = partition.state.lock().truncate_aborted(partition.id, Offset(0));
        self.change_rows(aborted.as_slice(), batch);
        if partition.state.lock().has_table() {
            let (start, end) = keys::all_areas(partition.id);
            delete_range(batch, &self.keys, &start, &end);
            delete_range(batch, &self.compacted, &start, &end);
        }
        for tag in [
            Tag::Partition,
            Tag::Vote,
            Tag::Committed,
            Tag::Checkpoint,
            Tag::Purged,
            Tag::LogStart,
            Tag::Table,
            Tag::Truncated,
            Tag::End,
            Tag::Faults,
        ] {
            batch.delete_cf(&self.meta, keys::one(tag, partition.id));
        }
        Ok(())
    }
}
