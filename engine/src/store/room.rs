//! A counting semaphore that bounds queued bytes and open SST files.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Instant;

use jangbu_panics::sync::{Condvar, Mutex};

use crate::error::{Error, Result};
use crate::metrics::histogram::nanos;

/// The bound on what is accepted and not yet durable.
#[derive(Debug)]
pub(crate) struct Room {
    state: Mutex<(usize, bool)>,
    freed: Condvar,
    bytes_max: AtomicUsize,
    waited_nanos: AtomicU64,
}

impl Room {
    /// Room for `bytes_max`.
    pub(crate) fn new(bytes_max: usize) -> Self {
        let (state, waited_nanos) = (Mutex::new((0, false)), AtomicU64::new(0));
        Self { state, freed: Condvar::new(), bytes_max: bytes_max.into(), waited_nanos }
    }

    /// Takes room for `bytes`, waiting while the bound is reached.
    pub(crate) fn take(&self, bytes: usize) -> Result<()> {
        let mut state = self.state.lock();
        if state.0 >= self.bytes_max() && !state.1 {
            let begun = Instant::now();
            while state.0 >= self.bytes_max() && !state.1 {
                self.freed.wait(&mut state);
            }
            self.waited_nanos.fetch_add(nanos(begun.elapsed()), Ordering::Relaxed);
        }
        if state.1 {
            return Err(Error::Closed);
        }
        state.0 += bytes;
        Ok(())
    }

    /// Takes room for `bytes` even beyond the bound, which holds back the callers of [`Room::take`].
    pub(crate) fn take_now(&self, bytes: usize) {
        self.state.lock().0 += bytes;
    }

    /// Gives back what was taken.
    pub(crate) fn give_back(&self, bytes: usize) {
        let mut state = self.state.lock();
        state.0 = state.0.saturating_sub(bytes);
        drop(state);
        self.freed.notify_all();
    }

    /// Ends all waiting.
    pub(crate) fn close(&self) {
        self.state.lock().1 = true;
        self.freed.notify_all();
    }

    /// Bytes taken.
    pub(crate) fn taken(&self) -> usize {
        self.state.lock().0
    }

    /// The bound of the bytes taken.
    pub(crate) fn bytes_max(&self) -> usize {
        self.bytes_max.load(Ordering::Relaxed)
    }

    /// Changes the bound. Callers that wait see it when something is given back.
    pub(crate) fn set_bytes_max(&self, bytes_max: usize) {
        self.bytes_max.store(bytes_max, Ordering::Relaxed);
    }

    /// Time that callers of [`Room::take`] have waited, in nanoseconds.
    pub(crate) fn waited_nanos(&self) -> u64 {
        self.waited_nanos.load(Ordering::Relaxed)
    }
}
