//! DescribeTransactions (65), version 0: the state of transactional ids that this node coordinates (KIP-664).
//!
//! An id that is named more than once is described once, which bounds the response by the coordinator's state.

use std::collections::BTreeSet;

use kafka_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use kafka_protocol::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, TopicName, TransactionalId,
};

use super::groups::text;
use crate::api::kafka::call::Call;
use crate::broker::Broker;
use crate::coordinator::transactions::Transaction;

pub(crate) async fn handle(
    _broker: &Broker,
    call: &Call,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let mut seen = BTreeSet::new();
    let mut ids: Vec<&str> = request.transactional_ids.iter().map(|id| id.as_str()).collect();
    ids.retain(|id| seen.insert(*id));
    let described = call.transactions().describe(&ids).await;
    let states = ids.iter().zip(described).map(|(id, described)| {
        let state = match described {
            Ok(transaction) => state_of(&transaction),
            Err(error) => TransactionState::default().with_error_code(error.code()),
        };
        state.with_transactional_id(TransactionalId(text(*id)))
    });
    DescribeTransactionsResponse::default().with_transaction_states(states.collect())
}

fn state_of(transaction: &Transaction) -> TransactionState {
    let topics = transaction.partitions.topics().iter().map(|(topic, indexes)| {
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
