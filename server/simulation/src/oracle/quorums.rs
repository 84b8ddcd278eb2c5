//! Which Raft groups must make progress in the liveness phase, and when their terms last rose.
//!
//! A partition is excused for the rest of the phase once a replica in the core has had a set of voters without a majority in
//! the core. That covers both halves of a joint configuration. The metadata group is never excused: the world chooses a core
//! in which it has a majority, or should have one after the loss of a rack.
//!
//! A node that has lost data does not count. If those are exactly half of the voters, or the only one, all others are a quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use crate::client::Partition;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Group {
    Metadata,
    Partition(Partition),
}

impl fmt::Display for Group {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Metadata => formatter.write_str("the metadata group"),
            Self::Partition(partition) => partition.fmt(formatter),
        }
    }
}

#[derive(Default)]
struct Observed {
    /// `None` while no replica in the core knows the voters.
    has_majority: Option<bool>,
    term: u64,
    term_since: Duration,
}

pub(crate) struct Quorums {
    pub core: BTreeSet<i32>,
    pub forgetful: BTreeSet<i32>,
    groups: BTreeMap<Group, Observed>,
}

impl Quorums {
    pub(crate) fn new(core: BTreeSet<i32>) -> Self {
        Self { core, forgetful: BTreeSet::new(), groups: BTreeMap::new() }
    }

    fn has_quorum(&self, voters: &BTreeSet<i32>) -> bool {
        let survivors = voters - &self.forgetful;
        holds_majority(&(&self.core - &self.forgetful), voters)
            || survivors.is_subset(&self.core)
                && (2 * survivors.len() == voters.len() || voters.len() == 1)
    }

    /// Records the state of a replica in the core, at time `now` of the phase.
    pub(crate) fn observe(
        &mut self,
        now: Duration,
        group: Group,
        term: u64,
        voters: &[BTreeSet<i32>],
    ) {
        let known = voters.iter().filter(|voters| !voters.is_empty());
        let has_quorum = known.map(|voters| self.has_quorum(voters)).min();
        let observed = self.groups.entry(group).or_default();
        if term > observed.term {
            (observed.term, observed.term_since) = (term, now);
        }
        if let Some(has_quorum) = has_quorum {
            *observed.has_majority.get_or_insert(true) &= has_quorum;
        }
    }

    /// `assigned` are the group's initial replicas, unless it may have been reassigned.
    pub(crate) fn must_progress(&self, group: &Group, assigned: Option<&BTreeSet<i32>>) -> bool {
        let observed = self.groups.get(group).and_then(|observed| observed.has_majority);
        *group == Group::Metadata
            || observed.unwrap_or_else(|| assigned.is_some_and(|voters| self.has_quorum(voters)))
    }

    /// When the group's highest term in the core was first seen.
    pub(crate) fn term_since(&self, group: &Group) -> Duration {
        self.groups.get(group).map_or(Duration::ZERO, |observed| observed.term_since)
    }
}

pub(crate) fn holds_majority(nodes: &BTreeSet<i32>, voters: &BTreeSet<i32>) -> bool {
    2 * voters.intersection(nodes).count() > voters.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_joint_configuration_needs_both_majorities() {
        let mut quorums = Quorums::new([1, 2, 3].into());
        let group = Group::Partition(Partition::new("t", 0));
        quorums.observe(Duration::ZERO, group.clone(), 1, &[[1, 2, 4].into()]);
        assert!(quorums.must_progress(&group, None));
        quorums.observe(Duration::ZERO, group.clone(), 1, &[[1, 4, 5].into(), [1, 2, 4].into()]);
        assert!(!quorums.must_progress(&group, None));
    }

    #[test]
    fn half_of_the_voters_suffice_only_if_the_others_have_lost_their_disks() {
        let quorums = Quorums { forgetful: [1, 2].into(), ..Quorums::new([1, 2, 3, 4].into()) };
        let has_quorum = |voters: &[i32]| quorums.has_quorum(&voters.iter().copied().collect());
        assert!(has_quorum(&[1, 2, 3, 4]) && has_quorum(&[1, 3]) && has_quorum(&[1]));
        assert!(!has_quorum(&[1, 2, 3, 5]) && !has_quorum(&[1, 3, 5]) && !has_quorum(&[1, 2, 3]));
    }

    #[test]
    fn a_group_that_was_never_initialized_is_judged_by_its_assignment() {
        let mut quorums = Quorums::new([1, 2, 3].into());
        let group = Group::Partition(Partition::new("t", 0));
        quorums.observe(Duration::ZERO, group.clone(), 1, &[BTreeSet::new()]);
        assert!(quorums.must_progress(&group, Some(&[1, 2, 4].into())));
        assert!(!quorums.must_progress(&group, Some(&[1, 4, 5].into())));
    }
}
