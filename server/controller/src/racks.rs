//! Spreads the metadata voters over racks. Pure.
//!
//! Invariants:
//! - A swap strictly lowers [`Racks::crowding`], so swaps end, and none is undone.
//! - The controller keeps its vote: a crowded rack has another voter to give up.
//!
//! Not here: when a change of voters is safe (`members.rs`).

use std::collections::{BTreeMap, BTreeSet};

use super::{Broker, Controller};
use jangbu_replication::consensus::ReplicaId;

/// The fewest racks among which a quorum can survive the loss of any one.
const RACKS_MIN: usize = 3;

/// The rack of each broker that has one.
pub(super) struct Racks<'a>(BTreeMap<i32, &'a str>);

impl<'a> Racks<'a> {
    pub(super) fn of(brokers: impl Iterator<Item = &'a Broker>) -> Self {
        let named = brokers.filter(|broker| !broker.rack.is_empty());
        Self(named.map(|broker| (broker.id, broker.rack.as_str())).collect())
    }

    fn rack(&self, replica: ReplicaId) -> Option<&'a str> {
        self.0.get(&replica.broker()).copied()
    }

    /// What `replica` adds to the crowding of `voters`: the others in its rack or, which weighs less, the others that
    /// have no rack either.
    pub(super) fn crowding(&self, replica: ReplicaId, voters: &[ReplicaId]) -> (usize, usize) {
        let rack = self.rack(replica);
        let others = voters.iter().filter(|other| **other != replica && self.rack(**other) == rack);
        if rack.is_some() { (others.count(), 0) } else { (0, others.count()) }
    }

    fn one_holds_majority(&self, voters: &[ReplicaId]) -> bool {
        let mut named = voters.iter().filter(|voter| self.rack(**voter).is_some());
        named.any(|voter| 2 * (self.crowding(*voter, voters).0 + 1) > voters.len())
    }

    /// Replaces voters by `spare` replicas while that spreads them better. The last voters go first, and the first one stays.
    pub(super) fn spread(&self, voters: &mut [ReplicaId], spare: &[ReplicaId]) {
        loop {
            let crowded = (1..voters.len()).max_by_key(|at| self.crowding(voters[*at], voters));
            let Some(at) = crowded else { return };
            let rest = [&voters[..at], &voters[at + 1..]].concat();
            let crowding = |replica: &ReplicaId| self.crowding(*replica, &rest);
            let free = spare.iter().copied().filter(|replica| !voters.contains(replica));
            match free.min_by_key(crowding) {
                Some(next) if crowding(&next) < crowding(&voters[at]) => voters[at] = next,
                _ => return,
            }
        }
    }

    /// The first voter of each of three racks, if those survive the loss of any rack and all `voters` do not.
    pub(super) fn reduced(&self, voters: &[ReplicaId]) -> Option<Vec<ReplicaId>> {
        let mut racks = BTreeSet::new();
        let is_first = |voter: &ReplicaId| self.rack(*voter).is_some_and(|rack| racks.insert(rack));
        let first: Vec<_> = voters.iter().copied().filter(is_first).collect();
        (first.len() == RACKS_MIN && self.one_holds_majority(voters)).then_some(first)
    }
}

impl Controller {
    /// Whether the cluster has several racks, of which one holds a majority of the voters.
    pub fn one_rack_holds_majority(&self) -> bool {
        let voters = self.group.members().voters;
        let image = self.image();
        let racks = Racks::of(image.brokers.values());
        racks.0.values().min() != racks.0.values().max() && racks.one_holds_majority(&voters)
    }
}
