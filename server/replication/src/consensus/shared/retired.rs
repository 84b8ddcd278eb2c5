//! Lets a group continue when exactly half of its voters are retired, as one of two is after a disk loss.
//!
//! A voter is retired once the metadata places a later replica on its broker. If at most half are, every majority includes a
//! survivor, so the set of *all* survivors intersects every quorum and is a quorum itself (Howard et al., "Flexible Paxos").
//! openraft only counts majorities. So one retired voter gets a proxy, which grants a vote or confirms an entry only if all
//! other survivors do. The leader's first step is to remove the retired voters.
//!
//! Invariant: if more than half are retired, there is no proxy and no leader.
//!
//! Not here: the proxy's requests (`network/proxy.rs`).

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};

use jangbu_panics::sync::Mutex;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::type_config::alias::WatchReceiverOf;

use super::api::ReplicaId;
use super::types::Types;

type Metrics = WatchReceiverOf<Types, RaftServerMetrics<Types>>;

/// What a replica knows about the retired members of its group.
#[derive(Default)]
pub(crate) struct Retired {
    /// The replicas in the metadata that may have a predecessor.
    successors: Mutex<Vec<ReplicaId>>,
    /// Whether there are any, so that most groups need no lock for each append.
    has_successors: AtomicBool,
    /// Of the current Raft instance, for its membership.
    metrics: Mutex<Option<Metrics>>,
}

impl fmt::Debug for Retired {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Retired").field("successors", &self.successors).finish_non_exhaustive()
    }
}

impl Retired {
    pub(crate) fn watch(&self, metrics: Option<Metrics>) {
        *self.metrics.lock() = metrics;
    }

    /// Sets the replicas that the metadata places, and returns whether that changes anything.
    pub(crate) fn set_placed(&self, placed: impl Iterator<Item = ReplicaId>) -> bool {
        let new: Vec<_> = placed.filter(|replica| replica.epoch() > 0).collect();
        let mut successors = self.successors.lock();
        self.has_successors.store(!new.is_empty(), Ordering::Release);
        std::mem::replace(&mut *successors, new) != *successors
    }

    pub(crate) fn contains(&self, replica: ReplicaId) -> bool {
        let succeeds = |new: &ReplicaId| new.broker() == replica.broker() && *new > replica;
        self.has_successors.load(Ordering::Acquire) && self.successors.lock().iter().any(succeeds)
    }

    /// The survivors that respond for `voter`, if it has a proxy.
    pub(crate) fn proxy(&self, voter: ReplicaId) -> Option<BTreeSet<ReplicaId>> {
        if !self.contains(voter) {
            return None;
        }
        let members = self.metrics.lock().as_ref()?.borrow_watched().membership_config.clone();
        self.proxy_in(members.membership().get_joint_config(), voter)
    }

    /// The same for the given sets of voters; there are two during a membership change.
    pub(crate) fn proxy_in(
        &self,
        configs: &[BTreeSet<u64>],
        voter: ReplicaId,
    ) -> Option<BTreeSet<ReplicaId>> {
        let mut is_needed = false;
        for voters in configs {
            let retired: Vec<_> =
                voters.iter().filter(|id| self.contains(ReplicaId(**id))).collect();
            if 2 * retired.len() > voters.len() {
                return None;
            }
            is_needed |= 2 * retired.len() == voters.len() && retired.first() == Some(&&voter.0);
        }
        let all = configs.iter().flatten().copied().map(ReplicaId);
        is_needed.then(|| all.filter(|id| !self.contains(*id)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The brokers that respond for broker 1.
    fn proxy(configs: &[&[u32]], renewed: &[u32]) -> Option<Vec<i32>> {
        let retired = Retired::default();
        retired.set_placed(renewed.iter().map(|broker| ReplicaId::new(*broker, 1)));
        let set = |ids: &&[u32]| ids.iter().map(|id| ReplicaId::new(*id, 0).0).collect();
        let configs: Vec<BTreeSet<u64>> = configs.iter().map(set).collect();
        let survivors = retired.proxy_in(&configs, ReplicaId::new(1, 0))?;
        Some(survivors.into_iter().map(ReplicaId::broker).collect())
    }

    #[test]
    fn a_proxy_exists_only_for_exactly_half_and_needs_every_survivor() {
        assert_eq!(proxy(&[&[1, 2]], &[1]), Some(vec![2]));
        assert_eq!(proxy(&[&[1, 2, 3, 4]], &[1, 2]), Some(vec![3, 4]));
        assert_eq!(proxy(&[&[1, 2], &[1, 2, 3]], &[1]), Some(vec![2, 3]));
        assert_eq!(proxy(&[&[1, 2]], &[]), None);
        assert_eq!(proxy(&[&[1, 2, 3]], &[1]), None);
        assert_eq!(proxy(&[&[1, 2, 3]], &[1, 2]), None);
        assert_eq!(proxy(&[&[1, 2], &[1]], &[1]), None);
    }
}
