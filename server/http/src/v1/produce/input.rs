//! The body of `POST /api/v1/topics/{topic}/records`, and how its keys and values become bytes.

use std::collections::HashMap;

use serde::de::{Error, IgnoredAny};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::encoder::{Encoder, Notation, refusal};
use super::producer::Producer;
use crate::v1::context::Context;
use crate::v1::error::{ApiError, Kind};
use crate::v1::topics::guard;
use jangbu_controller::Topic;
use jangbu_ingest::batches::{Entry, Span, Staged};
use jangbu_ingest::json;

/// Distinct subject versions in one request.
const SCHEMAS_MAX: usize = 16;

/// Records to write.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object with records")]
pub(super) struct NewRecords {
    #[serde(deserialize_with = "json::records")]
    #[schema(min_items = 1, max_items = 50_000)]
    records: Vec<NewRecord>,
    /// Write records even if their timestamps are past the topic's retention, which deletes them at once.
    #[serde(default)]
    accept_loss: bool,
}

/// A record. An absent or null value is a tombstone, which reaches one partition, as in Kafka. To delete a key from all, use
/// `DELETE /api/v1/topics/{topic}/key`.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a record, with key and value")]
pub(super) struct NewRecord {
    /// By default the murmur2 hash of the key decides; the records without a key share one random partition.
    #[schema(minimum = 0)]
    partition: Option<i32>,
    /// Unix milliseconds; by default the current time.
    #[schema(minimum = 0)]
    timestamp: Option<i64>,
    key: Option<NewPayload>,
    value: Option<NewPayload>,
    #[serde(default)]
    headers: Vec<NewHeader>,
}

/// A key or value.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = r#"an object such as {"format": "text", "data": "a"}"#)]
pub(super) struct NewPayload {
    format: NewPayloadFormat,
    /// A string is the text of the payload. Any other JSON value but null stands for its own text.
    #[serde(deserialize_with = "text_or_json")]
    #[schema(value_type = Value)]
    data: String,
    /// For the format `schema`; by default `TOPIC-key` or `TOPIC-value`.
    subject: Option<String>,
    /// For the format `schema`; by default the latest.
    #[schema(minimum = 1)]
    version: Option<i32>,
    /// For a Protobuf schema; by default its first message.
    message: Option<String>,
}

/// `text` and `json` are written as given, `json` only if it is valid. `schema` encodes JSON, or XML, with a registered schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum NewPayloadFormat {
    Text,
    Json,
    Base64,
    Schema,
}

/// A record header.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "a header, with key and value")]
pub(super) struct NewHeader {
    key: String,
    value: Option<String>,
}

fn text_or_json<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    match <&RawValue>::deserialize(deserializer)?.get() {
        text if text.starts_with('"') => serde_json::from_str(text).map_err(D::Error::custom),
        "null" => Err(D::Error::custom("data must not be null; leave out the key or value")),
        json => Ok(json.to_owned()),
    }
}

/// The schemas of a request, by whether they are for keys, and their subject and version as given.
pub(super) type Schemas = HashMap<(bool, Option<String>, Option<i32>), Encoder>;

impl NewRecords {
    pub(super) fn parse(body: &[u8]) -> Result<Self, ApiError> {
        let given: Self = json::parse(body)
            .map_err(|error| ApiError::invalid(format!("invalid request body: {error}")))?;
        for (at, record) in given.records.iter().enumerate() {
            record.check().map_err(|reason| ApiError::invalid(format!("record {at}: {reason}")))?;
        }
        Ok(given)
    }

    /// Refuses records that retention would delete at once, unless the request accepts that.
    pub(super) fn check_retention(&self, context: &Context, topic: &Topic) -> Result<(), ApiError> {
        if self.accept_loss || self.records.iter().all(|record| record.timestamp.is_none()) {
            return Ok(());
        }
        guard::check_load(context, topic, self.records.iter().map(|record| record.timestamp))
    }

    pub(super) async fn find_schemas(&self, producer: &Producer) -> Result<Schemas, ApiError> {
        let mut schemas = Schemas::new();
        for record in &self.records {
            for (is_key, payload) in [(true, &record.key), (false, &record.value)] {
                let Some(payload) = payload else { continue };
                if payload.format != NewPayloadFormat::Schema {
                    continue;
                }
                let name = payload.schema_name(is_key);
                if schemas.contains_key(&name) {
                    continue;
                }
                if schemas.len() == SCHEMAS_MAX {
                    let text = format!("a request may use at most {SCHEMAS_MAX} schemas");
                    return Err(ApiError::invalid(text));
                }
                schemas.insert(name, payload.find_schema(producer, is_key).await?);
            }
        }
        Ok(schemas)
    }

    pub(super) fn encode(self, schemas: &Schemas, capacity: usize) -> Result<Staged, ApiError> {
        let mut staged = Staged::with_capacity(self.records.len(), capacity);
        for (at, record) in self.records.iter().enumerate() {
            let mut stage = |payload: Option<&NewPayload>, is_key: bool| {
                let span = payload.map(|payload| payload.stage(is_key, schemas, &mut staged));
                span.transpose().map_err(|reason| {
                    let side = if is_key { "key" } else { "value" };
                    ApiError::invalid_record(format!("record {at}: {side}: {reason}"))
                })
            };
            let (key, value) =
                (stage(record.key.as_ref(), true)?, stage(record.value.as_ref(), false)?);
            let headers = record.headers.iter();
            let headers =
                headers.map(|h| (h.key.as_bytes(), h.value.as_deref().map(str::as_bytes)));
            let (headers, NewRecord { partition, timestamp, .. }) =
                (Some(staged.headers(headers)), record);
            let entry = Entry { partition: *partition, timestamp: *timestamp, key, value, headers };
            staged.push(entry).map_err(ApiError::too_large)?;
        }
        Ok(staged)
    }
}

impl NewRecord {
    fn check(&self) -> Result<(), &'static str> {
        if self.partition.is_some_and(i32::is_negative) {
            return Err("the partition must not be negative");
        }
        if self.timestamp.is_some_and(i64::is_negative) {
            return Err("the timestamp must not be negative");
        }
        for payload in self.key.iter().chain(&self.value) {
            let names_schema =
                payload.subject.is_some() || payload.version.is_some() || payload.message.is_some();
            if names_schema && payload.format != NewPayloadFormat::Schema {
                return Err("subject, version and message need the format 'schema'");
            }
            if payload.version.is_some_and(|version| version < 1) {
                return Err("the version must be positive");
            }
        }
        Ok(())
    }
}

impl NewPayload {
    fn schema_name(&self, is_key: bool) -> (bool, Option<String>, Option<i32>) {
        (is_key, self.subject.clone(), self.version)
    }

    async fn find_schema(&self, producer: &Producer, is_key: bool) -> Result<Encoder, ApiError> {
        let subject = self.subject.clone().unwrap_or_else(|| producer.subject(is_key));
        let found = Encoder::by_subject(&producer.context, subject, self.version).await;
        found.map_err(|error| refusal(error, Kind::InvalidRecord))
    }

    fn stage(&self, is_key: bool, schemas: &Schemas, staged: &mut Staged) -> Result<Span, String> {
        staged.field(|out| match self.format {
            NewPayloadFormat::Base64 => json::put_base64(&self.data, out),
            NewPayloadFormat::Schema => {
                let encoder = &schemas[&self.schema_name(is_key)];
                encoder.encode(
                    &self.data,
                    Notation::Plain { message: self.message.as_deref() },
                    out,
                )
            }
            NewPayloadFormat::Json
                if let Err(error) = serde_json::from_str::<IgnoredAny>(&self.data) =>
            {
                Err(format!("invalid JSON: {error}"))
            }
            NewPayloadFormat::Json | NewPayloadFormat::Text => {
                out.extend_from_slice(self.data.as_bytes());
                Ok(())
            }
        })
    }
}
