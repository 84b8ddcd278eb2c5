//! Encodes JSON or XML text with a registered schema, in Confluent's wire format.

use std::sync::Arc;

use jangbu_schemas::memory::Budget;
use jangbu_schemas::{EncodeOptions, Schema, SchemaType, frame, parse_value};
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::v1::context::Context;
use crate::v1::conversions;
use crate::v1::error::{ApiError, Kind};
use jangbu_coordinator::schemas::{
    Code, Error, Form, Listing, Query, Request, Selector, Visibility,
};
use jangbu_ingest::json::put_compact;

/// How Avro values are spelled.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Notation<'a> {
    /// As the API returns records; with the name of the Protobuf message, if it is not the first.
    Plain { message: Option<&'a str> },
    /// In the JSON encoding of Avro's specification.
    AvroJson,
}

/// A registered schema.
#[derive(Debug, Clone)]
pub(crate) struct Encoder {
    pub(crate) id: i32,
    schema: Arc<Schema>,
    budget: Arc<Budget>,
}

impl Encoder {
    /// The schema with this id, if the caller may read it.
    pub(crate) async fn by_id(context: &Context, id: i32) -> Result<Self, Error> {
        let registry = &context.coordinators.schemas;
        let found = registry.schema_as(&context.access, frame::Tag::Id(id)).await?;
        let missing = || Code::SchemaNotFound.error(format!("schema id {id} is not registered"));
        let (id, schema) = found.ok_or_else(missing)?;
        Ok(Self { id, schema, budget: conversions::budget(context) })
    }

    /// The schema whose id the registry returns for `request`.
    pub(crate) async fn by_request(context: &Context, request: Request) -> Result<Self, Error> {
        #[derive(Deserialize)]
        struct Found {
            id: i32,
        }
        let response = context.coordinators.schemas.call_as(&context.access, request).await?;
        let Found { id } = serde_json::from_slice(&response)
            .map_err(|error| Code::Store.error(format!("malformed response: {error}")))?;
        Self::by_id(context, id).await
    }

    /// A version of `subject`; by default the latest.
    pub(crate) async fn by_subject(
        context: &Context,
        subject: String,
        version: Option<i32>,
    ) -> Result<Self, Error> {
        let selector = version.map_or(Selector::Latest, Selector::Number);
        let (visibility, form) = (Visibility::Live, Form::default());
        let query = Query::Version { subject, selector, visibility, form };
        Self::by_request(context, Request::Query(query)).await
    }

    /// The last `count` versions of `subject`, the newest first.
    pub(crate) async fn by_versions(
        context: &Context,
        subject: &str,
        count: usize,
    ) -> Result<Vec<Self>, Error> {
        let query = Query::Versions { subject: subject.to_owned(), listing: Listing::default() };
        let listed = context.coordinators.schemas.call_as(&context.access, Request::Query(query));
        let versions: Vec<i32> = serde_json::from_slice(&listed.await?)
            .map_err(|error| Code::Store.error(format!("malformed response: {error}")))?;
        let mut encoders = Vec::new();
        for version in versions.into_iter().rev().take(count) {
            encoders.push(Self::by_subject(context, subject.to_owned(), Some(version)).await?);
        }
        Ok(encoders)
    }

    pub(crate) fn kind(&self) -> SchemaType {
        self.schema.kind()
    }

    /// Appends the schema id and the payload for `text`.
    ///
    /// # Errors
    /// Why `text` is malformed, does not match the schema or exceeds the memory budget.
    pub(crate) fn encode(
        &self,
        text: &str,
        notation: Notation<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        let mut meter = self.budget.meter();
        meter.spend(self.schema.weight(text.as_bytes()))?;
        frame::put_prefix(self.id, out);
        let malformed = |error| format!("invalid JSON: {error}");
        let value = match self.kind() {
            // The text keeps every digit, which a parsed value does not.
            SchemaType::Json => {
                let start = out.len();
                put_compact(serde_json::from_str::<&RawValue>(text).map_err(malformed)?, out);
                return self.schema.validate(&out[start..]).map_err(|error| error.to_string());
            }
            SchemaType::Xml => Value::from(text),
            SchemaType::Avro | SchemaType::Protobuf => parse_value(text).map_err(malformed)?,
        };
        let encoded = match notation {
            Notation::AvroJson => self.schema.encode_avro_json(&value, out),
            Notation::Plain { message } => {
                self.schema.encode(&value, EncodeOptions { message, is_text: false }, out)
            }
        };
        encoded.map_err(|violation| violation.to_string())
    }
}

/// The API's error for one of the registry. It has the `kind` if the request named a wrong schema.
pub(crate) fn refusal(error: Error, kind: Kind) -> ApiError {
    match error.status() {
        403 => ApiError::forbidden(error.message),
        500.. => ApiError::unavailable(error.message),
        _ => kind.error(error.message),
    }
}
