//! When batches without a timestamp were appended, so that retention can expire them by that time as Kafka does.
//!
//! A row covers the offsets of such batches that one log appended within a second. Logs whose batches all have timestamps
//! have no such rows. Each replica records its own append times, which are never earlier than the leader's.
//!
//! Invariants:
//! - A row is written in the same write batch as the entries that it covers.
//! - A batch without a timestamp and without a row was appended no later than [`AppendTimes::unknown_ms`].
//! - A row can only delay expiry, so a truncation leaves the rows in place.

use rocksdb::{Direction, IteratorMode, ReadOptions};

use crate::clock;
use crate::encoding::keys::{self, Tag};
use crate::encoding::rows::{self, AppendTimeRow};
use crate::error::{Error, Result};
use crate::ids::{Index, Offset, PartitionId};
use crate::store::db::Db;

/// Appends within this time share a row.
const WINDOW_MS: i64 = 1000;
/// A row this old is no longer extended, so deleting it cannot race with an append.
pub(crate) const CLOSED_MS: i64 = 60 * WINDOW_MS;

/// What a log keeps in memory about its append times.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct AppendTimes {
    /// An upper bound for batches that have no row: those of a store that recorded none, and those that another replica sent
    /// in compacted form. 0 if there are none.
    pub(crate) unknown_ms: i64,
    pub(crate) has_rows: bool,
    /// The first offset of the row that appends extend, and when it was started.
    window: Option<(Offset, i64)>,
    /// The last command that wrote a row.
    pub(crate) seq: u64,
}

impl AppendTimes {
    /// Reads the state of a log, and whether its `unknown_ms` was stored. If not, the current time is the bound.
    pub(crate) fn recover(db: &Db, id: PartitionId) -> Result<(Self, bool)> {
        let stored = db.row(&keys::one(Tag::AppendTime, id))?;
        let stored = stored.map(|value| rows::decode_time(&value).ok_or_else(|| corrupt(id)));
        let stored = stored.transpose()?;
        let has_rows = scan(db, id).next().is_some();
        let unknown_ms = stored.unwrap_or_else(clock::now_ms);
        Ok((Self { unknown_ms, has_rows, ..Self::default() }, stored.is_some()))
    }

    /// The row that stores [`AppendTimes::unknown_ms`].
    pub(crate) fn unknown_row(&self, id: PartitionId) -> (Vec<u8>, Vec<u8>) {
        (keys::one(Tag::AppendTime, id), rows::time(self.unknown_ms))
    }

    /// Records that command `seq` appends `first..end` at `now_ms`; returns the row to write.
    pub(crate) fn record(
        &mut self,
        (first, end): (Offset, Offset),
        seq: u64,
        now_ms: i64,
    ) -> AppendTimeRow {
        let open = self.window.filter(|(_, since)| (*since..since + WINDOW_MS).contains(&now_ms));
        let (first, since) = open.unwrap_or((first, now_ms));
        *self = Self { has_rows: true, window: Some((first, since)), seq, ..*self };
        AppendTimeRow { first, end, ms: now_ms }
    }

    /// Starts a new row with the next append, whose offsets may be lower than those recorded.
    pub(crate) fn rewind(&mut self) {
        self.window = None;
    }
}

/// The rows of a log in offset order.
pub(crate) fn scan(db: &Db, id: PartitionId) -> impl Iterator<Item = Result<AppendTimeRow>> {
    let mut options = ReadOptions::default();
    options.set_iterate_upper_bound(keys::all(Tag::AppendTime, id).1);
    let start = keys::append_time(id, Offset(0));
    let mode = IteratorMode::From(&start, Direction::Forward);
    db.raw().iterator_cf_opt(&db.meta(), options, mode).map(move |item| {
        let (key, value) = item.map_err(db.unreadable(id, Index(0)))?;
        let row = keys::position(&key).and_then(|first| rows::decode_append_time(first, &value));
        row.ok_or_else(|| corrupt(id))
    })
}

fn corrupt(partition: PartitionId) -> Error {
    Error::Corrupt { partition, index: Index(0), what: "append time row".into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn appends_share_a_row_for_a_second_unless_the_clock_or_the_log_goes_back() {
        let mut times = AppendTimes::default();
        let record = |times: &mut AppendTimes, first, ms| {
            let row = times.record((Offset(first), Offset(first + 1)), 1, ms);
            (row.first.0, row.end.0, row.ms)
        };
        assert_eq!(record(&mut times, 0, 5000), (0, 1, 5000));
        assert_eq!(record(&mut times, 4, 5999), (0, 5, 5999));
        assert_eq!(record(&mut times, 5, 6000), (5, 6, 6000));
        assert_eq!(record(&mut times, 6, 5999), (6, 7, 5999));
        times.rewind();
        assert_eq!(record(&mut times, 3, 5999), (3, 4, 5999));
    }
}
