//! The queue of appends, and the thread that checks their conditions and hands them to the engine, which may block.
//!
//! Small unconditional appends to one log that wait here together share a batch, as in a Kafka producer. None waits for that.
//!
//! Invariants:
//! - Only this thread appends, so nothing is appended between the check of a condition and its records.
//! - The appends that write to a log or have a condition on it are handled in the order in which they were queued.
//!
//! Bound: queued records belong to their future. Those whose future was dropped take at most [`ABANDONED_BYTES_MAX`], and one more append.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak, mpsc};
use std::time::{Duration, Instant};

use bytes::Bytes;
use jangbu_panics::sync::{Condvar, Mutex};
use smallvec::SmallVec;

use super::catalog::OpenLog;
use super::completion::{Abandoned, Completion, Outcome, Placed, Starts, starts};
use super::condition::{Checker, Condition};
use super::error::{Error, Result};
use super::record::Encoded;
use super::restored::Restored;
use super::tail::Tail;
use crate::encoding::entry::{EntryKind, LogState, NewEntry};
use crate::ids::{Index, Term};
use crate::log::logs::Engine;
use crate::maintenance::disk::{Budget, Grant, Priority, RETRY};

/// The term of every entry.
pub(super) const TERM: Term = Term(1);
const ABANDONED_BYTES_MAX: usize = 64 << 20;
/// Appends share a batch up to this size. Reading one of its records reads all of it.
const SHARED_BYTES_MAX: usize = 32 << 10;
/// What a log or a condition of a queued append takes beside its records or its key, about.
const ITEM_BYTES: usize = 256;
/// How long an append waits for disk space that other writes hold only for the moment.
const PATIENCE: Duration = Duration::from_secs(2);

/// What one append writes, and under which conditions.
#[derive(Debug, Default)]
pub(super) struct Write {
    /// The records for each log, perhaps none, in the order of the logs' ids.
    pub(super) parts: SmallVec<[(Arc<OpenLog>, Encoded); 1]>,
    pub(super) conditions: Vec<(Arc<OpenLog>, Condition)>,
}

impl Write {
    fn logs(&self) -> impl Iterator<Item = &Arc<OpenLog>> {
        self.parts.iter().map(|(log, _)| log).chain(self.conditions.iter().map(|(log, _)| log))
    }

    fn queued_bytes(&self) -> usize {
        let records = self.parts.iter().map(|(_, records)| records.size());
        let keys = self.conditions.iter().map(|(_, condition)| condition.size());
        records.chain(keys).map(|bytes| bytes + ITEM_BYTES).sum()
    }

    /// Its only part, if it may share a batch with other appends.
    fn shareable(&mut self) -> Option<&mut (Arc<OpenLog>, Encoded)> {
        let [part] = &mut self.parts[..] else { return None };
        self.conditions.is_empty().then_some(part)
    }
}

#[derive(Debug)]
struct Job {
    write: Write,
    queued: Instant,
    completion: Arc<Completion>,
}

#[derive(Debug, Default)]
struct Jobs {
    waiting: VecDeque<Job>,
    /// Each job since the last [`Queue::settle`] holds a sender.
    pending: Option<(mpsc::Sender<()>, mpsc::Receiver<()>)>,
    is_closed: bool,
}

impl Jobs {
    /// Moves the records of `write` into the last job of their log, if both allow that. Returns its completion, and the number of
    /// records before them.
    fn share(&mut self, write: &mut Write) -> Option<(&Completion, u64)> {
        let (log, records) = write.shareable()?;
        // Jobs are taken all at once, so a place that holds a job of this log is current.
        let job = self.waiting.get_mut(log.place_in_queue.load(Ordering::Relaxed))?;
        let (other, batch) = job.write.shareable()?;
        if !Arc::ptr_eq(other, log) || batch.size() + records.size() > SHARED_BYTES_MAX {
            return None;
        }
        let preceding = batch.count();
        batch.extend(write.parts.pop()?.1);
        Some((&job.completion, preceding.into()))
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
    pub(super) fn push(&self, mut write: Write) -> Outcome {
        if self.abandoned.queued_bytes() >= ABANDONED_BYTES_MAX {
            return self.ready(Err(Error::Overloaded));
        }
        let (bytes, mut jobs) = (write.queued_bytes(), self.jobs.lock());
        if jobs.is_closed {
            let cause = write.logs().next().map(|log| log.error(crate::error::Error::Closed));
            return self.ready(Err(cause.unwrap_or(Error::Closed)));
        }
        if let Some((completion, preceding)) = jobs.share(&mut write) {
            return completion.outcome(preceding, bytes);
        }
        let pending = jobs.pending.get_or_insert_with(mpsc::channel).0.clone();
        let completion = Completion::new(&self.abandoned, pending);
        let outcome = completion.outcome(0, bytes);
        write
            .logs()
            .for_each(|log| log.place_in_queue.store(jobs.waiting.len(), Ordering::Relaxed));
        jobs.waiting.push_back(Job { write, queued: Instant::now(), completion });
        drop(jobs);
        self.changed.notify_one();
        outcome
    }

    /// The future of an append that is not queued.
    pub(super) fn ready(&self, result: Result<Starts>) -> Outcome {
        Outcome::ready(&self.abandoned, result)
    }

    /// Blocks until every earlier append is complete.
    pub(super) fn settle(&self) {
        let _settling = self.settling.lock();
        let ended = self.jobs.lock().pending.take().map(|(_, ended)| ended);
        let _ = ended.map(|ended| ended.recv());
    }

    /// Fails once if an append has failed whose future was dropped.
    pub(super) fn report(&self) -> Result<()> {
        self.abandoned.report()
    }

    /// Takes no more appends. Those that are queued are still made.
    pub(super) fn close(&self) {
        self.jobs.lock().is_closed = true;
        self.changed.notify_one();
    }

    /// Runs until it is closed and empty.
    pub(super) fn run(&self, engine: &Engine, budget: &Budget, restored: Restored) {
        let (_closing, mut taken) = (FailOnDrop(self), VecDeque::new());
        let mut appender = Appender { engine, budget, restored, last: Weak::new() };
        loop {
            let mut jobs = self.jobs.lock();
            self.changed.wait_while(&mut jobs, |jobs| jobs.waiting.is_empty() && !jobs.is_closed);
            std::mem::swap(&mut jobs.waiting, &mut taken);
            drop(jobs);
            if taken.is_empty() {
                return;
            }
            let mut checker = Checker::new(budget);
            taken.drain(..).for_each(|job| appender.handle(job, &mut checker));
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

struct Appender<'a> {
    engine: &'a Engine,
    budget: &'a Budget,
    restored: Restored,
    /// Of the last job that the engine has accepted. It is gone once that is complete.
    last: Weak<Completion>,
}

impl Appender<'_> {
    fn handle(&mut self, Job { write, queued, completion }: Job, checker: &mut Checker<'_>) {
        let checked = write.conditions.iter().try_for_each(|(log, it)| checker.check(log, it));
        if checked.is_err() || write.parts.iter().all(|(_, records)| records.count() == 0) {
            // In this order: once `last` is gone, a failure of its sync has closed the engine.
            let earlier = self.last.upgrade();
            let live = write.logs().try_for_each(|log| log.check_live());
            let result = live.and(checked).map(|()| starts(&place(&write)));
            return completion.complete_after(earlier.as_deref(), result);
        }
        completion.leave_queue();
        let mut skipped = Vec::new();
        let skips = self.skip_restored(&write, &mut skipped);
        match skips.and_then(|()| self.submit(write, queued, &completion)) {
            Ok(()) => self.last = Arc::downgrade(&completion),
            Err(error) => {
                // The gaps are synced, and no record will move the ends past them.
                Tail::advance(skipped.iter().map(|log| (&*log.tail, log.accepted_end())));
                completion.complete(|| Err(error));
            }
        }
    }

    /// Appends a gap to each restored log that gets its first records, and adds it to `skipped`.
    fn skip_restored(&self, write: &Write, skipped: &mut Vec<Arc<OpenLog>>) -> Result<()> {
        for (log, _) in write.parts.iter().filter(|(_, records)| records.count() > 0) {
            if self.restored.skip(log).map_err(|error| log.error(error))? {
                skipped.push(Arc::clone(log));
            }
        }
        Ok(())
    }

    fn submit(&self, write: Write, queued: Instant, completion: &Arc<Completion>) -> Result<()> {
        completion.placed.get_or_init(|| place(&write));
        let parts = write.parts.into_iter().filter(|(_, records)| records.count() > 0);
        let batches: SmallVec<[_; 2]> =
            parts.map(|(log, records)| (log, records.keyed_count > 0, records.seal())).collect();
        let costs =
            batches.iter().map(|(_, has_keys, batch)| self.budget.cost_of(batch, *has_keys));
        let _grant = admit(self.budget, costs.sum(), queued)?;
        for (log, ..) in batches.iter().filter(|(_, has_keys, _)| *has_keys) {
            // A log pays for a key index from its first key on.
            log.partition.set_keyed(true).map_err(|error| log.error(error))?;
        }
        let entries = batches.iter().map(|(log, _, batch)| {
            (&log.partition, next_entry(&log.partition.state(), batch.clone()))
        });
        self.engine.append_atomically(entries, Arc::<Completion>::clone(completion)).map_err(
            |error| {
                let (log, ..) =
                    batches.iter().find(|(log, ..)| log.is_named_by(&error)).unwrap_or(&batches[0]);
                log.error(error)
            },
        )
    }
}

/// The offsets that `write` takes if it is appended next.
fn place(write: &Write) -> Placed {
    let place = |(log, records): &(Arc<OpenLog>, Encoded)| {
        let start = log.accepted_end();
        (Arc::clone(&log.tail), start..start + u64::from(records.count()))
    };
    write.parts.iter().map(place).collect()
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
