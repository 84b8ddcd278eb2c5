//! An offset is never assigned twice: a log that may have lost its end continues above all that clients have seen of it.
//!
//! The history of a partition goes by its topic's name, across the original cluster and all its successors. It leaves out what
//! jangbu cannot know: that a single broker, or a majority, runs from block snapshots, and what is beyond the [`Mark::line`].

use std::collections::{BTreeMap, BTreeSet};

use jangbu_engine::rules::succession::{offset_after, term_after};
use jangbu_engine::{Offset, Term};
use jangbu_wire::gaps::LENGTH_MIN;

use super::{Checked, ensure};
use crate::client::Partition;

/// An offset and a leader epoch, each -1 if there is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mark {
    pub offset: i64,
    pub epoch: i32,
}

impl Mark {
    pub(crate) const MAX: Self = Self { offset: i64::MAX, epoch: i32::MAX };

    /// Where a log continues at this time if only the clock tells what its predecessors have assigned.
    pub(crate) fn line(wall_ms: i64) -> Self {
        let epoch = i32::try_from(term_after(Term(0), 0, wall_ms).0).unwrap_or(i32::MAX);
        Self { offset: offset_after(Offset(0), wall_ms).0, epoch }
    }

    /// `what` happened after this mark was seen, and then a record was acknowledged at `offset`.
    pub(crate) fn check_offset(self, what: &str, offset: i64) -> Checked {
        let seen = self.offset;
        ensure!(
            offset > seen,
            "safety/offset-reused",
            "{what}: a new record has offset {offset}, but clients have seen offset {seen}"
        );
        Ok(())
    }

    /// As [`Mark::check_offset`], for the epoch of a record after a gap.
    pub(crate) fn check_epoch(self, what: &str, epoch: i32) -> Checked {
        let seen = self.epoch;
        ensure!(
            epoch > seen,
            "safety/epoch-reused",
            "{what}: a new record has leader epoch {epoch}, but clients have seen epoch {seen}"
        );
        Ok(())
    }
}

/// The offsets and the epochs that clients have seen.
#[derive(Default)]
pub(crate) struct Offsets(BTreeMap<Partition, (BTreeSet<i64>, BTreeSet<i32>)>);

impl Offsets {
    pub(crate) fn acknowledged(&mut self, partition: &Partition, offset: i64) {
        self.0.entry(partition.clone()).or_default().0.insert(offset);
    }

    pub(crate) fn fetched(&mut self, partition: &Partition, offset: i64, epoch: i32) {
        let (offsets, epochs) = self.0.entry(partition.clone()).or_default();
        offsets.insert(offset);
        epochs.insert(epoch);
    }

    pub(crate) fn contains(&self, partition: &Partition) -> bool {
        self.0.contains_key(partition)
    }

    /// The highest offset and the highest epoch that were seen below `horizon`.
    pub(crate) fn highest(&self, partition: &Partition, horizon: Mark) -> Mark {
        let seen = self.0.get(partition);
        let offset = seen.and_then(|(offsets, _)| offsets.range(..horizon.offset).next_back());
        let epoch = seen.and_then(|(_, epochs)| epochs.range(..horizon.epoch).next_back());
        Mark { offset: offset.copied().unwrap_or(-1), epoch: epoch.copied().unwrap_or(-1) }
    }
}

/// Whether a gap lies between two offsets. No run writes as many records as the shortest gap skips.
pub(crate) fn has_gap_between(first: i64, second: i64) -> bool {
    second - first >= LENGTH_MIN
}

/// A group that has read the records below `read` has `position` in a log that has kept those below `kept`, and whose first new
/// record is at `first_new`.
pub(crate) fn check_position(
    group: &str,
    position: i64,
    read: i64,
    (kept, first_new): (i64, i64),
) -> Checked {
    let unread = if read < kept { read } else { first_new };
    ensure!(
        (0..=unread).contains(&position),
        "restore/position",
        "group {group} is at offset {position}, and its first unread record at {unread}"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: i64 = 1_801_440_000_000;

    fn partition() -> Partition {
        Partition::new("t", 0)
    }

    /// Offset 5 is fetched in epoch 2, and offset 7 is acknowledged.
    fn seen() -> Offsets {
        let mut seen = Offsets::default();
        seen.acknowledged(&partition(), 7);
        seen.fetched(&partition(), 5, 2);
        seen
    }

    #[test]
    fn a_successor_must_pass_every_offset_and_epoch_of_its_partition() {
        let highest = seen().highest(&partition(), Mark::MAX);
        assert_eq!(highest.check_offset("t", 7).unwrap_err().check, "safety/offset-reused");
        assert_eq!(highest.check_epoch("t", 2).unwrap_err().check, "safety/epoch-reused");
        highest.check_offset("t", 8).unwrap();
        highest.check_epoch("t", 3).unwrap();
        let other = seen().highest(&Partition::new("t", 1), Mark::MAX);
        assert_eq!(other, Mark { offset: -1, epoch: -1 });
    }

    #[test]
    fn an_earlier_successor_counts_unless_it_is_ahead_of_the_clock() {
        let (mut seen, first) = (seen(), Mark::line(NOW_MS));
        seen.fetched(&partition(), first.offset, first.epoch);
        let highest = |ms| seen.highest(&partition(), Mark::line(ms));
        assert_eq!(highest(NOW_MS + 1000), first);
        assert_eq!(highest(NOW_MS - 1000), Mark { offset: 7, epoch: 2 });
        assert!(has_gap_between(7, first.offset) && !has_gap_between(5, 7));
    }

    #[test]
    fn a_group_without_a_position_or_past_an_unread_record_is_rejected() {
        let is_safe = |(position, read)| check_position("g", position, read, (5, 900)).is_ok();
        assert_eq!([(0, 3), (3, 3), (5, 8), (900, 5)].map(is_safe), [true; 4]);
        assert_eq!([(-1, 3), (4, 3), (900, 4), (901, 8)].map(is_safe), [false; 4]);
    }
}
