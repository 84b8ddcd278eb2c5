//! Rows that are whole records, as `jangbu consume` writes them, and not only a value.
//!
//! A row is one when it has a `value` and `headers`, and nothing that `consume` does not write.

use std::collections::BTreeMap;
use std::str::FromStr;

use base64::engine::general_purpose::{GeneralPurpose, PAD};
use base64::{Engine, alphabet};
use bytes::Bytes;
use jangbu_client::{Header, Record};
use jangbu_terminal::timestamp::parse_rfc3339;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::input::Row;
use super::json;

/// What `consume` writes of a record.
pub(super) const FIELDS: [&str; 10] = [
    "topic",
    "partition",
    "offset",
    "timestamp",
    "key",
    "value",
    "headers",
    "key_schema_id",
    "value_schema_id",
    "decode_error",
];

/// Whether rows with these columns are records.
pub(super) fn are_in<S: AsRef<str>>(columns: &[S]) -> bool {
    let has = |name: &str| columns.iter().any(|column| column.as_ref() == name);
    let are_known = columns.iter().all(|column| FIELDS.contains(&column.as_ref()));
    has("value") && has("headers") && are_known
}

/// Where the envelope of a sink connector says that its record was.
#[derive(Deserialize)]
pub(super) struct Metadata {
    partition: i32,
    #[serde(rename = "offset")]
    _offset: i64,
    timestamp: Option<i64>,
}

impl Metadata {
    pub(super) fn of(json: &[u8]) -> Option<Self> {
        serde_json::from_slice(json).ok().filter(|_| json.starts_with(b"{"))
    }
}

/// The record of a row, whose fields `field` finds by their names.
pub(super) fn row(
    line: u64,
    field: impl Fn(&str) -> Result<Option<Bytes>, String>,
) -> Result<Row, String> {
    let metadata = field("metadata")?.and_then(|text| Metadata::of(&text));
    let (partition, timestamp) =
        metadata.map_or((None, None), |it| (Some(it.partition), it.timestamp));
    let record = Record {
        key: field("key")?,
        value: field("value")?,
        headers: field("headers")?.map_or(Ok(Vec::new()), |text| headers(&text, json::bytes))?,
        timestamp_ms: field("timestamp")?
            .map(|text| timestamp_ms(&text))
            .transpose()?
            .or(timestamp),
    };
    Ok(Row { record, partition: number("partition", field("partition")?)?.or(partition), line })
}

/// Removes every header of that name.
pub(super) fn drop_header(record: &mut Record, name: &str) {
    record.headers.retain(|header| header.name != name);
}

fn number<T: FromStr>(name: &str, text: Option<Bytes>) -> Result<Option<T>, String> {
    let Some(text) = text else { return Ok(None) };
    let text = String::from_utf8_lossy(&text);
    text.parse().map(Some).map_err(|_| format!("{name} {text:?} is not a number"))
}

fn timestamp_ms(text: &[u8]) -> Result<i64, String> {
    let text = String::from_utf8_lossy(text);
    let parsed = text.parse().ok().or_else(|| parse_rfc3339(&text));
    parsed.ok_or_else(|| format!("timestamp {text:?} is not a number or an RFC 3339 time"))
}

/// A header as rpk and most consoles write it. The derived parser also takes `[name, value]`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Pair<'a> {
    #[serde(alias = "name")]
    key: String,
    #[serde(borrow, alias = "stringValue")]
    value: Option<&'a RawValue>,
}

/// Headers are a list of pairs, or an object where no name occurs twice. `value` gives the bytes of each.
pub(super) fn headers(
    text: &[u8],
    value: impl Fn(&RawValue) -> Result<Option<Bytes>, String>,
) -> Result<Vec<Header>, String> {
    let pairs: serde_json::Result<Vec<Pair<'_>>> = match text.first() {
        Some(b'{') => serde_json::from_slice(text).map(|object: BTreeMap<_, _>| {
            object.into_iter().map(|(key, value)| Pair { key, value }).collect()
        }),
        _ => serde_json::from_slice(text),
    };
    let pairs = pairs.map_err(|error| {
        format!("headers must be {{\"name\": \"value\"}} or [[\"name\", \"value\"]]: {error}")
    })?;
    let header =
        |pair: Pair<'_>| Ok(Header { name: pair.key, value: pair.value.map_or(Ok(None), &value)? });
    pairs.into_iter().map(header).collect()
}

/// The bytes that `consume` writes as this text, in base64.
pub(super) fn from_base64(text: &str) -> Result<Bytes, String> {
    const BASE64: GeneralPurpose =
        GeneralPurpose::new(&alphabet::STANDARD, PAD.with_decode_allow_trailing_bits(true));
    BASE64.decode(text).map(Bytes::from).map_err(|_| format!("{text:?} is not valid base64"))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use jangbu_base::protocol::bytes_in_json::base64;

    use super::{are_in, from_base64, row};

    #[test]
    fn rows_are_records_only_with_a_value_and_headers_and_nothing_else() {
        assert!(are_in(&["value", "headers"]) && are_in(&super::FIELDS));
        for others in [&["value", "key"][..], &["headers"], &["value", "headers", "n"], &[]] {
            assert!(!are_in(others), "{others:?}");
        }
    }

    #[test]
    fn base64_is_read_as_it_is_written() {
        let all: Vec<u8> = (0..=255).collect();
        for length in [0, 1, 2, 3, 256] {
            assert_eq!(from_base64(&base64(&all[..length])).unwrap(), all[..length]);
        }
        assert_eq!(from_base64("Zh==").unwrap(), "f", "unused bits are ignored");
        for wrong in ["Zg", "Zg=", "Z===", "====", "Zm9v=", "Zm 9", "Zm9-"] {
            assert!(from_base64(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_timestamp_is_milliseconds_or_a_time() {
        for text in ["1769860800123", "2026-01-31T12:00:00.123456Z"] {
            assert_eq!(super::timestamp_ms(text.as_bytes()), Ok(1_769_860_800_123));
        }
        assert!(super::timestamp_ms(b"2026-01-31").is_err());
    }

    #[test]
    fn headers_are_pairs_or_an_object() {
        let read = |headers: &'static str| {
            let field = |name: &str| Ok((name == "headers").then(|| Bytes::from(headers)));
            let headers = row(1, field)?.record.headers;
            let told = headers.into_iter().map(|header| (header.name, header.value));
            Ok::<Vec<_>, String>(told.collect())
        };
        let header = |name: &str, value: &'static str| (name.to_owned(), Some(Bytes::from(value)));
        let pairs = r#"[["b","1"],["a",{"base64":"eA=="}],["b",null]]"#;
        let expected = [header("b", "1"), header("a", "x"), ("b".to_owned(), None)];
        assert_eq!(read(pairs).unwrap(), expected);
        assert_eq!(read(r#"{"b":1.50,"a":"x"}"#).unwrap(), [header("a", "x"), header("b", "1.50")]);
        assert!(read("[\"a\"]").unwrap_err().starts_with("headers must be {"));
    }
}
