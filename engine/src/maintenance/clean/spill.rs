//! Spilling: a survey that has found more superseded records than it may remember has them marked before compacting begins.
//!
//! Invariant: the marks are written together with the pass's bound, below which the newer records lie and no truncation
//! reaches. A survey that is begun again marks the same records again, which the sweep tolerates even if they are gone.

use super::View;
use crate::encoding::compaction::CleanStep;
use crate::encoding::compaction::row::Mark;
use crate::encoding::rows::CompactionRow;
use crate::error::Result;
use crate::ids::Offset;
use crate::log::PartitionLog;
use crate::log::compaction::maintain::Step;
use crate::state::cursors::Sweep;

impl PartitionLog {
    /// Marks compacted records as superseded; `None` when the compaction state has changed meanwhile and nothing was marked.
    pub(super) fn spill(&self, view: &View, superseded: &[Offset]) -> Result<Option<CleanStep>> {
        let (pass_from, pass_until) = (view.compaction.passed(), view.until);
        let mut compaction = CompactionRow { pass_from, pass_until, horizon: 0, ..view.compaction };
        let mut step = Step::default();
        for offset in superseded.iter().filter(|offset| **offset >= view.log_start) {
            compaction.marked += 1;
            step.mark(view.area, *offset, Mark::Superseded);
        }
        let waited = step.publish(self, view.epoch, compaction, |state, compaction| {
            state.compaction.marked = compaction.marked;
            state.compaction.horizon = compaction.horizon;
            state.compaction.pass_from = compaction.pass_from;
            state.compaction.pass_until = compaction.pass_until;
            state.sweep = Sweep::default();
        })?;
        Ok(waited.map(|waited| CleanStep { waited, ..CleanStep::default() }))
    }
}
