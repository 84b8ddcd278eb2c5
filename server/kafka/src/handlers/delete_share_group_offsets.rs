//! DeleteShareGroupOffsets (92), version 0: deletes the delivery state that a share group without members has for topics.
//!
//! Dispatch checks Delete on the group. Each topic needs Read.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as ResponseTopic;
use kafka_protocol::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};
use uuid::Uuid;

use super::groups::text;
use super::topics::each_once;
use crate::call::Call;
use jangbu_base::security::acl::Operation;
use jangbu_broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let response = DeleteShareGroupOffsetsResponse::default();
    match delete(broker, call, request).await {
        Ok(topics) => response.with_responses(topics),
        Err((error, message)) => {
            response.with_error_code(error.code()).with_error_message(message.map(text))
        }
    }
}

async fn delete(
    broker: &Broker,
    call: &Call,
    request: DeleteShareGroupOffsetsRequest,
) -> Result<Vec<ResponseTopic>, (ResponseError, Option<String>)> {
    let explained = |(error, message): (ResponseError, String)| (error, Some(message));
    let group = request.group_id.as_str();
    let stored = stored_topics(call, group).map_err(|error| (error, None))?;
    let (mut responses, mut deleted) = (Vec::new(), Vec::new());
    for (asked, _) in each_once(request.topics, |topic| topic.topic_name.clone()) {
        let topic =
            broker.authorized_topic(call.access(), Operation::Read, asked.topic_name.as_str());
        let response = ResponseTopic::default().with_topic_name(asked.topic_name);
        let (error, message) = match topic {
            Ok(topic) if stored.contains(&topic.id) => {
                responses.push(response.with_topic_id(topic.id));
                deleted.push(topic);
                continue;
            }
            Ok(_) => {
                (ResponseError::UnknownTopicOrPartition, "the group has no offsets for the topic")
            }
            Err(error @ ResponseError::UnknownTopicOrPartition) => {
                (error, "the topic does not exist")
            }
            Err(error) => (error, "the request needs Read on the topic"),
        };
        responses
            .push(response.with_error_code(error.code()).with_error_message(Some(text(message))));
    }
    let ids = deleted.iter().map(|topic| topic.id).collect();
    call.groups().delete_share_offsets(group, ids).await.map_err(explained)?;
    for topic in deleted {
        call.access().changed("delete_offsets", group, &format!("topic={}", topic.name));
    }
    Ok(responses)
}

fn stored_topics(call: &Call, group: &str) -> Result<BTreeSet<Uuid>, ResponseError> {
    match call.shares().store.states(group) {
        // The deletion says whether the group is missing or of another type.
        Err(ResponseError::GroupIdNotFound) => Ok(BTreeSet::new()),
        states => Ok(states?.into_iter().map(|(topic, ..)| topic).collect()),
    }
}
