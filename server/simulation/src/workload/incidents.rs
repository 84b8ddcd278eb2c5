//! What operators do to volumes, links and nodes. A seed has at most one [`Incident`], whose details it draws.
//!
//! An incident that needs a quiet cluster to be judged runs during the setup. The others run beside the random faults.

mod balancing;
mod careless;
mod clone;
mod copies;
mod fork;
mod joint_loss;
mod lost_disks;
mod membership;
mod old_copy;
mod power_cuts;
mod snapshots;
mod sole_replica;
mod thin_link;

use std::rc::Rc;
use std::time::Duration;

use jangbu_server::simulation::ReplicaState;
use tokio::time::{Instant, sleep, timeout};

use super::actor::Actor;
use super::run::Run;
use super::{consume, liveness, produce, topics};
use crate::client::records::{Entry, Isolation, LARGE_WRITERS, Producer, Value, base_offset};
use crate::client::{Partition, Route};
use crate::context::{Failure, Phase};
use crate::oracle::{Checked, ensure};
use crate::scenario::Incident;
use crate::world::{self, Fault, Operation, Power};

const TIMEOUT: Duration = Duration::from_secs(240);
/// For what an incident waits for in a cluster without faults.
const DEADLINE: Duration = Duration::from_secs(40);

/// Runs an incident that replaces all workloads.
pub(super) async fn run_alone(run: &Rc<Run>, incident: Incident) -> Checked {
    match incident {
        Incident::Balancing => Box::pin(balancing::run(run)).await,
        Incident::Staging => in_time(run, copies::staging(run)).await,
        Incident::Rehearsal => in_time(run, copies::rehearsal(run)).await,
        _ => careless::run(run).await,
    }
}

/// Runs the incidents that other workloads cannot be judged beside.
pub(super) async fn before_setup(run: &Rc<Run>, incident: Incident) -> Checked {
    match incident {
        Incident::ThinLink => in_time(run, thin_link::run(run)).await,
        Incident::Fork => in_time(run, fork::run(run)).await,
        Incident::JointLoss => in_time(run, joint_loss::run(run)).await,
        Incident::Membership => in_time(run, membership::drain_voters(run)).await,
        Incident::Snapshots => in_time(run, snapshots::run(run)).await,
        _ => Ok(()),
    }
}

pub(super) async fn after_setup(run: &Rc<Run>, incident: Incident) -> Checked {
    match incident {
        Incident::Clone => in_time(run, clone::run(run)).await,
        Incident::OldCopy => in_time(run, old_copy::start(run)).await,
        Incident::LostDisks => in_time(run, lost_disks::start(run)).await,
        Incident::PowerCuts => in_time(run, power_cuts::start(run)).await,
        Incident::Membership => in_time(run, membership::start(run)).await,
        _ => Ok(()),
    }
}

async fn in_time(run: &Run, incident: impl Future<Output = Checked>) -> Checked {
    let mut incident = Box::pin(incident);
    timeout(TIMEOUT, &mut incident).await.map_err(|_| {
        let stuck = liveness::describe(run, &run.goals());
        Failure::new("liveness/incident", format!("not finished after {TIMEOUT:?}: {stuck}"))
    })?
}

/// Faults that end when this is dropped, unless they have become permanent.
pub(super) struct Imposed(Rc<Run>, Vec<Fault>);

impl Drop for Imposed {
    fn drop(&mut self) {
        if matches!(self.0.phase(), Phase::Setup | Phase::Faults) {
            self.0.context.operate(Operation::Heal(std::mem::take(&mut self.1)));
        }
    }
}

pub(super) fn impose(run: &Rc<Run>, faults: Vec<Fault>) -> Imposed {
    run.context.operate(Operation::Impose(faults.clone()));
    Imposed(Rc::clone(run), faults)
}

pub(super) fn power(nodes: &[i32], power: Power) -> Vec<Fault> {
    nodes.iter().map(|node| Fault::Process { node: *node, power }).collect()
}

/// An abrupt end of the nodes' processes.
fn failure(run: &Run, nodes: &[i32]) -> Vec<Fault> {
    power(nodes, if run.chance(50) { Power::Killed } else { Power::Crashed })
}

fn isolation(run: &Run, node: i32) -> Vec<Fault> {
    let cut = |other| [Fault::Cut { from: node, to: other }, Fault::Cut { from: other, to: node }];
    others(run, &[node]).into_iter().flat_map(cut).collect()
}

/// The nodes without `except`, in random order.
fn others(run: &Run, except: &[i32]) -> Vec<i32> {
    run.nodes().iter().map(|node| node.id).filter(|id| !except.contains(id)).collect()
}

fn serves(host: i32) -> bool {
    !world::replicas(host).is_empty()
}

/// The replica of a partition, or of the metadata for `None`.
fn replica(host: i32, partition: Option<&Partition>) -> Option<ReplicaState> {
    let name = partition.map(|partition| (partition.topic.clone(), partition.index));
    world::replicas(host).into_iter().find(|replica| replica.partition == name)
}

/// The leader of the latest term.
pub(super) fn leader_of(run: &Run, partition: Option<&Partition>) -> Option<i32> {
    let replicas = run.context.nodes.iter().filter_map(|node| replica(node.id, partition));
    replicas.map(|replica| (replica.term, replica.leader)).max()?.1
}

async fn wait_until(check: &'static str, what: &str, holds: impl Fn() -> bool) -> Checked {
    let since = Instant::now();
    while !holds() {
        ensure!(since.elapsed() < DEADLINE, check, "waited {DEADLINE:?} until {what}");
        sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

async fn until_all_serve(run: &Run) -> Checked {
    let all_serve = || run.context.nodes.iter().all(|node| serves(node.id));
    wait_until("liveness/startup", "every node serves", all_serve).await
}

async fn create(run: &Rc<Run>, topic: &str, replicas: &[i32]) -> Partition {
    topics::create(run, topics::assigned(topic, replicas, 1)).await.remove(0)
}

/// Creates a partition with a producer and a consumer.
async fn create_busy(run: &Rc<Run>, topic: &str, replicas: &[i32]) -> Partition {
    let partition = create(run, topic, replicas).await;
    produce::attach(run, &partition);
    consume::attach(run, &partition);
    partition
}

fn writer(run: &Rc<Run>, partition: &Partition) -> Actor {
    Actor::new(run, "liveness/produce", format!("writer of {partition}"), [partition])
}

/// One attempt to write a record that can be found in files. No oracle learns of it.
async fn try_write(actor: &mut Actor, partition: &Partition) -> Option<(i64, Value)> {
    let value = Value { writer: LARGE_WRITERS + actor.run.unique_id(), number: 1 };
    let (began, request) = (Instant::now(), Producer::NONE.request(partition, -1, &[value]));
    let response = actor.client.call(&partition.leader(), &request).await.ok()?;
    actor.completed(began);
    Some((base_offset(&response), value))
}

async fn write(actor: &mut Actor, partition: &Partition) -> (i64, Value) {
    loop {
        if let Some(written) = try_write(actor, partition).await {
            return written;
        }
    }
}

/// The acknowledged records that are not served.
async fn missing(run: &Rc<Run>, partition: &Partition, acknowledged: &[Value]) -> Vec<Value> {
    missing_from(&mut writer(run, partition), partition, acknowledged).await
}

async fn missing_from(
    actor: &mut Actor,
    partition: &Partition,
    acknowledged: &[Value],
) -> Vec<Value> {
    let (last, _) = write(actor, partition).await;
    let (mut position, mut missing) = (0, acknowledged.to_vec());
    while position <= last {
        let fetched = actor.client.poll(partition, &mut position, Isolation::Uncommitted).await;
        for found in fetched.unwrap_or_default() {
            missing.retain(|value| found.entry != Entry::Record(*value));
        }
    }
    missing
}

/// Each acknowledged record must be served, or else be set aside on a node while health says so.
async fn check_kept(run: &Rc<Run>, partition: &Partition, acknowledged: &[Value]) -> Checked {
    let missing = missing(run, partition, acknowledged).await;
    if missing.is_empty() { Ok(()) } else { check_set_aside(run, partition, &missing).await }
}

async fn check_set_aside(run: &Rc<Run>, partition: &Partition, missing: &[Value]) -> Checked {
    run.count("conflicts");
    let is_kept = || {
        let kept: Vec<_> = run.context.nodes.iter().map(|node| world::set_aside(node.id)).collect();
        missing.iter().all(|value| kept.iter().any(|kept| kept.contains(value)))
    };
    let what = format!("{} acknowledged records of {partition} are served or kept", missing.len());
    wait_until("safety/lost", &what, is_kept).await?;
    let (since, mut actor) = (Instant::now(), writer(run, partition));
    loop {
        let failed = actor.client.failed_checks(&Route::Any).await;
        let failed = failed.unwrap_or_default();
        if failed.iter().any(|check| check.name == "conflicts") {
            return Ok(());
        }
        ensure!(since.elapsed() < DEADLINE, "safety/health", "no conflict is reported: {failed:?}");
        run.pause(500..1000).await;
    }
}
