//! The queue of commands to the log threads, and the bound on its bytes.
//!
//! Invariants:
//! - At most `bytes_max` and one command more are accepted and not yet durable, plus one small row for each abort marker applied.
//! - Room is taken before any lock of a partition, and pushing never blocks.
//! - One thread at a time has taken items and not yet given its turn back.
//! - After `close` nothing gets in; what is in still comes out.

use std::collections::VecDeque;

use parking_lot::{Condvar, Mutex};

#[derive(Debug, Default)]
struct Inner<T> {
    items: VecDeque<T>,
    /// Whether somebody has taken items and not yet given the turn back.
    taken: bool,
    closed: bool,
}

/// A queue that many push into, and that several threads drain in turns.
#[derive(Debug)]
pub(crate) struct Queue<T> {
    inner: Mutex<Inner<T>>,
    filled: Condvar,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        let inner = Mutex::new(Inner { items: VecDeque::new(), taken: false, closed: false });
        Self { inner, filled: Condvar::new() }
    }
}

impl<T> Queue<T> {
    /// Adds `item`; gives it back when the queue is closed.
    pub(crate) fn push(&self, item: T) -> std::result::Result<(), T> {
        let mut inner = self.inner.lock();
        if inner.closed {
            return Err(item);
        }
        inner.items.push_back(item);
        let wake = !inner.taken;
        drop(inner);
        if wake {
            self.filled.notify_one();
        }
        Ok(())
    }

    #[cfg(feature = "simulation")]
    pub(crate) fn is_empty(&self) -> bool {
        self.inner.lock().items.is_empty()
    }

    /// Lets nothing in any more.
    pub(crate) fn close(&self) {
        self.inner.lock().closed = true;
        self.filled.notify_all();
    }

    /// Waits for items and the turn, and takes from the front while `more` says so of the next one;
    /// `None` when the queue is closed and empty. The turn lasts until the result's `Turn` is dropped.
    pub(crate) fn drain(&self, mut more: impl FnMut(&T) -> bool) -> Option<(Vec<T>, Turn<'_, T>)> {
        let mut inner = self.inner.lock();
        while inner.taken || (inner.items.is_empty() && !inner.closed) {
            self.filled.wait(&mut inner);
        }
        if inner.items.is_empty() {
            return None;
        }
        let mut taken = Vec::with_capacity(inner.items.len().min(512));
        while inner.items.front().is_some_and(&mut more) {
            taken.extend(inner.items.pop_front());
        }
        inner.taken = true;
        Some((taken, Turn { queue: self }))
    }
}

/// The right to handle what was taken before anybody else takes more.
#[derive(Debug)]
pub(crate) struct Turn<'q, T> {
    queue: &'q Queue<T>,
}

impl<T> Turn<'_, T> {
    /// Takes everything that has come since, if `fits` says so of all of it.
    pub(crate) fn take_along(&self, fits: impl FnOnce(&VecDeque<T>) -> bool) -> Vec<T> {
        let mut inner = self.queue.inner.lock();
        if inner.items.is_empty() || !fits(&inner.items) {
            return Vec::new();
        }
        inner.items.drain(..).collect()
    }
}

impl<T> Drop for Turn<'_, T> {
    fn drop(&mut self) {
        let mut inner = self.queue.inner.lock();
        inner.taken = false;
        let (more, closed) = (!inner.items.is_empty(), inner.closed);
        drop(inner);
        // Who pushed meanwhile has woken nobody.
        if closed {
            self.queue.filled.notify_all();
        } else if more {
            self.queue.filled.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::mpsc;

    use super::Queue;
    use crate::store::room::Room;

    #[test]
    fn room_is_waited_for_and_closing_ends_the_wait() {
        let room = Arc::new(Room::new(10));
        room.take(10).unwrap();
        let (sender, receiver) = mpsc::channel();
        let waiting = Arc::clone(&room);
        let thread = std::thread::spawn(move || sender.send(waiting.take(1).is_ok()).unwrap());
        assert!(receiver.try_recv().is_err());
        room.give_back(10);
        assert!(receiver.recv().unwrap());
        thread.join().unwrap();
        room.close();
        assert!(room.take(1).is_err());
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
