//! The queue of appends, and the thread that hands them to the engine, which may block.
//!
//! Invariants:
//! - Appends reach the engine in the order in which they were queued, and each is completed exactly once.
//! - A log's synced end moves before the append completes, so its caller can read it.
//!
//! Bound: a queued batch belongs to its future. Those whose future was dropped take at most [`ABANDONED_BYTES_MAX`], and one more.

use std::collections::VecDeque;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use bytes::Bytes;
use jangbu_panics::sync::{Condvar, Mutex};

use super::catalog::OpenLog;
use super::error::{Error, Result};
use super::park::block_on;
use super::record::Batch;
use crate::encoding::entry::{EntryKind, LogState, NewEntry};
use crate::ids::{Index, Term};
use crate::maintenance::disk::{Budget, Grant, Priority, RETRY};

/// The term of every entry.
pub(super) const TERM: Term = Term(1);
const ABANDONED_BYTES_MAX: usize = 64 << 20;
/// What a queued append takes beside its batch, about.
const JOB_BYTES: usize = 256;
/// How long an append waits for disk space that other writes hold only for the moment.
const PATIENCE: Duration = Duration::from_secs(2);

type Offsets = Result<Range<u64>>;

/// What an append and its future share.
#[derive(Debug, Default)]
struct Slot {
    result: Option<Offsets>,
    waker: Option<Waker>,
    /// Its size, until it leaves the queue.
    queued_bytes: usize,
    is_abandoned: bool,
}

/// Completes a future with the first result that it gets, if need be by being dropped.
#[derive(Debug)]
struct Completion(Arc<Mutex<Slot>>);

impl Completion {
    fn complete(&self, result: impl FnOnce() -> Offsets) {
        let mut slot = self.0.lock();
        slot.result.get_or_insert_with(result);
        let waker = slot.waker.take();
        drop(slot);
        waker.into_iter().for_each(Waker::wake);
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
pub(super) struct Queue {
    /// The jobs, and whether it is closed.
    jobs: Mutex<(VecDeque<Job>, bool)>,
    changed: Condvar,
    abandoned_bytes: Arc<AtomicUsize>,
}

impl Queue {
    /// Never blocks.
    pub(super) fn push(&self, log: &Arc<OpenLog>, batch: Batch) -> Append {
        if self.abandoned_bytes.load(Ordering::Relaxed) >= ABANDONED_BYTES_MAX {
            return Append::ready(Err(Error::Overloaded));
        }
        let queued_bytes = batch.bytes.len() + JOB_BYTES;
        let slot = Arc::new(Mutex::new(Slot { queued_bytes, ..Slot::default() }));
        let (completion, queued) = (Arc::new(Completion(Arc::clone(&slot))), Instant::now());
        let job = Job { log: Arc::clone(log), batch, queued, completion };
        let mut jobs = self.jobs.lock();
        if jobs.1 {
            return Append::ready(Err(log.error(crate::error::Error::Closed)));
        }
        jobs.0.push_back(job);
        drop(jobs);
        self.changed.notify_one();
        Append { slot, abandoned_bytes: Some(Arc::clone(&self.abandoned_bytes)) }
    }

    /// Takes no more appends. Those that are queued are still made.
    pub(super) fn close(&self) {
        self.jobs.lock().1 = true;
        self.changed.notify_one();
    }

    /// Runs until it is closed and empty.
    pub(super) fn run(&self, budget: &Budget) {
        let (_closing, mut taken) = (FailOnDrop(self), VecDeque::new());
        loop {
            let mut jobs = self.jobs.lock();
            self.changed.wait_while(&mut jobs, |(jobs, is_closed)| jobs.is_empty() && !*is_closed);
            std::mem::swap(&mut jobs.0, &mut taken);
            drop(jobs);
            if taken.is_empty() {
                return;
            }
            while let Some(job) = taken.pop_front() {
                let mut slot = job.completion.0.lock();
                let bytes = std::mem::take(&mut slot.queued_bytes);
                if slot.is_abandoned {
                    self.abandoned_bytes.fetch_sub(bytes, Ordering::Relaxed);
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
        let _failed = std::mem::replace(&mut *self.0.jobs.lock(), (VecDeque::new(), true));
    }
}

/// The entry that continues a log with `batch`.
pub(super) fn next_entry(log: &LogState, batch: Bytes) -> NewEntry {
    let (index, term) = log.last.map_or((0, TERM), |last| (last.index.0 + 1, last.term));
    NewEntry { index: Index(index), term, kind: EntryKind::Batch, payload: batch }
}

impl Job {
    fn submit(self, budget: &Budget) {
        let _grant = match self.prepare(budget) {
            Ok(grant) => grant,
            Err(error) => return self.completion.complete(|| Err(error)),
        };
        let Self { log, batch, completion, .. } = self;
        let state = log.partition.state();
        let start = state.end_offset.0.unsigned_abs();
        let offsets = start..start + u64::from(batch.count);
        let entry = next_entry(&state, batch.bytes);
        let (tail, shared) = (Arc::clone(&log.tail), Arc::clone(&completion));
        let done = Box::new(move |result: crate::error::Result<()>| {
            let result = result.map(|()| tail.advance(offsets.end));
            shared.complete(|| result.map(|()| offsets).map_err(Error::of));
        });
        if let Err(error) = log.partition.append(vec![entry], done) {
            let error = log.error(error);
            completion.complete(|| Err(error));
        }
    }

    fn prepare(&self, budget: &Budget) -> Result<Grant> {
        let has_keys = self.batch.keyed_count > 0;
        let cost = budget.cost_of(&self.batch.bytes, has_keys);
        let grant = loop {
            match budget.admit(Priority::Records, cost) {
                Ok(grant) => break grant,
                Err(shortage) if shortage.since.is_some() || self.queued.elapsed() >= PATIENCE => {
                    return Err(Error::DiskFull(shortage.figures()));
                }
                Err(_) => std::thread::sleep(RETRY),
            }
        };
        // A log pays for a key index from its first key on.
        if has_keys {
            self.log.partition.set_keyed(true).map_err(|error| self.log.error(error))?;
        }
        Ok(grant)
    }
}

/// The future of [`Log::append_async`](super::Log::append_async): the offsets of the records, once they are synced.
///
/// The append proceeds whether or not this is polled, and dropping it does not cancel it.
#[derive(Debug)]
#[must_use = "only its result tells whether the records were stored"]
pub struct Append {
    slot: Arc<Mutex<Slot>>,
    abandoned_bytes: Option<Arc<AtomicUsize>>,
}

impl Append {
    pub(super) fn ready(result: Offsets) -> Self {
        let slot = Arc::new(Mutex::new(Slot { result: Some(result), ..Slot::default() }));
        Self { slot, abandoned_bytes: None }
    }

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
        let waker = context.waker().clone();
        let mut slot = self.slot.lock();
        if let Some(result) = &slot.result {
            return Poll::Ready(result.clone());
        }
        // Dropping a waker can run any code.
        let _replaced = slot.waker.replace(waker);
        drop(slot);
        Poll::Pending
    }
}

impl Drop for Append {
    fn drop(&mut self) {
        let Some(abandoned_bytes) = &self.abandoned_bytes else { return };
        let mut slot = self.slot.lock();
        slot.is_abandoned = true;
        abandoned_bytes.fetch_add(slot.queued_bytes, Ordering::Relaxed);
        let _waker = slot.waker.take();
        drop(slot);
    }
}
