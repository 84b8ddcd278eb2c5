//! What a key or value holds once its schema is applied, for views and filters alike.

use std::sync::Arc;

use jangbu_schemas::limits::PAYLOAD_DEPTH_MAX;
use jangbu_schemas::memory::Meter;
use jangbu_schemas::{Schema, SchemaType};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use serde_json::value::RawValue;

use super::PayloadFormat;

/// A key or value.
#[derive(Debug)]
pub(in super::super) struct Decoded<'a> {
    pub(in super::super) stored: &'a [u8],
    pub(in super::super) content: Content<'a>,
    /// Set if a schema decoded it.
    pub(in super::super) format: Option<PayloadFormat>,
    pub(in super::super) schema_id: Option<i32>,
    /// Set if it names a schema and is not decoded.
    pub(in super::super) failure: Option<Failure>,
}

#[derive(Debug)]
pub(in super::super) enum Content<'a> {
    /// UTF-8, which may be JSON.
    Text(&'a str),
    /// What a schema decoded.
    Value(Value),
    /// Nothing but the stored bytes.
    Bytes,
}

/// Why a payload is not decoded.
#[derive(Debug, Clone)]
pub(in super::super) struct Failure {
    pub(in super::super) reason: Arc<str>,
    /// Whether the registry failed or refused, or memory ran out, so that the payload may well be valid.
    pub(in super::super) is_inconclusive: bool,
}

impl Failure {
    pub(super) fn new(reason: impl Into<Arc<str>>) -> Self {
        Self { reason: reason.into(), is_inconclusive: false }
    }

    pub(super) fn inconclusive(reason: impl Into<Arc<str>>) -> Self {
        Self { reason: reason.into(), is_inconclusive: true }
    }
}

impl<'a> Decoded<'a> {
    /// Bytes without a schema.
    pub(super) fn plain(stored: &'a [u8]) -> Self {
        let content = std::str::from_utf8(stored).map_or(Content::Bytes, Content::Text);
        Self { stored, content, format: None, schema_id: None, failure: None }
    }

    pub(super) fn failed(stored: &'a [u8], schema_id: Option<i32>, failure: Failure) -> Self {
        Self { schema_id, failure: Some(failure), ..Self::plain(stored) }
    }
}

/// Decodes `payload`. `indexes` are the Protobuf message indexes, if a header has them.
///
/// JSON and XML are not validated: reading a document does not need its schema.
pub(super) fn decode<'a>(
    schema: &Schema,
    indexes: &[u8],
    payload: &'a [u8],
    meter: &mut Meter<'_>,
) -> Result<(PayloadFormat, Content<'a>), String> {
    let mut decode = |payload: &[u8]| {
        schema
            .decode_within(payload, meter)
            .map(Content::Value)
            .map_err(|violation| violation.to_string())
    };
    Ok(match schema.kind() {
        SchemaType::Avro => (PayloadFormat::Avro, decode(payload)?),
        SchemaType::Protobuf if indexes.is_empty() => (PayloadFormat::Protobuf, decode(payload)?),
        SchemaType::Protobuf => (PayloadFormat::Protobuf, decode(&[indexes, payload].concat())?),
        SchemaType::Json => {
            let text = std::str::from_utf8(payload).map_err(|error| error.to_string())?;
            serde_json::from_str::<IgnoredAny>(text).map_err(|error| error.to_string())?;
            (PayloadFormat::JsonSchema, Content::Text(text))
        }
        SchemaType::Xml => match std::str::from_utf8(payload) {
            Ok(text) if !text.contains('\0') => {
                (PayloadFormat::XmlSchema, Content::Value(text.into()))
            }
            _ => (PayloadFormat::XmlSchema, decode(payload)?),
        },
    })
}

/// `text` without the white space between its tokens; `None` unless it is JSON that clients can parse.
pub(super) fn one_line_json(text: &str) -> Option<Box<RawValue>> {
    let json: &RawValue = serde_json::from_str(text).ok()?;
    let text = json.get();
    // Many parsers reject a lone surrogate, and with it the whole response.
    let has_surrogates = text.contains(r"\ud") || text.contains(r"\uD");
    let (mut compact, mut copied) = (String::new(), 0);
    let (mut depth, mut is_in_string, mut is_escaped) = (0, false, false);
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' if has_surrogates && !is_in_string => {
                String::deserialize(&mut serde_json::Deserializer::from_str(&text[at..])).ok()?;
                is_in_string = true;
            }
            b'"' => is_in_string = !is_in_string,
            _ if is_in_string => {}
            b'[' | b'{' if depth == PAYLOAD_DEPTH_MAX => return None,
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            b' ' | b'\t' | b'\r' | b'\n' => {
                compact.push_str(&text[copied..at]);
                copied = at + 1;
            }
            _ => {}
        }
    }
    if copied == 0 {
        return Some(json.to_owned());
    }
    compact.push_str(&text[copied..]);
    RawValue::from_string(compact).ok()
}
