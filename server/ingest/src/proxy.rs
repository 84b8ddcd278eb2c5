//! The bodies of a REST Proxy produce request and of its response.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use crate::json;

/// A request.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with records")]
pub struct Body<'a> {
    /// At least one.
    #[serde(borrow, deserialize_with = "json::records")]
    pub records: Vec<Record<'a>>,
    /// The text of the keys' schema.
    pub key_schema: Option<String>,
    /// The id of the keys' schema.
    #[serde(default, deserialize_with = "integer")]
    pub key_schema_id: Option<i32>,
    /// The text of the values' schema.
    pub value_schema: Option<String>,
    /// The id of the values' schema.
    #[serde(default, deserialize_with = "integer")]
    pub value_schema_id: Option<i32>,
}

/// A record, which borrows its key and value from the request.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a record")]
pub struct Record<'a> {
    /// `None` is a null key.
    #[serde(borrow)]
    pub key: Option<&'a RawValue>,
    /// `None` is a tombstone.
    #[serde(borrow)]
    pub value: Option<&'a RawValue>,
    /// Takes precedence over the partition in the path.
    #[serde(default, deserialize_with = "integer")]
    pub partition: Option<i32>,
}

/// A response.
#[derive(Debug, Serialize)]
pub struct Produced<'a> {
    /// In the order of the request.
    pub offsets: Vec<PartitionOffset<'a>>,
    /// The schema that encoded the keys.
    pub key_schema_id: Option<i32>,
    /// The schema that encoded the values.
    pub value_schema_id: Option<i32>,
}

/// Where a record was written, or why it was not.
#[derive(Debug, Serialize)]
pub struct PartitionOffset<'a> {
    /// If it was written.
    pub partition: Option<i32>,
    /// If it was written.
    pub offset: Option<i64>,
    /// REST Proxy's code for the failure.
    pub error_code: Option<u16>,
    /// The message of the failure.
    pub error: Option<&'a str>,
}

impl<'a> Body<'a> {
    /// Parses a request.
    ///
    /// # Errors
    /// If `body` is not JSON, or has another shape.
    pub fn parse(body: &'a [u8]) -> serde_json::Result<Self> {
        json::parse(body)
    }
}

impl Produced<'_> {
    /// Appends the response as JSON.
    pub fn put(&self, out: &mut Vec<u8>) -> serde_json::Result<()> {
        serde_json::to_writer(out, self)
    }
}

/// REST Proxy also takes a number in quotes.
fn integer<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<i32>, D::Error> {
    let Some(given) = Option::<&RawValue>::deserialize(deserializer)? else { return Ok(None) };
    let parsed = given.get().trim_matches('"').parse().map(Some);
    parsed.map_err(|_| D::Error::custom(format!("{:.32} is not an integer", given.get())))
}

/// Appends the bytes of a key or value in the format `binary`.
///
/// # Errors
/// A message, if `literal` is not a JSON string of Base64.
pub fn put_binary(literal: &str, out: &mut Vec<u8>) -> Result<(), String> {
    let start = out.len();
    let inner = literal.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    if json::put_base64(inner.ok_or("expected a Base64 string")?, out).is_ok() {
        return Ok(());
    }
    // Some JSON libraries escape `/`, `+` or `=`.
    out.truncate(start);
    let text: String = serde_json::from_str(literal).map_err(|error| error.to_string())?;
    json::put_base64(&text, out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base64_may_be_escaped_or_unpadded() {
        for literal in [r#""+/8=""#, r#""+/8""#, r#""\u002b\/8\u003d""#] {
            let mut out = vec![1];
            put_binary(literal, &mut out).unwrap();
            assert_eq!(out, [1, 0xfb, 0xff], "{literal}");
        }
        for literal in ["1234", r#""a""#, r#""ä""#, "{}"] {
            assert!(put_binary(literal, &mut Vec::new()).is_err(), "{literal}");
        }
    }

    #[test]
    fn integers_may_be_quoted() {
        let body =
            Body::parse(br#"{"value_schema_id": "6", "records": [{"partition": 1}]}"#).unwrap();
        assert_eq!((body.value_schema_id, body.records[0].partition), (Some(6), Some(1)));
        assert!(Body::parse(br#"{"records": [{"partition": "first"}]}"#).is_err());
    }
}
