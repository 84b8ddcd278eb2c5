//! How long automatic balancing leaves a partition alone after it has moved it. Pure.
//!
//! The rest doubles with each move, so that a partition whose size rises and falls in a cycle comes to stay.

use std::collections::BTreeMap;
use std::time::Duration;

use jangbu_engine::PartitionId;
use tokio::time::Instant;

const FIRST: Duration = Duration::from_secs(24 * 3600);
/// The longest rest is 256 days.
const DOUBLINGS_MAX: u32 = 8;

/// By partition, how often it has moved and until when it rests. It has at most one entry for each partition of the cluster.
#[derive(Debug, Default)]
pub(super) struct Rests(BTreeMap<PartitionId, (u32, Instant)>);

impl Rests {
    pub(super) fn moved(&mut self, group: PartitionId, now: Instant) {
        let (moves, until) = self.0.entry(group).or_insert((0, now));
        *until = now + FIRST * (1 << (*moves).min(DOUBLINGS_MAX));
        *moves = moves.saturating_add(1);
    }

    pub(super) fn is_resting(&self, group: PartitionId, now: Instant) -> bool {
        self.0.get(&group).is_some_and(|(_, until)| now < *until)
    }

    /// Forgets the partitions that no longer exist.
    pub(super) fn retain(&mut self, exists: impl Fn(PartitionId) -> bool) {
        self.0.retain(|group, _| exists(*group));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_that_could_move_every_day_moves_nine_times_in_a_year() {
        let (mut rests, start, group) = (Rests::default(), Instant::now(), PartitionId(7));
        let moves = (0..365).filter(|day| {
            let now = start + FIRST * *day;
            let is_free = !rests.is_resting(group, now);
            if is_free {
                rests.moved(group, now);
            }
            is_free
        });
        assert_eq!(moves.collect::<Vec<_>>(), [0, 1, 3, 7, 15, 31, 63, 127, 255]);
    }
}
