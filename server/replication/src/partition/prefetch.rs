//! Starts reads into the engine's read cache, within the prefetch budget.

use jangbu_engine::Offset;

use super::Partition;

impl Partition {
    /// Whether the batches that were last read from the disk lie among those of other partitions.
    pub fn is_interleaved(&self) -> bool {
        self.log.is_interleaved()
    }

    /// Prefetches up to `bytes_max` unless `enough` bytes from `from` on are cached. False when the budget is used up.
    pub fn prefetch(&self, from: Offset, enough: usize, bytes_max: usize) -> bool {
        let Self { log, disk, id, .. } = self;
        let Some(from) = log.first_uncached(from, enough) else { return true };
        let (local_start, until) = (self.local_start(), self.bounds().high_watermark);
        if from >= until || from < local_start || log.is_ready(from) {
            return true;
        }
        let Ok(load) = disk.loads.begin((*id, from), bytes_max) else { return true };
        if disk.loads.prefetch_bytes() + log.prefetched_bytes() > disk.prefetch_bytes_max {
            return false;
        }
        let log = log.clone();
        disk.readers.spawn(move || {
            // The consumer's own read meets the error again.
            let _ = log.prefetch(from, until, bytes_max);
            drop(load);
        });
        true
    }
}
