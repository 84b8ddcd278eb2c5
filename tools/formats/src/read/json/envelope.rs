//! JSON objects that describe a whole record: the output of `jangbu consume`, `rpk topic consume` and `kcat -J`.
//!
//! Not here: an object with any field that these tools do not write (`dump.rs`).

use bytes::Bytes;
use jangbu_schemas::frame::{KEY_HEADER, VALUE_HEADER};
use serde_json::value::RawValue;

use super::{bytes, dump, fields};
use crate::read::input::Row;
use crate::read::records;

/// The fields of all three tools.
const NAMES: [&str; 14] = [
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
    "payload",
    "ts",
    "tstype",
    "broker",
];

/// The fields of an object, in the order of [`NAMES`].
struct Envelope<'a>([Option<&'a RawValue>; NAMES.len()]);

impl<'a> Envelope<'a> {
    fn get(&self, name: &str) -> Option<&'a RawValue> {
        NAMES.iter().position(|known| *known == name).and_then(|index| self.0[index])
    }

    fn has_all(&self, names: &[&str]) -> bool {
        names.iter().all(|name| self.get(name).is_some())
    }

    fn has_any(&self, names: &[&str]) -> bool {
        names.iter().any(|name| self.get(name).is_some())
    }

    fn is_from_kcat(&self) -> bool {
        self.has_all(&["topic", "partition", "offset", "key", "payload"])
            && !self.has_any(&["value", "timestamp", "decode_error"])
    }

    /// rpk omits the key, the value and the headers if the record has none.
    fn is_from_jangbu_or_rpk(&self) -> bool {
        let is_from_rpk = self.has_all(&["topic", "partition", "offset", "timestamp"])
            && self.has_any(&["key", "value", "headers"]);
        (is_from_rpk || self.has_all(&["value", "headers"]))
            && !self.has_any(&["payload", "ts", "tstype", "broker"])
            && !self.is_from_http_api()
    }

    fn is_from_http_api(&self) -> bool {
        self.get("topic").is_none()
            && self.has_all(&["partition", "offset"])
            && ["key", "value"].iter().filter_map(|name| self.get(name)).any(dump::is_api_payload)
    }

    /// A decoded key or value is JSON, even if it is a string or null.
    fn is_decoded(&self, name: &str) -> bool {
        match name {
            "key" => self.get("key_schema_id").is_some(),
            "value" => self.get("value_schema_id").is_some(),
            _ => false,
        }
    }

    /// The content of a field, by the name that `jangbu consume` gives it.
    fn content(&self, name: &str, is_from_kcat: bool) -> Result<Option<Bytes>, String> {
        let json = match (name, is_from_kcat) {
            ("value", true) => self.get("payload"),
            ("timestamp", true) => self.get("ts").filter(|ms| ms.get() != "-1"),
            ("headers", true) if let Some(pairs) = self.get(name).and_then(paired) => {
                return pairs.map(Some);
            }
            _ => self.get(name),
        };
        match json {
            Some(json) if self.is_decoded(name) => {
                Ok(Some(Bytes::copy_from_slice(json.get().as_bytes())))
            }
            other => other.map_or(Ok(None), bytes),
        }
    }
}

/// kcat's list of alternating header names and values, as a list of pairs.
fn paired(headers: &RawValue) -> Option<Result<Bytes, String>> {
    let items: Vec<&RawValue> = serde_json::from_str(headers.get()).ok()?;
    if items.iter().step_by(2).any(|name| name.get().starts_with('{')) {
        return Some(Err("a header's name is not UTF-8 text, which Kafka requires".to_owned()));
    }
    let pairs: Vec<_> = items.chunks(2).collect();
    serde_json::to_vec(&pairs).ok().map(|json| Ok(json.into()))
}

/// Whether kcat wrote this object.
pub(super) fn is_from_kcat(object: &[u8]) -> bool {
    let found = std::str::from_utf8(object).ok().and_then(|it| fields(it, &NAMES, false).ok()?);
    found.is_some_and(|fields| Envelope(fields).is_from_kcat())
}

/// The record of an object that kcat wrote; `None` for any other text.
pub(super) fn kcat_record(object: &str, line: u64) -> Option<Result<Row, String>> {
    is_from_kcat(object.as_bytes()).then(|| record(object, line).transpose())?
}

/// Validates an object, and returns the record that it describes, if any.
pub(super) fn record(object: &str, line: u64) -> Result<Option<Row>, String> {
    let Some(envelope) = fields(object, &NAMES, false)?.map(Envelope) else { return Ok(None) };
    let is_from_kcat = envelope.is_from_kcat();
    if !is_from_kcat && !envelope.is_from_jangbu_or_rpk() {
        return Ok(None);
    }
    let mut row = records::row(line, |name| envelope.content(name, is_from_kcat))?;
    for (name, header) in [("key", KEY_HEADER), ("value", VALUE_HEADER)] {
        if envelope.is_decoded(name) {
            records::drop_header(&mut row.record, header);
        }
    }
    Ok(Some(row))
}

#[cfg(test)]
mod tests {
    use jangbu_client::{Header, Record};

    use super::record;

    fn read(fields: &str) -> Option<Record> {
        let object = format!(r#"{{"topic":"t","partition":2,"offset":9,{fields}}}"#);
        let row = record(&object, 1).unwrap()?;
        assert_eq!(row.partition, Some(2));
        Some(row.record)
    }

    #[test]
    fn the_three_tools_describe_the_same_record() {
        let header = |name: &str, value: Option<&'static str>| Header {
            name: name.to_owned(),
            value: value.map(Into::into),
        };
        let expected = Record {
            key: Some("k".into()),
            value: Some("v".into()),
            headers: vec![header("b", Some("1")), header("a", None)],
            timestamp_ms: Some(5),
        };
        for fields in [
            r#""timestamp":5,"key":"k","value":"v","headers":[["b","1"],["a",null]]"#,
            r#""timestamp":5,"key":"k","value":"v","headers":[{"key":"b","value":"1"},{"key":"a"}]"#,
            r#""tstype":"create","ts":5,"broker":1,"headers":["b","1","a",null],"key":"k","payload":"v""#,
        ] {
            assert_eq!(read(fields).as_ref(), Some(&expected), "{fields}");
        }
    }

    #[test]
    fn omitted_fields_are_null() {
        let tombstone = Record { key: Some("k".into()), ..Record::default() };
        assert_eq!(read(r#""ts":-1,"key":"k","payload":null"#), Some(tombstone.clone()));
        let timed = Record { timestamp_ms: Some(5), ..tombstone };
        assert_eq!(read(r#""key":"k","timestamp":5"#), Some(timed));
    }

    #[test]
    fn similar_objects_are_of_none_of_them() {
        for fields in [
            r#""timestamp":5"#,
            r#""key":"k","value":"v""#,
            r#""timestamp":5,"value":"v","unit":"m""#,
            r#""value":"v","headers":[],"payload":"p""#,
            r#""payload":"p""#,
        ] {
            assert_eq!(read(fields), None, "{fields}");
        }
    }
}
