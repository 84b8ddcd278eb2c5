//! The one log that all acknowledgements, fetches and key lookups of a partition must agree on.
//!
//! It assumes that neither retention nor compaction removes records.

use std::collections::{BTreeMap, BTreeSet};

use super::{Checked, ensure};
use crate::client::Partition;
use crate::client::records::{Entry, Value};

pub(crate) struct Log {
    partition: Partition,
    /// Every record that was sent, and the known end of the log at that time.
    sent: BTreeMap<Value, i64>,
    refused: BTreeSet<Value>,
    entries: BTreeMap<i64, Entry>,
    offsets: BTreeMap<Value, i64>,
}

impl Log {
    pub(crate) fn new(partition: Partition) -> Self {
        let (sent, refused, entries, offsets) = Default::default();
        Self { partition, sent, refused, entries, offsets }
    }

    /// The offset after the last entry that a client knows to be committed.
    pub(crate) fn end(&self) -> i64 {
        self.entries.last_key_value().map_or(0, |(offset, _)| offset + 1)
    }

    /// Call before the first attempt to write a record.
    pub(crate) fn send(&mut self, value: Value) {
        self.sent.insert(value, self.end());
    }

    /// A broker has stated that the record is at this offset.
    pub(crate) fn stored(&mut self, offset: i64, value: Value) -> Checked {
        self.occupy(offset, Entry::Record(value))?;
        let at = format_args!("{}: record {value} is at offset {offset}", self.partition);
        ensure!(self.sent.contains_key(&value), "safety/phantom", "{at}, but was never sent");
        ensure!(!self.refused.contains(&value), "safety/phantom", "{at}, but was refused");
        let first = *self.offsets.entry(value).or_insert(offset);
        ensure!(first == offset, "safety/duplicate", "{at} and at offset {first}");
        let end = self.sent[&value];
        ensure!(offset >= end, "safety/order", "{at}, but was sent after the log reached {end}");
        let neighbors =
            [self.offsets.range(..value).next_back(), self.offsets.range(value..).nth(1)];
        for (other, &position) in neighbors.into_iter().flatten() {
            let ordered = other.writer != value.writer || (*other < value) == (position < offset);
            ensure!(ordered, "safety/order", "{at}, and record {other} at offset {position}");
        }
        Ok(())
    }

    /// A broker has stated that the record was not written.
    pub(crate) fn refused(&mut self, value: Value) -> Checked {
        self.refused.insert(value);
        self.offsets.get(&value).copied().map_or(Ok(()), |offset| self.stored(offset, value))
    }

    /// A consumer at `position` has received this entry next.
    pub(crate) fn fetched(&mut self, position: i64, offset: i64, entry: Entry) -> Checked {
        let partition = &self.partition;
        ensure!(
            offset == position,
            "safety/lost",
            "{partition}: a consumer at offset {position} got offset {offset}"
        );
        match entry {
            Entry::Record(value) => self.stored(offset, value),
            Entry::Marker { .. } => self.occupy(offset, entry),
        }
    }

    /// The known records, with their offsets.
    pub(crate) fn records(&self) -> impl Iterator<Item = (i64, Value)> {
        self.entries.iter().filter_map(|(offset, entry)| match entry {
            Entry::Record(value) => Some((*offset, *value)),
            Entry::Marker { .. } => None,
        })
    }

    /// The offset of the latest known record of a key.
    pub(crate) fn latest(&self, key: u32) -> Option<i64> {
        let has_key = |entry: &Entry| matches!(entry, Entry::Record(value) if value.key() == key);
        self.entries.iter().rfind(|(_, entry)| has_key(entry)).map(|(offset, _)| *offset)
    }

    /// A lookup has returned `found`. `latest` is [`Log::latest`] from before it was sent.
    pub(crate) fn looked_up(
        &mut self,
        key: u32,
        latest: Option<i64>,
        found: Option<(i64, Value)>,
    ) -> Checked {
        ensure!(
            found.map_or(latest.is_none(), |(offset, value)| value.key() == key
                && Some(offset) >= latest),
            "safety/lookup",
            "{}: key {key} was committed at offset {latest:?}, but a later lookup returned {found:?}",
            self.partition
        );
        found.map_or(Ok(()), |(offset, value)| self.stored(offset, value))
    }

    fn occupy(&mut self, offset: i64, entry: Entry) -> Checked {
        let (partition, old) = (&self.partition, *self.entries.entry(offset).or_insert(entry));
        ensure!(
            old == entry,
            "safety/lost",
            "{partition}: offset {offset} changed from {old:?} to {entry:?}"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(number: u32) -> Value {
        Value { writer: 0, number }
    }

    /// Records 0 to 5 are sent, and record 3 is acknowledged at offset 3.
    fn log() -> Log {
        let mut log = Log::new(Partition::new("t", 0));
        (0..6).for_each(|number| log.send(value(number)));
        log.stored(3, value(3)).unwrap();
        log
    }

    #[test]
    fn a_consistent_history_is_accepted() {
        let mut log = log();
        for number in 0..6 {
            log.fetched(number.into(), number.into(), Entry::Record(value(number))).unwrap();
        }
        log.looked_up(0, log.latest(0), Some((3, value(3)))).unwrap();
        assert_eq!(log.end(), 6);
    }

    #[test]
    fn a_replaced_or_skipped_record_is_rejected() {
        let marker = Entry::Marker { producer: 1, commit: true };
        assert_eq!(log().stored(3, value(4)).unwrap_err().check, "safety/lost");
        assert_eq!(log().fetched(3, 3, marker).unwrap_err().check, "safety/lost");
        assert_eq!(log().fetched(3, 4, marker).unwrap_err().check, "safety/lost");
    }

    #[test]
    fn a_duplicate_is_rejected() {
        assert_eq!(log().stored(4, value(3)).unwrap_err().check, "safety/duplicate");
    }

    #[test]
    fn reordered_records_are_rejected() {
        assert_eq!(log().stored(4, value(2)).unwrap_err().check, "safety/order");
        assert_eq!(log().stored(2, value(4)).unwrap_err().check, "safety/order");
        let (mut log, later) = (log(), Value { writer: 1, number: 0 });
        log.send(later);
        assert_eq!(log.stored(2, later).unwrap_err().check, "safety/order");
    }

    #[test]
    fn a_record_that_was_refused_or_never_sent_is_rejected() {
        assert_eq!(log().stored(9, value(9)).unwrap_err().check, "safety/phantom");
        assert_eq!(log().refused(value(3)).unwrap_err().check, "safety/phantom");
    }

    #[test]
    fn a_lookup_that_misses_the_latest_record_is_rejected() {
        for found in [None, Some((0, value(0))), Some((4, value(4)))] {
            assert_eq!(
                log().looked_up(0, log().latest(0), found).unwrap_err().check,
                "safety/lookup"
            );
        }
    }
}
