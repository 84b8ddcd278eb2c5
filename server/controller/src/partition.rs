//! Where one partition's replicas are, and where they are moving.
//!
//! A replica is a broker with an epoch, a number that no earlier replica of the partition had: a broker that returns
//! has lost its votes and is a new Raft node.
//!
//! Invariant: whatever may be a member of the group is among replicas, target and leaving, so that no broker deletes
//! what a member holds. Leaving ends only when the group has been seen to have exactly the target's members.
//!
//! Not here: moving (`moves.rs`), who leads (`image.rs`).

use jangbu_engine::{Gaps, PartitionId};

use jangbu_base::protocol::proto::metadata as proto;
use jangbu_replication::consensus::ReplicaId;

/// One partition of a topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicPartition {
    /// Its log and Raft group.
    pub group: PartitionId,
    /// Brokers that hold a replica; the first is preferred as leader.
    pub brokers: Vec<i32>,
    /// The epoch of each of `brokers`.
    pub epochs: Vec<u32>,
    /// The next epoch that no replica has had.
    pub next_epoch: u32,
    /// Where the replicas are moving; empty when they are not.
    pub target: Vec<i32>,
    /// The epoch of each of `target`.
    pub target_epochs: Vec<u32>,
    /// Where it moves on to from the target. Only commands and snapshots that release 0.2.0 or earlier has stored set it.
    pub then: Vec<i32>,
    /// Replicas of targets given up, which may be members of the group until the target is reached.
    pub leaving: Vec<(i32, u32)>,
    /// How many reassignments there were.
    pub reassignment: u32,
    /// The replication factor to return to after a recovery (`restoration.rs`); 0 if there is none.
    pub restore_to: usize,
    /// The brokers whose replica has replaced an earlier one and does not vote yet (`renewal.rs`).
    pub renewing: Vec<i32>,
    /// The offsets without records that its leaders have reported (`gaps.rs`).
    pub gaps: Gaps,
}

/// The replica of a broker with an epoch.
fn replica((broker, epoch): (i32, u32)) -> ReplicaId {
    // Broker ids are not negative: they are given out or checked where they enter.
    ReplicaId::new(u32::try_from(broker).unwrap_or_default(), epoch)
}

impl TopicPartition {
    /// A partition that never moved.
    pub fn new(group: PartitionId, brokers: Vec<i32>) -> Self {
        let epochs = vec![0; brokers.len()];
        Self { group, brokers, epochs, next_epoch: 1, ..Self::default() }
    }

    fn current(&self) -> impl Iterator<Item = (i32, u32)> {
        self.brokers.iter().copied().zip(self.epochs.iter().copied())
    }

    fn next(&self) -> impl Iterator<Item = (i32, u32)> {
        self.target.iter().copied().zip(self.target_epochs.iter().copied())
    }

    /// The replicas, the preferred leader first.
    pub fn replicas(&self) -> Vec<ReplicaId> {
        self.iter_replicas().collect()
    }

    /// The same without an allocation.
    pub fn iter_replicas(&self) -> impl Iterator<Item = ReplicaId> {
        self.current().map(replica)
    }

    /// Where the replicas are moving; empty when they are not.
    pub fn target_replicas(&self) -> Vec<ReplicaId> {
        self.next().map(replica).collect()
    }

    /// Whatever may be a member of the group.
    pub fn members(&self) -> impl Iterator<Item = (i32, ReplicaId)> {
        let all = self.current().chain(self.next()).chain(self.leaving.iter().copied());
        all.map(|(broker, epoch)| (broker, replica((broker, epoch))))
    }

    /// The replica that a broker holds or is to hold.
    pub fn replica_of(&self, broker: i32) -> Option<ReplicaId> {
        self.members().find(|(of, _)| *of == broker).map(|(_, replica)| replica)
    }

    /// Whether the brokers are those that the partition was created with.
    pub fn is_new(&self) -> bool {
        // A first reassignment changes them only when it completes.
        self.reassignment == u32::from(self.is_moving())
    }

    /// Whether a broker's replica is being renewed.
    pub fn is_renewing(&self, broker: i32) -> bool {
        self.renewing.contains(&broker)
    }

    /// Whether the only replica is being renewed, so that the group restarts from whatever its log still has.
    pub fn is_restarting(&self) -> bool {
        self.brokers.len() == 1 && !self.is_moving() && !self.renewing.is_empty()
    }

    /// Whether most replicas are being renewed. If they were lost together, only a recovery gives the group a leader.
    pub fn lacks_majority(&self) -> bool {
        let lacks =
            |ids: &[i32]| 2 * ids.iter().filter(|id| self.is_renewing(**id)).count() > ids.len();
        !self.is_restarting() && (lacks(&self.brokers) || lacks(&self.target))
    }

    /// Gives a broker's replica a new epoch.
    pub(super) fn renew(&mut self, broker: i32) {
        if self.replica_of(broker).is_none() {
            return;
        }
        let current = self.brokers.iter().zip(&mut self.epochs);
        let next = self.target.iter().zip(&mut self.target_epochs);
        let leaving = self.leaving.iter_mut().map(|(id, epoch)| (&*id, epoch));
        for (_, epoch) in current.chain(next).chain(leaving).filter(|(id, _)| **id == broker) {
            *epoch = self.next_epoch;
        }
        self.next_epoch = self.next_epoch.saturating_add(1);
        if !self.is_renewing(broker) {
            self.renewing.push(broker);
        }
    }

    /// Whether the replicas are moving.
    pub fn is_moving(&self) -> bool {
        !self.target.is_empty()
    }

    /// Where the replicas are in the end.
    pub fn heading(&self) -> &[i32] {
        let steps = [&self.then, &self.target, &self.brokers];
        steps.into_iter().find(|step| !step.is_empty()).map_or(&[], Vec::as_slice)
    }

    /// Starts moving to `target`, and from there to `then`, from wherever an earlier move has come to.
    pub(super) fn move_on(&mut self, target: Vec<i32>, then: Vec<i32>) {
        self.move_to(target);
        self.then = then;
    }

    /// Whether it goes to where it came from already: a replica is being made anew.
    pub fn is_returning(&self) -> bool {
        self.is_moving() && self.then == self.target
    }

    /// Whether a reassignment to `target` would move nothing.
    pub fn stays_on(&self, target: &[i32]) -> bool {
        !self.is_moving() && self.brokers == target
    }

    /// Starts moving to `target`, from wherever an earlier move has come to.
    pub(super) fn move_to(&mut self, target: Vec<i32>) {
        self.then.clear();
        let mut epochs = Vec::with_capacity(target.len());
        for broker in &target {
            let held = self.current().chain(self.next()).chain(self.leaving.iter().copied());
            let epoch = held.into_iter().find(|(of, _)| of == broker).map(|(_, epoch)| epoch);
            epochs.push(epoch.unwrap_or_else(|| {
                let epoch = self.next_epoch;
                self.next_epoch = epoch.saturating_add(1);
                epoch
            }));
        }
        let given_up: Vec<_> =
            self.next().filter(|(broker, _)| !self.brokers.contains(broker)).collect();
        self.leaving.extend(given_up);
        self.leaving.retain(|(broker, _)| !target.contains(broker));
        (self.target, self.target_epochs) = (target, epochs);
        self.reassignment = self.reassignment.saturating_add(1);
    }

    /// The group has the target's members, and no others. Those that are to be moved on are.
    pub(super) fn arrive(&mut self) {
        self.end_restoration_if_done();
        self.brokers = std::mem::take(&mut self.target);
        self.epochs = std::mem::take(&mut self.target_epochs);
        self.leaving.clear();
        self.renewing.retain(|broker| self.brokers.contains(broker));
        let then = std::mem::take(&mut self.then);
        if !then.is_empty() && then != self.brokers {
            self.move_on(then.clone(), then);
        }
    }

    /// Without what is kept apart: who is behind, and who is damaged.
    pub(super) fn to_proto(&self, leader: Option<(i32, u64)>) -> proto::Partition {
        let (leader, leader_term) = leader.unwrap_or_default();
        proto::Partition {
            group: self.group.0,
            brokers: self.brokers.clone(),
            epochs: self.epochs.clone(),
            next_epoch: self.next_epoch,
            leader,
            leader_term,
            target: self.target.clone(),
            target_epochs: self.target_epochs.clone(),
            leaving: self.leaving.iter().map(|(broker, _)| *broker).collect(),
            leaving_epochs: self.leaving.iter().map(|(_, epoch)| *epoch).collect(),
            reassignment: self.reassignment,
            then: self.then.clone(),
            restore_to: u32::try_from(self.restore_to).unwrap_or(u32::MAX),
            renewing: self.renewing.clone(),
            gaps: self.gaps.bounds(),
            behind: Vec::new(),
            damaged: Vec::new(),
            stopped: Vec::new(),
        }
    }

    /// What is missing is as it was before partitions could move.
    pub(super) fn from_proto(partition: proto::Partition) -> Self {
        let padded = |mut epochs: Vec<u32>, len| {
            epochs.resize(len, 0);
            epochs
        };
        let leaving = padded(partition.leaving_epochs, partition.leaving.len());
        Self {
            group: PartitionId(partition.group),
            epochs: padded(partition.epochs, partition.brokers.len()),
            brokers: partition.brokers,
            next_epoch: partition.next_epoch.max(1),
            target_epochs: padded(partition.target_epochs, partition.target.len()),
            target: partition.target,
            then: partition.then,
            leaving: partition.leaving.into_iter().zip(leaving).collect(),
            reassignment: partition.reassignment,
            restore_to: partition.restore_to as usize,
            renewing: partition.renewing,
            gaps: Gaps::from_bounds(&partition.gaps),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition() -> TopicPartition {
        TopicPartition::new(PartitionId(7), vec![1, 2, 3])
    }

    #[test]
    fn replicas_that_stay_keep_their_epoch_and_new_ones_get_one_that_nobody_had() {
        let mut moved = partition();
        moved.move_to(vec![2, 4]);
        assert_eq!((&moved.target, &moved.target_epochs), (&vec![2, 4], &vec![0, 1]));
        moved.arrive();
        assert_eq!((&moved.brokers, &moved.epochs), (&vec![2, 4], &vec![0, 1]));
        moved.move_to(vec![1, 2]);
        assert_eq!(moved.target_epochs, [2, 0], "1 comes back as another Raft node");
    }

    #[test]
    fn whoever_may_be_a_member_keeps_its_replica_until_the_move_ends() {
        let mut moved = partition();
        moved.move_to(vec![4, 5]);
        let four = moved.replica_of(4);
        moved.move_to(vec![1, 6]);
        assert_eq!((moved.replica_of(4), moved.leaving.len()), (four, 2));
        moved.move_to(vec![1, 2, 3]);
        assert_eq!(moved.target_epochs, [0, 0, 0]);
        assert!((1..=6).all(|broker| moved.replica_of(broker).is_some()));
        moved.arrive();
        assert_eq!((4..=6).find_map(|broker| moved.replica_of(broker)), None);
        assert!(!moved.is_new(), "its members may have changed in between");
    }

    #[test]
    fn a_broker_gets_a_new_replica_by_leaving_and_coming_back() {
        let mut renewed = partition();
        renewed.move_on(vec![2, 3], vec![1, 2, 3]);
        let first = renewed.reassignment;
        assert_eq!(
            (renewed.heading(), renewed.replica_of(1)),
            (&[1, 2, 3][..], Some(replica((1, 0))))
        );
        renewed.arrive();
        assert_eq!((&renewed.brokers, &renewed.target), (&vec![2, 3], &vec![1, 2, 3]));
        assert_eq!((&renewed.target_epochs, &renewed.then), (&vec![1, 0, 0], &vec![1, 2, 3]));
        assert!(renewed.reassignment > first, "what ended the first move does not end this one");
        renewed.arrive();
        assert_eq!((&renewed.brokers, &renewed.epochs), (&vec![1, 2, 3], &vec![1, 0, 0]));
        assert!(!renewed.is_moving() && renewed.then.is_empty());
        renewed.move_on(vec![2, 3], vec![1, 2, 3]);
        renewed.move_to(vec![1, 2]);
        renewed.arrive();
        assert!(!renewed.is_moving(), "another move was asked for in between");
    }

    #[test]
    fn a_partition_stored_before_replicas_had_epochs_loads_as_new() {
        let stored =
            proto::Partition { group: 7, brokers: vec![1, 2, 3], ..proto::Partition::default() };
        assert_eq!(TopicPartition::from_proto(stored), partition());
        assert!(partition().is_new());
    }
}
