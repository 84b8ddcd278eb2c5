//! Asks the transaction coordinator about the batches of a Produce request that would open a transaction in their
//! partition (KIP-890): up to version 11 it verifies that the partition was added, from version 12 it adds it.
//!
//! Invariants:
//! - A request causes at most one call to the coordinator, and none if its transaction is open in all its partitions.
//! - A partition gets a [`Guard`] only if the coordinator has confirmed it.
//!
//! Not here: checking the guard at append (`server/replication/src/partition/guards.rs`).

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use jangbu_engine::PartitionId;
use jangbu_engine::batch::Header;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::ProduceRequest;
use kafka_protocol::messages::produce_request::PartitionProduceData;
use tokio::time::timeout_at;

use super::VERSION_TOPIC_IDS;
use crate::call::Call;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Lookup;
use jangbu_broker::topics::{Refusal, is_internal};
use jangbu_controller::Topic;
use jangbu_coordinator::transactions::Verify;
use jangbu_produce::append::{Context, rejection};
use jangbu_produce::check::Rejection;
use jangbu_replication::partition::{Guard, Partition};

/// Clients know TRANSACTION_ABORTABLE from this version on.
const VERSION_ABORTABLE: i16 = 11;
/// From this version on, Produce adds its partitions to the transaction.
const VERSION_ADDS: i16 = 12;

/// A guard if the batch opens a transaction in its partition, or why it is refused.
type Verdict = Result<Option<Guard>, Rejection>;

/// The transactional producer of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Producer {
    id: i64,
    epoch: i16,
}

/// The results for the partitions of one request.
#[derive(Default)]
pub(super) struct Verdicts(BTreeMap<PartitionId, Verdict>);

impl Verdicts {
    pub(super) fn of(&self, partition: &Partition) -> Verdict {
        self.0.get(&partition.id()).cloned().unwrap_or(Ok(None))
    }
}

/// The producer of the request's transactional batches, if it has any.
///
/// # Errors
/// As in Kafka, for the whole request: TRANSACTIONAL_ID_AUTHORIZATION_FAILED without a transactional id, and
/// INVALID_PRODUCER_ID_MAPPING for more than one producer id or epoch.
pub(super) fn producer_of(request: &ProduceRequest) -> Result<Option<Producer>, Refusal> {
    let parts = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let mut producer = None;
    for header in parts.filter_map(transactional_header) {
        if request.transactional_id.as_ref().is_none_or(|id| id.is_empty()) {
            let text = "a transactional batch requires a transactional id in the request";
            return Err(Refusal::new(ResponseError::TransactionalIdAuthorizationFailed, text));
        }
        let own = Producer { id: header.producer_id, epoch: header.producer_epoch };
        if *producer.get_or_insert(own) != own {
            let text = "the transactional batches have more than one producer id or epoch";
            return Err(Refusal::new(ResponseError::InvalidProducerIdMapping, text));
        }
    }
    Ok(producer)
}

/// The header of a transactional data batch. `check.rs` refuses the malformed ones, which are `None` here.
fn transactional_header(part: &PartitionProduceData) -> Option<Header> {
    let header = Header::parse_first(part.records.as_deref()?).ok()?;
    let has_producer =
        header.producer_id >= 0 && header.producer_epoch >= 0 && header.base_sequence >= 0;
    (header.is_transactional() && !header.is_control() && has_producer).then_some(header)
}

/// Decides on every transactional batch of `request` whose partition has a replica on this node.
pub(super) async fn verify(
    context: Context<'_>,
    call: &Call,
    request: &ProduceRequest,
    producer: Producer,
) -> Verdicts {
    let adds = call.version >= VERSION_ADDS;
    let (mut verdicts, mut unverified, mut partitions) = (BTreeMap::new(), Vec::new(), Vec::new());
    for data in &request.topic_data {
        let topic = if call.version >= VERSION_TOPIC_IDS {
            context.broker.topic_by_id(data.topic_id)
        } else {
            context.broker.topic(&data.name)
        };
        let Some(topic) = topic.filter(|topic| is_writable(call, topic)) else { continue };
        for part in data.partition_data.iter().filter(|part| transactional_header(part).is_some()) {
            if let Lookup::Here(partition) = context.broker.partition(&topic, part.index)
                && let Entry::Vacant(vacant) = verdicts.entry(partition.id())
                && let Ok(Some(_)) = vacant.insert(guard(&partition, producer, adds))
            {
                unverified.push(partition.id());
                partitions.push((topic.name.clone(), part.index));
            }
        }
    }
    if unverified.is_empty() {
        return Verdicts(verdicts);
    }
    let transactional_id =
        request.transactional_id.as_ref().map_or("", |id| id.as_str()).to_owned();
    let Producer { id: producer_id, epoch } = producer;
    let asking = call.transactions().verify(Verify {
        transactional_id,
        producer_id,
        epoch,
        partitions,
        adds,
    });
    let mut results = timeout_at(context.deadline, asking).await.unwrap_or_default().into_iter();
    for id in unverified {
        if let Err(code) = results.next().unwrap_or(Err(ResponseError::CoordinatorNotAvailable)) {
            // Keeps the fence up: later batches may be on their way, and could pass where this one did not.
            context.order.set_pipelined();
            verdicts.insert(id, Err(refusal(code, call.version)));
        }
    }
    Verdicts(verdicts)
}

/// Whether the topic may become part of the transaction. A denial is audited when its batches are refused.
fn is_writable(call: &Call, topic: &Topic) -> bool {
    !is_internal(&topic.name)
        && call.access().allows(Operation::Write, Resource::Topic(&topic.name))
}

/// What the partition says before the coordinator is asked.
fn guard(partition: &Partition, producer: Producer, adds: bool) -> Verdict {
    let guard = partition.verification(producer.id, producer.epoch);
    let guard = guard.map_err(|error| rejection(&error))?;
    Ok(if adds { guard.map(Guard::for_v2) } else { guard })
}

/// Translates the coordinator's error into one that clients of this Produce version handle.
fn refusal(code: ResponseError, version: i16) -> Rejection {
    let not_added = "Partition was not added to the transaction";
    match code {
        ResponseError::ProducerFenced | ResponseError::InvalidProducerEpoch => {
            let text = "the producer epoch is not the current one of the transactional id";
            Rejection::new(ResponseError::InvalidProducerEpoch, text)
        }
        ResponseError::TransactionAbortable if version >= VERSION_ABORTABLE => {
            Rejection::new(code, not_added)
        }
        ResponseError::TransactionAbortable | ResponseError::InvalidTxnState => {
            Rejection::new(ResponseError::InvalidTxnState, not_added)
        }
        ResponseError::ConcurrentTransactions if version >= VERSION_ADDS => {
            Rejection::new(code, "the previous transaction is still completing; retry")
        }
        // Every client retries NOT_ENOUGH_REPLICAS, and none refreshes its metadata for it.
        _ if code.is_retriable() || code == ResponseError::ConcurrentTransactions => {
            let text = format!("cannot verify that the partition is in the transaction: {code}");
            Rejection::new(ResponseError::NotEnoughReplicas, text)
        }
        _ => Rejection::new(code, format!("the transaction coordinator refused the batch: {code}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn coordinator_errors_are_translated_for_each_version_as_in_kafka() {
        let codes = |code| [10, 11, 12].map(|version| refusal(code, version).refusal.code.code());
        assert_eq!(codes(ResponseError::TransactionAbortable), [48, 120, 120]);
        assert_eq!(codes(ResponseError::InvalidTxnState), [48; 3]);
        assert_eq!(codes(ResponseError::ProducerFenced), [47; 3]);
        assert_eq!(codes(ResponseError::InvalidProducerIdMapping), [49; 3]);
        assert_eq!(codes(ResponseError::ConcurrentTransactions), [19, 19, 51]);
        assert_eq!(codes(ResponseError::CoordinatorNotAvailable), [19; 3]);
        assert_eq!(codes(ResponseError::NotCoordinator), [19; 3]);
    }
}
