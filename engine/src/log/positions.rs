//! Tracks which logs have changed, and stores the committed positions that no append has carried to the disk.
//!
//! Without that, the last batch of an idle log would look uncommitted after a crash.

use std::sync::atomic::Ordering;

use super::PartitionLog;
use super::logs::Engine;
use crate::encoding::keys::{self, Tag};
use crate::encoding::rows;
use crate::error::{Error, Result};
use crate::state::Change;
use crate::state::command::Op;

/// About the size of the row.
const ROW_BYTES: usize = 32;

impl PartitionLog {
    pub(super) fn note_change(&self) {
        if !self.partition.is_changed.swap(true, Ordering::AcqRel) {
            self.handle.core.changed_logs.lock().insert(self.id());
        }
    }
}

impl Engine {
    /// Whether any log has got an entry, a vote or a committed position since [`Engine::save_commit_positions`]. Never blocks.
    #[must_use]
    pub fn has_log_changes(&self) -> bool {
        !self.handle.core.changed_logs.lock().is_empty()
    }

    /// Queues the committed positions that have moved since their log's last append. Lazy: durable with a later sync.
    ///
    /// # Errors
    /// [`Error::Storage`], [`Error::Closed`].
    pub fn save_commit_positions(&self) -> Result<()> {
        let core = &self.handle.core;
        let changed = std::mem::take(&mut *core.changed_logs.lock());
        for id in changed {
            let known = self.handle.logs.lock().get(&id).and_then(|known| known.partition.clone());
            let Some(partition) = known else { continue };
            partition.is_changed.store(false, Ordering::Release);
            let saved = core.submit(&partition, ROW_BYTES, None, |state| {
                let has_moved = std::mem::take(&mut state.committed_moved);
                let Some(committed) = state.committed.as_ref().filter(|_| has_moved) else {
                    return Ok(None);
                };
                let (key, value) =
                    (keys::one(Tag::Committed, id).to_vec(), rows::opaque(committed));
                let op = Op::Row { key, value };
                Ok(Some(Change { op, seq: state.next_seq(), cached: 0, freed: 0 }))
            });
            if !matches!(saved, Err(Error::Deleted(_))) {
                saved?;
            }
        }
        Ok(())
    }
}
