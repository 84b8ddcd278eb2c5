//! Checks the rows about transactions: the aborted-transaction index, the key index cursor and the rows of compacted batches.
//!
//! An abort marker without a row is no problem: it may end an empty transaction, or not have been applied yet.

use super::Verify;
use crate::encoding::batch::Marker;
use crate::encoding::compaction::row;
use crate::encoding::entry::EntryKind;
use crate::encoding::keys::Area;
use crate::encoding::record::Head;
use crate::ids::{Offset, PartitionId};
use crate::log::aborted::{self, transactional_data};
use crate::log::compaction::{committed, markers};

impl<P: FnMut(u64, u64)> Verify<'_, P> {
    /// Reads the cursors of the keyed logs. One that does not decode is reported with the other rows of the key index.
    pub(super) fn cursors(&mut self) {
        for (id, rows) in self.rows.iter_mut().filter(|(_, rows)| rows.compaction.keyed) {
            let area = Area { id: *id, number: rows.compaction.area };
            rows.cursor = committed::stored_cursor(&self.store.db, area).unwrap_or_default();
        }
    }

    /// Counts a live entry if it is an abort marker that the index names.
    pub(super) fn abort_marker(&mut self, id: PartitionId, head: &Head, payload: &[u8]) {
        let marker = Marker::parse(payload).filter(|_| head.kind == EntryKind::Batch);
        let (Some(marker), Some(rows)) = (marker, self.rows.get_mut(&id)) else { return };
        let row = self.store.aborted_at(id, head.base_offset).unwrap_or_default();
        let is_named = row.is_some_and(|row| row.producer_id == marker.producer_id);
        if is_named && !marker.is_commit && head.base_offset >= rows.floor() {
            rows.abort_markers += 1;
        }
    }

    /// Checks that each row of the aborted-transaction index that counts was matched by a marker.
    pub(super) fn aborted_rows(&mut self) {
        for (id, rows) in self.rows.iter().filter(|(_, rows)| rows.has_aborted) {
            let stored = aborted::scan(&self.store.db, *id, rows.floor()..Offset(i64::MAX));
            let (count, markers) = (stored.count() as u64, rows.abort_markers);
            if count != markers {
                let what = format!(
                    "the aborted transaction index has {count} rows, but only {markers} match an \
                     abort marker"
                );
                self.report.add(format!("partition {id}"), what);
            }
        }
    }

    /// Whether an uncompacted batch must have no rows in the key index, as it is aborted or not below the cursor.
    pub(super) fn is_unindexed(&self, id: PartitionId, head: &Head, payload: &[u8]) -> bool {
        let (Some(header), Some(rows)) = (transactional_data(payload), self.rows.get(&id)) else {
            return false;
        };
        if rows.cursor.is_some_and(|cursor| head.next_offset() > cursor) {
            return true;
        }
        let markers = head.base_offset..Offset(i64::MAX);
        let aborted = aborted::overlapping(&self.store.db, id, markers, head.next_offset());
        aborted.flatten().any(|row| row.producer_id == header.producer_id)
    }

    /// Checks the row of a compacted batch that belongs to a transaction.
    pub(super) fn transaction_row(&mut self, area: Area, payload: &[u8]) {
        let Some((producer_id, offset, part)) = markers::part_of(payload) else { return };
        let Some(rows) = self.rows.get_mut(&area.id).filter(|rows| rows.has_row(offset)) else {
            return;
        };
        match self.store.db.key_index_row(&row::part_key(area, producer_id, offset)) {
            Ok(Some(value)) if value == part.encode() => rows.entered += 1,
            _ => self.report.add(
                format!("partition {}, offset {offset}", area.id),
                "the compacted batch has no matching transaction row",
            ),
        }
    }
}
