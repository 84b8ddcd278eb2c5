//! Who waits for a memory pool, and how long a slow client may hold memory of it meanwhile.
//!
//! Not here: the pools (`admission.rs`, `responses.rs`).

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::Notify;

/// How long a transfer keeps its memory while one other waits. It is divided by the number of waiters, so that the wait at
/// the end of a long queue is no longer than at the end of a short one.
const GRACE_MAX: Duration = Duration::from_millis(100);
const GRACE_MIN: Duration = Duration::from_millis(20);

/// The waiters of one pool.
#[derive(Debug, Default)]
pub struct Demand {
    count: AtomicU32,
    /// Notified when the first one begins to wait.
    begun: Notify,
}

/// Counts as a waiter until it is dropped.
#[derive(Debug)]
pub struct Waiter<'a>(&'a Demand);

impl Demand {
    /// Adds a waiter.
    pub fn add(&self) -> Waiter<'_> {
        if self.count.fetch_add(1, Ordering::SeqCst) == 0 {
            self.begun.notify_waiters();
        }
        Waiter(self)
    }

    /// How many wait.
    pub fn count(&self) -> u32 {
        self.count.load(Ordering::SeqCst)
    }

    /// Whether anybody waits.
    pub fn is_waiting(&self) -> bool {
        self.count() > 0
    }

    /// Returns once somebody waits.
    pub async fn waiting(&self) {
        loop {
            // Registered before the check, so that no notification is missed.
            let begun = self.begun.notified();
            if self.is_waiting() {
                return;
            }
            begun.await;
        }
    }

    /// Returns once a transfer that has held memory `since` then should release it.
    pub async fn overdue(&self, since: Instant) {
        loop {
            self.waiting().await;
            if since.elapsed() >= (GRACE_MAX / self.count().max(1)).max(GRACE_MIN) {
                return;
            }
            tokio::time::sleep(GRACE_MIN / 2).await;
        }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.count.fetch_sub(1, Ordering::SeqCst);
    }
}
