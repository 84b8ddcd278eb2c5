//! AlterShareGroupOffsets (91), version 0: sets start offsets of a share group without members, which is created if needed.
//!
//! Dispatch checks Read on the group. Each topic needs Read. The valid partitions are reset together or not at all.
//! After the offset -1, `share.auto.offset.reset` applies again.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic as RequestTopic;
use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as ResponsePartition,
    AlterShareGroupOffsetsResponseTopic as ResponseTopic,
};
use kafka_protocol::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};
use uuid::Uuid;

use super::groups::text;
use crate::call::Call;
use jangbu_base::security::acl::Operation;
use jangbu_broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let response = AlterShareGroupOffsetsResponse::default();
    match alter(broker, call, request).await {
        Ok(topics) => response.with_responses(topics),
        Err((error, message)) => {
            response.with_error_code(error.code()).with_error_message(Some(text(message)))
        }
    }
}

async fn alter(
    broker: &Broker,
    call: &Call,
    request: AlterShareGroupOffsetsRequest,
) -> Result<Vec<ResponseTopic>, (ResponseError, String)> {
    let (group, mut offsets) = (request.group_id.as_str(), BTreeMap::new());
    let topics =
        request.topics.into_iter().map(|topic| check(broker, call, topic, &mut offsets)).collect();
    let detail = format!("{} partitions", offsets.len());
    let mut offsets: Vec<_> =
        offsets.into_iter().map(|((id, index), offset)| (id, index, offset)).collect();
    call.groups().clamp_to_logs(&mut offsets).await;
    call.groups().reset_share_offsets(group, offsets).await?;
    call.access().changed("reset_offsets", group, &detail);
    Ok(topics)
}

/// Adds the valid partitions of a topic to `offsets`, and returns its response.
fn check(
    broker: &Broker,
    call: &Call,
    asked: RequestTopic,
    offsets: &mut BTreeMap<(Uuid, i32), i64>,
) -> ResponseTopic {
    let topic = broker.authorized_topic(call.access(), Operation::Read, asked.topic_name.as_str());
    let (id, count) = topic.as_ref().map_or((Uuid::nil(), 0), |it| (it.id, it.partitions.len()));
    let is_denied = matches!(topic, Err(ResponseError::TopicAuthorizationFailed));
    let partitions = asked.partitions.iter().map(|partition| {
        let index = partition.partition_index;
        let response = ResponsePartition::default().with_partition_index(index);
        let (error, message) = if is_denied {
            (ResponseError::TopicAuthorizationFailed, "the request needs Read on the topic")
        } else if !usize::try_from(index).is_ok_and(|index| index < count) {
            (ResponseError::UnknownTopicOrPartition, "the partition does not exist")
        } else if partition.start_offset < -1 {
            (ResponseError::InvalidRequest, "a start offset must be at least -1")
        } else {
            offsets.insert((id, index), partition.start_offset);
            return response;
        };
        response.with_error_code(error.code()).with_error_message(Some(text(message)))
    });
    ResponseTopic::default()
        .with_partitions(partitions.collect())
        .with_topic_id(id)
        .with_topic_name(asked.topic_name)
}
