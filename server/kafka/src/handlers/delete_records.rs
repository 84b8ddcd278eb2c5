//! DeleteRecords (21), versions 0 to 2: moves the log start of partitions (KIP-107).
//!
//! An offset of -1 stands for the high watermark. An offset that is gone already moves nothing. Needs Delete on the topic.

use std::time::Duration;

use jangbu_engine::Offset;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use kafka_protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use tokio::time::Instant;

use crate::call::Call;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Broker;
use jangbu_broker::topics::trimming::trim;

/// Some do not want to wait; what a majority does at once is done then.
const TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// Stands for the high watermark.
const ALL: i64 = -1;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: DeleteRecordsRequest,
) -> DeleteRecordsResponse {
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let deadline = Instant::now() + timeout.max(TIMEOUT_MIN);
    let mut topics = Vec::with_capacity(request.topics.len());
    for asked in request.topics {
        let allowed = call.access().check(Operation::Delete, Resource::Topic(&asked.name));
        let topic = broker.topic(&asked.name);
        let mut partitions = Vec::with_capacity(asked.partitions.len());
        for partition in &asked.partitions {
            let (index, offset) = (partition.partition_index, partition.offset);
            let offset = (offset != ALL).then_some(Offset(offset));
            let deleted = match (allowed, &topic) {
                (Err(code), _) => Err(code),
                (Ok(()), None) => Err(ResponseError::UnknownTopicOrPartition),
                (Ok(()), Some(topic)) => {
                    trim(broker, call.access(), topic, index, offset, deadline).await
                }
            };
            let result = DeleteRecordsPartitionResult::default()
                .with_partition_index(partition.partition_index);
            partitions.push(match deleted {
                Ok(low_watermark) => result.with_low_watermark(low_watermark.0),
                Err(code) => result.with_low_watermark(-1).with_error_code(code.code()),
            });
        }
        topics.push(
            DeleteRecordsTopicResult::default().with_name(asked.name).with_partitions(partitions),
        );
    }
    DeleteRecordsResponse::default().with_topics(topics)
}
