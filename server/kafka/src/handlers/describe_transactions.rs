//! DescribeTransactions (65), version 0: the state of transactional ids that this node coordinates (KIP-664).
//!
//! An id that is named more than once is described once, which bounds the response by the coordinator's state.
//!
//! Needs Describe on the transactional id. Topics that the caller may not describe are left out.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use kafka_protocol::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, TopicName, TransactionalId,
};

use super::groups::text;
use crate::call::Call;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Broker;
use jangbu_broker::access::Access;
use jangbu_coordinator::transactions::Transaction;

pub(crate) async fn handle(
    _broker: &Broker,
    call: &Call,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let mut seen = BTreeSet::new();
    let mut ids: Vec<&str> = request.transactional_ids.iter().map(|id| id.as_str()).collect();
    ids.retain(|id| seen.insert(*id));
    let access = call.access();
    let verdicts: Vec<_> = ids
        .iter()
        .map(|id| access.check(Operation::Describe, Resource::TransactionalId(id)))
        .collect();
    let allowed = ids.iter().zip(&verdicts).filter(|(_, verdict)| verdict.is_ok());
    let allowed: Vec<&str> = allowed.map(|(id, _)| *id).collect();
    let mut described = call.transactions().describe(&allowed).await.into_iter();
    let states = ids.iter().zip(verdicts).map(|(id, verdict)| {
        let next = |()| described.next().unwrap_or(Err(ResponseError::UnknownServerError));
        let state = match verdict.and_then(next) {
            Ok(transaction) => state_of(access, &transaction),
            Err(error) => TransactionState::default().with_error_code(error.code()),
        };
        state.with_transactional_id(TransactionalId(text(*id)))
    });
    DescribeTransactionsResponse::default().with_transaction_states(states.collect())
}

fn state_of(access: &Access, transaction: &Transaction) -> TransactionState {
    let topics = transaction.partitions.topics().iter();
    let topics = topics
        .filter(|(topic, _)| access.allows(Operation::Describe, Resource::Topic(topic.as_str())));
    let topics = topics.map(|(topic, indexes)| {
        TopicData::default()
            .with_topic(TopicName(text(topic.as_str())))
            .with_partitions(indexes.iter().copied().collect())
    });
    TransactionState::default()
        .with_transaction_state(text(transaction.state.name()))
        .with_transaction_timeout_ms(transaction.timeout_ms)
        .with_transaction_start_time_ms(transaction.started_ms)
        .with_producer_id(transaction.producer.id.into())
        .with_producer_epoch(transaction.producer.epoch)
        .with_topics(topics.collect())
}
