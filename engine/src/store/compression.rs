//! Which buckets are worth compressing, from samples of the batches that are written uncompressed.
//!
//! zstd takes as long over small random records as over JSON, so block compression is on only in a class whose recent rows shrink.
//!
//! Invariant: the writer only counts, copies two samples per bucket between two evaluations, and now and then runs a [`Probe`].
//!
//! Not here: acting on it (`maintenance/compression.rs`).

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use jangbu_panics::sync::Mutex;

use crate::encoding::at_rest::{self, SAMPLE_BYTES};
use crate::encoding::keys::BucketId;
use crate::encoding::record;
use crate::encoding::usage::share;
use crate::options::RetentionClass;

/// Block compression starts once it would save this part of a class's recent rows, and stops at half of that.
const SAVING_PART: u64 = 4;
/// A smaller saving is not worth a change of RocksDB's options.
const SAVING_BYTES_MIN: u64 = 32 << 10;
/// A probe looks at this much of a batch, ...
pub(crate) const PROBE_BYTES: usize = 4 << 10;
/// ... of one batch in this many.
const PROBE_INTERVAL: u32 = 64;

/// Whether the large uncompressed batches of one log shrink, as of a recent one.
#[derive(Debug, Default)]
pub(crate) struct Probe {
    batches: AtomicU32,
    shrinks: AtomicBool,
}

impl Probe {
    /// Counts a large uncompressed batch, or a run of small ones.
    pub(crate) fn add<'a>(&self, batch: impl FnOnce() -> Cow<'a, [u8]>) {
        if self.batches.fetch_add(1, Ordering::Relaxed).is_multiple_of(PROBE_INTERVAL) {
            let batch = batch();
            let bytes = batch.len().min(PROBE_BYTES);
            let sample = &batch[(batch.len() - bytes) / 2..][..bytes];
            let shrinks = at_rest::saving(sample) as u64 >= bytes as u64 / SAVING_PART;
            self.shrinks.store(shrinks, Ordering::Relaxed);
        }
    }

    pub(crate) fn shrinks(&self) -> bool {
        self.shrinks.load(Ordering::Relaxed)
    }
}

/// What the writer and maintenance share about compression.
#[derive(Debug, Default)]
pub(crate) struct Compression {
    /// Whether flushes of new entries leave their blocks uncompressed.
    pub(crate) is_deferred: AtomicBool,
    /// Whether reclamation rewrites the buckets that were left uncompressed.
    pub(crate) catches_up: AtomicBool,
    /// What each bucket has taken since its last evaluation.
    pub(crate) windows: Mutex<BTreeMap<BucketId, Window>>,
    /// Held for a whole evaluation.
    pub(crate) trends: Mutex<BTreeMap<RetentionClass, Trend>>,
    /// The buckets that have compressed blocks, as of the last evaluation.
    pub(crate) blocks: Mutex<BTreeMap<BucketId, BlockSaving>>,
}

/// What block compression has saved of a bucket's `row_bytes`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BlockSaving {
    pub(crate) bytes: u64,
    pub(crate) row_bytes: u64,
    /// The size of its SST files, which changes with each flush.
    pub(crate) file_bytes: u64,
}

/// Uncompressed batches of logs that allow compression.
#[derive(Debug, Default)]
struct Candidates {
    bytes: u64,
    sample: Vec<u8>,
}

impl Candidates {
    fn saving_bytes(&self) -> u64 {
        share(self.bytes, at_rest::saving(&self.sample) as u64, self.sample.len().max(1) as u64)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Window {
    inline: Candidates,
    external: Candidates,
    /// Of all inline entries.
    row_bytes: u64,
}

impl Window {
    /// Counts the sealed `value` of an entry whose log `allows` compression or not.
    pub(crate) fn add(&mut self, value: &[u8], is_inline: bool, allows: bool) {
        self.row_bytes += if is_inline { value.len() as u64 } else { 0 };
        if !allows || !record::stored_batch(value).is_some_and(at_rest::is_plain) {
            return;
        }
        let kind = if is_inline { &mut self.inline } else { &mut self.external };
        kind.bytes += value.len() as u64;
        // Inline batches are compressed together, and so are small ones once their bucket is rewritten.
        if is_inline || kind.sample.is_empty() || value.len() < PROBE_BYTES {
            let wanted = value.len().min(SAMPLE_BYTES - kind.sample.len());
            kind.sample.extend_from_slice(&value[(value.len() - wanted) / 2..][..wanted]);
        }
    }

    /// Whether it has seen enough for an estimate.
    pub(crate) fn is_ready(&self) -> bool {
        self.row_bytes + self.external.bytes >= SAMPLE_BYTES as u64
    }

    /// Adds its rows to `trend`, which covers about `horizon_bytes`. Returns what compression would save of all its batches.
    pub(crate) fn evaluate(&self, trend: &mut Trend, horizon_bytes: u64) -> u64 {
        let inline = self.inline.saving_bytes();
        let kept = trend.row_bytes.min(horizon_bytes.saturating_sub(self.row_bytes));
        trend.saving_bytes = share(trend.saving_bytes, kept, trend.row_bytes) + inline;
        trend.row_bytes = kept + self.row_bytes;
        let needed = (trend.row_bytes / SAVING_PART).max(SAVING_BYTES_MIN);
        trend.shrinks = trend.saving_bytes >= if trend.shrinks { needed / 2 } else { needed };
        inline + self.external.saving_bytes()
    }
}

/// The recent inline entries of a class.
#[derive(Debug, Default)]
pub(crate) struct Trend {
    row_bytes: u64,
    saving_bytes: u64,
    /// Whether block compression pays.
    pub(crate) shrinks: bool,
}

impl Trend {
    /// As after `row_bytes` that shrink by half.
    pub(crate) fn shrinking(row_bytes: u64) -> Self {
        Self { row_bytes, saving_bytes: row_bytes / 2, shrinks: true }
    }
}
