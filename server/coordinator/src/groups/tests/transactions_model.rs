//! A table agrees with a naive reading of its log, whether it replays all of it, a compacted copy, or some of each.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::super::records::Record;
use super::super::{Committed, Table};

const KEYS: usize = 4;

/// One record of the log. Its position is its offset in the log, and also the value that it commits.
#[derive(Debug, Clone, Copy)]
enum Entry {
    Plain { key: usize },
    Tombstone { key: usize },
    Pending { producer_id: i64, key: usize },
    Marker { producer_id: i64, is_commit: bool },
}

fn entry() -> impl Strategy<Value = Entry> {
    prop_oneof![
        2 => (0..KEYS).prop_map(|key| Entry::Plain { key }),
        1 => (0..KEYS).prop_map(|key| Entry::Tombstone { key }),
        5 => (0..3_i64, 0..KEYS).prop_map(|(producer_id, key)| Entry::Pending { producer_id, key }),
        4 => (0..3_i64, any::<bool>())
            .prop_map(|(producer_id, is_commit)| Entry::Marker { producer_id, is_commit }),
    ]
}

fn group_and_partition(key: usize) -> (&'static str, i32) {
    [("g", 0), ("g", 1), ("h", 0), ("h", 1)][key]
}

fn record(key: usize, position: Option<usize>) -> Record {
    let value = position.map(|position| Committed {
        offset: i64::try_from(position).unwrap(),
        leader_epoch: -1,
        metadata: "m".repeat(position),
        committed_ms: 0,
        expires_ms: None,
        topic_id: uuid::Uuid::nil(),
    });
    let (group, partition) = group_and_partition(key);
    Record::Offset { group: group.to_owned(), topic: "t".to_owned(), partition, value }
}

fn replay(table: &mut Table, log: &[Entry], positions: impl IntoIterator<Item = usize>) {
    for at in positions {
        match log[at] {
            Entry::Plain { key } => table.apply(record(key, Some(at))),
            Entry::Tombstone { key } => table.apply(record(key, None)),
            Entry::Pending { producer_id, key } => {
                table.apply_pending(producer_id, record(key, Some(at)));
            }
            Entry::Marker { producer_id, is_commit } => {
                table.end_transaction(producer_id, is_commit);
            }
        }
    }
}

/// The position and result of the marker that decides the transactional record at `at`.
fn marker_of(log: &[Entry], at: usize) -> Option<(usize, bool)> {
    let Entry::Pending { producer_id: wanted, .. } = log[at] else { return None };
    (at..log.len()).find_map(|later| match log[later] {
        Entry::Marker { producer_id, is_commit } if producer_id == wanted => {
            Some((later, is_commit))
        }
        _ => None,
    })
}

fn is_undecided(log: &[Entry], at: usize) -> bool {
    matches!(log[at], Entry::Pending { .. }) && marker_of(log, at).is_none()
}

/// The last record of a key before `end` that is plain or committed.
fn winner(log: &[Entry], wanted: usize, end: usize) -> Option<usize> {
    (0..end).rfind(|&at| match log[at] {
        Entry::Plain { key } | Entry::Tombstone { key } => key == wanted,
        Entry::Pending { key, .. } => {
            key == wanted && marker_of(log, at).is_some_and(|(_, is_commit)| is_commit)
        }
        Entry::Marker { .. } => false,
    })
}

/// The committed offset of a key, and whether it is unstable.
fn expected(log: &[Entry], wanted: usize) -> (Option<i64>, bool) {
    let is_tombstone = |at: usize| matches!(log[at], Entry::Tombstone { key } if key == wanted);
    let offset = winner(log, wanted, log.len()).filter(|at| !is_tombstone(*at));
    let is_unstable = (0..log.len()).rev().take_while(|at| !is_tombstone(*at)).any(|at| {
        matches!(log[at], Entry::Pending { key, .. } if key == wanted) && is_undecided(log, at)
    });
    (offset.map(|at| i64::try_from(at).unwrap()), is_unstable)
}

fn actual(table: &Table, key: usize) -> (Option<i64>, bool) {
    let (group, partition) = group_and_partition(key);
    let Some(stored) = table.get(group) else { return (None, false) };
    let offset = stored.offsets.get("t", partition).map(|committed| committed.offset);
    (offset, stored.pending.contains("t", partition))
}

/// The positions that remain after cleaning up to `end`, or to the last stable offset if that is lower.
fn compacted(log: &[Entry], end: usize) -> BTreeSet<usize> {
    let stable = (0..log.len()).find(|at| is_undecided(log, *at)).unwrap_or(log.len());
    let end = end.min(stable);
    let winners: Vec<usize> = (0..KEYS).filter_map(|key| winner(log, key, end)).collect();
    let markers = winners.iter().filter_map(|at| Some(marker_of(log, *at)?.0));
    winners.iter().copied().chain(markers).chain(end..log.len()).collect()
}

proptest! {
    #[test]
    fn the_later_record_wins_whatever_the_order_of_markers(
        log in proptest::collection::vec(entry(), 0..60),
    ) {
        let mut table = Table::default();
        for at in 0..log.len() {
            replay(&mut table, &log, [at]);
            for key in 0..KEYS {
                prop_assert_eq!(actual(&table, key), expected(&log[..=at], key));
            }
        }
        for key in 0..KEYS {
            table.apply(record(key, None));
        }
        prop_assert_eq!(table, Table::default(), "tombstones leave no index entry or reservation");
    }

    #[test]
    fn a_replica_that_the_cleaner_overtakes_reaches_the_same_table(
        log in proptest::collection::vec(entry(), 0..60),
        read in 0..60_usize,
        cleaned in 0..80_usize,
    ) {
        let mut whole = Table::default();
        replay(&mut whole, &log, 0..log.len());
        let (read, left) = (read.min(log.len()), compacted(&log, cleaned));
        for read in [0, read] {
            let mut table = Table::default();
            replay(&mut table, &log, 0..read);
            // The runtime discards an open transaction none of whose records is left.
            for wanted in 0..3 {
                let is_left = left.range(..read).any(|&at| {
                    matches!(log[at], Entry::Pending { producer_id, .. } if producer_id == wanted)
                        && is_undecided(&log[..read], at)
                });
                if !is_left {
                    table.end_transaction(wanted, false);
                }
            }
            replay(&mut table, &log, left.range(read..).copied());
            prop_assert_eq!(&table, &whole);
        }
    }
}
