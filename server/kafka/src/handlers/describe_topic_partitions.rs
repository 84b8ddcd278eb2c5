//! DescribeTopicPartitions (75), version 0: partitions of topics, page by page (KIP-966).

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponsePartition as Partition,
    DescribeTopicPartitionsResponseTopic as TopicEntry,
};
use kafka_protocol::messages::{
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::metadata::{add_offline, ids, leader};
use crate::call::Call;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Broker;
use jangbu_broker::topics::is_valid_name;
use jangbu_controller::Topic;

/// Partitions in one response at most, as Kafka's `max.request.partition.size.limit`.
const PARTITIONS_MAX: i32 = 2000;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: DescribeTopicPartitionsRequest,
) -> DescribeTopicPartitionsResponse {
    if !has_valid_cursor(&request) {
        let refused = request.topics.into_iter().map(|topic| {
            let entry = TopicEntry::default().with_name(Some(topic.name));
            entry.with_error_code(ResponseError::InvalidRequest.code())
        });
        return DescribeTopicPartitionsResponse::default().with_topics(refused.collect());
    }
    let access = call.access();
    let mut names: Vec<String> = request.topics.iter().map(|t| t.name.to_string()).collect();
    if names.is_empty() {
        names = broker.controller.image().topics().map(|t| t.name.clone()).collect();
        names.retain(|name| access.allows(Operation::Describe, Resource::Topic(name)));
    }
    names.sort();
    names.dedup();
    let (first_topic, mut first_partition) = match &request.cursor {
        Some(cursor) => (cursor.topic_name.to_string(), cursor.partition_index),
        None => (String::new(), 0),
    };
    let mut left = request.response_partition_limit.clamp(1, PARTITIONS_MAX);
    let mut response = DescribeTopicPartitionsResponse::default();
    for name in names.into_iter().filter(|name| *name >= first_topic) {
        let start = if name == first_topic { std::mem::take(&mut first_partition) } else { 0 };
        if left == 0 {
            response.next_cursor = Some(cursor(&name, start));
            break;
        }
        let topic = broker.authorized_topic(access, Operation::Describe, &name);
        let count = topic.as_ref().map_or(0, |t| i32::try_from(t.partitions.len()).unwrap_or(0));
        let end = count.min(start.saturating_add(left));
        response.topics.push(entry(broker, call, &name, topic, start..end));
        left -= (end - start).max(0);
        if end < count {
            response.next_cursor = Some(cursor(&name, end));
            break;
        }
    }
    let lacking = broker.without_listener(&call.origin.listener);
    for partition in response.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        add_offline(&mut partition.offline_replicas, &partition.replica_nodes, &lacking);
        if lacking.contains(&partition.leader_id.0) {
            partition.leader_id = (-1).into();
        }
    }
    response
}

fn has_valid_cursor(request: &DescribeTopicPartitionsRequest) -> bool {
    request.cursor.as_ref().is_none_or(|cursor| {
        let is_named = request.topics.iter().any(|topic| topic.name == cursor.topic_name);
        cursor.partition_index >= 0 && (is_named || request.topics.is_empty())
    })
}

fn cursor(name: &str, partition: i32) -> Cursor {
    Cursor::default().with_topic_name(topic_name(name)).with_partition_index(partition)
}

fn topic_name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}

fn entry(
    broker: &Broker,
    call: &Call,
    name: &str,
    topic: Result<Arc<Topic>, ResponseError>,
    range: std::ops::Range<i32>,
) -> TopicEntry {
    let mut entry = TopicEntry::default().with_name(Some(topic_name(name)));
    if !matches!(topic, Err(ResponseError::TopicAuthorizationFailed)) {
        entry.topic_authorized_operations = call.access().operations(Resource::Topic(name));
    }
    let topic = match topic {
        Ok(topic) => topic,
        Err(ResponseError::UnknownTopicOrPartition) if !is_valid_name(name) => {
            return entry.with_error_code(ResponseError::InvalidTopicException.code());
        }
        Err(code) => return entry.with_error_code(code.code()),
    };
    entry
        .with_topic_id(topic.id)
        .with_is_internal(jangbu_broker::topics::is_internal(&topic.name))
        .with_partitions(range.map(|index| partition(broker, &topic, index)).collect())
}

fn partition(broker: &Broker, topic: &Topic, index: i32) -> Partition {
    let entry = Partition::default().with_partition_index(index);
    let placed = topic.partition(index);
    let Some(placed) = placed else {
        return entry.with_error_code(ResponseError::UnknownTopicOrPartition.code());
    };
    let (code, leader, epoch) = leader(broker, placed);
    let replicas = broker.replicas_of(placed);
    entry
        .with_error_code(code)
        .with_leader_id(leader.into())
        .with_leader_epoch(epoch)
        .with_replica_nodes(ids(replicas.all))
        .with_isr_nodes(ids(replicas.in_sync))
        .with_offline_replicas(ids(replicas.offline))
        .with_eligible_leader_replicas(Some(vec![]))
        .with_last_known_elr(Some(vec![]))
}
