//! State that the background tasks write and that request handlers and metrics read.
//!
//! It is separate from `tasks` so that `Broker` can own it without importing them.

pub mod backup;
pub(super) mod choice;
mod report;
pub(crate) mod scrub;

use std::collections::HashMap;
use std::time::Duration;

use jangbu_engine::PartitionId;
use jangbu_panics::sync::RwLock;
use tokio::time::Instant;

use jangbu_replication::consensus::ReplicaId;
pub(crate) use report::Report;

/// The replicas that are behind, of partitions that this node leads; nothing for a partition that has none.
#[derive(Debug, Default)]
pub struct BehindHere(pub(super) RwLock<HashMap<PartitionId, Vec<ReplicaId>>>);

impl BehindHere {
    /// Whether a replica of a partition that this node leads is behind.
    pub fn contains(&self, id: PartitionId, replica: ReplicaId) -> bool {
        self.0.read().get(&id).is_some_and(|behind| behind.contains(&replica))
    }
}

/// Since when moves make no headway, of those that make none.
#[derive(Debug, Default)]
pub struct Stalled(pub(super) RwLock<HashMap<PartitionId, Instant>>);

impl Stalled {
    /// For how long a move makes no headway, if it is that long that something should be done.
    pub fn of(&self, id: PartitionId) -> Option<Duration> {
        self.0.read().get(&id).map(Instant::elapsed)
    }
}
