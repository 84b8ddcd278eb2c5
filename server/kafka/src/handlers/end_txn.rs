//! EndTxn (26), versions 0 to 5: commits or aborts a transaction. Version 5 also bumps the epoch (KIP-890).
//!
//! The response is sent once the result is durable, before the markers are written.

use kafka_protocol::messages::{EndTxnRequest, EndTxnResponse};

use super::transactions::{VERSION_FENCED, granted};
use crate::call::Call;
use jangbu_broker::Broker;
use jangbu_coordinator::transactions::{Operation, Producer};

/// The first version of transaction version 2.
const VERSION_V2: i16 = 5;

pub(crate) async fn handle(
    _broker: &Broker,
    call: &Call,
    request: EndTxnRequest,
) -> EndTxnResponse {
    let producer = Producer { id: request.producer_id.0, epoch: request.producer_epoch };
    let is_v2 = call.version >= VERSION_V2;
    let operation = Operation::End { producer, is_commit: request.committed, is_v2 };
    let outcome = call.transactions().call(&request.transactional_id, operation).await;
    let (code, next) = granted(outcome, call.version >= VERSION_FENCED);
    let next = if is_v2 { next } else { Producer::NONE };
    EndTxnResponse::default()
        .with_error_code(code)
        .with_producer_id(next.id.into())
        .with_producer_epoch(next.epoch)
}
