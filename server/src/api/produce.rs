//! The write path that the Kafka port and the HTTP port share: validate a batch, propose it, wait for its commit.
//!
//! Order, backpressure and timeouts are in `produce/append.rs`.
//!
//! Not here: requests, authorization and quotas (`kafka/handlers/produce.rs`, `http/v1/produce.rs`).

mod admit;
pub(super) mod append;
mod at_rest;
pub(super) mod check;
mod compression;
pub(super) mod order;
mod schemas;
mod space;
mod validate;

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::ResponseError;

use self::admit::Admitted;
use self::append::{Batch, Context, Proposal};
use self::check::{Rejection, Rules};
use self::order::Target;
use crate::broker::topics::{Refusal, is_internal};
use crate::broker::{Broker, Lookup, now_ms};
use crate::controller::Topic;
use crate::coordinator::schemas::Registry;
use crate::replication::partition::{Guard, Partition};

/// Where a batch goes.
pub(super) struct Destination<'a> {
    pub(super) topic: &'a Arc<Topic>,
    pub(super) index: i32,
    pub(super) partition: Arc<Partition>,
    pub(super) target: Target,
    /// Lets a transactional batch open its transaction in the partition.
    pub(super) guard: Option<Guard>,
}

/// A batch on its way into its partition's log.
pub(super) struct Proposed {
    pub(super) batch: Batch,
    pub(super) proposal: Proposal,
    /// The time stamped on it, in a topic with LogAppendTime.
    pub(super) append_time: Option<i64>,
}

/// Refuses the broker's own topics.
pub(super) fn check_writable(topic: &str) -> Result<(), Refusal> {
    if is_internal(topic) {
        let text = format!("Cannot append to internal topic {topic}");
        return Err(Refusal::new(ResponseError::InvalidTopicException, text));
    }
    Ok(())
}

/// This node's replica of a partition.
pub(super) fn find_partition(
    broker: &Broker,
    topic: &Topic,
    index: i32,
) -> Result<Arc<Partition>, Rejection> {
    let code = match broker.partition(topic, index) {
        Lookup::Here(partition) => return Ok(partition),
        Lookup::Fenced => ResponseError::KafkaStorageError,
        Lookup::Elsewhere => ResponseError::NotLeaderOrFollower,
        Lookup::Unknown => ResponseError::UnknownTopicOrPartition,
    };
    Err(Rejection::new(code, ""))
}

/// Validates `records` as Produce of `version` requires, and proposes them. [`Context::commit`] must follow.
pub(super) async fn propose(
    context: Context<'_>,
    registry: &Arc<Registry>,
    to: Destination<'_>,
    version: i16,
    records: Bytes,
) -> Result<Proposed, Rejection> {
    let (broker, Destination { topic, index, partition, target, guard }) = (context.broker, to);
    let rules = Rules::new(version, topic, index, now_ms());
    let admitted = if topic.extra.key_schema.is_on() || topic.extra.value_schema.is_on() {
        // Boxed, so that other topics do not pay for the size of this future.
        Box::pin(schemas::admit(broker, registry, topic, records, rules)).await?
    } else {
        admit::admit(records, rules, &broker.recoding).await?
    };
    let Admitted { batch, header, append_time } = admitted;
    let batch = at_rest::stored_form(broker, topic, &partition, batch).await;
    let batch = Batch { partition, target, bytes: batch, header, guard };
    let _grant = space::admit(context, &batch, topic, index).await?;
    let proposal = context.propose(&batch, topic, index).await?;
    Ok(Proposed { batch, proposal, append_time })
}
