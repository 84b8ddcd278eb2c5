//! Replaces entries that have no intact copy with placeholders, so that readers can pass them.
//!
//! In each term, the last lost entries become empty batches that take the lost offsets, and the others become blank entries. Abort
//! markers are written again: without them, consumers would skip the producer's next transaction too.
//!
//! Invariant: placeholders depend only on the lost range, the epochs and the aborted transactions, which replicas agree on.

use std::ops::Range;

use bytes::Bytes;

use super::PartitionLog;
use super::locate::{Met, proceed};
use super::restore::{Sealed, fits};
use crate::encoding::batch::Marker;
use crate::encoding::compaction::row::{self, RowKey};
use crate::encoding::entry::{Aborted, Entry, EntryKind};
use crate::encoding::faults::Fault;
use crate::encoding::keys::{self, Tag};
use crate::encoding::{batch, rows};
use crate::error::Result;
use crate::ids::{Index, Offset, Term};
use crate::state::State;
use crate::state::command::{Home, RowChange};
use crate::state::sparse::SparseIndex;

/// Stands for a lost abort marker, whose epochs are not known.
fn abort_marker(producer_id: i64) -> Bytes {
    Marker { producer_id, producer_epoch: 0, coordinator_epoch: -1, is_commit: false }.encode(0)
}

/// Whether `stored` is an empty batch or an abort marker that [`placeholders`] has made.
pub(super) fn is_placeholder(stored: &[u8]) -> bool {
    // The bytes before the magic are stamped.
    let is_rebuilt =
        |marker: Marker| stored.get(16..) == abort_marker(marker.producer_id).get(16..);
    batch::is_placeholder(stored) || Marker::parse(stored).is_some_and(is_rebuilt)
}

/// The placeholders for `lost`, all of one term. They need no more entries than the originals took.
fn placeholders(term: Term, lost: Fault, aborted: &[Aborted]) -> impl Iterator<Item = Entry> {
    let Fault { entries, offsets } = lost;
    let mut markers = aborted.iter().filter(|row| offsets.contains(&row.marker)).peekable();
    let (mut batches, mut at) = (Vec::new(), offsets.start);
    while at < offsets.end {
        let (payload, count) = match markers.next_if(|row| row.marker == at) {
            Some(row) => (abort_marker(row.producer_id), 1),
            None => {
                let end = markers.peek().map_or(offsets.end, |row| row.marker);
                let count = i32::try_from(end.0 - at.0).unwrap_or(i32::MAX);
                (Bytes::copy_from_slice(&batch::placeholder(count)), count)
            }
        };
        batches.push((EntryKind::Batch, at, payload));
        at.0 += i64::from(count);
    }
    let blanks = entries.start.0..entries.end.0.saturating_sub(batches.len() as u64);
    let blanks = blanks.map(move |_| (EntryKind::Blank, offsets.start, Bytes::new()));
    let indexes = (entries.start.0..entries.end.0).map(Index);
    indexes.zip(blanks.chain(batches)).map(move |(index, (kind, base_offset, payload))| Entry {
        index,
        term,
        kind,
        base_offset,
        record_count: 0,
        max_timestamp: 0,
        payload,
    })
}

/// The offsets of the placeholders in `run` that have rows in the key index.
fn indexed_offsets(state: &State, run: &[Sealed]) -> Vec<Range<Offset>> {
    let lost = run.iter().filter(|sealed| state.compaction.keyed && sealed.is_placeholder());
    let mut ranges: Vec<_> = lost
        .map(|sealed| sealed.head.base_offset.max(state.floor())..sealed.head.next_offset())
        .filter(|offsets| !offsets.is_empty())
        .collect();
    ranges.dedup_by(|next, last| {
        let touches = last.end == next.start;
        last.end = if touches { next.end } else { last.end };
        touches
    });
    ranges
}

impl PartitionLog {
    /// Replaces the entries of `lost` with placeholders, durable on return. Their records are then gone from this replica.
    ///
    /// Returns whether the range has only placeholders now. It gives up nothing if any other entry in it can be read or repaired
    /// locally, or if the offsets of `lost` contradict the log. Blocks.
    ///
    /// # Errors
    /// As [`PartitionLog::restore`].
    pub fn give_up(&self, lost: &Fault) -> Result<bool> {
        let state = self.partition.live()?;
        let (generation, held, epochs) = (state.generation, state.held(), state.epochs.clone());
        drop(state);
        if lost.entries.end > held.entries.end {
            return Ok(false);
        }
        let Some(lost) = lost.intersection(&held) else { return Ok(true) };
        self.handle.core.corrupt_reads.indexes.clear();
        self.walk(generation, 0).verify(lost.entries.clone(), usize::MAX)?;
        self.salvage(true)?;
        let is_consistent = |fault: &Fault| {
            fault.intersection(&lost).is_none_or(|part| fits(&part, fault) && fits(&part, &lost))
        };
        if !self.faults().entries.iter().all(is_consistent) || !self.is_lost(&lost)? {
            return Ok(false);
        }
        let aborted = self.aborted(lost.offsets.start, lost.offsets.end)?;
        let starts = epochs.iter().map(|epoch| (epoch.first_index, epoch.start_offset));
        let ends = starts.skip(1).chain([(held.entries.end, held.offsets.end)]);
        let terms = epochs.iter().zip(ends).filter_map(|(epoch, (end, end_offset))| {
            let all = Fault::new(epoch.first_index..end, epoch.start_offset..end_offset);
            Some(placeholders(epoch.term, all.intersection(&lost)?, &aborted))
        });
        let replaced = self.replace(terms.flatten())?.entries;
        self.handle.core.corrupt_reads.repairs.lock().stats.entries_given_up += replaced;
        Ok(!self.faults().overlaps(&lost.entries))
    }

    /// Whether every entry of `lost` is either a placeholder, or unreadable and in a fault.
    fn is_lost(&self, lost: &Fault) -> Result<bool> {
        let generation = self.partition.live()?.generation;
        let (faults, mut is_lost) = (self.faults(), true);
        self.walk(generation, 0).scan(lost.entries.clone(), |met, _| {
            is_lost = match met {
                Met::Gap(gap) => gap.intersection(lost).is_none_or(|gap| faults.covers(&gap)),
                Met::Row(head, rows) => match rows.intact_payload(&head)? {
                    Some(payload) => head.kind == EntryKind::Blank || is_placeholder(&payload),
                    None => faults.covers(&head.span()),
                },
            };
            Ok(proceed(is_lost))
        })?;
        Ok(is_lost)
    }

    /// Deletes the rows of the sparse index and the key index that placeholders in `run` make wrong.
    pub(super) fn outdated_rows(&self, run: &[Sealed]) -> Result<Vec<RowChange>> {
        let stands_in =
            |sealed: &Sealed| sealed.is_placeholder() || sealed.head.kind == EntryKind::Blank;
        let Some(first) = run.iter().find(|sealed| stands_in(sealed)) else {
            return Ok(Vec::new());
        };
        let state = self.partition.live()?;
        let (indexed, compacted_end) =
            (indexed_offsets(&state, run), state.compaction.compacted_end);
        drop(state);
        let mut changes = Vec::new();
        for offsets in indexed {
            changes.extend(self.delete_key_rows(&offsets)?);
        }
        let db = self.handle.core.read()?;
        let mut sparse = SparseIndex::new(&db, self.id());
        let mut next = sparse.ceiling(Offset(first.head.base_offset.max(compacted_end).0 + 1))?;
        while let Some(row) = next
            && let Some(sealed) =
                run.get(run.partition_point(|sealed| sealed.head.index < row.index))
        {
            if sealed.head.base_offset != row.offset {
                changes.push(RowChange::Delete {
                    home: Home::Meta,
                    key: keys::sparse(self.id(), row.offset),
                });
            }
            next = sparse.next()?;
        }
        Ok(changes)
    }

    /// Deletes the key index rows of records whose batches cannot be read, which takes a scan of the log's whole index.
    pub(super) fn delete_key_rows(&self, offsets: &Range<Offset>) -> Result<Vec<RowChange>> {
        let (start, end) = row::all_rows(self.partition.live()?.area(self.id()));
        let db = self.handle.core.read()?;
        let (mut rows, mut changes) = (db.key_rows_once(end), Vec::new());
        rows.seek(start);
        while let Some(key) = rows.key() {
            if RowKey::decode(key).is_some_and(|row| offsets.contains(&row.offset)) {
                changes.push(RowChange::Delete { home: Home::Keys, key: key.to_vec() });
            }
            rows.next();
        }
        rows.status().map_err(db.unreadable(self.id(), Index(0)))?;
        Ok(changes)
    }

    /// Tells the compaction filter, as a truncation does, that the deleted rows supersede no others.
    pub(super) fn note_deleted_keys(&self, state: &mut State, run: &[Sealed]) -> Option<RowChange> {
        let offsets = indexed_offsets(state, run);
        state.truncated.add(offsets.first()?.start, offsets.last()?.end);
        // The cleaner's survey has counted on them too.
        state.compaction_epoch += 1;
        self.handle.core.starts.truncate(self.id(), state.truncated);
        let (key, value) =
            (keys::one(Tag::Truncated, self.id()), rows::truncated(&state.truncated));
        Some(RowChange::Put { home: Home::Meta, key, value: value.into() })
    }
}
