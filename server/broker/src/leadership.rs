//! Supervises the leadership of every Raft group on this node, the metadata group included.
//!
//! ```text
//! local replica + peers' status + metadata → decide → publish a claim; stand, transfer or send a heartbeat
//! ```
//!
//! A group is decided again when one of its inputs changes or a timer is due. Raft's safety does not depend on any of this.
//!
//! *Active* groups go first: internal ones, those that were written to lately, and those whose start a client waited for. Each round
//! decides a bounded number of idle groups, and lets a few stand. A busy runtime makes the rounds longer, so they cannot fill its queues.

mod decide;
mod history;
mod line;
mod transfers;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use jangbu_boxed::boxed;
use jangbu_engine::PartitionId;
use jangbu_panics::sync::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use self::decide::{Action, Decision, NO_QUORUM, UNFIT};
use self::history::History;
use self::line::Line;
pub use self::transfers::{Preference, hand_over, prefer};
use crate::Broker;
use crate::topics::is_internal;
use jangbu_base::platform;
use jangbu_controller::{Controller, METADATA};
use jangbu_replication::consensus::{Network, Observation, Phase, Router, TICK};
use jangbu_replication::partition::Partition;
use jangbu_replication::peer::{Peers, Role};
use jangbu_replication::repair::Repairs;

/// How often all groups are decided, for the inputs that mark none: assignments, damage and elapsed time.
const SWEEP: Duration = Duration::from_secs(5);
/// The active and the idle groups that one round decides, and the pause that follows it.
const ROUND: (usize, usize, Duration) = (512, 256, Duration::from_millis(5));
/// The idle groups that begin an election in one round, for each core.
const IDLE_ELECTIONS: usize = 4;

#[derive(Debug, Default)]
struct State {
    view: view::View,
    groups: BTreeMap<u32, History>,
    /// The groups that are about to elect a leader, or at it.
    electing: BTreeSet<u32>,
    /// The active ones among them.
    urgent: BTreeSet<u32>,
    /// The idle ones whose turn to stand has come.
    waiting: Line,
    /// The groups that become active when their replica starts.
    expedited: BTreeSet<u32>,
}

impl State {
    fn is_active(&self, group: u32) -> bool {
        group == METADATA.0
            || self.expedited.contains(&group)
            || self.groups.get(&group).is_some_and(History::is_active)
    }

    /// The metadata group does not wait for the partitions, nor an active partition for the idle ones.
    fn backlog(&self, group: u32) -> Duration {
        let ahead = if self.is_active(group) { &self.urgent } else { &self.electing };
        decide::backlog(if group == METADATA.0 { 0 } else { ahead.len() })
    }

    fn end_election(&mut self, group: u32) {
        self.electing.remove(&group);
        self.urgent.remove(&group);
    }
}

/// One per node. It starts with the metadata group, before there is a broker.
#[derive(Debug)]
pub struct Supervisor {
    controller: Arc<Controller>,
    peers: Peers,
    router: Arc<Router>,
    repairs: Arc<Repairs>,
    broker: OnceLock<Weak<Broker>>,
    started: Instant,
    state: Mutex<State>,
    transfers: Semaphore,
    /// Cancelled when a stopping node begins to transfer its leaderships.
    leaving: CancellationToken,
}

impl Supervisor {
    pub fn new(controller: Arc<Controller>, peers: Peers, network: &Network) -> Self {
        Self {
            controller,
            peers,
            router: Arc::clone(network.router()),
            repairs: Arc::clone(&network.repairs),
            broker: OnceLock::new(),
            started: Instant::now(),
            state: Mutex::default(),
            transfers: Semaphore::new(transfers::PARALLEL_MAX),
            leaving: CancellationToken::new(),
        }
    }

    pub fn set_broker(&self, broker: &Arc<Broker>) {
        self.broker.get_or_init(|| Arc::downgrade(broker));
    }

    fn broker(&self) -> Option<Arc<Broker>> {
        self.broker.get()?.upgrade()
    }

    fn partition(&self, group: u32) -> Option<Arc<Partition>> {
        self.broker()?.replicas.get(PartitionId(group))
    }

    /// Runs until the node drains.
    #[boxed]
    pub async fn run(self: Arc<Self>, draining: CancellationToken) {
        draining.run_until_cancelled(self.supervise()).await;
    }

    async fn supervise(self: &Arc<Self>) {
        let (mut states, claims) = (self.peers.states(), self.peers.changed_claims());
        let (mut timers, mut swept) = (BTreeMap::<u32, Instant>::new(), Instant::now());
        let (mut ticked, mut active, mut idle) = (swept, Line::default(), Line::default());
        let idle_elections = IDLE_ELECTIONS * platform::cores();
        loop {
            states.mark_unchanged();
            self.refresh_view();
            let (now, mut groups): (_, BTreeSet<u32>) = (Instant::now(), claims.take());
            for group in &groups {
                self.state.lock().groups.entry(*group).and_modify(|history| history.tries = 0);
            }
            groups.extend(self.router.dirty.take());
            if now >= ticked + TICK {
                ticked = now;
                groups.extend(self.router.written.take());
            }
            groups.extend(timers.extract_if(.., |_, due| *due <= now).map(|(group, _)| group));
            if now >= swept + SWEEP {
                swept = now;
                groups.extend(self.state.lock().groups.keys());
            }
            let round = {
                let mut state = self.state.lock();
                for group in groups {
                    (if state.is_active(group) { &mut active } else { &mut idle }).push(group);
                }
                let standing = state.waiting.take(idle_elections);
                [(active.take(ROUND.0), false), (standing, true), (idle.take(ROUND.1), false)]
            };
            for (groups, is_admitted) in &round {
                let visit = |group: &u32| Some((*group, self.visit(*group, *is_admitted)?));
                timers.extend(groups.iter().filter_map(visit));
            }
            if round.iter().any(|(groups, _)| !groups.is_empty()) {
                sleep(ROUND.2).await;
            }
            if !active.is_empty() || !idle.is_empty() || self.is_backlogged() {
                continue;
            }
            tokio::select! {
                biased;
                _ = states.changed() => {}
                () = claims.changed.notified() => {}
                () = self.router.dirty.changed.notified() => {}
                () = sleep_until(timers.values().copied().fold(now + TICK, Instant::min)) => {}
            }
        }
    }

    /// Whether idle groups are waiting to stand.
    pub fn is_backlogged(&self) -> bool {
        !self.state.lock().waiting.is_empty()
    }

    /// Makes a group active whose replica is about to start.
    pub(crate) fn expedite(&self, group: PartitionId) {
        self.state.lock().expedited.insert(group.0);
    }

    fn is_internal(&self, group: u32) -> bool {
        let image = self.controller.image();
        image.partition(PartitionId(group)).is_some_and(|(topic, _)| is_internal(&topic.name))
    }

    fn refresh_view(&self) {
        let mut state = self.state.lock();
        let view = self.view(&state.view, Instant::now());
        if view != state.view {
            state.view = view;
            state.groups.values_mut().for_each(|history| history.tries = 0);
            self.router.dirty.mark(state.groups.keys().copied());
        }
    }

    /// Decides and publishes the claim. Also returns from when the action applies. `None` if the group does not run.
    fn evaluate(&self, state: &mut State, group: u32) -> Option<(Decision, Instant, Observation)> {
        let replica = self.router.control(group);
        let Some((replica, raft)) = replica.as_ref().and_then(|it| Some((it, it.observe()?)))
        else {
            state.end_election(group);
            let audience = state.groups.remove(&group)?.audience;
            audience.into_iter().for_each(|node| self.peers.publish(node, group, None));
            replica?.restrict(true, false);
            return None;
        };
        let (mut situation, audience) = self.situation(&state.view, group, raft);
        situation.backlog = state.backlog(group);
        let history =
            state.groups.entry(group).or_insert_with(|| History::new(self.is_internal(group)));
        if state.expedited.remove(&group) {
            history.activate(Instant::now());
        }
        let before = history.summary();
        let (mut decision, from) = history.decide(&mut situation, Instant::now());
        // A replica that waits for its start has no claim, and starts sooner once it gets a request.
        decision.heartbeat |= history.is_active()
            && decision.claim.handicap & NO_QUORUM != 0
            && situation.reachable.iter().any(|it| it.node != situation.node && it.claim.is_none());
        if history.summary() != before {
            jangbu_log::debug!(group, phase = ?history.phase, ?decision, "leadership decision");
        }
        let (is_active, is_syncing) = (history.is_active(), history.phase == Phase::Syncing);
        replica.restrict(decision.claim.handicap & NO_QUORUM == 0, decision.abdicate);
        for node in history.audience.iter().filter(|node| !audience.contains(node)) {
            self.peers.publish(*node, group, None);
        }
        audience.iter().for_each(|node| self.peers.publish(*node, group, Some(decision.claim)));
        history.audience = audience;
        if decision.turn.is_some() {
            state.electing.insert(group);
            state.urgent.extend(is_active.then_some(group));
        } else if !is_syncing {
            state.end_election(group);
        }
        Some((decision, from, situation.raft))
    }

    fn decision(&self, group: u32) -> Option<Decision> {
        self.evaluate(&mut self.state.lock(), group).map(|(decision, ..)| decision)
    }

    /// Decides and acts. Returns when to do so again, unless the group is at rest or waits in line. An idle group begins an
    /// election only if it `is_admitted`.
    fn visit(self: &Arc<Self>, group: u32, is_admitted: bool) -> Option<Instant> {
        let state = &mut *self.state.lock();
        let (decision, from, raft) = self.evaluate(state, group)?;
        let latency = raft.latency + state.backlog(group);
        let is_admitted = is_admitted || state.is_active(group);
        let (history, replica) = (state.groups.get_mut(&group)?, self.router.control(group)?);
        let (now, is_metadata) = (Instant::now(), group == METADATA.0 && raft.members.len() > 1);
        let mut due = now + TICK;
        if let Some(turn) = decision.turn {
            if !is_admitted && !history.has_tried() && now >= from + turn {
                state.waiting.push(group);
                return None;
            }
            due = due.min(history.retry(from + turn, latency, || {
                self.broker().filter(|_| !is_metadata).inspect(|it| it.metrics.elections.add(1));
                replica.stand();
            }));
        } else if decision.heartbeat || (is_metadata && decision.claim.role == Role::Leads) {
            // DescribeQuorum reports the controller's heartbeats.
            if is_metadata {
                history.tries = 0;
            }
            due = history.retry(now, TICK, || replica.send_heartbeat());
        }
        if matches!(decision.action, Action::Transfer(_)) && now >= from {
            self.queue_transfer(group, history, decision.claim.handicap != 0);
        }
        let is_at_rest =
            decision.action == Action::Stay && !decision.heartbeat && raft.applied >= raft.last;
        (is_metadata || !is_at_rest).then_some(due)
    }

    /// Whether the replica on another node says that it should not serve clients.
    pub fn is_unfit(&self, node: i32, group: PartitionId) -> bool {
        self.peers.claim(node, group.0).is_some_and(|claim| claim.handicap & UNFIT != 0)
    }

    /// Whether the local replica considers a pre-vote. A candidate may be alone in missing the leader.
    pub fn admits_pre_vote(&self, group: u32, candidate: i32) -> bool {
        let mut state = self.state.lock();
        let Some((decision, from, raft)) = self.evaluate(&mut state, group) else { return true };
        let is_vacant = matches!(decision.action, Action::Replace(_)) && Instant::now() >= from;
        (is_vacant || raft.phase == Phase::Following(candidate))
            && state.view.nodes.contains_key(&candidate)
    }
}
