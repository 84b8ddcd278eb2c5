//! Lets Raft groups wait for a full write queue without blocking the runtime.
//!
//! The engine blocks its caller while the queue is full. With every worker thread blocked that way a node answers no pings, and
//! a busy disk looks like a dead node: its partitions get new leaders, and producers resend batches that are in the log.
//!
//! Invariant: one thread of the blocking pool waits for the queue, however many groups do; they go on in order of arrival.

use std::sync::atomic::{AtomicBool, Ordering};

use super::log::Log;
use jangbu_base::platform::spawn_blocking;

/// Shared by all groups of a node.
#[derive(Debug, Default)]
pub(super) struct WriteGate {
    turn: tokio::sync::Mutex<()>,
    /// Whether somebody is waiting for the queue, so that nobody overtakes it.
    is_waiting: AtomicBool,
}

impl WriteGate {
    /// Whether the queue has space and no group is waiting for it.
    pub(super) fn is_open(&self, log: &impl Log) -> bool {
        !self.is_waiting.load(Ordering::Relaxed) && !log.is_queue_full()
    }

    /// Returns when the queue has space. Nothing is reserved: a write that loses a race for it blocks one worker, while
    /// the other workers wait here.
    pub(super) async fn pass(&self, log: &impl Log) {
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

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};

    use bytes::Bytes;
    use futures_util::FutureExt;
    use jangbu_engine::{Engine, Options, PartitionId, RetentionClass};
    use openraft::storage::RaftLogStorage;

    use crate::consensus::log_store::LogStore;
    use crate::consensus::types::LogId;

    /// The runtime has one thread, which a blocking write would keep from ever releasing the disk.
    #[tokio::test]
    async fn a_full_write_queue_does_not_block_the_runtime() {
        let dir = tempfile::tempdir().unwrap();
        let options = Options { queue_bytes_max: 4 << 20, ..Options::default() };
        let engine =
            Engine::open(dir.path(), options, Arc::new(|error| panic!("{error}"))).unwrap();
        let log = engine.log(PartitionId(7), RetentionClass::from_retention_ms(-1)).unwrap();
        // A completion that does not return stands for a sync that takes long.
        let ((entered, is_stalled), (release, released)) = (mpsc::channel(), mpsc::channel::<()>());
        let stall = Box::new(move |_| {
            entered.send(()).unwrap();
            let _ = released.recv_timeout(std::time::Duration::from_secs(30));
        });
        log.save_vote(Bytes::new(), stall).unwrap();
        is_stalled.recv().unwrap();
        while !log.is_queue_full() {
            log.save_vote(vec![0; 1 << 20].into(), Box::new(|_| ())).unwrap();
        }
        let mut store = LogStore::new(log, Arc::default(), Arc::default());
        let mut saving = std::pin::pin!(store.save_committed(Some(LogId::new_term_index(1, 1))));
        assert!(saving.as_mut().now_or_never().is_none(), "it waits without blocking");
        drop(release);
        saving.await.unwrap();
    }
}
