//! The message types whose JSON form is not an object of their fields.
//!
//! These follow Protobuf's JSON mapping. For rows from CSV and Parquet, the encoder also takes
//! a timestamp as milliseconds since 1970, and a date or a decimal as one value.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost_reflect::prost_types::{Duration, Timestamp};
use prost_reflect::{DynamicMessage, FieldDescriptor, MessageDescriptor, ReflectMessage};
use serde_json::{Value, json};

use super::scalar::{self, expected};

/// The key that names the type in an `Any`.
pub(super) const TYPE_KEY: &str = "@type";
/// The key of a message's unknown fields, in Base64.
pub(super) const UNKNOWN_KEY: &str = "@unknown";

/// The years 1 to 9999.
pub(super) const TIMESTAMP_SECONDS: std::ops::Range<i64> = -62_135_596_800..253_402_300_800;
/// 10,000 years.
const DURATION_SECONDS_MAX: u64 = 315_576_000_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum WellKnown {
    Any,
    Timestamp,
    Duration,
    FieldMask,
    Value,
    /// Stands for its only field: `Int32Value` and the like, `Struct` and `ListValue`.
    Wrapper(FieldDescriptor),
}

impl WellKnown {
    pub(super) fn of(message: &MessageDescriptor) -> Option<Self> {
        Some(match message.full_name().strip_prefix("google.protobuf.")? {
            "Any" => Self::Any,
            "Timestamp" => Self::Timestamp,
            "Duration" => Self::Duration,
            "FieldMask" => Self::FieldMask,
            "Value" => Self::Value,
            "Struct" | "ListValue" | "DoubleValue" | "FloatValue" | "Int64Value" | "Int32Value"
            | "UInt64Value" | "UInt32Value" | "BoolValue" | "StringValue" | "BytesValue" => {
                Self::Wrapper(message.get_field(1)?)
            }
            _ => return None,
        })
    }
}

/// The message type that an `Any`'s URL names, if the schema or its imports declare it.
pub(super) fn resolve(any: &MessageDescriptor, url: &str) -> Option<MessageDescriptor> {
    any.parent_pool().get_message_by_name(url.rsplit_once('/')?.1)
}

/// The object of fields that a string or a number stands for in a message of this type.
pub(super) fn expand(message: &MessageDescriptor, value: &Value) -> Result<Value, String> {
    let text = scalar::digits(value).unwrap_or_default();
    let (fields, wanted) = match message.full_name() {
        "google.protobuf.Timestamp" => (timestamp(value), "an RFC 3339 timestamp or milliseconds"),
        "google.protobuf.Duration" => {
            let duration = text.is_ascii().then(|| text.parse::<Duration>().ok()).flatten();
            let fields = duration.map(|it| json!({"seconds": it.seconds, "nanos": it.nanos}));
            (fields, "a duration such as \"1.5s\"")
        }
        "google.protobuf.FieldMask" => (field_mask(value), "a list of field paths"),
        "google.type.Date" => (date(&text), "a date such as \"2026-12-26\""),
        "google.type.Decimal" => {
            (scalar::decimal(&text).map(|_| json!({"value": text})), "a decimal number")
        }
        "confluent.type.Decimal" => (decimal(&text), "a decimal number of at most 38 digits"),
        _ => (None, "an object"),
    };
    fields.ok_or_else(|| expected(wanted, value))
}

fn timestamp(value: &Value) -> Option<Value> {
    let (seconds, nanos) = if let Ok(millis) = scalar::integer::<i64>(value, "milliseconds") {
        (millis.div_euclid(1_000), millis.rem_euclid(1_000) * 1_000_000)
    } else {
        let text = value.as_str().filter(|text| text.is_ascii())?;
        let parsed: Timestamp = text.trim().parse().ok()?;
        (parsed.seconds, parsed.nanos.into())
    };
    TIMESTAMP_SECONDS.contains(&seconds).then(|| json!({"seconds": seconds, "nanos": nanos}))
}

/// Paths are separated by commas, and their names are in lower camel case.
fn field_mask(value: &Value) -> Option<Value> {
    /// Each path becomes a JSON value that no meter counts.
    const PATHS_MAX: usize = 10_000;
    let text = value.as_str().filter(|text| text.matches(',').count() < PATHS_MAX)?;
    if !text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | ',')) {
        return None;
    }
    let snake =
        |c: char| c.is_ascii_uppercase().then_some('_').into_iter().chain([c.to_ascii_lowercase()]);
    let text: String = text.chars().flat_map(snake).collect();
    Some(json!({"paths": text.split_terminator(',').collect::<Vec<_>>()}))
}

fn camel_case(path: &str) -> String {
    let previous = [' '].into_iter().chain(path.chars());
    let letters = previous.zip(path.chars()).filter(|(_, c)| *c != '_');
    letters.map(|(before, c)| if before == '_' { c.to_ascii_uppercase() } else { c }).collect()
}

/// The string for a timestamp, a duration or a field mask, if one stands for exactly this value.
pub(super) fn as_string(kind: &WellKnown, message: &DynamicMessage) -> Option<Value> {
    let first = message.get_field_by_number(1)?;
    let (text, fields) = if *kind == WellKnown::FieldMask {
        let paths: Vec<_> =
            first.as_list()?.iter().map(|path| path.as_str()).collect::<Option<_>>()?;
        let camel: Vec<_> = paths.iter().map(|path| camel_case(path)).collect();
        (camel.join(","), json!({"paths": paths}))
    } else {
        let (seconds, nanos) = (first.as_i64()?, message.get_field_by_number(2)?.as_i32()?);
        let text = match kind {
            _ if seconds.unsigned_abs() > DURATION_SECONDS_MAX => return None,
            WellKnown::Timestamp => Timestamp { seconds, nanos }.to_string(),
            _ => Duration { seconds, nanos }.to_string(),
        };
        (text, json!({"seconds": seconds, "nanos": nanos}))
    };
    let text = Value::String(text);
    let is_exact = expand(&message.descriptor(), &text).is_ok_and(|parsed| parsed == fields);
    (is_exact && message.unknown_fields().next().is_none()).then_some(text)
}

fn date(text: &str) -> Option<Value> {
    use chrono::Datelike;
    let date: chrono::NaiveDate = text.parse().ok()?;
    Some(json!({"year": date.year(), "month": date.month(), "day": date.day()}))
}

/// The unscaled value is in two's complement, big endian, in as few bytes as possible.
fn decimal(text: &str) -> Option<Value> {
    let (unscaled, scale) = scalar::decimal(text)?;
    let sign_bits = if unscaled < 0 { unscaled.leading_ones() } else { unscaled.leading_zeros() };
    let bytes = &unscaled.to_be_bytes()[(sign_bits as usize - 1) / 8..];
    let precision = unscaled.unsigned_abs().checked_ilog10().unwrap_or(0) + 1;
    Some(json!({"value": BASE64_STANDARD.encode(bytes), "precision": precision, "scale": scale}))
}
