//! What one step of cleaning works on.

use std::ops::Range;

use super::State;
use crate::encoding::keys::Area;
use crate::encoding::rows::CompactionRow;
use crate::ids::{Index, Offset, PartitionId};

/// A compaction state as a step finds it.
pub(crate) struct View {
    pub(crate) area: Area,
    pub(crate) epoch: u64,
    /// Changes with each truncation.
    pub(crate) truncated_seq: u64,
    pub(crate) compaction: CompactionRow,
    pub(crate) log_start: Offset,
    pub(crate) first: Index,
    /// Bytes of all batches that were purged.
    pub(crate) purged: u64,
    /// What has a newer record of its key below it goes. Nothing behind it is compacted.
    pub(crate) until: Offset,
    /// The offset of a record that stays whatever it is.
    pub(crate) last_record: Option<Offset>,
}

impl View {
    pub(crate) fn of(id: PartitionId, state: &State, until: Offset) -> Self {
        Self {
            area: state.area(id),
            epoch: state.compaction_epoch,
            truncated_seq: state.truncated_seq,
            compaction: state.compaction,
            log_start: state.log_start,
            first: state.first,
            purged: state.purged_position(),
            until: until.min(state.end),
            last_record: None,
        }
    }

    /// From where the pass began to its bound.
    pub(crate) fn pass(&self) -> Range<Offset> {
        self.compaction.passed()..self.until
    }

    /// The first record that is yet to be compacted.
    pub(crate) fn floor(&self) -> Offset {
        self.compaction.compacted_end.max(self.log_start)
    }
}
