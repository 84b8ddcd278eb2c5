//! DescribeShareGroupOffsets (90), versions 0 and 1: the start offsets of share groups (KIP-932) and their lag (KIP-1226).
//!
//! Needs Describe on each group and topic. As in Kafka, an unknown group, topic or partition has the offset -1 and no error.
//! A tagged field counts the parked records, if the request has that tag.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup as RequestGroup,
    DescribeShareGroupOffsetsRequestTopic as RequestTopic,
};
use kafka_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as ResponseGroup,
    DescribeShareGroupOffsetsResponsePartition as ResponsePartition,
    DescribeShareGroupOffsetsResponseTopic as ResponseTopic,
};
use kafka_protocol::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, TopicName,
};
use kafka_protocol::protocol::Decodable;

use super::groups::{code, text};
use super::topics::each_once;
use crate::call::{Call, Refused, Responding};
use jangbu_base::protocol::extra_versions::share::encode_offsets_v1;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Broker;
use jangbu_coordinator::share::backlog::{Backlog, by_topic};
use jangbu_wire::messages::PARKED_TAG;

/// An offset or lag that is not known.
const UNKNOWN: i64 = -1;

/// # Errors
/// [`Refused`] when the request does not decode.
pub(crate) async fn handle(broker: Arc<Broker>, call: Call) -> Result<Responding, Refused> {
    let request = call.decode_by(|body| DescribeShareGroupOffsetsRequest::decode(body, 0))?;
    let wants_parked = request.unknown_tagged_fields.contains_key(&PARKED_TAG);
    // Repeating a group must multiply neither the work nor a response with all its partitions.
    let key = |(at, group): &(usize, RequestGroup)| {
        (group.group_id.clone(), group.topics.is_some().then_some(*at))
    };
    let (mut found, mut groups, mut lags) = (HashMap::new(), Vec::new(), Vec::new());
    for ((_, asked), _) in each_once(request.groups.into_iter().enumerate(), key) {
        let id = asked.group_id;
        if !found.contains_key(&id) {
            let backlogs = look_up(&call, id.as_str()).await;
            found.insert(id.clone(), backlogs);
        }
        let group = ResponseGroup::default().with_group_id(id.clone());
        groups.push(match (&found[&id], asked.topics) {
            (Err(error), _) => group.with_error_code(error.code()).with_error_message(None),
            (Ok(backlogs), None) => group.with_topics(all_topics(&call, backlogs, &mut lags)),
            (Ok(backlogs), Some(topics)) => {
                let named = |topic| named_topic(&broker, &call, topic, backlogs, &mut lags);
                group.with_topics(topics.into_iter().map(named).collect())
            }
        });
    }
    if !wants_parked {
        let topics = groups.iter_mut().flat_map(|group| &mut group.topics);
        topics.flat_map(|it| &mut it.partitions).for_each(|it| it.unknown_tagged_fields.clear());
    }
    let response = DescribeShareGroupOffsetsResponse::default().with_groups(groups);
    if call.version == 0 {
        return call.respond_now(&response);
    }
    let mut body = BytesMut::new();
    encode_offsets_v1(&response, &lags, &mut body).map_err(|error| call.malformed(error))?;
    let encoded = call.respond_raw([body.freeze()], call.version)?;
    Ok(Responding::Now(Some(encoded.with_errors_of(&response))))
}

async fn look_up(call: &Call, group: &str) -> Result<Vec<Backlog>, ResponseError> {
    call.access().check(Operation::Describe, Resource::Group(group))?;
    match call.shares().store.backlogs_of(group).await {
        Err(ResponseError::GroupIdNotFound | ResponseError::InvalidGroupId) => Ok(Vec::new()),
        found => found,
    }
}

fn all_topics(call: &Call, backlogs: &[Backlog], lags: &mut Vec<i64>) -> Vec<ResponseTopic> {
    let visible = by_topic(backlogs).filter(|(topic, _)| {
        call.access().allows(Operation::Describe, Resource::Topic(&topic.name))
    });
    let topics = visible.map(|(topic, backlogs)| {
        let partitions = backlogs.iter().map(|one| partition(one.index, Some(one), lags));
        ResponseTopic::default()
            .with_topic_name(TopicName(text(topic.name.clone())))
            .with_topic_id(topic.id)
            .with_partitions(partitions.collect())
    });
    topics.collect()
}

fn named_topic(
    broker: &Broker,
    call: &Call,
    asked: RequestTopic,
    backlogs: &[Backlog],
    lags: &mut Vec<i64>,
) -> ResponseTopic {
    let name = asked.topic_name.as_str();
    let allowed = call.access().check(Operation::Describe, Resource::Topic(name));
    let id = allowed.ok().and_then(|()| broker.topic(name)).map(|topic| topic.id);
    let partitions = asked.partitions.iter().map(|&index| {
        let at = backlogs
            .binary_search_by_key(&(name, index), |one| (one.topic.name.as_str(), one.index));
        let backlog = at.ok().map(|at| &backlogs[at]).filter(|one| Some(one.topic.id) == id);
        partition(index, backlog, lags).with_error_code(code(allowed))
    });
    ResponseTopic::default()
        .with_partitions(partitions.collect())
        .with_topic_id(id.unwrap_or_default())
        .with_topic_name(asked.topic_name)
}

/// Appends the lag to `lags`, because the protocol crate's type has no field for it.
fn partition(index: i32, backlog: Option<&Backlog>, lags: &mut Vec<i64>) -> ResponsePartition {
    lags.push(backlog.and_then(|backlog| backlog.lag).unwrap_or(UNKNOWN));
    let parked = backlog.map(|backlog| backlog.parked).filter(|count| *count > 0);
    let tagged = parked.map(|count| (PARKED_TAG, Bytes::copy_from_slice(&count.to_be_bytes())));
    ResponsePartition::default()
        .with_unknown_tagged_fields(tagged.into_iter().collect())
        .with_partition_index(index)
        .with_start_offset(backlog.map_or(UNKNOWN, |backlog| backlog.start))
        .with_leader_epoch(backlog.map_or(0, |backlog| backlog.leader_epoch))
}
