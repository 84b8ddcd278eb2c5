//! [`Engine`] as the set of a node's logs, which maintenance works on.
//!
//! Not here: opening and closing it (`engine.rs`).

use std::sync::Arc;
use std::time::Instant;

use crate::error::{Error, Result};
use crate::ids::PartitionId;
use crate::log::handle::Handle;
use crate::log::{self, PartitionLog};
use crate::state::command::{Command, Op};

/// The engine of one node. Clones share it.
#[derive(Debug, Clone)]
pub struct Engine {
    pub(crate) handle: Arc<Handle>,
}

impl Engine {
    /// All logs, opened, except those that are too damaged to open.
    pub(crate) fn open_logs(&self) -> Result<Vec<PartitionLog>> {
        let mut logs = Vec::new();
        for id in self.partitions() {
            let _opening = self.handle.opening.lock();
            if let Some(partition) = live(self.handle.existing(id))?.flatten() {
                logs.push(PartitionLog::new(Arc::clone(&self.handle), partition));
            }
        }
        Ok(logs)
    }

    /// The logs that exist on disk.
    #[must_use]
    pub fn partitions(&self) -> Vec<PartitionId> {
        let mut ids: Vec<_> = self.handle.logs.lock().keys().copied().collect();
        ids.sort_unstable();
        ids
    }

    /// Does what belongs to no partition, durable on return; `bytes` of room have been taken for it.
    pub(crate) fn through_writer(&self, op: Op, bytes: usize) -> Result<()> {
        log::wait(|done| {
            let (done, accepted) = (Some(done), Instant::now());
            let command =
                Command { partition: None, seq: 0, op, bytes, done, accepted, relaxed: false };
            self.handle.core.commands.push(command).map_err(|_| Error::Closed)
        })
    }
}

/// `None` for a log that was deleted meanwhile, or that does not decode: what it holds stays as it is.
pub(crate) fn live<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(Error::Deleted(_)) => Ok(None),
        Err(error @ Error::Corrupt { .. }) => {
            tracing::warn!(%error, "cannot determine the disk usage of a log");
            Ok(None)
        }
        Err(error) => Err(error),
    }
}
