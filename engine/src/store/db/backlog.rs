//! What has accumulated since all memtables were last flushed together.
//!
//! Every flush writes a table file, however little the memtable holds, and starts a new write-ahead log file. The older
//! log files stay until every family that wrote to them is flushed too.

use std::sync::atomic::{AtomicU64, Ordering};

/// Counters that decide whether a flush of all families is worth its files.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    bytes: AtomicU64,
    partial_flushes: AtomicU64,
}

impl Backlog {
    /// Bytes written.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Flushes of only some families that the engine has requested.
    pub(crate) fn partial_flushes(&self) -> u64 {
        self.partial_flushes.load(Ordering::Relaxed)
    }

    pub(super) fn written(&self, bytes: usize) {
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn partial_flush(&self) {
        self.partial_flushes.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn clear(&self) {
        self.bytes.store(0, Ordering::Relaxed);
        self.partial_flushes.store(0, Ordering::Relaxed);
    }
}
