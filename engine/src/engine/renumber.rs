//! Gives a log to a replica with another number, for recovery from a lost majority.

use std::sync::atomic::Ordering;

use crate::error::{Error, Result};
use crate::ids::PartitionId;
use crate::log::logs::Engine;

impl Engine {
    /// Changes the replica number of a log and keeps its contents. Lazy: durable with a later sync.
    ///
    /// # Errors
    /// [`Error::Deleted`] if the log does not exist; otherwise as [`Engine::log`].
    pub fn renumber(&self, id: PartitionId, replica: u32) -> Result<()> {
        let _opening = self.handle.opening.lock();
        let partition = self.handle.existing(id)?.ok_or(Error::Deleted(id))?;
        partition.replica.store(replica, Ordering::Relaxed);
        if let Some(known) = self.handle.logs.lock().get_mut(&id) {
            known.replica = replica;
        }
        self.handle.core.submit_row(&partition, partition.row(), None, |_, _| ())
    }
}
