//! The checks of the liveness phase, for the actors whose Raft groups have a majority in the core.
//!
//! 1. Each completes an operation that it began in the phase, within [`DEADLINE`].
//! 2. A period of [`QUIET`] without a new term begins within [`DEADLINE`].
//! 3. Each then completes another operation, since the first may have preceded the cluster's reaction to the faults.
//! 4. Within [`DEADLINE`], every node of the core serves, and its renewed replicas of those groups vote, unless the leader is outside the
//!    core: it keeps its majority, and may be unable to reach them.
//! 5. Within [`DEADLINE`], the cluster's access rules bind every node of the core, since each has `--authorize`.
//!
//! Meanwhile, no node of the core may keep reporting a healthy cluster while an actor is stalled, with or without a majority.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::try_join_all;
use jangbu_server::simulation::ReplicaState;
use tokio::time::{Instant, sleep};

use super::actor::Goal;
use super::run::Run;
use crate::client::{Client, Partition, Route, Trail};
use crate::context::NodeInfo;
use crate::oracle::quorums::{Group, Quorums};
use crate::oracle::{Checked, ensure};
use crate::world;

const DEADLINE: Duration = Duration::from_secs(30);
const QUIET: Duration = Duration::from_secs(8);
/// After this time without progress, health is polled.
const STALL: Duration = Duration::from_secs(8);
/// How long health may then miss the stall.
const HEALTH_LAG: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const HEALTH_INTERVAL: Duration = Duration::from_secs(3);
/// Actors that a failure describes in full.
const DESCRIBED_MAX: usize = 3;

struct Liveness<'a> {
    run: &'a Run,
    start: Instant,
    quorums: RefCell<Quorums>,
    passed: Cell<bool>,
}

pub(super) async fn check(run: &Run) -> Checked {
    let core = run.core().await;
    let mut quorums = Quorums::new(core.clone());
    quorums.forgetful.clone_from(&run.context.forgetful);
    let (start, quorums) = (Instant::now(), quorums.into());
    let phase = Liveness { run, start, quorums, passed: false.into() };
    let progress = async {
        phase.progress().await?;
        phase.stable_terms().await?;
        phase.progress().await?;
        phase.renewals().await?;
        phase.access_rules().await?;
        phase.passed.set(true);
        Ok(())
    };
    let nodes = run.context.nodes.iter().filter(|node| core.contains(&node.id));
    tokio::try_join!(progress, try_join_all(nodes.map(|node| phase.honest_health(node))))?;
    for goal in run.goals() {
        run.count(if phase.is_required(&goal) { "clients required" } else { "clients excused" });
    }
    Ok(())
}

impl Liveness<'_> {
    async fn progress(&self) -> Checked {
        let since = Instant::now();
        loop {
            let mut late = self.poll().await;
            late.retain(|goal| goal.success_began.get() < Some(since));
            let Some(first) = late.first() else {
                tracing::info!("every client with a majority has made progress");
                return Ok(());
            };
            ensure!(
                since.elapsed() < DEADLINE,
                first.check,
                "no progress for {DEADLINE:?} with core {:?}: {}",
                self.quorums.borrow().core,
                describe(self.run, &late)
            );
        }
    }

    async fn renewals(&self) -> Checked {
        let since = Instant::now();
        for node in self.run.context.forgetful.iter().copied() {
            loop {
                let (goals, replicas) = (self.poll().await, world::replicas(node));
                let core = self.quorums.borrow().core.clone();
                let is_due = |replica: &&ReplicaState| {
                    replica.is_renewing && replica.leader.is_none_or(|it| core.contains(&it))
                };
                let renewing = replicas.iter().filter(is_due).map(group_of);
                let mut late =
                    renewing.filter(|it| goals.iter().any(|goal| goal.groups.contains(it)));
                let late = match late.next() {
                    Some(group) => format!("has no vote in {}", describe_group(self.run, &group)),
                    None if replicas.is_empty() => "does not serve".to_owned(),
                    None => break,
                };
                ensure!(since.elapsed() < DEADLINE, "liveness/renewal", "node {node} {late}");
            }
        }
        Ok(())
    }

    async fn access_rules(&self) -> Checked {
        let (since, core) = (Instant::now(), self.quorums.borrow().core.clone());
        let is_unbound =
            |node: &&i32| world::replicas(**node).first().is_some_and(|it| !it.is_bound);
        while let Some(node) = core.iter().find(is_unbound) {
            ensure!(
                since.elapsed() < DEADLINE,
                "liveness/access",
                "no access rules bind node {node}"
            );
            self.poll().await;
        }
        Ok(())
    }

    async fn stable_terms(&self) -> Checked {
        loop {
            let goals = self.poll().await;
            let quorums = self.quorums.borrow();
            let groups = goals.iter().flat_map(|goal| &goal.groups);
            let newest =
                groups.max_by_key(|group| quorums.term_since(group)).unwrap_or(&Group::Metadata);
            let since = quorums.term_since(newest);
            ensure!(
                since <= DEADLINE,
                "liveness/terms",
                "terms still rise after {since:.1?} with core {:?}: {}",
                quorums.core,
                describe_group(self.run, newest)
            );
            if self.start.elapsed() >= since + QUIET {
                return Ok(());
            }
        }
    }

    async fn honest_health(&self, node: &NodeInfo) -> Checked {
        let mut client = Client::new(vec![node.kafka], Trail::new("health check".to_owned()));
        let (mut healthy_since, mut asked) = (None, self.start);
        while !self.passed.get() || healthy_since.is_some() {
            sleep(POLL_INTERVAL).await;
            if self.stalled_at(healthy_since.unwrap_or_else(Instant::now)).is_empty() {
                healthy_since = None;
            } else if asked.elapsed() >= HEALTH_INTERVAL {
                asked = Instant::now();
                self.run.count("health");
                healthy_since =
                    client.is_healthy(&Route::Any).await.then_some(healthy_since.unwrap_or(asked));
                let overdue = healthy_since.filter(|since| since.elapsed() >= HEALTH_LAG);
                let missed = overdue.map(|since| self.stalled_at(since)).unwrap_or_default();
                ensure!(
                    missed.is_empty(),
                    "liveness/health",
                    "node {} has reported a healthy cluster for {HEALTH_LAG:?} while clients were stalled: {}",
                    node.id,
                    describe(self.run, &missed)
                );
            }
        }
        Ok(())
    }

    /// The actors that were stalled at `time` and still are.
    fn stalled_at(&self, time: Instant) -> Vec<Rc<Goal>> {
        let mut goals = self.run.goals();
        goals.retain(|goal| goal.waiting_since.get().max(self.start) + STALL <= time);
        goals
    }

    /// Waits, observes the replicas in the core, and returns the goals that are required.
    async fn poll(&self) -> Vec<Rc<Goal>> {
        sleep(POLL_INTERVAL).await;
        let core = self.quorums.borrow().core.clone();
        for replica in core.into_iter().flat_map(world::replicas) {
            self.quorums.borrow_mut().observe(
                self.start.elapsed(),
                group_of(&replica),
                replica.term,
                &replica.voters,
            );
        }
        self.run.goals().into_iter().filter(|goal| self.is_required(goal)).collect()
    }

    fn is_required(&self, goal: &Goal) -> bool {
        let (quorums, assignments) = (self.quorums.borrow(), self.run.assignments.borrow());
        goal.node.get().is_none_or(|node| quorums.core.contains(&node))
            && goal.groups.iter().all(|group| quorums.must_progress(group, assignments.get(group)))
    }
}

fn group_of(replica: &ReplicaState) -> Group {
    let partition = replica.partition.as_ref().map(|(topic, index)| Partition::new(topic, *index));
    partition.map_or(Group::Metadata, Group::Partition)
}

/// Names the actors, with what the first ones last saw and the actual state of their groups.
pub(super) fn describe(run: &Run, goals: &[Rc<Goal>]) -> String {
    let names: Vec<_> = goals.iter().map(|goal| goal.trail.name.as_str()).collect();
    let first = goals.iter().take(DESCRIBED_MAX);
    let groups: BTreeSet<_> = first.clone().flat_map(|goal| &goal.groups).collect();
    let mut lines = vec![names.join(", ")];
    lines.extend(first.map(|goal| goal.trail.to_string()));
    lines.extend(groups.into_iter().map(|group| describe_group(run, group)));
    lines.join("\n  ")
}

fn describe_group(run: &Run, group: &Group) -> String {
    let replicas = run.context.nodes.iter().filter_map(|node| {
        let ReplicaState { term, leader, voters, .. } =
            world::replicas(node.id).into_iter().find(|replica| group_of(replica) == *group)?;
        let leader = leader.map_or("none".to_owned(), |leader| leader.to_string());
        Some(format!("\n    on node {}: term {term}, leader {leader}, voters {voters:?}", node.id))
    });
    format!("{group}{}", replicas.collect::<String>())
}
