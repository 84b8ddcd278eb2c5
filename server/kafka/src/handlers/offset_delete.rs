//! OffsetDelete (47), version 0: forgets what a group has committed for topics that it does not read (KIP-496).
//!
//! Dispatch checks Delete on the group. Each topic needs Read.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};

use super::groups::{code, shard, stored};
use crate::call::Call;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Broker;

/// The result for each partition, by topic and partition.
type Verdicts = Vec<Vec<Result<(), ResponseError>>>;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: OffsetDeleteRequest,
) -> OffsetDeleteResponse {
    let verdicts = match delete(broker, call, &request).await {
        Ok(verdicts) => verdicts,
        Err(refused) => return OffsetDeleteResponse::default().with_error_code(refused.code()),
    };
    let topics = request.topics.into_iter().zip(verdicts).map(|(topic, verdicts)| {
        let partitions = topic.partitions.into_iter().zip(verdicts).map(|(asked, verdict)| {
            OffsetDeleteResponsePartition::default()
                .with_partition_index(asked.partition_index)
                .with_error_code(code(verdict))
        });
        OffsetDeleteResponseTopic::default()
            .with_name(topic.name)
            .with_partitions(partitions.collect())
    });
    OffsetDeleteResponse::default().with_topics(topics.collect())
}

async fn delete(
    broker: &Broker,
    call: &Call,
    request: &OffsetDeleteRequest,
) -> Result<Verdicts, ResponseError> {
    let group = request.group_id.as_str();
    let shard = shard(call, group)?;
    let count = |name: &str| {
        let allowed = call.access().check(Operation::Read, Resource::Topic(name));
        allowed.map(|()| broker.topic(name).map_or(0, |topic| topic.partitions.len()))
    };
    let counts: Vec<Result<usize, ResponseError>> =
        request.topics.iter().map(|t| count(t.name.as_str())).collect();
    call.groups().check_writable(group)?;
    let mut verdicts: Verdicts = Vec::new();
    let mut chosen: BTreeMap<String, BTreeSet<i32>> = BTreeMap::new();
    let waits = shard.ask(|ask| {
        for (topic, count) in request.topics.iter().zip(counts) {
            let mut of_topic = Vec::new();
            for partition in &topic.partitions {
                let index = partition.partition_index;
                let exists = count.and_then(|count| {
                    let exists = usize::try_from(index).is_ok_and(|index| index < count);
                    exists.then_some(()).ok_or(ResponseError::UnknownTopicOrPartition)
                });
                // What the group as a whole does not allow is told at the top.
                let verdict = match ask.machine.may_delete_offsets(group, topic.name.as_str()) {
                    Ok(()) | Err(ResponseError::GroupSubscribedToTopic) if exists.is_err() => {
                        exists
                    }
                    Err(ResponseError::GroupSubscribedToTopic) => {
                        Err(ResponseError::GroupSubscribedToTopic)
                    }
                    other => Ok(other?),
                };
                if verdict.is_ok() {
                    chosen.entry(topic.name.to_string()).or_default().insert(index);
                }
                of_topic.push(verdict);
            }
            verdicts.push(of_topic);
        }
        if request.topics.is_empty() {
            ask.machine.may_delete_offsets(group, "")?;
        }
        ask.machine.delete_offsets(group, &chosen, ask.table, ask.token, ask.fx);
        Ok(())
    })?;
    stored(broker, waits).await?;
    for (topic, partitions) in &chosen {
        let detail = format!("topic={topic}, partitions={partitions:?}");
        call.access().changed("delete_offsets", group, &detail);
    }
    Ok(verdicts)
}
