//! `/registry`: Confluent's Schema Registry REST API.
//!
//! Not here: paths (`registry/routes.rs`), parameters and bodies (`registry/input.rs`), what the requests do
//! (`server/coordinator/src/schemas.rs`).

mod input;
pub(crate) mod local;
pub mod offline;
pub(crate) mod root;
mod routes;
mod settings;

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderValue, Request, StatusCode, header};
use axum::response::Response;
use bytes::Bytes;
use serde_json::json;

use self::routes::Route;
use super::Shared;
use super::upload::Failure;
use jangbu_broker::Broker;
use jangbu_broker::access::Access;
use jangbu_coordinator::schemas::{Code, Error};

const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// Enough for the largest schema with its JSON escapes, references and metadata.
const BODY_BYTES_MAX: usize = 4 << 20;
/// A response from this size on counts against the node's response memory.
const LARGE_BYTES: usize = 64 << 10;

/// Serves every path under `/registry`.
pub(super) async fn serve(State(shared): State<Shared>, request: Request<Body>) -> Response {
    respond(&shared, request).await.unwrap_or_else(|error| failure(&error))
}

pub(super) fn status(error: &Error) -> StatusCode {
    let status = u16::try_from(error.status()).ok().and_then(|s| StatusCode::from_u16(s).ok());
    status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

pub(super) fn failure(error: &Error) -> Response {
    let body = json!({"error_code": error.code, "message": error.message}).to_string();
    response(status(error), body.len(), body.into())
}

async fn respond(shared: &Shared, request: Request<Body>) -> Result<Response, Error> {
    let (head, body) = request.into_parts();
    let upload =
        shared.uploads.read(body, BODY_BYTES_MAX).await.map_err(|failure| match failure {
            Failure::TooLarge { .. } => {
                Code::InvalidSchema.error(format!("Invalid schema: {failure}"))
            }
            Failure::Busy => Code::Unavailable.error(failure.to_string()),
            Failure::Slow | Failure::Broken(_) => Code::BadRequest.error(failure.to_string()),
        })?;
    let starting = || Code::NoLeader.error("the node is starting; retry");
    let request = match routes::route(&head.method, &head.uri, &upload.bytes)? {
        Route::Constant(text) => return Ok(response(StatusCode::OK, text.len(), text.into())),
        Route::ClusterId => {
            let text = cluster_id(shared.status.broker().ok_or_else(starting)?);
            return Ok(response(StatusCode::OK, text.len(), text.into()));
        }
        Route::Call(request) => *request,
    };
    let broker = shared.status.broker().ok_or_else(starting)?;
    let access = head.extensions.get::<Access>().ok_or_else(starting)?;
    let registry = Arc::clone(&shared.status.coordinators().ok_or_else(starting)?.schemas);
    // A read is repeated instead of holding its large response while waiting for memory.
    let mut reserved = None;
    loop {
        let body: Bytes = registry.call_as(access, request.clone()).await?;
        let bytes = body.len();
        if bytes < LARGE_BYTES || request.is_write() {
            let mut response = response(StatusCode::OK, bytes, body.into());
            if let Some(warning) = settings::warning(&request, &upload.bytes) {
                jangbu_log::warn!(path = head.uri.path(), "registry settings are {warning}");
                let value = HeaderValue::try_from(format!("299 jangbu \"{warning}\""));
                response.headers_mut().extend(value.map(|value| (header::WARNING, value)));
            }
            return Ok(response);
        }
        if let Some(reservation) = reserved.or_else(|| broker.response_memory.reserve_now(bytes)) {
            let body = super::body::spilling(Arc::clone(broker), body, reservation);
            return Ok(response(StatusCode::OK, bytes, body));
        }
        drop(body);
        reserved = Some(broker.response_memory.reserve(bytes).await);
    }
}

fn cluster_id(broker: &Broker) -> String {
    let id = broker.controller.image().cluster_id.clone();
    let clusters = json!({"kafka-cluster": id, "schema-registry-cluster": "schema-registry"});
    json!({"scope": {"path": [], "clusters": clusters}, "id": id}).to_string()
}

fn response(status: StatusCode, bytes: usize, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE));
    headers.insert(header::CONTENT_LENGTH, HeaderValue::from(bytes));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}
