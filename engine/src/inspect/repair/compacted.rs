//! Finds the compacted batches that were lost with the WAL or the MANIFEST, and drops all key indexes.
//!
//! Invariant: lost batches become a fault. Nothing else tells them from records that were compacted away.

use std::collections::BTreeMap;

use rocksdb::WriteBatch;

use super::{Damage, holes, runs, write_batch};
use crate::encoding::keys::{self, Tag};
use crate::encoding::rows::{self, CompactionRow};
use crate::error::Result;
use crate::ids::PartitionId;
use crate::store::db::Db;

/// What the compacted batches of each log add up to, by area number.
pub(super) type Areas = BTreeMap<PartitionId, BTreeMap<u32, CompactionRow>>;

pub(super) fn areas(db: &Db) -> Result<Areas> {
    let mut areas = Areas::new();
    runs::readable_rows(db, &db.compacted(), keys::AREA_BYTES + 8, |key, value| {
        if let Some((area, head)) = write_batch::compacted(key, value) {
            let compaction = areas.entry(area.id).or_default().entry(area.number).or_default();
            (compaction.compacted_end, compaction.compacted_upto.term) =
                (head.next_offset(), head.term);
            compaction.bytes += head.payload_bytes as u64;
            compaction.offset_sum.add(head.offset_sum());
            compaction.max_timestamp = compaction.max_timestamp.max(head.max_timestamp);
        }
        Ok(())
    })?;
    Ok(areas)
}

/// Compares every `t` row with the batches. The owner turns the key indexes on again, and they are backfilled.
pub(super) fn mend(db: &Db, damage: &Damage) -> Result<()> {
    let (areas, mut batch) = (areas(db)?, WriteBatch::default());
    batch.delete_range_cf(&db.keys(), Vec::new(), keys::all_areas(PartitionId(u32::MAX)).1);
    for row in db.tagged(Tag::Compaction) {
        let (key, value) = row?;
        let Some((id, old)) = keys::partition(&key).zip(rows::decode_compaction(&value)) else {
            continue;
        };
        let found = areas.get(&id).and_then(|of| of.get(&old.area)).copied().unwrap_or_default();
        let differs = found.bytes != old.bytes || found.offset_sum.contradicts(old.offset_sum);
        // If `meta` lacks rows, this one may just be outdated.
        let is_lost = differs && (damage.has_lost_writes() || !damage.lacks_meta);
        let CompactionRow { bytes, offset_sum, .. } = if is_lost { found } else { old };
        let start =
            db.row(&keys::one(Tag::LogStart, id))?.and_then(|row| rows::decode_offset(&row));
        let mut faults = holes::faults(db, id)?;
        if is_lost && faults.add_compacted(start.unwrap_or_default()..old.compacted_end) {
            batch.put_cf(&db.meta(), keys::one(Tag::Faults, id), faults.encode());
        }
        // A transfer from another replica starts over.
        let CompactionRow {
            area,
            staging,
            compacted_end,
            compacted_upto,
            position,
            max_timestamp,
            ..
        } = old;
        let compaction = CompactionRow {
            area,
            staging,
            compacted_end,
            compacted_upto,
            position,
            max_timestamp,
            bytes,
            offset_sum,
            pass_from: old.pass_from,
            pass_until: old.pass_until,
            ..CompactionRow::default()
        };
        batch.put_cf(&db.meta(), key, rows::compaction(&compaction));
    }
    db.write(batch)
}
