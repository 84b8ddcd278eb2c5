//! The client telemetry requests.

use bytes::Bytes;
use kafka_protocol::messages::{GetTelemetrySubscriptionsRequest, PushTelemetryRequest};
use uuid::Uuid;

use super::{Sample, encode, tags};

impl Sample {
    pub(super) fn get_telemetry_subscriptions(&self) -> Vec<Bytes> {
        let full = GetTelemetrySubscriptionsRequest::default()
            .with_client_instance_id(Uuid::from_u128(7))
            .with_unknown_tagged_fields(tags());
        let empty = GetTelemetrySubscriptionsRequest::default();
        vec![encode(&full, self.version), encode(&empty, self.version)]
    }

    pub(super) fn push_telemetry(&self) -> Vec<Bytes> {
        let full = PushTelemetryRequest::default()
            .with_client_instance_id(Uuid::from_u128(7))
            .with_subscription_id(-5)
            .with_terminating(true)
            .with_compression_type(4)
            .with_metrics(Bytes::from_static(b"metrics"))
            .with_unknown_tagged_fields(tags());
        vec![encode(&full, self.version), encode(&PushTelemetryRequest::default(), self.version)]
    }
}
