//! When retention and reclamation run.
//!
//! Retention runs at its interval, and sooner when much has been written or space is short. Reclamation follows any change within
//! about a second.

use std::time::{Duration, Instant};

use crate::clock::now_ms;
use crate::metrics::stats::{DiskUsage, EngineStats};

/// An early pass waits at least this long, unless space is short, ...
const EARLY_PAUSE_MIN: Duration = Duration::from_secs(1);
/// ... and this many times as long as the last pass took, which bounds the cost on a node with many partitions.
const EARLY_COST_FACTOR: u32 = 100;
const PRESSED_COST_FACTOR: u32 = 4;
/// The longest time between two passes of reclamation.
const RECLAIM_PERIOD_MAX: Duration = Duration::from_secs(30);

/// The last pass of one kind.
#[derive(Debug)]
struct Pass {
    ended: Instant,
    /// The wall clock then, which erasure follows.
    ended_ms: i64,
    took: Duration,
    /// The engine's counter of appended bytes or of changes when it began.
    count: u64,
}

impl Pass {
    fn since(begun: Instant, count: u64) -> Self {
        Self { ended: Instant::now(), ended_ms: now_ms(), took: begun.elapsed(), count }
    }

    fn is_next_due(&self, period: Duration, pressed: bool, has_changed: bool) -> bool {
        let pause = match (pressed, has_changed) {
            (true, _) => self.took * PRESSED_COST_FACTOR,
            (false, true) => (self.took * EARLY_COST_FACTOR).max(EARLY_PAUSE_MIN),
            (false, false) => period,
        };
        self.ended.elapsed() >= pause.min(period)
    }
}

/// The last passes over one engine.
#[derive(Debug)]
pub struct Schedule {
    period: Duration,
    erase_deadline: Duration,
    expiry: Pass,
    reclamation: Pass,
}

impl Schedule {
    /// Retention runs at least once in a `period`.
    pub fn new(period: Duration, erase_deadline: Duration) -> Self {
        let pass = || Pass::since(Instant::now(), 0);
        Self { period, erase_deadline, expiry: pass(), reclamation: pass() }
    }

    pub fn is_expiry_due(&self, stats: &EngineStats, usage: &DiskUsage, pressed: bool) -> bool {
        let has_grown = stats.appended_bytes - self.expiry.count
            > usage.allowance_bytes / 4 + usage.retained_bytes / 32;
        // An expired record counts as deleted from the time that it expires.
        let since = Duration::from_millis(now_ms().abs_diff(self.expiry.ended_ms));
        since >= self.erase_deadline / 8 || self.expiry.is_next_due(self.period, pressed, has_grown)
    }

    /// Notes a pass of retention that began with these `stats`.
    pub fn expired(&mut self, begun: Instant, stats: &EngineStats) {
        self.expiry = Pass::since(begun, stats.appended_bytes);
    }

    pub fn is_reclamation_due(
        &self,
        stats: &EngineStats,
        usage: &DiskUsage,
        pressed: bool,
    ) -> bool {
        let has_changed = stats.changes != self.reclamation.count || usage.compressible_bytes > 0;
        // A cycle of erasure begins only in a pass.
        let period = RECLAIM_PERIOD_MAX.min(self.erase_deadline / 8);
        self.reclamation.is_next_due(period, pressed, has_changed)
    }

    /// Notes a step of reclamation that began with these `stats`.
    pub fn reclaimed(&mut self, begun: Instant, stats: &EngineStats) {
        self.reclamation = Pass::since(begun, stats.changes);
    }
}
