//! Replaces a broker's replica of the metadata group by one with a higher epoch.
//!
//! To Raft the new replica is another node, so it inherits no vote and no acknowledgement.
//!
//! Invariants:
//! - The new replica is a learner until it has caught up.
//! - The image never goes back while the new replica catches up.
//!
//! Not here: noticing the damage and asking the controller (`node/cluster/rebuild.rs`).

use std::ops::Deref;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use jangbu_boxed::boxed;
use jangbu_engine::{Index, PartitionLog};

use super::machine::MetadataMachine;
use super::{Controller, Holder, SharedImage};
use jangbu_replication::consensus::{Group, Members, Network, ReplicaId};

/// Entries that a new replica may lack when it takes over the vote.
const LAG_MAX: u64 = 64;

/// A voter that has responded within this time is expected to acknowledge a membership change.
const RECENT: Duration = Duration::from_secs(2);

/// This broker's newest replica of the metadata group. Replaced ones stay, stopped, because callers may still borrow them.
#[derive(Debug)]
pub(super) struct Current {
    replica: ReplicaId,
    group: Group,
    next: OnceLock<Box<Current>>,
}

impl Current {
    pub(super) fn new(replica: ReplicaId, group: Group) -> Self {
        Self { replica, group, next: OnceLock::new() }
    }

    fn newest(&self) -> &Self {
        self.next.get().map_or(self, |next| next.newest())
    }
}

impl Deref for Current {
    type Target = Group;

    fn deref(&self) -> &Self::Target {
        &self.newest().group
    }
}

impl Controller {
    /// This broker's replica of the metadata group.
    pub fn replica(&self) -> ReplicaId {
        self.group.newest().replica
    }

    /// The replicas of the metadata group.
    pub fn members(&self) -> Members {
        self.group.members()
    }

    /// The entry that the image reflects.
    pub fn applied_index(&self) -> Option<Index> {
        self.group.applied_index()
    }

    /// Whether the replica has stopped because it could not read its log.
    pub fn is_broken(&self) -> bool {
        self.group.broken()
    }

    /// Stops the replica that was replaced. The image stays as it is until [`Controller::restart_as`].
    #[boxed]
    pub async fn stop_replica(&self) {
        self.group.shutdown().await;
    }

    /// Starts `replica` on its empty `log`, and makes it the current one once it has applied the entry `index`.
    ///
    /// # Errors
    /// Why the replica did not start or stopped.
    #[boxed]
    pub async fn restart_as(
        &self,
        (replica, log): (ReplicaId, PartitionLog),
        index: Index,
        holder: &Holder,
        network: &Network,
    ) -> Result<(), String> {
        let start = |image| {
            let machine = MetadataMachine::new(image, holder.clone());
            Group::start(replica, log.clone(), Box::new(machine), network)
        };
        // It replays the log into an image of its own, and hands that over as its checkpoint.
        let apart = Holder { rules: Arc::default(), ..holder.clone() };
        let catching_up = start(Arc::new(SharedImage::new(&apart))).await?;
        let index = index.max(self.applied_index().unwrap_or_default());
        let caught_up = catching_up.wait_for_applied(index).await;
        catching_up.shutdown().await;
        caught_up.map_err(|error| error.to_string())?;
        let next = Box::new(Current::new(replica, start(Arc::clone(&self.image)).await?));
        self.group.newest().next.set(next).map_err(|_| "it was replaced twice".to_owned())
    }

    /// Whether this broker's replica is a member, and no predecessor votes in the applied membership.
    pub fn is_renewed(&self) -> bool {
        let (own, Members { voters, learners, .. }) =
            (self.replica(), self.group.applied_members());
        (voters.contains(&own) || learners.contains(&own))
            && voters.iter().all(|voter| *voter == own || voter.broker() != self.broker)
    }

    /// The voters once each new replica that has caught up has taken over its predecessor's vote; `None` if there is none.
    pub(super) fn voters_with_successors(&self, members: &Members) -> Option<Vec<ReplicaId>> {
        let (replication, last) = (self.group.replication(), self.group.last_index()?);
        let is_level = |id: &ReplicaId| {
            replication.get(id).copied().flatten().is_some_and(|at| at.0 + LAG_MAX >= last.0)
        };
        let successor = |voter: &ReplicaId| {
            let later =
                members.learners.iter().filter(|id| id.broker() == voter.broker() && *id > voter);
            later.max().copied().filter(is_level).unwrap_or(*voter)
        };
        let voters: Vec<_> = members.voters.iter().map(successor).collect();
        (!members.joint && voters != members.voters).then_some(voters)
    }

    /// Adds `new` as a learner, and returns an index at which that is committed. Safe to repeat.
    ///
    /// # Errors
    /// Why it cannot be done now.
    #[boxed]
    pub async fn replace_member(&self, new: ReplicaId) -> Result<Index, String> {
        if !self.leads() {
            return Err("it is not the controller".to_owned());
        }
        let is_own = |id: &ReplicaId| id.broker() == new.broker();
        let Members { voters, learners, .. } = self.group.members();
        let has_successor = voters.iter().chain(&learners).any(|id| is_own(id) && *id > new);
        if has_successor || self.image().removed.contains(&new.broker()) {
            return Err("the replica is obsolete".to_owned());
        }
        self.check_quorum_without_predecessor(new)?;
        self.group.add_learner(new).await.map_err(|error| error.to_string())?;
        self.group.settle().await.map_err(|error| error.to_string())?;
        let index = self.applied_index().filter(|_| self.leads());
        index.ok_or_else(|| "the metadata quorum changed meanwhile".to_owned())
    }

    fn check_quorum_without_predecessor(&self, new: ReplicaId) -> Result<(), String> {
        let Members { voters, joint, .. } = self.group.members();
        if joint {
            return Err("the metadata quorum is being changed".to_owned());
        }
        let is_old = |id: &ReplicaId| id.broker() == new.broker() && *id != new;
        if !voters.iter().any(is_old) {
            return Ok(());
        }
        // The new replica starts only after the change, so the others must commit it; else the group would be stuck.
        let (response_ages, states) =
            (self.group.response_ages(), self.peers.states().borrow().clone());
        let is_up = |id: &&ReplicaId| {
            **id == self.replica()
                || (response_ages.get(*id).is_some_and(|ago| *ago < RECENT)
                    && states.get(&id.broker()).is_some_and(|state| state.alive))
        };
        if 2 * voters.iter().filter(|id| !is_old(id)).filter(is_up).count() <= voters.len() {
            return Err("too few other metadata voters are up".to_owned());
        }
        Ok(())
    }
}
