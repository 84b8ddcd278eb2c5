//! Records damage from any thread, including one that is in the middle of a read.
//!
//! Nothing here waits for the writer. The rows become durable with the next sync; what a crash forgets is found again.

use std::sync::Arc;

use super::core::Core;
use crate::encoding::keys::{self, BucketId};
use crate::encoding::rows::{self, BucketState};
use crate::error::Result;
use crate::state::command::{Command, Op};
use crate::state::partition::Partition;
use crate::state::{Change, State};
use crate::store::repairs::INCIDENTS;

impl Core {
    fn push_lazy(&self, op: Op) {
        // A closed engine records nothing.
        let _ = self.commands.push(Command::of_node(op, 0, None));
    }

    pub(crate) fn note_incident(&self, place: &str) {
        let mut repairs = self.corrupt_reads.repairs.lock();
        if let Some(value) = repairs.add_incident(place) {
            self.push_lazy(Op::Node { key: keys::node(INCIDENTS), value: rows::opaque(&value) });
        }
    }

    /// Closes a bucket before any command that is submitted later.
    pub(crate) fn close_bucket(&self, id: BucketId) {
        self.push_lazy(Op::Bucket { id, to: Some(BucketState::Closed) });
    }

    /// Closes a bucket that has a damaged file, and leaves it to reclamation. Returns whether it was thought to be intact.
    pub(crate) fn condemn_bucket(&self, id: BucketId, reason: &dyn std::fmt::Display) -> bool {
        let is_new = self.buckets.lock().mark_damaged(id);
        if is_new {
            tracing::warn!(bucket = id.family(), %reason, "a bucket is damaged; its entries will be relocated");
            self.close_bucket(id);
            self.note_incident(&id.family());
        }
        is_new
    }

    /// Runs `change`, which returns whether it changed the log's faults, and stores them if so.
    pub(crate) fn change_faults(
        &self,
        partition: &Arc<Partition>,
        change: impl FnOnce(&mut State) -> bool,
    ) -> Result<bool> {
        let mut has_changed = false;
        self.submit_now(partition, 0, |state| {
            has_changed = change(state);
            state.has_unsaved_faults |= has_changed;
            state.revision += u64::from(has_changed);
            Ok(has_changed.then(|| Change {
                op: Op::Faults,
                seq: state.next_seq(),
                cached: 0,
                freed: 0,
            }))
        })?;
        Ok(has_changed)
    }

    /// Counts a new fault, and starts its repair.
    pub(crate) fn announce_fault(&self) {
        self.corrupt_reads.repairs.lock().stats.faults_found += 1;
        self.wake_repair();
    }

    pub(crate) fn wake_repair(&self) {
        let wake = self.corrupt_reads.repairs.lock().wake.clone();
        if let Some(wake) = wake {
            wake();
        }
    }
}
