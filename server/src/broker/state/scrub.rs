//! What the scrub has verified and found on this node.

use std::time::SystemTime;

use parking_lot::Mutex;

/// Totals since the process started.
#[derive(Debug, Clone, Default)]
pub(crate) struct ScrubSummary {
    pub(crate) bytes: u64,
    pub(crate) passes: u64,
    /// Replicas that failed verification.
    pub(crate) errors: u64,
    /// Comparisons in which replicas disagreed.
    pub(crate) mismatches: u64,
    pub(crate) last_pass: Option<SystemTime>,
    /// Findings that no rebuild will resolve, as text for an operator.
    pub(crate) unresolved: Vec<String>,
}

/// Written by the scrub task.
#[derive(Debug, Default)]
pub(crate) struct Scrub(Mutex<ScrubSummary>);

impl Scrub {
    /// The totals so far.
    pub(crate) fn summary(&self) -> ScrubSummary {
        self.0.lock().clone()
    }
}
