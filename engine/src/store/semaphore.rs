//! A counting semaphore that bounds queued bytes and open SST files.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Instant;

use jangbu_panics::sync::{Condvar, Mutex};

use crate::error::{Error, Result};
use crate::metrics::histogram::nanos;

/// The bound on what is accepted and not yet durable. Taking from it needs no lock unless it has to wait.
#[derive(Debug)]
pub(crate) struct Semaphore {
    taken: AtomicUsize,
    is_closed: AtomicBool,
    /// Held from a waiter's check until it sleeps, so that it misses no change.
    waiting: Mutex<()>,
    freed: Condvar,
    bytes_max: AtomicUsize,
    waited_nanos: AtomicU64,
}

impl Semaphore {
    /// A budget of `bytes_max`.
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            taken: AtomicUsize::new(0),
            is_closed: AtomicBool::new(false),
            waiting: Mutex::new(()),
            freed: Condvar::new(),
            bytes_max: bytes_max.into(),
            waited_nanos: AtomicU64::new(0),
        }
    }

    /// Takes `bytes` from the budget, waiting while the bound is reached.
    pub(crate) fn take(&self, bytes: usize) -> Result<()> {
        if self.try_take(bytes)? {
            return Ok(());
        }
        let (begun, mut waiting) = (Instant::now(), self.waiting.lock());
        while !self.try_take(bytes)? {
            self.freed.wait(&mut waiting);
        }
        self.waited_nanos.fetch_add(nanos(begun.elapsed()), Ordering::Relaxed);
        Ok(())
    }

    /// Takes `bytes` from the budget unless the bound is reached.
    fn try_take(&self, bytes: usize) -> Result<bool> {
        if self.is_closed.load(Ordering::Acquire) {
            return Err(Error::Closed);
        }
        let more = |taken: usize| (taken < self.bytes_max()).then(|| taken + bytes);
        Ok(self.taken.try_update(Ordering::AcqRel, Ordering::Acquire, more).is_ok())
    }

    /// Takes `bytes` even beyond the bound, which holds back the callers of [`Semaphore::take`].
    pub(crate) fn take_now(&self, bytes: usize) {
        self.taken.fetch_add(bytes, Ordering::AcqRel);
    }

    /// Gives back what was taken.
    pub(crate) fn give_back(&self, bytes: usize) {
        let less = |taken: usize| Some(taken.saturating_sub(bytes));
        // `less` never refuses.
        let _ = self.taken.try_update(Ordering::AcqRel, Ordering::Acquire, less);
        self.wake();
    }

    /// Ends all waiting.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.wake();
    }

    fn wake(&self) {
        drop(self.waiting.lock());
        self.freed.notify_all();
    }

    /// Bytes taken.
    pub(crate) fn taken(&self) -> usize {
        self.taken.load(Ordering::Acquire)
    }

    /// The bound of the bytes taken.
    pub(crate) fn bytes_max(&self) -> usize {
        self.bytes_max.load(Ordering::Relaxed)
    }

    /// Changes the bound. Callers that wait see it when something is given back.
    pub(crate) fn set_bytes_max(&self, bytes_max: usize) {
        self.bytes_max.store(bytes_max, Ordering::Relaxed);
    }

    /// Time that callers of [`Semaphore::take`] have waited, in nanoseconds.
    pub(crate) fn waited_nanos(&self) -> u64 {
        self.waited_nanos.load(Ordering::Relaxed)
    }
}
