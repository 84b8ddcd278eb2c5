//! Blocking without a runtime: on a future, and until the store closes.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::thread;
use std::time::{Duration, Instant};

use jangbu_panics::sync::{Condvar, Mutex};

use crate::write::queue::unparker;

/// The output of `future`, or `None` at the `deadline`.
pub(super) fn block_on<F: Future + Unpin>(
    mut future: F,
    deadline: Option<Instant>,
) -> Option<F::Output> {
    let waker = unparker();
    loop {
        if let Poll::Ready(output) = Pin::new(&mut future).poll(&mut Context::from_waker(&waker)) {
            return Some(output);
        }
        match deadline {
            Some(deadline) => {
                thread::park_timeout(deadline.checked_duration_since(Instant::now())?)
            }
            None => thread::park(),
        }
    }
}

/// Ends the background threads.
#[derive(Debug, Default)]
pub(super) struct Stop {
    is_set: Mutex<bool>,
    changed: Condvar,
}

impl Stop {
    pub(super) fn set(&self) {
        *self.is_set.lock() = true;
        self.changed.notify_all();
    }

    /// Sleeps for `time`, unless it is set meanwhile. Returns whether to go on.
    pub(super) fn sleep(&self, time: Duration) -> bool {
        let (deadline, mut is_set) = (Instant::now() + time, self.is_set.lock());
        while !*is_set && Instant::now() < deadline {
            self.changed.wait_until(&mut is_set, deadline);
        }
        !*is_set
    }
}
