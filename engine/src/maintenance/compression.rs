//! Compression after the sync: of SST blocks when a bucket is flushed, and by relocation of what a burst left uncompressed.
//!
//! Not here: the samples (`store/compression.rs`), which bucket is rewritten (`space/plan.rs`), whether CPU time can be spared
//! (`server/base/src/resources/effort.rs`).

use std::sync::atomic::Ordering;

use crate::error::Result;
use crate::log::PartitionLog;
use crate::log::logs::Engine;
use crate::options::RetentionClass;
use crate::store::compression::Trend;
use crate::store::cores::flush_threads_max;

/// What the engine compresses of the logs that [allow it](PartitionLog::set_compression).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum BackgroundCompression {
    /// Only entries that are relocated anyway.
    Deferred,
    /// Also inline batches, when they are flushed.
    Flushes,
    /// [`Engine::reclaim`] also rewrites the buckets that would shrink by a quarter.
    CatchUp,
}

impl PartitionLog {
    /// Allows the engine to compress this log's batches, the large ones at a zstd `level`. It is `None` after opening.
    ///
    /// SST files are shared, so small batches follow the majority of their retention class.
    pub fn set_compression(&self, level: Option<i32>) {
        *self.partition.compression_level.lock() = level;
    }
}

impl Engine {
    /// Sets what is compressed, and evaluates the batches that were written since the last call. Call it a few times a second
    /// while there are writes. Blocks.
    ///
    /// # Errors
    /// [`crate::Error::Closed`].
    pub fn tune_compression(&self, mode: BackgroundCompression) -> Result<()> {
        let shared = &self.handle.core.compression;
        shared.is_deferred.store(mode == BackgroundCompression::Deferred, Ordering::Relaxed);
        shared.catches_up.store(mode == BackgroundCompression::CatchUp, Ordering::Relaxed);
        self.evaluate_samples()?;
        let (db, buckets) = (self.handle.core.read()?, self.handle.core.buckets.lock().snapshot());
        let saved =
            buckets.iter().filter_map(|(id, _, usage)| Some((*id, db.block_saving(*id, usage)?)));
        let saved = saved.collect();
        *shared.blocks.lock() = saved;
        Ok(())
    }

    /// Turns block compression on for rows that are about to be written to `class`, which could be flushed before their samples
    /// are evaluated.
    pub(crate) fn expect_compressible(&self, class: RetentionClass) -> Result<()> {
        let core = &self.handle.core;
        let old = core
            .compression
            .trends
            .lock()
            .insert(class, Trend::shrinking(core.sizes.memtable_bytes()));
        if old.is_some_and(|old| old.shrinks) { Ok(()) } else { self.evaluate_samples() }
    }

    /// Records what compression would save in each bucket, and switches block compression where new entries go.
    pub(crate) fn evaluate_samples(&self) -> Result<()> {
        let (core, shared) = (&self.handle.core, &self.handle.core.compression);
        let (db, mut trends) = (core.read()?, shared.trends.lock());
        let open = core.buckets.lock().active_and_spare();
        let ready: Vec<_> = shared
            .windows
            .lock()
            .extract_if(.., |id, window| window.is_ready() || !open.contains(id))
            .collect();
        for (id, window) in ready {
            let bytes =
                window.evaluate(trends.entry(id.class).or_default(), core.sizes.memtable_bytes());
            core.buckets.lock().add_saving(id, bytes);
        }
        for (class, trend) in &*trends {
            let is_deferred =
                shared.is_deferred.load(Ordering::Relaxed) && *class != class.relocated();
            db.compress_blocks(*class, &open, trend.shrinks && !is_deferred);
        }
        Ok(())
    }
}

/// Starts the threads that flush and compress for all engines of this process, unless an engine has done so. They inherit the
/// priority of the calling thread.
pub fn start_flush_threads() {
    if let Ok(mut env) = rocksdb::Env::new() {
        env.set_high_priority_background_threads(i32::try_from(flush_threads_max()).unwrap_or(2));
    }
}
