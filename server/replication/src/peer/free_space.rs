//! How much disk space another node has for records, by its last ping response.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use jangbu_panics::sync::Mutex;

/// A node that reports nothing has unlimited free space.
#[derive(Debug, Clone, Copy)]
pub struct FreeSpace {
    /// What it reported, less what this node has accepted for it since.
    pub bytes: u64,
    /// Since when it reports a full disk.
    pub full_since: Option<Instant>,
}

impl Default for FreeSpace {
    fn default() -> Self {
        Self { bytes: u64::MAX, full_since: None }
    }
}

/// The [`FreeSpace`] of one peer. Its bytes are read and deducted without a lock, because each produced batch does both.
#[derive(Debug)]
pub(super) struct Account {
    bytes: AtomicU64,
    full_since: Mutex<Option<Instant>>,
}

impl Default for Account {
    fn default() -> Self {
        let FreeSpace { bytes, full_since } = FreeSpace::default();
        Self { bytes: AtomicU64::new(bytes), full_since: Mutex::new(full_since) }
    }
}

impl Account {
    pub(super) fn report(&self, bytes: Option<u64>) {
        let mut since = self.full_since.lock();
        *since = (bytes == Some(0)).then(|| since.unwrap_or_else(Instant::now));
        self.bytes.store(bytes.unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    pub(super) fn deduct(&self, bytes: u64) {
        let less = |left: u64| Some(left.saturating_sub(bytes));
        // `less` never refuses.
        let _ = self.bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, less);
    }

    pub(super) fn get(&self) -> FreeSpace {
        let since = self.full_since.lock();
        FreeSpace { bytes: self.bytes(), full_since: *since }
    }
}
