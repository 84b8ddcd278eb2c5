//! Merges the compacted batches of two damaged replicas, when no key index says which records are live.
//!
//! Invariant: where both are intact, a value stays only if both have it, and a tombstone if either does. So whatever one replica has
//! compacted away does not return from the other.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::narrow::filtered;
use super::{CompactedRange, SCAN_BYTES, overlaps};
use crate::encoding::batch::Header;
use crate::encoding::compaction::unpacked::Unpacked;
use crate::error::Result;
use crate::ids::Offset;
use crate::log::PartitionLog;
use crate::state::view::View;

fn tombstones(batch: &Unpacked<'_>) -> usize {
    batch.records().filter(|(_, record)| record.value.is_none()).count()
}

/// What stays of a batch of which the other replica has the version `other`, or nothing. `None` if no record does.
fn merge(view: &View, one: &Bytes, other: Option<&Bytes>) -> Result<Option<Bytes>> {
    let Some(unpacked) = Unpacked::of(one) else { return Ok(Some(one.clone())) };
    let second = other.and_then(|other| Unpacked::of(other));
    if let Some(other) = other
        && second.as_ref().is_some_and(|second| tombstones(second) > tombstones(&unpacked))
    {
        return merge(view, other, Some(one));
    }
    let shared: BTreeSet<_> = second.iter().flat_map(Unpacked::records).map(|it| it.0).collect();
    if shared.is_empty() && tombstones(&unpacked) == 0 {
        return Ok(None);
    }
    let left =
        filtered(view, &unpacked, |at, record| record.value.is_none() || shared.contains(&at))?;
    Ok(Some(left.map_or_else(|| one.clone(), Bytes::from)))
}

impl PartitionLog {
    /// The batches that replace this replica's in the donor's range, in order.
    pub(super) fn merged(&self, view: &View, range: &CompactedRange) -> Result<Vec<Bytes>> {
        let end = |batch| Header::parse_stored(batch).map_or(-1, |header| header.last_offset().0);
        let mut donated: BTreeMap<_, _> =
            range.batches.iter().map(|batch| (Offset(end(batch)), batch)).collect();
        let faults = self.faults().compacted;
        let is_lost = |last: Offset| overlaps(&faults, &(last..Offset(last.0 + 1)));
        let (mut merged, mut at) = (BTreeMap::new(), range.offsets.start);
        while at < range.offsets.end.min(view.compaction.compacted_end) {
            let own;
            (own, at) = self.stored_batches(view, at..range.offsets.end, SCAN_BYTES)?;
            for batch in own {
                let last = Offset(batch.next_offset().0 - 1);
                if !is_lost(last) {
                    let kept = merge(view, &batch.payload, donated.remove(&last))?;
                    merged.extend(kept.map(|kept| (last, kept)));
                }
            }
        }
        for (last, batch) in donated {
            let kept = if is_lost(last) { Some(batch.clone()) } else { merge(view, batch, None)? };
            merged.extend(kept.map(|kept| (last, kept)));
        }
        Ok(merged.into_values().collect())
    }
}
