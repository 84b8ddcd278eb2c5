//! PushTelemetry (72), version 0: stores a client's metrics for `/metrics` (KIP-714).
//!
//! The payload is decompressed and decoded on a blocking thread, within the same budget as record batches.

use std::borrow::Cow;
use std::io::ErrorKind;
use std::time::Instant;

use jangbu_engine::records::codec::decompress_within;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{PushTelemetryRequest, PushTelemetryResponse};

use super::get_telemetry_subscriptions::{CODECS, PUSH_BYTES_MAX, terms};
use crate::call::Call;
use jangbu_base::platform::spawn_blocking;
use jangbu_broker::Broker;
use jangbu_broker::telemetry::{Push, PushHeader};

const UNCOMPRESSED: i8 = 0;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: PushTelemetryRequest,
) -> PushTelemetryResponse {
    let result = push(broker, call, request).await;
    PushTelemetryResponse::default().with_error_code(result.err().map_or(0, |error| error.code()))
}

async fn push(
    broker: &Broker,
    call: &Call,
    request: PushTelemetryRequest,
) -> Result<(), ResponseError> {
    let (instance, codec) = (request.client_instance_id, request.compression_type);
    // Kafka reserves the IDs 0 and 1.
    if instance.as_u128() <= 1 {
        return Err(ResponseError::InvalidRequest);
    }
    let terms = terms(broker, call, instance);
    let header = PushHeader {
        subscription_id: request.subscription_id,
        is_terminating: request.terminating,
        is_codec_supported: codec == UNCOMPRESSED || CODECS.contains(&codec),
    };
    broker.telemetry.admit_push(&terms, header, Instant::now())?;
    if request.metrics.len() > PUSH_BYTES_MAX as usize {
        return Err(ResponseError::TelemetryTooLarge);
    }
    if request.metrics.is_empty() {
        return Ok(());
    }
    let series_max = broker.controller.image().own_configs().series_max();
    let client_id = call.client_id.clone().unwrap_or_default();
    let _permit = broker.recoding.acquire().await;
    let decoding = spawn_blocking(move || {
        let payload = decompress(codec, &request.metrics)?;
        Push::decode(&payload, &client_id, &terms, series_max)
            .map_err(|_| ResponseError::InvalidRecord)
    });
    let push = decoding.await.map_err(|_| ResponseError::UnknownServerError)??;
    broker.telemetry.store(instance, push, series_max);
    Ok(())
}

fn decompress(codec: i8, payload: &[u8]) -> Result<Cow<'_, [u8]>, ResponseError> {
    let plain = decompress_within(codec.cast_unsigned(), payload, PUSH_BYTES_MAX.into());
    plain.map_err(|error| match error.kind() {
        ErrorKind::FileTooLarge => ResponseError::TelemetryTooLarge,
        _ => ResponseError::InvalidRecord,
    })
}
