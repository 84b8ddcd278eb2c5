//! A line that is a JSON object: a record, or else sent as it is, with one of its fields as the key.

use std::fmt;

use bytes::Bytes;
use jangbu_client::Record;
use jangbu_schemas::frame::{KEY_HEADER, VALUE_HEADER};
use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::input::{Bad, Row};
use super::records;

pub(super) fn row(text: Vec<u8>, key: Option<&str>, line: u64) -> Result<Row, Bad> {
    parsed(text, key, line).map(|(row, _)| row).map_err(|reason| (line, reason))
}

/// The row, and whether it is an exported record.
pub(super) fn parsed(text: Vec<u8>, key: Option<&str>, line: u64) -> Result<(Row, bool), String> {
    let object = std::str::from_utf8(&text).map_err(no_object)?;
    // Most lines are no records: only those with headers are looked at twice.
    let ([found], _) = fields(object, [key.unwrap_or("headers")])?;
    let key = match (key, found) {
        (Some(_), Some(value)) => bytes(value)?,
        (Some(column), None) => return Err(format!("missing field {column:?}")),
        (None, None) => None,
        (None, Some(_)) => match record(object, line)? {
            Some(record) => return Ok((record, true)),
            None => None,
        },
    };
    let record = Record { key, value: Some(text.into()), ..Record::default() };
    Ok((Row { record, partition: None, line }, false))
}

/// The record that an object with headers is, if it is one.
fn record(object: &str, line: u64) -> Result<Option<Row>, String> {
    let (found, has_others) = fields(object, records::FIELDS)?;
    let field = |wanted: &str| {
        let mut named = records::FIELDS.iter().zip(found);
        named.find_map(|(name, value)| value.filter(|_| *name == wanted))
    };
    if has_others || field("value").is_none() {
        return Ok(None);
    }
    // What `consume --decode` has decoded is JSON, even if it is a string or null.
    let is_decoded = |name: &str| match name {
        "key" => field("key_schema_id").is_some(),
        "value" => field("value_schema_id").is_some(),
        _ => false,
    };
    let mut row = records::row(line, |name| match field(name) {
        Some(json) if is_decoded(name) => Ok(Some(Bytes::copy_from_slice(json.get().as_bytes()))),
        other => other.map_or(Ok(None), bytes),
    })?;
    for (name, header) in [("key", KEY_HEADER), ("value", VALUE_HEADER)] {
        if is_decoded(name) {
            records::drop_header(&mut row.record, header);
        }
    }
    Ok(Some(row))
}

fn no_object(error: impl fmt::Display) -> String {
    format!("invalid JSON object: {error}")
}

/// What a value stands for: nothing, text, bytes that `consume` wrote, and else what is written there. Numbers, too: they may have
/// more digits than one has here.
pub(super) fn bytes(value: &RawValue) -> Result<Option<Bytes>, String> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Base64 {
        base64: String,
    }

    let text = value.get();
    if text == "null" {
        return Ok(None);
    }
    if text.starts_with('"') {
        return Ok(Some(Bytes::from(serde_json::from_str::<String>(text).map_err(no_object)?)));
    }
    if text.starts_with('{')
        && let Ok(Base64 { base64 }) = serde_json::from_str(text)
    {
        return records::from_base64(&base64).map(Some);
    }
    Ok(Some(Bytes::copy_from_slice(text.as_bytes())))
}

/// The values of some fields of an object, and whether it has others.
fn fields<'de, const N: usize>(
    object: &'de str,
    names: [&str; N],
) -> Result<([Option<&'de RawValue>; N], bool), String> {
    let mut object = serde_json::Deserializer::from_str(object);
    let found = object.deserialize_map(FieldsOf(names)).map_err(no_object)?;
    object.end().map_err(no_object)?;
    Ok(found)
}

/// Takes the values of the fields with these names. Others are only looked at for whether they are JSON.
struct FieldsOf<'a, const N: usize>([&'a str; N]);

impl<'de, const N: usize> Visitor<'de> for FieldsOf<'_, N> {
    type Value = ([Option<&'de RawValue>; N], bool);

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Self::Value, A::Error> {
        let (mut found, mut has_others) = ([None; N], false);
        while let Some(place) = fields.next_key_seed(PlaceIn(&self.0))? {
            if let Some(place) = place {
                found[place] = Some(fields.next_value()?);
            } else {
                has_others = true;
                fields.next_value::<IgnoredAny>()?;
            }
        }
        Ok((found, has_others))
    }
}

/// Where a field's name is among these.
struct PlaceIn<'a, const N: usize>(&'a [&'a str; N]);

impl<'de, const N: usize> DeserializeSeed<'de> for PlaceIn<'_, N> {
    type Value = Option<usize>;

    fn deserialize<D: Deserializer<'de>>(self, name: D) -> Result<Self::Value, D::Error> {
        name.deserialize_str(self)
    }
}

impl<const N: usize> Visitor<'_> for PlaceIn<'_, N> {
    type Value = Option<usize>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a field name")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Self::Value, E> {
        Ok(self.0.iter().position(|wanted| *wanted == name))
    }
}

#[cfg(test)]
mod tests {
    use super::{Record, Row, row};

    fn key_of(text: &str, key: Option<&str>) -> Result<Option<String>, String> {
        let row = row(text.into(), key, 1).map_err(|(_, reason)| reason)?;
        assert_eq!(row.record.value.as_deref(), Some(text.as_bytes()), "it is sent as it is");
        Ok(row.record.key.map(|key| String::from_utf8_lossy(&key).into_owned()))
    }

    #[test]
    fn the_key_is_a_fields_value() {
        let object = r#"{"a": {"k": 1}, "k": "\u0041b", "n": [1.5, null]}"#;
        assert_eq!(key_of(object, None), Ok(None));
        assert_eq!(key_of(object, Some("k")), Ok(Some("Ab".to_owned())));
        assert_eq!(key_of(object, Some("n")), Ok(Some("[1.5, null]".to_owned())));
        let long = r#"{"k": 12345678901234567890121, "n": 1.50}"#;
        assert_eq!(key_of(long, Some("k")), Ok(Some("12345678901234567890121".to_owned())));
        assert_eq!(key_of(long, Some("n")), Ok(Some("1.50".to_owned())));
        assert_eq!(
            key_of(r#"{"\u006b": 7}"#, Some("k")),
            Ok(Some("7".to_owned())),
            "an escaped name"
        );
        assert_eq!(
            key_of(r#"{"k":1,"k":2}"#, Some("k")),
            Ok(Some("2".to_owned())),
            "the last one counts"
        );
        assert_eq!(key_of(object, Some("x")), Err("missing field \"x\"".to_owned()));
    }

    #[test]
    fn a_line_that_consume_wrote_is_the_record_it_was() {
        let line = r#"{"topic":"t","partition":3,"offset":9,"timestamp":5,"key":{"base64":"/w=="},"value":null,"headers":[]}"#;
        let read = row(line.into(), None, 1).unwrap();
        let key = Some(vec![0xff].into());
        let record = Record { key, timestamp_ms: Some(5), ..Record::default() };
        assert_eq!(read, Row { record, partition: Some(3), line: 1 });
        let others = [line.replace("offset", "n"), line.replace(r#","headers":[]"#, "")];
        for other in others {
            assert_eq!(key_of(&other, None), Ok(None));
        }
        assert_eq!(
            key_of(line, Some("offset")),
            Ok(Some("9".to_owned())),
            "with --key it is a value"
        );
        let wrong = row(line.replace("5", "\"now\"").into(), None, 1).unwrap_err();
        assert_eq!(wrong, (1, "timestamp \"now\" is not a number".to_owned()));
    }

    #[test]
    fn what_is_no_object_is_refused_whether_a_key_is_asked_for_or_not() {
        for text in ["[1]", "{", r#"{"a":tru}"#, r#"{"a":1} x"#, "", "7", r#"{1:2}"#] {
            for name in [None, Some("b")] {
                assert!(
                    key_of(text, name)
                        .is_err_and(|reason| reason.starts_with("invalid JSON object")),
                    "{text}"
                );
            }
        }
        assert!(row(b"{\"a\":\"Zo\xeb\"}".to_vec(), None, 1).is_err(), "not UTF-8");
    }
}
