//! ListTransactions (66), versions 0 to 2: the transactional ids that this node coordinates.
//!
//! They can be filtered by state and producer id (KIP-664), by age (KIP-994) and by a pattern in RE2 syntax (KIP-1152).
//! Ids that the caller may not describe are left out.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_transactions_response::TransactionState;
use kafka_protocol::messages::{
    ListTransactionsRequest, ListTransactionsResponse, TransactionalId,
};
use regex::{Regex, RegexBuilder};

use super::groups::text;
use crate::call::Call;
use jangbu_base::platform::spawn_blocking;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::{Broker, now_ms};
use jangbu_coordinator::transactions::{Listed, State};

/// Bytes of a pattern.
const PATTERN_BYTES_MAX: usize = 16 << 10;
/// Bytes that a pattern compiles to.
const COMPILED_BYTES_MAX: usize = 1 << 20;
/// States that Kafka knows but never lists.
const TRANSIENT_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

pub(crate) async fn handle(
    _broker: &Broker,
    call: &Call,
    request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    let listed = match list(call, &request).await {
        Ok(listed) => listed,
        Err(error) => return ListTransactionsResponse::default().with_error_code(error.code()),
    };
    let states = listed.iter().map(|(id, transaction)| {
        TransactionState::default()
            .with_transactional_id(TransactionalId(text(&**id)))
            .with_producer_id(transaction.producer.id.into())
            .with_transaction_state(text(transaction.state.name()))
    });
    let is_known = |name: &str| {
        TRANSIENT_STATES.contains(&name) || State::ALL.iter().any(|state| state.name() == name)
    };
    let mut unknown = request.state_filters;
    unknown.retain(|name| !is_known(name));
    ListTransactionsResponse::default()
        .with_unknown_state_filters(unknown)
        .with_transaction_states(states.collect())
}

async fn list(
    call: &Call,
    request: &ListTransactionsRequest,
) -> Result<Vec<Listed>, ResponseError> {
    let states: BTreeSet<&str> = request.state_filters.iter().map(|name| name.as_str()).collect();
    let producers: BTreeSet<i64> = request.producer_id_filters.iter().map(|id| id.0).collect();
    let (now_ms, duration_ms) = (now_ms(), request.duration_filter);
    let mut listed = call.transactions().list(|transaction| {
        (states.is_empty() || states.contains(transaction.state.name()))
            && (producers.is_empty() || producers.contains(&transaction.producer.id))
            && (duration_ms < 0 || now_ms.saturating_sub(transaction.started_ms) > duration_ms)
    })?;
    listed
        .retain(|(id, _)| call.access().allows(Operation::Describe, Resource::TransactionalId(id)));
    let Some(pattern) = request.transactional_id_pattern.clone().filter(|p| !p.is_empty()) else {
        return Ok(listed);
    };
    let matching = spawn_blocking(move || {
        let pattern = compile(&pattern).ok_or(ResponseError::InvalidRegularExpression)?;
        listed.retain(|(id, _)| pattern.is_match(id));
        Ok(listed)
    });
    matching.await.unwrap_or(Err(ResponseError::UnknownServerError))
}

/// A regular expression that must match a whole id.
fn compile(pattern: &str) -> Option<Regex> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return None;
    }
    let build = |text: &str| {
        let mut builder = RegexBuilder::new(text);
        builder.size_limit(COMPILED_BYTES_MAX).dfa_size_limit(COMPILED_BYTES_MAX).build().ok()
    };
    // The enclosing group could balance the parentheses of an invalid pattern.
    build(pattern)?;
    build(&format!("\\A(?:{pattern})\\z"))
}
