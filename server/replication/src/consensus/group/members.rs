//! Who belongs to a group and who leads it: elections, transfers, changes of members.
//!
//! Not here: who decides that any of this happens (`server/broker/src/leadership.rs`, `replicas.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jangbu_boxed::boxed;
use jangbu_engine::{EntryKind, Index};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::raft::Precondition;
use openraft::{ChangeMembers, EntryPayload, Instant as _, RaftState, ServerState};
use tokio::time::Instant;

use super::Group;
use super::replica::{Replica, Seat};
use crate::consensus::adapters::instance::Instance;
use crate::consensus::exchange::supervision::TICK;
use crate::consensus::shared::api::{Error, Members, ReplicaId};
use crate::consensus::shared::log::Log;
use crate::consensus::shared::to_the_end::to_the_end;
use crate::consensus::shared::types::{self, LogId, Membership, Payload, StoredMembership, Types};

/// For so long, at most, a write that came while the leadership is handed over waits for its response.
const HANDING_MAX: Duration = Duration::from_millis(500);
/// The syncs and round trips that a transfer may take: each of its steps can queue behind another.
const TRANSFER_SYNCS: u32 = 10;
/// Bounds that allowance, because the leader accepts no writes meanwhile.
const TRANSFER_EXTRA_MAX: Duration = Duration::from_secs(15);

impl<L: Log> Group<L> {
    /// Stands for election, in tests without a supervisor.
    #[cfg(test)]
    #[boxed]
    pub async fn elect(&self) {
        self.replica.elect().await;
    }

    /// Whether a majority of the voters is reachable and, if this replica leads, still follows it.
    pub fn has_quorum(&self) -> bool {
        self.replica.flags.has_quorum()
    }

    /// Whether the replica has stopped acting as a leader or candidate, because the local disk hangs.
    pub fn has_abdicated(&self) -> bool {
        self.replica.flags.has_abdicated()
    }

    /// How long a majority of the voters, this replica included, currently needs for a sync and a round trip.
    pub fn sync_latency(&self) -> Duration {
        self.replica.sync_latency()
    }

    /// Hands the leadership to another voter; done once that one is seen to lead. When it is not in time, this
    /// replica stands for election again.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::Stopped`], [`Error::Timeout`]; [`Error::Members`] for no voter.
    #[boxed]
    pub async fn transfer(&self, to: ReplicaId, timeout: Duration) -> Result<(), Error> {
        let raft = self.awake().await?;
        if !self.leadership().local {
            return Err(Error::NotLeader);
        }
        if to == self.replica.id {
            return Ok(());
        }
        if !self.members().voters.contains(&to) {
            return Err(Error::Members(format!("replica {:#x} is not a voter", to.0)));
        }
        let deadline = Instant::now() + timeout;
        self.replica
            .within_transfer(to, deadline, self.lets_catch_up(to))
            .await
            .ok_or(Error::Timeout)??;
        let _handing = self.handing.write().await;
        if !self.leadership().local {
            return Err(Error::NotLeader);
        }
        let term = self.leadership().term.0;
        let (replica, switch) = (Arc::clone(&self.replica), Arc::clone(&self.switch));
        // openraft takes no more writes once it was told to hand over, until somebody is elected. So this must not be cancelled.
        to_the_end(async move {
            raft.trigger().transfer_leader(to.0).await.map_err(|_| Error::Stopped)?;
            if let Some(led) = replica.within_transfer(to, deadline, led_by(&raft, to, term)).await
            {
                return led;
            }
            if raft.server_metrics().borrow_watched().state == ServerState::Leader {
                switch.begin_anew().await?;
                replica.elect().await;
            }
            Err(Error::Timeout)
        })
        .await
    }

    /// Waits until no leadership is being handed over, for as long as that takes a replica that is there: who was refused
    /// a write meanwhile can then be told who leads.
    pub(crate) async fn handed_over(&self) {
        let _ = tokio::time::timeout(HANDING_MAX, self.handing.read()).await;
    }

    /// Waits until another replica can take over: it has all that was in the log when this began. An empty entry comes
    /// last, because openraft takes a replica that was started since for one that has nothing until it has written
    /// something under the current leader.
    async fn lets_catch_up(&self, replica: ReplicaId) -> Result<(), Error> {
        let raft = self.awake().await?;
        self.renew_lease().await?;
        let empty = Payload::new(EntryKind::Blank, Bytes::new());
        raft.client_write(empty).await.map_err(|error| refused(&error))?;
        let end = self.last_index();
        let (mut server, mut data) = (raft.server_metrics(), raft.data_metrics());
        loop {
            if self.replication().get(&replica).copied().flatten() >= end {
                return Ok(());
            }
            if !self.leadership().local {
                return Err(Error::NotLeader);
            }
            let changed = tokio::select! {
                biased;
                changed = server.changed() => changed,
                changed = data.changed() => changed,
            };
            changed.map_err(|_| Error::Stopped)?;
        }
    }

    /// Lets a replica be sent the log, without waiting for it to catch up.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::Stopped`], [`Error::Members`].
    #[boxed]
    pub async fn add_learner(&self, replica: ReplicaId) -> Result<(), Error> {
        let Members { voters, learners, .. } = self.members();
        if voters.contains(&replica) || learners.contains(&replica) {
            return Ok(());
        }
        self.change_learners(ChangeMembers::AddNodes([(replica.0, ())].into())).await
    }

    /// Makes these the voters, in one joint step; voters that are not among them leave the group. Done once it is
    /// committed.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::Stopped`], [`Error::Members`].
    #[boxed]
    pub async fn change_members(&self, voters: &[ReplicaId]) -> Result<(), Error> {
        let voters: BTreeSet<u64> = voters.iter().map(|replica| replica.0).collect();
        let (raft, current) = self.prepare_change().await?;
        to_the_end(async move {
            let mut last = *current.log_id();
            if let Some(joint) = joint(current.membership(), &voters)? {
                let appended = raft.append_membership(joint, EntryPayload::Blank, follows(last));
                last = Some(appended.await.map_err(|error| refused(&error))?.log_id);
            }
            change(&raft, ChangeMembers::ReplaceAllVoters(voters), last).await
        })
        .await
    }

    /// Lets all learners leave the group.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::Stopped`], [`Error::Members`].
    #[boxed]
    pub async fn remove_learners(&self) -> Result<(), Error> {
        let learners: BTreeSet<u64> = self.members().learners.iter().map(|r| r.0).collect();
        if learners.is_empty() {
            return Ok(());
        }
        self.change_learners(ChangeMembers::RemoveNodes(learners)).await
    }

    /// A learner leaves the group.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::Stopped`], [`Error::Members`].
    #[boxed]
    pub async fn remove_learner(&self, replica: ReplicaId) -> Result<(), Error> {
        self.change_learners(ChangeMembers::RemoveNodes([replica.0].into())).await
    }

    async fn change_learners(&self, edit: ChangeMembers<u64, ()>) -> Result<(), Error> {
        let (raft, current) = self.prepare_change().await?;
        change(&raft, edit, *current.log_id()).await
    }

    /// The instance and its newest membership, once it may change that. A leader that has removed itself leaves changes to its
    /// successor.
    async fn prepare_change(&self) -> Result<(Instance<L>, Arc<StoredMembership>), Error> {
        let raft = self.awake().await?;
        // openraft refuses a change until the instance has committed an entry.
        self.barrier(&raft).await?;
        let read = |state: &RaftState<Types>| Arc::clone(state.membership_state.effective());
        let current = raft.with_raft_state(read).await.map_err(|_| Error::Stopped)?;
        current.get_node(&raft.id()).ok_or(Error::NotLeader)?;
        Ok((raft, current))
    }

    /// Who belongs to the group.
    pub fn members(&self) -> Members {
        match self.running() {
            Some(raft) => members(&raft.server_metrics().borrow_watched().membership_config),
            None => self.applied_members(),
        }
    }

    /// Who belongs to the group, by the entries that are applied here.
    pub fn applied_members(&self) -> Members {
        self.replica.applier.with_membership(members)
    }

    /// The voters of the current configuration; of both sides if it is joint.
    pub fn voter_sets(&self) -> Vec<Vec<ReplicaId>> {
        let sets = |stored: &StoredMembership| {
            let sides = stored.membership().get_joint_config().iter();
            sides.map(|side| side.iter().copied().map(ReplicaId).collect()).collect()
        };
        match self.running() {
            Some(raft) => sets(&raft.server_metrics().borrow_watched().membership_config),
            None => sets(&self.replica.applier.membership()),
        }
    }

    /// On the leader, how far the log of each other replica is known to match; empty elsewhere.
    pub fn replication(&self) -> BTreeMap<ReplicaId, Option<Index>> {
        let progress = match &*self.replica.seat.read() {
            Seat::Awake(raft) => raft.progress(),
            Seat::Asleep(steady) => steady.progress(),
            Seat::Stopped => BTreeMap::new(),
        };
        progress.into_iter().map(|(id, at)| (id, at.map(|at| Index(at.index)))).collect()
    }

    /// On the leader, how long ago each other replica last responded; empty elsewhere.
    pub fn response_ages(&self) -> BTreeMap<ReplicaId, Duration> {
        let Some(raft) = self.running() else { return BTreeMap::new() };
        let data = raft.data_metrics();
        let data = data.borrow_watched();
        let told = data.heartbeat.iter().flatten();
        let others = told.filter(|(id, _)| **id != self.replica.id.0);
        others.filter_map(|(id, at)| Some((ReplicaId(*id), at.as_ref()?.elapsed()))).collect()
    }

    /// The end of this replica's log.
    pub fn last_index(&self) -> Option<Index> {
        self.replica.applier.log().state().last.map(|last| last.index)
    }
}

/// Who a stored configuration names.
pub(super) fn members(stored: &StoredMembership) -> Members {
    Members {
        voters: types::voters(stored),
        learners: stored.membership().non_write_voter_ids().map(ReplicaId).collect(),
        joint: stored.membership().get_joint_config().len() > 1,
    }
}

/// Changes the membership at `last`, unless another has followed it.
async fn change<L: Log>(
    raft: &Instance<L>,
    edit: ChangeMembers<u64, ()>,
    last: Option<LogId>,
) -> Result<(), Error> {
    let changed = raft.change_membership_if(edit, false, follows(last)).await;
    changed.map(drop).map_err(|error| refused(&error))
}

fn follows(last_membership_log_id: Option<LogId>) -> [Precondition<Types>; 1] {
    [Precondition::LastMembershipLogId { last_membership_log_id }]
}

/// The joint configuration on the way to `voters`; `None` if they are a side of the current one.
///
/// openraft would skip it where all old and new majorities intersect. But the survivors of retired voters are a quorum too
/// (`retired.rs`), and need not intersect a new majority: voters 1 and 3 could commit the step from {1, 2} to {1, 2, 3} without
/// voter 2, which would then lead alone once voter 1 is retired.
fn joint(current: &Membership, voters: &BTreeSet<u64>) -> Result<Option<Membership>, Error> {
    let sides = current.get_joint_config();
    if sides.contains(voters) {
        return Ok(None);
    }
    let last = sides.last().cloned().unwrap_or_default();
    let is_dropped = |id: &u64| {
        sides.iter().any(|side| side.contains(id)) && !last.contains(id) && !voters.contains(id)
    };
    let nodes: BTreeSet<u64> =
        current.nodes().map(|(id, ())| *id).filter(|id| !is_dropped(id)).collect();
    let joint = Membership::new(vec![last, voters.clone()], nodes);
    joint.map(Some).map_err(|error| Error::Members(error.to_string()))
}

/// Waits until a term after `term` has a leader, which should be `leader`.
async fn led_by<L: Log>(raft: &Instance<L>, leader: ReplicaId, term: u64) -> Result<(), Error> {
    let mut metrics = raft.server_metrics();
    loop {
        {
            let seen = metrics.borrow_watched();
            if seen.vote.is_committed() && seen.vote.leader_id().term > term {
                return if seen.current_leader == Some(leader.0) {
                    Ok(())
                } else {
                    Err(Error::NotLeader)
                };
            }
        }
        metrics.changed().await.map_err(|_| Error::Stopped)?;
    }
}

impl<L: Log> Replica<L> {
    /// Runs a step of a transfer to `to` until `deadline`, and longer while the disks are slow. Their latency is read again and
    /// again, because that of a disk that hung a moment ago says nothing about the election.
    async fn within_transfer<T>(
        &self,
        to: ReplicaId,
        deadline: Instant,
        step: impl Future<Output = T>,
    ) -> Option<T> {
        let (mut step, mut next) = (std::pin::pin!(step), deadline);
        loop {
            if let Ok(done) = tokio::time::timeout_at(next, &mut step).await {
                return Some(done);
            }
            let latency = self.sync_latency().max(self.disks.of(to.broker()));
            let (end, now) =
                (deadline + (TRANSFER_SYNCS * latency).min(TRANSFER_EXTRA_MAX), Instant::now());
            if now >= end {
                return None;
            }
            next = end.min(now + TICK);
        }
    }
}

fn refused(error: &RaftError<Types, ClientWriteError<Types>>) -> Error {
    match error.api_error() {
        None => Error::Stopped,
        Some(ClientWriteError::ForwardToLeader(_) | ClientWriteError::LogEntryDiscarded(_)) => {
            Error::NotLeader
        }
        Some(other) => Error::Members(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn membership(sides: &[&[u64]], nodes: &[u64]) -> Membership {
        let set = |ids: &[u64]| ids.iter().copied().collect::<BTreeSet<_>>();
        Membership::new(sides.iter().copied().map(set).collect(), set(nodes)).unwrap()
    }

    #[test]
    fn even_one_more_voter_joins_through_a_joint_configuration() {
        let (two, three) = (membership(&[&[1, 2]], &[1, 2, 3]), BTreeSet::from([1, 2, 3]));
        let both = membership(&[&[1, 2], &[1, 2, 3]], &[1, 2, 3]);
        assert_eq!(joint(&two, &three), Ok(Some(both.clone())));
        assert_eq!(joint(&both, &three), Ok(None));
        assert!(joint(&two, &BTreeSet::from([1, 4])).is_err(), "replica 4 is no learner");
    }

    #[test]
    fn a_new_target_replaces_the_older_side_of_a_joint_configuration() {
        let current = membership(&[&[1], &[2]], &[1, 2, 3, 4]);
        let expected = membership(&[&[2], &[3]], &[2, 3, 4]);
        assert_eq!(joint(&current, &BTreeSet::from([3])), Ok(Some(expected)));
    }
}
