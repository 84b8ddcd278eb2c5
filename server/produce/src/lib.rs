//! The write path that the Kafka port and the HTTP port share: validate a batch, propose it, wait for its commit.
//!
//! The steps of a request are in `request.rs`. Order, backpressure and timeouts are in `append.rs`.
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
mod request;
mod schemas;
mod space;
mod validate;

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::ResponseError;

use self::append::{Batch, Context, Proposal};
use self::check::Rejection;
use self::order::Target;
pub use self::request::Request;
use jangbu_broker::topics::{Refusal, is_internal, mirror};
use jangbu_broker::{Broker, Lookup};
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
    let mut request = Request::new(context, registry, version, 1);
    request.add(Ok(to), records);
    request.propose().await.pop().expect("each batch has a result")
}
