//! Starts, replaces and cancels reassignments of a partition in use. The last one must finish once the cluster is healed.

use std::rc::Rc;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, ListPartitionReassignmentsRequest,
};

use super::actor::Actor;
use super::run::Run;
use super::{consume, produce, topics};
use crate::client::{Client, Partition, Route, Trail, text};
use crate::context::{Hint, Phase};
use crate::oracle::Checked;
use crate::oracle::quorums::Group;

pub(super) async fn start(run: &Rc<Run>) -> Checked {
    let partition = topics::create(run, topics::placed(run, "moving", 1)).await.remove(0);
    if run.chance(70) {
        produce::attach(run, &partition);
    }
    consume::attach(run, &partition);
    produce::probe(run, &partition, 0);
    run.spawn(reassign(Rc::clone(run), partition));
    Ok(())
}

pub(super) async fn reassign(run: Rc<Run>, partition: Partition) -> Checked {
    let name = format!("reassignment of {partition}");
    run.until(|phase| *phase != Phase::Setup).await;
    run.assignments.borrow_mut().remove(&Group::Partition(partition.clone()));
    run.pause(0..4000).await;
    while run.phase() == Phase::Faults {
        let (node, target) = (run.nodes().remove(0), run.chance(85).then(|| run.draw_replicas()));
        if let Some(target) = &target {
            tracing::info!("reassigning {partition} to {target:?} through node {}", node.id);
            run.context.hint(Hint::Node(target[0]));
        } else {
            tracing::info!("cancelling the {name} through node {}", node.id);
        }
        let mut client = Client::new(vec![node.kafka], Trail::new(name.clone()));
        if client.call(&Route::Any, &request(&partition, target)).await.is_ok() {
            run.count("reassign");
        }
        run.pause(100..8000).await;
    }
    run.until(|phase| *phase == Phase::Healed).await;
    let mut actor = Actor::new(&run, "liveness/reassign", name, [&partition]);
    let request = ListPartitionReassignmentsRequest::default().with_topics(None);
    while let Some(topic) = actor.client.retry(&Route::Any, &request).await.topics.pop() {
        actor.client.trail.state(format!(
            "waits for {}: {:?}",
            topic.name.as_str(),
            topic.partitions
        ));
        run.pause(500..1000).await;
    }
    Ok(())
}

pub(super) fn request(
    partition: &Partition,
    target: Option<Vec<i32>>,
) -> AlterPartitionReassignmentsRequest {
    let moved = ReassignablePartition::default()
        .with_partition_index(partition.index)
        .with_replicas(target.map(|target| target.into_iter().map(Into::into).collect()));
    let topic =
        ReassignableTopic::default().with_name(text(&partition.topic)).with_partitions(vec![moved]);
    AlterPartitionReassignmentsRequest::default().with_topics(vec![topic])
}
