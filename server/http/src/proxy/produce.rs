//! `POST /topics/{topic}` and `POST /topics/{topic}/partitions/{partition}` of the REST Proxy API.
//!
//! Invariant: a request with a record that cannot be encoded writes nothing, and creates no topic.

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use jangbu_ingest::proxy::{PartitionOffset, Produced};
use jangbu_schemas::SchemaType;

use super::CONTENT_TYPE;
use super::error::{Code, Error};
use super::listings::partition_number;
use super::records::{self, Encoding, Format, Named};
use crate::Shared;
use crate::v1::context::Context;
use crate::v1::error::{ApiError, Kind};
use crate::v1::extract::Path;
use crate::v1::produce::encoder::Encoder;
use crate::v1::produce::producer::Producer;
use crate::v1::produce::report::Report;
use jangbu_coordinator::schemas::{self, Candidate, Form, Visibility};

pub(crate) async fn to_topic(
    State(shared): State<Shared>,
    context: Result<Context, ApiError>,
    path: Result<Path<String>, ApiError>,
    request: Request,
) -> Result<Response, Error> {
    let accepted = Producer::accept(&shared, context?, path?.0, request, Format::of);
    let (producer, format) = accepted.await?;
    produce(producer, format, None).await
}

pub(crate) async fn to_partition(
    State(shared): State<Shared>,
    context: Result<Context, ApiError>,
    path: Result<Path<(String, String)>, ApiError>,
    request: Request,
) -> Result<Response, Error> {
    let Path((topic, partition)) = path?;
    let (producer, format) =
        Producer::accept(&shared, context?, topic, request, Format::of).await?;
    produce(producer, format, Some(partition_number(&partition)?)).await
}

async fn produce(
    producer: Producer,
    format: Format,
    partition: Option<i32>,
) -> Result<Response, Error> {
    let mut encoding = Encoding { format, key: None, value: None, partition };
    if let Format::Schema(kind) = format {
        let (key, value) = producer.with_body(false, records::schemas).await??;
        encoding.key = find_schema(&producer, kind, key, true).await?;
        encoding.value = find_schema(&producer, kind, value, false).await?;
    }
    let ids = [&encoding.key, &encoding.value].map(|encoder| encoder.as_ref().map(|e| e.id));
    let uses_schemas = matches!(format, Format::Schema(_));
    let records = producer.with_body(uses_schemas, move |body| encoding.encode(body)).await??;
    let topic = producer.topic(true).await?;
    let report = producer.write(topic, records).await.map_err(|error| match error.kind() {
        Kind::NotFound => Code::PartitionNotFound.error(error.message()),
        _ => error.into(),
    })?;
    let is_denied = report
        .records()
        .any(|(_, result)| result.is_err_and(|failed| failed.error.kind() == Kind::Forbidden));
    let mut response =
        producer.respond(report, CONTENT_TYPE, move |report, out| render(report, ids, out)).await?;
    if is_denied {
        *response.status_mut() = StatusCode::FORBIDDEN;
    }
    Ok(response)
}

/// A schema that is given as text is registered under the topic's subject, unless it is there already.
async fn find_schema(
    producer: &Producer,
    kind: SchemaType,
    named: Option<Named>,
    is_key: bool,
) -> Result<Option<Encoder>, Error> {
    let context = &producer.context;
    let encoder = match named {
        None => return Ok(None),
        Some(Named::Id(id)) => {
            let (encoder, subject) = (Encoder::by_id(context, id).await?, producer.subject(is_key));
            if !context.coordinators.schemas.is_version_of(id, &subject).await? {
                let text = format!("schema id {id} is not registered under subject '{subject}'");
                return Err(Code::InvalidSchema.error(text));
            }
            encoder
        }
        Some(Named::Text(text)) => {
            let (subject, candidate) =
                (producer.subject(is_key), Candidate { kind, text, ..Candidate::default() });
            let look_up = schemas::Request::LookUp {
                subject: subject.clone(),
                candidate: candidate.clone(),
                visibility: Visibility::Live,
                form: Form::default(),
            };
            match Encoder::by_request(context, look_up).await {
                Err(error) if error.status() == 404 => {
                    let register = schemas::Request::Register { subject, candidate };
                    Encoder::by_request(context, register).await?
                }
                found => found?,
            }
        }
    };
    if encoder.kind() != kind {
        let (id, actual) = (encoder.id, encoder.kind());
        let text = format!("schema {id} is of type {actual}, but the content type is for {kind}");
        return Err(Code::InvalidSchema.error(text));
    }
    Ok(Some(encoder))
}

fn render(report: &Report, ids: [Option<i32>; 2], out: &mut Vec<u8>) -> serde_json::Result<()> {
    let offsets = report.records().map(|(partition, result)| PartitionOffset {
        partition: result.is_ok().then_some(partition),
        offset: result.ok(),
        error_code: result.err().map(|failed| Code::of_record(failed.error) as u16),
        error: result.err().map(|failed| failed.message()),
    });
    let [key_schema_id, value_schema_id] = ids;
    Produced { offsets: offsets.collect(), key_schema_id, value_schema_id }.put(out)
}
