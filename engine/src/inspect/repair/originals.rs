//! Replaces lost compacted batches with the entries that they were made from, while a bucket still has those.
//!
//! The key index is rebuilt afterwards, and the cleaner then removes what is superseded.
//!
//! Invariants:
//! - Only entries of the last compacted entry's term are taken, which precede it by Raft's log matching.
//! - Only a fault that reaches the compacted offset is refilled. Otherwise a value could return whose tombstone has expired.
//! - Transactional batches stay lost: their outcome may no longer be known.

use std::ops::Range;

use bytes::Bytes;
use rocksdb::WriteBatch;

use super::runs::{self, Condition, Run, Scan};
use super::{compacted, holes};
use crate::encoding::at_rest;
use crate::encoding::batch::Header;
use crate::encoding::entry::EntryKind;
use crate::encoding::keys::{self, Area, Tag};
use crate::encoding::record::{self, Body, Head};
use crate::encoding::rows::{self, CompactionRow};
use crate::error::Result;
use crate::ids::{Offset, PartitionId};
use crate::log::compaction::compacted_part;
use crate::log::recovery;
use crate::store::db::Db;

/// The size of one write batch.
const BYTES_MAX: usize = 4 << 20;

pub(super) fn restore(db: &Db, scan: &Scan) -> Result<()> {
    let mut refilled = Vec::new();
    for (id, ..) in recovery::partitions(db)? {
        let row = db.row(&keys::one(Tag::Compaction, id))?;
        let Some(compaction) = row.and_then(|row| rows::decode_compaction(&row)) else { continue };
        let mut faults = holes::faults(db, id)?;
        let Some(lost) =
            faults.compacted.last().filter(|it| it.end == compaction.compacted_end).cloned()
        else {
            continue;
        };
        refill(db, scan, (id, &compaction), &lost, |offsets| {
            _ = faults.remove_compacted(&offsets);
        })?;
        refilled.push((id, compaction, faults));
    }
    if refilled.is_empty() {
        return Ok(());
    }
    let (areas, mut batch) = (compacted::areas(db)?, WriteBatch::default());
    for (id, compaction, faults) in refilled {
        let found =
            areas.get(&id).and_then(|of| of.get(&compaction.area)).copied().unwrap_or_default();
        let max_timestamp = compaction.max_timestamp.max(found.max_timestamp);
        let compaction = CompactionRow {
            bytes: found.bytes,
            offset_sum: found.offset_sum,
            max_timestamp,
            ..compaction
        };
        batch.put_cf(&db.meta(), keys::one(Tag::Compaction, id), rows::compaction(&compaction));
        batch.put_cf(&db.meta(), keys::one(Tag::Faults, id), faults.encode());
    }
    db.write(batch)
}

/// Writes the originals that lie within `lost`, and passes on their offsets.
fn refill(
    db: &Db,
    scan: &Scan,
    (id, compaction): (PartitionId, &CompactionRow),
    lost: &Range<Offset>,
    mut restored: impl FnMut(Range<Offset>),
) -> Result<()> {
    let (last, area) = (compaction.compacted_upto, Area { id, number: compaction.area });
    let is_usable = |run: &&Run| run.term == last.term && run.condition == Condition::Intact;
    let copies = scan.runs(id).iter().filter(is_usable).cloned().collect();
    let mut batch = WriteBatch::default();
    for run in runs::choose(copies, (0, last.term)) {
        for head in run.heads(db, (id, run.indexes.start))? {
            let head = head?;
            if head.index > last.index || head.next_offset() > lost.end {
                break;
            }
            let is_lost = head.kind == EntryKind::Batch && head.base_offset >= lost.start;
            let Some((header, original)) = is_lost.then(|| read(db, &run, id, &head)).flatten()
            else {
                continue;
            };
            let value = compacted_part::value(id, &header, head.term, &original);
            batch.put_cf(&db.compacted(), area.compacted_key(header.last_offset()), value);
            restored(head.base_offset..head.next_offset());
            if batch.size_in_bytes() >= BYTES_MAX {
                db.write(std::mem::take(&mut batch))?;
            }
        }
    }
    db.write(batch)
}

/// The batch of an entry as it was produced, unless it is unreadable or part of a transaction.
fn read(db: &Db, run: &Run, id: PartitionId, head: &Head) -> Option<(Header, Bytes)> {
    let value = db.raw().get_cf(&db.bucket(run.bucket)?, keys::data(id, head.index)).ok()??;
    let stored = match record::body(&value) {
        Body::Inline(stored) => Bytes::copy_from_slice(stored),
        Body::External(pointer) => db.payloads.reader(run.bucket).ok()?.batch(&pointer).ok()?,
    };
    let batch = at_rest::expand(&stored).ok()?;
    let header = at_rest::verify(&batch).ok()?;
    let is_plain = !header.is_control() && !header.is_transactional_data();
    (is_plain && header.base_offset == head.base_offset).then_some((header, batch))
}
