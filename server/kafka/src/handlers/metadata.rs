//! Metadata (3), versions 0 to 13: brokers, topics, leaders; creates missing topics if asked to.
//!
//! Rules that clients depend on: null topics are all, an empty list is none (from version 1); a
//! leader that is named is among the brokers; LEADER_NOT_AVAILABLE while a partition has none, or only a dead one.
//!
//! A topic that may not be described is left out of all topics; by name it is denied whether or not it exists.

mod settled;

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{BrokerId, MetadataRequest, MetadataResponse, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::topics::each_once;
use crate::call::Call;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::topics::is_internal;
use jangbu_broker::topics::quota::MutationQuota;
use jangbu_broker::{Broker, Leader};
use jangbu_controller::{Topic, TopicPartition};
use jangbu_coordinator::auto_create::auto_create_missing;

/// The first version that has the error LISTENER_NOT_FOUND.
const VERSION_LISTENER_ERROR: i16 = 6;
/// Its share consumer keeps fetching from a failed leader for as long as that broker is listed, whoever leads now. Other
/// clients recover sooner if it stays listed ([`Broker::listed_brokers`]).
const JAVA_CLIENT: &str = "apache-kafka-java";

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: MetadataRequest,
) -> MetadataResponse {
    let access = call.access();
    let may_create =
        (call.version < 4 || request.allow_auto_topic_creation) && broker.config.auto_create_topics;
    let topics: Vec<MetadataResponseTopic> = match request.topics {
        Some(asked) if !(asked.is_empty() && call.version == 0) => {
            let mut found = Vec::with_capacity(asked.len());
            for (topic, _) in each_once(asked, |t| (t.name.clone(), t.topic_id)) {
                found.push(find(broker, call, topic, may_create).await);
            }
            let topics: Vec<_> = found.iter().flatten().cloned().collect();
            let lost = settled::lost_leaders(broker, &topics).await;
            let describe = |topic: Arc<Topic>| describe(broker, &topic, &lost);
            found.into_iter().map(|topic| topic.map_or_else(|refused| *refused, describe)).collect()
        }
        _ => {
            let mut topics: Vec<Arc<Topic>> = broker.controller.image().topics().cloned().collect();
            topics.retain(|topic| access.allows(Operation::Describe, Resource::Topic(&topic.name)));
            let lost = settled::lost_leaders(broker, &topics).await;
            topics.iter().map(|topic| describe(broker, topic, &lost)).collect()
        }
    };
    let with_operations = |topic: MetadataResponseTopic| {
        if request.include_topic_authorized_operations
            && topic.error_code != ResponseError::TopicAuthorizationFailed.code()
            && let Some(name) = &topic.name
        {
            let operations = access.operations(Resource::Topic(name));
            topic.with_topic_authorized_operations(operations)
        } else {
            topic
        }
    };
    let mut topics: Vec<_> = topics.into_iter().map(with_operations).collect();
    hide_unreachable(broker, call, &mut topics);
    let mut brokers = broker.on_listener(&call.origin.listener, broker.listed_brokers());
    let mut controller = broker.controller_on(&call.origin.listener);
    if call.origin.software().0 == JAVA_CLIENT {
        brokers.retain(|listed| !is_replaced(broker, listed.id, &topics));
        if brokers.iter().all(|listed| listed.id != controller) {
            controller = broker.id();
        }
    }
    let cluster_id = broker.controller.image().cluster_id.clone();
    let response = MetadataResponse::default()
        .with_brokers(brokers.iter().map(broker_entry).collect())
        .with_cluster_id(Some(StrBytes::from_string(cluster_id)))
        .with_controller_id(controller.into())
        .with_topics(topics);
    if request.include_cluster_authorized_operations {
        let may_describe = access.check(Operation::Describe, Resource::Cluster).is_ok();
        let operations = if may_describe { access.operations(Resource::Cluster) } else { 0 };
        response.with_cluster_authorized_operations(operations)
    } else {
        response
    }
}

/// Whether this node has lost contact with broker `id`, which leads none of `topics`.
fn is_replaced(broker: &Broker, id: i32, topics: &[MetadataResponseTopic]) -> bool {
    let states = broker.peers.states();
    // Incarnation 0: this node has just started and has not connected to the peer yet.
    let is_lost = states.borrow().get(&id).is_some_and(|peer| !peer.alive && peer.incarnation != 0);
    is_lost && topics.iter().flat_map(|topic| &topic.partitions).all(|each| each.leader_id.0 != id)
}

/// Reports the replicas on brokers that lack the caller's listener as offline, and their partitions as leaderless.
fn hide_unreachable(broker: &Broker, call: &Call, topics: &mut [MetadataResponseTopic]) {
    let lacking = broker.without_listener(&call.origin.listener);
    if lacking.is_empty() {
        return;
    }
    let error = match call.version {
        VERSION_LISTENER_ERROR.. => ResponseError::ListenerNotFound,
        _ => ResponseError::LeaderNotAvailable,
    };
    for partition in topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        add_offline(&mut partition.offline_replicas, &partition.replica_nodes, &lacking);
        if lacking.contains(&partition.leader_id.0) {
            (partition.error_code, partition.leader_id) = (error.code(), BrokerId(-1));
        }
    }
}

/// Adds those of `replicas` that are on the `lacking` brokers to `offline`.
pub(crate) fn add_offline(
    offline: &mut Vec<BrokerId>,
    replicas: &[BrokerId],
    lacking: &BTreeSet<i32>,
) {
    for replica in replicas.iter().filter(|replica| lacking.contains(&replica.0)) {
        if !offline.contains(replica) {
            offline.push(*replica);
        }
    }
}

/// A broker's rack, if it has one.
pub(crate) fn rack(broker: &jangbu_controller::Broker) -> Option<StrBytes> {
    (!broker.rack.is_empty()).then(|| StrBytes::from_string(broker.rack.clone()))
}

/// Error code, leader id and leader epoch of a partition, as clients are told them.
pub(crate) fn leader(broker: &Broker, placed: &TopicPartition) -> (i16, i32, i32) {
    match broker.leader_of(placed.group) {
        Some(Leader { broker, epoch }) => (0, broker, epoch),
        None => no_leader(),
    }
}

fn no_leader() -> (i16, i32, i32) {
    (ResponseError::LeaderNotAvailable.code(), -1, -1)
}

/// Broker ids as a response holds them.
pub(crate) fn ids(brokers: impl IntoIterator<Item = i32>) -> Vec<BrokerId> {
    brokers.into_iter().map(BrokerId).collect()
}

fn broker_entry(broker: &jangbu_controller::Broker) -> MetadataResponseBroker {
    MetadataResponseBroker::default()
        .with_node_id(broker.id.into())
        .with_host(StrBytes::from_string(broker.host.clone()))
        .with_port(i32::from(broker.port))
        .with_rack(rack(broker))
}

/// The topic that was asked for, or what is returned instead.
async fn find(
    broker: &Broker,
    call: &Call,
    asked: MetadataRequestTopic,
    may_create: bool,
) -> Result<Arc<Topic>, Box<MetadataResponseTopic>> {
    let refused =
        |code: ResponseError| MetadataResponseTopic::default().with_error_code(code.code());
    // Versions 10 and 11 carry the id field but must not use it (KIP-516). Java's consumer says an empty name with an id.
    if call.version >= 12 && (asked.name.is_none() || !asked.topic_id.is_nil()) {
        let found =
            broker.authorized_topic_by_id(call.access(), Operation::Describe, asked.topic_id);
        return found
            .map_err(|code| Box::new(refused(code).with_name(None).with_topic_id(asked.topic_id)));
    }
    let Some(name) = asked.name else {
        return Err(Box::new(refused(ResponseError::InvalidRequest).with_topic_id(asked.topic_id)));
    };
    let found = match broker.authorized_topic(call.access(), Operation::Describe, &name) {
        Err(ResponseError::UnknownTopicOrPartition) => {
            let mut quota = MutationQuota::new(broker, call.quota_client(), true);
            match auto_create_missing(broker, call.access(), &name, may_create, &mut quota).await {
                // As in Kafka, the topic stays unknown and the client asks again.
                Err(ResponseError::ThrottlingQuotaExceeded) => {
                    Err(ResponseError::UnknownTopicOrPartition)
                }
                created => created,
            }
        }
        found => found,
    };
    found.map_err(|code| Box::new(refused(code).with_name(Some(name))))
}

fn describe(broker: &Broker, topic: &Topic, lost: &BTreeSet<i32>) -> MetadataResponseTopic {
    let partitions =
        (0..topic.partitions.len()).map(|i| describe_partition(broker, topic, i, lost));
    MetadataResponseTopic::default()
        .with_name(Some(TopicName(StrBytes::from_string(topic.name.clone()))))
        .with_topic_id(topic.id)
        .with_is_internal(is_internal(&topic.name))
        .with_partitions(partitions.collect())
}

fn describe_partition(
    broker: &Broker,
    topic: &Topic,
    index: usize,
    lost: &BTreeSet<i32>,
) -> MetadataResponsePartition {
    let placed = &topic.partitions[index];
    let index = i32::try_from(index).unwrap_or(i32::MAX);
    let (code, leader, epoch) = match leader(broker, placed) {
        (_, leader, _) if lost.contains(&leader) => no_leader(),
        leader => leader,
    };
    let replicas = broker.replicas_of(placed);
    MetadataResponsePartition::default()
        .with_error_code(code)
        .with_partition_index(index)
        .with_leader_id(leader.into())
        .with_leader_epoch(epoch)
        .with_replica_nodes(ids(replicas.all))
        .with_isr_nodes(ids(replicas.in_sync))
        .with_offline_replicas(ids(replicas.offline))
}
