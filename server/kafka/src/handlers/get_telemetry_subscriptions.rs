//! GetTelemetrySubscriptions (71), version 0: assigns a client its instance ID and says which metrics to push (KIP-714).
//!
//! A client that no subscription matches gets an empty list. It pushes nothing and asks again after five minutes.

use std::sync::Arc;
use std::time::Instant;

use kafka_protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::call::Call;
use jangbu_broker::Broker;
use jangbu_broker::telemetry::{Terms, instance_name};

/// zstd, lz4, gzip and snappy, in Kafka's order of preference.
pub(super) const CODECS: [i8; 4] = [4, 3, 1, 2];
/// `telemetry.max.bytes`: the limit on a push, both compressed and decompressed.
pub(super) const PUSH_BYTES_MAX: u32 = 1 << 20;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: GetTelemetrySubscriptionsRequest,
) -> GetTelemetrySubscriptionsResponse {
    let given = Some(request.client_instance_id).filter(|id| !id.is_nil());
    let terms = terms(broker, call, given.unwrap_or_else(Uuid::new_v4));
    let response = GetTelemetrySubscriptionsResponse::default();
    if let Err(error) = broker.telemetry.subscribe(&terms, Instant::now()) {
        return response.with_error_code(error.code());
    }
    response
        .with_client_instance_id(terms.instance)
        .with_subscription_id(terms.subscription_id)
        .with_accepted_compression_types(CODECS.to_vec())
        .with_push_interval_ms(terms.interval_ms.cast_signed())
        .with_telemetry_max_bytes(PUSH_BYTES_MAX.cast_signed())
        .with_delta_temporality(true)
        .with_requested_metrics(terms.metrics.into_iter().map(StrBytes::from_string).collect())
}

/// Matches the client of `call` against the current subscriptions.
pub(super) fn terms(broker: &Broker, call: &Call, instance: Uuid) -> Terms {
    let subscriptions = Arc::clone(&broker.controller.image().subscriptions);
    let (software, version) = call.origin.software();
    let address = call.origin.address;
    let (host, port) = (address.ip().to_canonical().to_string(), address.port().to_string());
    let name = instance_name(instance);
    Terms::new(instance, &[&name, call.client(), software, version, &host, &port], &subscriptions)
}
