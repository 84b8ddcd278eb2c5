//! The records that a [`Scenario`] damages, and the checks that the cluster has repaired all that can be repaired.
//!
//! The scrub runs often, since no client reads from a follower.

use std::rc::Rc;

use futures_util::future::try_join_all;
use jangbu_client::HealthCheck;
use kafka_protocol::messages::ElectLeadersRequest;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;

use super::actor::Actor;
use super::run::Run;
use super::{backup, consume, produce, reassign, topics};
use crate::client::records::{Entry, Isolation, LARGE_WRITERS, Value};
use crate::client::{Partition, Route, text};
use crate::oracle::{Checked, ensure};
use crate::scenario::{ALL_REPLICAS, Layout, Scenario};
use crate::world;

const NODES: [i32; 3] = [1, 2, 3];

pub(super) async fn start(run: &Rc<Run>, scenario: Scenario) -> Checked {
    topics::configure_brokers(run, &[("jangbu.scrub.interval.ms", run.draw(3000..15_000))]).await;
    let large = topics::create(run, topics::assigned("large", &NODES, 1)).await.remove(0);
    produce::attach_from(run, &large, LARGE_WRITERS);
    consume::attach(run, &large);
    for layout in scenario.layouts() {
        let partition =
            topics::create(run, topics::assigned(layout.topic, &NODES, 1)).await.remove(0);
        let values: Vec<_> = layout.records.iter().map(|(value, _)| *value).collect();
        produce::fill(run, &partition, &values).await?;
        if layout.has_loss() {
            run.forget(&partition);
        } else if run.chance(50) {
            produce::attach(run, &partition);
        }
    }
    // The third replica stores the last record.
    run.pause(500..1000).await;
    Ok(())
}

/// Runs once every fault is healed.
pub(super) async fn check(run: &Rc<Run>, scenario: Scenario) -> Checked {
    let mut actor = Actor::new(run, "liveness/repair", "check of the repair".to_owned(), []);
    let layouts = scenario.layouts();
    let lossy = layouts.iter().find(|layout| layout.has_loss());
    if let Some(layout) = lossy {
        let partition = Partition::new(layout.topic, 0);
        try_join_all(layout.records.chunks(16).map(|part| read_each(run, &partition, part)))
            .await?;
    }
    for layout in &layouts {
        for node in NODES {
            wait_for_copies(&actor, node, layout).await?;
        }
    }
    loop {
        let Ok(mut failed) = actor.client.failed_checks(&Route::Any).await else { continue };
        failed.retain(|check| !is_expected(check));
        if lossy.is_some() {
            ensure!(
                !failed.is_empty(),
                "safety/health",
                "healthy, although records have no intact copy"
            );
            return Ok(());
        }
        if failed.is_empty() {
            break;
        }
        actor.client.trail.state(format!("waits for a healthy cluster: {failed:?}"));
        run.pause(500..1000).await;
    }
    if let Scenario::FailingDisk(node) = scenario {
        let whole = run.partitions().into_iter().filter(backup::keeps_every_record);
        try_join_all(whole.map(|each| audit_replica(run, each, node))).await?;
    }
    Ok(())
}

/// Repeated damage marks a disk as failing, and the drawn assignments ignore racks.
fn is_expected(check: &HealthCheck) -> bool {
    let mut problems = check.findings.iter().filter(|finding| !finding.status.is_healthy());
    check.name == "fault_tolerance" || problems.all(|each| each.reason.starts_with("failing disk"))
}

/// Seeks to each record. One without a copy must be neither served nor skipped.
async fn read_each(run: &Rc<Run>, partition: &Partition, records: &[(Value, u64)]) -> Checked {
    let mut actor =
        Actor::new(run, "liveness/repair", format!("reader of {partition}"), [partition]);
    for &(value, damaged_on) in records {
        let offset = value.number.into();
        let expected = (damaged_on != ALL_REPLICAS).then_some((offset, Entry::Record(value)));
        actor.client.trail.state(format!("reads offset {offset}, damaged on {damaged_on:03b}"));
        loop {
            let fetched = actor.client.fetch(partition, offset, Isolation::Uncommitted).await;
            let first =
                fetched.unwrap_or_default().first().map(|first| (first.offset, first.entry));
            if first == expected {
                break;
            }
            ensure!(
                first.is_none(),
                "safety/lost",
                "{partition}: offset {offset} returned {first:?}, not {expected:?}"
            );
        }
    }
    Ok(())
}

/// Waits until the node's files hold every record that had a copy. They must keep the remains of the others.
async fn wait_for_copies(actor: &Actor, node: i32, layout: &Layout) -> Checked {
    loop {
        let (copies, mut missing) = (world::copies(node), Vec::new());
        for (value, damaged_on) in &layout.records {
            if *damaged_on == ALL_REPLICAS {
                ensure!(
                    copies.damaged.contains(value),
                    "safety/deleted",
                    "node {node} has deleted offset {} of {} without a replacement",
                    value.number,
                    layout.topic
                );
            } else if !copies.intact.contains(value) {
                missing.push(value.number);
            }
        }
        if missing.is_empty() {
            return Ok(());
        }
        let topic = layout.topic;
        actor.client.trail.state(format!("waits for node {node} to repair {missing:?} of {topic}"));
        actor.run.pause(2000..4000).await;
    }
}

/// Makes `node` the leader if it has a replica, and reads the whole partition.
async fn audit_replica(run: &Rc<Run>, partition: Partition, node: i32) -> Checked {
    let name = format!("election of node {node} in {partition}");
    let client = &mut Actor::new(run, "liveness/repair", name, [&partition]).client;
    let wanted = TopicPartitions::default()
        .with_topic(text(&partition.topic))
        .with_partitions(vec![partition.index]);
    let election = ElectLeadersRequest::default()
        .with_topic_partitions(Some(vec![wanted]))
        .with_timeout_ms(5000);
    loop {
        let Ok(metadata) = client.metadata(&Route::Any, &partition.topic).await else { continue };
        let mut all = metadata.topics[0].partitions.iter();
        let found =
            all.find(|found| found.partition_index == partition.index).expect("partitions stay");
        if found.leader_id.0 == node {
            return consume::audit(run, partition).await;
        }
        let mut replicas: Vec<_> = found.replica_nodes.iter().map(|id| id.0).collect();
        match replicas.iter().position(|id| *id == node) {
            None => return Ok(()),
            Some(0) => drop(client.call(&Route::Any, &election).await),
            Some(at) => {
                replicas.swap(0, at);
                drop(
                    client.call(&Route::Any, &reassign::request(&partition, Some(replicas))).await,
                );
            }
        }
        run.pause(500..1000).await;
    }
}
