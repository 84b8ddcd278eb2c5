//! When and how a replica's Raft instance gives way to `steady.rs`, and takes over again.
//!
//! Invariant: unless `Switch::changing` is held, a quiesced replica is open for work.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use jangbu_base::platform;
use jangbu_boxed::boxed;
use jangbu_engine::{Index, Term};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{RaftState, ServerState};
use tokio::time::{Instant, sleep, timeout};

use super::{Switch, WAKE_TIMEOUT, leads};
use crate::consensus::adapters::instance::Instance;
use crate::consensus::exchange::supervision::TICK;
use crate::consensus::group::members::members;
use crate::consensus::group::replica::Seat;
use crate::consensus::shared::api::Error;
use crate::consensus::shared::codec::stored_vote;
use crate::consensus::shared::log::Log;
use crate::consensus::shared::types::{Types, Vote, log_id};
use crate::consensus::stable::steady::{POLL, Steady, Wake};

/// How long an instance stays after it was last needed, plus four syncs. It doubles whenever a replica is woken early.
const STAY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(16));
/// The longest pause between two attempts to quiesce.
const PAUSE_MAX: Duration = Duration::from_secs(4);
/// How long new work waits for the instance to finish the old, plus three syncs.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(200);

/// Keeps a replica from changing its state over and over.
#[derive(Debug, Default)]
pub(in crate::consensus::group) struct Pace {
    needed: Option<Instant>,
    quiesced: Option<Instant>,
    stay: Duration,
    /// Counts the wake-ups, each of which starts a watcher.
    wakes: u64,
}

impl Pace {
    /// Notes something that only an instance can do.
    pub(in crate::consensus::group) fn need(&mut self) {
        self.needed = Some(Instant::now());
    }
}

impl<L: Log> Switch<L> {
    /// Quiesces the replica in the background as soon as it is stable.
    pub(in crate::consensus::group) fn quiesce_when_stable(self: &Arc<Self>) {
        let quiesces = self.replica.applier.quiesces();
        let mut pace = self.replica.pace.lock();
        let is_early = pace.quiesced.is_some_and(|at| at.elapsed() < 2 * pace.stay);
        pace.stay = if is_early { (2 * pace.stay).min(STAY.1) } else { STAY.0 };
        pace.wakes += 1;
        pace.need();
        if quiesces {
            platform::spawn(watch(Arc::downgrade(self), pace.wakes));
        }
    }

    /// Stops the instance if the group is stable and all reachable followers have the entry `level`. Returns whether the replica
    /// is quiesced.
    #[boxed]
    pub(in crate::consensus::group) async fn sleep(self: Arc<Self>, level: Option<Index>) -> bool {
        let _changing = self.changing.lock().await;
        let replica = &self.replica;
        let Some(raft) = replica.running() else { return replica.is_asleep() };
        let Some(vote) = self.stable_vote(&raft, level) else { return false };
        let (needed, limit) =
            (replica.pace.lock().needed, DRAIN_TIMEOUT + 3 * replica.sync_latency());
        let (state, waker) = ((&replica.applier, &replica.flags), Arc::<Self>::downgrade(&self));
        let steady = Steady::new(replica.id, vote, state, &self.network.host, waker);
        steady.set_progress(raft.progress());
        *replica.seat.write() = Seat::Asleep(Arc::clone(&steady));
        replica.quiescing.notify_one();
        let is_unchanged = || {
            stored_vote(self.log()) == Some(vote) && replica.applier.membership() == *steady.members
        };
        let is_ready = timeout(limit, self.drain(&raft, steady.leads())).await == Ok(Some(vote))
            && self.stable_vote(&raft, level).is_some()
            && is_unchanged()
            && replica.pace.lock().needed == needed;
        if !is_ready {
            self.seat(raft);
            return false;
        }
        steady.set_progress(raft.progress());
        replica.flags.retired.watch(None);
        if !raft.shutdown().await {
            // The instance has ended by an error of its own, which waking would only hide.
            self.break_down();
            return false;
        }
        replica.pace.lock().quiesced = Some(Instant::now());
        self.network.write_gate.pass(self.log()).await;
        replica.save_cheap_checkpoint();
        if !is_unchanged() || steady.open().is_none() {
            // A failure is logged, and leaves the replica broken.
            let _ = self.resume(&steady).await;
            return false;
        }
        jangbu_log::debug!(log = %self.log().id(), "Raft group quiesced");
        true
    }

    /// The replica's vote, if nothing is going on but normal operation.
    fn stable_vote(&self, raft: &Instance<L>, level: Option<Index>) -> Option<Vote> {
        let (replica, flags) = (&self.replica, &self.replica.flags);
        let metrics = raft.server_metrics().borrow_watched().clone();
        let (vote, members) = (metrics.vote, members(&metrics.membership_config));
        let is_stable = vote.is_committed()
            && raft.metrics().borrow_watched().running_state.is_ok()
            && replica.applier.applied_term() == Some(Term(vote.leader_id().term))
            && *metrics.membership_config == replica.applier.membership()
            && members.voters.contains(&replica.id)
            && members.learners.is_empty()
            && !members.joint
            && !members.voters.iter().any(|voter| flags.retired.contains(*voter))
            && members.voters.is_sorted_by(|a, b| a.broker() < b.broker())
            && flags.has_quorum()
            && !flags.has_abdicated();
        if vote.leader_id().voted_for != replica.id.0 {
            // A sole voter can follow a leader that was removed, but is taken for the leader while it is quiesced.
            let follows = flags.heard().is_some_and(|(it, _)| it == vote);
            return (is_stable && follows && members.voters.len() > 1).then_some(vote);
        }
        let (transport, progress) = (&self.network.outbound.transport, raft.progress());
        let mut reachable = progress.iter().filter(|(id, _)| transport.is_open(id.broker()));
        let are_level = reachable.all(|(_, matched)| {
            matched.is_some_and(|id| {
                Some(Index(id.index)) >= level
                    && id.committed_leader_id().term == vote.leader_id().term
            })
        });
        let leads =
            metrics.state == ServerState::Leader && progress.len() + 1 == members.voters.len();
        (is_stable && leads && are_level).then_some(vote)
    }

    /// Waits until the instance has no caller, has handed all entries to the log, and has applied what it can. A leader must
    /// commit everything, because its proposers wait inside the instance. Returns the instance's vote.
    async fn drain(&self, raft: &Instance<L>, leads: bool) -> Option<Vote> {
        while raft.is_in_use() {
            sleep(POLL).await;
        }
        // This request is queued behind all earlier ones.
        let read = |state: &RaftState<Types>| {
            (*state.vote_ref(), state.log_ids.last().copied(), state.local_committed().copied())
        };
        let (vote, last, committed) = raft.with_raft_state(read).await.ok()?;
        let end = if leads { last } else { committed }.map(|id| Index(id.index));
        while self.replica.applier.applied_index() < end
            || self.log().state().last.map(log_id) != last
        {
            sleep(POLL).await;
        }
        Some(vote)
    }

    /// The running instance; a quiesced replica is woken.
    #[boxed]
    pub(in crate::consensus::group) async fn awake(self: Arc<Self>) -> Result<Instance<L>, Error> {
        let _changing = self.changing.lock().await;
        match self.replica.quiesced() {
            Some(steady) => self.resume(&steady).await,
            None => self.replica.running().ok_or(Error::Stopped),
        }
    }

    async fn resume(self: &Arc<Self>, steady: &Steady<L>) -> Result<Instance<L>, Error> {
        let raft = self.succeed(steady).await.map_err(|reason| {
            self.break_down();
            self.failed("failed to resume a quiesced Raft group", &reason)
        })?;
        jangbu_log::debug!(log = %self.log().id(), "Raft group resumed");
        self.seat(raft.clone());
        self.quiesce_when_stable();
        Ok(raft)
    }

    /// Starts the instance that continues where `steady` ends, in the same term.
    async fn succeed(&self, steady: &Steady<L>) -> Result<Instance<L>, String> {
        steady.close().await.map_err(|error| error.to_string())?;
        self.replica.flags.set_inherited(steady.vote, steady.progress());
        let raft = self.instance(steady.leads()).await?;
        // Its metrics are valid once it responds. An error shows in them.
        let _ = raft.with_raft_state(|_| ()).await;
        if steady.is_sole() && raft.server_metrics().borrow_watched().state != ServerState::Leader {
            let _ = raft.trigger().elect(false).await;
            leads(&raft, WAKE_TIMEOUT).await;
        }
        Ok(raft)
    }

    pub(super) fn seat(&self, raft: Instance<L>) {
        self.assert_no_writer();
        *self.replica.seat.write() = Seat::Awake(raft);
        self.network.router().dirty.mark([self.log().id().0]);
    }

    /// Stops the replica as corrupt, so that it is rebuilt.
    pub(super) fn break_down(&self) {
        self.replica.diverged.store(true, Ordering::Release);
        *self.replica.seat.write() = Seat::Stopped;
        self.replica.applier.abandon_proposals();
        self.network.router().dirty.mark([self.log().id().0]);
    }
}

impl<L: Log> Wake for Switch<L> {
    fn wake(self: Arc<Self>) -> BoxFuture<'static, ()> {
        // A failure is logged, and leaves the replica broken.
        Box::pin(async move { drop(self.awake().await) })
    }
}

/// Tries to quiesce a replica until it is. Followers count as level if they have what the log held at the previous attempt.
async fn watch<L: Log>(switch: Weak<Switch<L>>, wake: u64) {
    let (mut pause, mut previous) = (TICK, None);
    loop {
        sleep(pause).await;
        let Some(switch) = switch.upgrade() else { return };
        let Pace { needed, stay, wakes, .. } = *switch.replica.pace.lock();
        drop(switch.changing.lock().await);
        if wakes != wake || switch.replica.running().is_none() {
            return;
        }
        let level = std::mem::replace(&mut previous, switch.log().state().last.map(|id| id.index));
        if needed.is_none_or(|at| at.elapsed() >= stay + 4 * switch.replica.sync_latency()) {
            if switch.sleep(level).await {
                return;
            }
            pause = (2 * pause).min(PAUSE_MAX);
        }
    }
}
