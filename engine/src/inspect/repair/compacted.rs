//! Finds the compacted batches that a store has lost, and drops the key indexes that no longer match.
//!
//! Invariant: lost batches become a fault. Nothing else tells them from records that were compacted away.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use rocksdb::WriteBatch;

use super::{Damage, holes, runs, write_batch};
use crate::encoding::keys::{self, Area, Tag};
use crate::encoding::rows::{self, TableRow};
use crate::error::Result;
use crate::ids::{Offset, PartitionId};
use crate::store::db::Db;

/// What the compacted batches of each log add up to, by area number.
pub(super) type Areas = BTreeMap<PartitionId, BTreeMap<u32, TableRow>>;

pub(super) fn areas(db: &Db) -> Result<Areas> {
    let mut areas = Areas::new();
    runs::readable_rows(db, &db.compacted(), keys::AREA_BYTES + 8, |key, value| {
        if let Some((area, head)) = write_batch::compacted(key, value) {
            let table = areas.entry(area.id).or_default().entry(area.number).or_default();
            (table.settled, table.settled_upto.term) = (head.next_offset(), head.term);
            table.bytes += head.payload_bytes as u64;
            table.max_timestamp = table.max_timestamp.max(head.max_timestamp);
        }
        Ok(())
    })?;
    Ok(areas)
}

/// Compares every `t` row with the batches. The owner turns the key indexes on again, and they are backfilled.
pub(super) fn mend(db: &Db, damage: &Damage) -> Result<()> {
    let (areas, mut batch) = (areas(db)?, WriteBatch::default());
    batch.delete_range_cf(&db.keys(), Vec::new(), keys::all_areas(PartitionId(u32::MAX)).1);
    for row in db.tagged(Tag::Table) {
        let (key, value) = row?;
        let Some((id, old)) = keys::partition(&key).zip(rows::decode_table(&value)) else {
            continue;
        };
        let area = Area { id, number: old.area };
        let bytes = areas.get(&id).and_then(|of| of.get(&old.area)).map_or(0, |found| found.bytes);
        let mut lost: Vec<_> =
            damage.compacted.iter().filter_map(|keys| offsets(db, area, keys)).collect();
        if damage.is_unknown && bytes != old.bytes {
            lost.push(Offset(0)..old.settled);
        }
        let start =
            db.row(&keys::one(Tag::LogStart, id))?.and_then(|row| rows::decode_offset(&row));
        let mut faults = holes::faults(db, id)?;
        for offsets in &lost {
            let offsets =
                offsets.start.max(start.unwrap_or_default())..offsets.end.min(old.settled);
            if !offsets.is_empty() {
                faults.add_compacted(offsets);
                batch.put_cf(&db.meta(), keys::one(Tag::Faults, id), faults.encode());
            }
        }
        // A transfer from another replica starts over.
        let TableRow { area, staging, settled, settled_upto, position, max_timestamp, .. } = old;
        let table = TableRow {
            area,
            staging,
            settled,
            settled_upto,
            position,
            max_timestamp,
            bytes: if lost.is_empty() { old.bytes } else { bytes },
            pass_from: old.pass_from,
            pass_until: old.pass_until,
            ..TableRow::default()
        };
        batch.put_cf(&db.meta(), key, rows::table(&table));
    }
    db.write(batch)
}

/// The offsets of an area whose batches may have been in a file with these keys. A key has the last offset of its batch.
fn offsets(db: &Db, area: Area, file: &RangeInclusive<Vec<u8>>) -> Option<Range<Offset>> {
    let (start, end) = area.bounds();
    if *file.end() < start || *file.start() >= end {
        return None;
    }
    let after = |key: &[u8]| {
        let last = keys::settled_offset(key).filter(|_| Area::of(key) == Some(area))?;
        (last.0 >= 0).then(|| Offset(last.0.saturating_add(1)))
    };
    let mut before = db.raw().raw_iterator_cf(&db.compacted());
    before.seek_for_prev(file.start());
    if before.key() == Some(file.start()) {
        before.prev();
    }
    Some(
        before.key().and_then(after).unwrap_or_default()
            ..after(file.end()).unwrap_or(Offset(i64::MAX)),
    )
}
