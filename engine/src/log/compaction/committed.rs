//! Indexing at commit: transactional batches get their rows in the key index once they are below the last stable offset.
//!
//! A row supersedes older ones for the cleaner and for RocksDB's compaction filter, and deleting it again would not undo that.
//!
//! Invariants:
//! - An aborted or undecided record never has a row.
//! - The cleaner stops at the cursor, so a step here needs no lock against it.
//!
//! Not here: the cursor's state (`unindexed.rs`), compacted transactional batches (`build.rs`).

use std::ops::Range;

use crate::encoding::compaction::row::{self, KeyRows};
use crate::encoding::compaction::{KeyIndex, readiness};
use crate::encoding::entry::Entry;
use crate::encoding::keys::Area;
use crate::encoding::rows;
use crate::error::{Error, Result};
use crate::ids::{Index, Offset};
use crate::log::aborted::transactional_data;
use crate::log::{self, PartitionLog};
use crate::state::command::{Home, Op, RowChange};
use crate::state::unindexed::Unindexed;
use crate::state::{Change, State};
use crate::store::db::Db;

/// A step ends once its rows take this many times the bytes it may read. Compressed batches can expand far more.
const EXPANSION_MAX: usize = 4;

/// What a step relies on. It changes with a truncation and when another compaction state begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Basis {
    compaction_epoch: u64,
    truncated_seq: u64,
}

impl Basis {
    fn of(state: &State) -> Self {
        Self { compaction_epoch: state.compaction_epoch, truncated_seq: state.truncated_seq }
    }
}

impl PartitionLog {
    /// The offset, at most `stable`, below which all committed transactional batches are in the key index. No I/O.
    ///
    /// `stable` is the last stable offset, and `transactional_end`, read after it, is at least the end of the last applied
    /// transactional data batch. If the cursor has passed that, it moves to `stable`. Unless the index is
    /// [ready](KeyIndex::Ready), the result is at most the [floor](PartitionLog::aborted_floor).
    #[must_use]
    pub fn committed_indexed(&self, stable: Offset, transactional_end: Offset) -> Offset {
        let mut state = self.partition.state.lock();
        if readiness(&state.compaction, state.log_start) != KeyIndex::Ready {
            return state.floor().min(stable);
        }
        waiting(&mut state, stable, transactional_end).map_or(stable, |offsets| offsets.start)
    }

    /// Enters the committed transactional batches among about `bytes_max` bytes from the cursor on, durable on return. Returns
    /// [`PartitionLog::committed_indexed`]; call it again until that is `stable`. May read the disk.
    ///
    /// # Errors
    /// [`Error::NotKeyed`] unless [`KeyIndex::Ready`]; as [`PartitionLog::read`].
    pub fn index_committed(
        &self,
        stable: Offset,
        transactional_end: Offset,
        bytes_max: u64,
    ) -> Result<Offset> {
        let _indexing = self.partition.indexing.lock();
        let mut state = self.partition.live()?;
        if readiness(&state.compaction, state.log_start) != KeyIndex::Ready {
            return Err(Error::NotKeyed(self.id()));
        }
        let Some(offsets) = waiting(&mut state, stable, transactional_end) else {
            return Ok(stable);
        };
        let (area, basis) = (state.area(self.id()), Basis::of(&state));
        drop(state);
        let bytes_max = usize::try_from(bytes_max).unwrap_or(usize::MAX);
        match self.read(offsets.start, offsets.end, bytes_max) {
            Ok(batches) => self.enter_committed(&batches, area, basis, bytes_max)?,
            // The log start offset has moved, and the cursor with it.
            Err(Error::OffsetOutOfRange { .. }) => {}
            Err(error) => return Err(error),
        }
        Ok(self.committed_indexed(stable, transactional_end))
    }

    /// Writes the rows of the committed transactional batches among as many of `batches` as fit into a step, and moves the cursor
    /// past those.
    fn enter_committed(
        &self,
        batches: &[Entry],
        area: Area,
        basis: Basis,
        bytes_max: usize,
    ) -> Result<()> {
        let Some(mut cursor) = batches.first().map(Entry::next_offset) else { return Ok(()) };
        let (outcomes, mut changes, mut bytes) = (self.outcomes(batches)?, Vec::new(), 0);
        for batch in batches {
            if bytes > bytes_max.saturating_mul(EXPANSION_MAX) {
                break;
            }
            cursor = batch.next_offset();
            if transactional_data(&batch.payload).is_some() && !outcomes.is_aborted(batch) {
                let mut rows = KeyRows::of(&batch.payload, batch.index);
                rows.place(area, batch.base_offset);
                bytes += rows.bytes();
                changes.push(RowChange::Enter(rows));
            }
        }
        log::wait(|done| {
            self.handle.core.submit(&self.partition, bytes, Some(done), |state| {
                if Basis::of(state) != basis {
                    return Ok(None);
                }
                changes.push(cursor_row(area, state.unindexed.store(cursor)));
                let seq = state.next_seq();
                Ok(Some(Change { op: Op::Rows(changes), seq, cached: 0, freed: 0 }))
            })
        })?;
        fail::fail_point!("engine-table-written", |_| Err(Error::Closed));
        let mut state = self.partition.live()?;
        if Basis::of(&state) == basis {
            state.unindexed.advance(cursor);
        }
        Ok(())
    }

    /// Leaves the transactional batches at `offsets`, which the index build has met in the key index of `epoch`, to
    /// [`PartitionLog::index_committed`]. Ordered before the build's next write.
    pub(crate) fn defer_to_commit(&self, epoch: u64, offsets: Range<Offset>) -> Result<()> {
        self.handle.core.submit(&self.partition, 0, None, |state| {
            if state.compaction_epoch != epoch {
                return Ok(None);
            }
            let Some(cursor) = state.unindexed.include(offsets) else { return Ok(None) };
            let op = Op::Rows(vec![cursor_row(state.area(self.id()), Some(cursor))]);
            Ok(Some(Change { op, seq: state.next_seq(), cached: 0, freed: 0 }))
        })
    }
}

/// The offsets below `stable` at which batches may need rows, after moving the cursor as far as it goes without reading.
fn waiting(state: &mut State, stable: Offset, transactional_end: Offset) -> Option<Range<Offset>> {
    let floor = state.floor();
    state.unindexed.advance(floor);
    let offsets = state.unindexed.above(floor)?;
    if transactional_end <= offsets.start {
        state.unindexed.advance(stable.min(state.end));
        return None;
    }
    Some(offsets.start..offsets.end.min(stable)).filter(|offsets| !offsets.is_empty())
}

fn cursor_row(area: Area, cursor: Option<Offset>) -> RowChange {
    let (home, key) = (Home::Keys, row::cursor_key(area));
    match cursor {
        Some(cursor) => RowChange::Put { home, key, value: rows::offset(cursor).into() },
        None => RowChange::Delete { home, key },
    }
}

/// The stored cursor of an area.
pub(crate) fn stored_cursor(db: &Db, area: Area) -> Result<Option<Offset>> {
    let value = db.key_index_row(&row::cursor_key(area));
    let Some(value) = value.map_err(db.unreadable(area.id, Index(0)))? else { return Ok(None) };
    let what = "key index cursor row".into();
    let corrupt = Error::Corrupt { partition: area.id, index: Index(0), what };
    rows::decode_offset(&value).map(Some).ok_or(corrupt)
}

/// What a keyed log that is being opened has yet to index.
pub(crate) fn recover(db: &Db, area: Area, end: Offset) -> Result<Unindexed> {
    let stored = match stored_cursor(db, area) {
        // Damage in the key index must not keep the log from opening. Entering a batch again is harmless.
        Err(Error::Corrupt { .. }) => Some(Offset(0)),
        other => other?,
    };
    Ok(Unindexed::recovered(stored, end))
}
