//! Counters, histograms and latency gauges. No I/O.

pub(crate) mod histogram;
pub(crate) mod latency;
pub(crate) mod stats;
