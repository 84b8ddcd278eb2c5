//! What AlterConfigs and IncrementalAlterConfigs share: a result for each resource of a request.
//!
//! Not here: the change itself (`server/coordinator/src/configs.rs`).

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;

use super::topics::named_twice;
use crate::call::Call;
use jangbu_broker::Broker;
use jangbu_broker::configs::{RESOURCE_CLIENT_METRICS, RESOURCE_TOPIC};
use jangbu_broker::topics::{Refusal, catch_up};
use jangbu_coordinator::configs::{Wish, change};

/// Changes the configs of each resource by itself, or only says whether it could. What is named twice is
/// refused each time.
pub(super) async fn change_all(
    broker: &Broker,
    call: &Call,
    wishes: &[Wish<'_>],
    validate_only: bool,
) -> Vec<Result<(), Refusal>> {
    let twice = named_twice(wishes.iter().map(|wish| (wish.resource_type, wish.name)));
    let kinds = [RESOURCE_TOPIC, RESOURCE_CLIENT_METRICS];
    if wishes.iter().any(|wish| kinds.contains(&wish.resource_type)) {
        // A topic may have been recreated through another broker.
        catch_up(broker).await;
    }
    let mut results = Vec::with_capacity(wishes.len());
    for wish in wishes {
        results.push(if twice.contains(&(wish.resource_type, wish.name)) {
            let text = "Each resource must appear at most once.";
            Err(Refusal::new(ResponseError::InvalidRequest, text))
        } else {
            change(broker, call.access(), wish, validate_only).await
        });
    }
    results
}

/// Error code and message of one resource's response.
pub(super) fn code_and_message(result: Result<(), Refusal>) -> (i16, Option<StrBytes>) {
    match result {
        Ok(()) => (0, None),
        Err(refusal) => (refusal.code.code(), Some(StrBytes::from_string(refusal.message))),
    }
}
