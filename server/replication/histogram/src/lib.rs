//! Replaces `base2histogram` below openraft, and discards every sample.
//!
//! openraft creates its histograms even without its feature `runtime-stats`, when nothing can read them. The first one makes
//! `base2histogram` fill the tables of all sixteen precisions, which keep 25 MiB resident.
//!
//! Only what openraft names without that feature is here, so a build that turns it on fails. Remove this crate and its `[patch]` once
//! the test `an_idle_broker_has_a_small_heap` passes without them.

use std::fmt;
use std::marker::PhantomData;

/// A histogram that stays empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

impl<T> Histogram<T> {
    /// An empty histogram.
    #[must_use]
    pub fn new() -> Self {
        Self(PhantomData)
    }

    /// Discards a sample.
    pub fn record(&mut self, _value: u64) {}

    /// Discards equal samples.
    pub fn record_n(&mut self, _value: u64, _count: u64) {}

    /// The percentiles of no samples.
    #[must_use]
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

/// The number of samples, and their percentiles.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "each field is named after its percentile")]
pub struct PercentileStats {
    pub samples: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not recorded")
    }
}

/// A chart that stays empty.
#[derive(Debug, Default)]
pub struct AsciiChart;

impl AsciiChart {
    /// An empty chart.
    #[must_use]
    pub fn new() -> Self {
        Self
    }

    /// Discards a series.
    #[must_use]
    pub fn add(self, _name: &str, _histogram: Histogram) -> Self {
        self
    }
}
