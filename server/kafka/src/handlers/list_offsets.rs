//! ListOffsets (2), versions 0 to 11: the offset for a point in time, or for an end of the log.
//!
//! Timestamps below zero stand for positions: -1 latest, -2 earliest, -3 the record with the largest
//! timestamp (KIP-734), -4 earliest local (KIP-405), -5 latest tiered, -6 earliest not yet uploaded
//! (KIP-1023). Latest is linearizable: a deposed leader does not return it.
//!
//! With `read_committed`, latest is the last stable offset, and a record found at or beyond it counts as not found.

use std::sync::Arc;

use bytes::BytesMut;
use futures_util::{StreamExt, stream};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_request::ListOffsetsPartition;
use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};

use super::topics::{each_once, named_twice};
use crate::call::{Call, Refused, Responding};
use jangbu_base::protocol::extra_versions::list_offsets::{
    self as codec, PartitionV0, Segment, TopicV0,
};
use jangbu_base::security::acl::Operation;
use jangbu_broker::access::Access;
use jangbu_broker::error_codes::partition_code;
use jangbu_broker::isolation::Isolation;
use jangbu_broker::offsets::{
    EARLIEST, EARLIEST_LOCAL, EARLIEST_PENDING_UPLOAD, LATEST, LATEST_TIERED, MAX_TIMESTAMP,
    look_up,
};
use jangbu_broker::{Broker, Lookup, now_ms};
use jangbu_controller::Topic;
use jangbu_replication::partition::Partition;
use jangbu_wire::gaps::LIST_OFFSETS_TAG;

/// Leader epochs came with this version (KIP-320).
const VERSION_EPOCHS: i16 = 4;
/// From this version on, the latest offset comes with the gaps, in a tagged field that other clients ignore.
const VERSION_TAGS: i16 = 6;

/// Decodes, looks up and responds.
///
/// # Errors
/// [`Refused`] when the request does not decode.
pub(crate) async fn handle(broker: Arc<Broker>, call: Call) -> Result<Responding, Refused> {
    let mut body = BytesMut::new();
    let response = match call.version {
        0 => {
            let request =
                codec::decode_request_v0(&mut call.body.clone()).map_err(|e| call.malformed(e))?;
            let topics = respond_v0(&broker, call.access(), request).await;
            codec::encode_response_v0(&topics, &mut body).map_err(|e| call.malformed(e))?;
            call.respond_raw([body.freeze()], 0)?.with_errors_of(&topics)
        }
        11 => {
            let request =
                codec::decode_request_v11(&mut call.body.clone()).map_err(|e| call.malformed(e))?;
            let response = build_response(&broker, &call, request).await;
            codec::encode_response_v11(&response, &mut body).map_err(|e| call.malformed(e))?;
            call.respond_raw([body.freeze()], 11)?.with_errors_of(&response)
        }
        _ => {
            let response = build_response(&broker, &call, call.decode()?).await;
            call.respond(&response)?
        }
    };
    Ok(Responding::Now(Some(response)))
}

async fn build_response(
    broker: &Broker,
    call: &Call,
    request: ListOffsetsRequest,
) -> ListOffsetsResponse {
    let twice = named_twice(request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| (topic.name.clone(), partition.partition_index))
    }));
    let isolation = Isolation::of(request.isolation_level);
    let mut topics = Vec::with_capacity(request.topics.len());
    for asked in request.topics {
        let topic = broker.authorized_topic(call.access(), Operation::Describe, &asked.name);
        let (found, name, twice) = (topic.as_deref().map_err(|code| *code), &asked.name, &twice);
        let distinct = each_once(asked.partitions, |partition| partition.partition_index);
        let responses = distinct.into_iter().map(|(partition, _)| async move {
            let index = partition.partition_index;
            if twice.contains(&(name.clone(), index)) {
                nothing_at(index).with_error_code(ResponseError::InvalidRequest.code())
            } else {
                partition_response(broker, call.version, isolation, found, partition).await
            }
        });
        let partitions = stream::iter(responses).buffered(TOGETHER_MAX).collect().await;
        topics.push(
            ListOffsetsTopicResponse::default().with_name(asked.name).with_partitions(partitions),
        );
    }
    ListOffsetsResponse::default().with_topics(topics)
}

/// Partitions of a topic that are looked at at the same time: whether a majority hears this node is asked for each.
const TOGETHER_MAX: usize = 32;

fn find(
    broker: &Broker,
    topic: Result<&Topic, ResponseError>,
    index: i32,
) -> Result<Arc<Partition>, ResponseError> {
    match broker.partition(topic?, index) {
        Lookup::Here(partition) => Ok(partition),
        Lookup::Fenced => Err(ResponseError::KafkaStorageError),
        Lookup::Elsewhere => Err(ResponseError::NotLeaderOrFollower),
        Lookup::Unknown => Err(ResponseError::UnknownTopicOrPartition),
    }
}

fn nothing_at(index: i32) -> ListOffsetsPartitionResponse {
    ListOffsetsPartitionResponse::default()
        .with_partition_index(index)
        .with_offset(-1)
        .with_timestamp(-1)
        .with_leader_epoch(-1)
}

async fn partition_response(
    broker: &Broker,
    version: i16,
    isolation: Isolation,
    topic: Result<&Topic, ResponseError>,
    asked: ListOffsetsPartition,
) -> ListOffsetsPartitionResponse {
    let mut response = nothing_at(asked.partition_index);
    let partition = match find(broker, topic, asked.partition_index) {
        Ok(partition) => partition,
        Err(code) => return response.with_error_code(code.code()),
    };
    let checked = partition.check_leader(asked.current_leader_epoch);
    let found = match (checked, smallest_version(asked.timestamp)) {
        (Err(error), _) => Err(partition_code(&error)),
        (Ok(()), Some(smallest)) if version >= smallest => {
            let is_all_pending = asked.timestamp == EARLIEST_PENDING_UPLOAD
                && topic.is_ok_and(|topic| topic.extra.tiering.enabled)
                && partition.tiered_end().is_none();
            let timestamp = if is_all_pending { EARLIEST } else { asked.timestamp };
            look_up(&partition, timestamp, isolation).await.map_err(|e| partition_code(&e))
        }
        (Ok(()), _) => Err(ResponseError::UnsupportedVersion),
    };
    let placed = topic.ok().and_then(|topic| topic.partition(asked.partition_index));
    if let Some(placed) = placed.filter(|_| asked.timestamp == LATEST && version >= VERSION_TAGS) {
        let gaps = partition.gaps(&placed.gaps);
        if !gaps.is_empty() {
            response.unknown_tagged_fields.insert(LIST_OFFSETS_TAG, gaps.encode().into());
        }
    }
    match found {
        Ok(found) => response
            .with_offset(found.offset)
            .with_timestamp(found.timestamp)
            .with_leader_epoch(if version >= VERSION_EPOCHS { found.epoch } else { -1 }),
        Err(code) => response.with_error_code(code.code()),
    }
}

/// The first version in which a timestamp has a meaning.
fn smallest_version(timestamp: i64) -> Option<i16> {
    match timestamp {
        0.. | LATEST | EARLIEST => Some(0),
        MAX_TIMESTAMP => Some(7),
        EARLIEST_LOCAL => Some(8),
        LATEST_TIERED => Some(9),
        EARLIEST_PENDING_UPLOAD => Some(11),
        _ => None,
    }
}

async fn respond_v0(broker: &Broker, access: &Access, request: codec::RequestV0) -> Vec<TopicV0> {
    let mut topics = Vec::with_capacity(request.request.topics.len());
    for (asked, limits) in request.request.topics.into_iter().zip(request.max_num_offsets) {
        let topic = broker.authorized_topic(access, Operation::Describe, &asked.name);
        let found = topic.as_deref().map_err(|code| *code);
        let responses = asked.partitions.into_iter().zip(limits);
        let responses = responses.map(|(partition, limit)| async move {
            partition_response_v0(broker, found, &partition, limit).await
        });
        let partitions = stream::iter(responses).buffered(TOGETHER_MAX).collect().await;
        topics.push(TopicV0 { name: asked.name, partitions });
    }
    topics
}

async fn partition_response_v0(
    broker: &Broker,
    topic: Result<&Topic, ResponseError>,
    asked: &ListOffsetsPartition,
    limit: i32,
) -> PartitionV0 {
    let partition_index = asked.partition_index;
    let refuse = |code: ResponseError| PartitionV0 {
        partition_index,
        error_code: code.code(),
        offsets: Vec::new(),
    };
    let partition = match find(broker, topic, partition_index) {
        Ok(partition) => partition,
        Err(code) => return refuse(code),
    };
    let leads = match partition.check_leader(-1) {
        Ok(()) => partition.linearize().await,
        Err(error) => Err(error),
    };
    if let Err(error) = leads {
        return refuse(partition_code(&error));
    }
    let newest = match asked.timestamp {
        // Nobody asks how old anything is.
        ..0 => Ok(None),
        _ => partition.find_max_timestamp().await,
    };
    let newest = match newest {
        Ok(newest) => newest.map_or(-1, |entry| entry.max_timestamp),
        Err(error) => return refuse(partition_code(&error)),
    };
    let bounds = partition.bounds();
    let (start, end) = (bounds.log_start.0, bounds.high_watermark.0);
    let segment = Segment { start, end, modified_ms: newest };
    let offsets = segment.offsets_before(asked.timestamp, limit, now_ms());
    PartitionV0 { partition_index, error_code: 0, offsets }
}
