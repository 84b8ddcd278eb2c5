//! What the steps that change a compaction state have in common: rows are collected, written in one batch, and count once they are
//! durable.
//!
//! Invariant: readers see what a step did only once RocksDB has all of it.

use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::encoding::compaction::row::{self, Mark, RowKey};
use crate::encoding::keys::Area;
use crate::encoding::rows::CompactionRow;
use crate::error::Result;
use crate::ids::{Index, Offset};
use crate::log::{self, PartitionLog};
use crate::state::command::{Home, Op, RowChange};
use crate::state::{Change, State, put_compaction};
use crate::store::db::{DBRawIterator, Db};

/// The rows that one step changes, in this order.
#[derive(Debug, Default)]
pub(crate) struct Step {
    pub(crate) rows: Vec<RowChange>,
    /// The offsets of the marks among them.
    marked: Vec<Offset>,
}

impl Step {
    /// Marks the record at `offset`.
    pub(crate) fn mark(&mut self, area: Area, offset: Offset, mark: Mark) {
        let (key, value) = (row::mark_key(area, offset), Bytes::from(mark.encode()));
        self.rows.push(RowChange::Put { home: Home::Keys, key, value });
        self.marked.push(offset);
    }

    /// Takes a mark away.
    pub(crate) fn unmark(&mut self, area: Area, offset: Offset) {
        self.rows.push(RowChange::Delete { home: Home::Keys, key: row::mark_key(area, offset) });
    }

    /// Writes the rows with the compaction row, and lets `publish` change the state once they are durable; how long that took.
    /// Nothing is written when another compaction state has begun since `epoch`; `None` then.
    pub(crate) fn publish(
        mut self,
        log: &PartitionLog,
        epoch: u64,
        compaction: CompactionRow,
        publish: impl FnOnce(&mut State, &CompactionRow),
    ) -> Result<Option<Duration>> {
        fail::fail_point!("engine-table-before");
        self.rows.push(put_compaction(log.id(), &compaction));
        let bytes = self.rows.iter().map(RowChange::bytes).sum();
        let (mut written, begun) = (false, Instant::now());
        log::wait(|done| {
            log.handle.core.submit(&log.partition, bytes, Some(done), |state| {
                if state.compaction_epoch != epoch {
                    return Ok(None);
                }
                written = true;
                self.marked.iter().for_each(|offset| state.unexpired.forget(*offset));
                let seq = state.next_seq();
                Ok(Some(Change { op: Op::Rows(self.rows), seq, cached: 0, freed: 0 }))
            })
        })?;
        let waited = begun.elapsed();
        fail::fail_point!("engine-table-written", |_| Err(crate::error::Error::Closed));
        let mut state = log.partition.live()?;
        if written && state.compaction_epoch == epoch {
            state.revision += 1;
            publish(&mut state, &compaction);
            return Ok(Some(waited));
        }
        Ok(None)
    }
}

/// The rows of an area's keys, for looking up one after the other.
pub(crate) struct Rows<'db> {
    db: &'db Db,
    iterator: DBRawIterator<'db>,
    area: Area,
}

impl<'db> Rows<'db> {
    pub(crate) fn new(db: &'db Db, area: Area) -> Self {
        let (_, end) = row::all_rows(area);
        Self { db, iterator: db.key_rows(end), area }
    }

    /// The newest record of `key` below `below` that has a row.
    pub(crate) fn newest(&mut self, key: &[u8], below: Offset) -> Result<Option<Offset>> {
        let mut found = None;
        self.offsets(key, below, |offset| {
            found = Some(offset);
            false
        })?;
        Ok(found)
    }

    /// Offers the offsets of the records of `key` below `below`, newest first, until `wants` says no.
    pub(crate) fn offsets(
        &mut self,
        key: &[u8],
        below: Offset,
        mut wants: impl FnMut(Offset) -> bool,
    ) -> Result<()> {
        if below <= Offset(0) {
            return Ok(());
        }
        let rows = row::rows_of(self.area, key);
        self.iterator.seek([rows.as_slice(), &row::newest_first(Offset(below.0 - 1))].concat());
        loop {
            let Some(at) = self.iterator.key() else {
                return self.iterator.status().map_err(self.db.unreadable(self.area.id, Index(0)));
            };
            match RowKey::decode(at) {
                Some(at) if at.rows == rows && wants(at.offset) => self.iterator.next(),
                _ => return Ok(()),
            }
        }
    }
}
