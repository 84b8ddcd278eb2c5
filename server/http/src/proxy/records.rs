//! How each embedded format of a REST Proxy produce request turns its keys and values into bytes.
//!
//! Keys and values are borrowed from the body, and are parsed further only for Avro and Protobuf.

use axum::http::{HeaderMap, header};
use jangbu_ingest::batches::{Entry, Span, Staged};
use jangbu_ingest::json;
use jangbu_ingest::proxy::{Body, put_binary};
use jangbu_schemas::SchemaType;
use serde_json::value::RawValue;

use super::error::{Code, Error};
use crate::v1::error::{ApiError, Kind};
use crate::v1::produce::encoder::{Encoder, Notation};

/// The embedded format, which the content type names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Json,
    Binary,
    Schema(SchemaType),
}

const FORMATS: [(&str, Format); 5] = [
    ("application/vnd.kafka.json.v2+json", Format::Json),
    ("application/vnd.kafka.binary.v2+json", Format::Binary),
    ("application/vnd.kafka.avro.v2+json", Format::Schema(SchemaType::Avro)),
    ("application/vnd.kafka.protobuf.v2+json", Format::Schema(SchemaType::Protobuf)),
    ("application/vnd.kafka.jsonschema.v2+json", Format::Schema(SchemaType::Json)),
];

impl Format {
    pub(super) fn of(headers: &HeaderMap) -> Result<Self, ApiError> {
        let given = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let essence = given.and_then(|value| value.split(';').next()).unwrap_or_default().trim();
        let found = FORMATS.iter().find(|(name, _)| name.eq_ignore_ascii_case(essence));
        found.map(|(_, format)| *format).ok_or_else(|| {
            let names = FORMATS.map(|(name, _)| name).join(", ");
            Kind::UnsupportedMediaType.error(format!("the Content-Type must be one of {names}"))
        })
    }
}

/// How a request names a schema.
#[derive(Debug)]
pub(super) enum Named {
    Id(i32),
    Text(String),
}

/// What encodes the records of a request.
#[derive(Debug)]
pub(super) struct Encoding {
    pub(super) format: Format,
    pub(super) key: Option<Encoder>,
    pub(super) value: Option<Encoder>,
    /// The partition in the path, for records that name none.
    pub(super) partition: Option<i32>,
}

fn parse(body: &[u8]) -> Result<Body<'_>, Error> {
    Body::parse(body).map_err(|error| {
        let is_empty = body.trim_ascii().is_empty();
        let code = if error.is_data() || is_empty { Code::Unprocessable } else { Code::Malformed };
        code.error(format!("invalid request body: {error}"))
    })
}

/// The key schema and the value schema of a request. An id takes precedence over a text.
pub(super) fn schemas(body: &[u8]) -> Result<(Option<Named>, Option<Named>), Error> {
    let Body { records, key_schema, key_schema_id, value_schema, value_schema_id } = parse(body)?;
    let key = key_schema_id.map(Named::Id).or(key_schema.map(Named::Text));
    let value = value_schema_id.map(Named::Id).or(value_schema.map(Named::Text));
    if key.is_none() && records.iter().any(|record| record.key.is_some()) {
        return Err(Code::KeySchemaMissing.error("keys need key_schema or key_schema_id"));
    }
    if value.is_none() && records.iter().any(|record| record.value.is_some()) {
        return Err(Code::ValueSchemaMissing.error("values need value_schema or value_schema_id"));
    }
    Ok((key, value))
}

impl Encoding {
    pub(super) fn encode(&self, body: &[u8]) -> Result<Staged, Error> {
        let records = parse(body)?.records;
        let mut staged = Staged::with_capacity(records.len(), body.len());
        for (at, record) in records.iter().enumerate() {
            let invalid = |side: &str, reason: String| {
                let is_binary = self.format == Format::Binary;
                let code = if is_binary { Code::Malformed } else { Code::Conversion };
                code.error(format!("record {at}: {side}: {reason}"))
            };
            let key = self.stage(record.key, self.key.as_ref(), &mut staged);
            let key = key.map_err(|reason| invalid("key", reason))?;
            let value = self.stage(record.value, self.value.as_ref(), &mut staged);
            let value = value.map_err(|reason| invalid("value", reason))?;
            let partition = record.partition.or(self.partition);
            let entry = Entry { partition, key, value, ..Entry::default() };
            staged.push(entry).map_err(ApiError::too_large)?;
        }
        Ok(staged)
    }

    fn stage(
        &self,
        given: Option<&RawValue>,
        encoder: Option<&Encoder>,
        staged: &mut Staged,
    ) -> Result<Option<Span>, String> {
        let Some(given) = given else { return Ok(None) };
        let span = staged.field(|out| match encoder {
            Some(encoder) => encoder.encode(given.get(), Notation::AvroJson, out),
            None if self.format == Format::Binary => put_binary(given.get(), out),
            None => {
                json::put_compact(given, out);
                Ok(())
            }
        });
        span.map(Some)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn arbitrary_values_never_panic(value in r#"[\[\]{}",: \\u0-9a/é]{0,16}"#, is_binary in any::<bool>()) {
            let format = if is_binary { Format::Binary } else { Format::Json };
            let encoding = Encoding { format, key: None, value: None, partition: None };
            let body = format!(r#"{{"records": [{{"value": {value}}}]}}"#);
            let encoded = encoding.encode(body.as_bytes());
            prop_assert!(encoded.is_err() || serde_json::from_str::<&RawValue>(&body).is_ok());
        }
    }
}
