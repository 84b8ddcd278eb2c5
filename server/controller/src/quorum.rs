//! Finds the leader of the metadata group, and asks it how far the members are.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use jangbu_boxed::boxed;
use jangbu_engine::Index;
use tokio::time::Instant;

use super::Controller;
use jangbu_base::protocol::proto::peer::quorum_state::Member;
use jangbu_base::protocol::proto::peer::{Quorum, QuorumState};
use jangbu_replication::consensus::ReplicaId;
use jangbu_replication::peer::{Request, Response};

/// How long it may take to find the leader and to get a response.
const PATIENCE: Duration = Duration::from_secs(5);
/// How long a voter may take to name the leader.
const FIND_TIMEOUT: Duration = Duration::from_millis(1500);
/// Between attempts.
const PAUSE: Duration = Duration::from_millis(50);

impl Controller {
    /// How far the members are, from whoever leads; `None` when no leader responds in time.
    #[boxed]
    pub async fn quorum(&self) -> Option<QuorumState> {
        let deadline = Instant::now() + PATIENCE;
        let mut is_first = true;
        loop {
            match self.ask_leader(std::mem::take(&mut is_first), deadline).await {
                Some(state) if !state.not_leader => return Some(state),
                _ if Instant::now() + PAUSE >= deadline => return None,
                _ => tokio::time::sleep(PAUSE).await,
            }
        }
    }

    /// The other broker that leads. A node does not learn of a leader that it is cut off from, so it asks the voters
    /// unless it reaches the leader that it knows and this `is_first` attempt.
    pub(super) async fn find_leader(&self, is_first: bool) -> Option<i32> {
        let known = self.leader().filter(|leader| *leader != self.broker);
        let others = self.voters().into_iter().filter(|voter| *voter != self.broker);
        let (direct, cut): (Vec<_>, Vec<_>) = others.partition(|id| self.peers.is_direct(*id));
        if cut.is_empty() || (is_first && self.followed().is_some()) {
            return known;
        }
        let ask = |voter| self.peers.forward(voter, Request::Quorum(Quorum {}), FIND_TIMEOUT);
        let mut responses: FuturesUnordered<_> = direct.into_iter().map(ask).collect();
        while let Some(response) = responses.next().await {
            let Ok(Response::Quorum(state)) = response else { continue };
            let named = if state.not_leader { state.follows } else { Some(state.leader) };
            if named.is_some_and(|leader| leader != self.broker) {
                return named;
            }
        }
        known
    }

    /// The leader, if it is another broker that this one reaches directly.
    fn followed(&self) -> Option<i32> {
        self.leader().filter(|leader| self.peers.is_direct(*leader))
    }

    async fn ask_leader(&self, is_first: bool, deadline: Instant) -> Option<QuorumState> {
        if self.leads() {
            return Some(self.quorum_here());
        }
        let leader = self.find_leader(is_first).await?;
        let timeout = deadline.saturating_duration_since(Instant::now());
        let request = Request::Quorum(Quorum {});
        match self.peers.forward(leader, request, timeout).await {
            Ok(Response::Quorum(state)) => Some(state),
            _ => None,
        }
    }

    /// How far the members are, if this broker leads.
    pub fn quorum_here(&self) -> QuorumState {
        let (replication, response_ages) = (self.group.replication(), self.group.response_ages());
        let (members, leadership) = (self.group.members(), self.group.leadership());
        if !leadership.local {
            return QuorumState {
                not_leader: true,
                follows: self.followed(),
                ..QuorumState::default()
            };
        }
        let own_end = self.group.last_index();
        let member = |replica: ReplicaId, voter: bool| {
            let is_leader = leadership.leader == Some(replica);
            let last =
                if is_leader { own_end } else { replication.get(&replica).copied().flatten() };
            let age = match is_leader {
                true => Some(Duration::ZERO),
                false => response_ages.get(&replica).copied(),
            };
            let answered_ms = age.map(|ago| u64::try_from(ago.as_millis()).unwrap_or(u64::MAX));
            Member { broker: replica.broker(), voter, end: end(last), answered_ms }
        };
        let voters = members.voters.iter().map(|replica| member(*replica, true));
        let learners = members.learners.iter().map(|replica| member(*replica, false));
        let mut members: Vec<Member> = voters.chain(learners).collect();
        members.sort_by_key(|member| member.broker);
        QuorumState {
            not_leader: false,
            term: leadership.term.0,
            committed: end(self.group.applied_index()),
            members,
            leader: self.broker,
            follows: None,
        }
    }
}

/// The index behind the last one.
fn end(last: Option<Index>) -> u64 {
    last.map_or(0, |last| last.0.saturating_add(1))
}
