//! What runs a replica, and what it does for the other replicas of its group.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use jangbu_base::platform;
use jangbu_engine::{LogId as EngineLogId, Term};
use jangbu_panics::sync::{Mutex, RwLock};
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::base::{BoxFuture, BoxStream};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::storage::Snapshot;
use tokio::sync::{Notify, Semaphore, oneshot};
use tokio::time::Instant;

use super::divergence;
use super::switch::{Pace, Switch};
use crate::consensus::adapters::instance::Instance;
use crate::consensus::adapters::state_machine::{Applier, check_snapshot};
use crate::consensus::exchange::beats;
use crate::consensus::exchange::disks::Disks;
use crate::consensus::exchange::remote::{AppendResponses, Ballot, Remote};
use crate::consensus::exchange::responder::{Append, Destination, Responder};
use crate::consensus::exchange::staging::{self, Piece, StageResponse, Staging};
use crate::consensus::recovery::conflicts::Conflicts;
use crate::consensus::recovery::floors::Floors;
use crate::consensus::shared::api::{Error, Leadership, ReplicaId};
use crate::consensus::shared::codec::{self, stored_vote};
use crate::consensus::shared::flags::Flags;
use crate::consensus::shared::log::{self, Log};
use crate::consensus::shared::to_the_end::to_the_end;
use crate::consensus::shared::types::{LogId, SnapshotMeta, Types, Vote, log_id, voters};
use crate::consensus::stable::steady::Steady;

/// See [`Replica::waiting`].
pub(super) const WAITING_MAX: usize = 64;
const CONFLICT: &str = "the replica has entries that the leader lacks, and is removing them; retry";

/// What runs the replica.
#[derive(Debug)]
pub(super) enum Seat<L: Log> {
    Awake(Instance<L>),
    Asleep(Arc<Steady<L>>),
    Stopped,
}

/// What takes work for a replica.
pub(super) enum Runner<L: Log> {
    Instance(Instance<L>),
    Steady(Arc<Steady<L>>),
}

/// One replica of one group, as its owner and the other replicas share it.
#[derive(Debug)]
pub(super) struct Replica<L: Log> {
    pub(super) id: ReplicaId,
    pub(super) applier: Applier<L>,
    pub(super) seat: RwLock<Seat<L>>,
    pub(super) pace: Mutex<Pace>,
    /// Ends the pipeline of appends, which keeps the instance in use.
    pub(super) quiescing: Notify,
    /// What it is sent before a snapshot.
    pub(super) staging: Staging,
    pub(super) flags: Arc<Flags>,
    /// The vote with which it started.
    pub(super) first_vote: Option<Vote>,
    /// The end of the log with which it started or met an older copy, until that was compared with a leader's.
    pub(super) uncompared: jangbu_panics::sync::Mutex<Option<EngineLogId>>,
    /// How many older copies its node had met when it last heard a leader.
    pub(super) older_copies: std::sync::atomic::AtomicU32,
    pub(super) floors: Arc<Floors>,
    pub(super) conflicts: Arc<Conflicts>,
    /// Bounds the heartbeats and triggers that wait for a Raft instance whose disk hangs.
    pub(super) waiting: Arc<Semaphore>,
    pub(super) disks: Arc<Disks>,
    /// Restarts its Raft instance for a rollback.
    pub(super) switch: OnceLock<Weak<Switch<L>>>,
    /// It has stopped because its log differs from the leader's and could not be rolled back, or because it failed to restart.
    pub(super) diverged: AtomicBool,
}

impl<L: Log> Replica<L> {
    /// The running instance, if the group is awake.
    pub(super) fn running(&self) -> Option<Instance<L>> {
        match &*self.seat.read() {
            Seat::Awake(raft) => Some(raft.clone()),
            Seat::Asleep(_) | Seat::Stopped => None,
        }
    }

    pub(super) fn quiesced(&self) -> Option<Arc<Steady<L>>> {
        match &*self.seat.read() {
            Seat::Asleep(steady) => Some(Arc::clone(steady)),
            Seat::Awake(_) | Seat::Stopped => None,
        }
    }

    fn switch(&self) -> Result<Arc<Switch<L>>, Error> {
        self.switch.get().and_then(Weak::upgrade).ok_or(Error::Stopped)
    }

    /// Waits for the end of a transition, but starts none.
    pub(super) async fn runner(&self) -> Result<Runner<L>, Error> {
        loop {
            match &*self.seat.read() {
                Seat::Awake(raft) => return Ok(Runner::Instance(raft.clone())),
                Seat::Asleep(steady) if steady.is_open() => {
                    return Ok(Runner::Steady(Arc::clone(steady)));
                }
                Seat::Asleep(_) => {}
                Seat::Stopped => return Err(Error::Stopped),
            }
            drop(Box::pin(self.switch()?.changing.lock()).await);
        }
    }

    /// The running instance, which then stays for a while. A quiesced replica is woken.
    pub(super) async fn awake(&self) -> Result<Instance<L>, Error> {
        self.pace.lock().need();
        match self.running() {
            Some(raft) => Ok(raft),
            None => to_the_end(self.switch()?.awake()).await,
        }
    }

    /// See [`crate::consensus::Group::sync_latency`].
    pub(super) fn sync_latency(&self) -> Duration {
        let voters = match &*self.seat.read() {
            Seat::Awake(raft) => voters(&raft.server_metrics().borrow_watched().membership_config),
            Seat::Asleep(steady) => voters(&steady.members),
            Seat::Stopped => return Duration::ZERO,
        };
        self.disks.of_majority(self.id, &voters)
    }

    /// Whether its log reaches its floor, so that it may stand.
    pub(super) fn may_lead(&self) -> bool {
        let log = self.applier.log();
        self.floors.permit(log.id(), log.state().last)
    }

    /// Whether the group sleeps.
    pub(super) fn is_asleep(&self) -> bool {
        matches!(&*self.seat.read(), Seat::Asleep(_))
    }

    /// See [`crate::consensus::Group::leadership`].
    pub(super) fn leadership(&self) -> Leadership {
        let (vote, leader, leads, is_ready) = match &*self.seat.read() {
            Seat::Awake(raft) => {
                let metrics = raft.server_metrics();
                let metrics = metrics.borrow_watched();
                (metrics.vote, metrics.current_leader, metrics.state == ServerState::Leader, false)
            }
            Seat::Asleep(steady) => {
                (steady.vote, Some(steady.vote.leader_id().voted_for), steady.leads(), true)
            }
            Seat::Stopped => return Leadership::default(),
        };
        let term = vote.leader_id().term;
        let abdicated = self.flags.has_abdicated();
        // With a hung disk, openraft cannot take in a new term.
        if abdicated
            && let Some((newer, _)) = self.flags.heard()
            && newer.leader_id().term > term
        {
            let (term, leader) = (newer.leader_id().term, ReplicaId(newer.leader_id().voted_for));
            return Leadership { term: Term(term), leader: Some(leader), local: false };
        }
        let leads = leads && !abdicated;
        Leadership {
            term: Term(term),
            // What it led before it was stopped it does not lead now.
            leader: leader.map(ReplicaId).filter(|leader| leads || *leader != self.id),
            local: leads && (is_ready || self.applier.applied_term() == Some(Term(term))),
        }
    }

    /// Stores a checkpoint that only shortens the next start, if it is worth its size.
    pub(super) fn save_cheap_checkpoint(&self) {
        if self.applier.checkpoint_is_cheap() {
            self.save_checkpoint();
        }
    }

    /// Stores a checkpoint if anything was applied since the last.
    pub(super) fn save_checkpoint(&self) {
        if let Err(error) = self.applier.save_checkpoint() {
            jangbu_log::debug!(%error, "failed to save a checkpoint; the next startup will replay more entries");
        }
    }

    /// The instance, for a request of another replica. None has anything to ask of a quiesced sole voter.
    async fn asked(&self) -> Result<Instance<L>, String> {
        let stopped = || format!("replica {:#x} is not running", self.id.0);
        if self.quiesced().is_some_and(|steady| steady.is_sole()) {
            return Err(stopped());
        }
        self.awake().await.map_err(|_| stopped())
    }

    /// Hands an append to the quiesced replica, or returns it with the instance that must take it.
    async fn offer(&self, mut append: Append) -> Option<(Append, Instance<L>)> {
        match self.runner().await {
            Ok(Runner::Instance(raft)) => return Some((append, raft)),
            Ok(Runner::Steady(steady)) => append = steady.follow(append).await?,
            Err(_) => {}
        }
        match self.asked().await {
            Ok(raft) => Some((append, raft)),
            Err(reason) => {
                append.responder.send(Err(reason));
                None
            }
        }
    }
}

impl<L: Log> Remote for Replica<L> {
    fn try_append(
        &self,
        request: &AppendEntriesRequest<Types>,
        responder: Responder,
    ) -> Option<Responder> {
        match self.quiesced() {
            Some(steady) => steady.try_follow(request, responder),
            None => Some(responder),
        }
    }

    fn appends(
        self: Arc<Self>,
        first: Append,
        requests: BoxStream<'static, AppendEntriesRequest<Types>>,
    ) -> BoxFuture<'static, Option<(Append, AppendResponses)>> {
        Box::pin(async move {
            let (first, raft) = self.offer(first).await?;
            Some((
                first,
                raft.stream_append(divergence::guard(self, raft.clone(), requests)).boxed(),
            ))
        })
    }

    fn quiescing(&self) -> &Notify {
        &self.quiescing
    }

    fn latency(&self) -> Duration {
        self.sync_latency()
    }

    fn is_tied(&self, leader: Vote) -> bool {
        let is_tie = |own: Vote| own.is_committed() && own.partial_cmp(&leader).is_none();
        let is_tied = self.flags.heard().is_none_or(|(known, _)| known != leader)
            && stored_vote(self.applier.log()).is_some_and(is_tie);
        if is_tied
            && let Some(switch) = self.switch.get().and_then(std::sync::Weak::upgrade)
            && let Ok(permit) = Arc::clone(&self.waiting).try_acquire_owned()
        {
            let term = Term(leader.leader_id().term.saturating_add(1));
            platform::spawn(async move { (switch.raise_term(term).await, permit) });
        }
        is_tied
    }

    fn arrived(&self, leader: Vote, strict: bool, probed: Option<(LogId, u32)>, now: Instant) {
        if self.hear(leader, now) {
            self.flags.follow_leader(self.applier.log(), strict);
        }
        if probed.is_some() {
            *self.flags.probed.lock() = probed;
        }
    }

    fn topic(&self) -> u32 {
        self.flags.topic()
    }

    fn holds(&self, id: &LogId) -> bool {
        let (log, id) = (self.applier.log(), codec::engine_log_id(id));
        // Nearly every entry is beyond the end, which is cheaper to see.
        log.state().last.is_some_and(|last| last.index >= id.index) && log::holds(log, id)
    }

    fn heartbeat(
        self: Arc<Self>,
        request: AppendEntriesRequest<Types>,
    ) -> BoxFuture<'static, Result<AppendResult<Types>, String>> {
        Box::pin(async move {
            self.hear(request.vote, Instant::now());
            let (matching, busy) = (request.prev_log_id, "the replica is waiting for its disk");
            let (caller, outcome) = oneshot::channel();
            let responder = Responder::new(Destination::Caller(caller), None);
            let taken = async {
                if let Some(responder) = self.try_append(&request, responder) {
                    let append = Append { request, responder };
                    let permit = Arc::clone(&self.waiting).try_acquire_owned().map_err(|_| busy)?;
                    if let Some((Append { request, .. }, raft)) = self.offer(append).await {
                        if let Some(previous) = matching.filter(|id| !self.holds(id))
                            && divergence::is_contradicted(&raft, request.vote, previous).await
                        {
                            return Err(CONFLICT.to_owned());
                        }
                        let request = divergence::with_checked_commit(self.applier.log(), request);
                        // The permit is held for as long as the instance holds the request.
                        let asked = async move { (raft.append_entries(request).await, permit) };
                        return to_the_end(asked).await.0.map_err(|e| e.to_string());
                    }
                }
                outcome.await.map_err(|_| busy)?
            };
            tokio::time::timeout(beats::TIMEOUT, taken).await.map_err(|_| busy)?
        })
    }

    fn vote(
        self: Arc<Self>,
        mut request: VoteRequest<Types>,
        ballot: Ballot,
    ) -> BoxFuture<'static, Result<VoteResponse<Types>, String>> {
        Box::pin(async move {
            let last = request.last_log_id.as_ref().map(codec::engine_log_id);
            if !self.floors.permit(self.applier.log().id(), last) {
                return Err("the candidate lacks entries that this replica has lost".to_owned());
            }
            self.asked().await?;
            // An openraft leader grants no vote, but a candidate may need that of a leader that has lost its majority.
            if !self.flags.has_quorum()
                && self.leadership().leader == Some(self.id)
                && request.last_log_id >= self.applier.log().state().last.map(log_id)
                && let Some(switch) = self.switch.get().and_then(Weak::upgrade)
            {
                to_the_end(switch.begin_anew()).await.map_err(|e| e.to_string())?;
            }
            self.release_lease(&self.asked().await?).await;
            let raft = self.asked().await?;
            if ballot == Ballot::Transfer {
                // The request does not name the leader that has authorized it, which openraft compares with the one it knows.
                request.leadership_transfer_from = stored_vote(self.applier.log());
            }
            let response = match ballot {
                Ballot::PreVote => raft.pre_vote(request).await,
                Ballot::Vote | Ballot::Transfer => raft.vote(request).await,
            };
            response.map_err(|e| e.to_string())
        })
    }

    /// It goes on to its end once begun, so that nobody takes over in the middle of it.
    fn stage(self: Arc<Self>, piece: Piece) -> BoxFuture<'static, Result<StageResponse, String>> {
        Box::pin(to_the_end(async move {
            let staging = Arc::clone(&self.staging).lock_owned().await;
            let known = self.asked().await?.server_metrics().borrow_watched().vote;
            let vote = if known > piece.vote { known } else { piece.vote };
            let held = log::holds(self.applier.log(), codec::engine_log_id(&piece.last));
            if vote == piece.vote && !held {
                if self.distrusts(vote, None) {
                    return Err(CONFLICT.to_owned());
                }
                staging::take(staging, self.applier.log(), piece).await?;
            }
            Ok(StageResponse { vote, held })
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
            let inherited = divergence::accept(&self.asked().await?, vote).await;
            if self.rolls_back_for(meta.last_log_id.into_iter(), inherited) {
                return Err(CONFLICT.to_owned());
            }
            let log = self.applier.log();
            let held =
                meta.last_log_id.is_some_and(|id| log::holds(log, codec::engine_log_id(&id)));
            if inherited.is_some() && !held && self.distrusts(vote, Some(&data)) {
                return Err(CONFLICT.to_owned());
            }
            if staged && !held && log.staged() != Some(next_offset) {
                return Err(format!(
                    "compacted data is not fully staged up to offset {next_offset}"
                ));
            }
            let raft = self.asked().await?;
            divergence::prepare_for_snapshot(&raft, log, meta.last_log_id, inherited).await;
            let snapshot = Snapshot { meta, snapshot: data };
            let installed = to_the_end(async move {
                let installed = raft.install_full_snapshot(vote, snapshot).await;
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
            let raft = self.asked().await?;
            raft.handle_transfer_leader(request).await.map_err(|e| e.to_string())
        })
    }
}
