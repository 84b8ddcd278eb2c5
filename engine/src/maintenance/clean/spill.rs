//! Spilling: a survey that has found more superseded records than it may remember has them marked before settling begins.
//!
//! Invariant: the marks are written together with the pass's bound, below which the newer records lie and no truncation
//! reaches. A survey that is begun again marks the same records again, which the sweep tolerates even if they are gone.

use super::View;
use crate::encoding::rows::TableRow;
use crate::encoding::table::CleanStep;
use crate::encoding::table::row::Mark;
use crate::error::Result;
use crate::ids::Offset;
use crate::log::PartitionLog;
use crate::log::table::maintain::Step;
use crate::state::cursors::Sweep;

impl PartitionLog {
    /// Marks settled records as superseded; `None` when the table has changed meanwhile and nothing was marked.
    pub(super) fn spill(&self, view: &View, superseded: &[Offset]) -> Result<Option<CleanStep>> {
        let (pass_from, pass_until) = (view.table.passed(), view.until);
        let mut table = TableRow { pass_from, pass_until, ..view.table };
        let mut step = Step::default();
        for offset in superseded.iter().filter(|offset| **offset >= view.log_start) {
            table.marked += 1;
            step.mark(view.area, *offset, Mark::Superseded);
        }
        let waited = step.publish(self, view.epoch, table, |state, table| {
            state.table.marked = table.marked;
            state.table.pass_from = table.pass_from;
            state.table.pass_until = table.pass_until;
            state.sweep = Sweep::default();
        })?;
        Ok(waited.map(|waited| CleanStep { waited, ..CleanStep::default() }))
    }
}
