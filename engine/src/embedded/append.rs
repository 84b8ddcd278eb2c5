//! The queue of appends, and the thread that hands them to the engine, which may block.
//!
//! Small appends to one log that wait here together share a batch, as in a Kafka producer. None waits for that.
//!
//! Invariants:
//! - The appends to a log reach the engine in the order in which they were queued, and each is completed exactly once.
//! - A log's synced end moves before the append completes, so its caller can read it.
//! - An append's failure reaches its future, or else the next flush or close.
//!
//! Bound: queued records belong to their future. Those whose future was dropped take at most [`ABANDONED_BYTES_MAX`], and one more append.

use std::collections::VecDeque;
use std::ops::Range;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use bytes::Bytes;
use jangbu_panics::sync::{Condvar, Mutex};

use super::catalog::OpenLog;
use super::error::{Error, Result};
use super::park::block_on;
use super::record::Batch;
use super::tail::Tail;
use crate::encoding::entry::{EntryKind, LogState, NewEntry};
use crate::ids::{Index, Term};
use crate::maintenance::disk::{Budget, Grant, Priority, RETRY};
use crate::state::completion::SyncListener;

/// The term of every entry.
pub(super) const TERM: Term = Term(1);
const ABANDONED_BYTES_MAX: usize = 64 << 20;
/// Appends share a batch up to this size. Reading one of its records reads all of it.
const SHARED_BYTES_MAX: usize = 32 << 10;
/// What a queued append takes beside its batch, about.
const JOB_BYTES: usize = 256;
/// How long an append waits for disk space that other writes hold only for the moment.
const PATIENCE: Duration = Duration::from_secs(2);

type Offsets = Result<Range<u64>>;

/// What a batch and the futures of its appends share.
#[derive(Debug, Default)]
struct Slot {
    /// Its first offset.
    result: Option<Result<u64>>,
    /// One for each future that has had to wait.
    wakers: Vec<Option<Waker>>,
    /// The size of the appends whose futures were dropped while it was queued.
    abandoned_bytes: usize,
    has_left_queue: bool,
    /// Whether a future was dropped before there was a result.
    is_abandoned: bool,
}

/// What is left of the appends whose futures were dropped.
#[derive(Debug, Default)]
struct Abandoned {
    queued_bytes: AtomicUsize,
    /// The first failure that has not been reported.
    failure: Mutex<Option<Error>>,
}

impl Abandoned {
    fn note(&self, result: &Result<u64>) {
        if let Err(error) = result {
            self.failure.lock().get_or_insert_with(|| error.clone());
        }
    }
}

/// Completes the futures of a batch with the first result that it gets, if need be by being dropped.
#[derive(Debug)]
struct Completion {
    slot: Arc<Mutex<Slot>>,
    abandoned: Arc<Abandoned>,
    tail: Arc<Tail>,
    /// Those of the batch. Set before the engine gets it.
    offsets: OnceLock<Range<u64>>,
    /// [`Queue::settle`] waits until this is dropped.
    _pending: mpsc::Sender<()>,
}

impl Completion {
    fn complete(&self, result: impl FnOnce() -> Result<u64>) {
        let mut slot = self.slot.lock();
        let is_abandoned = std::mem::take(&mut slot.is_abandoned);
        let result = slot.result.get_or_insert_with(result);
        if is_abandoned {
            self.abandoned.note(result);
        }
        let wakers = std::mem::take(&mut slot.wakers);
        drop(slot);
        wakers.into_iter().flatten().for_each(Waker::wake);
    }
}

impl SyncListener for Completion {
    fn synced(self: Arc<Self>, _last: Index, result: crate::error::Result<()>) {
        let offsets = self.offsets.get().expect("they are set before the append");
        let result = result.map(|()| self.tail.advance(offsets.end));
        self.complete(|| result.map(|()| offsets.start).map_err(Error::of));
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        self.complete(|| Err(Error::Io("the store has stopped during an append".to_owned())));
    }
}

#[derive(Debug)]
struct Job {
    log: Arc<OpenLog>,
    batch: Batch,
    queued: Instant,
    completion: Arc<Completion>,
}

#[derive(Debug, Default)]
struct Jobs {
    waiting: VecDeque<Job>,
    /// Each batch since the last [`Queue::settle`] holds a sender.
    pending: Option<(mpsc::Sender<()>, mpsc::Receiver<()>)>,
    is_closed: bool,
}

impl Jobs {
    /// The last job of `log`, unless it has been taken.
    fn last_of(&mut self, log: &Arc<OpenLog>) -> Option<&mut Job> {
        // Jobs are taken all at once, so a place that holds a job of this log is current.
        let job = self.waiting.get_mut(log.place_in_queue.load(Ordering::Relaxed))?;
        Arc::ptr_eq(&job.log, log).then_some(job)
    }
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    jobs: Mutex<Jobs>,
    changed: Condvar,
    abandoned: Arc<Abandoned>,
    /// Held by [`Queue::settle`], so that a second call also waits for what the first waits for.
    settling: Mutex<()>,
}

impl Queue {
    /// Never blocks.
    pub(super) fn push(&self, log: &Arc<OpenLog>, batch: Batch) -> Append {
        if self.abandoned.queued_bytes.load(Ordering::Relaxed) >= ABANDONED_BYTES_MAX {
            return self.ready(Err(Error::Overloaded));
        }
        let (bytes, count) = (batch.size(), u64::from(batch.count()));
        let mut jobs = self.jobs.lock();
        if jobs.is_closed {
            return self.ready(Err(log.error(crate::error::Error::Closed)));
        }
        let last = jobs.last_of(log).filter(|job| job.batch.size() + bytes <= SHARED_BYTES_MAX);
        let (slot, first) = if let Some(job) = last {
            let first = u64::from(job.batch.count());
            job.batch.extend(&batch);
            (Arc::clone(&job.completion.slot), first)
        } else {
            let (slot, queued) = (Arc::default(), Instant::now());
            let completion = Arc::new(Completion {
                slot: Arc::clone(&slot),
                abandoned: Arc::clone(&self.abandoned),
                tail: Arc::clone(&log.tail),
                offsets: OnceLock::new(),
                _pending: jobs.pending.get_or_insert_with(mpsc::channel).0.clone(),
            });
            log.place_in_queue.store(jobs.waiting.len(), Ordering::Relaxed);
            jobs.waiting.push_back(Job { log: Arc::clone(log), batch, queued, completion });
            (slot, 0)
        };
        drop(jobs);
        self.changed.notify_one();
        let (records, abandoned) = (first..first + count, Some(Arc::clone(&self.abandoned)));
        Append { slot, records, waker: None, bytes: bytes + JOB_BYTES, abandoned }
    }

    /// An append without records, at the offset `result`.
    pub(super) fn ready(&self, result: Result<u64>) -> Append {
        let slot = Slot { result: Some(result), has_left_queue: true, ..Slot::default() };
        let (slot, abandoned) = (Arc::new(Mutex::new(slot)), Some(Arc::clone(&self.abandoned)));
        Append { slot, records: 0..0, waker: None, bytes: 0, abandoned }
    }

    /// Blocks until every earlier append is complete.
    pub(super) fn settle(&self) {
        let _settling = self.settling.lock();
        let ended = self.jobs.lock().pending.take().map(|(_, ended)| ended);
        let _ = ended.map(|ended| ended.recv());
    }

    /// Fails once if an append has failed whose future was dropped.
    pub(super) fn report(&self) -> Result<()> {
        let failure = self.abandoned.failure.lock().take();
        failure.map_or(Ok(()), |cause| Err(Error::Unawaited(Box::new(cause))))
    }

    /// Takes no more appends. Those that are queued are still made.
    pub(super) fn close(&self) {
        self.jobs.lock().is_closed = true;
        self.changed.notify_one();
    }

    /// Runs until it is closed and empty.
    pub(super) fn run(&self, budget: &Budget) {
        let (_closing, mut taken) = (FailOnDrop(self), VecDeque::new());
        loop {
            let mut jobs = self.jobs.lock();
            self.changed.wait_while(&mut jobs, |jobs| jobs.waiting.is_empty() && !jobs.is_closed);
            std::mem::swap(&mut jobs.waiting, &mut taken);
            drop(jobs);
            if taken.is_empty() {
                return;
            }
            while let Some(job) = taken.pop_front() {
                let mut slot = job.completion.slot.lock();
                slot.has_left_queue = true;
                if slot.abandoned_bytes > 0 {
                    self.abandoned.queued_bytes.fetch_sub(slot.abandoned_bytes, Ordering::Relaxed);
                }
                drop(slot);
                job.submit(budget);
            }
        }
    }
}

/// Leaves nobody waiting if the thread panics.
struct FailOnDrop<'a>(&'a Queue);

impl Drop for FailOnDrop<'_> {
    fn drop(&mut self) {
        let mut jobs = self.0.jobs.lock();
        jobs.is_closed = true;
        let _failed = std::mem::take(&mut jobs.waiting);
        drop(jobs);
    }
}

/// The entry that continues a log with `batch`.
pub(super) fn next_entry(log: &LogState, batch: Bytes) -> NewEntry {
    let (index, term) = log.last.map_or((0, TERM), |last| (last.index.0 + 1, last.term));
    NewEntry { index: Index(index), term, kind: EntryKind::Batch, payload: batch }
}

impl Job {
    fn submit(self, budget: &Budget) {
        let Self { log, batch, queued, completion } = self;
        let (count, has_keys, batch) = (batch.count(), batch.keyed_count > 0, batch.seal());
        let prepared = admit(budget, budget.cost_of(&batch, has_keys), queued).and_then(|grant| {
            // A log pays for a key index from its first key on.
            let keyed = if has_keys { log.partition.set_keyed(true) } else { Ok(()) };
            keyed.map(|()| grant).map_err(|error| log.error(error))
        });
        let _grant = match prepared {
            Ok(grant) => grant,
            Err(error) => return completion.complete(|| Err(error)),
        };
        let state = log.partition.state();
        let start = state.end_offset.0.unsigned_abs();
        completion.offsets.get_or_init(|| start..start + u64::from(count));
        let listener = Arc::<Completion>::clone(&completion);
        if let Err(error) = log.partition.append_shared([next_entry(&state, batch)], listener) {
            let error = log.error(error);
            completion.complete(|| Err(error));
        }
    }
}

fn admit(budget: &Budget, cost: u64, queued: Instant) -> Result<Grant> {
    loop {
        match budget.admit(Priority::Records, cost) {
            Ok(grant) => return Ok(grant),
            Err(shortage) if shortage.since.is_some() || queued.elapsed() >= PATIENCE => {
                return Err(Error::DiskFull(shortage.figures()));
            }
            Err(_) => std::thread::sleep(RETRY),
        }
    }
}

/// The future of [`Log::append_async`](super::Log::append_async): the offsets of the records, once they are synced.
///
/// The append proceeds whether or not this is polled, and dropping it does not cancel it. If it then fails, the next
/// [`Store::flush`](super::Store::flush) or [`Store::close`](super::Store::close) reports that.
#[derive(Debug)]
#[must_use = "only its result tells whether the records were stored"]
pub struct Append {
    slot: Arc<Mutex<Slot>>,
    /// Its records within their batch.
    records: Range<u64>,
    /// Its place among the slot's wakers.
    waker: Option<usize>,
    /// What it takes in the queue.
    bytes: usize,
    /// `None` once it has returned its result.
    abandoned: Option<Arc<Abandoned>>,
}

impl Append {
    /// Blocks until it is complete.
    ///
    /// # Errors
    /// As [`Log::append`](super::Log::append).
    pub fn wait(self) -> Result<Range<u64>> {
        block_on(self, None).unwrap_or(Err(Error::Closed))
    }
}

impl Future for Append {
    type Output = Result<Range<u64>>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Offsets> {
        let (this, waker) = (self.get_mut(), context.waker().clone());
        let mut slot = this.slot.lock();
        if let Some(result) = slot.result.clone() {
            this.abandoned = None;
            let Range { start, end } = this.records;
            return Poll::Ready(result.map(|first| first + start..first + end));
        }
        let place = *this.waker.get_or_insert_with(|| {
            slot.wakers.push(None);
            slot.wakers.len() - 1
        });
        // Dropping a waker can run any code.
        let _replaced = slot.wakers[place].replace(waker);
        drop(slot);
        Poll::Pending
    }
}

impl Drop for Append {
    fn drop(&mut self) {
        let Some(abandoned) = &self.abandoned else { return };
        let mut slot = self.slot.lock();
        if !slot.has_left_queue {
            slot.abandoned_bytes += self.bytes;
            abandoned.queued_bytes.fetch_add(self.bytes, Ordering::Relaxed);
        }
        match &slot.result {
            Some(result) => abandoned.note(result),
            None => slot.is_abandoned = true,
        }
        let _waker = self.waker.and_then(|place| slot.wakers.get_mut(place)?.take());
        drop(slot);
    }
}
