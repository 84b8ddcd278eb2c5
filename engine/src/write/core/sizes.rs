//! The sizes of [`Options`] that change with the volume while the engine runs.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use crate::options::Options;

#[derive(Debug, Default)]
pub(crate) struct Sizes {
    slack_bytes: AtomicU64,
    memtable_bytes: AtomicU64,
    memtables_bytes_max: AtomicUsize,
}

impl Sizes {
    pub(super) fn new(options: &Options) -> Self {
        let sizes = Self::default();
        sizes.set(options);
        sizes
    }

    pub(super) fn set(&self, options: &Options) {
        self.slack_bytes.store(options.slack_bytes(), Ordering::Relaxed);
        self.memtable_bytes.store(options.memtable_bytes as u64, Ordering::Relaxed);
        self.memtables_bytes_max.store(options.memtables_bytes_max, Ordering::Relaxed);
    }

    /// See [`Options::slack_bytes`].
    pub(crate) fn slack_bytes(&self) -> u64 {
        self.slack_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn memtable_bytes(&self) -> u64 {
        self.memtable_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn memtables_bytes_max(&self) -> usize {
        self.memtables_bytes_max.load(Ordering::Relaxed)
    }

    /// SST files below this size are worth merging.
    pub(crate) fn small_sst_bytes(&self) -> u64 {
        self.memtable_bytes() / 8
    }
}
