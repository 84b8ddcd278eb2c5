//! A running Raft instance: openraft's handle, and what must end with it.
//!
//! Not here: which instance runs (`group/switch.rs`).

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use openraft::Raft;
use openraft::async_runtime::watch::WatchReceiver;

use super::patience::Patience;
use super::state_machine::{Applier, Tenure};
use crate::consensus::shared::api::ReplicaId;
use crate::consensus::shared::log::Log;
use crate::consensus::shared::types::{LogId, Types};

type Core<L> = Raft<Types, Applier<L>>;

/// A Raft instance. Clones share it, and keep the replica from being quiesced.
#[derive(Debug, Clone)]
pub(crate) struct Instance<L: Log>(Arc<Shared<L>>);

#[derive(Debug)]
struct Shared<L: Log> {
    core: Core<L>,
    patience: Arc<Patience>,
    tenure: Tenure,
}

impl<L: Log> Deref for Instance<L> {
    type Target = Core<L>;

    fn deref(&self) -> &Core<L> {
        &self.0.core
    }
}

impl<L: Log> Instance<L> {
    pub(crate) fn new(core: Core<L>, patience: Arc<Patience>, tenure: Tenure) -> Self {
        Self(Arc::new(Shared { core, patience, tenure }))
    }

    pub(crate) fn id(&self) -> u64 {
        *self.node_id()
    }

    /// Whether there is another clone.
    pub(crate) fn is_in_use(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    /// On the leader, how far the log of each other replica is known to match.
    pub(crate) fn progress(&self) -> BTreeMap<ReplicaId, Option<LogId>> {
        let data = self.data_metrics();
        let data = data.borrow_watched();
        let others = data.replication.iter().flatten().filter(|(id, _)| **id != self.id());
        others.map(|(id, matched)| (ReplicaId(*id), *matched)).collect()
    }

    /// Whether it was shut down. That fails the storage calls that wait for a repair.
    pub(crate) fn is_stopping(&self) -> bool {
        self.0.patience.stopping.is_cancelled()
    }

    /// Stops the core, and waits until it has ended and applies nothing more. False if it had panicked.
    pub(crate) async fn shutdown(&self) -> bool {
        self.0.patience.stopping.cancel();
        let is_intact = self.try_shutdown().await.is_ok();
        self.0.tenure.end().await;
        is_intact
    }
}
