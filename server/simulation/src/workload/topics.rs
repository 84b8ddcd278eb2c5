//! Creates topics: for other workloads, during the faults, and in the liveness phase. Each must then accept writes.

use std::rc::Rc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{CreateTopicsRequest, IncrementalAlterConfigsRequest};

use super::actor::Actor;
use super::produce;
use super::run::Run;
use crate::client::{Error, Partition, Route, text};
use crate::context::{Hint, Phase};
use crate::oracle::Checked;
use crate::oracle::quorums::Group;

const BROKER: i8 = 4;

pub(super) async fn start(run: &Rc<Run>) -> Checked {
    for number in 0..run.draw(0..4) {
        run.spawn(create_during_faults(Rc::clone(run), format!("new{number}")));
    }
    run.spawn(create_in_core(Rc::clone(run)));
    Ok(())
}

async fn create_during_faults(run: Rc<Run>, name: String) -> Checked {
    run.until(|phase| *phase != Phase::Setup).await;
    run.pause(0..20_000).await;
    if run.phase() != Phase::Faults {
        return Ok(());
    }
    let (mut actor, replicas) = (creator(&run, &name), run.draw_replicas());
    run.context.hint(Hint::Node(replicas[0]));
    let mut topic = assigned(&name, &replicas, 1);
    while !try_create(&mut actor, topic).await {
        // The assignment is refused while most of its brokers are down.
        topic = placed(&run, &name, 1);
        if run.phase() != Phase::Faults {
            actor.restart_in_core().await;
        }
    }
    produce::probe(&run, &describe(&mut actor, &name).await[0], 0);
    Ok(())
}

async fn create_in_core(run: Rc<Run>) -> Checked {
    run.core().await;
    let mut actor = creator(&run, "late");
    actor.restart_in_core().await;
    run.pause(0..3000).await;
    while !try_create(&mut actor, placed(&run, "late", 1).with_replication_factor(3)).await {}
    produce::probe(&run, &describe(&mut actor, "late").await[0], 0);
    Ok(())
}

fn creator(run: &Rc<Run>, name: &str) -> Actor {
    Actor::new(run, "liveness/create-topic", format!("creator of {name}"), [])
}

/// A topic whose replicas the cluster chooses.
pub(super) fn placed(run: &Run, name: &str, partitions: i32) -> CreatableTopic {
    let factor = i16::try_from(run.draw_replicas().len()).expect("at most five");
    CreatableTopic::default()
        .with_name(text(name))
        .with_num_partitions(partitions)
        .with_replication_factor(factor)
}

/// A topic whose partitions all have these replicas.
pub(super) fn assigned(name: &str, replicas: &[i32], partitions: i32) -> CreatableTopic {
    let assignment = |index| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(replicas.iter().copied().map(Into::into).collect())
    };
    CreatableTopic::default()
        .with_name(text(name))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments((0..partitions).map(assignment).collect())
}

pub(super) fn config(name: &str, value: &str) -> CreatableTopicConfig {
    CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
}

pub(super) fn request(topic: CreatableTopic) -> CreateTopicsRequest {
    CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(5000)
}

/// Retries until the topic exists, and returns its partitions.
pub(super) async fn create(run: &Rc<Run>, topic: CreatableTopic) -> Vec<Partition> {
    let mut actor = creator(run, &topic.name);
    while !try_create(&mut actor, topic.clone()).await {}
    describe(&mut actor, &topic.name).await
}

async fn try_create(actor: &mut Actor, topic: CreatableTopic) -> bool {
    let outcome = actor.client.call(&Route::Any, &request(topic)).await;
    matches!(outcome, Ok(_) | Err(Error::Broker(ResponseError::TopicAlreadyExists)))
}

/// Waits until Metadata lists the topic, and records its assignment.
pub(super) async fn describe(actor: &mut Actor, name: &str) -> Vec<Partition> {
    loop {
        let Ok(metadata) = actor.client.metadata(&Route::Any, name).await else { continue };
        let mut partitions = Vec::new();
        for found in &metadata.topics[0].partitions {
            let partition = Partition::new(name, found.partition_index);
            let replicas = found.replica_nodes.iter().map(|id| id.0).collect();
            let group = Group::Partition(partition.clone());
            if actor.run.assignments.borrow_mut().insert(group, replicas).is_none() {
                tracing::info!("{partition} has replicas {:?}", found.replica_nodes);
            }
            partitions.push(partition);
        }
        return partitions;
    }
}

/// The partition whose leader is the coordinator of `route`. Asking for the coordinator creates its topic.
pub(super) async fn coordinator_partition(run: &Rc<Run>, route: &Route) -> Partition {
    let (topic, key) = match route {
        Route::Group(key) => ("__consumer_offsets", key),
        Route::Transaction(key) => ("__transaction_state", key),
        _ => unreachable!("{route:?} is not a coordinator"),
    };
    let mut actor = creator(run, topic);
    while actor.client.resolve(route).await.is_err() {}
    let partitions = describe(&mut actor, topic).await;
    // Java's `String.hashCode`, as in Kafka.
    let hash =
        key.bytes().fold(0_i32, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
    partitions[hash.unsigned_abs() as usize % partitions.len()].clone()
}

/// Gives the coordinators' topics few partitions, to save CPU time, and draws their replication factor.
pub(super) async fn configure_internal(run: &Rc<Run>) {
    let configs = [
        ("offsets.topic.num.partitions", run.draw(1..3)),
        ("offsets.topic.replication.factor", run.draw_replicas().len()),
        ("transaction.state.log.num.partitions", run.draw(1..3)),
        ("transaction.state.log.replication.factor", run.draw_replicas().len()),
    ];
    configure_brokers(run, &configs).await;
    // Any node may create the topics.
    until_applied_everywhere(run).await;
}

async fn until_applied_everywhere(run: &Run) {
    tokio::time::sleep(2 * run.context.round_trip + std::time::Duration::from_millis(100)).await;
}

pub(super) async fn configure_brokers(run: &Rc<Run>, configs: &[(&str, impl ToString)]) {
    configure(run, BROKER, "", configs).await;
}

pub(super) async fn configure_broker(run: &Rc<Run>, node: i32, configs: &[(&str, &str)]) {
    configure(run, BROKER, &node.to_string(), configs).await;
}

pub(super) async fn configure_topic(run: &Rc<Run>, topic: &str, configs: &[(&str, &str)]) {
    const TOPIC: i8 = 2;
    configure(run, TOPIC, topic, configs).await;
}

pub(super) async fn configure_group(run: &Rc<Run>, group: &str, configs: &[(&str, &str)]) {
    const GROUP: i8 = 32;
    configure(run, GROUP, group, configs).await;
    until_applied_everywhere(run).await;
}

async fn configure<V: ToString>(run: &Rc<Run>, kind: i8, name: &str, configs: &[(&str, V)]) {
    let config = |(name, value): &(&str, V)| {
        AlterableConfig::default().with_name(text(name)).with_value(Some(text(&value.to_string())))
    };
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configs(configs.iter().map(config).collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    creator(run, "configs").client.retry(&Route::Any, &request).await;
}
