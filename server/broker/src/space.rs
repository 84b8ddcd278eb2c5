//! Disk space across the replicas of a partition.
//!
//! Markers and log start moves commit only after the batches before them, so a batch that no majority can store would block
//! the deletion that frees the space. Two rules prevent that:
//! - A leader accepts a batch only if a majority of the replicas reports free space for it.
//! - A follower uses its reserve only for batches that its partition cannot do without.
//!
//! Not here: the budget of this node (`resources/disk.rs`).

use std::time::Instant;

use bytes::Bytes;
use jangbu_controller::TopicPartition;
use jangbu_engine::PartitionId;

use super::Broker;
use super::topics::is_internal;
use jangbu_base::resources::disk::{Grant, Priority, Shortage};
use jangbu_replication::consensus::ReplicaBudget;
use jangbu_replication::partition::Partition;

/// Why a leader cannot accept a batch now.
#[derive(Debug, thiserror::Error)]
pub enum NoSpace {
    #[error(transparent)]
    Here(#[from] Shortage),
    #[error(
        "the disk of broker {node} is nearly full, and the partition has no majority without it"
    )]
    Follower { node: i32, since: Option<Instant> },
}

impl NoSpace {
    /// Since when the disk is full; `None` if there is only too little free space at the moment.
    pub fn since(&self) -> Option<Instant> {
        match self {
            Self::Here(shortage) => shortage.since,
            Self::Follower { since, .. } => *since,
        }
    }
}

impl Broker {
    /// The path of the broker's only log directory, as clients see it.
    pub fn log_dir(&self) -> String {
        let dir = std::path::absolute(&self.config.data).unwrap_or(self.config.data.clone());
        dir.display().to_string()
    }

    /// The bytes that a broker, this one or another, can write before it refuses records.
    pub(crate) fn free_bytes_of(&self, node: i32) -> u64 {
        if node == self.id() {
            self.reported_free_bytes()
        } else {
            self.peers.free_space(node).bytes
        }
    }

    /// Whether a broker, this one or another, refuses records.
    pub fn is_full(&self, node: i32) -> bool {
        if node == self.id() {
            return self.disk.is_short();
        }
        self.peers.free_space(node).full_since.is_some() && self.is_connected_to(node)
    }

    /// A broker that cannot store the replica that a reassignment adds to it.
    pub(crate) fn full_receiver(&self, placed: &TopicPartition) -> Option<i32> {
        let mut added = placed.target.iter().copied().filter(|id| !placed.brokers.contains(id));
        added.find(|id| self.is_full(*id))
    }

    /// The free space that is reported to peers; 0 only if the disk is full.
    pub fn reported_free_bytes(&self) -> u64 {
        if self.disk.is_short() { 0 } else { self.disk.room(Priority::Records).max(1) }
    }

    /// Takes space for a produced batch of this `cost`. `replicas` are the brokers of `partition`.
    ///
    /// # Errors
    /// [`NoSpace`].
    pub fn admit_batch(
        &self,
        partition: &Partition,
        replicas: &[i32],
        cost: u64,
    ) -> Result<Grant, NoSpace> {
        self.admit_with(partition, replicas, cost, || {
            Ok(self.disk.admit(Priority::Records, cost)?)
        })
    }

    /// As [`Broker::admit_batch`], with `local` in place of this broker's budget.
    pub fn admit_with<T>(
        &self,
        partition: &Partition,
        replicas: &[i32],
        cost: u64,
        local: impl FnOnce() -> Result<T, NoSpace>,
    ) -> Result<T, NoSpace> {
        if replicas.len() > 1 {
            self.check_followers(partition, replicas, cost)?;
        }
        let grant = local()?;
        self.others(replicas).for_each(|node| self.peers.deduct_free_bytes(node, cost));
        Ok(grant)
    }

    fn check_followers(
        &self,
        partition: &Partition,
        replicas: &[i32],
        cost: u64,
    ) -> Result<(), NoSpace> {
        // A report does not include what is still on its way to the follower.
        let [last, applied] =
            [partition.last_index(), partition.applied_index()].map(Option::unwrap_or_default);
        let in_flight = last.0.saturating_sub(applied.0).saturating_mul(cost);
        if self.peers.least_free_bytes(replicas) > in_flight {
            return Ok(());
        }
        let lacks_space = |node: &i32| self.peers.free_space(*node).bytes <= in_flight;
        let is_alive = |node: &i32| self.is_connected_to(*node);
        let short = self.others(replicas).filter(lacks_space).filter(is_alive);
        // The one whose shortage is newest decides whether waiting may help.
        let short = short.map(|node| (node, self.peers.free_space(node).full_since));
        let Some((node, since)) = short.max_by_key(|(_, since)| (since.is_none(), *since)) else {
            return Ok(());
        };
        let able = self.others(replicas).filter(|node| is_alive(node) && !lacks_space(node));
        if able.count() >= replicas.len() / 2 {
            return Ok(());
        }
        Err(NoSpace::Follower { node, since })
    }

    /// The priority of batches that do not fit above this follower's reserve; `None` if the other replicas suffice.
    fn reserve_priority(&self, replicas: &[i32], committed: bool) -> Option<Priority> {
        // A full replica still commits markers and deletions, so this one need not catch up to replace it.
        let is_able =
            |node: &i32| self.is_connected_to(*node) && (committed || !self.is_full(*node));
        let is_needed = replicas.contains(&self.id())
            && self.others(replicas).filter(is_able).count() <= replicas.len() / 2;
        is_needed.then_some(if committed { Priority::Cleaner } else { Priority::Quorum })
    }

    fn others(&self, replicas: &[i32]) -> impl Iterator<Item = i32> {
        replicas.iter().copied().filter(|node| *node != self.id())
    }

    fn is_connected_to(&self, node: i32) -> bool {
        self.peers.states_now().get(&node).is_some_and(|state| state.alive)
    }
}

impl ReplicaBudget for Broker {
    fn admit(&self, id: PartitionId, batches: &[&Bytes], committed: bool) -> Result<Grant, String> {
        let (keyed, internal) = {
            let image = self.controller.image();
            let topic = image.partition(id).map(|(topic, _)| topic);
            topic.map_or((false, false), |topic| (topic.settings.keyed(), is_internal(&topic.name)))
        };
        let cost = batches.iter().map(|batch| self.disk.cost_of(batch, keyed)).sum();
        let priority = if internal { Priority::Coordinator } else { Priority::Records };
        let admitted = self.disk.admit(priority, cost).or_else(|shortage| {
            let replicas = self.controller.image().placement(id).map(|at| at.brokers.clone());
            let priority = self.reserve_priority(&replicas.unwrap_or_default(), committed);
            self.disk.admit(priority.ok_or(shortage)?, cost)
        });
        admitted
            .map_err(|cause| self.disk.refuse(format_args!("follower of partition {id}"), cause))
    }

    fn admit_frame(
        &self,
        payloads: &mut dyn Iterator<Item = (PartitionId, &Bytes)>,
    ) -> Option<Grant> {
        let cost: u64 = {
            let image = self.controller.image();
            let is_keyed =
                |id| image.partition(id).is_some_and(|(topic, _)| topic.settings.keyed());
            payloads.map(|(id, payload)| self.disk.cost_of(payload, is_keyed(id))).sum()
        };
        self.disk.admit_together(cost)
    }
}
