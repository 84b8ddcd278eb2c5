//! The last measurement of the disk, and the space granted since. Takes the time as an argument and does no I/O.
//!
//! Invariant: a grant counts until a measurement that began at least [`HANDOFF`] after it was returned. By then its bytes are
//! in the engine's pending bytes or on the disk.

use std::time::{Duration, Instant};

use super::inodes;
use super::limits::{Limits, Priority};
use super::volume::Volume;

/// The time that a proposed batch is given to pass from Raft's queue to the engine's.
const HANDOFF: Duration = Duration::from_millis(50);
/// The available space on a file system without a size. Sums of it must not overflow.
const UNLIMITED: u64 = 1 << 60;

/// One measurement, in bytes.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Sample {
    pub(super) volume: Volume,
    /// What the engine may still write of what it has accepted.
    pub(super) pending: u64,
    pub(super) ballast: u64,
}

/// The state of the space budget.
#[derive(Debug)]
pub(super) struct Ledger {
    pub(super) limits: Limits,
    pub(super) sample: Sample,
    /// Since when records are refused.
    pub(super) short_since: Option<Instant>,
    /// When a writer last found no space.
    pub(super) denied_at: Option<Instant>,
    /// When that was not because of other grants.
    pub(super) too_large_at: Option<Instant>,
    /// Granted bytes that the sample may not include.
    granted: u64,
    /// Those of them that were returned after `aging_since`, and before it.
    returned: u64,
    aging: u64,
    aging_since: Instant,
}

impl Ledger {
    pub(super) fn new(limits: Limits, now: Instant) -> Self {
        Self {
            limits,
            sample: Sample::default(),
            short_since: None,
            denied_at: None,
            too_large_at: None,
            granted: 0,
            returned: 0,
            aging: 0,
            aging_since: now,
        }
    }

    /// Takes in a measurement made between `begun` and `now`.
    pub(super) fn measured(&mut self, sample: Sample, begun: Instant, now: Instant) {
        self.sample = sample;
        if begun >= self.aging_since + HANDOFF {
            self.granted -= self.aging;
            (self.aging, self.aging_since) = (std::mem::take(&mut self.returned), now);
        }
        // Writes resume a little above the reserve, so that leadership does not flap.
        let more = self.short_since.map_or(0, |_| self.limits.reserve / 8);
        let is_short = self.measured_available(Priority::Records) <= more;
        self.short_since = is_short.then(|| self.short_since.unwrap_or(now));
    }

    /// The free inodes and those that a writer must leave, if there are no more. Records resume a little above their floor.
    pub(super) fn lacking_inodes(&self, priority: Priority) -> Option<(u64, u64)> {
        let found = self.sample.volume.inodes?;
        let floor = inodes::floor(found, priority);
        let is_stopped = priority == Priority::Records && self.short_since.is_some();
        let floor = if is_stopped { floor + floor / 4 } else { floor };
        (found.free <= floor).then_some((found.free, floor))
    }

    /// What a writer could use if nothing had been granted since the measurement.
    pub(super) fn measured_available(&self, priority: Priority) -> u64 {
        let Sample { volume, pending, ballast } = self.sample;
        if self.lacking_inodes(priority).is_some() {
            return 0;
        }
        if !volume.is_limited() {
            return UNLIMITED;
        }
        let reserve = if priority == Priority::Records { self.limits.reserve } else { 0 };
        let floor = self.limits.floor(priority, ballast).saturating_add(pending);
        volume.free.saturating_sub(floor.max(reserve))
    }

    /// What a writer may use now.
    pub(super) fn available(&self, priority: Priority) -> u64 {
        if priority == Priority::Records && self.short_since.is_some() {
            return 0;
        }
        self.measured_available(priority).saturating_sub(self.granted)
    }

    /// Whether records are accepted, and grants have taken a third of their available space.
    pub(super) fn is_contended(&self) -> bool {
        self.short_since.is_none() && self.granted > self.measured_available(Priority::Records) / 3
    }

    /// What a start would write if the process were killed once the engine has all that is granted. A grant counts every byte twice.
    pub(super) fn unflushed(&self, pending: u64) -> u64 {
        pending + self.granted / 2
    }

    /// Whether the ballast has become too small for that since the measurement.
    pub(super) fn has_outgrown_ballast(&self) -> bool {
        let Sample { volume, pending, ballast } = self.sample;
        let needed = |bytes| self.limits.ballast_needed(volume.total, bytes, 0);
        needed(self.unflushed(pending)) > needed(pending).max(ballast)
    }

    /// Whether a new measurement could find more space without anything being freed.
    pub(super) fn has_returns(&self) -> bool {
        self.returned + self.aging > 0
    }

    /// Grants `bytes` if they fit. The last batch may cross the reserve: otherwise the node would refuse large batches without
    /// ever counting as full.
    pub(super) fn take(&mut self, priority: Priority, bytes: u64) -> bool {
        let bound = if priority == Priority::Records { Priority::Cleaner } else { priority };
        let fits = self.available(priority) > 0 && bytes <= self.available(bound);
        if fits {
            self.granted += bytes;
        }
        fits
    }

    /// Ends a grant.
    pub(super) fn give_back(&mut self, bytes: u64) {
        self.returned += bytes;
    }
}

#[cfg(test)]
mod tests {
    use crate::options::Options;

    use super::*;
    use crate::maintenance::disk::Inodes;

    const MIB: u64 = 1 << 20;

    fn ledger() -> Ledger {
        let options = Options::default().fit(64 * MIB);
        Ledger::new(Limits::new(64 * MIB, Some(16 * MIB), &options), Instant::now())
    }

    fn measure(ledger: &mut Ledger, free_mib: u64, pending_mib: u64) {
        let (free, pending) = (free_mib * MIB, pending_mib * MIB);
        let now = ledger.aging_since + HANDOFF;
        let volume = Volume { total: 64 * MIB, free, inodes: None };
        ledger.measured(Sample { volume, pending, ballast: 4 * MIB }, now, now);
    }

    #[test]
    fn a_grant_counts_until_a_measurement_includes_it() {
        let mut ledger = ledger();
        measure(&mut ledger, 20, 0);
        assert!(!ledger.take(Priority::Records, 18 * MIB), "reclamation keeps its share");
        assert!(ledger.take(Priority::Records, 5 * MIB));
        (0..3).for_each(|_| measure(&mut ledger, 20, 0));
        assert!(!ledger.take(Priority::Records, 1));
        ledger.give_back(5 * MIB);
        measure(&mut ledger, 20, 0);
        assert!(!ledger.take(Priority::Records, 1), "it may still be in Raft's queue");
        measure(&mut ledger, 20, 0);
        assert!(ledger.take(Priority::Records, 1));
    }

    #[test]
    fn pending_writes_stop_records_before_coordinators_and_writes_resume_above_the_reserve() {
        let mut ledger = ledger();
        measure(&mut ledger, 30, 27);
        assert!(!ledger.take(Priority::Records, 1));
        assert!(!ledger.take(Priority::Cleaner, 1));
        assert!(ledger.take(Priority::Coordinator, 1));
        measure(&mut ledger, 17, 0);
        assert!(ledger.short_since.is_some());
        measure(&mut ledger, 19, 0);
        assert!(ledger.take(Priority::Records, 1));
    }

    #[test]
    fn without_a_size_only_inodes_stop_writers() {
        let mut ledger = ledger();
        for (free, takes_records) in [(1000, true), (64, false), (70, false), (81, true)] {
            let volume = Volume { inodes: Some(Inodes { total: 4000, free }), ..Volume::default() };
            let now = Instant::now();
            ledger.measured(Sample { volume, pending: MIB, ballast: 0 }, now, now);
            assert_eq!(ledger.take(Priority::Records, 1 << 40), takes_records, "{free}");
            assert!(ledger.take(Priority::Coordinator, 1));
        }
    }
}
