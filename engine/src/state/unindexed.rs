//! The offsets of a log at which transactional batches may still lack their rows in the key index. No I/O.
//!
//! The start of that range is the *cursor*. Its row is written with the first such batch, and deleted when the cursor has passed
//! the last, so a log without transactions never has one.
//!
//! Invariant: after a crash at any point, every transactional batch without rows is aborted or at or above the stored cursor.
//!
//! Not here: entering the batches (`committed.rs`).

use std::ops::Range;

use crate::ids::Offset;

/// Where transactional batches wait for their outcome, or for their rows.
#[derive(Debug, Default)]
pub(crate) struct Unindexed {
    offsets: Range<Offset>,
    /// The cursor row as it will be once everything queued is written.
    stored: Option<Offset>,
}

impl Unindexed {
    /// For a log that is opened with this cursor row and end offset.
    pub(crate) fn recovered(stored: Option<Offset>, end: Offset) -> Self {
        Self { offsets: stored.unwrap_or(end).min(end)..end, stored }
    }

    /// The part of the range from `floor` on; `None` if that is empty.
    pub(crate) fn above(&self, floor: Offset) -> Option<Range<Offset>> {
        Some(self.offsets.start.max(floor)..self.offsets.end).filter(|offsets| !offsets.is_empty())
    }

    /// Adds transactional batches at `offsets`; the cursor row to write with them, if any.
    pub(crate) fn include(&mut self, offsets: Range<Offset>) -> Option<Offset> {
        let Range { start, end } = offsets;
        let was_empty = self.offsets.is_empty();
        self.offsets = match was_empty {
            true => start..end,
            false => self.offsets.start.min(start)..self.offsets.end.max(end),
        };
        let is_covered = !was_empty && self.stored.is_some_and(|stored| stored <= start);
        (!is_covered).then(|| *self.stored.insert(start))
    }

    /// The cursor row to write with the rows of the batches below `cursor`; `None` deletes it.
    pub(crate) fn store(&mut self, cursor: Offset) -> Option<Offset> {
        self.stored = (cursor < self.offsets.end).then_some(cursor);
        self.stored
    }

    /// Moves the cursor forward: RocksDB has the rows of all committed batches below it.
    pub(crate) fn advance(&mut self, cursor: Offset) {
        self.offsets.start = self.offsets.start.max(cursor);
    }

    /// Forgets the offsets from `end` on.
    pub(crate) fn truncate(&mut self, end: Offset) {
        self.offsets = self.offsets.start.min(end)..self.offsets.end.min(end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(start: i64, end: i64) -> Range<Offset> {
        Offset(start)..Offset(end)
    }

    #[test]
    fn a_batch_appended_while_the_row_is_being_deleted_writes_it_again() {
        let mut unindexed = Unindexed::default();
        assert_eq!(unindexed.include(at(5, 7)), Some(Offset(5)));
        assert_eq!(unindexed.include(at(8, 9)), None);
        assert_eq!(unindexed.store(Offset(9)), None);
        assert_eq!(unindexed.include(at(20, 21)), Some(Offset(20)));
        unindexed.advance(Offset(9));
        assert_eq!(unindexed.above(Offset(0)), Some(at(9, 21)));
        unindexed.truncate(Offset(15));
        assert_eq!(unindexed.include(at(15, 16)), Some(Offset(15)), "the row was beyond it");
    }
}
