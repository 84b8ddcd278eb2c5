//! Gives partitions their replication factor back after a recovery, as brokers become available. Pure.
//!
//! Not here: replacing the replicas of dead brokers (`healing.rs`), carrying out a move (`health/moves.rs`).

use std::collections::BTreeSet;

use super::healing::Heal;
use super::image::{Data, TopicPartition};
use super::placement::{Refill, Sizes};

/// Partitions that get replicas at a time, across the cluster.
const RESTORING_MAX: usize = 8;

/// The reassignments to start now, for the partitions with the fewest replicas first. Brokers in `spared` get nothing.
pub fn plan(data: &Data, spared: &BTreeSet<i32>) -> Vec<Heal> {
    let live = |brokers: &[i32]| brokers.iter().all(|id| data.lives(*id));
    let short = data.restoring();
    let (moving, mut waiting): (Vec<&TopicPartition>, Vec<_>) =
        short.partition(|placed| placed.is_moving());
    // Healing deals with dead and damaged replicas first.
    waiting.retain(|placed| live(&placed.brokers) && data.damaged(placed.group).next().is_none());
    if waiting.is_empty() {
        return Vec::new();
    }
    waiting.sort_by_key(|placed| (placed.brokers.len(), placed.group));
    let under_way = moving.iter().filter(|placed| live(&placed.target)).count();
    let sizes = Sizes::default();
    let mut refill = Refill::new(data, &sizes, &BTreeSet::new(), spared);
    let grow = |placed: &TopicPartition| refill.grow(placed, placed.restore_to);
    waiting.into_iter().filter_map(grow).take(RESTORING_MAX.saturating_sub(under_way)).collect()
}

impl TopicPartition {
    /// Ends the restoration if the reassignment that is completing reaches the replication factor, or lowers it on purpose.
    pub(super) fn end_restoration_if_done(&mut self) {
        let replicas = self.heading().len();
        if replicas >= self.restore_to || replicas < self.brokers.len() {
            self.restore_to = 0;
        }
    }
}
