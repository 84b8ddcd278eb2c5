//! OffsetFetch (9), versions 1 to 10: committed offsets, of several groups at a time from version 8 on.
//!
//! Version 10 has ids of topics instead of names: they become names here, and names ids again in the response.
//!
//! Invariants:
//! - A response covers every commit that any node has acknowledged before the request.
//! - What was committed for a topic is not returned for a later one of the same name.
//! - With `require_stable`, a partition with a pending transactional offset gets `UNSTABLE_OFFSET_COMMIT` (KIP-447).
//! - It needs Describe on the group and on each topic. A request for all offsets leaves out the other topics.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::BytesMut;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{GroupId, OffsetFetchRequest, OffsetFetchResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::groups::text;
use super::topics::each_once;
use crate::call::{Call, Refused, Responding};
use jangbu_base::protocol::extra_versions::offsets::{decode_fetch_v10, encode_fetch_v10};
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Broker;
use jangbu_broker::access::Access;
use jangbu_coordinator::groups::Committed;

/// Several groups, each with its topics.
const VERSION_GROUPS: i16 = 8;
/// An error is told for the whole request, and null stands for all topics.
const VERSION_TOP_ERROR: i16 = 2;
/// Topics are named by id from this version on.
const VERSION_TOPIC_IDS: i16 = 10;

/// Topics and their partitions; nothing stands for all that are committed.
type Asked = Option<Vec<(TopicName, Vec<i32>)>>;
/// The committed offset of a partition, if any, or the partition's error.
type Fetched = Result<Option<Committed>, ResponseError>;
/// What was committed for each partition, by topic.
type Found = Vec<(TopicName, Vec<(i32, Fetched)>)>;

/// Who asks, and how.
#[derive(Clone, Copy)]
struct Reader<'a> {
    /// A member of a consumer group may give its id and epoch.
    member: Option<&'a str>,
    epoch: i32,
    require_stable: bool,
}

/// Decodes, looks up and responds.
///
/// # Errors
/// [`Refused`] when the request does not decode.
pub(crate) async fn handle(broker: Arc<Broker>, call: Call) -> Result<Responding, Refused> {
    let response = if call.version >= VERSION_TOPIC_IDS {
        let request = call.decode_by(decode_fetch_v10)?;
        let (mut groups, mut told) = (Vec::with_capacity(request.groups.len()), Told::new());
        for ((_, asked), _) in each_once((0..).zip(request.groups), all_once) {
            groups.push(
                of_group_by_ids(&broker, &call, asked, request.require_stable, &mut told).await,
            );
        }
        let response = OffsetFetchResponse::default().with_groups(groups);
        let mut body = BytesMut::new();
        encode_fetch_v10(&response, &mut body).map_err(|e| call.malformed(e))?;
        call.respond_raw([body.freeze()], call.version)?.with_errors_of(&response)
    } else {
        call.respond(&build_response(&broker, &call, call.decode()?).await)?
    };
    Ok(Responding::Now(Some(response)))
}

async fn build_response(
    broker: &Broker,
    call: &Call,
    request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    if call.version >= VERSION_GROUPS {
        let (mut groups, mut told) = (Vec::with_capacity(request.groups.len()), Told::new());
        for ((_, asked), _) in each_once((0..).zip(request.groups), all_once) {
            groups.push(of_group(broker, call, asked, request.require_stable, &mut told).await);
        }
        return OffsetFetchResponse::default().with_groups(groups);
    }
    let asked: Asked = request
        .topics
        .map(|topics| topics.into_iter().map(|t| (t.name, t.partition_indexes)).collect());
    // Before version 2 there is no way to ask for all.
    let asked =
        if call.version < VERSION_TOP_ERROR { Some(asked.unwrap_or_default()) } else { asked };
    let nobody = Reader { member: None, epoch: -1, require_stable: request.require_stable };
    let group = request.group_id.as_str();
    let asked = asked.map(|topics| once(group, topics, &mut Told::new()));
    match fetch(broker, call, group, nobody, asked.clone()).await {
        Ok(found) => {
            let topics = found.into_iter().map(|(name, partitions)| topic(name, partitions));
            OffsetFetchResponse::default().with_topics(topics.collect())
        }
        Err(refused) if call.version >= VERSION_TOP_ERROR => {
            OffsetFetchResponse::default().with_error_code(refused.code())
        }
        Err(refused) => {
            let nothing =
                |partitions: Vec<i32>| partitions.into_iter().map(|p| (p, Err(refused))).collect();
            let topics = asked.unwrap_or_default().into_iter();
            let topics = topics.map(|(name, p)| topic(name, nothing(p)));
            OffsetFetchResponse::default().with_topics(topics.collect())
        }
    }
}

async fn of_group(
    broker: &Broker,
    call: &Call,
    asked: OffsetFetchRequestGroup,
    require_stable: bool,
    told: &mut Told,
) -> OffsetFetchResponseGroup {
    let topics: Asked = asked
        .topics
        .map(|topics| topics.into_iter().map(|t| (t.name, t.partition_indexes)).collect());
    let response = OffsetFetchResponseGroup::default();
    let reader =
        Reader { member: asked.member_id.as_deref(), epoch: asked.member_epoch, require_stable };
    let group = asked.group_id.as_str();
    let topics = topics.map(|topics| once(group, topics, told));
    let response = match fetch(broker, call, group, reader, topics).await {
        Ok(found) => {
            let topic = |(name, partitions): (TopicName, Vec<_>)| {
                let partitions =
                    partitions.into_iter().map(|(p, found)| partitions_entry(p, found));
                OffsetFetchResponseTopics::default()
                    .with_name(name)
                    .with_partitions(partitions.collect())
            };
            response.with_topics(found.into_iter().map(topic).collect())
        }
        Err(refused) => response.with_error_code(refused.code()),
    };
    response.with_group_id(asked.group_id)
}

/// The same by ids. An id that no topic has (any more) is an error where it is asked for; where all offsets are, those of
/// topics without an id are left out.
async fn of_group_by_ids(
    broker: &Broker,
    call: &Call,
    mut asked: OffsetFetchRequestGroup,
    require_stable: bool,
    told: &mut Told,
) -> OffsetFetchResponseGroup {
    let mut unknown = Vec::new();
    if let Some(topics) = asked.topics.take() {
        let mut known = Vec::with_capacity(topics.len());
        for topic in topics {
            match broker.topic_by_id(topic.topic_id) {
                Some(found) => known.push(topic.with_name(TopicName(text(found.name.as_str())))),
                None => unknown.push(topic),
            }
        }
        asked.topics = Some(known);
    }
    let ids: Option<Vec<Uuid>> =
        asked.topics.as_ref().map(|topics| topics.iter().map(|topic| topic.topic_id).collect());
    let mut response = of_group(broker, call, asked, require_stable, told).await;
    if response.error_code != 0 {
        return response;
    }
    let found = std::mem::take(&mut response.topics).into_iter();
    response.topics = match ids {
        Some(ids) => found.zip(ids).map(|(topic, id)| topic.with_topic_id(id)).collect(),
        None => found
            .filter_map(|topic| {
                let id = broker.topic(topic.name.as_str())?.id;
                Some(topic.with_topic_id(id))
            })
            .collect(),
    };
    response.topics.extend(unknown.into_iter().map(unknown_topic));
    response
}

fn unknown_topic(asked: OffsetFetchRequestTopics) -> OffsetFetchResponseTopics {
    let partition = |p| partitions_entry(p, Err(ResponseError::UnknownTopicId));
    OffsetFetchResponseTopics::default()
        .with_topic_id(asked.topic_id)
        .with_partitions(asked.partition_indexes.into_iter().map(partition).collect())
}

/// What a group has committed for what is asked.
async fn fetch(
    broker: &Broker,
    call: &Call,
    group: &str,
    reader: Reader<'_>,
    asked: Asked,
) -> Result<Found, ResponseError> {
    let wants_all = asked.is_none();
    call.access().check(Operation::Describe, Resource::Group(group))?;
    let mut found = look_up(call, group, reader, asked).await?;
    hide_denied(call.access(), &mut found, wants_all);
    let is_earlier = |topic: &TopicName, committed: &Committed| {
        broker.topic(topic.as_str()).is_some_and(|topic| !committed.is_of(topic.id))
    };
    let is_doubtful = |(topic, partitions): &(TopicName, Vec<(i32, Fetched)>)| {
        partitions.iter().any(|(_, value)| matches!(value, Ok(Some(v)) if is_earlier(topic, v)))
    };
    if found.iter().any(is_doubtful) {
        // Or the topic of the commit is the later one, and this node has not heard of it.
        let known = broker.controller.linearize().await;
        known.map_err(|_| ResponseError::CoordinatorNotAvailable)?;
        leave_out(&mut found, wants_all, is_earlier);
    }
    skip_gaps(broker, &mut found);
    Ok(found)
}

/// Moves the offsets in a gap to its end, so that clients which subtract offsets do not take the gap for lag.
fn skip_gaps(broker: &Broker, found: &mut Found) {
    for (name, partitions) in found {
        let Some(topic) = broker.topic(name.as_str()) else { continue };
        for (index, value) in partitions {
            let (Ok(Some(committed)), Some(placed)) = (value, topic.partition(*index)) else {
                continue;
            };
            let offset = broker.gaps(placed).skip(committed.offset);
            if offset != committed.offset {
                // Its epoch ends before the gap, which a consumer would take for a truncation.
                (committed.offset, committed.leader_epoch) = (offset, -1);
            }
        }
    }
}

/// Removes the offsets of topics that the caller may not describe. Topics that the request names keep their position.
fn hide_denied(access: &Access, found: &mut Found, wants_all: bool) {
    if wants_all {
        found.retain(|(topic, _)| access.allows(Operation::Describe, Resource::Topic(topic)));
        return;
    }
    for (topic, partitions) in found {
        if let Err(code) = access.check(Operation::Describe, Resource::Topic(topic)) {
            for (_, value) in partitions {
                *value = Err(code);
            }
        }
    }
}

/// Partitions of groups that a response has already.
type Told = BTreeSet<(String, TopicName, i32)>;

/// Each partition of a group once in a response: what was committed for it may have far more bytes than its number.
fn once(
    group: &str,
    mut topics: Vec<(TopicName, Vec<i32>)>,
    told: &mut Told,
) -> Vec<(TopicName, Vec<i32>)> {
    for (topic, partitions) in &mut topics {
        partitions.retain(|partition| told.insert((group.to_owned(), topic.clone(), *partition)));
    }
    topics
}

/// Tells groups apart of which all offsets are asked for; others have what they name told once.
fn all_once((at, asked): &(usize, OffsetFetchRequestGroup)) -> (GroupId, Option<usize>) {
    (asked.group_id.clone(), asked.topics.as_ref().map(|_| *at))
}

/// Takes out what does not count. Where all was asked for, nothing is said of it.
fn leave_out(found: &mut Found, wants_all: bool, is_void: impl Fn(&TopicName, &Committed) -> bool) {
    for (topic, partitions) in &mut *found {
        for (_, value) in &mut *partitions {
            if let Ok(value) = value {
                value.take_if(|value| is_void(topic, value));
            }
        }
        partitions.retain(|(_, value)| *value != Ok(None) || !wants_all);
    }
    found.retain(|(_, partitions)| !partitions.is_empty() || !wants_all);
}

async fn look_up(
    call: &Call,
    group: &str,
    Reader { member, epoch, require_stable }: Reader<'_>,
    asked: Asked,
) -> Result<Found, ResponseError> {
    let shard = call.groups().shard(group)?;
    shard.linearize().await?;
    shard.act(|ask| {
        ask.machine.may_fetch(group, member, epoch)?;
        let stored = ask.table.get(group);
        let find = |topic: &str, p: i32| -> Fetched {
            let Some(stored) = stored else { return Ok(None) };
            if require_stable && stored.pending.contains(topic, p) {
                return Err(ResponseError::UnstableOffsetCommit);
            }
            Ok(stored.offsets.get(topic, p).cloned())
        };
        Ok(match asked {
            Some(topics) => topics
                .into_iter()
                .map(|(name, partitions)| {
                    let found =
                        partitions.into_iter().map(|p| (p, find(name.as_str(), p))).collect();
                    (name, found)
                })
                .collect(),
            None => {
                let mut found: Found = Vec::new();
                // As in Kafka, a partition that has only pending offsets is not listed.
                for (topic, partition, _) in stored.iter().flat_map(|stored| stored.offsets.iter())
                {
                    if found.last().is_none_or(|(name, _)| name.as_str() != topic) {
                        found.push((TopicName(text(topic)), Vec::new()));
                    }
                    if let Some((_, partitions)) = found.last_mut() {
                        partitions.push((partition, find(topic, partition)));
                    }
                }
                found
            }
        })
    })?
}

fn partitions_entry(partition: i32, found: Fetched) -> OffsetFetchResponsePartitions {
    let (offset, epoch, metadata, code) = parts(found);
    OffsetFetchResponsePartitions::default()
        .with_partition_index(partition)
        .with_committed_offset(offset)
        .with_committed_leader_epoch(epoch)
        .with_metadata(Some(metadata))
        .with_error_code(code)
}

fn topic(name: TopicName, partitions: Vec<(i32, Fetched)>) -> OffsetFetchResponseTopic {
    let entry = |(partition, found): (i32, Fetched)| {
        let (offset, epoch, metadata, code) = parts(found);
        OffsetFetchResponsePartition::default()
            .with_partition_index(partition)
            .with_committed_offset(offset)
            .with_committed_leader_epoch(epoch)
            .with_metadata(Some(metadata))
            .with_error_code(code)
    };
    let partitions = partitions.into_iter().map(entry).collect();
    OffsetFetchResponseTopic::default().with_name(name).with_partitions(partitions)
}

/// Offset, leader epoch, metadata and error code; -1 says that nothing is committed.
fn parts(found: Fetched) -> (i64, i32, StrBytes, i16) {
    match found {
        Ok(Some(found)) => (found.offset, found.leader_epoch, text(found.metadata), 0),
        Ok(None) => (-1, -1, StrBytes::default(), 0),
        Err(error) => (-1, -1, StrBytes::default(), error.code()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_that_is_named_again_is_told_once() {
        let topic = |name, partitions: &[i32]| (TopicName(text(name)), partitions.to_vec());
        let asked = vec![topic("t", &[0, 1, 0]), topic("u", &[0]), topic("t", &[1, 2])];
        let mut told = Told::new();
        let first = once("g", asked.clone(), &mut told);
        assert_eq!(first, [topic("t", &[0, 1]), topic("u", &[0]), topic("t", &[2])]);
        assert!(once("g", asked.clone(), &mut told).iter().all(|(_, left)| left.is_empty()));
        assert_eq!(once("h", asked, &mut told), first);
    }

    #[test]
    fn what_was_committed_for_an_earlier_topic_does_not_count() {
        let (earlier, now) = (Uuid::from_u128(1), Uuid::from_u128(2));
        let committed = |topic_id: Uuid| {
            let (metadata, expires_ms) = (String::new(), None);
            let (offset, leader_epoch, committed_ms) = (7, -1, 0);
            Committed { offset, leader_epoch, metadata, committed_ms, expires_ms, topic_id }
        };
        let partitions = [earlier, now, Uuid::nil()].map(|id| Ok(Some(committed(id))));
        let found: Found = vec![
            (TopicName(text("t")), (0..).zip(partitions).collect()),
            (TopicName(text("u")), vec![(0, Ok(Some(committed(earlier))))]),
        ];
        let named = vec![("t", 0, false), ("t", 1, true), ("t", 2, true), ("u", 0, false)];
        for (wants_all, told) in [(false, named), (true, vec![("t", 1, true), ("t", 2, true)])] {
            let mut found = found.clone();
            leave_out(&mut found, wants_all, |_, committed| !committed.is_of(now));
            let rows = found.iter().flat_map(|(topic, partitions)| {
                partitions.iter().map(|(p, value)| (topic.as_str(), *p, *value != Ok(None)))
            });
            assert_eq!(rows.collect::<Vec<_>>(), told);
        }
    }
}
