//! The jobs that take records out of a chain: deleted ones before its start, and lost ones that an operator has given up.

use std::ops::Range;
use std::sync::Arc;

use jangbu_engine::{Offset, PartitionLog, at_rest, trim_batch};
use jangbu_remote::proto::extent::Kind;
use jangbu_remote::section::{self, Batch, SectionIndex};
use jangbu_remote::{names, rebuild, verify};
use jangbu_replication::partition::Compacted;

use super::jobs::whole;
use super::objects::{Objects, Terms};
use super::plan::Rewritten;
use super::source::{Source, Trimmed};
use super::{Failure, chain, ends};

/// Replaces the first segment of `range` if it stores records before `deleted_end`.
pub(super) async fn erase(
    objects: &Arc<Objects>,
    mut source: Source,
    range: Range<i64>,
    deleted_end: i64,
    terms: &Terms,
) -> Result<Rewritten, Failure> {
    let (chain, start) = (source.stored.clone().unwrap_or_default(), range.start);
    let turn = objects.turn(terms).await;
    let first = objects.index.find(&chain.extents, start, |_| true).await?;
    let first = first.ok_or(Failure::Overtaken)?;
    let index = SectionIndex::load(objects.store(), &first).await?;
    if index.blocks.first().is_none_or(|block| block.start >= deleted_end) {
        return Ok(Rewritten::default());
    }
    if let Some(batch) =
        ends::stored(objects, &chain, start).await?.filter(|one| one.start() < start)
    {
        let is_aborted = batch.header.is_transactional()
            && index.aborted.iter().any(|one| {
                one.producer_id == batch.header.producer_id
                    && (one.first..one.marker).contains(&batch.header.base_offset)
            });
        let trim = move |_: &PartitionLog| {
            trimmed(&batch, start, is_aborted).map_err(|error| Failure::Local(error.to_string()))
        };
        source.trimmed = objects.work(&source.partition, trim).await?;
    }
    drop(turn);
    let end = Offset(source.trimmed.as_ref().map_or(0, |trimmed| trimmed.end));
    let written = objects.segments(&source, start..first.end, first.stored_bytes, terms).await;
    Ok(Rewritten { compacted: Compacted { end, ..Compacted::default() }, ..whole(written)? })
}

/// The batch without its records before `start`. It counts as compacted then, and those hold no aborted records.
fn trimmed(batch: &Batch, start: i64, is_aborted: bool) -> std::io::Result<Option<Trimmed>> {
    if is_aborted {
        return Ok(Some(Trimmed { end: batch.end(), rest: None }));
    }
    let rest = trim_batch(&at_rest::expand(&batch.stored)?, Offset(start))?;
    Ok(rest.map(|rest| Trimmed { end: batch.end(), rest: Some(rest.into()) }))
}

/// The segments of `range`, with placeholders for those that are given up and still lost.
pub(super) async fn discard(
    objects: &Objects,
    source: Source,
    range: Range<i64>,
    terms: &Terms,
) -> Result<Rewritten, Failure> {
    let (stored, store) = (source.stored.unwrap_or_default(), objects.store());
    let _turn = objects.turn(terms).await;
    let (mut stack, mut checked) =
        (chain::overlapping(&stored.extents, &range).to_vec(), Vec::new());
    // All are requested before one fails the job, so that the minutes of withheld objects run together.
    while let Some(extent) = stack.pop() {
        let is_given_up = objects.damage.is_given_up(&extent);
        if extent.kind() == Kind::Page {
            match objects.index.children(&extent).await {
                Ok(children) => stack.extend(chain::overlapping(&children, &range)),
                Err(error) if is_given_up => checked.push((extent, Some(error))),
                Err(error) => return Err(error.into()),
            }
        } else if is_given_up {
            checked.push((extent, verify::check_leaf(store, extent, false).await.err()));
        } else {
            checked.push((extent, None));
        }
        if let Some((_, Some(error))) = checked.last()
            && error.is_outage()
        {
            return Err(error.clone().into());
        }
    }
    if let Some(error) = checked.iter().flat_map(|one| &one.1).find(|error| !error.is_damage()) {
        return Err(error.clone().into());
    }
    let (key, mut extents) = (&source.key, Vec::new());
    for (extent, damage) in checked.into_iter().rev() {
        let Some(error) = damage else {
            if objects.damage.is_given_up(&extent) {
                objects.damage.forget(&extent);
            }
            extents.push(extent);
            continue;
        };
        if extent.kind() == Kind::Page {
            let compacted_end = stored.compacted_end;
            extents.extend(rebuild::salvage(store, key, extent, compacted_end, terms.birth).await?);
            continue;
        }
        let (partition, start, end) = (source.partition.id(), extent.start, extent.end);
        jangbu_log::error!(%partition, start, end, %error, "giving up lost records; consumers will skip them");
        let (blank, object) = section::write_lost(key.clone(), &extent, names::new_id(terms.birth));
        store.create(&object.name, object.payload).await?;
        extents.push(blank);
    }
    Ok(Rewritten { extents, ..Rewritten::default() })
}
