//! The synced end of a log, and those who wait for it to move.
//!
//! Invariant: whoever has seen one log's new end finds the new ends of all logs of that append.
//!
//! Bound: one waker for each [`Wait`] that exists.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};

use jangbu_panics::sync::Mutex;
use smallvec::SmallVec;

use super::error::{Error, Result};

thread_local! {
    /// The address of the tail for which this thread has last waited, and the end that it has waited for.
    static AWAITED: Cell<(usize, u64)> = const { Cell::new((0, 0)) };
}

#[derive(Debug)]
pub(super) struct Tail {
    waits: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    end: u64,
    /// By the awaited offset and the number of the wait.
    wakers: BTreeMap<(u64, u64), Waker>,
    /// Why the end will never move again.
    error: Option<Error>,
}

impl Tail {
    pub(super) fn new(end: u64) -> Self {
        Self { waits: 0.into(), state: Mutex::new(State { end, ..State::default() }) }
    }

    pub(super) fn end(&self) -> u64 {
        self.state.lock().end
    }

    /// The end that this thread's last wait has promised it, if that was for this log. Another thread's wait does not count: it
    /// would keep a loop going that appends to the log which it reads.
    pub(super) fn awaited(&self) -> u64 {
        let (address, end) = AWAITED.get();
        if address == std::ptr::from_ref(self).addr() { end.min(self.end()) } else { 0 }
    }

    /// Moves each of the tails to its synced end, all in one step. They must be in the order of their logs' ids.
    pub(super) fn advance<'a>(ends: impl Iterator<Item = (&'a Self, u64)>) {
        let mut locked: SmallVec<[_; 2]> =
            ends.map(|(tail, end)| (tail.state.lock(), end)).collect();
        let mut reached = SmallVec::<[_; 2]>::new();
        for (state, end) in &mut locked {
            debug_assert!(state.end < *end, "appends complete in order");
            state.end = *end;
            let later = state.wakers.split_off(&(*end, 0));
            reached.push(std::mem::replace(&mut state.wakers, later));
        }
        drop(locked);
        reached.into_iter().flat_map(BTreeMap::into_values).for_each(Waker::wake);
    }

    /// Fails all waits for later records.
    pub(super) fn close(&self, error: Error) {
        let mut state = self.state.lock();
        state.error.get_or_insert(error);
        let wakers = std::mem::take(&mut state.wakers);
        drop(state);
        wakers.into_values().for_each(Waker::wake);
    }

    pub(super) fn wait(self: &Arc<Self>, offset: u64) -> Wait {
        Wait { tail: Arc::clone(self), key: (offset, self.waits.fetch_add(1, Ordering::Relaxed)) }
    }
}

/// The future of [`Log::wait_async`](super::Log::wait_async).
#[derive(Debug)]
#[must_use = "it does nothing unless it is awaited"]
pub struct Wait {
    tail: Arc<Tail>,
    key: (u64, u64),
}

impl Future for Wait {
    type Output = Result<()>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        let waker = context.waker().clone();
        let mut state = self.tail.state.lock();
        if state.end > self.key.0 {
            AWAITED.set((Arc::as_ptr(&self.tail).addr(), self.key.0 + 1));
            return Poll::Ready(Ok(()));
        }
        if let Some(error) = &state.error {
            return Poll::Ready(Err(error.clone()));
        }
        // Dropping a waker can run any code.
        let _replaced = state.wakers.insert(self.key, waker);
        drop(state);
        Poll::Pending
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        let _removed = self.tail.state.lock().wakers.remove(&self.key);
    }
}
