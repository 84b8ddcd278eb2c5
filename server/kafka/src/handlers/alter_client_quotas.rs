//! AlterClientQuotas (49), versions 0 and 1: sets and takes away quotas of users, client ids and addresses (KIP-546).
//!
//! Each entry is judged by itself; what of it is right is one command of the metadata group, all of it or nothing.

use kafka_protocol::messages::alter_client_quotas_request as request;
use kafka_protocol::messages::alter_client_quotas_response as response;
use kafka_protocol::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};
use kafka_protocol::protocol::StrBytes;

use crate::call::Call;
use jangbu_broker::access::Access;
use jangbu_broker::topics::Refusal;
use jangbu_broker::{Broker, client_quotas};

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let mut entries = Vec::with_capacity(request.entries.len());
    for entry in request.entries {
        let altered = alter(broker, call.access(), &entry, request.validate_only).await;
        let part = |part: request::EntityData| {
            response::EntityData::default()
                .with_entity_type(part.entity_type)
                .with_entity_name(part.entity_name)
        };
        let entry_response = response::EntryData::default()
            .with_entity(entry.entity.into_iter().map(part).collect());
        entries.push(match altered {
            Ok(()) => entry_response.with_error_message(None),
            Err(refusal) => entry_response
                .with_error_code(refusal.code.code())
                .with_error_message(Some(StrBytes::from_string(refusal.message))),
        });
    }
    AlterClientQuotasResponse::default().with_entries(entries)
}

async fn alter(
    broker: &Broker,
    access: &Access,
    entry: &request::EntryData,
    validate_only: bool,
) -> Result<(), Refusal> {
    let parts = entry.entity.iter().map(|it| (it.entity_type.as_str(), it.entity_name.as_deref()));
    let limits = entry.ops.iter().map(|op| (op.key.as_str(), (!op.remove).then_some(op.value)));
    let (parts, limits): (Vec<_>, Vec<_>) = (parts.collect(), limits.collect());
    client_quotas::alter(broker, access, &parts, &limits, validate_only).await
}
