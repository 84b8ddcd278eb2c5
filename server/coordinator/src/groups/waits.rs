//! Since when each group has stood still before unread offsets. A commit's time does not say: a stuck consumer may repeat its commit.
//!
//! Invariants:
//! - A wait is never overstated by more than the time between two samples. A new coordinator counts from the last commit.
//! - At most [`WAITS_MAX`] groups and partitions are kept. A group is kept whole or not at all.

use std::collections::HashMap;

use jangbu_engine::PartitionId;
use jangbu_panics::sync::Mutex;

/// About 5 MB.
const WAITS_MAX: usize = 100_000;

/// A group's position in one partition.
#[derive(Debug, Clone, Copy)]
pub struct Place {
    pub id: PartitionId,
    /// `None` without a commit.
    pub offset: Option<i64>,
    pub committed_ms: Option<i64>,
}

#[derive(Debug)]
struct Sample {
    time_ms: i64,
    /// The offsets at which the group waited, and since when.
    waits: HashMap<PartitionId, (Option<i64>, i64)>,
}

/// The last sample of each coordinated group.
#[derive(Debug, Default)]
pub(crate) struct Waits(Mutex<HashMap<String, Sample>>);

fn since(sample: Option<&Sample>, place: Place) -> Option<i64> {
    match sample.and_then(|sample| sample.waits.get(&place.id)) {
        Some((offset, since_ms)) if *offset == place.offset => Some(*since_ms),
        _ => sample.map(|sample| sample.time_ms).max(place.committed_ms),
    }
}

impl Waits {
    /// Since when `group` has waited at `place`, provided that it has lag there.
    pub(crate) fn since(&self, group: &str, place: Place) -> Option<i64> {
        since(self.0.lock().get(group), place)
    }

    /// Replaces the samples. Each group comes with the places at which it has lag, or may have.
    pub(super) fn record(&self, time_ms: i64, groups: Vec<(String, Vec<Place>)>) {
        let mut samples = self.0.lock();
        let (earlier, mut left) = (std::mem::take(&mut *samples), WAITS_MAX);
        for (group, places) in groups {
            let Some(rest) = left.checked_sub(1 + places.len()) else { continue };
            left = rest;
            let last = earlier.get(&group);
            let wait = |it: Place| (it.id, (it.offset, since(last, it).unwrap_or(time_ms)));
            samples
                .insert(group, Sample { time_ms, waits: places.into_iter().map(wait).collect() });
        }
    }

    pub(super) fn forget(&self, group: &str) {
        self.0.lock().remove(group);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(offset: i64, committed_ms: i64) -> Place {
        Place { id: PartitionId(1), offset: Some(offset), committed_ms: Some(committed_ms) }
    }

    #[test]
    fn a_wait_survives_repeated_commits_and_ends_with_progress() {
        let waits = Waits::default();
        assert_eq!(waits.since("g", at(5, 10)), Some(10));
        waits.record(20, vec![("g".to_owned(), vec![at(5, 10)])]);
        waits.record(40, vec![("g".to_owned(), vec![at(5, 39)])]);
        assert_eq!(waits.since("g", at(5, 45)), Some(10));
        assert_eq!(waits.since("g", at(6, 45)), Some(45));
    }

    #[test]
    fn a_group_that_had_caught_up_waits_from_that_sample_on() {
        let waits = Waits::default();
        waits.record(900, vec![("g".to_owned(), Vec::new())]);
        assert_eq!(waits.since("g", at(5, 10)), Some(900));
    }
}
