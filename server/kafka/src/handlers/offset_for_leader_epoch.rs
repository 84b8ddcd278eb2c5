//! OffsetForLeaderEpoch (23), versions 2 to 4: where an epoch ends, so that a client notices that
//! records it has read were replaced (KIP-101, KIP-320). A mirror also knows the epochs of its source.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderPartition;
use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

use crate::call::Call;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::error_codes::partition_code;
use jangbu_broker::{Broker, Lookup};
use jangbu_controller::Topic;
use jangbu_controller::links::Mirror;
use jangbu_engine::Offset;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let is_broker = call.access().allows(Operation::ClusterAction, Resource::Cluster);
    let topics = request.topics.into_iter().map(|asked| {
        let topic = if is_broker {
            broker.topic(&asked.topic).ok_or(ResponseError::UnknownTopicOrPartition)
        } else {
            broker.authorized_topic(call.access(), Operation::Describe, &asked.topic)
        };
        let topic = topic.as_deref().map_err(|code| *code);
        let partitions = asked.partitions.iter().map(|p| partition_response(broker, topic, p));
        OffsetForLeaderTopicResult::default()
            .with_topic(asked.topic.clone())
            .with_partitions(partitions.collect())
    });
    OffsetForLeaderEpochResponse::default().with_topics(topics.collect())
}

fn partition_response(
    broker: &Broker,
    topic: Result<&Topic, ResponseError>,
    asked: &OffsetForLeaderPartition,
) -> EpochEndOffset {
    let result = EpochEndOffset::default()
        .with_partition(asked.partition)
        .with_leader_epoch(-1)
        .with_end_offset(-1);
    let found = topic.map(|topic| broker.partition(topic, asked.partition));
    let partition = match found {
        Ok(Lookup::Here(partition)) => partition,
        Ok(Lookup::Fenced) => {
            return result.with_error_code(ResponseError::KafkaStorageError.code());
        }
        Ok(Lookup::Elsewhere) => {
            return result.with_error_code(ResponseError::NotLeaderOrFollower.code());
        }
        Err(code) => return result.with_error_code(code.code()),
        Ok(Lookup::Unknown) => {
            return result.with_error_code(ResponseError::UnknownTopicOrPartition.code());
        }
    };
    if let Err(error) = partition.check_leader(asked.current_leader_epoch) {
        return result.with_error_code(partition_code(&error).code());
    }
    let mirror = topic.ok().and_then(|topic| topic.mirror.as_deref());
    let is_of_source =
        |mirror: &&Mirror| u64::try_from(asked.leader_epoch).is_ok_and(|it| it < mirror.term);
    let end = match mirror.filter(is_of_source) {
        Some(mirror) => {
            let cut = usize::try_from(asked.partition).ok().and_then(|at| mirror.cuts.get(at));
            partition.source_epoch_end(asked.leader_epoch, cut.map(|cut| Offset(cut.offset)))
        }
        None => partition.epoch_end(asked.leader_epoch),
    };
    match end {
        Some(end) => result.with_leader_epoch(end.epoch).with_end_offset(end.end_offset.0),
        None => result,
    }
}
