//! TxnOffsetCommit (28), versions 0 to 6: commits offsets as part of a transaction (KIP-447).
//!
//! The offsets are pending until the transaction's marker reaches the group's partition of `__consumer_offsets`. Before
//! the transaction's first write there, its coordinator adds that partition (version 5, KIP-890) or verifies that
//! AddOffsetsToTxn has added it. Otherwise no marker would follow and the transaction would hang.
//!
//! Needs Write on the transactional id, and Read on the group and on each topic.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use uuid::Uuid;

use super::groups::{caller, code, shard, stored, text};
use super::offset_commit::{check, find};
use crate::access::Rule;
use crate::call::{Call, Refused, Responding};
use jangbu_broker::topics::OFFSETS_TOPIC;
use jangbu_broker::{Broker, now_ms};
use jangbu_coordinator::groups::{Commit, Committed};
use jangbu_coordinator::runtime::{Transactional, partition_of};
use jangbu_coordinator::transactions::Verify;
use jangbu_wire::messages;

/// Older clients do not retry `COORDINATOR_LOAD_IN_PROGRESS` (KAFKA-7296).
const VERSION_LOADING: i16 = 2;
/// Clients know `TRANSACTION_ABORTABLE` from this version on.
const VERSION_ABORTABLE: i16 = 4;
/// The request adds the partition to the transaction from this version on.
const VERSION_ADDS_PARTITION: i16 = 5;
/// Topics are named by id, and clients know the errors of groups with member epochs, from this version on (KIP-1319).
const VERSION_TOPIC_IDS: i16 = 6;

/// Offsets with their topics and partitions.
type Offsets = Vec<(String, i32, Committed)>;

/// # Errors
/// [`Refused`] when the request does not decode.
pub(crate) async fn handle(broker: Arc<Broker>, call: Call) -> Result<Responding, Refused> {
    if call.version < VERSION_TOPIC_IDS {
        return call.respond_now(&respond(&broker, &call, call.decode()?, &[]).await);
    }
    let request: messages::TxnOffsetCommitRequest = call.decode_message()?;
    let ids: Vec<_> = request.topics.iter().map(|topic| Uuid::from_u128(topic.topic_id)).collect();
    let response = respond(&broker, &call, without_ids(request), &ids).await;
    let topics = response.topics.into_iter().zip(ids).map(|(topic, id)| {
        let partitions =
            topic.partitions.iter().map(|it| messages::TxnOffsetCommitResponsePartition {
                partition_index: it.partition_index,
                error_code: it.error_code,
            });
        let (name, topic_id) = (String::new(), id.as_u128());
        messages::TxnOffsetCommitResponseTopic { name, topic_id, partitions: partitions.collect() }
    });
    call.respond_message(&messages::TxnOffsetCommitResponse {
        throttle_time_ms: 0,
        topics: topics.collect(),
    })
}

/// The request in the type of the older versions, with unnamed topics.
fn without_ids(request: messages::TxnOffsetCommitRequest) -> TxnOffsetCommitRequest {
    let partition = |it: messages::TxnOffsetCommitRequestPartition| {
        TxnOffsetCommitRequestPartition::default()
            .with_partition_index(it.partition_index)
            .with_committed_offset(it.committed_offset)
            .with_committed_leader_epoch(it.committed_leader_epoch)
            .with_committed_metadata(it.committed_metadata.map(text))
    };
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(partition).collect();
        TxnOffsetCommitRequestTopic::default().with_partitions(partitions)
    });
    TxnOffsetCommitRequest::default()
        .with_transactional_id(text(request.transactional_id).into())
        .with_group_id(text(request.group_id).into())
        .with_producer_id(request.producer_id.into())
        .with_producer_epoch(request.producer_epoch)
        .with_generation_id_or_member_epoch(request.generation_id_or_member_epoch)
        .with_member_id(text(request.member_id))
        .with_group_instance_id(request.group_instance_id.map(text))
        .with_topics(topics.collect())
}

/// `ids` are those of the request's topics, if its version has them.
async fn respond(
    broker: &Broker,
    call: &Call,
    request: TxnOffsetCommitRequest,
    ids: &[Uuid],
) -> TxnOffsetCommitResponse {
    let request = match Rule::Transaction.admit(call.access(), call.version, request) {
        Ok(request) => request,
        Err(denied) => return denied,
    };
    let (offsets, refused) = check_all(broker, call, &request, ids);
    let is_skipped = |code: &Option<_>| {
        matches!(
            code,
            Some(
                ResponseError::UnknownTopicOrPartition
                    | ResponseError::UnknownTopicId
                    | ResponseError::TopicAuthorizationFailed
            )
        )
    };
    let committed = if refused.iter().all(is_skipped) {
        Ok(())
    } else {
        commit(broker, call, &request, offsets)
            .await
            .map_err(|code| for_version(code, call.version))
    };
    let mut codes = refused.into_iter().map(|refused| match refused {
        // The error of the whole request takes precedence.
        Some(ResponseError::OffsetMetadataTooLarge) if committed.is_err() => code(committed),
        Some(refused) => refused.code(),
        None => code(committed),
    });
    let topics = request.topics.into_iter().map(|topic| of_topic(topic, &mut codes));
    TxnOffsetCommitResponse::default().with_topics(topics.collect())
}

/// The valid offsets, and the error of each partition in request order.
fn check_all(
    broker: &Broker,
    call: &Call,
    request: &TxnOffsetCommitRequest,
    ids: &[Uuid],
) -> (Offsets, Vec<Option<ResponseError>>) {
    let (mut offsets, mut refused) = (Vec::new(), Vec::new());
    let committed_ms = now_ms();
    for (at, asked) in request.topics.iter().enumerate() {
        let topic = find(broker, call, ids.get(at).copied(), &asked.name);
        for partition in &asked.partitions {
            let index = partition.partition_index;
            let metadata = partition.committed_metadata.as_deref().unwrap_or_default();
            let topic = topic.as_deref().map_err(|code| *code);
            let checked = topic.and_then(|topic| check(call, topic, index, metadata));
            refused.push(checked.err());
            let Ok(topic) = checked else { continue };
            let committed = Committed {
                offset: partition.committed_offset,
                leader_epoch: partition.committed_leader_epoch,
                metadata: metadata.to_owned(),
                committed_ms,
                expires_ms: None,
                topic_id: topic.id,
            };
            offsets.push((topic.name.clone(), index, committed));
        }
    }
    (offsets, refused)
}

async fn commit(
    broker: &Broker,
    call: &Call,
    request: &TxnOffsetCommitRequest,
    offsets: Offsets,
) -> Result<(), ResponseError> {
    let group = request.group_id.as_str();
    let shard = shard(call, group)?;
    call.groups().check_writable(group)?;
    let (producer_id, producer_epoch) = (request.producer_id.0, request.producer_epoch);
    if producer_id < 0 {
        return Err(ResponseError::InvalidProducerIdMapping);
    }
    let guard = shard.verification(producer_id, producer_epoch)?;
    if guard.is_some() {
        verify(broker, call, request).await?;
    }
    let transaction = Transactional { producer_id, producer_epoch, guard };
    let instance = request.group_instance_id.as_ref();
    let caller = caller(&request.member_id, instance, request.generation_id_or_member_epoch);
    let commit = Commit { caller, tells_epoch: true, offsets };
    let waits = shard.ask(|ask| {
        let names_member = commit.caller.generation >= 0;
        if call.version >= VERSION_TOPIC_IDS && names_member && !ask.machine.contains(group) {
            return Err(ResponseError::GroupIdNotFound);
        }
        ask.machine.commit_transactional(group, commit, transaction, ask.table, ask.token, ask.fx)
    })?;
    stored(broker, waits).await
}

/// Asks the transaction coordinator to add or verify the group's partition of `__consumer_offsets`.
async fn verify(
    broker: &Broker,
    call: &Call,
    request: &TxnOffsetCommitRequest,
) -> Result<(), ResponseError> {
    let unavailable = ResponseError::CoordinatorNotAvailable;
    let count = broker.topic(OFFSETS_TOPIC).ok_or(unavailable)?.partitions.len();
    let partition = partition_of(request.group_id.as_str(), count);
    let partition = i32::try_from(partition).map_err(|_| unavailable)?;
    let verify = Verify {
        transactional_id: request.transactional_id.as_str().to_owned(),
        producer_id: request.producer_id.0,
        epoch: request.producer_epoch,
        partitions: vec![(OFFSETS_TOPIC.to_owned(), partition)],
        adds: call.version >= VERSION_ADDS_PARTITION,
    };
    call.transactions().verify(verify).await.pop().unwrap_or(Err(unavailable))
}

/// The code with which Kafka reports `code` to a client of this version.
fn for_version(code: ResponseError, version: i16) -> ResponseError {
    match code {
        ResponseError::ProducerFenced => ResponseError::InvalidProducerEpoch,
        ResponseError::StaleMemberEpoch if version < VERSION_TOPIC_IDS => {
            ResponseError::IllegalGeneration
        }
        ResponseError::TransactionAbortable if version < VERSION_ABORTABLE => {
            ResponseError::InvalidTxnState
        }
        ResponseError::CoordinatorLoadInProgress if version < VERSION_LOADING => {
            ResponseError::CoordinatorNotAvailable
        }
        // The transaction coordinator does not know `__consumer_offsets` yet.
        ResponseError::UnknownTopicOrPartition => ResponseError::CoordinatorNotAvailable,
        code => code,
    }
}

fn of_topic(
    topic: TxnOffsetCommitRequestTopic,
    codes: &mut impl Iterator<Item = i16>,
) -> TxnOffsetCommitResponseTopic {
    let partitions = topic.partitions.iter().zip(codes).map(|(asked, code)| {
        TxnOffsetCommitResponsePartition::default()
            .with_partition_index(asked.partition_index)
            .with_error_code(code)
    });
    let partitions = partitions.collect();
    TxnOffsetCommitResponseTopic::default().with_name(topic.name).with_partitions(partitions)
}
