//! `POST /topics/{topic}/records`, and in its folder the write path that it shares with the REST Proxy API.
//!
//! ```text
//! producer.rs (admit, read) → encoder.rs → server/ingest (parse, pack) → deliver.rs ⇄ append.rs (on each leader) → report.rs
//! ```
//!
//! Invariant: a request with a record that cannot be encoded writes nothing.

pub(crate) mod append;
pub(super) mod dead_letters;
mod deliver;
pub(crate) mod encoder;
mod input;
pub(crate) mod producer;
mod quota;
pub(crate) mod report;

use axum::extract::{Request, State};
use axum::response::Response;
use serde::Serialize;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use self::input::NewRecords;
use self::producer::Producer;
use self::report::Report;
use super::context::Context;
use super::error::{ApiError, ErrorDetail};
use super::extract::{Path, require_json};
use crate::Shared;

/// The result of each record, in the order of the request.
#[derive(Debug, Serialize, ToSchema)]
struct Produced {
    results: Vec<ProducedRecord>,
}

/// Where a record was written, or why it was not. With the error code `timeout` it may have been written.
#[derive(Debug, Serialize, ToSchema)]
struct ProducedRecord {
    #[schema(required)]
    partition: Option<i32>,
    #[schema(required)]
    offset: Option<i64>,
    #[schema(required)]
    error: Option<ErrorDetail>,
}

pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::default().routes(routes!(produce_records))
}

/// Produce records
///
/// Writes records to an existing topic, and responds once a majority of replicas has them. The request fails if no record
/// was acknowledged; otherwise each result must be checked. Needs Write on the topic. Timestamps that are past the
/// topic's retention need `accept_loss`.
#[utoipa::path(
    post,
    path = "/topics/{topic}/records",
    operation_id = "produce_records",
    tag = "records",
    params(("topic" = String, Path, description = "The name of the topic")),
    request_body = NewRecords,
    responses((status = 200, description = "At least one record was written", body = Produced)),
)]
async fn produce_records(
    State(shared): State<Shared>,
    context: Context,
    Path(topic): Path<String>,
    request: Request,
) -> Result<Response, ApiError> {
    let (producer, ()) = Producer::accept(&shared, context, topic, request, require_json).await?;
    let given = producer.with_body(false, NewRecords::parse).await??;
    let topic = producer.topic(false).await?;
    given.check_retention(&producer.context, &topic)?;
    let schemas = given.find_schemas(&producer).await?;
    let uses_schemas = !schemas.is_empty();
    let encode = move |body: &[u8]| given.encode(&schemas, body.len());
    let records = producer.with_body(uses_schemas, encode).await??;
    let report = producer.write(topic, records).await?;
    match report.failure() {
        Some(error) => Err(error),
        None => producer.respond(report, "application/json", render).await,
    }
}

fn render(report: &Report, out: &mut Vec<u8>) -> serde_json::Result<()> {
    let results = report.records().map(|(partition, result)| ProducedRecord {
        partition: Some(partition),
        offset: result.ok(),
        error: result.err().map(|failed| ErrorDetail {
            message: failed.message().to_owned(),
            ..failed.error.body().error
        }),
    });
    serde_json::to_writer(out, &Produced { results: results.collect() })
}
