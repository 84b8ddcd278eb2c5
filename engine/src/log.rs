//! One partition's log: append at the end, read anywhere, trim at the start.
//!
//! Invariants:
//! - Changes of one log happen in one order in memory and on disk: both are made under its lock.
//! - Readers see an entry from the moment `append` returns; what may be served is the caller's rule.
//!
//! Not here: appending (`append.rs`), reading the disk (`read.rs`), sizes and retention (`size.rs`), the state itself (`state.rs`), writing (`writer.rs`).

pub(crate) mod aborted;
mod append;
mod block_savings;
pub(crate) mod compaction;
pub(crate) mod cursor;
pub(crate) mod donate;
mod export;
mod faults;
mod give_up;
pub(crate) mod handle;
pub(crate) mod locate;
pub(crate) mod logs;
mod positions;
pub(crate) mod read;
pub(crate) mod recovery;
pub(crate) mod restore;
pub(crate) mod shared_read;
pub(crate) mod size;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use self::aborted::transactional_data;
use self::handle::Handle;
use self::read::{Walk, Want};
use crate::encoding::compaction::row::KeyRows;
use crate::encoding::entry::{Entry, EntryKind, Epoch, LogId, LogState, PayloadPart};
use crate::encoding::keys::{self, Tag};
use crate::encoding::record::Head;
use crate::encoding::rows::{self, SPARSE_BYTES};
use crate::error::{Error, Result};
use crate::ids::{Index, Offset, PartitionId};
use crate::options::RetentionClass;
use crate::state::command::{Committed, Op, RowChange};
use crate::state::completion::Done;
use crate::state::partition::Partition;
use crate::state::sparse::SparseIndex;
use crate::state::{Change, State};
use crate::store::read_error::{ENTRIES_RETRY_MAX, WRITE_RETRY_MAX, retry};

/// One partition's log. Clones share it.
#[derive(Debug, Clone)]
pub struct PartitionLog {
    pub(crate) handle: Arc<Handle>,
    pub(crate) partition: Arc<Partition>,
}

/// What a look at the entries behind a row of the sparse index reads at once.
pub(crate) const SCAN_BYTES: usize = 2 * SPARSE_BYTES;

/// Where a read begins.
struct Start {
    generation: u64,
    index: Index,
    /// Where it may end although its bytes are not used up.
    end: Index,
    /// The end the read may not pass.
    until: Offset,
    /// How much is worth reading at once.
    bytes: usize,
}

impl PartitionLog {
    pub(crate) fn new(handle: Arc<Handle>, partition: Arc<Partition>) -> Self {
        Self { handle, partition }
    }

    /// The partition.
    #[must_use]
    pub fn id(&self) -> PartitionId {
        self.partition.id
    }

    /// Both ends of the log, including what is appended and not yet durable.
    #[must_use]
    pub fn state(&self) -> LogState {
        self.partition.state.lock().log_state()
    }

    /// Whether the engine's queue is full, so that a write to any of its logs would block.
    #[must_use]
    pub fn is_queue_full(&self) -> bool {
        self.handle.core.queue_budget.taken() >= self.handle.core.queue_budget.bytes_max()
    }

    /// Blocks until the engine's queue has space or the engine is closed. Nothing is reserved.
    pub fn wait_for_queue(&self) {
        // The write that follows reports a closed engine.
        let _ = self.handle.core.queue_budget.take(0);
    }

    /// Whether appends of batches are completed once they are written, and synced within 50 ms, instead of
    /// once they are synced. Takes effect for what is appended after the call. Everything else, including
    /// transactional batches and markers, always waits for its sync, and completions keep the order of their calls.
    pub fn set_relaxed(&self, relaxed: bool) {
        self.partition.completions.relaxed.store(relaxed, Ordering::Release);
    }

    /// Removes every entry after `last` (all of them for `None`); the end offset moves back with
    /// them. Effective for readers on return, ordered before later appends on disk. May block: it reads the disk, and in a
    /// keyed log waits for a step of the cleaner.
    ///
    /// # Errors
    /// [`crate::Error::InvalidAppend`] below the purged index or [`PartitionLog::cleaned_until`], [`crate::Error::Closed`].
    pub fn truncate_after(&self, last: Option<Index>) -> Result<()> {
        // A step of the cleaner relies on the entries below its bound, which counts only once the step has ended.
        let is_keyed = self.partition.is_keyed.load(Ordering::Relaxed);
        let _maintaining = is_keyed.then(|| self.partition.maintaining.lock());
        let state = self.partition.live()?;
        let (first, next, compaction) = (state.first, state.next_index(), state.compaction);
        let purged = state.purged.map(|row| row.purged.index);
        drop(state);
        let compacted_upto =
            (compaction.compacted_end > Offset(0)).then_some(compaction.compacted_upto.index);
        let refused = |what| {
            let last = last.unwrap_or_default();
            let reason = format!("cannot truncate after index {last}: {what}");
            Err(Error::InvalidAppend { partition: self.id(), reason })
        };
        if last.is_some_and(|last| purged.is_some_and(|purged| last < purged)) {
            return refused("it has been purged");
        }
        if compacted_upto.is_some_and(|compacted_upto| {
            last.unwrap_or_default() < compacted_upto && compacted_upto >= first
        }) {
            return refused("later entries are already compacted");
        }
        let last = last.filter(|last| *last >= first);
        let from = last.map_or(first, |last| Index(last.0.saturating_add(1)));
        let is_cleaning = compaction.compacted_end < compaction.pass_until;
        if is_cleaning && from < next && self.end_after(last)? < compaction.pass_until {
            return refused(
                "compaction has removed or marked records that later entries supersede",
            );
        }
        let (mut rows, mut unread) = if compaction.keyed {
            self.indexed_after(last, from..next)?
        } else {
            Default::default()
        };
        self.change(last, |state, head| {
            let mut change = match last {
                Some(_) => state.truncate_after(self.id(), Some(head?)),
                None => state.truncate_after(self.id(), None),
            }?;
            if let Op::Truncate(truncation) = &mut change.op {
                truncation.deletes.append(&mut unread);
                truncation.entered = std::mem::take(&mut rows);
                self.handle.core.starts.truncate(self.id(), state.truncated);
                if let (Some(start), true) = (truncation.log_start, compaction.keyed) {
                    self.handle.core.starts.lower(self.id(), start);
                }
            }
            Some(change)
        })
    }

    /// Forgets the Raft entries up to and including `upto` (which may lie beyond the end, then the
    /// log is empty and goes on behind it). Does not move the log start offset beyond the first kept
    /// batch. Lazy: not synced for itself.
    ///
    /// # Errors
    /// [`crate::Error::Closed`].
    pub fn purge(&self, upto: LogId) -> Result<()> {
        loop {
            let boundary = retry(WRITE_RETRY_MAX, || self.boundary(upto.index))?;
            let mut outdated = false;
            self.handle.core.submit(&self.partition, 0, None, |state| {
                outdated = state.generation != boundary.generation;
                let purge =
                    |state: &mut State| state.purge(upto, boundary.next_offset, boundary.position);
                Ok(if outdated { None } else { purge(state) })
            })?;
            if !outdated {
                return Ok(());
            }
        }
    }

    /// Resets an empty or outdated log to begin behind `boundary` with `next_offset` (a follower that
    /// got a boundary snapshot). `done` is called once durable.
    ///
    /// # Errors
    /// [`crate::Error::InvalidAppend`] for a negative offset, [`crate::Error::Closed`].
    pub fn reset(
        &self,
        boundary: LogId,
        next_offset: Offset,
        done: Box<dyn FnOnce(Result<()>) + Send>,
    ) -> Result<()> {
        if next_offset < Offset(0) {
            let reason = format!("invalid start offset {next_offset}");
            return Err(Error::InvalidAppend { partition: self.id(), reason });
        }
        self.handle.core.submit(&self.partition, 0, Some(done), |state| {
            self.handle.core.starts.reset(self.id());
            Ok(Some(state.reset(self.id(), boundary, next_offset)))
        })
    }

    /// Stores the group's vote (opaque), in one order with appends; `done` once durable.
    ///
    /// # Errors
    /// [`crate::Error::Closed`].
    pub fn save_vote(&self, vote: Bytes, done: Box<dyn FnOnce(Result<()>) + Send>) -> Result<()> {
        let row = self.row(Tag::Vote, &vote);
        self.note_change();
        let core = &self.handle.core;
        core.submit_row(&self.partition, row, Some(done), |state, _| state.vote = Some(vote))
    }

    /// The vote saved last.
    #[must_use]
    pub fn vote(&self) -> Option<Bytes> {
        self.partition.state.lock().vote.clone()
    }

    /// Remembers the committed position (opaque). Lazy: it goes to the disk with the next append or
    /// [`Engine::save_commit_positions`](crate::Engine::save_commit_positions), and is forgotten by a crash before that.
    ///
    /// # Errors
    /// [`Error::Closed`], [`Error::Deleted`].
    pub fn save_committed(&self, committed: &[u8]) -> Result<()> {
        if self.handle.core.is_closed() {
            return Err(Error::Closed);
        }
        let mut state = self.partition.live()?;
        state.committed = Some(Committed::from_slice(committed));
        state.committed_moved = true;
        drop(state);
        self.note_change();
        Ok(())
    }

    /// The committed position saved last.
    #[must_use]
    pub fn committed(&self) -> Option<Bytes> {
        self.partition.state.lock().committed.as_deref().map(Bytes::copy_from_slice)
    }

    /// Stores the state machine's checkpoint (opaque), ordered after the appends before it. Lazy unless
    /// `done` is given, which is called once durable.
    ///
    /// # Errors
    /// [`crate::Error::Closed`].
    pub fn save_checkpoint(
        &self,
        checkpoint: Bytes,
        done: Option<Box<dyn FnOnce(Result<()>) + Send>>,
    ) -> Result<()> {
        let row = self.row(Tag::Checkpoint, &checkpoint);
        self.handle.core.submit_row(&self.partition, row, done, |state, seq| {
            state.checkpoint = Some((seq, checkpoint));
        })
    }

    /// The checkpoint saved last.
    ///
    /// # Errors
    /// [`crate::Error::Storage`].
    pub fn checkpoint(&self) -> Result<Option<Bytes>> {
        if let Some((_, checkpoint)) = &self.partition.live()?.checkpoint {
            return Ok(Some(checkpoint.clone()));
        }
        recovery::opaque(&*self.handle.core.read()?, self.id(), Tag::Checkpoint)
            .inspect_err(|error| self.handle.core.corrupt_reads.note_if_new(error))
    }

    /// Entries with `start <= index < end`, stopping after `bytes_max` of payload but returning at
    /// least one if there is one. Also those not yet durable. May read the disk, and waits out a lack of
    /// file descriptors.
    ///
    /// # Errors
    /// [`crate::Error::Corrupt`], [`crate::Error::Storage`], [`crate::Error::Deleted`].
    pub fn entries(
        &self,
        start: Index,
        end: Index,
        bytes_max: usize,
        part: PayloadPart,
    ) -> Result<Vec<Entry>> {
        self.read_entries(bytes_max, |walk, mut budget| {
            walk.run(start, end, |head| budget.wants(head, part))
        })
    }

    /// As [`PartitionLog::entries`] with whole payloads, but batches that are [compressed at rest](crate::at_rest) stay so: for
    /// appending them to another replica. `bytes_max` counts uncompressed bytes.
    ///
    /// # Errors
    /// As [`PartitionLog::entries`].
    pub fn stored_entries(&self, start: Index, end: Index, bytes_max: usize) -> Result<Vec<Entry>> {
        self.read_entries(bytes_max, |walk, mut budget| {
            walk.run_stored(start, end, |head| budget.wants(head, PayloadPart::Full))
        })
    }

    /// Passes to `take` what [`PartitionLog::stored_entries`] would return, if the entry at `start` is in memory, and otherwise
    /// nothing. `take` runs under the log's lock.
    pub fn cached_entries(
        &self,
        start: Index,
        end: Index,
        bytes_max: usize,
        mut take: impl FnMut(Entry),
    ) {
        let Ok(state) = self.check_open().and_then(|()| self.partition.live()) else { return };
        let (cached, mut budget) = (state.tail.iter_from(start), Budget::new(bytes_max));
        for entry in cached.into_iter().flatten().take_while(|entry| entry.index < end) {
            if budget.wants(&Head::of(entry), PayloadPart::Full) == Want::Stop {
                break;
            }
            take(entry.clone());
        }
    }

    fn read_entries(
        &self,
        bytes_max: usize,
        read: impl Fn(Walk<'_>, Budget) -> Result<Option<Vec<Entry>>>,
    ) -> Result<Vec<Entry>> {
        self.check_open()?;
        loop {
            let generation = self.partition.live()?.generation;
            let taken = retry(ENTRIES_RETRY_MAX, || {
                read(self.walk(generation, bytes_max), Budget::new(bytes_max))
            })?;
            if let Some(taken) = taken {
                return Ok(taken);
            }
        }
    }

    /// Whole record batches from the one that holds `from` up to, not including, offset `until`, at
    /// most `bytes_max` (from the disk sometimes a little less than would fit) but at least one batch when there is one. `from == until` gives none, and so
    /// does a batch that ends behind `until`. May read the disk when [`PartitionLog::is_cached`] is
    /// false.
    ///
    /// # Errors
    /// [`crate::Error::OffsetOutOfRange`] below the log start or above `until`,
    /// [`crate::Error::Corrupt`], [`crate::Error::Storage`], [`crate::Error::Deleted`].
    pub fn read(&self, from: Offset, until: Offset, bytes_max: usize) -> Result<Vec<Entry>> {
        self.read_batches(from, until, bytes_max, false)
    }

    /// See [`PartitionLog::read`] and [`Walk::is_shared`].
    fn read_batches(
        &self,
        from: Offset,
        until: Offset,
        bytes_max: usize,
        is_shared: bool,
    ) -> Result<Vec<Entry>> {
        self.check_open()?;
        loop {
            let mut budget = Budget::new(bytes_max);
            let (mut compacted, next) = self.read_compacted(from, until, &mut budget)?;
            let Some(next) = next else { return Ok(compacted) };
            let behind = self.read_behind(next, until, budget, is_shared)?;
            // What was compacted meanwhile may have been purged, and would lie in neither.
            let is_whole = self.partition.live()?.compaction.compacted_end <= next;
            match (compacted.is_empty(), is_whole) {
                (true, true) => return Ok(behind),
                (true, false) => {}
                (false, true) => {
                    compacted.extend(behind);
                    return Ok(compacted);
                }
                (false, false) => return Ok(compacted),
            }
        }
    }

    /// Has something looked for in the compacted part and behind it until no cleaning comes between the two.
    fn in_both<T>(&self, look: impl Fn() -> Result<T>) -> Result<T> {
        loop {
            let compacted_end = self.partition.live()?.compaction.compacted_end;
            let found = look()?;
            if self.partition.live()?.compaction.compacted_end == compacted_end {
                return Ok(found);
            }
        }
    }

    /// Batches behind the compacted part.
    fn read_behind(
        &self,
        from: Offset,
        until: Offset,
        left: Budget,
        is_shared: bool,
    ) -> Result<Vec<Entry>> {
        loop {
            let bytes_max = left.left;
            let Some(start) = self.start(from, until, bytes_max)? else { return Ok(Vec::new()) };
            let mut budget = left.clone();
            let walk = Walk { is_shared, ..self.walk(start.generation, start.bytes).over_gaps() };
            let taken = walk.run(start.index, start.end, |head| {
                if head.kind != EntryKind::Batch || head.next_offset() <= from {
                    Want::Skip
                } else if head.next_offset() <= start.until {
                    budget.wants(head, PayloadPart::Full)
                } else {
                    Want::Stop
                }
            })?;
            if let Some(taken) = taken {
                return Ok(taken);
            }
        }
    }

    /// Whether a read from `from` is served from memory without touching the disk.
    #[must_use]
    pub fn is_cached(&self, from: Offset) -> bool {
        let state = self.partition.state.lock();
        if from < state.compaction.compacted_end && from >= state.log_start {
            return false;
        }
        from >= state.end || from < state.log_start || state.tail.find(from).is_some()
    }

    /// Whether RocksDB has yet to get a change of this log. An append completes before that. Always false for a
    /// relaxed log, whose changes wait for the next background sync.
    #[cfg(feature = "failpoints")]
    #[must_use]
    pub fn awaits_apply(&self) -> bool {
        let is_relaxed = self.partition.completions.relaxed.load(Ordering::Acquire);
        !is_relaxed && self.check_open().is_ok() && self.partition.state.lock().has_unwritten()
    }

    /// Whether the entry at `index`, and so every entry after it, is served from memory.
    #[must_use]
    pub fn is_index_cached(&self, index: Index) -> bool {
        let state = self.partition.state.lock();
        state.tail.first().is_some_and(|first| first <= index)
    }

    /// The first batch that holds `from` or follows it, below `until`, and whose max timestamp is at least `timestamp`
    /// (ms), found through the sparse index and then headers; `None` when there is none.
    ///
    /// # Errors
    /// As [`PartitionLog::read`].
    pub fn find_timestamp(
        &self,
        timestamp: i64,
        from: Offset,
        until: Offset,
    ) -> Result<Option<Entry>> {
        self.check_open()?;
        self.in_both(|| match self.find_compacted_timestamp(timestamp, from, until)? {
            Some(entry) => Ok(Some(entry)),
            None => self.find_timestamp_behind(timestamp, from, until),
        })
    }

    fn find_timestamp_behind(
        &self,
        timestamp: i64,
        from: Offset,
        until: Offset,
    ) -> Result<Option<Entry>> {
        loop {
            let state = self.partition.live()?;
            let (generation, first) = (state.generation, state.first);
            let (from, until) = (from.max(state.floor()), until.min(state.end));
            drop(state);
            self.settle()?;
            let index = {
                let db = self.handle.core.read()?;
                let mut rows = SparseIndex::new(&db, self.id());
                let row = match rows.before_timestamp(timestamp, from, until)? {
                    None => rows.floor(from)?,
                    row => row,
                };
                row.map_or(first, |row| row.index.max(first))
            };
            let mut found = false;
            let taken = self.walk(generation, SCAN_BYTES).over_gaps().run(
                index,
                Index(u64::MAX),
                |head| {
                    if found || head.next_offset() > until {
                        return Want::Stop;
                    }
                    found = head.kind == EntryKind::Batch
                        && head.next_offset() > from
                        && head.max_timestamp >= timestamp;
                    if found { Want::Take(PayloadPart::Full) } else { Want::Skip }
                },
            )?;
            if let Some(mut taken) = taken {
                return Ok(taken.pop());
            }
        }
    }

    /// The batch below `until` with the largest max timestamp, the first of them on a tie.
    ///
    /// # Errors
    /// As [`PartitionLog::read`].
    pub fn find_max_timestamp(&self, until: Offset) -> Result<Option<Entry>> {
        self.check_open()?;
        self.in_both(|| {
            let compacted = self.find_max_compacted_timestamp(until)?;
            let behind = self.find_max_timestamp_behind(until)?;
            Ok(match (compacted, behind) {
                (Some(compacted), Some(behind))
                    if compacted.max_timestamp < behind.max_timestamp =>
                {
                    Some(behind)
                }
                (compacted, behind) => compacted.or(behind),
            })
        })
    }

    fn find_max_timestamp_behind(&self, until: Offset) -> Result<Option<Entry>> {
        let row = {
            let db = self.handle.core.read()?;
            SparseIndex::new(&db, self.id()).floor(Offset(until.0.saturating_sub(1)))?
        };
        let floor = self.partition.live()?.floor();
        let row = row.filter(|row| row.offset >= floor);
        let before = row.map_or(i64::MIN, |row| row.max_timestamp_before);
        let tail = self.max_timestamp_from(row.map_or(Index(0), |row| row.index), until)?;
        if row.is_none() || tail.is_some_and(|tail| tail > before) {
            return tail
                .map_or(Ok(None), |tail| self.find_timestamp_behind(tail, Offset(0), until));
        }
        if let Some(entry) = self.find_timestamp_behind(before, Offset(0), until)? {
            return Ok(Some(entry));
        }
        // What the index says was truncated or purged meanwhile: look at every header.
        let max = self.max_timestamp_from(Index(0), until)?;
        max.map_or(Ok(None), |max| self.find_timestamp_behind(max, Offset(0), until))
    }

    /// Changes the retention class: batches appended from now on go to buckets of `class`. Lazy: durable
    /// with a later sync.
    ///
    /// # Errors
    /// [`crate::Error::Closed`].
    pub fn set_class(&self, class: RetentionClass) -> Result<()> {
        if !self.partition.set_class(class) {
            return Ok(());
        }
        self.handle.core.submit_row(&self.partition, self.partition.row(), None, |_, _| ())
    }

    /// Every term in the log with its first index and start offset, oldest first. The first one may
    /// begin in the purged part.
    #[must_use]
    pub fn epochs(&self) -> Vec<Epoch> {
        self.partition.state.lock().epochs.clone()
    }

    /// Moves the log start offset forward to `start` (never back, never past the end). Readers see it
    /// at once; durable with a later sync.
    ///
    /// # Errors
    /// [`crate::Error::OffsetOutOfRange`], [`crate::Error::Closed`].
    pub fn set_log_start(&self, start: Offset) -> Result<()> {
        let (key, value) = (keys::one(Tag::LogStart, self.id()), rows::offset(start));
        // Compaction may drop rows of keys once it is durable.
        let (starts, id) = (self.handle.core.starts.clone(), self.id());
        let keyed = self.partition.live()?.compaction.keyed;
        let done: Option<Done> = keyed.then(|| -> Done {
            Box::new(move |result| {
                if result.is_ok() {
                    starts.raise(id, start);
                }
            })
        });
        self.handle.core.submit(&self.partition, 0, done, |state| {
            if start > state.end {
                return Err(self.out_of_range(start, state.log_start, state.end));
            }
            if start <= state.log_start {
                return Ok(None);
            }
            state.set_log_start(start);
            let seq = state.next_seq();
            let op = Op::Row { key, value };
            Ok(Some(Change { op, seq, cached: 0, freed: 0 }))
        })
    }

    pub(crate) fn check_open(&self) -> Result<()> {
        if self.handle.core.is_closed() { Err(Error::Closed) } else { Ok(()) }
    }

    /// The key index rows of `entries`, which follow `last`; or, if one of them is damaged, the changes that delete those rows.
    fn indexed_after(
        &self,
        last: Option<Index>,
        entries: std::ops::Range<Index>,
    ) -> Result<(Vec<KeyRows>, Vec<RowChange>)> {
        match self.rows_of_entries(entries.start, entries.end) {
            Err(Error::Corrupt { .. }) => self.barrier()?,
            rows => return Ok((rows?, Vec::new())),
        }
        let end = self.partition.live()?.held().offsets.end;
        Ok((Vec::new(), self.delete_key_rows(&(self.end_after(last)?..end))?))
    }

    /// The end offset that a truncation after `last`, which is held, leaves.
    fn end_after(&self, last: Option<Index>) -> Result<Offset> {
        let start = self.partition.live()?.held().offsets.start;
        Ok(self.head(last)?.1.map_or(start, |head| head.next_offset()))
    }

    /// The rows of the key index that the entries `from..next` added.
    fn rows_of_entries(&self, from: Index, next: Index) -> Result<Vec<KeyRows>> {
        let (mut rows, mut at) = (Vec::new(), from);
        while at < next {
            let entries = self.entries(at, next, SCAN_BYTES, PayloadPart::Full)?;
            let state = self.partition.live()?;
            let (area, unindexed) = (state.area(self.id()), state.unindexed.above(Offset(0)));
            drop(state);
            let has_rows = |entry: &&Entry| {
                let is_waiting =
                    unindexed.as_ref().is_some_and(|at| at.contains(&entry.base_offset));
                entry.kind == EntryKind::Batch
                    && !(is_waiting && transactional_data(&entry.payload).is_some())
            };
            let Some(last) = entries.last() else { break };
            at = Index(last.index.0 + 1);
            for entry in entries.iter().filter(has_rows) {
                let mut of = KeyRows::of(&entry.payload, entry.index);
                of.place(area, entry.base_offset);
                rows.push(of);
            }
        }
        Ok(rows)
    }

    /// A read that is likely to take `bytes`.
    pub(crate) fn walk(&self, generation: u64, bytes: usize) -> Walk<'_> {
        Walk::new(&self.handle.core, &self.partition, generation, bytes)
    }

    fn row(&self, tag: Tag, bytes: &[u8]) -> (Vec<u8>, Vec<u8>) {
        (keys::one(tag, self.id()), rows::opaque(bytes))
    }

    pub(crate) fn out_of_range(&self, requested: Offset, start: Offset, end: Offset) -> Error {
        Error::OffsetOutOfRange { partition: self.id(), requested, start, end }
    }

    /// Where a read of `from..until` begins; `None` when there is nothing to read.
    fn start(&self, from: Offset, until: Offset, bytes_max: usize) -> Result<Option<Start>> {
        let state = self.partition.live()?;
        let until = until.min(state.end);
        if from < state.log_start || from > until {
            return Err(self.out_of_range(from, state.log_start, until));
        }
        if from == until {
            return Ok(None);
        }
        let generation = state.generation;
        let first = rows::SparseRow {
            offset: state.floor(),
            index: state.first,
            max_timestamp_before: i64::MIN,
            position: state.purged.map_or(0, |row| row.position),
        };
        let cached = state.tail.find(from);
        drop(state);
        let (index, end, bytes) = match cached {
            Some(index) => (index, None, bytes_max),
            None => {
                self.settle()?;
                let db = self.handle.core.read()?;
                let piece = SparseIndex::new(&db, self.id()).piece(from, bytes_max, first)?;
                (piece.start, piece.end, piece.bytes)
            }
        };
        let end = end.unwrap_or(Index(u64::MAX));
        Ok(Some(Start { generation, index, end, until, bytes }))
    }

    /// Changes the log with what stands at `index`, which may have to be read from disk first.
    fn change(
        &self,
        index: Option<Index>,
        mut change: impl FnMut(&mut State, Option<Head>) -> Option<Change>,
    ) -> Result<()> {
        loop {
            let (generation, head) = retry(WRITE_RETRY_MAX, || self.head(index))?;
            let mut outdated = false;
            self.handle.core.submit(&self.partition, 0, None, |state| {
                outdated = state.generation != generation;
                Ok(if outdated { None } else { change(state, head) })
            })?;
            if !outdated {
                return Ok(());
            }
        }
    }

    pub(crate) fn head(&self, index: Option<Index>) -> Result<(u64, Option<Head>)> {
        loop {
            let state = self.partition.live()?;
            let generation = state.generation;
            let Some(index) = index else { return Ok((generation, None)) };
            let held = state.first <= index && index < state.next_index();
            let cached = state.head(index);
            drop(state);
            if !held || cached.is_some() {
                return Ok((generation, cached));
            }
            let end = Index(index.0.saturating_add(1));
            let mut found = None;
            let taken = self.walk(generation, 0).over_gaps().run(index, end, |head| {
                found = Some(*head);
                Want::Skip
            })?;
            if taken.is_some() {
                return Ok((
                    generation,
                    found.map(|head| self.ending_at(index, head)).transpose()?,
                ));
            }
        }
    }

    /// Shortens `head`, if it stands for a gap, to end with `index`. Inside a gap, offsets are known only where a term ends.
    fn ending_at(&self, index: Index, head: Head) -> Result<Head> {
        if head.index == index {
            return Ok(head);
        }
        let state = self.partition.live()?;
        let next = state.epochs.iter().find(|epoch| epoch.first_index.0 == index.0 + 1);
        let known = next.zip(state.term_at(index));
        let (next, term) = known.ok_or_else(|| self.partition.corrupt(index, "entry (missing)"))?;
        Ok(Head::ending(LogId { term, index }, next.start_offset))
    }

    fn max_timestamp_from(&self, index: Index, until: Offset) -> Result<Option<i64>> {
        loop {
            let state = self.partition.live()?;
            let (generation, from) = (state.generation, state.floor());
            drop(state);
            let mut max = None;
            let walked = self.walk(generation, SCAN_BYTES).run(index, Index(u64::MAX), |head| {
                if head.next_offset() > until {
                    return Want::Stop;
                }
                if head.kind == EntryKind::Batch && head.next_offset() > from {
                    max = max.max(Some(head.max_timestamp));
                }
                Want::Skip
            })?;
            if walked.is_some() {
                return Ok(max);
            }
        }
    }
}

/// The bytes a read may still return.
#[derive(Debug, Clone)]
pub(crate) struct Budget {
    pub(crate) left: usize,
    empty: bool,
}

impl Budget {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { left: bytes_max, empty: true }
    }

    /// What to do with the entry: the first is always within the budget.
    pub(crate) fn wants(&mut self, head: &Head, part: PayloadPart) -> Want {
        if head.payload_bytes > self.left && !self.empty {
            return Want::Stop;
        }
        self.empty = false;
        self.left = self.left.saturating_sub(head.payload_bytes);
        if self.left == 0 { Want::Last(part) } else { Want::Take(part) }
    }
}

/// Waits until what `send` asked for is durable.
pub(crate) fn wait(send: impl FnOnce(Done) -> Result<()>) -> Result<()> {
    let (sender, receiver) = std::sync::mpsc::sync_channel(1);
    send(Box::new(move |result| {
        // The receiver waits below for as long as this can be called.
        let _ = sender.send(result);
    }))?;
    #[cfg(feature = "simulation")]
    if let Some(stepper) = crate::write::stepping::Stepper::current() {
        return receiver.try_recv().unwrap_or_else(|_| stepper.wait());
    }
    receiver.recv().unwrap_or(Err(Error::Closed))
}
