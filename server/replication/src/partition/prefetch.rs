//! Starts reads into the engine's read cache, within the prefetch budget.
//!
//! Partitions whose batches lie among each other on disk are read by one thread. Every other one gets a thread of its own.

use std::sync::Arc;

use jangbu_engine::{Offset, PartitionLog};

use super::loads::Load;
use super::{Partition, Readers};

/// The reads for one consumer. Those that are joined start when this is dropped.
#[derive(Debug, Default)]
pub struct Prefetch {
    readers: Option<Arc<Readers>>,
    reads: Vec<(PartitionLog, Offset, Offset, usize)>,
    loads: Vec<Load>,
}

impl Partition {
    /// Whether the batches that were last prefetched lie among those of other partitions on disk.
    pub fn is_interleaved(&self) -> bool {
        self.log.is_interleaved()
    }
}

impl Prefetch {
    /// Prefetches up to `bytes_max` unless `enough` bytes from `from` on are cached. False when the budget is used up.
    pub fn add(
        &mut self,
        partition: &Partition,
        from: Offset,
        enough: usize,
        bytes_max: usize,
    ) -> bool {
        let Partition { log, disk, id, .. } = partition;
        let Some(from) = log.first_uncached(from, enough) else { return true };
        let (local_start, until) = (partition.local_start(), partition.bounds().high_watermark);
        if from >= until || from < local_start || log.is_ready(from) {
            return true;
        }
        let Ok(load) = disk.loads.begin((*id, from), bytes_max) else { return true };
        if disk.loads.prefetch_bytes() + log.prefetched_bytes() > disk.prefetch_bytes_max {
            return false;
        }
        let mut alone = Self::default();
        let prefetch = if log.is_interleaved() { self } else { &mut alone };
        prefetch.readers.get_or_insert_with(|| Arc::clone(&disk.readers));
        prefetch.reads.push((log.clone(), from, until, bytes_max));
        prefetch.loads.push(load);
        true
    }
}

impl Drop for Prefetch {
    fn drop(&mut self) {
        let Some(readers) = self.readers.take() else { return };
        let (reads, loads) = (std::mem::take(&mut self.reads), std::mem::take(&mut self.loads));
        readers.spawn(move || {
            PartitionLog::prefetch_together(&reads);
            drop(loads);
        });
    }
}
