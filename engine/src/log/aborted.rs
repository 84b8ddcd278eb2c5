//! The aborted-transaction index of a log: one row in `meta` for each abort marker that ended a transaction with data.
//!
//! The *floor* is the larger of the log start offset and the compacted offset. Nothing below it is an aborted record.
//!
//! Invariants:
//! - A row counts only while its marker is at or above the floor. Rows below it are pruned.
//! - A row is queued after its marker and before any later checkpoint, so replay recreates the rows that a crash loses.
//! - A log without rows causes no reads and no deletes.
//!
//! Not here: what is kept in memory (`state/aborted.rs`), which transactions are open (the server's partition state machine).

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use rocksdb::ReadOptions;

use crate::encoding::batch::Header;
use crate::encoding::entry::{Aborted, Entry};
use crate::encoding::{keys, rows};
use crate::error::{Error, Result};
use crate::ids::{Index, Offset, PartitionId};
use crate::log::PartitionLog;
use crate::state::Change;
use crate::state::aborted::{Cache, delete};
use crate::state::command::{Home, Op, RowChange};
use crate::state::partition::Partition;
use crate::store::db::{DBRawIterator, Db};
use crate::write::core::Core;

/// What a queued row costs in memory, about.
const QUEUED_BYTES: usize = 384;
/// Up to this many rows are pruned one by one; a range delete slows every later read a little.
const POINT_DELETES_MAX: usize = 256;

/// See [`PartitionLog::forget_aborted`].
pub(super) fn forget(core: &Core, partition: &Arc<Partition>, from: Offset) -> Result<()> {
    core.submit(partition, 0, None, |state| {
        let Some(delete) = state.truncate_aborted(partition.id, from) else { return Ok(None) };
        Ok(Some(Change { op: Op::Rows(vec![delete]), seq: state.next_seq(), cached: 0, freed: 0 }))
    })
}

impl PartitionLog {
    /// Adds a transaction to the index; reads see it on return. Lazy: durable with a later sync. Adding it again is harmless. Never
    /// waits, so a completion may call it.
    ///
    /// # Errors
    /// [`Error::InvalidAppend`] unless `first <= marker` and the log holds that offset; [`Error::Closed`], [`Error::Deleted`].
    pub fn add_aborted(&self, aborted: Aborted) -> Result<()> {
        let Aborted { first, marker, .. } = aborted;
        let (key, value) = (keys::aborted(self.id(), marker), rows::aborted(&aborted));
        self.handle.core.submit_now(&self.partition, QUEUED_BYTES, |state| {
            if first < Offset(0) || marker < first || marker >= state.end {
                let reason = format!("invalid aborted transaction from offset {first} to {marker}");
                return Err(Error::InvalidAppend { partition: self.id(), reason });
            }
            if marker < state.floor() {
                return Ok(None);
            }
            let seq = state.next_seq();
            state.aborted.add(aborted, seq);
            Ok(Some(Change { op: Op::Row { key, value }, seq, cached: 0, freed: 0 }))
        })
    }

    /// Removes the transactions with markers from `from` on, for a replay that adds them again. Lazy: durable with a later sync.
    ///
    /// # Errors
    /// [`Error::Closed`], [`Error::Deleted`].
    pub fn forget_aborted(&self, from: Offset) -> Result<()> {
        forget(&self.handle.core, &self.partition, from)
    }

    /// The aborted transactions that begin below `until` and whose markers are at or above both `from` and the
    /// [floor](PartitionLog::aborted_floor), in the order of their markers. May read the disk.
    ///
    /// # Errors
    /// [`Error::Corrupt`], [`Error::Storage`], [`Error::Closed`], [`Error::Deleted`].
    pub fn aborted(&self, from: Offset, until: Offset) -> Result<Vec<Aborted>> {
        loop {
            let state = self.partition.live()?;
            let (generation, from) = (state.generation, from.max(state.floor()));
            let (mut found, uncached) = state.aborted.find(from, until);
            drop(state);
            if uncached.is_empty() {
                return Ok(found);
            }
            let db = self.handle.core.read()?;
            for row in overlapping(&db, self.id(), uncached, until) {
                found.push(row?);
            }
            drop(db);
            if self.partition.live()?.generation == generation {
                // A row that was added again may be in both places. The stable sort keeps the cached one.
                found.sort_by_key(|row| row.marker);
                found.dedup_by_key(|row| row.marker);
                return Ok(found);
            }
        }
    }

    /// As [`PartitionLog::aborted`]; `None` if that would read the disk or fail.
    #[must_use]
    pub fn aborted_cached(&self, from: Offset, until: Offset) -> Option<Vec<Aborted>> {
        let state = self.partition.live().ok()?;
        let (found, uncached) = state.aborted.find(from.max(state.floor()), until);
        uncached.is_empty().then_some(found)
    }

    /// The offset below which the index forgets markers. A reader that finds it has moved past batches it read earlier must read
    /// them again.
    #[must_use]
    pub fn aborted_floor(&self) -> Offset {
        self.partition.state.lock().floor()
    }

    /// The outcomes of the transactions among `batches`, which are consecutive, uncompacted and below the last stable offset.
    pub(crate) fn outcomes(&self, batches: &[Entry]) -> Result<Outcomes> {
        let mut data = batches.iter().filter(|batch| transactional_data(&batch.payload).is_some());
        let Some(first) = data.next() else { return Ok(Outcomes::default()) };
        let last = data.next_back().unwrap_or(first);
        let mut aborted = self.aborted(first.base_offset, last.next_offset())?;
        aborted.sort_unstable_by_key(|row| (row.producer_id, row.marker));
        Ok(Outcomes { aborted, floor: self.aborted_floor() })
    }

    /// Deletes the rows below the floor.
    pub(crate) fn prune_aborted(&self) -> Result<()> {
        let state = self.partition.live()?;
        let (generation, floor) = (state.generation, state.floor());
        let stale = state.aborted.stored_below(floor);
        if stale.is_empty() {
            return Ok(());
        }
        // Cached rows may not be written yet.
        let mut markers: BTreeSet<_> = state.aborted.cached_below(floor).collect();
        drop(state);
        let (id, db) = (self.id(), self.handle.core.read()?);
        for row in scan(&db, id, stale.clone()).take(POINT_DELETES_MAX + 1) {
            markers.insert(row?.marker);
        }
        drop(db);
        let point = |marker| RowChange::Delete { home: Home::Meta, key: keys::aborted(id, marker) };
        let deletes = match markers.len() {
            0..=POINT_DELETES_MAX => markers.into_iter().map(point).collect(),
            _ => vec![delete(id, stale)],
        };
        self.handle.core.submit(&self.partition, 0, None, |state| {
            if state.generation != generation {
                return Ok(None);
            }
            state.aborted.prune(floor);
            let seq = state.next_seq();
            Ok(Some(Change { op: Op::Rows(deletes), seq, cached: 0, freed: 0 }))
        })
    }
}

/// The header of a batch, if it holds records of a transaction or once did.
pub(crate) fn transactional_data(batch: &[u8]) -> Option<Header> {
    Header::parse_stored(batch).ok().filter(Header::is_transactional_data)
}

/// Which transactions among some batches were aborted.
#[derive(Debug, Default)]
pub(crate) struct Outcomes {
    /// Ordered by producer and marker.
    aborted: Vec<Aborted>,
    /// The floor after they were read.
    floor: Offset,
}

impl Outcomes {
    /// Whether `batch` was aborted. That includes a transactional batch that has meanwhile fallen below the log start offset, whose
    /// outcome is no longer known.
    pub(crate) fn is_aborted(&self, batch: &Entry) -> bool {
        let Some(header) = transactional_data(&batch.payload) else { return false };
        let place = (header.producer_id, batch.base_offset);
        let next = self.aborted.partition_point(|row| (row.producer_id, row.marker) < place);
        let covers = |row: &Aborted| {
            row.producer_id == header.producer_id && row.first < batch.next_offset()
        };
        batch.next_offset() <= self.floor || self.aborted.get(next).is_some_and(covers)
    }
}

/// What a log that is being opened knows of its rows.
pub(crate) fn recover(db: &Db, id: PartitionId) -> Result<Cache> {
    let mut rows = iterator(db, id, &(Offset(0)..Offset(i64::MAX)));
    rows.seek_to_last();
    rows.status().map_err(db.unreadable(id, Index(0)))?;
    let Some(key) = rows.key() else { return Ok(Cache::default()) };
    let last = keys::position(key).ok_or_else(|| corrupt(db, id))?;
    Ok(Cache::with_rows_below(Offset(last.cast_signed().saturating_add(1))))
}

/// The stored rows with these markers that begin below `until`. Reading ends at the first row whose last stable offset has reached
/// `until`.
pub(crate) fn overlapping(
    db: &Db,
    id: PartitionId,
    markers: Range<Offset>,
    until: Offset,
) -> impl Iterator<Item = Result<Aborted>> {
    let (mut rows, mut has_ended) = (scan(db, id, markers), false);
    let next = move || {
        let row = if has_ended { None } else { rows.next() }?;
        has_ended = row.as_ref().is_ok_and(|row| row.stable >= until);
        Some(row)
    };
    std::iter::from_fn(next).filter(move |row| !row.as_ref().is_ok_and(|row| row.first >= until))
}

/// The stored rows with these markers, in order. An error ends them.
pub(crate) fn scan(
    db: &Db,
    id: PartitionId,
    markers: Range<Offset>,
) -> impl Iterator<Item = Result<Aborted>> {
    let mut rows = iterator(db, id, &markers);
    rows.seek_to_first();
    let mut has_ended = false;
    std::iter::from_fn(move || {
        if has_ended {
            return None;
        }
        let Some((key, value)) = rows.item() else {
            has_ended = true;
            return rows.status().map_err(db.unreadable(id, Index(0))).err().map(Err);
        };
        let row = keys::position(key).and_then(|marker| rows::decode_aborted(marker, value));
        has_ended = row.is_none();
        rows.next();
        Some(row.ok_or_else(|| corrupt(db, id)))
    })
}

fn iterator<'db>(db: &'db Db, id: PartitionId, markers: &Range<Offset>) -> DBRawIterator<'db> {
    let mut options = ReadOptions::default();
    options.set_iterate_lower_bound(keys::aborted(id, markers.start));
    options.set_iterate_upper_bound(keys::aborted(id, markers.end.max(markers.start)));
    db.raw().raw_iterator_cf_opt(&db.meta(), options)
}

fn corrupt(db: &Db, partition: PartitionId) -> Error {
    db.noted(Error::Corrupt { partition, index: Index(0), what: "aborted transaction row".into() })
}
