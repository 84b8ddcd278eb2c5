//! Version 2 of Confluent's REST Proxy API: producing, and listing topics, partitions and brokers.
//!
//! Not here: the write path (`v1/produce.rs`). The API's consumers are not implemented.

mod error;
mod listings;
mod produce;
mod records;

use axum::http::header;
use axum::response::{IntoResponse, Response};
use serde_json::Value;

pub(super) use self::listings::{brokers, offsets, partition, partitions, topic, topics};
pub(super) use self::produce::{to_partition, to_topic};

const CONTENT_TYPE: &str = "application/vnd.kafka.v2+json";

fn respond(body: &Value) -> Response {
    ([(header::CONTENT_TYPE, CONTENT_TYPE)], body.to_string()).into_response()
}

/// The response to the parts of REST Proxy that jangbu does not have.
pub(super) fn unsupported() -> Response {
    let message = "REST Proxy's consumers and API v3 are not supported; use /api/v1";
    error::Code::Unsupported.error(message).into_response()
}
