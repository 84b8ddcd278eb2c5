//! AddPartitionsToTxn (24), versions 0 to 5: adds partitions to a transaction, all of them or none.
//!
//! Producers send versions 0 to 3. Versions 4 and 5 are those of Kafka's brokers: they carry several transactions and
//! may only verify (KIP-890). The brokers here use a peer request instead.
//!
//! Versions 0 to 3 need Write on the transactional id and on each topic, later ones ClusterAction on the cluster.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};

use super::groups::code;
use super::transactions::{VERSION_FENCED, downgrade};
use crate::call::Call;
use jangbu_base::security::acl::{self, Resource};
use jangbu_broker::Broker;
use jangbu_broker::topics::{OFFSETS_TOPIC, catch_up, is_internal};
use jangbu_coordinator::transactions::{Operation, Outcome, Partitions, Producer};

/// The first version with several transactions.
const VERSION_BATCHED: i16 = 4;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    let response = AddPartitionsToTxnResponse::default();
    if call.version < VERSION_BATCHED {
        let transaction = AddPartitionsToTxnTransaction::default()
            .with_transactional_id(request.v3_and_below_transactional_id)
            .with_producer_id(request.v3_and_below_producer_id)
            .with_producer_epoch(request.v3_and_below_producer_epoch)
            .with_topics(request.v3_and_below_topics);
        let id = Resource::TransactionalId(&transaction.transactional_id);
        let topics = match call.access().check(acl::Operation::Write, id) {
            Ok(()) => add(broker, call, &transaction).await,
            Err(denied) => results(&transaction.topics, |_, _| Err(denied)),
        };
        return response.with_results_by_topic_v3_and_below(topics);
    }
    if let Err(denied) = call.access().check(acl::Operation::ClusterAction, Resource::Cluster) {
        return response.with_error_code(denied.code());
    }
    let mut results = Vec::with_capacity(request.transactions.len());
    for transaction in request.transactions {
        let topics = add(broker, call, &transaction).await;
        let result = AddPartitionsToTxnResult::default().with_topic_results(topics);
        results.push(result.with_transactional_id(transaction.transactional_id));
    }
    response.with_results_by_transaction(results)
}

async fn add(
    broker: &Broker,
    call: &Call,
    transaction: &AddPartitionsToTxnTransaction,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let topics = &transaction.topics;
    let mut partitions = Partitions::default();
    for topic in topics {
        partitions.extend(topic.partitions.iter().map(|index| (topic.name.as_str(), *index)));
    }
    let denied = denied_topics(call, topics);
    let check = |topic: &str, index| match denied.contains(topic) {
        true => Err(ResponseError::TopicAuthorizationFailed),
        false => check_partition(broker, call.version, topic, index),
    };
    let are_valid = || partitions.iter().all(|(topic, index)| check(topic, index).is_ok());
    if !are_valid() {
        // The partition may have been created through another broker a moment ago.
        catch_up(broker).await;
        if !are_valid() {
            let skipped = Err(ResponseError::OperationNotAttempted);
            return results(topics, |topic, index| check(topic, index).and(skipped));
        }
    }
    let producer = Producer { id: transaction.producer_id.0, epoch: transaction.producer_epoch };
    let operation = if transaction.verify_only {
        Operation::Verify { producer, partitions }
    } else {
        Operation::Add { producer, partitions, is_v2: call.version >= VERSION_BATCHED }
    };
    let outcome = call.transactions().call(&transaction.transactional_id, operation).await;
    let outcome = outcome.map_err(|error| downgrade(error, call.version >= VERSION_FENCED));
    results(topics, |topic, index| Outcome::of_partition(&outcome, topic, index))
}

/// The topics that a producer may not write.
fn denied_topics<'a>(call: &Call, topics: &'a [AddPartitionsToTxnTopic]) -> BTreeSet<&'a str> {
    let is_denied = |name: &&str| {
        call.version < VERSION_BATCHED
            && call.access().check(acl::Operation::Write, Resource::Topic(name)).is_err()
    };
    topics.iter().map(|topic| topic.name.as_str()).filter(is_denied).collect()
}

fn check_partition(
    broker: &Broker,
    version: i16,
    topic: &str,
    index: i32,
) -> Result<(), ResponseError> {
    if is_internal(topic) && (version < VERSION_BATCHED || topic != OFFSETS_TOPIC) {
        return Err(ResponseError::TopicAuthorizationFailed);
    }
    let count = broker.topic(topic).map_or(0, |topic| topic.partitions.len());
    let exists = usize::try_from(index).is_ok_and(|index| index < count);
    if exists { Ok(()) } else { Err(ResponseError::UnknownTopicOrPartition) }
}

fn results(
    topics: &[AddPartitionsToTxnTopic],
    result: impl Fn(&str, i32) -> Result<(), ResponseError>,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let of_topic = |topic: &AddPartitionsToTxnTopic| {
        let of_partition = |index: &i32| {
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(*index)
                .with_partition_error_code(code(result(&topic.name, *index)))
        };
        AddPartitionsToTxnTopicResult::default()
            .with_name(topic.name.clone())
            .with_results_by_partition(topic.partitions.iter().map(of_partition).collect())
    };
    topics.iter().map(of_topic).collect()
}
