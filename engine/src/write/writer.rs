//! The log threads: many partitions' commands, in order, into one write batch and one sync of the journal.
//!
//! Two threads do the same in turns: take what has queued up, log it, sync, complete it, and apply it to RocksDB (`apply.rs`). While
//! one syncs group *k*, the other builds group *k+1*; with little to do, one thread does it all (`queue.rs`). If only a few commands
//! have come until it can sync, they go along: a sync of their own would cost more than they do.
//!
//! A group of large batches is synced in a payload file instead (`writer/frames.rs`).
//!
//! Invariants:
//! - Commands reach RocksDB in the order they were queued, and are completed in that order.
//! - Joined commands are in one write group, even beyond its bounds.
//! - RocksDB has a command before it completes, except for relaxed appends and, if that is set, all appends.
//! - After the first failure nothing more is written; what is queued is failed, and the last thread
//!   to end calls `on_failure`, once.

mod frames;
mod placement;
mod relocate;
mod removal;

use std::cell::OnceCell;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use rocksdb::WriteBatch;

use self::frames::{Contents, Route};
use self::placement::Placement;
use crate::encoding::faults::EndRow;
use crate::encoding::keys::{self, BucketId, Tag};
use crate::encoding::record;
use crate::encoding::rows::{self, BucketState, Segment};
use crate::encoding::usage::UsageRow;
use crate::error::{Error, Result};
use crate::ids::{Index, PartitionId};
use crate::options::RetentionClass;
use crate::state::command::{Command, Home, MetaRows, Op, RowChange, StoredRecord};
use crate::state::partition::Partition;
use crate::store::db::{Db, Family};
use crate::store::groups::Changes;
use crate::write::apply::{self, Effects};
use crate::write::core::Core;
use crate::write::queue::Turn;
use crate::write::{plug, sync};

const GROUP_BYTES_MAX: usize = 4 << 20;
const GROUP_COMMANDS_MAX: usize = 2048;
/// So much goes along with a group that has waited for the sync before its own: writing it takes less time than another sync.
/// More of it is better written while this group is synced.
const LATE_BYTES_MAX: usize = 64 << 10;
const LATE_COMMANDS_MAX: usize = 32;
/// What an append of one entry adds to a write batch beside the entry, about.
const COMMAND_OVERHEAD: usize = 96;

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
    while let Some((commands, turn)) = next_group(core) {
        commit(core, commands, turn);
    }
    drop(end);
}

fn commit(core: &Core, mut commands: Vec<Command>, turn: Turn<'_, Command>) {
    if commands.iter().any(awaits_relocation) {
        // A failure latches.
        let _ = core.database().map(|db| sync::now(core, &db));
        let _ = apply::durable(core);
    }
    // A barrier has no rows that RocksDB could refuse.
    let has_barrier = commands.iter().any(|command| matches!(command.op, Op::Barrier));
    let Some(db) = (if has_barrier { core.writable() } else { core.database() }) else {
        complete_before_sync(core, &mut commands);
        let _order = (core.syncing.lock(), core.completing.lock());
        return sync::complete(core, commands, &Err(Error::Closed));
    };
    let (mut writer, begun) = (Writer::new(core, &db), Instant::now());
    let route = writer.take_in(&mut commands);
    if commands.iter().all(|command| command.done.is_none()) {
        let needs_sync = route == Route::Journal || db.needs_sync();
        drop(writer);
        drop((db, turn));
        if needs_sync {
            return core.unsynced.hold(bytes_of(&commands));
        }
        let _ = apply::durable(core);
        return core.queue_budget.give_back(bytes_of(&commands));
    }
    // Taken before the turn is given back: whoever writes next syncs next.
    let syncing = core.syncing.lock();
    let needs_sync = route == Route::Journal
        || db.needs_sync()
        || commands.iter().any(Command::needs_journal_sync);
    let mut late = if needs_sync { latecomers(core, &turn) } else { Vec::new() };
    if !late.is_empty() {
        writer.take_in(&mut late);
        commands.append(&mut late);
    }
    let group = turn.begin_sync();
    let (held, mut result) = match needs_sync {
        true => (core.unsynced.take(), sync::sync(core, &db)),
        false => (0, core.failure().map_or(Ok(()), Err)),
    };
    assert!(
        result.is_err() || db.is_durable_through(writer.last_logged),
        "a command completes only once it is durable"
    );
    let overwrites = route == Route::Journal && db.overwrites_journal();
    core.overwrites.store(overwrites, Ordering::Relaxed);
    drop(writer);
    drop(db);
    // While these are completed the next ones are synced.
    let completing = core.completing.lock();
    drop(syncing);
    let is_early = !commands.iter().any(Command::needs_journal_sync);
    // The tail cache cannot evict entries before they are applied, so they count against the queue's limit until then.
    let pinned = held + bytes_of(&commands);
    if !is_early {
        result = result.and_then(|()| apply::durable(core));
        debug_assert!(
            result.is_err() || commands.iter().all(is_applied),
            "RocksDB has a command before it completes"
        );
        core.queue_budget.give_back(pinned);
    }
    let waiting = commands.iter().filter(|command| command.done.is_some()).count();
    group.expect(waiting, bytes_of(&commands), begun.elapsed());
    plug::hold(|| {
        sync::notify(core, commands, &result);
        drop((completing, group));
    });
    if is_early {
        let _ = apply::durable(core);
        core.queue_budget.give_back(pinned);
    }
}

/// Whether the command's log has a relocation that must take effect first, because it changes the log's segments.
fn awaits_relocation(command: &Command) -> bool {
    command.partition.as_ref().is_some_and(|it| it.is_relocating.load(Ordering::Acquire))
}

/// Whether readers find the command's changes in RocksDB.
fn is_applied(command: &Command) -> bool {
    command.partition.as_ref().is_none_or(|it| it.state.lock().written_seq >= command.seq)
}

/// What has come since the turn began, if it is little. The caller holds the sync lock.
fn latecomers(core: &Core, turn: &Turn<'_, Command>) -> Vec<Command> {
    let late = turn.take_along(|waiting| {
        waiting.len() <= LATE_COMMANDS_MAX
            && bytes_of(waiting) <= LATE_BYTES_MAX
            && !waiting.iter().any(|it| matches!(it.op, Op::Relocate(_)) || awaits_relocation(it))
    });
    if !late.is_empty() {
        observe_wait(core, &late);
    }
    late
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
    let Some(db) = core.writable() else { return complete_before_sync(core, commands) };
    Writer::new(core, &db).take_in(commands);
    if let Err(error) = db.assume_synced() {
        core.fail(&error);
    }
    drop(db);
    // A failure latches.
    let _ = apply::durable(core);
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
    complete_before_sync(core, &mut commands);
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
            complete_before_sync(self.core, &mut commands);
            sync::complete(self.core, commands, &Err(Error::Closed));
        }
        // Lazy commands behind the last group are not durable yet; a failure has latched already.
        if self.core.database().is_some_and(|db| sync::now(self.core, &db).is_ok()) {
            let _ = apply::durable(self.core);
        }
        if let Some(error) = self.core.failure() {
            (self.on_failure)(&error);
        }
    }
}

fn next_group(core: &Core) -> Option<(Vec<Command>, Turn<'_, Command>)> {
    let (mut bytes, mut count) = (0, 0);
    let (mut alone, mut is_joined) = (false, false);
    let commands = core.commands.drain(|next| {
        let first = count == 0;
        let fits = first || !(alone || matches!(next.op, Op::Relocate(_)));
        alone = matches!(next.op, Op::Relocate(_));
        bytes += next.bytes;
        count += 1;
        let is_required = std::mem::replace(&mut is_joined, next.is_joined) || first;
        fits && (is_required || bytes <= GROUP_BYTES_MAX && count <= GROUP_COMMANDS_MAX)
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

/// Completes the appends that need not wait for the sync. The others are counted,
/// which holds back what comes behind them. Called within the turn, so in the order of commands.
fn complete_before_sync(core: &Core, commands: &mut [Command]) {
    plug::hold(|| {
        for command in commands {
            let Some(partition) = command.partition.as_ref().filter(|_| command.done.is_some())
            else {
                continue;
            };
            let early = command.is_relaxed() && !core.is_failed();
            if partition.completions.now_or_wait(early)
                && let Some(done) = command.done.take()
            {
                core.counters.append.observe_duration(command.accepted.elapsed());
                sync::call(done, &Ok(()));
            }
        }
    });
}

struct Writer<'db> {
    core: &'db Core,
    db: &'db Db,
    /// As [`Db::others`]. Most groups need none of them.
    others: OnceCell<[Family<'db>; 4]>,
    /// The bucket written last: looking up a family takes a lock and a string.
    bucket: Option<(BucketId, Family<'db>)>,
    /// Where the batches of the current group go.
    placement: Placement,
    contents: Contents,
    /// What the current group does to the bookkeeping rows.
    bookkeeping: Changes,
    effects: Effects,
    /// The journal's last sequence number after the last group.
    last_logged: u64,
}

impl<'db> Writer<'db> {
    fn new(core: &'db Core, db: &'db Db) -> Self {
        let (others, bucket, placement, contents, bookkeeping, effects) = Default::default();
        Self { core, db, others, bucket, placement, contents, bookkeeping, effects, last_logged: 0 }
    }

    fn home(&self, home: Home) -> &Family<'db> {
        let [meta, keys, compacted, node] = self.others.get_or_init(|| self.db.others());
        match home {
            Home::Meta => meta,
            Home::Keys => keys,
            Home::Compacted => compacted,
            Home::Node => node,
        }
    }

    fn meta(&self) -> &Family<'db> {
        self.home(Home::Meta)
    }

    /// Logs commands as one group, and completes those that need not wait for the sync.
    fn take_in(&mut self, commands: &mut [Command]) -> Route {
        let (core, mut route, mut is_completed) = (self.core, Route::Journal, false);
        if !core.is_failed() {
            let before_sync = |commands: &mut [Command]| {
                complete_before_sync(core, commands);
                is_completed = true;
            };
            // Every step may sync, as when it creates a bucket or a payload file, and so every step may hang.
            match core.write_latency.measure(|| self.write(commands, before_sync)) {
                Ok(taken) => route = taken,
                Err(error) => core.fail(&error),
            }
        }
        if !is_completed {
            complete_before_sync(core, commands);
        }
        route
    }

    /// `before_sync` is called if the group has a frame, once that is written.
    fn write(
        &mut self,
        commands: &mut [Command],
        before_sync: impl FnOnce(&mut [Command]),
    ) -> Result<Route> {
        debug_assert!(
            !commands.iter().any(awaits_relocation),
            "a relocation takes effect before the next command of its log is written"
        );
        assert!(
            commands.last().is_none_or(|last| !last.is_joined),
            "joined commands are in one write group"
        );
        let arranged = placement::arrange(commands);
        self.place(&arranged);
        // The last of a log's consecutive appends stands for all of them.
        let changed = placement::by_log(&arranged)
            .filter_map(|of_log| of_log.last())
            .filter_map(|last| Some((last.partition.clone()?, last.seq)));
        self.effects.commands.reserve(arranged.len());
        self.effects.commands.extend(changed);
        let has_relaxed = commands.iter().any(Command::is_relaxed);
        let route = match &*commands {
            [command @ Command { partition: Some(partition), op: Op::Relocate(piece), .. }] => {
                self.relocate(partition, piece, self.placement.takes(command, partition))?
            }
            _ => {
                let batch = self.build(&arranged)?;
                let begun = Instant::now();
                let route = self.commit(batch, has_relaxed, || before_sync(commands))?;
                self.core.counters.group_write.observe_duration(begun.elapsed());
                route
            }
        };
        // What no sync follows at once survives the process all the same.
        if has_relaxed || route == Route::Frame || commands.iter().all(|it| it.done.is_none()) {
            self.db.write_journal(has_relaxed)?;
        }
        // A family that is held keeps the SST files of its bucket from going.
        self.bucket = None;
        // Without the lock, this could be a checkpoint's batch that is in the journal and cannot be applied yet. The effects
        // would then stay pending after the next sync.
        let groups = self.core.groups.lock();
        self.last_logged = self.db.journal().last();
        drop(groups);
        self.core.unapplied.push(self.last_logged, std::mem::take(&mut self.effects));
        Ok(route)
    }

    /// The rows of arranged commands.
    fn build(&mut self, commands: &[&Command]) -> Result<WriteBatch> {
        let bytes = bytes_of(commands.iter().copied()) + commands.len() * COMMAND_OVERHEAD;
        let framed_bytes = self.placement.bytes;
        let mut batch = WriteBatch::with_capacity_bytes(bytes - framed_bytes + (1 << 10));
        self.bookkeeping.reserve(commands.len());
        for commands in placement::by_log(commands) {
            commands.iter().try_for_each(|command| self.add(command, &mut batch))?;
            if let Some(Command { partition: Some(partition), op, .. }) = commands.last() {
                self.track(partition, op, &mut batch);
            }
        }
        let counters = &self.core.counters;
        let is_change = !batch.is_empty() || !self.bookkeeping.is_empty();
        counters.changes.fetch_add(is_change.into(), Ordering::Relaxed);
        counters.group_bytes.observe((batch.size_in_bytes() + framed_bytes) as u64);
        counters.group_commands.observe(commands.len() as u64);
        Ok(batch)
    }

    fn add(&mut self, command: &Command, batch: &mut WriteBatch) -> Result<()> {
        let partition = command.partition.as_ref();
        match (&command.op, partition) {
            (Op::Node { key, value }, _) => batch.put_cf(self.home(Home::Node), key, value),
            (Op::Barrier | Op::Faults, _) => {}
            (Op::Relocate(_), _) => unreachable!("a relocation is a write group of its own"),
            (Op::Bucket { id, to }, _) => self.change_bucket(*id, *to, batch),
            (Op::Usage { id, usage }, _) => {
                self.put_usage(*id, *usage, batch);
            }
            (Op::Row { key, value }, _) => self.put_row(key, value, batch),
            (Op::Rows(changes), _) => self.change_rows(changes, batch),
            (Op::Append { records, committed, meta, .. }, Some(partition)) => {
                let is_framed = self.placement.takes(command, partition);
                self.append(partition, records, is_framed, batch)?;
                if let Some(committed) = committed {
                    let key = keys::of_log(Tag::Committed, partition.id);
                    self.bookkeeping.set_with(&key, |out| rows::put_opaque(out, committed));
                }
                if let Some(meta) = meta {
                    self.put_meta_rows(partition.id, meta, batch);
                }
            }
            (Op::Truncate(cut), Some(partition)) => {
                self.truncate_keys(partition.id, &cut.entered, cut.truncated.as_ref(), batch);
                self.change_rows(&cut.deletes, batch);
                self.put_log_start(partition.id, cut.log_start, batch);
                self.truncate(partition, cut.from, cut.to_last, batch)?;
                self.delete_epochs(partition.id, &cut.epochs, batch);
                self.cut_sparse(partition.id, &cut.sparse, cut.behind_compacted.as_ref(), batch);
            }
            (Op::Purge { row, epochs, all, compacted_end, log_start }, Some(partition)) => {
                self.put_log_start(partition.id, *log_start, batch);
                self.purge(partition, row, *all, *compacted_end, batch);
                self.delete_epochs(partition.id, epochs, batch);
            }
            (Op::Reset { row, log_start, epochs, compaction_rows }, Some(partition)) => {
                self.clear(partition, batch)?;
                self.delete_epochs(partition.id, epochs, batch);
                self.put_purged(partition.id, row, batch);
                self.put_log_start(partition.id, Some(*log_start), batch);
                self.change_rows(compaction_rows, batch);
            }
            (Op::Delete, Some(partition)) => self.delete(partition, batch)?,
            (_, None) => return Err(Error::Closed),
        }
        Ok(())
    }

    /// Keeps the rows of a log's end and faults in step with `op`.
    fn track(&mut self, partition: &Partition, op: &Op, batch: &mut WriteBatch) {
        let key = |tag| keys::of_log(tag, partition.id);
        match op {
            Op::Append { end, .. } => {
                let encode = |out: &mut Vec<u8>| rows::put_words(out, end.words());
                return self.bookkeeping.set_with(&key(Tag::End), encode);
            }
            Op::Truncate(cut) => {
                let end = EndRow { next: cut.from, offset: cut.end };
                self.bookkeeping.set(&key(Tag::End), &end.encode());
            }
            Op::Delete => {
                self.bookkeeping.supersede(&key(Tag::End));
                self.bookkeeping.supersede(&key(Tag::Committed));
            }
            _ => {}
        }
        self.save_faults(partition, batch);
    }

    fn change_bucket(&mut self, id: BucketId, to: Option<BucketState>, batch: &mut WriteBatch) {
        let mut buckets = self.core.buckets.lock();
        self.effects.flushes.extend(buckets.change(id, to, self.db, batch));
        self.bookkeeping.supersede(&keys::usage(id));
        if let Some(row) = buckets.usage_row(id) {
            batch.put_cf(self.meta(), keys::usage(id), row);
        }
        if to.is_none() {
            self.bookkeeping.supersede(&keys::payload_file(id));
        }
    }

    fn put_usage(&mut self, id: BucketId, usage: UsageRow, batch: &mut WriteBatch) {
        let set =
            |known: &mut UsageRow| *known = UsageRow { is_damaged: known.is_damaged, ..usage };
        batch.put_cf(self.meta(), keys::usage(id), self.core.buckets.lock().change_usage(id, set));
        self.bookkeeping.supersede(&keys::usage(id));
    }

    fn put_row(&mut self, key: &[u8], value: &[u8], batch: &mut WriteBatch) {
        batch.put_cf(self.meta(), key, value);
        if key.starts_with(&[Tag::End as u8]) || key.starts_with(&[Tag::Committed as u8]) {
            self.bookkeeping.supersede(key);
        }
        if key == [Tag::Checkpoint as u8, 0, 0, 0, 0] {
            batch.put_cf(self.home(Home::Node), keys::node(keys::CHECKPOINT_COPY), value);
        }
    }

    fn put_meta_rows(&self, id: PartitionId, meta: &MetaRows, batch: &mut WriteBatch) {
        let MetaRows { epochs, sparse, append_time, savings } = meta;
        if let Some(savings) = savings {
            batch.put_cf(self.meta(), keys::one(Tag::Savings, id), rows::savings(*savings));
        }
        for row in epochs {
            batch.put_cf(self.meta(), keys::epoch(id, row.term), rows::epoch(row));
        }
        for row in sparse {
            batch.put_cf(self.meta(), keys::sparse(id, row.offset), rows::sparse(row));
        }
        if let Some(row) = append_time {
            batch.put_cf(self.meta(), keys::append_time(id, row.first), rows::append_time(row));
        }
    }

    fn change_rows(&self, changes: &[RowChange], batch: &mut WriteBatch) {
        let family = |home: &Home| self.home(*home);
        for change in changes {
            match change {
                RowChange::Put { home, key, value } => batch.put_cf(family(home), key, value),
                RowChange::Delete { home, key } => batch.delete_cf(family(home), key),
                RowChange::DeleteRange { home, start, end } => {
                    delete_range(batch, family(home), start, end);
                }
                RowChange::Enter(rows) => {
                    for (key, value) in rows.iter() {
                        batch.put_cf(self.home(Home::Keys), key, value);
                    }
                }
            }
        }
    }

    /// Puts the records into the active bucket.
    fn append(
        &mut self,
        partition: &Arc<Partition>,
        records: &[StoredRecord],
        is_framed: bool,
        batch: &mut WriteBatch,
    ) -> Result<()> {
        let Some(first) = records.first() else { return Ok(()) };
        let bytes: usize = records.iter().map(|record| record.value.len()).sum();
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        let bucket = self.target(partition.class(), bytes, batch)?;
        self.begin_segment(partition, first, bucket, batch);
        let family = self.family(partition, bucket, first.index)?;
        for record in records {
            self.put_entry((partition, record), (bucket, &family), is_framed, batch)?;
            for (key, value) in record.rows.iter().flat_map(|rows| rows.iter()) {
                batch.put_cf(self.home(Home::Keys), key, value);
            }
        }
        let saved: usize = records.iter().map(|record| record::saved_bytes(&record.value)).sum();
        self.core.counters.appended_bytes.fetch_add(bytes + saved as u64, Ordering::Relaxed);
        Ok(())
    }

    /// The bucket that takes `bytes` more of `class`.
    fn target(
        &mut self,
        class: RetentionClass,
        bytes: u64,
        batch: &mut WriteBatch,
    ) -> Result<BucketId> {
        let before = batch.len();
        let (bucket, closed) = self.core.buckets.lock().target(class, bytes, self.db, batch)?;
        self.contents.opens_bucket |= batch.len() > before;
        self.effects.flushes.extend(closed);
        Ok(bucket)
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
        batch.put_cf(self.meta(), key, rows::segment(&segment));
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
}
