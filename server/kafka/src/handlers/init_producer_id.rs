//! InitProducerId (22), versions 0 to 5: ids and epochs for idempotent and transactional producers (KIP-98, KIP-360).
//!
//! Without a transactional id, every call gets an id that the metadata group has never given out, as in Kafka.
//!
//! Needs Write on the transactional id; without one, IdempotentWrite on the cluster or Write on any topic (KIP-679).

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse};

use super::transactions::granted;
use crate::call::Call;
use jangbu_base::security::acl::{self, Resource};
use jangbu_broker::Broker;
use jangbu_broker::access::Access;
use jangbu_broker::error_codes::controller_code;
use jangbu_coordinator::transactions::{Operation, Outcome, Producer};

/// The first version with `PRODUCER_FENCED` (KIP-588).
const VERSION_FENCED: i16 = 4;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    let given = Producer { id: request.producer_id.0, epoch: request.producer_epoch };
    let transactional_id = request.transactional_id.as_ref().map(|id| id.as_str());
    let outcome = if let Err(denied) = authorize(call.access(), transactional_id) {
        Err(denied)
    } else if (given.id == -1) != (given.epoch == -1) {
        Err(ResponseError::InvalidRequest)
    } else if let Some(id) = transactional_id {
        let expected = (given != Producer::NONE).then_some(given);
        let operation = Operation::Init { timeout_ms: request.transaction_timeout_ms, expected };
        let (principal, address) = (&call.origin.principal, call.origin.address);
        let creator =
            jangbu_coordinator::transactions::Creator::new((principal, address.ip()), address);
        call.transactions().call_as(id, operation, creator).await
    } else {
        idempotent(broker).await
    };
    let (code, producer) = granted(outcome, call.version >= VERSION_FENCED);
    InitProducerIdResponse::default()
        .with_error_code(code)
        .with_producer_id(producer.id.into())
        .with_producer_epoch(producer.epoch)
}

fn authorize(access: &Access, transactional_id: Option<&str>) -> Result<(), ResponseError> {
    match transactional_id {
        Some(id) => access.check(acl::Operation::Write, Resource::TransactionalId(id)),
        None if access.allows_any_topic(acl::Operation::Write) => Ok(()),
        None => access.check(acl::Operation::IdempotentWrite, Resource::Cluster),
    }
}

async fn idempotent(broker: &Broker) -> Result<Outcome, ResponseError> {
    match broker.controller.next_producer_id().await {
        Ok(id) => Ok(Outcome::Granted(Producer { id, epoch: 0 })),
        Err(error) => Err(match controller_code(&error) {
            // Older clients treat the other codes for a missing controller as fatal. Kafka responds with this one, too.
            ResponseError::NotController | ResponseError::RequestTimedOut => {
                ResponseError::CoordinatorLoadInProgress
            }
            code => code,
        }),
    }
}
