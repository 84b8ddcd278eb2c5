//! TxnOffsetCommit (28), versions 0 to 5: commits offsets as part of a transaction (KIP-447).
//!
//! The offsets are pending until the transaction's marker reaches the group's partition of `__consumer_offsets`. Before
//! the transaction's first write there, its coordinator adds that partition (version 5, KIP-890) or verifies that
//! AddOffsetsToTxn has added it. Otherwise no marker would follow and the transaction would hang.
//!
//! Dispatch checks Write on the transactional id and Read on the group. Each topic needs Read.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};

use super::groups::{caller, code, shard, stored};
use super::offset_commit::check;
use crate::call::Call;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::topics::OFFSETS_TOPIC;
use jangbu_broker::{Broker, now_ms};
use jangbu_coordinator::groups::{Commit, Committed};
use jangbu_coordinator::runtime::{Transactional, partition_of};
use jangbu_coordinator::transactions::Verify;

/// Older clients do not retry `COORDINATOR_LOAD_IN_PROGRESS` (KAFKA-7296).
const VERSION_LOADING: i16 = 2;
/// Clients know `TRANSACTION_ABORTABLE` from this version on.
const VERSION_ABORTABLE: i16 = 4;
/// The request adds the partition to the transaction from this version on.
const VERSION_ADDS_PARTITION: i16 = 5;

/// Offsets with their topics and partitions.
type Offsets = Vec<(String, i32, Committed)>;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    let (offsets, refused) = check_all(broker, call, &request);
    let is_skipped = |code: &Option<_>| {
        matches!(
            code,
            Some(ResponseError::UnknownTopicOrPartition | ResponseError::TopicAuthorizationFailed)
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
) -> (Offsets, Vec<Option<ResponseError>>) {
    let (mut offsets, mut refused) = (Vec::new(), Vec::new());
    let committed_ms = now_ms();
    for asked in &request.topics {
        let allowed = call.access().check(Operation::Read, Resource::Topic(&asked.name));
        let topic = broker.topic(asked.name.as_str());
        for partition in &asked.partitions {
            let index = partition.partition_index;
            let metadata = partition.committed_metadata.as_deref().unwrap_or_default();
            let topic = topic.as_deref().ok_or(ResponseError::UnknownTopicOrPartition);
            let checked = allowed.and(topic).and_then(|topic| check(call, topic, index, metadata));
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
    let caller = caller(&request.member_id, instance, request.generation_id);
    let commit = Commit { caller, tells_epoch: true, offsets };
    let waits = shard.ask(|ask| {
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
