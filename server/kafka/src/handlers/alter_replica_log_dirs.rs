//! AlterReplicaLogDirs (34), versions 1 and 2: moves replicas between a broker's log directories (KIP-113).
//!
//! A broker has one directory, so a valid request has nothing to move. `kafka-reassign-partitions` sends it for every
//! `log_dirs` entry other than `any`, and retries REPLICA_NOT_AVAILABLE until the reassignment has created the replica.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use kafka_protocol::messages::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, TopicName,
};

use crate::call::Call;
use jangbu_broker::{Broker, Lookup, topics};

pub(crate) async fn handle(
    broker: &Broker,
    _call: &Call,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    // The topic or the reassignment may have been acknowledged by another broker a moment ago.
    topics::catch_up(broker).await;
    let own = broker.log_dir();
    let is_cordoned = broker.controller.image().is_cordoned(broker.id());
    // As in Kafka, paths are compared as text, and the last entry for a partition counts.
    let mut codes: BTreeMap<TopicName, BTreeMap<i32, i16>> = BTreeMap::new();
    for dir in request.dirs {
        let is_own = dir.path.as_str() == own;
        for topic in dir.topics {
            let of_topic = codes.entry(topic.name.clone()).or_default();
            for index in topic.partitions {
                let error = match is_own {
                    true if is_cordoned => Some(ResponseError::InvalidReplicaAssignment),
                    true => replica_error(broker, &topic.name, index),
                    false => Some(ResponseError::LogDirNotFound),
                };
                of_topic.insert(index, error.map_or(0, |error| error.code()));
            }
        }
    }
    let partition = |(index, code)| {
        AlterReplicaLogDirPartitionResult::default()
            .with_partition_index(index)
            .with_error_code(code)
    };
    let results = codes.into_iter().map(|(name, codes)| {
        AlterReplicaLogDirTopicResult::default()
            .with_topic_name(name)
            .with_partitions(codes.into_iter().map(partition).collect())
    });
    AlterReplicaLogDirsResponse::default().with_results(results.collect())
}

/// Why a replica is not in this broker's directory; `None` if it is.
fn replica_error(broker: &Broker, topic: &str, index: i32) -> Option<ResponseError> {
    match broker.topic(topic).map_or(Lookup::Unknown, |topic| broker.partition(&topic, index)) {
        Lookup::Here(_) => None,
        Lookup::Fenced => Some(ResponseError::KafkaStorageError),
        Lookup::Elsewhere => Some(ResponseError::ReplicaNotAvailable),
        Lookup::Unknown => Some(ResponseError::UnknownTopicOrPartition),
    }
}
