//! Shows a replica to the supervisor, and carries out its decisions (`exchange/supervision.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jangbu_base::platform;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::TransferLeaderRequest;

use super::replica::{Replica, Seat};
use crate::consensus::adapters::instance::Instance;
use crate::consensus::exchange::router::Router;
use crate::consensus::exchange::supervision::{Control, Observation, Phase, TICK};
use crate::consensus::shared::api::ReplicaId;
use crate::consensus::shared::codec::stored_vote;
use crate::consensus::shared::log::Log;
use crate::consensus::shared::types::{LogId, StoredMembership, Vote};
use crate::peer::NO_NODE;

/// Faster voters do not wait for a candidate that is slower than this.
const CANDIDATE_LATENCY_MAX: Duration = Duration::from_millis(1500);

impl<L: Log> Control for Replica<L> {
    fn observe(&self) -> Option<Observation> {
        let (view, latency) = (self.view()?, self.sync_latency());
        let (vote, last) = (stored_vote(self.applier.log()), self.applier.log().state().last);
        let (last, applied) = (last.map(|id| id.index), self.applier.applied_index());
        let node = |id: &u64| ReplicaId(*id).broker();
        let phase = match vote.map(|vote| (vote, vote.leader_id().voted_for)) {
            Some((vote, _)) if vote != view.vote => Phase::Syncing,
            _ if view.leads => Phase::Leading,
            Some((vote, id))
                if vote.is_committed()
                    && node(&id) != self.id.broker()
                    && !self.flags.retired.contains(ReplicaId(id)) =>
            {
                Phase::Following(node(&id))
            }
            Some((vote, id)) if !vote.is_committed() && Some(vote) != self.first_vote => {
                Phase::Electing(node(&id))
            }
            _ => Phase::Vacant,
        };
        let latency = match phase {
            Phase::Electing(candidate) => {
                latency.max(self.disks.of(candidate).min(CANDIDATE_LATENCY_MAX))
            }
            _ => latency,
        };
        let lag = |id: &u64| {
            Some(last?.0.saturating_sub(view.progress.get(&ReplicaId(*id))?.as_ref()?.index))
        };
        let (effective, committed) = (&view.effective, &view.committed);
        let (configs, retired) = (effective.membership().get_joint_config(), &self.flags.retired);
        let voter = |id: &u64| match ReplicaId(*id) {
            id if !retired.contains(id) => id.broker(),
            id if retired.proxy_in(configs, id).is_some() => self.id.broker(),
            _ => NO_NODE,
        };
        Some(Observation {
            term: vote.map_or(0, |vote| vote.leader_id().term),
            phase,
            configs: configs.iter().map(|voters| voters.iter().map(voter).collect()).collect(),
            members: effective.nodes().map(|(id, ())| (node(id), lag(id))).collect(),
            may_stand: configs
                .iter()
                .chain(committed.get_joint_config())
                .any(|it| it.contains(&self.id.0)),
            last,
            applied,
            heard: self.flags.heard().map(|(_, at)| at.elapsed()),
            latency,
        })
    }

    fn restrict(&self, has_quorum: bool, abdicated: bool) {
        self.flags.restrict(has_quorum, abdicated);
    }

    fn stand(self: Arc<Self>) {
        let Ok(permit) = Arc::clone(&self.waiting).try_acquire_owned() else { return };
        platform::spawn(async move { (self.elect().await, permit) });
    }

    fn discard_uncommitted(self: Arc<Self>) {
        if let Some(switch) = self.switch.get().and_then(std::sync::Weak::upgrade) {
            platform::spawn(switch.discard_uncommitted());
        }
    }

    fn send_heartbeat(self: Arc<Self>) {
        if let Some(steady) = self.quiesced() {
            return steady.send_heartbeat();
        }
        let Ok(permit) = Arc::clone(&self.waiting).try_acquire_owned() else { return };
        let Some(raft) = self.running() else { return };
        platform::spawn(async move { (raft.trigger().heartbeat().await, permit) });
    }
}

/// What an instance and a quiesced replica both know.
struct View {
    vote: Vote,
    leads: bool,
    progress: BTreeMap<ReplicaId, Option<LogId>>,
    effective: Arc<StoredMembership>,
    committed: Arc<StoredMembership>,
}

impl<L: Log> Replica<L> {
    fn view(&self) -> Option<View> {
        match &*self.seat.read() {
            Seat::Awake(raft) => {
                let (progress, metrics) = (raft.progress(), raft.metrics());
                let metrics = metrics.borrow_watched();
                metrics.running_state.as_ref().ok()?;
                Some(View {
                    vote: metrics.vote,
                    leads: metrics.state == ServerState::Leader,
                    progress,
                    effective: Arc::clone(&metrics.membership_config),
                    committed: Arc::clone(&metrics.committed_membership_config),
                })
            }
            Seat::Asleep(steady) if steady.observe() => Some(View {
                vote: steady.vote,
                leads: steady.leads(),
                progress: steady.progress(),
                effective: Arc::clone(&steady.members),
                committed: Arc::clone(&steady.members),
            }),
            Seat::Asleep(_) | Seat::Stopped => None,
        }
    }

    pub(super) async fn elect(&self) {
        if !self.may_lead() {
            return;
        }
        let Ok(raft) = self.awake().await else { return };
        self.release_lease(&raft).await;
        // It fails only if the replica has stopped.
        let _ = raft.trigger().elect(true).await;
    }

    /// Lets a follower stand and vote. Its lease never expires, and openraft ends it only on notice of a leadership transfer.
    pub(super) async fn release_lease(&self, raft: &Instance<L>) {
        let Some(vote) = stored_vote(self.applier.log()).filter(|vote| vote.is_committed()) else {
            return;
        };
        let leader = vote.leader_id().voted_for;
        if leader != self.id.0 {
            let notice = TransferLeaderRequest::new(vote, leader, None);
            let _ = raft.handle_transfer_leader(notice).await;
        }
    }
}

/// Marks a group at once when its vote or members change, and every [`TICK`] while its log does. Ends with the instance.
pub(super) fn watch<L: Log>(group: u32, raft: &Instance<L>, router: &Router) {
    let (mut server, mut data) = (raft.server_metrics(), raft.data_metrics());
    let dirty = Arc::clone(&router.dirty);
    platform::spawn(async move {
        let (mut runs, mut seen) = (true, None);
        while runs {
            let written = async {
                let _ = data.changed().await;
                tokio::time::sleep(TICK).await;
            };
            let changed = async {
                while server.changed().await.is_ok() {
                    // Every append changes the time of the last contact.
                    let mut current = server.borrow_watched().clone();
                    current.last_leader_contact = None;
                    if seen.replace(current) != seen {
                        return true;
                    }
                }
                false
            };
            tokio::select! {
                biased;
                changed = changed => runs = changed,
                () = written => {}
            }
            dirty.mark([group]);
        }
    });
}
