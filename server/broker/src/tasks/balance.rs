//! The controller balances the cluster by itself, if `jangbu.auto.balance.enable` is set.
//!
//! ```text
//! healthy and unchanged for a while → survey the sizes → plan → start a few reassignments at a time, as the disks allow → wait again
//! ```
//! Invariants:
//! - No reassignment starts while the cluster is unhealthy or upgrading, or beside one that someone else has started.
//! - A reassignment onto a full disk holds nothing up: its own is cancelled, and that of someone else is ignored.
//! - A partition that has moved rests for a day (`balance/rests.rs`), and a plan must be significant, so nothing oscillates.
//!
//! The task also surveys the sizes for re-replication, while a broker is dead.

mod rests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use jangbu_boxed::boxed;
use jangbu_controller::{Data, TopicPartition};
use jangbu_engine::PartitionId;
use jangbu_planner::{Placement, Premise, Schedule, Space};
use tokio::time::Instant;

use self::rests::Rests;
use crate::Broker;
use crate::balance::{Step, planning_pause};
use jangbu_base::protocol::version;
use jangbu_replication::mutation::{self, Mutation};

const TICK: Duration = Duration::from_millis(500);
/// How long the cluster must be healthy before a plan is made, and how long one waits after the last. It outlasts the restart
/// of a broker, and lets a broker reclaim the space of the replicas that it has given away.
const QUIET: Duration = Duration::from_secs(15);
/// Replicas that one broker receives at a time. `leader.replication.throttled.rate` bounds their bytes.
const RECEIVING_MAX: usize = 4;
/// Reassignments in progress in all, including those that only change the preferred leader.
const MOVING_MAX: usize = 64;

/// Runs until the node drains.
#[boxed]
pub async fn run(broker: Arc<Broker>) {
    let balancing = async {
        let (mut balancer, mut survey_at) = (None, Instant::now());
        loop {
            tokio::time::sleep(TICK).await;
            let leads = broker.controller.leads();
            let has_dead = broker.controller.image().brokers.values().any(|it| it.dead);
            if !leads || !has_dead || broker.config.heal_after_ms == 0 {
                *broker.balance.sizes.lock() = Arc::default();
                survey_at = Instant::now();
            } else if survey_at <= Instant::now() {
                let sizes = Arc::new(broker.survey_sizes().await.sizes);
                *broker.balance.sizes.lock() = sizes;
                survey_at = Instant::now() + QUIET;
            }
            if leads && broker.balances_itself() {
                balancer.get_or_insert_with(Balancer::new).tick(&broker).await;
            } else {
                balancer = None;
            }
        }
    };
    broker.draining.run_until_cancelled(balancing).await;
}

struct Balancer {
    /// Each broker with its rack, and whether it takes no new replicas.
    brokers: Vec<(i32, String, bool)>,
    plan_at: Instant,
    /// The last plan's steps, and those of them that have not started.
    steps: Vec<Step>,
    schedule: Schedule,
    /// Its own reassignments in progress.
    moving: BTreeMap<PartitionId, Step>,
    rests: Rests,
    /// What it last said that it waits for.
    obstacle: Option<String>,
}

impl Balancer {
    fn new() -> Self {
        Self {
            brokers: Vec::new(),
            plan_at: Instant::now(),
            steps: Vec::new(),
            schedule: Schedule::default(),
            moving: BTreeMap::new(),
            rests: Rests::default(),
            obstacle: None,
        }
    }

    async fn tick(&mut self, broker: &Broker) {
        let unfit = unfit_broker(broker);
        let full = full_brokers(broker);
        let obstacle = {
            let image = broker.controller.image();
            self.observe(&image);
            unfit.or_else(|| obstacle(&image, &self.moving, &full))
        };
        let is_hasty = mutation::is_on(Mutation::HastyBalancer);
        if let Some(obstacle) = obstacle.filter(|_| !is_hasty) {
            self.wait_for(obstacle);
        } else if !self.schedule.is_empty() || !self.moving.is_empty() {
            self.cancel_blocked(broker, &full).await;
            self.measure(broker);
            self.start_some(broker, &full).await;
            self.plan_at = Instant::now() + QUIET;
        } else if self.plan_at <= Instant::now() {
            self.plan(broker).await;
        }
    }

    fn observe(&mut self, image: &Data) {
        self.moving
            .retain(|group, step| image.placement(*group).is_some_and(|it| it.target == step.to));
        let brokers =
            image.brokers.values().map(|it| (it.id, it.rack.clone(), image.is_closed(it)));
        let brokers: Vec<_> = brokers.collect();
        if brokers != self.brokers {
            self.brokers = brokers;
            self.rests = Rests::default();
            self.schedule = Schedule::default();
            self.plan_at = Instant::now() + QUIET;
        }
    }

    fn wait_for(&mut self, obstacle: String) {
        self.schedule = Schedule::default();
        self.plan_at = Instant::now() + QUIET;
        if self.obstacle.as_ref() != Some(&obstacle) {
            jangbu_log::info!("automatic balancing is waiting: {obstacle}");
        }
        self.obstacle = Some(obstacle);
    }

    async fn plan(&mut self, broker: &Broker) {
        let survey = broker.survey_sizes().await;
        if let Some(node) =
            survey.silent.first().filter(|_| !mutation::is_on(Mutation::HastyBalancer))
        {
            return self.wait_for(format!("broker {node} has not reported its sizes"));
        }
        if survey.releases.len() > 1 {
            return self.wait_for("the brokers run different releases".to_owned());
        }
        self.obstacle = None;
        let is_over_limit = |id: &i32| match survey.sizes.brokers.get(id) {
            Some((held, Some(disk))) => held.stored_bytes > disk.limit_bytes(),
            _ => false,
        };
        let now = Instant::now();
        self.rests.retain(|group| broker.controller.image().placement(group).is_some());
        let is_pinned = |placed: &TopicPartition| {
            self.rests.is_resting(placed.group, now) && !placed.brokers.iter().any(is_over_limit)
        };
        let planned = broker.plan_rebalance(&survey.sizes, is_pinned).await;
        let Some((plan, steps)) = planned else { return };
        self.plan_at = Instant::now() + QUIET + planning_pause(&plan);
        if let Some(goal) = plan.goal.filter(|_| plan.is_significant()) {
            let (partitions, bytes) = (steps.len(), plan.bytes());
            jangbu_log::info!(partitions, bytes, "balancing the cluster: {}", goal.violation());
            (self.steps, self.schedule) = (steps, Schedule::new(&plan));
        }
    }

    /// Tells the schedule the free space that the brokers report with their heartbeats.
    fn measure(&mut self, broker: &Broker) {
        let free_bytes =
            self.brokers.iter().map(|(id, ..)| (*id, broker.free_bytes_of(*id))).collect();
        let mut space = Space { free_bytes, ..Space::default() };
        for step in self.moving.values() {
            space.expect(added(&step.from, &step.to), step.stored_bytes);
        }
        self.schedule.measure(&space, self.moving.is_empty().then_some(TICK));
        if let Some(id) = self.schedule.blocker() {
            self.wait_for(format!("broker {id} has no room for the planned replicas"));
        }
    }

    /// Gives up the moves onto `full` brokers, so that the next plan can relieve those.
    async fn cancel_blocked(&mut self, broker: &Broker, full: &BTreeSet<i32>) {
        self.schedule.retain(|at| !is_blocked(&self.steps[at].from, &self.steps[at].to, full));
        for (group, Step { to, .. }) in &mut self.moving {
            let from = broker.controller.image().placement(*group).map(|it| it.brokers.clone());
            let Some(from) = from.filter(|from| is_blocked(from, to, full)) else { continue };
            // After a failure, the next tick tries again.
            if broker.controller.reassign(*group, from.clone(), Vec::new()).await.is_ok() {
                jangbu_log::info!(partition = %group, ?to, "cancelled a reassignment onto a full disk");
                *to = from;
            }
        }
    }

    async fn start_some(&mut self, broker: &Broker, full: &BTreeSet<i32>) {
        let due = self.take_due(&broker.controller.image(), full);
        for step in due {
            let (from, to) = (step.from.clone(), step.to.clone());
            let started = broker.controller.reassign_keeping_factor(step.group, from, to);
            if let Err(error) = started.await {
                return self.wait_for(format!("a reassignment failed to start: {error}"));
            }
            if step.leaving().next().is_some() {
                let name = broker
                    .controller
                    .image()
                    .partition(step.group)
                    .map(|(topic, at)| format!("{}-{at}", topic.name));
                jangbu_log::info!(partition = name.unwrap_or_default(), to = ?step.to, "reassigning for balance");
                self.rests.moved(step.group, Instant::now());
            }
            self.moving.insert(step.group, step);
        }
    }

    /// Takes the steps that may start now, and drops those whose partition has changed since the plan.
    fn take_due(&mut self, image: &Data, full: &BTreeSet<i32>) -> Vec<Step> {
        self.schedule.retain(|at| self.steps[at].premise(image) == Premise::Holds);
        let mut receiving: Vec<i32> =
            image.moving().flat_map(|it| added(&it.brokers, &it.target)).collect();
        let running = image.moving().filter(|it| !is_blocked(&it.brokers, &it.target, full));
        let mut slots = MOVING_MAX.saturating_sub(running.count());
        let due = self.schedule.due(|at| {
            let receivers = || added(&self.steps[at].from, &self.steps[at].to);
            let is_busy = |id| receiving.iter().filter(|it| **it == id).count() >= RECEIVING_MAX;
            let starts = slots > 0 && !receivers().any(is_busy);
            if starts {
                slots -= 1;
                receiving.extend(receivers());
            }
            starts
        });
        self.schedule.start(&due);
        due.into_iter().map(|at| self.steps[at].clone()).collect()
    }
}

impl Step {
    /// A group id belongs to one topic id for good, so it identifies the partition.
    fn premise(&self, image: &Data) -> Premise {
        let planned = Placement { id: self.group, replicas: &self.from[..], is_moving: false };
        let now = image.placement(self.group).map(|placed| Placement {
            id: placed.group,
            replicas: placed.heading(),
            is_moving: placed.is_moving(),
        });
        Premise::check(&planned, now.as_ref())
    }

    fn leaving(&self) -> impl Iterator<Item = i32> {
        self.from.iter().copied().filter(|id| !self.to.contains(id))
    }
}

fn added(from: &[i32], to: &[i32]) -> impl Iterator<Item = i32> {
    to.iter().copied().filter(|id| !from.contains(id))
}

/// Whether a move adds a replica to a `full` broker.
fn is_blocked(from: &[i32], to: &[i32], full: &BTreeSet<i32>) -> bool {
    added(from, to).any(|id| full.contains(&id))
}

fn full_brokers(broker: &Broker) -> BTreeSet<i32> {
    let ids: Vec<i32> = broker.controller.image().brokers.keys().copied().collect();
    ids.into_iter().filter(|id| broker.is_full(*id)).collect()
}

/// A broker that the controller does not reach, or that gives up leadership for another reason than a full disk.
fn unfit_broker(broker: &Broker) -> Option<String> {
    let ids: Vec<i32> = broker.controller.image().brokers.keys().copied().collect();
    let states = Arc::clone(&broker.peers.states().borrow());
    ids.into_iter().find_map(|id| {
        let state = states.get(&id).copied().unwrap_or_default();
        let steps_back = if id == broker.id() { broker.steps_back() } else { state.steps_back };
        if id != broker.id() && !state.alive {
            Some(format!("broker {id} is not responding"))
        } else {
            (steps_back && !broker.is_full(id))
                .then(|| format!("broker {id} is stopping or has a slow disk"))
        }
    })
}

/// What in the metadata forbids a reassignment. Replicas on `full` brokers lag until they are moved away.
fn obstacle(
    image: &Data,
    own: &BTreeMap<PartitionId, Step>,
    full: &BTreeSet<i32>,
) -> Option<String> {
    let mut lagging = image.lagging().filter(|(group, _)| !own.contains_key(group));
    let is_foreign = |placed: &TopicPartition| {
        !own.contains_key(&placed.group) && !is_blocked(&placed.brokers, &placed.target, full)
    };
    let reason = if image.metadata_version < version::CURRENT {
        "an upgrade is not finalized"
    } else if image.brokers.values().any(|broker| broker.dead) {
        "a broker is dead"
    } else if image.moving().any(is_foreign) {
        "another reassignment is in progress"
    } else if lagging.any(|(_, replica)| !full.contains(&replica.broker()))
        || image.restoring().next().is_some()
        || image.brokers.keys().any(|id| image.renewals_of(*id) > 0)
    {
        "partitions are under-replicated"
    } else if image.with_damaged_replicas().next().is_some() {
        "a replica is damaged"
    } else {
        return None;
    };
    Some(reason.to_owned())
}
