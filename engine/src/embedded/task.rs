//! Runs the blocking work of async calls on the store's own threads, so that their futures need no runtime.
//!
//! Invariant: every task gets a result, if need be because its work is dropped.
//!
//! Bound: one queued piece of work for each [`Task`] that exists.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use jangbu_panics::sync::{Condvar, Mutex};

use super::catalog::OpenLog;
use super::error::{Error, Result};
use super::log::Log;
use super::store::Running;
use crate::maintenance::disk::Budget;

/// More than one, so that a slow lookup does not stop the streams.
pub(super) const THREADS: usize = 4;

type Work = Box<dyn FnOnce(&Budget) + Send>;

#[derive(Default)]
struct Waiting {
    /// By the number of the task.
    work: BTreeMap<u64, Work>,
    started: u64,
    is_closed: bool,
}

#[derive(Default)]
pub(super) struct Pool {
    waiting: Mutex<Waiting>,
    changed: Condvar,
}

impl std::fmt::Debug for Pool {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pool").finish_non_exhaustive()
    }
}

impl Pool {
    /// Returns the number of the task.
    fn push(&self, work: Work) -> u64 {
        let mut waiting = self.waiting.lock();
        waiting.started += 1;
        let number = waiting.started;
        if !waiting.is_closed {
            waiting.work.insert(number, work);
        }
        drop(waiting);
        self.changed.notify_one();
        number
    }

    /// Fails the tasks that have not begun, and all later ones.
    pub(super) fn close(&self) {
        let mut waiting = self.waiting.lock();
        waiting.is_closed = true;
        let _failed = std::mem::take(&mut waiting.work);
        drop(waiting);
        self.changed.notify_all();
    }

    /// Runs until it is closed.
    pub(super) fn run(&self, budget: &Budget) {
        let _closing = CloseOnDrop(self);
        loop {
            let mut waiting = self.waiting.lock();
            self.changed.wait_while(&mut waiting, |it| it.work.is_empty() && !it.is_closed);
            let Some((_, work)) = waiting.work.pop_first() else { return };
            drop(waiting);
            work(budget);
        }
    }
}

/// Leaves nobody waiting if a thread panics.
struct CloseOnDrop<'a>(&'a Pool);

impl Drop for CloseOnDrop<'_> {
    fn drop(&mut self) {
        self.0.close();
    }
}

#[derive(Debug)]
struct Slot<T> {
    result: Option<Result<T>>,
    waker: Option<Waker>,
}

/// Completes a task when it is dropped.
struct Reply<T> {
    slot: Arc<Mutex<Slot<T>>>,
    result: Option<Result<T>>,
}

impl<T> Reply<T> {
    fn send(mut self, result: Result<T>) {
        self.result = Some(result);
    }
}

impl<T> Drop for Reply<T> {
    fn drop(&mut self) {
        let mut slot = self.slot.lock();
        slot.result = self.result.take().or(Some(Err(Error::Closed)));
        let waker = slot.waker.take();
        drop(slot);
        waker.into_iter().for_each(Waker::wake);
    }
}

/// The future of [`Log::get_async`] and [`Log::trim_async`]. It works with any executor.
///
/// The work runs on a thread of the store, whether or not this is polled. Dropping it cancels work that has not begun.
#[derive(Debug)]
#[must_use = "dropping it may cancel the operation"]
pub struct Task<T> {
    slot: Arc<Mutex<Slot<T>>>,
    number: u64,
    running: Arc<Running>,
}

impl<T: Send + 'static> Task<T> {
    pub(super) fn start(
        log: &Log,
        work: impl FnOnce(&OpenLog, &Budget) -> Result<T> + Send + 'static,
    ) -> Self {
        let slot = Arc::new(Mutex::new(Slot { result: None, waker: None }));
        let (reply, open) =
            (Reply { slot: Arc::clone(&slot), result: None }, Arc::clone(&log.open));
        let work = Box::new(move |budget: &Budget| reply.send(work(&open, budget)));
        Self {
            slot,
            number: log.running.shared.tasks.push(work),
            running: Arc::clone(&log.running),
        }
    }
}

impl<T> Future for Task<T> {
    type Output = Result<T>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<T>> {
        let waker = context.waker().clone();
        let mut slot = self.slot.lock();
        if let Some(result) = slot.result.take() {
            return Poll::Ready(result);
        }
        // Dropping a waker can run any code.
        let _replaced = slot.waker.replace(waker);
        drop(slot);
        Poll::Pending
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        let _waker = self.slot.lock().waker.take();
        let _cancelled = self.running.shared.tasks.waiting.lock().work.remove(&self.number);
    }
}
