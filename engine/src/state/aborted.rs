//! The newest rows of a log's aborted-transaction index, and where the others lie. No I/O.
//!
//! Invariants:
//! - Every row with a marker from `complete_from` on is cached.
//! - A row stays cached until RocksDB has it. Beyond [`ROWS_MAX`] rows, the engine's queue is the bound.

use std::collections::VecDeque;
use std::ops::Range;

use crate::encoding::entry::Aborted;
use crate::encoding::keys;
use crate::ids::{Offset, PartitionId};
use crate::state::command::{Home, RowChange};

/// Written rows that one log keeps in memory: 10 KiB with spare capacity.
const ROWS_MAX: usize = 128;

/// What is known of the index without reading it.
#[derive(Debug, Default)]
pub(crate) struct Cache {
    /// Ordered by marker, each with the command that writes it.
    rows: VecDeque<(Aborted, u64)>,
    complete_from: Offset,
    /// All markers that have a row, written or queued, are in this range.
    stored: Range<Offset>,
}

impl Cache {
    /// For a log that has rows on disk, all with markers below `end`.
    pub(crate) fn with_rows_below(end: Offset) -> Self {
        Self { rows: VecDeque::new(), complete_from: end, stored: Offset(0)..end }
    }

    /// Adds a row that command `seq` writes.
    pub(crate) fn add(&mut self, row: Aborted, seq: u64) {
        let (start, end) = (row.marker, Offset(row.marker.0.saturating_add(1)));
        self.stored = match self.stored.is_empty() {
            true => start..end,
            false => self.stored.start.min(start)..self.stored.end.max(end),
        };
        let at = self.position(row.marker);
        match self.rows.get_mut(at).filter(|(known, _)| known.marker == row.marker) {
            Some(known) => *known = (row, seq),
            None => self.rows.insert(at, (row, seq)),
        }
    }

    /// Drops the oldest rows beyond the bound, now that RocksDB has everything up to command `seq`.
    pub(crate) fn written(&mut self, seq: u64) {
        while self.rows.len() > ROWS_MAX {
            let Some((row, _)) = self.rows.front().filter(|(_, by)| *by <= seq) else { return };
            self.complete_from = self.complete_from.max(Offset(row.marker.0.saturating_add(1)));
            self.rows.pop_front();
        }
        self.rows.shrink_to(2 * ROWS_MAX);
    }

    /// The cached rows with markers from `from` on that begin below `until`, and the markers for which the disk may have more.
    pub(crate) fn find(&self, from: Offset, until: Offset) -> (Vec<Aborted>, Range<Offset>) {
        let mut found = Vec::new();
        for (row, _) in self.rows.range(self.position(from)..) {
            if row.first < until {
                found.push(*row);
            }
            if row.stable >= until {
                break;
            }
        }
        (found, from.max(self.stored.start)..self.complete_from.min(self.stored.end))
    }

    /// The range of the markers below `floor` that may have a row.
    pub(crate) fn stored_below(&self, floor: Offset) -> Range<Offset> {
        self.stored.start..self.stored.end.min(floor)
    }

    /// The markers of the cached rows below `floor`.
    pub(crate) fn cached_below(&self, floor: Offset) -> impl Iterator<Item = Offset> {
        self.rows.range(..self.position(floor)).map(|(row, _)| row.marker)
    }

    /// Forgets the rows below `floor`.
    pub(crate) fn prune(&mut self, floor: Offset) {
        self.rows.drain(..self.position(floor));
        self.stored.start = self.stored.start.max(floor);
        if self.rows.is_empty() {
            self.rows = VecDeque::new();
        }
    }

    /// Forgets the rows from `end` on; the markers whose rows must be deleted, if there may be any.
    pub(crate) fn truncate(&mut self, end: Offset) -> Option<Range<Offset>> {
        self.rows.truncate(self.position(end));
        self.complete_from = self.complete_from.min(end);
        let gone = self.stored.start.max(end)..self.stored.end;
        self.stored.end = self.stored.end.min(end);
        (!gone.is_empty()).then_some(gone)
    }

    fn position(&self, marker: Offset) -> usize {
        self.rows.partition_point(|(row, _)| row.marker < marker)
    }
}

/// Deletes the rows with these markers.
pub(crate) fn delete(id: PartitionId, markers: Range<Offset>) -> RowChange {
    let (start, end) = (keys::aborted(id, markers.start), keys::aborted(id, markers.end));
    RowChange::DeleteRange { home: Home::Meta, start, end }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(marker: i64) -> Aborted {
        let (first, stable) = (Offset(marker - 1), Offset(marker + 1));
        Aborted { producer_id: 1, first, marker: Offset(marker), stable }
    }

    #[test]
    fn rows_leave_only_when_written_and_a_burst_leaves_no_memory_behind() {
        let mut cache = Cache::default();
        (1..=10_000).for_each(|seq: i64| cache.add(row(2 * seq), seq.unsigned_abs()));
        cache.written(100);
        assert_eq!(cache.find(Offset(0), Offset(202)), (vec![row(202)], Offset(2)..Offset(201)));
        cache.written(10_000);
        assert_eq!(cache.rows.len(), ROWS_MAX);
        assert!(cache.rows.capacity() <= 4 * ROWS_MAX);
    }

    #[test]
    fn nothing_is_deleted_or_read_where_there_are_no_rows() {
        let mut cache = Cache::default();
        assert_eq!(cache.truncate(Offset(0)), None);
        cache.add(row(10), 1);
        assert_eq!(cache.truncate(Offset(11)), None);
        assert!(cache.stored_below(Offset(10)).is_empty());
        assert_eq!(cache.truncate(Offset(5)), Some(Offset(10)..Offset(11)));
        let mut cache = Cache::with_rows_below(Offset(50));
        cache.prune(Offset(50));
        assert!(cache.stored_below(Offset(99)).is_empty());
        assert!(cache.find(Offset(0), Offset(99)).1.is_empty());
        assert_eq!(cache.truncate(Offset(0)), None);
    }
}
