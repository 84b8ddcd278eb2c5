//! What runs a replica, and what it does for the other replicas of its group.

use std::io;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use jangbu_engine::Term;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::base::{BoxFuture, BoxStream};
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, StreamAppendResult, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::storage::Snapshot;
use parking_lot::RwLock;
use tokio::sync::Semaphore;

use super::alone::Alone;
use super::disks::Disks;
use super::flags::Flags;
use super::group::Switch;
use super::instance::{Instance, to_the_end};
use super::log::{self, Log};
use super::members::members;
use super::router::{Answers, Remote};
use super::staging::{self, Piece, StageAnswer, Staging};
use super::state_machine::{Applier, check_snapshot};
use super::types::{LogId, SnapshotMeta, Types, Vote, log_id};
use super::{Leadership, ReplicaId, StateMachine};
use super::{codec, divergence};

/// See [`Replica::waiting`].
pub(super) const WAITING_MAX: usize = 64;

/// The vote that was last handed to the log. openraft's metrics show it only after its sync.
pub(super) fn stored_vote(log: &impl Log) -> Option<Vote> {
    codec::decode_vote(&log.vote()?).ok()
}

/// What runs the replica.
#[derive(Debug)]
pub(super) enum Seat<M: StateMachine> {
    Awake(Instance<M>),
    /// Nothing; this replica leads in this term, and writes batches by itself (`alone.rs`).
    Asleep(Leadership),
    Stopped,
}

/// One replica of one group, as its owner and the other replicas share it.
#[derive(Debug)]
pub(super) struct Replica<M: StateMachine> {
    pub(super) id: ReplicaId,
    pub(super) applier: Applier<M>,
    pub(super) seat: RwLock<Seat<M>>,
    pub(super) alone: Alone,
    /// What it is sent before a snapshot.
    pub(super) staging: Staging,
    pub(super) flags: Arc<Flags>,
    /// The vote with which it started.
    pub(super) first_vote: Option<Vote>,
    /// Bounds the heartbeats and triggers that wait for a Raft instance whose disk hangs.
    pub(super) waiting: Arc<Semaphore>,
    pub(super) disks: Arc<Disks>,
    /// Restarts its Raft instance for a rollback.
    pub(super) switch: OnceLock<Weak<Switch<M>>>,
    /// It has stopped because its log differs from the leader's and could not be rolled back, or because it failed to restart.
    pub(super) diverged: AtomicBool,
}

impl<M: StateMachine> Replica<M> {
    /// The running instance, if the group is awake.
    pub(super) fn running(&self) -> Option<Instance<M>> {
        match &*self.seat.read() {
            Seat::Awake(raft) => Some(raft.clone()),
            Seat::Asleep(_) | Seat::Stopped => None,
        }
    }

    /// See [`super::Group::sync_latency`].
    pub(super) fn sync_latency(&self) -> Duration {
        let Some(raft) = self.running() else { return Duration::ZERO };
        let voters = members(&raft.server_metrics().borrow_watched().membership_config).voters;
        self.disks.of_majority(self.id, &voters)
    }

    /// Whether the group sleeps.
    pub(super) fn is_asleep(&self) -> bool {
        matches!(&*self.seat.read(), Seat::Asleep(_))
    }

    /// See [`super::Group::leadership`].
    pub(super) fn leadership(&self) -> Leadership {
        let metrics = match &*self.seat.read() {
            Seat::Awake(raft) => raft.server_metrics(),
            Seat::Asleep(leadership) => return *leadership,
            Seat::Stopped => return Leadership::default(),
        };
        let metrics = metrics.borrow_watched();
        let term = metrics.vote.leader_id().term;
        let abdicated = self.flags.has_abdicated();
        // With a hung disk, openraft cannot take in a new term.
        if abdicated
            && let Some((newer, _)) = self.flags.heard()
            && newer.leader_id().term > term
        {
            let (term, leader) = (newer.leader_id().term, ReplicaId(newer.leader_id().voted_for));
            return Leadership { term: Term(term), leader: Some(leader), local: false };
        }
        let leads = metrics.state == ServerState::Leader && !abdicated;
        Leadership {
            term: Term(term),
            // What it led before it was stopped it does not lead now.
            leader: metrics
                .current_leader
                .map(ReplicaId)
                .filter(|leader| leads || *leader != self.id),
            local: leads && self.applier.applied_term() == Some(Term(term)),
        }
    }

    /// Stores a checkpoint if anything was applied since the last.
    pub(super) fn save_checkpoint(&self) {
        tell(self.applier.save_checkpoint());
    }

    /// Stores a checkpoint if enough was applied since the last.
    pub(super) fn save_due_checkpoint(&self) {
        tell(self.applier.save_due_checkpoint());
    }

    /// A replica that sleeps is the only voter of its group: nobody has anything to ask of it.
    pub(super) fn asked(&self) -> Result<Instance<M>, String> {
        self.running().ok_or_else(|| format!("replica {:#x} is not running", self.id.0))
    }
}

fn tell(saved: io::Result<()>) {
    if let Err(error) = saved {
        tracing::debug!(%error, "failed to save a checkpoint; the next startup will replay more entries");
    }
}

impl<M: StateMachine> Remote for Replica<M> {
    fn appends(
        self: Arc<Self>,
        requests: BoxStream<'static, AppendEntriesRequest<Types>>,
    ) -> Option<Answers> {
        let raft = self.running()?;
        Some(raft.appends(divergence::guard(self, raft.clone(), requests)))
    }

    fn arrived(&self, leader: Vote, strict: bool) {
        if self.flags.hear(leader) {
            self.flags.follow_leader(self.applier.log(), strict);
        }
    }

    fn holds(&self, id: &LogId) -> bool {
        let (log, id) = (self.applier.log(), codec::engine_log_id(id));
        // Nearly every entry is beyond the end, which is cheaper to see.
        log.state().last.is_some_and(|last| last.index >= id.index) && log::holds(log, id)
    }

    fn heartbeat(
        self: Arc<Self>,
        request: AppendEntriesRequest<Types>,
    ) -> BoxFuture<'static, Result<StreamAppendResult<Types>, String>> {
        Box::pin(async move {
            let (matching, raft) = (request.prev_log_id, self.asked()?);
            self.flags.hear(request.vote);
            let busy = "the replica is waiting for its disk";
            let permit = Arc::clone(&self.waiting).try_acquire_owned().map_err(|_| busy)?;
            let asked =
                raft.call(|core| async move { (core.append_entries(request).await, permit) });
            let (response, _) =
                tokio::time::timeout(super::beats::TIMEOUT, asked).await.map_err(|_| busy)?;
            Ok(response.map_err(|e| e.to_string())?.into_stream_result(matching, matching))
        })
    }

    fn vote(
        self: Arc<Self>,
        request: VoteRequest<Types>,
        pre: bool,
    ) -> BoxFuture<'static, Result<VoteResponse<Types>, String>> {
        Box::pin(async move {
            // An openraft leader grants no vote, but a candidate may need that of a leader that has lost its majority.
            if !self.flags.has_quorum()
                && self.leadership().leader == Some(self.id)
                && request.last_log_id >= self.applier.log().state().last.map(log_id)
                && let Some(switch) = self.switch.get().and_then(Weak::upgrade)
            {
                to_the_end(switch.begin_anew()).await.map_err(|e| e.to_string())?;
            }
            self.release_lease(&self.asked()?).await;
            let asked = self.asked()?.call(|core| async move {
                if pre { core.pre_vote(request).await } else { core.vote(request).await }
            });
            asked.await.map_err(|e| e.to_string())
        })
    }

    /// It goes on to its end once begun, so that nobody takes over in the middle of it.
    fn stage(self: Arc<Self>, piece: Piece) -> BoxFuture<'static, Result<StageAnswer, String>> {
        Box::pin(to_the_end(async move {
            let staging = Arc::clone(&self.staging).lock_owned().await;
            let known = self.asked()?.server_metrics().borrow_watched().vote;
            let vote = if known > piece.vote { known } else { piece.vote };
            let held = log::holds(self.applier.log(), codec::engine_log_id(&piece.last));
            if vote == piece.vote && !held {
                staging::take(staging, self.applier.log(), piece).await?;
            }
            Ok(StageAnswer { vote, held })
        }))
    }

    fn snapshot(
        self: Arc<Self>,
        vote: Vote,
        meta: SnapshotMeta,
        data: Bytes,
        staged: bool,
    ) -> BoxFuture<'static, Result<SnapshotResponse<Types>, String>> {
        Box::pin(async move {
            let next_offset = check_snapshot(&meta, &data)?;
            let staging = Arc::clone(&self.staging).lock_owned().await;
            let inherited = divergence::accept(&self.asked()?, vote).await;
            if self.rolls_back_for(meta.last_log_id.into_iter(), inherited) {
                return Err("the replica is rolling back lost entries; retry".to_owned());
            }
            let log = self.applier.log();
            let held =
                meta.last_log_id.is_some_and(|id| log::holds(log, codec::engine_log_id(&id)));
            if staged && !held && log.staged() != Some(next_offset) {
                return Err(format!(
                    "compacted data is not fully staged up to offset {next_offset}"
                ));
            }
            let snapshot = Snapshot { meta, snapshot: data };
            let raft = self.asked()?;
            let installed = raft.call(|core| async move {
                let installed = core.install_full_snapshot(vote, snapshot).await;
                drop(staging);
                installed
            });
            installed.await.map_err(|e| e.to_string())
        })
    }

    fn transfer(
        self: Arc<Self>,
        request: TransferLeaderRequest<Types>,
    ) -> BoxFuture<'static, Result<TransferLeaderResponse<Types>, String>> {
        Box::pin(async move {
            let raft = self.asked()?;
            let handed =
                raft.call(|core| async move { core.handle_transfer_leader(request).await });
            handed.await.map_err(|e| e.to_string())
        })
    }
}
