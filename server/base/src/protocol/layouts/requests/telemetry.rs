//! The layouts of the client telemetry requests (KIP-714).

use kafka_protocol::messages::ApiKey;

use super::super::layout::{BOOLEAN, INT8, INT32, Kind, Request, UUID, field, layout};

/// These requests.
pub(super) static REQUESTS: &[Request] = &[
    Request {
        key: ApiKey::GetTelemetrySubscriptions,
        versions: 0..=0,
        flexible: 0,
        body: layout(&[field("client_instance_id", UUID)]),
    },
    Request {
        key: ApiKey::PushTelemetry,
        versions: 0..=0,
        flexible: 0,
        body: layout(&[
            field("client_instance_id", UUID),
            field("subscription_id", INT32),
            field("terminating", BOOLEAN),
            field("compression_type", INT8),
            field("metrics", Kind::Bytes),
        ]),
    },
];
