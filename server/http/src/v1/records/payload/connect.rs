//! The envelope that Kafka Connect's JSON converter writes with `schemas.enable`: `{"schema": …, "payload": …}`.

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Envelope<'a> {
    #[serde(borrow)]
    schema: &'a RawValue,
    #[serde(borrow)]
    payload: &'a RawValue,
}

#[derive(Deserialize)]
struct Schema {
    #[serde(rename = "type")]
    _kind: IgnoredAny,
}

/// The payload's JSON text, if `json` is an envelope.
pub(crate) fn payload(json: &str) -> Option<&str> {
    let envelope: Envelope<'_> = object(json)?;
    let schema = envelope.schema.get();
    (schema == "null" || object::<Schema>(schema).is_some()).then(|| envelope.payload.get())
}

/// serde would also read a struct from an array.
fn object<'a, T: Deserialize<'a>>(json: &'a str) -> Option<T> {
    json.starts_with('{').then(|| serde_json::from_str(json).ok())?
}
