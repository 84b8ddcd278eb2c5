//! The queue of commands to the log threads, and when they wake for it.
//!
//! A few small appends that arrive during a sync wake nobody: the thread that syncs takes them next.
//!
//! Invariants:
//! - At most `bytes_max` and one command more are accepted and not yet durable, plus one small row for each abort marker applied.
//! - The queue budget is taken before any lock of a partition, and pushing never blocks.
//! - One thread at a time has taken items and not yet given its turn back.
//! - After `close` nothing gets in; what is in still comes out.

mod gathering;

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use jangbu_panics::sync::{Mutex, MutexGuard};

use self::gathering::Gathering;
use super::plug;

/// A backlog of this size is worth a second thread, which writes it while the first one syncs. It is far below the smallest bound
/// of the queue, so a caller never waits for the queue budget behind its own plug.
const BACKLOG_BYTES: usize = 256 << 10;
const BACKLOG_ITEMS: usize = 64;

/// What an item may wait for before it is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Delay {
    None,
    /// The end of the caller's [`plug::hold`].
    Plug {
        bytes: usize,
    },
    /// Also the sync in progress, and the callers whose writes it completes.
    Group {
        bytes: usize,
    },
}

#[derive(Debug)]
struct Inner<T> {
    items: VecDeque<T>,
    /// Bytes pushed with a delay since the queue was last empty.
    delayed_bytes: usize,
    /// Whether the items must not wait for a group.
    is_urgent: bool,
    /// Whether somebody has taken items and not yet given the turn back.
    taken: bool,
    /// Threads that have given the turn back, and return here after their sync.
    syncing: usize,
    gathering: Gathering,
    /// The waiting threads. The last one is woken, because its caches are warm.
    idle: Vec<Waker>,
    closed: bool,
}

impl<T> Inner<T> {
    fn is_ready(&self) -> bool {
        let count = self.items.len();
        let is_gathered = self.syncing == 0 && count > 0 && self.gathering.is_complete(count);
        !self.taken && (self.closed || self.is_urgent || is_gathered)
    }

    fn thread_to_wake(&self) -> Option<Waker> {
        self.idle.last().filter(|_| self.is_ready()).cloned()
    }

    fn take(&mut self, count: usize) -> Vec<T> {
        if count == self.items.len() {
            (self.delayed_bytes, self.is_urgent) = (0, false);
            return std::mem::replace(&mut self.items, VecDeque::with_capacity(count)).into();
        }
        self.items.drain(..count).collect()
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

thread_local! {
    static UNPARK: Waker = Arc::new(Unpark(thread::current())).into();
}

/// A waker that unparks this thread.
pub(crate) fn unparker() -> Waker {
    // The thread's locals may have been destroyed.
    UNPARK.try_with(Waker::clone).unwrap_or_else(|_| Arc::new(Unpark(thread::current())).into())
}

/// A queue that many push into, and that several threads drain in turns.
#[derive(Debug)]
pub(crate) struct Queue<T> {
    inner: Mutex<Inner<T>>,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        let inner = Inner {
            items: VecDeque::new(),
            delayed_bytes: 0,
            is_urgent: false,
            taken: false,
            syncing: 0,
            gathering: Gathering::default(),
            idle: Vec::new(),
            closed: false,
        };
        Self { inner: Mutex::new(inner) }
    }
}

impl<T> Queue<T> {
    /// Adds `item`, to be written at once; gives it back when the queue is closed.
    pub(crate) fn push(&self, item: T) -> Result<(), T> {
        self.push_with(item, Delay::None)
    }

    /// The same with a delay.
    pub(crate) fn push_with(&self, item: T, delay: Delay) -> Result<(), T> {
        self.push_all([item], delay).map_err(|[item]| item)
    }

    /// The same for several items, with no other between them. A thread that drains finds all of them or none.
    pub(crate) fn push_all<I: IntoIterator<Item = T>>(
        &self,
        items: I,
        delay: Delay,
    ) -> Result<(), I> {
        let mut inner = self.inner.lock();
        if inner.closed {
            return Err(items);
        }
        inner.items.extend(items);
        if let Delay::Plug { bytes } | Delay::Group { bytes } = delay {
            inner.delayed_bytes += bytes;
        }
        inner.is_urgent |= !matches!(delay, Delay::Group { .. });
        inner.is_urgent |= is_backlog(inner.items.len(), inner.delayed_bytes);
        let is_large = inner.delayed_bytes >= BACKLOG_BYTES;
        let Some(thread) = inner.thread_to_wake() else { return Ok(()) };
        drop(inner);
        if is_large || delay == Delay::None {
            thread.wake();
        } else {
            plug::wake(&thread);
        }
        Ok(())
    }

    #[cfg(feature = "simulation")]
    pub(crate) fn is_empty(&self) -> bool {
        self.inner.lock().items.is_empty()
    }

    /// Lets nothing in any more.
    pub(crate) fn close(&self) {
        let mut inner = self.inner.lock();
        inner.closed = true;
        inner.idle.iter().for_each(Waker::wake_by_ref);
    }

    /// Waits for items and the turn, and takes from the front while `more` says so of the next one;
    /// `None` when the queue is closed and empty. The turn lasts until the result's `Turn` is dropped.
    pub(crate) fn drain(&self, mut more: impl FnMut(&T) -> bool) -> Option<(Vec<T>, Turn<'_, T>)> {
        let mut inner = self.inner.lock();
        while !inner.is_ready() {
            let queued = inner.items.len();
            let timeout = inner.gathering.time_left(queued, Instant::now());
            if !inner.is_ready() {
                park(&mut inner, timeout);
            }
        }
        let queued @ 1.. = inner.items.len() else { return None };
        inner.gathering.start_group(queued);
        inner.taken = true;
        let count = inner.items.iter().take_while(|item| more(item)).count();
        Some((inner.take(count), Turn { queue: self }))
    }
}

fn is_backlog(count: usize, bytes: usize) -> bool {
    count >= BACKLOG_ITEMS || bytes >= BACKLOG_BYTES
}

fn park<T>(inner: &mut MutexGuard<'_, Inner<T>>, timeout: Option<Duration>) {
    UNPARK.with(|this| {
        inner.idle.push(this.clone());
        MutexGuard::unlocked(inner, || timeout.map_or_else(thread::park, thread::park_timeout));
        inner.idle.retain(|other| other.data() != this.data());
    });
}

/// The right to handle what was taken before anybody else takes more.
#[derive(Debug)]
pub(crate) struct Turn<'q, T> {
    queue: &'q Queue<T>,
}

impl<'q, T> Turn<'q, T> {
    /// Takes everything that has come since, if `fits` says so of all of it.
    pub(crate) fn take_along(&self, fits: impl FnOnce(&VecDeque<T>) -> bool) -> Vec<T> {
        let mut inner = self.queue.inner.lock();
        let count = inner.items.len();
        if count > 0 && fits(&inner.items) { inner.take(count) } else { Vec::new() }
    }

    /// Gives the turn back for a sync. The caller must drain or close the queue after it drops the result.
    pub(crate) fn begin_sync(self) -> Syncing<'q, T> {
        self.queue.inner.lock().syncing += 1;
        Syncing { queue: self.queue }
    }
}

impl<T> Drop for Turn<'_, T> {
    fn drop(&mut self) {
        let mut inner = self.queue.inner.lock();
        inner.taken = false;
        // Who pushed meanwhile has woken nobody.
        if inner.closed {
            inner.idle.iter().for_each(Waker::wake_by_ref);
        } else if let Some(thread) = inner.thread_to_wake() {
            drop(inner);
            thread.wake();
        }
    }
}

/// A group between its write and its completion.
#[derive(Debug)]
pub(crate) struct Syncing<'q, T> {
    queue: &'q Queue<T>,
}

impl<T> Syncing<'_, T> {
    /// Announces the completion of `count` items of `bytes`, which took `duration`, so that the next group can wait for their
    /// successors.
    pub(crate) fn expect(&self, count: usize, bytes: usize, duration: Duration) {
        let mut inner = self.queue.inner.lock();
        let outstanding = count + inner.items.len();
        if inner.syncing == 1 && !inner.taken && !is_backlog(count, bytes) {
            inner.gathering.expect(outstanding, duration);
        }
    }
}

impl<T> Drop for Syncing<'_, T> {
    fn drop(&mut self) {
        self.queue.inner.lock().syncing -= 1;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::mpsc;

    use super::{BACKLOG_BYTES, BACKLOG_ITEMS, Delay, Queue};
    use crate::store::semaphore::Semaphore;

    #[test]
    fn the_budget_is_waited_for_and_closing_ends_the_wait() {
        let budget = Arc::new(Semaphore::new(10));
        budget.take(10).unwrap();
        let (sender, receiver) = mpsc::channel();
        let waiting = Arc::clone(&budget);
        let thread = std::thread::spawn(move || sender.send(waiting.take(1).is_ok()).unwrap());
        assert!(receiver.try_recv().is_err());
        budget.give_back(10);
        assert!(receiver.recv().unwrap());
        thread.join().unwrap();
        budget.close();
        assert!(budget.take(1).is_err());
    }

    #[test]
    fn only_a_backlog_or_an_urgent_item_is_written_during_a_sync() {
        let (small, large) = (Delay::Group { bytes: 1 }, Delay::Group { bytes: BACKLOG_BYTES });
        let queue = Queue::default();
        for (count, delay, is_ready) in [
            (BACKLOG_ITEMS, small, true),
            (1, large, true),
            (1, Delay::Plug { bytes: 1 }, true),
            (1, Delay::None, true),
            (BACKLOG_ITEMS - 1, small, false),
        ] {
            queue.push(0).unwrap();
            let syncing = queue.drain(|_| true).unwrap().1.begin_sync();
            (0..count).for_each(|item| queue.push_with(item, delay).unwrap());
            assert_eq!(queue.inner.lock().is_ready(), is_ready, "{count} with {delay:?}");
            syncing.expect(1, 1, std::time::Duration::from_micros(1));
            drop(syncing);
            assert_eq!(queue.drain(|_| true).unwrap().0.len(), count);
        }
    }

    #[test]
    fn a_closed_queue_still_gives_what_is_in_it() {
        let queue = Queue::default();
        queue.push(1).unwrap();
        queue.push(2).unwrap();
        queue.close();
        assert_eq!(queue.push(3), Err(3));
        let drain = |more: fn(&i32) -> bool| queue.drain(more).map(|(items, _turn)| items);
        assert_eq!(drain(|item| *item == 1), Some(vec![1]));
        assert_eq!(drain(|_| true), Some(vec![2]));
        assert_eq!(drain(|_| true), None);
    }

    #[test]
    fn nothing_is_taken_while_somebody_has_the_turn() {
        let queue = Arc::new(Queue::default());
        queue.push(1).unwrap();
        let (first, turn) = queue.drain(|_| true).unwrap();
        queue.push(2).unwrap();
        let (sender, receiver) = mpsc::channel();
        let other = Arc::clone(&queue);
        let thread = std::thread::spawn(move || {
            let taken = other.drain(|_| true).map(|(items, _turn)| items);
            sender.send(taken).unwrap();
        });
        assert!(receiver.try_recv().is_err());
        drop(turn);
        assert_eq!((first, receiver.recv().unwrap()), (vec![1], Some(vec![2])));
        thread.join().unwrap();
    }

    #[test]
    fn whoever_has_the_turn_may_take_along_all_that_has_come_or_nothing() {
        let queue = Queue::default();
        queue.push(1).unwrap();
        let (_, turn) = queue.drain(|_| true).unwrap();
        assert!(turn.take_along(|_| true).is_empty());
        queue.push(2).unwrap();
        queue.push(3).unwrap();
        assert!(turn.take_along(|waiting| waiting.len() < 2).is_empty());
        assert_eq!(turn.take_along(|waiting| waiting.len() == 2), [2, 3]);
    }
}
