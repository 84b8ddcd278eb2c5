//! Shows a record as JSON: detects the format of its key, value and headers, and decodes those that name a schema.
//!
//! Invariants:
//! - A serialized view has no line break, so it fits one line of an event stream.
//! - A payload that cannot be decoded is shown as stored, with the reason.
//!
//! Not here: reading records, and filtering them (`filter.rs`).

pub(super) mod connect;
mod content;
mod decoder;
#[cfg(test)]
mod tests;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};
use utoipa::ToSchema;

use self::content::one_line_json;
pub(super) use self::content::{Content, Decoded};
pub(super) use self::decoder::{Decoder, Side};

/// A record as it is stored.
#[derive(Debug, Clone, Copy)]
pub(super) struct RawRecord<'a> {
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) timestamp: i64,
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
    pub(super) headers: &'a [(&'a [u8], Option<&'a [u8]>)],
}

/// How much of each payload a view has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Rendering {
    /// Whether to add the stored bytes, which are never cut.
    pub(super) raw: bool,
    /// The bytes after which `data` is cut.
    pub(super) truncate: Option<usize>,
}

/// A record.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub(super) struct RecordView {
    pub(super) partition: i32,
    pub(super) offset: i64,
    /// Milliseconds since the Unix epoch.
    pub(super) timestamp: i64,
    #[schema(required)]
    pub(super) key: Option<Payload>,
    #[schema(required)]
    pub(super) value: Option<Payload>,
    pub(super) headers: Vec<HeaderView>,
}

/// A record header.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub(super) struct HeaderView {
    pub(super) key: String,
    #[schema(required)]
    pub(super) value: Option<Payload>,
}

/// What a payload was recognized as.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum PayloadFormat {
    Json,
    Text,
    Xml,
    Avro,
    Protobuf,
    JsonSchema,
    XmlSchema,
    Binary,
}

/// A key, a value or a header's value.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
pub(super) struct Payload {
    pub(super) format: PayloadFormat,
    /// The stored size in bytes.
    pub(super) size: usize,
    /// JSON for `json`, `avro`, `protobuf` and `json_schema`; Base64 for `binary`; otherwise, or if truncated, a string.
    #[schema(value_type = Value)]
    pub(super) data: Box<RawValue>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) schema_id: Option<i32>,
    /// Why a payload that names a schema is not decoded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) error: Option<String>,
    /// Whether `data` is only the beginning.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) truncated: bool,
    /// With `truncate` or `raw`: the JSON text of `payload` in a Kafka Connect envelope, cut like `data`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) connect_payload: Option<String>,
    /// All stored bytes, with `raw=true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(super) base64: Option<String>,
}

impl Decoder {
    /// The record with its key and value decoded by the schemas that are resolved.
    pub(super) fn view(&self, record: &RawRecord<'_>, rendering: Rendering) -> RecordView {
        let side = |side| {
            let mut meter = self.meter();
            self.decode(record, side, &mut meter).map(|decoded| Payload::new(decoded, rendering))
        };
        let header = |(key, value): &(&[u8], Option<&[u8]>)| HeaderView {
            key: String::from_utf8_lossy(key).into_owned(),
            value: value.map(|bytes| Payload::new(Decoded::plain(bytes), rendering)),
        };
        RecordView {
            partition: record.partition,
            offset: record.offset,
            timestamp: record.timestamp,
            key: side(Side::Key),
            value: side(Side::Value),
            headers: record.headers.iter().map(header).collect(),
        }
    }
}

impl Payload {
    fn new(decoded: Decoded<'_>, rendering: Rendering) -> Self {
        let Decoded { stored, content, format, schema_id, failure } = decoded;
        let limit = rendering.truncate.unwrap_or(usize::MAX);
        let binary = || {
            let shown = &stored[..stored.len().min(limit)];
            (PayloadFormat::Binary, (string(&STANDARD.encode(shown)), shown.len() < stored.len()))
        };
        let mut connect_payload = None;
        let (detected, (data, truncated)) = match content {
            Content::Value(Value::String(text)) if format == Some(PayloadFormat::XmlSchema) => {
                (PayloadFormat::Xml, cut_text(&text, limit))
            }
            Content::Value(value) => {
                (PayloadFormat::Json, cut_json(to_raw_value(&value).unwrap_or_default(), limit))
            }
            Content::Text(text) => match one_line_json(text) {
                Some(json) => {
                    if rendering.raw || rendering.truncate.is_some() {
                        let cut = |text: &str| text[..text.floor_char_boundary(limit)].to_owned();
                        connect_payload = connect::payload(json.get()).map(cut);
                    }
                    (PayloadFormat::Json, cut_json(json, limit))
                }
                None if format.is_none() && !is_readable(text) => binary(),
                None if is_xml(text) => (PayloadFormat::Xml, cut_text(text, limit)),
                None => (PayloadFormat::Text, cut_text(text, limit)),
            },
            Content::Bytes => binary(),
        };
        Self {
            format: format.unwrap_or(detected),
            size: stored.len(),
            data,
            schema_id,
            error: failure.map(|failure| failure.reason.to_string()),
            truncated,
            connect_payload,
            base64: rendering.raw.then(|| STANDARD.encode(stored)),
        }
    }
}

fn string(text: &str) -> Box<RawValue> {
    to_raw_value(text).unwrap_or_default()
}

/// `text` as a JSON string, and whether it was cut.
fn cut_text(text: &str, limit: usize) -> (Box<RawValue>, bool) {
    (string(&text[..text.floor_char_boundary(limit)]), text.len() > limit)
}

fn cut_json(json: Box<RawValue>, limit: usize) -> (Box<RawValue>, bool) {
    if json.get().len() > limit { cut_text(json.get(), limit) } else { (json, false) }
}

/// Small binary numbers are valid UTF-8 too. Tabs, line breaks, escapes and separators do occur in text.
pub(super) fn is_readable(text: &str) -> bool {
    !text.bytes().any(|byte| matches!(byte, 0..=8 | 0x0e..=0x1a))
}

fn is_xml(text: &str) -> bool {
    let text = jangbu_wire::text::without_mark(text).trim();
    let begins_tag = |first: char| first.is_alphabetic() || matches!(first, '?' | '!' | '_');
    text.strip_prefix('<').is_some_and(|rest| rest.starts_with(begins_tag) && rest.ends_with('>'))
}
