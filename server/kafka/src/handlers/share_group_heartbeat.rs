//! ShareGroupHeartbeat (76), version 1: joining, staying in and leaving a share group (KIP-932).
//!
//! Dispatch checks Read on the group. Subscribing needs Describe on every topic.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use super::groups::text;
use super::share_requests::MEMBER_ID_CHARS_MAX;
use crate::call::Call;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Broker;
use jangbu_broker::error_codes::denial_message;
use jangbu_coordinator::groups::ShareBeat;
use jangbu_coordinator::groups::consumer::{self, Heard, Refusal};

/// The longest group id, rack or topic name.
const NAME_BYTES_MAX: usize = 1 << 10;
/// A subscription is one record, which must fit the smallest write limit.
const SUBSCRIPTION_BYTES_MAX: usize = 256 << 10;

pub(crate) async fn handle(
    _: &Broker,
    call: &Call,
    request: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    match heartbeat(call, request).await {
        Ok(heard) => ShareGroupHeartbeatResponse::default()
            .with_member_id(Some(text(heard.member_id)))
            .with_member_epoch(heard.epoch)
            .with_heartbeat_interval_ms(heard.interval_ms)
            .with_assignment(heard.assignment.map(assignment)),
        Err(refusal) => ShareGroupHeartbeatResponse::default()
            .with_error_code(refusal.code.code())
            .with_error_message(Some(text(refusal.message))),
    }
}

fn assignment(assigned: consumer::Assignment) -> Assignment {
    let topics = assigned.into_iter().map(|(id, partitions)| {
        TopicPartitions::default().with_topic_id(id).with_partitions(Vec::from_iter(partitions))
    });
    Assignment::default().with_topic_partitions(topics.collect())
}

async fn heartbeat(call: &Call, request: ShareGroupHeartbeatRequest) -> Result<Heard, Refusal> {
    for topic in request.subscribed_topic_names.iter().flatten() {
        let allowed = call.access().check(Operation::Describe, Resource::Topic(topic));
        allowed.map_err(|code| Refusal::new(code, denial_message(code)))?;
    }
    check(&request).map_err(|message| Refusal::new(ResponseError::InvalidRequest, message))?;
    let names = request.subscribed_topic_names.filter(|_| request.member_epoch >= 0);
    let beat = ShareBeat {
        group: request.group_id.to_string(),
        member_id: request.member_id.to_string(),
        epoch: request.member_epoch,
        rack: request.rack_id.map(|rack| rack.to_string()),
        topics: names.map(|names| names.iter().map(|name| name.to_string()).collect()),
        client_id: call.client_id.as_ref().map(ToString::to_string).unwrap_or_default(),
        client_host: call.client_host.to_string(),
    };
    call.groups().share_heartbeat(&beat).await
}

fn check(request: &ShareGroupHeartbeatRequest) -> Result<(), &'static str> {
    let names = request.subscribed_topic_names.as_deref().unwrap_or_default();
    let rack = request.rack_id.as_deref();
    let ids = [request.group_id.len(), rack.map_or(0, str::len)];
    if request.member_id.trim().is_empty() {
        Err("MemberId can't be empty.")
    } else if request.member_id.chars().count() > MEMBER_ID_CHARS_MAX {
        Err("MemberId must be at most 36 characters.")
    } else if request.group_id.trim().is_empty() {
        Err("GroupId can't be empty.")
    } else if rack.is_some_and(|rack| rack.trim().is_empty()) {
        Err("RackId can't be empty.")
    } else if request.member_epoch == 0 && names.is_empty() {
        Err("SubscribedTopicNames must be set in first request.")
    } else if request.member_epoch < -1 {
        Err("MemberEpoch is invalid.")
    } else if names.iter().map(|name| name.len()).chain(ids).any(|bytes| bytes > NAME_BYTES_MAX) {
        Err("IDs and names must be at most 1024 bytes.")
    } else if names.iter().map(|name| name.len() + 2).sum::<usize>() > SUBSCRIPTION_BYTES_MAX {
        Err("Subscribed topic names must total at most 256 KiB.")
    } else {
        Ok(())
    }
}
