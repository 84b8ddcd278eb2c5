//! Elections on slow disks.
//!
//! openraft gives a voter a fixed time to sync its vote, and starts a new term after each timeout, so it elects nobody once
//! syncs take longer. A candidate on slow disks therefore collects the votes for the next term itself, with a timeout that
//! follows the disks, and only then starts openraft's election. The voters have synced that vote already and grant it at once.
//!
//! This is safe because the requests are ordinary ones: each voter still votes once per term, and the candidate leads only
//! through openraft's election, with its own synced vote.
//!
//! A replica that supports one candidate neither stands nor supports another until that election has had time to finish.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{VoteRequest, VoteResponse};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::disks::SLOW;
use super::instance::Instance;
use super::log::{self, Log};
use super::members::members;
use super::replica::Replica;
use super::types::{LogId, Types, Vote, log_id};
use super::wire::{self, To};
use super::{ReplicaId, StateMachine, codec, config};
use crate::replication::peer::{Lane, Request, Response};

/// Sync times from a pre-vote until voters hear from the new leader: three syncs, each of which may queue behind another.
pub(super) const ELECTION_SYNCS: u32 = 6;
/// Allowance for the network and a busy CPU in each round of requests.
const ROUND_TRIP: Duration = Duration::from_secs(2);
/// How often a group with its own clock checks the disks and its leader.
const TICK: Duration = Duration::from_millis(100);
/// How often, and how many times, the target of a leadership transfer checks whether the last entries have arrived.
const ARRIVAL: (Duration, u32) = (Duration::from_millis(10), 100);

/// The election that a replica takes part in.
#[derive(Debug, Default)]
pub(super) struct Campaign(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// Whether this replica is collecting votes.
    running: bool,
    supported: Option<Support>,
}

/// The candidate that a replica last supported, possibly itself.
#[derive(Debug, Clone, Copy)]
struct Support {
    vote: Vote,
    last_log_id: Option<LogId>,
    is_pre_vote: bool,
    since: Instant,
}

impl Support {
    /// A candidate that keeps losing pre-votes for its short log must not keep out the one that can win.
    fn excludes(&self, other: &VoteRequest<Types>) -> bool {
        self.vote.leader_id().voted_for != other.vote.leader_id().voted_for
            && !(self.is_pre_vote && other.last_log_id > self.last_log_id)
    }
}

impl State {
    /// The candidate whose election may still be under way. `current` is this replica's vote.
    fn pending(&self, current: Option<Vote>, latency: Duration, now: Instant) -> Option<Support> {
        let support = self.supported?;
        let term = support.vote.leader_id().term;
        let is_decided =
            current.is_some_and(|own| own.is_committed() && own.leader_id().term >= term);
        let is_recent = now - support.since < latency * ELECTION_SYNCS;
        (latency >= SLOW && is_recent && !is_decided).then_some(support)
    }
}

impl Campaign {
    /// Notes that this replica granted a vote or pre-vote.
    pub(super) fn support(&self, request: &VoteRequest<Types>, is_pre_vote: bool) {
        let VoteRequest { vote, last_log_id, .. } = *request;
        let support = Support { vote, last_log_id, is_pre_vote, since: Instant::now() };
        self.0.lock().supported = Some(support);
    }
}

/// How a campaign begins.
#[derive(Debug, Clone, Copy)]
pub(super) enum Cause {
    /// The leader is gone; a pre-vote comes first.
    Vacancy,
    /// The leader, whose log ends with this entry, has chosen this replica.
    Transfer(Option<LogId>),
}

impl<M: StateMachine> Replica<M> {
    /// How long a majority of the voters currently needs for a sync.
    pub(super) fn sync_latency(&self) -> Duration {
        let Some(raft) = self.running().filter(|_| self.disks.is_watched()) else {
            return Duration::ZERO;
        };
        let voters = members(&raft.server_metrics().borrow_watched().membership_config).voters;
        self.disks.of_majority(self.id, &voters)
    }

    /// The vote that was last handed to the log, which openraft's metrics show only after its sync.
    pub(super) fn stored_vote(&self) -> Option<Vote> {
        codec::decode_vote(&self.applier.log().vote()?).ok()
    }

    /// Whether the election of another candidate than that of `request` is under way on slow disks.
    pub(super) fn supports_another(&self, request: &VoteRequest<Types>) -> bool {
        let (latency, vote) = (self.sync_latency(), self.stored_vote());
        let state = self.campaign.0.lock();
        let pending = state.pending(vote, latency, Instant::now());
        state.running || pending.is_some_and(|support| support.excludes(request))
    }

    /// Starts a campaign if the disks need one and no election is under way. False if openraft can elect by itself.
    pub(super) fn stand_if_slow(self: &Arc<Self>, cause: Cause) -> bool {
        let (latency, vote) = (self.sync_latency(), self.stored_vote());
        let mut state = self.campaign.0.lock();
        if state.running || state.pending(vote, latency, Instant::now()).is_some() {
            return true;
        }
        let Some(raft) = self.running() else { return false };
        // While a vote is being synced, the caller cannot see its result, which may be a new leader.
        if vote.is_some_and(|vote| vote != raft.server_metrics().borrow_watched().vote) {
            return true;
        }
        if latency < SLOW {
            return false;
        }
        state.running = true;
        let replica = Arc::clone(self);
        tokio::spawn(async move {
            replica.stand(&raft, cause, ROUND_TRIP + 4 * latency).await;
            replica.campaign.0.lock().running = false;
        });
        true
    }

    async fn stand(&self, raft: &Instance<M>, cause: Cause, timeout: Duration) {
        let log = self.applier.log();
        if let Cause::Transfer(Some(last)) = cause {
            for _ in (0..ARRIVAL.1).take_while(|_| !log::holds(log, codec::engine_log_id(&last))) {
                sleep(ARRIVAL.0).await;
            }
        }
        let before = self.stored_vote();
        let vote = Vote::new(before.map_or(0, |vote| vote.leader_id().term) + 1, self.id.0);
        let leadership_transfer = matches!(cause, Cause::Transfer(_));
        let last_log_id = log.state().last.map(log_id);
        let request = VoteRequest { vote, last_log_id, leadership_transfer };
        let (configs, leads) = {
            let metrics = raft.server_metrics();
            let metrics = metrics.borrow_watched();
            let configs = metrics.membership_config.membership().get_joint_config().clone();
            (configs, metrics.state == ServerState::Leader)
        };
        if leads || !configs.iter().any(|voters| voters.contains(&self.id.0)) {
            return;
        }
        let rounds: &[bool] = if leadership_transfer { &[false] } else { &[true, false] };
        for pre in rounds {
            match self.poll(&configs, &request, *pre, timeout).await {
                Poll::Won if self.stored_vote() == before => {}
                // openraft's own pre-vote adopts the newer term.
                Poll::Outdated => return elect(raft, true).await,
                Poll::Won | Poll::Lost => return,
            }
        }
        self.campaign.support(&request, false);
        elect(raft, false).await;
    }

    /// Asks the other voters until a majority of each configuration has granted the request or all have responded.
    async fn poll(
        &self,
        configs: &[BTreeSet<u64>],
        request: &VoteRequest<Types>,
        pre: bool,
        timeout: Duration,
    ) -> Poll {
        let others: BTreeSet<u64> = configs.iter().flatten().copied().collect();
        let others = others.into_iter().filter(|voter| *voter != self.id.0);
        let ask = async |voter| (voter, self.request_vote(voter, request, pre, timeout).await);
        let mut responses: FuturesUnordered<_> = others.map(ask).collect();
        let (mut granted, mut outcome) = (BTreeSet::from([self.id.0]), Poll::Lost);
        while !configs.iter().all(|set| 2 * set.intersection(&granted).count() > set.len()) {
            match responses.next().await {
                None => return outcome,
                Some((voter, Some(response))) if response.vote_granted => {
                    granted.insert(voter);
                }
                Some((_, Some(response)))
                    if response.vote.leader_id().term >= request.vote.leader_id().term =>
                {
                    outcome = Poll::Outdated;
                }
                Some(_) => {}
            }
        }
        Poll::Won
    }

    async fn request_vote(
        &self,
        voter: u64,
        request: &VoteRequest<Types>,
        pre: bool,
        timeout: Duration,
    ) -> Option<VoteResponse<Types>> {
        let to = To { group: self.applier.log().id().0, replica: ReplicaId(voter) };
        let request = wire::to_vote_request(to, request);
        let request = if pre { Request::PreVote(request) } else { Request::Vote(request) };
        let node = to.replica.broker();
        match self.transport.call(node, Lane::Control, request, Vec::new(), timeout).await {
            Ok(Response::Voted(voted)) => wire::voted(voted).ok(),
            _ => None,
        }
    }
}

/// The outcome of one round of requests.
#[derive(Debug, Clone, Copy)]
enum Poll {
    Won,
    Lost,
    /// Lost, and a voter is in that term already.
    Outdated,
}

async fn elect<M: StateMachine>(raft: &Instance<M>, pre_vote: bool) {
    // It fails only when the replica has stopped.
    let _ = raft.call(move |core| async move { core.trigger().elect(pre_vote).await }).await;
}

/// Takes over from openraft's election timer while the disks are slow. For groups with their own clock; ends with the replica.
pub(super) async fn watch_leader<M: StateMachine>(replica: Weak<Replica<M>>) {
    let mut due = Instant::now() + config::LEASE;
    loop {
        sleep(TICK).await;
        let Some(replica) = replica.upgrade() else { return };
        let Some(raft) = replica.running() else { continue };
        let (latency, abdicated) = (replica.sync_latency(), replica.flags.has_abdicated());
        raft.set_election_timer(latency < SLOW && !abdicated);
        // A leader sends no heartbeats while it syncs its vote.
        let silence_max = config::LEASE + 2 * latency;
        let is_silent = replica.contact.last().is_none_or(|(_, at)| at.elapsed() > silence_max);
        if latency >= SLOW && !abdicated && is_silent && Instant::now() >= due {
            replica.stand_if_slow(Cause::Vacancy);
            // Different on each node, so that two candidates do not keep refusing each other.
            due = Instant::now() + TICK * (3 + replica.id.broker().unsigned_abs() % 7);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn support(is_pre_vote: bool) -> Support {
        let last_log_id = Some(LogId::new_term_index(4, 10));
        Support { vote: Vote::new(5, 2), last_log_id, is_pre_vote, since: Instant::now() }
    }

    #[test]
    fn a_supported_candidate_has_time_to_finish_on_slow_disks_only() {
        let (support, second) = (support(false), Duration::from_secs(1));
        let state = State { running: false, supported: Some(support) };
        let is_pending = |own, latency, seconds| {
            state.pending(Some(own), latency, support.since + second * seconds).is_some()
        };
        let old_leader = Vote::new_committed(4, 1);
        assert!(is_pending(old_leader, second, 5));
        assert!(is_pending(Vote::new(5, 2), second, 5));
        assert!(!is_pending(old_leader, second, 6));
        assert!(!is_pending(Vote::new_committed(5, 2), second, 0), "it has won");
        assert!(!is_pending(old_leader, SLOW / 2, 0));
    }

    #[test]
    fn only_a_longer_log_overrides_a_pre_vote_and_nothing_overrides_a_vote() {
        let request = |candidate, index| {
            VoteRequest::new(Vote::new(5, candidate), Some(LogId::new_term_index(4, index)))
        };
        assert!(!support(true).excludes(&request(2, 10)));
        assert!(support(true).excludes(&request(3, 10)));
        assert!(!support(true).excludes(&request(3, 11)));
        assert!(support(false).excludes(&request(3, 11)));
    }
}
