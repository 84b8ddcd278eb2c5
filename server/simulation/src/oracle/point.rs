//! A restore point is a prefix of each original log, and these prefixes are consistent with each other.

use std::collections::BTreeMap;

use super::log::Log;
use super::{Checked, ensure};
use crate::client::records::{Entry, Fetched, Value};

/// What a `read_committed` consumer has read from a partition.
#[derive(Default)]
pub(crate) struct Contents {
    pub start: i64,
    pub end: i64,
    pub entries: Vec<Fetched>,
}

impl Contents {
    /// The records that the application gets, with their offsets.
    pub(crate) fn committed(&self) -> impl Iterator<Item = (i64, Value)> {
        self.entries.iter().filter_map(|fetched| match fetched.entry {
            Entry::Record(value) if !fetched.aborted => Some((fetched.offset, value)),
            _ => None,
        })
    }

    /// Where the gap of a restore begins: after the backup's `cut` and the markers that follow it.
    pub(crate) fn gap_start(&self, cut: i64) -> i64 {
        self.entries.last().map_or(cut, |last| cut.max(last.offset + 1))
    }

    /// Whether an offset before that gap has no entry.
    pub(crate) fn has_holes(&self, cut: i64) -> bool {
        !self.entries.iter().map(|fetched| fetched.offset).eq(self.start..self.gap_start(cut))
    }

    /// A group's position as it was stored. Brokers report the gap's end for its start.
    pub(crate) fn before_gap(&self, position: i64, cut: i64) -> i64 {
        if position == self.end { self.gap_start(cut) } else { position }
    }

    /// Below `cut` the entries are the original's. Only markers follow.
    pub(crate) fn check_prefix(&self, original: &mut Log, cut: i64) -> Checked {
        let end = self.end;
        ensure!(end >= cut, "restore/lost", "the log ends at {end}, and its backup at {cut}");
        for &Fetched { offset, entry, .. } in &self.entries {
            if offset < cut {
                original.fetched(offset, offset, entry)?;
            } else {
                let is_marker = matches!(entry, Entry::Marker { .. });
                ensure!(is_marker, "restore/phantom", "offset {offset} is beyond the cut at {cut}");
            }
        }
        Ok(())
    }
}

/// The debit and the credit of a transfer.
pub(crate) fn postings(writer: u32, amount: u32) -> [Value; 2] {
    [0, 1].map(|side| Value { writer, number: 2 * amount + side })
}

/// The postings of each transfer add up to zero, and so do the balances of all accounts.
pub(crate) fn check_balances(postings: impl IntoIterator<Item = Value>) -> Checked {
    let mut sums = BTreeMap::<u32, i64>::new();
    for Value { writer, number } in postings {
        let amount = i64::from(number / 2);
        *sums.entry(writer).or_default() += if number % 2 == 1 { amount } else { -amount };
    }
    sums.retain(|_, sum| *sum != 0);
    ensure!(sums.is_empty(), "restore/atomicity", "the balances are off, by transfer: {sums:?}");
    Ok(())
}

/// `copied` are the offsets of exactly the records of `input` below the copier's committed offset.
pub(crate) fn check_copy(input: &Contents, copied: &[i64], committed: i64) -> Checked {
    let end = input.end;
    ensure!(committed <= end, "restore/dangling", "the copier is at offset {committed} of {end}");
    let consumed: Vec<_> =
        input.committed().map(|(at, _)| at).filter(|at| *at < committed).collect();
    ensure!(
        consumed == copied,
        "restore/atomicity",
        "the copier is at {committed} of {}..{end} and has consumed {consumed:?}, but the copy has {copied:?}",
        input.start
    );
    Ok(())
}

/// Both sequences of records leave the same latest record for each key.
pub(crate) fn check_table(
    found: impl IntoIterator<Item = (i64, Value)>,
    expected: impl IntoIterator<Item = (i64, Value)>,
) -> Checked {
    let (found, expected) = (table(found), table(expected));
    for key in found.keys().chain(expected.keys()) {
        let (found, expected) = (found.get(key), expected.get(key));
        ensure!(found == expected, "restore/table", "key {key} has {found:?}, not {expected:?}");
    }
    Ok(())
}

fn table(records: impl IntoIterator<Item = (i64, Value)>) -> BTreeMap<u32, (i64, Value)> {
    let mut table = BTreeMap::new();
    for (offset, value) in records {
        table.insert(value.key(), (offset, value));
    }
    table.retain(|_, (_, value)| !value.is_tombstone());
    table
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::records::TABLE_WRITERS;

    #[test]
    fn halves_of_transfers_are_rejected_even_if_they_cancel_out() {
        let (first, second) = (postings(1, 5), postings(2, 5));
        check_balances([first, second].concat()).unwrap();
        assert!(check_balances([first[0], second[1]]).is_err());
    }

    #[test]
    fn a_copy_that_disagrees_with_its_offset_is_rejected() {
        let entry = Entry::Record(Value { writer: 1, number: 0 });
        let entries =
            (0..3).map(|offset| Fetched { offset, epoch: 1, entry, aborted: offset == 1 });
        let input = Contents { start: 0, end: 3, entries: entries.collect() };
        check_copy(&input, &[0, 2], 3).unwrap();
        for (copied, committed) in [(&[0][..], 3), (&[0, 2], 2), (&[0, 1, 2], 3), (&[0, 2], 4)] {
            assert!(check_copy(&input, copied, committed).is_err());
        }
    }

    #[test]
    fn only_the_offsets_after_the_cut_and_its_markers_may_be_a_gap() {
        let entry = Entry::Marker { producer: 1, commit: false };
        let log = |offsets: &[i64]| {
            let fetched = |&offset: &i64| Fetched { offset, epoch: 1, entry, aborted: false };
            Contents { start: 0, end: 1 << 38, entries: offsets.iter().map(fetched).collect() }
        };
        assert!(!log(&[0, 1]).has_holes(2) && !log(&[0, 1, 2]).has_holes(2));
        for offsets in [&[0][..], &[1], &[0, 1, 3]] {
            assert!(log(offsets).has_holes(2));
        }
        assert_eq!([1, 1 << 38].map(|position| log(&[0, 1]).before_gap(position, 2)), [1, 2]);
    }

    #[test]
    fn a_key_that_outlives_its_tombstone_is_rejected() {
        let [row, tombstone] =
            [1, 3].map(|number| (i64::from(number), Value { writer: TABLE_WRITERS, number }));
        check_table([], [row, tombstone]).unwrap();
        assert!(check_table([row], [row, tombstone]).is_err());
        assert!(check_table([], [row]).is_err());
    }
}
