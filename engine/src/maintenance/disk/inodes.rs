//! How many free inodes each kind of writer must leave, and how many the ballast holds. Pure.
//!
//! ```text
//! free inodes  0 ── 4 ────── 8 ─────────── 16 ───── 32 ────────────── 48 ─────── 64
//! stop              Upkeep   Coordinator   Quorum   (ballast yields)  Cleaner    Records
//! ```
//! All of these shrink on a file system with fewer than 512 inodes.

use super::limits::Priority;
use super::volume::Inodes;

/// Covers a flush of every column family, or a restart, twice.
pub(super) const BALLAST_MAX: u64 = 64;

fn ballast(inodes: Inodes) -> u64 {
    (inodes.total / 8).min(BALLAST_MAX)
}

/// The free inodes that a writer must leave.
pub(super) fn floor(inodes: Inodes, priority: Priority) -> u64 {
    let sixteenths = match priority {
        Priority::Upkeep => 1,
        Priority::Coordinator => 2,
        Priority::Quorum => 4,
        Priority::Cleaner => 12,
        Priority::Records => 16,
    };
    ballast(inodes) * sixteenths / 16
}

/// The files for a ballast that has `held`. It leaves half its size free, but shares what is left below that, and keeps its last
/// quarter for a restart.
pub(super) fn ballast_target(inodes: Inodes, held: u64) -> u64 {
    let (wanted, available) = (ballast(inodes), inodes.free.saturating_add(held));
    let least = (available / 2).max(held.min(wanted / 4));
    available.saturating_sub(wanted / 2).max(least).min(wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ballast_frees_inodes_for_all_but_records_and_keeps_some_for_a_restart() {
        let with = |free| Inodes { total: 1 << 20, free };
        let mut held = ballast_target(with(1000), 0);
        for (kept, freed) in [(32, 32), (16, 16), (16, 0)] {
            let target = ballast_target(with(0), held);
            assert_eq!((target, held - target), (kept, freed));
            assert_eq!(ballast_target(with(freed), target), target, "it is stable");
            assert!(freed == 0 || freed > floor(with(freed), Priority::Coordinator));
            assert!(freed <= floor(with(freed), Priority::Cleaner));
            held = target;
        }
        assert_eq!(ballast_target(with(1000), held), BALLAST_MAX);
    }
}
