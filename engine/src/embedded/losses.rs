//! What the opening of an embedded store does about lost records, which no other replica can supply.
//!
//! Invariant: an offset that a reader may have seen is never given to another record.

use bytes::Bytes;

use super::append::next_entry;
use crate::encoding::batch;
use crate::error::Result;
use crate::ids::PartitionId;
use crate::inspect::Forgotten;
use crate::log::logs::{Engine, live};
use crate::log::{self, PartitionLog};
use crate::maintenance::rules::SKIPPED_OFFSETS;

/// Skips offsets behind each log that may have lost its end. With `accepts_loss`, unreadable records become gaps too.
///
/// Returns the highest id in the last report of a loss, which must not apply to a new log.
pub(super) fn settle(engine: &Engine, accepts_loss: bool) -> Result<Option<PartitionId>> {
    let losses = engine.salvage_report().unwrap_or_default().losses;
    for loss in losses.iter().filter(|loss| loss.end.is_none()) {
        let log = live(engine.open_log(loss.partition))?;
        if let Some(log) = log.filter(|log| log.state().end_offset == loss.start) {
            let gap = Bytes::copy_from_slice(&batch::placeholder(SKIPPED_OFFSETS));
            live(log::wait(|done| log.append(vec![next_entry(&log.state(), gap)], done)))?;
        }
    }
    if accepts_loss {
        engine.open_logs()?.iter().try_for_each(|log| live(give_up(log)).map(drop))?;
    }
    Ok(losses.iter().map(|loss| loss.partition).max())
}

/// Whether any synced change may have been lost since this was last dealt with.
pub(super) fn may_lack_changes(engine: &Engine) -> Result<bool> {
    Ok(engine.forgotten()? == Some(Forgotten::All) || engine.handle.core.read()?.was_cut_short)
}

fn give_up(log: &PartitionLog) -> Result<()> {
    // This can also extend a fault, to the start of its first batch.
    log.narrow_compacted_faults()?;
    let faults = log.faults();
    faults.entries.iter().try_for_each(|fault| log.give_up(fault).map(drop))?;
    faults.compacted.into_iter().try_for_each(|offsets| log.give_up_compacted(offsets).map(drop))
}
