//! What the opening of an embedded store does about lost records, which no other replica can supply.
//!
//! Invariant: an offset that a reader may have seen is never given to another record.

use bytes::Bytes;

use super::append::next_entry;
use crate::clock::now_ms;
use crate::encoding::entry::{LogId, NewEntry};
use crate::error::Result;
use crate::ids::{Index, Offset, PartitionId};
use crate::inspect::Forgotten;
use crate::log::logs::{Engine, live};
use crate::log::{self, PartitionLog};
use crate::maintenance::rules::succession::{gap_batches, offset_after};

/// The node value with [`first_offset`].
const FIRST_OFFSET: &str = "embedded.first_offset";

/// Skips offsets behind each log that may have lost its end. With `accepts_loss`, unreadable records become gaps too.
///
/// Returns the highest id in the last report of a loss, which must not apply to a new log.
pub(super) fn settle(engine: &Engine, accepts_loss: bool) -> Result<Option<PartitionId>> {
    let losses = engine.salvage_report().unwrap_or_default().losses;
    for loss in losses.iter().filter(|loss| loss.end.is_none()) {
        let log = live(engine.open_log(loss.partition))?;
        if let Some(log) = log.filter(|log| log.state().end_offset == loss.start) {
            let reached = loss.start.max(first_offset(engine)?);
            live(skip_to(&log, offset_after(reached, now_ms())))?;
        }
    }
    if accepts_loss {
        engine.open_logs()?.iter().try_for_each(|log| live(give_up(log)).map(drop))?;
    }
    Ok(losses.iter().map(|loss| loss.partition).max())
}

/// Appends a gap up to `next`, durably.
pub(super) fn skip_to(log: &PartitionLog, next: Offset) -> Result<()> {
    let state = log.state();
    let entries = gap_batches(state.end_offset, next).zip(0..).map(|(batch, number)| {
        let first = next_entry(&state, batch);
        NewEntry { index: Index(first.index.0 + number), ..first }
    });
    log::wait(|done| log.append(entries.collect(), done)).map(drop)
}

/// Whether any synced change may have been lost since this was last dealt with.
pub(super) fn may_lack_changes(engine: &Engine) -> Result<bool> {
    Ok(engine.forgotten()? == Some(Forgotten::All) || engine.handle.core.read()?.was_cut_short)
}

/// Where a new log starts. It may have the name of one that was lost without a trace.
pub(super) fn first_offset(engine: &Engine) -> Result<Offset> {
    let stored = engine.node_value(FIRST_OFFSET)?.unwrap_or_default();
    Ok(Offset(stored.try_into().map_or(0, i64::from_be_bytes)))
}

/// Raises [`first_offset`] above the offsets of any log that was created by the lost changes, if there are any.
pub(super) fn raise_first_offset(engine: &Engine) -> Result<()> {
    let lost_changes = engine.handle.core.read()?.lost_changes();
    let has_lost_all = lost_changes > 0 && engine.partitions().is_empty();
    if has_lost_all || may_lack_changes(engine)? {
        let first = offset_after(first_offset(engine)?, now_ms()).0;
        engine.set_node_value(FIRST_OFFSET, &first.to_be_bytes())?;
    }
    Ok(())
}

/// Moves a log that was just created to [`first_offset`].
pub(super) fn begin(engine: &Engine, log: PartitionLog) -> Result<PartitionLog> {
    let first = first_offset(engine)?;
    if first > Offset(0) {
        let next = next_entry(&log.state(), Bytes::new());
        log::wait(|done| log.reset(LogId { term: next.term, index: next.index }, first, done))?;
    }
    Ok(log)
}

fn give_up(log: &PartitionLog) -> Result<()> {
    // This can also extend a fault, to the start of its first batch.
    log.narrow_compacted_faults()?;
    let faults = log.faults();
    faults.entries.iter().try_for_each(|fault| log.give_up(fault).map(drop))?;
    faults.compacted.into_iter().try_for_each(|offsets| log.give_up_compacted(offsets).map(drop))
}
