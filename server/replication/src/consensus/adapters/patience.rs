//! Lets the storage calls of a Raft instance wait for the repair of an entry that they cannot read.
//!
//! Not here: what else a replica does about such entries (`recovery/faults.rs`).

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use jangbu_engine::{Index, PartitionId};
use tokio_util::sync::CancellationToken;

use crate::consensus::shared::log::corrupt_index;
use crate::repair::Repairs;

/// Shared by one instance and its log store.
#[derive(Debug, Default)]
pub(crate) struct Patience {
    pub(crate) repairs: Arc<Repairs>,
    /// Cancelled when the instance is shut down.
    pub(crate) stopping: CancellationToken,
    /// The last entry that was applied when it started.
    pub(crate) applied: Option<Index>,
    /// Whether its start has needed an entry that was faulty.
    pub(crate) met_damage: AtomicBool,
}

impl Patience {
    /// Waits until a call that failed with `error` is worth repeating, or returns the error.
    pub(crate) async fn wait(&self, id: PartitionId, error: io::Error) -> io::Result<()> {
        if corrupt_index(&error).is_none() || self.repairs.is_abandoned(id) {
            return Err(error);
        }
        self.stopping.run_until_cancelled(self.repairs.progress()).await;
        if self.stopping.is_cancelled() { Err(error) } else { Ok(()) }
    }
}
