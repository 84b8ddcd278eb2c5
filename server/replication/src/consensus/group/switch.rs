//! Which Raft instance runs a group: started, put to sleep, woken, begun anew, stopped.
//!
//! Invariants:
//! - At most one instance runs on a log at a time.
//! - What is begun here is done to the end, even when whoever asked for it is gone: else an instance could be left
//!   behind that nobody knows, and another one be started on its log.

mod quiesce;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use jangbu_boxed::boxed;
use jangbu_engine::{Index, LogId, Term};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::VoteRequest;
use openraft::{Raft, ServerState};

pub(super) use self::quiesce::Pace;
use super::control;
use super::network::Network;
use super::replica::{Replica, Seat};
use crate::consensus::adapters::config;
use crate::consensus::adapters::instance::Instance;
use crate::consensus::adapters::log_store::LogStore;
use crate::consensus::adapters::network::Ways;
use crate::consensus::adapters::patience::Patience;
use crate::consensus::adapters::state_machine::Applier;
use crate::consensus::adapters::transfer::CompactedSource;
use crate::consensus::recovery::faults;
use crate::consensus::shared::api::{Error, ReplicaId};
use crate::consensus::shared::codec::{self, stored_vote};
use crate::consensus::shared::flags::Flags;
use crate::consensus::shared::log::{Log, durably, to_io};
use crate::consensus::shared::turns::Turns;
use crate::consensus::shared::types::{Vote, log_id};
use jangbu_base::platform::spawn_blocking;

/// How long a group may take to lead again when it wakes; it waits for no disk.
pub(super) const WAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a start is repeated because the fault that it met is already gone.
const START_TRIES_MAX: u32 = 8;

/// Starts and stops the instances of one replica.
#[derive(Debug)]
pub(super) struct Switch<L: Log> {
    pub(super) replica: Arc<Replica<L>>,
    /// Held while the group falls asleep, wakes, begins anew or stops.
    pub(super) changing: tokio::sync::Mutex<()>,
    pub(super) network: Network,
    pub(super) turns: Arc<Turns>,
    /// Set when the replica is to stop for good.
    pub(super) is_closing: AtomicBool,
}

impl<L: Log> Switch<L> {
    fn log(&self) -> &L {
        self.replica.applier.log()
    }

    fn failed(&self, what: &'static str, reason: &str) -> Error {
        jangbu_log::error!(log = %self.log().id(), reason, what);
        Error::Stopped
    }

    /// Asserts that another instance may take over the log.
    fn assert_no_writer(&self) {
        assert!(self.changing.try_lock().is_err(), "the writer changes only under `changing`");
        assert!(
            self.replica.running().is_none_or(|raft| raft.is_stopping()),
            "at most one instance runs on a log"
        );
        assert!(
            self.replica.quiesced().is_none_or(|steady| !steady.is_open()),
            "no instance runs beside an open quiesced replica"
        );
    }

    /// Starts an instance. With `same_leader`, it continues the term that this replica leads, if that is still safe.
    async fn instance(&self, mut same_leader: bool) -> Result<Instance<L>, String> {
        self.assert_no_writer();
        let Replica { id, applier, flags, .. } = &*self.replica;
        let repairs = &self.network.repairs;
        let waits = || repairs.is_held(self.log().id()) && !self.is_closing.load(Ordering::Acquire);
        let last = self.log().state().last;
        let raft = loop {
            match instance(*id, applier, (&self.turns, flags), &self.network).await {
                Err(_) if waits() => {
                    same_leader = false;
                    self.network.router().dirty.mark([self.log().id().0]);
                    repairs.progress().await;
                }
                started => break started?,
            }
        };
        // A leader must not write other entries in place of those that it has discarded.
        if same_leader && self.log().state().last == last {
            resume_term(&raft, self.log()).await;
        }
        Ok(raft)
    }

    /// Stops the instance and starts another one, which leads only once it was elected anew.
    #[boxed]
    pub(super) async fn begin_anew(self: Arc<Self>) -> Result<(), Error> {
        let _changing = self.changing.lock().await;
        let Some(before) = self.replica.running() else { return Ok(()) };
        // Whatever waits for the old one is told that it has stopped.
        before.shutdown().await;
        self.restart().await
    }

    /// Restarts the replica without the faulty entries that can never be committed, if it has any.
    pub(super) async fn discard_uncommitted(self: Arc<Self>) {
        if self.replica.quiesced().is_some_and(|steady| steady.is_open())
            && faults::discardable(&self.replica.applier, &self.network.repairs).is_some()
        {
            // Every start discards them.
            return drop(self.awake().await);
        }
        let Ok(_changing) = self.changing.try_lock() else { return };
        if faults::discardable(&self.replica.applier, &self.network.repairs).is_some()
            && let Some(before) = self.replica.running()
        {
            before.shutdown().await;
            // A failure is logged, and leaves the replica broken.
            let _ = self.restart().await;
        }
    }

    /// Starts another instance after the last one was shut down.
    async fn restart(&self) -> Result<(), Error> {
        let failed = |reason: &str| self.failed("failed to restart a Raft group", reason);
        self.replica.applier.abandon_proposals();
        // The new one takes all of the log for durable.
        if let Some(vote) = self.log().vote() {
            let synced = durably(|done| self.log().save_vote(vote, done)).await;
            synced.map_err(|error| failed(&error.to_string()))?;
        }
        let raft = self.instance(false).await.map_err(|reason| {
            self.break_down();
            failed(&reason)
        })?;
        self.seat(raft);
        Ok(())
    }

    /// Restarts the replica with the entries from `first` on no longer committed or applied. If that is not possible, the
    /// replica stops and counts as corrupt, so that it is rebuilt.
    pub(super) async fn roll_back(self: Arc<Self>, first: Index) {
        // The leader resends its request, which asks for this again if it is still needed.
        let Ok(_changing) = self.changing.try_lock() else { return };
        let Some(before) = self.replica.running() else { return };
        before.shutdown().await;
        let (applier, log) = (self.replica.applier.clone(), self.log().id());
        let rolled = spawn_blocking(move || applier.roll_back(first)).await;
        match rolled.map_err(std::io::Error::other).flatten() {
            Ok(offset) => {
                jangbu_log::warn!(
                    partition = %log, %offset,
                    "the leader lacks committed records, which a power cut can cause with relaxed \
                     durability; truncating this replica to match"
                );
                if self.restart().await.is_ok() {
                    return;
                }
            }
            Err(error) => jangbu_log::error!(
                %error, partition = %log,
                "this replica differs from its leader and cannot be truncated; it must be rebuilt"
            ),
        }
        self.break_down();
    }

    /// Moves the replica on to `term` without a candidate, unless it is there already.
    pub(super) async fn raise_term(self: Arc<Self>, term: Term) {
        drop(self.replica.awake().await);
        let (_changing, log) = (self.changing.lock().await, self.replica.applier.log());
        let is_behind = || stored_vote(log).is_some_and(|vote| vote.leader_id().term < term.0);
        let Some(before) = self.replica.running().filter(|_| is_behind()) else { return };
        before.shutdown().await;
        if is_behind() {
            let vote = codec::encode_vote(&Vote::new(term.0, self.replica.id.0));
            // A failed write ends the process.
            let _ = durably(|done| log.save_vote(vote, done)).await;
        }
        // A failure is logged, and leaves the replica broken.
        let _ = self.restart().await;
    }

    /// See [`crate::consensus::Group::cut`].
    pub(super) async fn cut(
        self: Arc<Self>,
        first: Index,
        last: Option<LogId>,
    ) -> Result<bool, String> {
        let _changing = self.changing.lock().await;
        let Some(before) = self.replica.running() else { return Ok(false) };
        before.shutdown().await;
        let applier = self.replica.applier.clone();
        let cutting = spawn_blocking(move || {
            if applier.log().state().last != last {
                return Ok(false);
            }
            let committed = codec::committed(applier.log()).map(|id| id.index);
            if applier.applied_index().max(committed) >= Some(first) {
                applier.roll_back(first)?;
            }
            // Raft would keep entries whose ids the leader has too.
            applier.log().truncate_after(first.0.checked_sub(1).map(Index)).map_err(to_io)?;
            Ok(true)
        });
        let cut = cutting.await.map_err(std::io::Error::other).flatten();
        if matches!(cut, Ok(true)) {
            *self.replica.uncompared.lock() = None;
        }
        // A failure is logged, and leaves the replica broken.
        let _ = self.restart().await;
        cut.map_err(|error| error.to_string())
    }

    /// Stops the replica after storing a checkpoint, so that a restart has nothing to apply again.
    #[boxed]
    pub(super) async fn shutdown(self: Arc<Self>) {
        self.is_closing.store(true, Ordering::Release);
        let _changing = self.changing.lock().await;
        self.network.router().remove(self.log().id().0, &self.replica);
        let (running, steady) = (self.replica.running(), self.replica.quiesced());
        *self.replica.seat.write() = Seat::Stopped;
        if let Some(steady) = steady
            && let Err(error) = steady.close().await
        {
            jangbu_log::debug!(%error, "failed to apply the last writes; they will be applied at the next startup");
        }
        if let Some(raft) = running
            && !raft.shutdown().await
        {
            jangbu_log::debug!(replica = self.replica.id.0, "Raft task had already stopped");
        }
        self.replica.applier.abandon_proposals();
        self.replica.save_checkpoint();
    }
}

/// A Raft instance on the applier's log and state. If it needs a faulty entry, this fails and the replica is held.
#[boxed]
pub(super) async fn instance<L: Log>(
    replica: ReplicaId,
    applier: &Applier<L>,
    (turns, flags): (&Arc<Turns>, &Arc<Flags>),
    network: &Network,
) -> Result<Instance<L>, String> {
    let (log, repairs) = (applier.log(), &network.repairs);
    if faults::stays_held(applier, repairs) {
        return Err("it waits for the repair of corrupt entries".to_owned());
    }
    if let Err(error) = faults::discard(applier, repairs).await {
        jangbu_log::debug!(%error, log = %log.id(), "failed to truncate corrupt entries; will retry");
    }
    let config = Arc::new(config::config(log.id()).validate().map_err(|e| e.to_string())?);
    let mut tries = 0;
    let started = loop {
        let source = CompactedSource::new(log.clone(), applier.transfers().clone());
        let ways = Ways {
            outbound: Arc::clone(&network.outbound),
            group: log.id().0,
            replica,
            source: Arc::new(source),
            flags: Arc::clone(flags),
        };
        let (applied, lost) = (applier.applied_index(), repairs.lost(log.id()));
        let patience =
            Arc::new(Patience { repairs: Arc::clone(repairs), applied, ..Patience::default() });
        let store = LogStore::new(log.clone(), Arc::clone(turns), Arc::clone(&network.write_gate));
        let store = store.with_patience(Arc::clone(&patience));
        let machine = applier.for_instance();
        let tenure = machine.tenure();
        let raft = Raft::new(replica.0, Arc::clone(&config), ways, store, machine);
        match raft.await.map_err(|error| error.to_string()) {
            Err(error)
                if patience.met_damage.load(Ordering::Acquire) && tries < START_TRIES_MAX =>
            {
                if faults::hold(replica, lost, applier, repairs) {
                    return Err(error);
                }
                tries += 1;
            }
            started => break started.map(|raft| Instance::new(raft, patience, tenure)),
        }
    };
    repairs.release(log.id());
    started.inspect(|raft| {
        flags.retired.watch(Some(raft.server_metrics()));
        control::watch(log.id().0, raft, network.router());
    })
}

/// Makes a new instance the leader of the stored vote, if that is this replica's and committed. It appends a blank entry.
///
/// openraft starts a former leader as a follower, because a crash may have taken entries that others have, and their ids must not
/// be reused. It leads again once it is shown its own committed vote. The caller guarantees that the log has every entry of that term.
async fn resume_term<L: Log>(raft: &Instance<L>, log: &L) {
    let is_own = |vote: &Vote| vote.is_committed() && vote.leader_id().voted_for == raft.id();
    let Some(vote) = stored_vote(log).filter(is_own) else { return };
    let last = log.state().last.map(log_id);
    let response = raft.vote(VoteRequest::new(vote, last)).await;
    if response.is_ok_and(|response| response.vote_granted) {
        // The metrics follow the response. They may never show a leader, since a follower can depose it at once.
        let (wait, end) = (raft.wait(Some(WAKE_TIMEOUT)), last.map(|id| id.index));
        drop(wait.metrics(|metrics| metrics.last_log_index > end, "the blank entry").await);
    }
}

/// Waits until `raft` leads.
async fn leads<L: Log>(raft: &Instance<L>, timeout: Duration) -> bool {
    let mut metrics = raft.server_metrics();
    let waiting = async {
        while metrics.borrow_watched().state != ServerState::Leader {
            if metrics.changed().await.is_err() {
                return false;
            }
        }
        true
    };
    tokio::time::timeout(timeout, waiting).await.unwrap_or(false)
}
