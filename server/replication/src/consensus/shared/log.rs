//! What consensus asks of the log of one partition: the engine's, or the simulation's in its tests.
//!
//! The contract is the engine's (`engine/src/log.rs`): a change can be read when its call returns, changes reach the
//! disk in the order of the calls, and `done` is called once a change is durable, in that order too.

use std::fmt::Debug;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use jangbu_engine::{
    Aborted, CleanRules, CleanStep, Entry, Epoch, Error, Fault, Faults, Index, LogId, LogState,
    NewEntry, Offset, PartitionId, PartitionLog, PayloadPart, Result, Settled, SyncListener,
};
use tokio::sync::oneshot;

/// Called once a change is durable, or with the reason why it never will be.
pub(crate) type Done = Box<dyn FnOnce(Result<()>) + Send>;

/// One partition's log. Clones share it.
pub trait Log: Clone + Debug + Send + Sync + 'static {
    /// Whether no read waits for a disk.
    const IN_MEMORY: bool = false;

    /// See [`PartitionLog::id`].
    fn id(&self) -> PartitionId;
    /// See [`PartitionLog::state`].
    fn state(&self) -> LogState;
    /// See [`PartitionLog::epochs`].
    fn epochs(&self) -> Vec<Epoch>;
    /// See [`PartitionLog::faults`].
    fn faults(&self) -> Faults {
        Faults::default()
    }
    /// See [`PartitionLog::outline`].
    fn outline(&self, _index: Index) -> Result<Option<Entry>> {
        Ok(None)
    }
    /// See [`PartitionLog::entries`].
    fn entries(
        &self,
        start: Index,
        end: Index,
        bytes_max: usize,
        part: PayloadPart,
    ) -> Result<Vec<Entry>>;
    /// See [`PartitionLog::stored_entries`].
    fn stored_entries(&self, start: Index, end: Index, bytes_max: usize) -> Result<Vec<Entry>> {
        self.entries(start, end, bytes_max, PayloadPart::Full)
    }
    /// See [`PartitionLog::cached_entries`].
    fn cached_entries(&self, start: Index, end: Index, bytes_max: usize, take: impl FnMut(Entry));
    /// See [`PartitionLog::is_index_cached`].
    fn is_index_cached(&self, index: Index) -> bool;
    /// See [`PartitionLog::is_queue_full`].
    fn is_queue_full(&self) -> bool {
        false
    }
    /// See [`PartitionLog::wait_for_queue`].
    fn wait_for_queue(&self) {}
    /// See [`PartitionLog::set_relaxed`].
    fn set_relaxed(&self, _relaxed: bool) {}
    /// See [`PartitionLog::set_leader`].
    fn set_leader(&self, _is_leader: bool) {}
    /// See [`PartitionLog::append`].
    fn append(&self, entries: Vec<NewEntry>, done: Done) -> Result<()>;
    /// See [`PartitionLog::append_shared`].
    fn append_shared(
        &self,
        entries: impl Iterator<Item = NewEntry>,
        listener: Arc<dyn SyncListener>,
    ) -> Result<Offset>;
    /// See [`PartitionLog::truncate_after`].
    fn truncate_after(&self, last: Option<Index>) -> Result<()>;
    /// See [`PartitionLog::purge`].
    fn purge(&self, upto: LogId) -> Result<()>;
    /// See [`PartitionLog::reset`].
    fn reset(&self, boundary: LogId, next_offset: Offset, done: Done) -> Result<()>;
    /// See [`PartitionLog::save_vote`].
    fn save_vote(&self, vote: Bytes, done: Done) -> Result<()>;
    /// See [`PartitionLog::vote`].
    fn vote(&self) -> Option<Bytes>;
    /// See [`PartitionLog::save_committed`].
    fn save_committed(&self, committed: &[u8]) -> Result<()>;
    /// See [`PartitionLog::committed`].
    fn committed(&self) -> Option<Bytes>;
    /// See [`PartitionLog::save_checkpoint`].
    fn save_checkpoint(&self, checkpoint: Bytes, done: Option<Done>) -> Result<()>;
    /// See [`PartitionLog::checkpoint`].
    fn checkpoint(&self) -> Result<Option<Bytes>>;
    /// See [`PartitionLog::set_log_start`].
    fn set_log_start(&self, start: Offset) -> Result<()>;
    /// See [`PartitionLog::read`].
    fn read(&self, from: Offset, until: Offset, bytes_max: usize) -> Result<Vec<Entry>>;
    /// See [`PartitionLog::clean`].
    fn clean(&self, rules: &CleanRules) -> Result<CleanStep>;
    /// See [`PartitionLog::settled`].
    fn settled(&self) -> Option<Settled>;
    /// See [`PartitionLog::cleaned_until`].
    fn cleaned_until(&self) -> Offset;
    /// See [`PartitionLog::settled_batches`].
    fn settled_batches(&self, from: Offset, until: Offset, bytes_max: usize) -> Result<Vec<Entry>>;
    /// See [`PartitionLog::stage`].
    fn stage(
        &self,
        begin: bool,
        batches: Vec<Bytes>,
        complete: Option<Offset>,
        done: Done,
    ) -> Result<()>;
    /// See [`PartitionLog::staged`].
    fn staged(&self) -> Option<Offset>;
    /// See [`PartitionLog::add_aborted`].
    fn add_aborted(&self, aborted: Aborted) -> Result<()>;
    /// See [`PartitionLog::aborted_floor`].
    fn aborted_floor(&self) -> Offset;
}

/// Whether a log holds this entry, or began behind it. Another entry in its place, and those behind that one, were never
/// committed if this one was.
pub(crate) fn holds(log: &impl Log, id: LogId) -> bool {
    let state = log.state();
    if state.purged.is_some_and(|purged| purged.index >= id.index) {
        return true;
    }
    let epochs = log.epochs();
    let begun = epochs.partition_point(|epoch| epoch.first_index <= id.index);
    let term = begun.checked_sub(1).and_then(|at| epochs.get(at)).map(|epoch| epoch.term);
    state.last.is_some_and(|last| last.index >= id.index) && term == Some(id.term)
}

impl Log for PartitionLog {
    fn id(&self) -> PartitionId {
        self.id()
    }

    fn state(&self) -> LogState {
        self.state()
    }

    fn epochs(&self) -> Vec<Epoch> {
        self.epochs()
    }

    fn faults(&self) -> Faults {
        self.faults()
    }

    fn outline(&self, index: Index) -> Result<Option<Entry>> {
        self.outline(index)
    }

    fn entries(
        &self,
        start: Index,
        end: Index,
        bytes_max: usize,
        part: PayloadPart,
    ) -> Result<Vec<Entry>> {
        self.entries(start, end, bytes_max, part)
    }

    fn stored_entries(&self, start: Index, end: Index, bytes_max: usize) -> Result<Vec<Entry>> {
        self.stored_entries(start, end, bytes_max)
    }

    fn cached_entries(&self, start: Index, end: Index, bytes_max: usize, take: impl FnMut(Entry)) {
        self.cached_entries(start, end, bytes_max, take);
    }

    fn is_index_cached(&self, index: Index) -> bool {
        self.is_index_cached(index)
    }

    fn is_queue_full(&self) -> bool {
        self.is_queue_full()
    }

    fn wait_for_queue(&self) {
        self.wait_for_queue();
    }

    fn set_relaxed(&self, relaxed: bool) {
        self.set_relaxed(relaxed);
    }

    fn set_leader(&self, is_leader: bool) {
        self.set_leader(is_leader);
    }

    fn append(&self, entries: Vec<NewEntry>, done: Done) -> Result<()> {
        self.append(entries, done)
    }

    fn append_shared(
        &self,
        entries: impl Iterator<Item = NewEntry>,
        listener: Arc<dyn SyncListener>,
    ) -> Result<Offset> {
        self.append_shared(entries, listener)
    }

    fn truncate_after(&self, last: Option<Index>) -> Result<()> {
        self.truncate_after(last)
    }

    fn purge(&self, upto: LogId) -> Result<()> {
        self.purge(upto)
    }

    fn reset(&self, boundary: LogId, next_offset: Offset, done: Done) -> Result<()> {
        self.reset(boundary, next_offset, done)
    }

    fn save_vote(&self, vote: Bytes, done: Done) -> Result<()> {
        self.save_vote(vote, done)
    }

    fn vote(&self) -> Option<Bytes> {
        self.vote()
    }

    fn save_committed(&self, committed: &[u8]) -> Result<()> {
        self.save_committed(committed)
    }

    fn committed(&self) -> Option<Bytes> {
        self.committed()
    }

    fn save_checkpoint(&self, checkpoint: Bytes, done: Option<Done>) -> Result<()> {
        self.save_checkpoint(checkpoint, done)
    }

    fn checkpoint(&self) -> Result<Option<Bytes>> {
        self.checkpoint()
    }

    fn set_log_start(&self, start: Offset) -> Result<()> {
        self.set_log_start(start)
    }

    fn read(&self, from: Offset, until: Offset, bytes_max: usize) -> Result<Vec<Entry>> {
        self.read(from, until, bytes_max)
    }

    fn clean(&self, rules: &CleanRules) -> Result<CleanStep> {
        self.clean_keeping_last_record(rules)
    }

    fn settled(&self) -> Option<Settled> {
        self.settled()
    }

    fn cleaned_until(&self) -> Offset {
        self.cleaned_until()
    }

    fn settled_batches(&self, from: Offset, until: Offset, bytes_max: usize) -> Result<Vec<Entry>> {
        self.settled_batches(from, until, bytes_max)
    }

    fn stage(
        &self,
        begin: bool,
        batches: Vec<Bytes>,
        complete: Option<Offset>,
        done: Done,
    ) -> Result<()> {
        self.stage(begin, batches, complete, done)
    }

    fn staged(&self) -> Option<Offset> {
        self.staged()
    }

    fn add_aborted(&self, aborted: Aborted) -> Result<()> {
        self.add_aborted(aborted)
    }

    fn aborted_floor(&self) -> Offset {
        self.aborted_floor()
    }
}

/// Errors of the engine as openraft takes them; the engine itself ends the process on a failed write.
pub(crate) fn to_io(error: Error) -> io::Error {
    io::Error::other(error)
}

/// Hands something to the engine and waits until it is durable.
pub(crate) async fn durably(hand_over: impl FnOnce(Done) -> Result<()>) -> io::Result<()> {
    let (done, durable) = oneshot::channel();
    let done = Box::new(move |result| {
        // The receiver is gone only when the group is being dropped.
        let _ = done.send(result);
    });
    hand_over(done).map_err(to_io)?;
    durable.await.map_err(io::Error::other)?.map_err(to_io)
}

/// Where a read has met damage, if that is why it failed.
pub(crate) fn corrupt_index(error: &io::Error) -> Option<Index> {
    match error.get_ref()?.downcast_ref()? {
        Error::Corrupt { index, .. } => Some(*index),
        _ => None,
    }
}

pub(crate) fn fault_at(log: &impl Log, index: Index) -> Option<Fault> {
    log.faults().entries.into_iter().find(|fault| fault.entries.contains(&index))
}

/// The id of an entry, without reading it.
pub(crate) fn id_at(log: &impl Log, index: Index) -> Option<LogId> {
    let epoch = log.epochs().into_iter().rfind(|epoch| epoch.first_index <= index)?;
    Some(LogId { term: epoch.term, index })
}
