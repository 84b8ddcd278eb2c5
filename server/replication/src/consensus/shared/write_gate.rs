//! Lets Raft groups wait for a full write queue without blocking the runtime.
//!
//! The engine blocks its caller while the queue is full. With every worker thread blocked that way a node responds to no pings, and
//! a busy disk looks like a dead node: its partitions get new leaders, and producers resend batches that are in the log.
//!
//! Invariant: one thread of the blocking pool waits for the queue, however many groups do; they go on in order of arrival.

use std::sync::atomic::{AtomicBool, Ordering};

use super::log::Log;
use jangbu_base::platform::spawn_blocking;

/// Shared by all groups of a node.
#[derive(Debug, Default)]
pub(crate) struct WriteGate {
    turn: tokio::sync::Mutex<()>,
    /// Whether somebody is waiting for the queue, so that nobody overtakes it.
    is_waiting: AtomicBool,
}

impl WriteGate {
    /// Whether the queue has space and no group is waiting for it.
    pub(crate) fn is_open(&self, log: &impl Log) -> bool {
        !self.is_waiting.load(Ordering::Relaxed) && !log.is_queue_full()
    }

    /// Returns when the queue has space. Nothing is reserved: a write that loses a race for it blocks one worker, while
    /// the other workers wait here.
    pub(crate) async fn pass(&self, log: &impl Log) {
        if self.is_open(log) {
            return;
        }
        let _turn = self.turn.lock().await;
        if log.is_queue_full() {
            self.is_waiting.store(true, Ordering::Relaxed);
            let log = log.clone();
            // It fails only when the runtime is shutting down.
            let _ = spawn_blocking(move || log.wait_for_queue()).await;
        }
        self.is_waiting.store(false, Ordering::Relaxed);
    }
}
