//! DescribeProducers (61), version 0: the producers of partitions that this node leads, and their open transactions (KIP-664).

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use kafka_protocol::messages::{DescribeProducersRequest, DescribeProducersResponse};

use crate::call::Call;
use jangbu_base::platform::spawn_blocking;
use jangbu_base::security::acl::Operation;
use jangbu_broker::error_codes::partition_code;
use jangbu_broker::topics::is_valid_name;
use jangbu_broker::{Broker, Lookup};
use jangbu_controller::Topic;
use jangbu_replication::producers::Described;

/// The epoch of a client that does not say which one it knows.
const ANY_EPOCH: i32 = -1;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: DescribeProducersRequest,
) -> DescribeProducersResponse {
    let mut seen = BTreeSet::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for mut asked in request.topics {
        let topic = match is_valid_name(&asked.name) {
            true => broker.authorized_topic(call.access(), Operation::Read, &asked.name),
            false => Err(ResponseError::InvalidTopicException),
        };
        let topic = topic.as_deref().map_err(|code| *code);
        // A partition may have far more producers than its number has bytes.
        asked.partition_indexes.retain(|index| seen.insert((asked.name.clone(), *index)));
        let mut partitions = Vec::with_capacity(asked.partition_indexes.len());
        for index in asked.partition_indexes {
            let response = PartitionResponse::default().with_partition_index(index);
            partitions.push(match producers(broker, topic, index).await {
                Ok(known) => response.with_active_producers(known.into_iter().map(entry).collect()),
                Err(code) => response.with_error_code(code.code()),
            });
        }
        topics.push(TopicResponse::default().with_name(asked.name).with_partitions(partitions));
    }
    DescribeProducersResponse::default().with_topics(topics)
}

async fn producers(
    broker: &Broker,
    topic: Result<&Topic, ResponseError>,
    index: i32,
) -> Result<Vec<Described>, ResponseError> {
    match broker.partition(topic?, index) {
        Lookup::Here(partition) => {
            partition.check_leader(ANY_EPOCH).map_err(|error| partition_code(&error))?;
            let describing = spawn_blocking(move || partition.described_producers());
            describing.await.map_err(|_| ResponseError::UnknownServerError)
        }
        Lookup::Fenced => Err(ResponseError::KafkaStorageError),
        Lookup::Elsewhere => Err(ResponseError::NotLeaderOrFollower),
        Lookup::Unknown => Err(ResponseError::UnknownTopicOrPartition),
    }
}

fn entry(producer: Described) -> ProducerState {
    ProducerState::default()
        .with_producer_id(producer.id.into())
        .with_producer_epoch(i32::from(producer.epoch))
        .with_last_sequence(producer.last_sequence)
        .with_last_timestamp(producer.last_timestamp)
        .with_coordinator_epoch(producer.coordinator_epoch)
        .with_current_txn_start_offset(producer.transaction_start.map_or(-1, |start| start.0))
}
