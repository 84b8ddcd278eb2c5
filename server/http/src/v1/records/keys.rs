//! Reads the keys of a led partition, to count what compaction would remove.

use std::ops::Range;
use std::sync::Arc;

use jangbu_engine::records;
use jangbu_engine::{Aborted, Entry};
use jangbu_wire::loss::{Budget, Keys};

use super::chunk::{Chunk, Chunks, Content};
use super::cursor::Direction;
use super::step::unpack;
use super::workers::Lane;
use crate::v1::context::Context;
use jangbu_broker::isolation::Isolation;
use jangbu_replication::partition::Partition;

/// `None` if the records cannot be read, exceed the budget, or end in an open transaction.
pub(in crate::v1) async fn read(
    context: &Context,
    replica: &Partition,
    mut left: Range<i64>,
    budget: &mut Budget,
) -> Option<Keys> {
    if replica.last_stable().0 < left.end {
        return None;
    }
    let gaps = context.broker.gaps_of(replica.id());
    let mut chunks =
        Chunks::new(Isolation::ReadCommitted, Direction::Forward, Arc::default(), usize::MAX, gaps);
    let mut keys = Keys::default();
    while !left.is_empty() {
        let Chunk { range, content } =
            chunks.next(replica, left.clone(), usize::MAX).await.ok()??;
        let Content::Batches(batches, aborted) = content else { return None };
        left.start = range.end;
        let mut rest = *budget;
        let work = move || {
            let counted = add(keys, &batches, &aborted, &range, &mut rest);
            (counted, rest)
        };
        let (counted, rest) = context.services.records.run(Lane::Plain, work).await.ok()?;
        *budget = rest;
        keys = counted?;
    }
    Some(keys)
}

fn add(
    mut keys: Keys,
    batches: &[Entry],
    aborted: &[Aborted],
    range: &Range<i64>,
    budget: &mut Budget,
) -> Option<Keys> {
    for batch in batches {
        let Some((header, body)) = unpack(&batch.payload, aborted).ok()? else { continue };
        for record in records::each(&body, header.record_count) {
            let record = record?;
            let offset = header.base_offset.0.saturating_add(record.head.offset_delta);
            if range.contains(&offset) && !keys.read(record.key, record.value, budget) {
                return None;
            }
        }
    }
    Some(keys)
}
