//! Deletes the oldest records of a partition (KIP-107), for both ports. The caller authorizes.

use jangbu_engine::Offset;
use kafka_protocol::ResponseError;
use tokio::time::Instant;

use crate::access::Access;
use crate::error_codes::partition_code;
use crate::topics::{Refusal, is_internal, mirror};
use crate::{Broker, Lookup};
use jangbu_boxed::boxed;
use jangbu_controller::Topic;

/// Checks that a topic accepts writes.
///
/// # Errors
/// INVALID_TOPIC_EXCEPTION for an internal topic, POLICY_VIOLATION for a mirror.
fn check_writable(topic: &Topic) -> Result<(), Refusal> {
    if is_internal(&topic.name) {
        let text = format!("{} is an internal topic, and cannot be trimmed", topic.name);
        return Err(Refusal::new(ResponseError::InvalidTopicException, text));
    }
    mirror::check_writable(topic)
}

/// Checks that a topic can be trimmed.
///
/// # Errors
/// INVALID_TOPIC_EXCEPTION for an internal topic; POLICY_VIOLATION for a mirror, and for a topic that is only compacted.
pub fn check(topic: &Topic) -> Result<(), Refusal> {
    check_writable(topic)?;
    if topic.settings.compact && !topic.settings.deletes_old_records {
        let text =
            format!("topic {} has cleanup.policy=compact, and cannot be trimmed", topic.name);
        return Err(Refusal::new(ResponseError::PolicyViolation, text));
    }
    Ok(())
}

/// Moves the log start of a partition that this broker leads to `offset`, or else to the high watermark, and audits that.
/// Returns the log start afterwards.
///
/// # Errors
/// Those of DeleteRecords, in Kafka's order.
#[boxed]
pub async fn trim(
    broker: &Broker,
    access: &Access,
    topic: &Topic,
    index: i32,
    offset: Option<Offset>,
    deadline: Instant,
) -> Result<Offset, ResponseError> {
    check_writable(topic).map_err(|refusal| refusal.code)?;
    let partition = match broker.partition(topic, index) {
        Lookup::Here(partition) => partition,
        Lookup::Fenced => return Err(ResponseError::KafkaStorageError),
        Lookup::Elsewhere => return Err(ResponseError::NotLeaderOrFollower),
        Lookup::Unknown => return Err(ResponseError::UnknownTopicOrPartition),
    };
    check(topic).map_err(|refusal| refusal.code)?;
    let moved = tokio::time::timeout_at(deadline, partition.delete_before(offset)).await;
    let start =
        moved.map_err(|_| ResponseError::RequestTimedOut)?.map_err(|it| partition_code(&it))?;
    let detail = format!("partition={index}, log_start_offset={}", start.0);
    access.changed("delete_records", &topic.name, &detail);
    Ok(start)
}
