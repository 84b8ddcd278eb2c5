//! Removes aborted batches from uncompacted ones that are sent as compacted.
//!
//! Every transaction below a snapshot's boundary has a committed marker, so a leader's log contains it. But a new leader may
//! need the receiver to commit anything, and then has not applied that marker. The outcome is therefore read from the log,
//! not from the aborted index.

use std::collections::{BTreeMap, BTreeSet};

use jangbu_engine::batch::{Header, Marker};
use jangbu_engine::{Entry, EntryKind, Error, Index, PayloadPart, Result};

use super::PIECE_BYTES;
use crate::consensus::shared::log::Log;

/// The batches without those of transactions that did not commit. Reads the headers up to the last marker that this needs.
pub(super) fn without_aborted(log: &impl Log, mut batches: Vec<Entry>) -> Result<Vec<Entry>> {
    let Some(last) = batches.last().map(|last| last.index) else { return Ok(batches) };
    let Some(first) = batches.iter().find(|batch| producer_of(batch).is_some()) else {
        return Ok(batches);
    };
    let mut next = first.index;
    let mut undecided: BTreeMap<i64, Vec<Index>> = BTreeMap::new();
    let mut dropped = BTreeSet::new();
    while next <= last || !undecided.is_empty() {
        let end = Index(log.state().last.map_or(0, |last| last.index.0 + 1));
        if next >= end {
            // Only a forced recovery can lose a committed marker.
            jangbu_log::warn!(log = %log.id(), "not sending transactions whose marker is lost");
            dropped.extend(undecided.into_values().flatten());
            break;
        }
        let entries = log.entries(next, end, PIECE_BYTES, PayloadPart::Header)?;
        if entries.first().is_none_or(|entry| entry.index != next) {
            let reason = format!("entry {next} was purged while it was being sent");
            return Err(Error::InvalidAppend { partition: log.id(), reason });
        }
        for entry in entries {
            next = Index(entry.index.0 + 1);
            if let Some(producer_id) = producer_of(&entry).filter(|_| entry.index <= last) {
                undecided.entry(producer_id).or_default().push(entry.index);
            } else if entry.kind == EntryKind::Batch
                && let Some(marker) = Marker::parse(&entry.payload)
                && let Some(ended) = undecided.remove(&marker.producer_id)
                && !marker.is_commit
            {
                dropped.extend(ended);
            }
        }
    }
    batches.retain(|batch| !dropped.contains(&batch.index));
    Ok(batches)
}

/// The producer of a transactional data batch.
fn producer_of(entry: &Entry) -> Option<i64> {
    let header = Header::parse_prefix(&entry.payload).ok()?;
    let is_data = entry.kind == EntryKind::Batch && !header.is_control();
    (is_data && header.is_transactional()).then_some(header.producer_id)
}

#[cfg(test)]
mod tests {
    use jangbu_engine::Offset;

    use crate::consensus::adapters::transfer::below;
    use crate::fixtures::{Stored, abort, commit, data, plain};

    #[test]
    fn aborted_batches_are_not_sent_even_if_their_marker_is_not_applied() {
        let stored = Stored::new(&[
            data(1, 0),
            data(2, 0),
            abort(2),
            plain(),
            data(2, 1),
            data(1, 1),
            data(3, 0),
            commit(2),
            abort(1),
            data(1, 2),
            commit(1),
        ]);
        let sent = |from, until| {
            let found = below(&stored.log, Offset(from), Offset(until)).unwrap();
            found.iter().map(|batch| batch.base_offset.0).collect::<Vec<_>>()
        };
        assert_eq!(sent(0, 7), [2, 3, 4]);
        assert_eq!(sent(0, 2), [0; 0]);
        assert_eq!(sent(5, 11), [7, 8, 9, 10]);
    }
}
