//! The write path that the Kafka port and the HTTP port share: validate a batch, propose it, wait for its commit.
//!
//! Order, backpressure and timeouts are in `append.rs`.
//!
//! Not here: requests, authorization and quotas (`server/kafka/src/handlers/produce.rs`, `server/http/src/v1/produce.rs`).

#![allow(
    missing_docs,
    missing_debug_implementations,
    rustdoc::private_intra_doc_links,
    reason = "internal to the server"
)]

mod admit;
pub mod append;
pub mod at_rest;
pub mod check;
mod compression;
pub mod order;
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
use jangbu_broker::topics::{Refusal, is_internal, mirror};
use jangbu_broker::{Broker, Lookup, now_ms};
use jangbu_controller::Topic;
use jangbu_coordinator::schemas::Registry;
use jangbu_replication::partition::{Guard, Partition};

/// Where a batch goes.
pub struct Destination<'a> {
    pub topic: &'a Arc<Topic>,
    pub index: i32,
    pub partition: Arc<Partition>,
    pub target: Target,
    /// Lets a transactional batch open its transaction in the partition.
    pub guard: Option<Guard>,
}

/// A batch on its way into its partition's log.
pub struct Proposed {
    pub batch: Batch,
    pub proposal: Proposal,
    /// The time stamped on it, in a topic with LogAppendTime.
    pub append_time: Option<i64>,
}

/// Refuses the broker's own topics.
pub fn check_writable(topic: &str) -> Result<(), Refusal> {
    if is_internal(topic) {
        let text = format!("Cannot append to internal topic {topic}");
        return Err(Refusal::new(ResponseError::InvalidTopicException, text));
    }
    Ok(())
}

/// Refuses the broker's own topics, and mirrors.
pub fn check_topic(topic: &Topic) -> Result<(), Refusal> {
    check_writable(&topic.name).and_then(|()| mirror::check_writable(topic))
}

/// This node's replica of a partition.
pub fn find_partition(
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
pub async fn propose(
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
