//! How much space each kind of writer must leave to the others. Pure.
//!
//! ```text
//! space 0 ── 1 ─────── 2 ─────────── 4 margins ── + a bucket ── + the cleaner's share ── free space at the reserve
//! stop       Upkeep    Coordinator   Quorum       Cleaner       Records                  Records
//! ```
//! Available space is free space less what the engine has yet to write. Metadata, votes, markers and log start moves are never refused.

use crate::options::Options;

/// The ballast of an idle node, unless the disk is very small or very large.
const BALLAST_BYTES: u64 = 16 << 20;
const BALLAST_BYTES_MAX: u64 = 256 << 20;
/// A margin is this part of the ballast.
const MARGINS: u64 = 8;
const MARGIN_BYTES_MIN: u64 = 32 << 10;
/// What the cleaner may copy before reclamation has to free the originals.
const CLEANER_BYTES_MAX: u64 = 256 << 20;
const CHURN_BYTES_MAX: u64 = 64 << 20;

/// A kind of writer, in the order in which they are refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Priority {
    /// Adds data: produce, spill files, replication and key index builds.
    Records,
    /// Compaction of user topics, and the catch-up of a replica whose partition is unavailable without it.
    Cleaner,
    /// Batches that a leader has accepted and cannot commit without this replica. Markers and deletions queue behind them.
    Quorum,
    /// Records of internal topics.
    Coordinator,
    /// Reclamation, and compaction of internal topics. They outlast the coordinators, whose space they free.
    Upkeep,
}

/// The thresholds of one node, in bytes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    /// Free space below which [`Priority::Records`] is refused.
    pub(super) reserve: u64,
    /// The ballast of an idle node, and that of a node with full memtables.
    pub(super) ballast: u64,
    ballast_max: u64,
    /// Kept for reclamation.
    reclaim: u64,
    /// Kept for the WAL, memtables and SST files through which internal topics cycle, if that is more.
    churn: u64,
    /// What reclamation needs for the data that is stored now, if that is more.
    pub(super) working: u64,
}

impl Limits {
    /// The limits on a file system of `total_bytes`. A configured `reserve` that is too small to be safe is raised.
    pub(super) fn new(total_bytes: u64, reserve: Option<u64>, options: &Options) -> Self {
        let part = total_bytes / 16;
        // Whoever sets a small reserve on a large disk has little free space, which a large ballast would take.
        let scaled = (total_bytes >> 14).min(reserve.unwrap_or(u64::MAX));
        let ballast = scaled.clamp(BALLAST_BYTES, BALLAST_BYTES_MAX).min(part);
        let ballast_max = (ballast + options.memtables_bytes_max as u64).min(part);
        let reclaim_max = reserve.map_or(u64::MAX, |reserve| (reserve / 4).max(ballast / 2));
        let reclaim = options.bucket_bytes_max.min(reclaim_max);
        let churn = (2 * options.memtables_bytes_max as u64).min(CHURN_BYTES_MAX).min(2 * part);
        let default = (total_bytes / 20).min(5 << 30).max(options.unwritten_bytes_max());
        let limits = Self {
            reserve: reserve.unwrap_or(default),
            ballast,
            ballast_max,
            reclaim,
            churn,
            working: 0,
        };
        Self { reserve: limits.reserve.max(limits.floor(Priority::Records, ballast)), ..limits }
    }

    /// For a file system without a size, on which no write is refused.
    pub(super) fn without_reserve(self) -> Self {
        Self { reserve: 0, ..self }
    }

    /// Margins shrink with the ballast, so that the space which it releases can be used.
    fn margin(&self, ballast: u64) -> u64 {
        (ballast.min(self.ballast) / MARGINS).max(MARGIN_BYTES_MIN)
    }

    /// The space that only coordinators, upkeep and control entries may use.
    fn essential(&self) -> u64 {
        4 * self.margin(self.ballast)
    }

    /// The space that a writer must leave while the ballast has this size.
    pub(super) fn floor(&self, priority: Priority, ballast: u64) -> u64 {
        match priority {
            Priority::Upkeep => self.margin(ballast),
            Priority::Coordinator => 2 * self.margin(ballast),
            Priority::Quorum => self.essential(),
            Priority::Cleaner => self.essential() + self.reclaim.max(self.working).max(self.churn),
            Priority::Records => {
                self.floor(Priority::Cleaner, ballast)
                    + self.essential()
                    + self.reclaim.min(CLEANER_BYTES_MAX)
            }
        }
    }

    /// The ballast for a recovery that flushes the pending bytes and then starts a `compaction`. It changes in steps.
    pub(super) fn ballast_needed(&self, total: u64, pending: u64, compaction: u64) -> u64 {
        let step = (self.ballast / 2).max(1);
        let flush = (self.ballast + pending / step * step).min(self.ballast_max);
        (flush + compaction / step * step).min(Self::ballast_bound(total)).max(flush)
    }

    /// The largest ballast on a file system of `total` bytes.
    pub(super) fn ballast_bound(total: u64) -> u64 {
        total / 8
    }

    /// What a restart writes: the pending bytes, and a new MANIFEST, OPTIONS file and info log.
    pub(super) fn restart_bytes(&self, pending: u64) -> u64 {
        pending + self.ballast / 4
    }

    /// The size for a ballast that has `held` of its `wanted` bytes.
    ///
    /// The first half is released as essential writers need it. The rest is halved whenever the available space falls below every floor,
    /// so some is left for the next time and for a restart.
    pub(super) fn ballast_target(&self, held: u64, wanted: u64, free: u64, pending: u64) -> u64 {
        let available = (held + free).saturating_sub(pending);
        let is_exhausted = free.saturating_sub(pending) < self.margin(held) / 2;
        let kept = if is_exhausted { (held + free) / 8 } else { held };
        let least = kept.max(available / 2).min(wanted / 2);
        available.saturating_sub(self.essential()).clamp(least, wanted)
    }
}

#[cfg(test)]
mod tests {
    use super::Priority::{Cleaner, Coordinator, Quorum, Records, Upkeep};
    use super::*;

    #[test]
    fn the_floors_are_ordered_and_the_default_reserve_keeps_a_bucket_for_reclamation() {
        for total in (23..46).map(|bits| 1_u64 << bits) {
            let options = Options::default().fit(total);
            for reserve in [None, Some(0), Some(total / 4)] {
                let limits = Limits::new(total, reserve, &options);
                let floors = [Upkeep, Coordinator, Quorum, Cleaner, Records]
                    .map(|priority| limits.floor(priority, limits.ballast));
                assert!(floors.is_sorted_by(|a, b| a < b), "{total}: {floors:?}");
                assert!(limits.reserve >= floors[4]);
                assert!(reserve.is_some() || floors[3] - floors[2] >= options.bucket_bytes_max);
            }
        }
    }

    #[test]
    fn the_smallest_reserve_needs_as_little_space_on_a_large_disk_as_on_a_small_one() {
        let limits = |total, reserve| Limits::new(total, reserve, &Options::default());
        let (small, large) = (limits(64 << 30, Some(0)), limits(4 << 40, Some(0)));
        assert_eq!((large.ballast, large.reserve), (small.ballast, small.reserve));
        assert_eq!(limits(4 << 40, None).ballast, BALLAST_BYTES_MAX);
    }

    #[test]
    fn the_ballast_frees_space_for_coordinators_repeatedly_and_grows_back() {
        let limits = Limits::new(64 << 20, None, &Options::default().fit(64 << 20));
        let (wanted, mut held) = (limits.ballast, limits.ballast);
        for _ in 0..4 {
            let target = limits.ballast_target(held, wanted, 0, 0);
            let free = held - target;
            assert!(target > 0 && free > limits.floor(Coordinator, target));
            assert_eq!(limits.ballast_target(target, wanted, free, 0), target, "it is stable");
            let floor = limits.floor(Upkeep, target);
            assert_eq!(limits.ballast_target(target, wanted, floor, 0), target, "own writes");
            held = target;
        }
        assert_eq!(limits.ballast_target(held, wanted, 32 << 20, 0), wanted);
    }
}
