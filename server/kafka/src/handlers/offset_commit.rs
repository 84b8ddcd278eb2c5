//! OffsetCommit (8), versions 1 to 10: how far a group has read, acknowledged once it is stored on a majority.
//!
//! A partition that cannot be committed is refused by itself; who may commit is asked of the whole request. The commits of a
//! connection reach the log in their order, but one does not wait for the response to the one before: they share syncs.
//!
//! Needs Read on the group and on each topic.

use std::sync::Arc;

use bytes::BytesMut;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};
use tokio::sync::oneshot;
use uuid::Uuid;

use super::groups::{caller, code, stored};
use crate::call::{Call, Refused, Responding, Response};
use jangbu_base::protocol::extra_versions::offsets::{
    CommitV1, decode_commit_v1, decode_commit_v10, encode_commit_v10,
};
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::{Broker, now_ms};
use jangbu_controller::Topic;
use jangbu_coordinator::groups::effects::Reply;
use jangbu_coordinator::groups::{Commit, Committed, Shard};

/// The generation may be the epoch of a member of a consumer group from this version on.
const VERSION_MEMBER_EPOCH: i16 = 9;
/// Topics are named by id from this version on.
const VERSION_TOPIC_IDS: i16 = 10;

/// Offsets with their topics and partitions.
type Offsets = Vec<(String, i32, Committed)>;

/// Decodes and commits; the response follows when that is stored.
///
/// # Errors
/// [`Refused`] when the request does not decode.
pub(crate) async fn handle(broker: Arc<Broker>, call: Call) -> Result<Responding, Refused> {
    let (request, timestamps) = match call.version {
        1 => {
            let CommitV1 { request, timestamps } = call.decode_by(decode_commit_v1)?;
            (request, timestamps)
        }
        VERSION_TOPIC_IDS => (call.decode_by(decode_commit_v10)?, Vec::new()),
        _ => (call.decode()?, Vec::new()),
    };
    if let Err(denied) = call.access().check(Operation::Read, Resource::Group(&request.group_id)) {
        let count = request.topics.iter().map(|topic| topic.partitions.len()).sum();
        let response = response(request, vec![None; count], Err(denied));
        return Ok(Responding::Now(Some(encode(&call, &response)?)));
    }
    let (offsets, refused) = check_all(&broker, &call, &request, &timestamps);
    if offsets.is_empty() && refused.contains(&Some(ResponseError::TopicAuthorizationFailed)) {
        // Nothing is left to commit, and an empty commit would create the group.
        return Ok(Responding::Now(Some(encode(&call, &response(request, refused, Ok(())))?)));
    }
    let shard = call.groups().shard(request.group_id.as_str());
    let partitions = offsets.len();
    let waits = shard.clone().and_then(|shard| commit(&shard, &call, &request, offsets));
    let responding = async move {
        let committed = async { stored(&broker, waits?).await }.await;
        let group = request.group_id.as_str();
        let is_memberless = request.generation_id_or_member_epoch < 0 && partitions > 0;
        if committed.is_ok() && is_memberless && call.origin.begins_to_commit(group) {
            call.access().changed("reset_offsets", group, &format!("{partitions} partitions"));
        }
        let response = response(request, refused, committed);
        // Encoding our own response fails only on lengths that no request of bounded size leads to.
        encode(&call, &response).inspect_err(|error| jangbu_log::error!(%error)).ok()
    };
    // One connection must not fill the queue that many groups share.
    if shard.is_ok_and(|shard| shard.is_busy()) {
        return Ok(Responding::Now(responding.await));
    }
    Ok(Responding::Later(Box::pin(responding)))
}

fn encode(call: &Call, response: &OffsetCommitResponse) -> Result<Response, Refused> {
    match call.version {
        // The response of version 2 has the same bytes.
        1 => call.respond_as(response, 2),
        VERSION_TOPIC_IDS => {
            let mut body = BytesMut::new();
            encode_commit_v10(response, &mut body).map_err(|e| call.malformed(e))?;
            Ok(call.respond_raw([body.freeze()], call.version)?.with_errors_of(response))
        }
        _ => call.respond(response),
    }
}

/// What can be committed, and for each partition of the request why it cannot.
/// `timestamps` say when each offset counts as committed, where the client tells. None may be in the future.
fn check_all(
    broker: &Broker,
    call: &Call,
    request: &OffsetCommitRequest,
    timestamps: &[Vec<i64>],
) -> (Offsets, Vec<Option<ResponseError>>) {
    let now_ms = now_ms();
    // From version 2 to 4 the client may say how long the offset is kept.
    let expires_ms =
        (request.retention_time_ms >= 0).then(|| now_ms.saturating_add(request.retention_time_ms));
    let mut offsets = Vec::new();
    let mut refused = Vec::new();
    for (t, asked) in request.topics.iter().enumerate() {
        let id = (call.version >= VERSION_TOPIC_IDS).then_some(asked.topic_id);
        let topic = find(broker, call, id, &asked.name);
        for (p, partition) in asked.partitions.iter().enumerate() {
            let topic = topic.as_ref().map_err(|unknown| *unknown);
            let checked = topic.and_then(|topic| {
                check(call, topic, partition.partition_index, metadata(partition))
            });
            refused.push(checked.err());
            if let Ok(topic) = checked {
                let told = timestamps.get(t).and_then(|times| times.get(p)).copied();
                let committed = Committed {
                    offset: partition.committed_offset,
                    leader_epoch: partition.committed_leader_epoch,
                    metadata: metadata(partition).to_owned(),
                    committed_ms: told.filter(|told| (0..=now_ms).contains(told)).unwrap_or(now_ms),
                    expires_ms,
                    topic_id: topic.id,
                };
                offsets.push((topic.name.clone(), partition.partition_index, committed));
            }
        }
    }
    (offsets, refused)
}

fn response(
    request: OffsetCommitRequest,
    refused: Vec<Option<ResponseError>>,
    committed: Result<(), ResponseError>,
) -> OffsetCommitResponse {
    let mut codes = refused.into_iter().map(|refused| match refused {
        // Who may commit is asked before how much is said with it.
        Some(ResponseError::OffsetMetadataTooLarge) if committed.is_err() => code(committed),
        Some(refused) => refused.code(),
        None => code(committed),
    });
    let topics = request.topics.into_iter().map(|topic| of_topic(topic, &mut codes)).collect();
    OffsetCommitResponse::default().with_topics(topics)
}

/// The topic that is asked for, by its name or its id, if the caller may read it.
pub(super) fn find(
    broker: &Broker,
    call: &Call,
    id: Option<Uuid>,
    name: &str,
) -> Result<Arc<Topic>, ResponseError> {
    let authorize = |name: &str| call.access().check(Operation::Read, Resource::Topic(name));
    if let Some(id) = id {
        let topic = broker.topic_by_id(id).ok_or(ResponseError::UnknownTopicId)?;
        authorize(&topic.name)?;
        return Ok(topic);
    }
    authorize(name)?;
    broker.topic(name).ok_or(ResponseError::UnknownTopicOrPartition)
}

fn metadata(partition: &OffsetCommitRequestPartition) -> &str {
    partition.committed_metadata.as_deref().unwrap_or_default()
}

/// Checks that the partition exists and that the metadata is within its limit.
pub(super) fn check<'a>(
    call: &Call,
    topic: &'a Topic,
    partition: i32,
    metadata: &str,
) -> Result<&'a Topic, ResponseError> {
    let index = usize::try_from(partition).unwrap_or(usize::MAX);
    if index >= topic.partitions.len() {
        return Err(ResponseError::UnknownTopicOrPartition);
    }
    // Kafka counts as Java does.
    if metadata.encode_utf16().count() > call.groups().limits().metadata_bytes_max {
        return Err(ResponseError::OffsetMetadataTooLarge);
    }
    Ok(topic)
}

fn commit(
    shard: &Shard,
    call: &Call,
    request: &OffsetCommitRequest,
    offsets: Offsets,
) -> Result<oneshot::Receiver<Reply>, ResponseError> {
    let group = request.group_id.as_str();
    call.groups().check_writable(group)?;
    let instance = request.group_instance_id.as_ref();
    let caller = caller(&request.member_id, instance, request.generation_id_or_member_epoch);
    let commit = Commit { caller, tells_epoch: call.version >= VERSION_MEMBER_EPOCH, offsets };
    shard.ask(|ask| ask.machine.commit(group, commit, ask.token, ask.now, ask.fx))
}

fn of_topic(
    topic: OffsetCommitRequestTopic,
    codes: &mut impl Iterator<Item = i16>,
) -> OffsetCommitResponseTopic {
    let partition = |(asked, code): (OffsetCommitRequestPartition, i16)| {
        OffsetCommitResponsePartition::default()
            .with_partition_index(asked.partition_index)
            .with_error_code(code)
    };
    let partitions = topic.partitions.into_iter().zip(codes).map(partition).collect();
    OffsetCommitResponseTopic::default()
        .with_name(topic.name)
        .with_topic_id(topic.topic_id)
        .with_partitions(partitions)
}
