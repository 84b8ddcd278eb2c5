//! How long syncs currently take on this node and its peers, round trips included, so that timeouts can allow for slow disks and links.
//!
//! Not here: whether this node's disk is too slow to lead (`server/broker/src/tasks/health/slow_disk.rs`).

use std::sync::OnceLock;
use std::time::Duration;

use jangbu_engine::Engine;

use crate::consensus::shared::api::ReplicaId;
use crate::peer::Peers;

/// Timeouts grow with the latency up to this.
const LATENCY_MAX: Duration = Duration::from_secs(30);

/// Sync latencies; all zero until [`Disks::watch`] is called.
#[derive(Debug, Default)]
pub struct Disks(OnceLock<(Engine, Peers)>);

impl Disks {
    /// Takes the latencies from this node's engine and from its peers' ping responses.
    pub fn watch(&self, engine: Engine, peers: Peers) {
        // A node starts once.
        let _ = self.0.set((engine, peers));
    }

    /// Whether another node reports a full disk.
    pub(crate) fn is_full(&self, node: i32) -> bool {
        self.0.get().is_some_and(|(_, peers)| peers.free_space(node).full_since.is_some())
    }

    /// The latency of another node's disk alone.
    pub(crate) fn sync_of(&self, node: i32) -> Duration {
        self.0.get().map_or(Duration::ZERO, |(_, peers)| peers.sync_latency(node).min(LATENCY_MAX))
    }

    /// The latency of another node.
    pub(crate) fn of(&self, node: i32) -> Duration {
        self.0.get().map_or(Duration::ZERO, |(_, peers)| {
            (peers.sync_latency(node) + peers.round_trip(node)).min(LATENCY_MAX)
        })
    }

    /// The latency of the fastest majority of `voters` that includes the local replica `own`.
    pub(crate) fn of_majority(&self, own: ReplicaId, voters: &[ReplicaId]) -> Duration {
        let Some((engine, peers)) = self.0.get() else { return Duration::ZERO };
        let states = peers.states().borrow().clone();
        let others = voters.iter().filter(|voter| **voter != own).map(|voter| voter.broker());
        let alive = others.filter(|node| states.get(node).is_some_and(|state| state.alive));
        let others = alive.map(|node| self.of(node)).collect();
        slowest_of_majority(engine.sync_latency(), others, voters.len()).min(LATENCY_MAX)
    }
}

fn slowest_of_majority(own: Duration, mut others: Vec<Duration>, voters: usize) -> Duration {
    others.sort_unstable();
    others.into_iter().take(voters / 2).fold(own, Duration::max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_disk_counts_only_if_a_majority_needs_it() {
        let needed = |own, others: &[u64], voters| {
            let others = others.iter().copied().map(Duration::from_millis).collect();
            slowest_of_majority(Duration::from_millis(own), others, voters).as_millis()
        };
        assert_eq!(needed(1, &[9000, 2], 3), 2);
        assert_eq!(needed(1, &[600], 3), 600, "the third voter is down");
        assert_eq!(needed(700, &[1, 2], 3), 700);
        assert_eq!(needed(1, &[900, 2, 800, 3], 5), 3);
        assert_eq!(needed(5, &[], 1), 5);
    }
}
