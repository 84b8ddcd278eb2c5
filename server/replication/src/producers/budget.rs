//! The memory for producer state on one node, and the file for what exceeds it.
//!
//! Not here: which producers are spilled (`table.rs`).

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use jangbu_base::resources::disk::Disk;

use super::scratch::{Scratch, Stored};

/// What each replica may use of its own allowance in the memory bound, so that a crowded topic does not slow the others.
pub(super) const REPLICA_BYTES: usize = 256 << 10;

/// What the replicas of a node share for their producers. The default has no limit and no file.
#[derive(Debug)]
pub struct MemoryBudget {
    bytes_max: usize,
    used_bytes: AtomicUsize,
    scratch: Option<Arc<Scratch>>,
}

impl MemoryBudget {
    /// A budget of `bytes_max` of memory, beside what each replica has of its own. The rest goes to a file in `dir`.
    pub fn new(bytes_max: usize, dir: PathBuf, disk: Arc<Disk>) -> Self {
        let scratch = Some(Arc::new(Scratch::new(dir, disk)));
        Self { bytes_max, used_bytes: AtomicUsize::new(0), scratch }
    }

    /// The limit on [`MemoryBudget::used_bytes`].
    pub fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// The memory in use, beside what each replica has of its own.
    pub fn used_bytes(&self) -> usize {
        self.used_bytes.load(Ordering::Relaxed)
    }

    /// The space in use in the file.
    pub fn spilled_bytes(&self) -> u64 {
        self.scratch.as_ref().map_or(0, |scratch| scratch.used_bytes())
    }

    pub(super) fn store(&self, bytes: &[u8]) -> Stored {
        match &self.scratch {
            Some(scratch) => scratch.store(bytes),
            None => Stored::Memory(bytes.into()),
        }
    }
}

impl Default for MemoryBudget {
    fn default() -> Self {
        Self { bytes_max: usize::MAX, used_bytes: AtomicUsize::new(0), scratch: None }
    }
}

/// One replica's use of a [`MemoryBudget`], until it is dropped.
#[derive(Debug, Default)]
pub(super) struct Share {
    pub(super) budget: Arc<MemoryBudget>,
    charged_bytes: usize,
}

impl Share {
    pub(super) fn new(budget: Arc<MemoryBudget>) -> Self {
        Self { budget, charged_bytes: 0 }
    }

    pub(super) fn set(&mut self, memory_bytes: usize) {
        let bytes = memory_bytes.saturating_sub(REPLICA_BYTES);
        if bytes != self.charged_bytes {
            // The sum wraps, so this also subtracts.
            let change = bytes.wrapping_sub(self.charged_bytes);
            self.budget.used_bytes.fetch_add(change, Ordering::Relaxed);
            self.charged_bytes = bytes;
        }
    }

    /// Whether a map of `bytes` may become twice as large. Maps leave an eighth of the budget to the indexes of pages, which grow
    /// without asking.
    pub(super) fn may_double(&self, bytes: usize) -> bool {
        let bytes_max = self.budget.bytes_max - self.budget.bytes_max / 8;
        2 * bytes <= REPLICA_BYTES || self.budget.used_bytes() + bytes <= bytes_max
    }

    /// Whether the replica should give back what it does not need, so that busier ones can grow.
    pub(super) fn is_crowded(&self) -> bool {
        self.charged_bytes > 0 && self.budget.used_bytes() >= self.budget.bytes_max / 2
    }
}

impl Clone for Share {
    fn clone(&self) -> Self {
        let mut share = Self::new(Arc::clone(&self.budget));
        share.set(REPLICA_BYTES + self.charged_bytes);
        share
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(0);
    }
}
