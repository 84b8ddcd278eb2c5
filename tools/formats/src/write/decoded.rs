//! Keys and values that have been decoded with their schemas.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use jangbu_client::{Received, schema as api};
use jangbu_schemas::frame::Tag;
use jangbu_schemas::{Schema, SchemaType};
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::Resolved;
use crate::read::compact_json;

/// A decoded key or value.
#[derive(Debug)]
pub struct Part {
    /// What named its schema.
    pub tag: Tag,
    /// Its content as valid JSON, on one line.
    pub json: String,
    /// Its schema.
    pub resolved: Arc<Resolved>,
    /// Its bytes after the tag.
    pub payload: Bytes,
}

impl Part {
    /// Decodes a payload.
    ///
    /// # Errors
    /// Why it is invalid.
    pub fn decode(tag: Tag, resolved: Arc<Resolved>, payload: Bytes) -> Result<Self, String> {
        Ok(Self { tag, json: Self::json(&resolved.schema, &payload)?, resolved, payload })
    }

    pub(super) fn json(schema: &Schema, payload: &[u8]) -> Result<String, String> {
        // Parsing and printing would round long numbers.
        if schema.kind() == SchemaType::Json
            && let Ok(text) = std::str::from_utf8(payload)
            && serde_json::from_str::<IgnoredAny>(text).is_ok()
        {
            return Ok(compact_json(text));
        }
        let value = schema.decode(payload).map_err(|error| error.to_string())?;
        serde_json::to_string(&value).map_err(|error| error.to_string())
    }

    /// The schema's id, or its GUID as a string.
    pub fn schema_id(&self) -> Value {
        match self.tag {
            Tag::Id(id) => id.into(),
            Tag::Guid(guid) => api::Tag::Guid(guid).to_string().into(),
        }
    }

    /// The name of its record type or Protobuf message.
    pub fn record_name(&self) -> Option<Cow<'_, str>> {
        self.resolved.schema.record_name(&self.payload)
    }
}

/// What was decoded of a record. A part that is `None` is printed as stored.
#[derive(Debug, Default)]
pub struct Decoded {
    /// The key.
    pub key: Option<Part>,
    /// The value.
    pub value: Option<Part>,
    /// Why a framed part is `None`.
    pub error: Option<String>,
}

impl Decoded {
    /// The record with JSON text in place of its decoded parts.
    pub fn apply<'a>(&self, received: &'a Received) -> Cow<'a, Received> {
        let mut received = Cow::Borrowed(received);
        let text = |part: &Part| Some(Bytes::copy_from_slice(part.json.as_bytes()));
        if let Some(key) = &self.key {
            received.to_mut().record.key = text(key);
        }
        if let Some(value) = &self.value {
            received.to_mut().record.value = text(value);
        }
        received
    }
}
