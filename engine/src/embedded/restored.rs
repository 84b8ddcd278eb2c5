//! Keeps the logs of a restored backup from assigning the offsets that the original has assigned since.
//!
//! Invariant: such a log skips offsets before its first new record. Until then it has the backup's end, so a backup can be compared
//! with its original, and a position from after it is out of range.

use super::catalog::OpenLog;
use super::losses::skip_to;
use crate::clock::now_ms;
use crate::error::Result;
use crate::ids::{Offset, PartitionId};
use crate::log::logs::{Engine, live};
use crate::maintenance::rules::succession::offset_after;
use crate::store::format;

/// The node value with a [`Restored`].
const RESTORED: &str = "embedded.restored";

/// The logs that were in a backup, and have not skipped yet: those up to `last_log` that end below `floor`.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Restored {
    floor: Offset,
    last_log: u32,
}

impl Restored {
    /// What is stored. The first opening of a backup replaces it.
    pub(super) fn load(engine: &Engine) -> Result<Self> {
        if engine.directory().join(format::BACKUP).exists() {
            let (mut end, mut last_log) = (Offset(0), 0);
            for id in engine.partitions() {
                // A log that is too damaged to open takes no appends.
                let log = live(engine.open_log(id)).ok().flatten();
                end = log.map_or(end, |log| end.max(log.state().end_offset));
                last_log = last_log.max(id.0);
            }
            let floor = offset_after(end, now_ms()).0.to_be_bytes();
            engine.set_node_value(RESTORED, &[&floor[..], &last_log.to_be_bytes()].concat())?;
            format::set_marker(engine.directory(), format::BACKUP, false)?;
        }
        let stored = engine.node_value(RESTORED)?.unwrap_or_default();
        let decoded = stored.split_first_chunk().and_then(|(floor, last_log)| {
            let last_log = u32::from_be_bytes(last_log.try_into().ok()?);
            Some(Self { floor: Offset(i64::from_be_bytes(*floor)), last_log })
        });
        Ok(decoded.unwrap_or_default())
    }

    /// The highest id that a new log must not get, because it would skip too.
    pub(super) fn last_log(self) -> PartitionId {
        PartitionId(self.last_log)
    }

    /// Appends a gap to a restored log that has none yet, durably. Returns whether it has.
    pub(super) fn skip(self, log: &OpenLog) -> Result<bool> {
        if log.partition.id() > self.last_log() {
            return Ok(false);
        }
        let end = log.partition.state().end_offset;
        if end >= self.floor {
            return Ok(false);
        }
        // The backup may have been opened long before it was put to use.
        skip_to(&log.partition, offset_after(end, now_ms()).max(self.floor)).map(|()| true)
    }
}
