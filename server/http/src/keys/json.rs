//! Records of keys in JSON, as `jangbu consume --json` prints records: text as a string, other bytes as
//! `{"base64": "..."}`, nothing as null.

use std::collections::HashMap;

use bytes::Bytes;
use serde_json::{Value, json};

use super::Place;
use jangbu_base::protocol::bytes_in_json::{base64, text_or_base64};
use jangbu_base::protocol::proto::get::{Header, KeyRecord};
use jangbu_broker::lookup::Searched;

/// The content type.
pub(super) const TYPE: &str = "application/json";

/// One record with its place.
pub(super) fn one(place: &Place, record: &KeyRecord, high_watermark: i64) -> Bytes {
    let Place { topic, partition, .. } = place;
    let mut value = json!({ "topic": topic, "partition": partition });
    extend(&mut value, of_record(record, false));
    value["high_watermark"] = high_watermark.into();
    finish(value, place.warning.as_deref())
}

/// The records of a key. Each names its partition if the key is in several.
pub(super) fn history(place: &Place, found: &Searched, as_base64: bool) -> Bytes {
    let Place { topic, partition, .. } = place;
    let show = |(holder, record): &(i32, KeyRecord)| {
        let mut value = of_record(record, as_base64);
        if !found.others.is_empty() {
            value["partition"] = (*holder).into();
        }
        value
    };
    let records: Vec<Value> = found.records.iter().map(show).collect();
    let high_watermark = found.high_watermark;
    let value = json!({ "topic": topic, "partition": partition, "high_watermark": high_watermark, "records": records });
    finish(value, place.warning.as_deref())
}

fn finish(mut value: Value, warning: Option<&str>) -> Bytes {
    if let Some(warning) = warning {
        value["warning"] = warning.into();
    }
    value.to_string().into()
}

/// The records of many keys, from several partitions.
pub(super) struct Listed {
    records: Vec<Value>,
    bytes: usize,
    as_base64: bool,
    /// The keys of this page, deleted ones included, and whether each had a value in its first partition.
    seen: HashMap<Vec<u8>, bool>,
    /// Whether a listed key has a record or tombstone in another partition of this page.
    is_spread: bool,
}

impl Listed {
    pub(super) fn new(as_base64: bool) -> Self {
        Self { records: Vec::new(), bytes: 0, as_base64, seen: HashMap::new(), is_spread: false }
    }

    /// Lists the values among `records`. Tombstones only count for the warning and the size of the page.
    pub(super) fn add(&mut self, partition: i32, records: &[KeyRecord]) {
        for record in records {
            let has_value = record.value.is_some();
            if let Some(had_value) = self.seen.insert(record.key.to_vec(), has_value) {
                self.is_spread |= had_value || has_value;
            }
            self.bytes += record.key.len() + record.value.as_ref().map_or(0, Bytes::len);
            if has_value {
                let mut value = json!({ "partition": partition });
                extend(&mut value, of_record(record, self.as_base64));
                self.records.push(value);
            }
        }
    }

    /// Why a listed value may not be the newest of its key.
    pub(super) fn warning(&self) -> Option<&'static str> {
        self.is_spread.then_some(
            "some keys are in several partitions, so a listed value may be outdated or \
             deleted; look up a key individually to get its latest value",
        )
    }

    pub(super) fn count(&self) -> usize {
        self.records.len()
    }

    /// Of keys and values.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The whole list; `next` is where it goes on.
    pub(super) fn finish(self, topic: &str, next: Option<String>) -> Bytes {
        let warning = self.warning();
        finish(json!({ "topic": topic, "records": self.records, "next": next }), warning)
    }
}

fn extend(value: &mut Value, more: Value) {
    if let (Value::Object(fields), Value::Object(more)) = (value, more) {
        fields.extend(more);
    }
}

fn of_record(record: &KeyRecord, as_base64: bool) -> Value {
    let show = |bytes: Option<&Bytes>| match bytes {
        Some(bytes) if as_base64 => json!({ "base64": base64(bytes) }),
        bytes => text_or_base64(bytes),
    };
    let header = |header: &Header| {
        json!([String::from_utf8_lossy(&header.name), show(header.value.as_ref())])
    };
    let headers: Vec<Value> = record.headers.iter().map(header).collect();
    json!({
        "offset": record.offset,
        "timestamp": record.timestamp,
        "key": show(Some(&record.key)),
        "value": show(record.value.as_ref()),
        "headers": headers,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_shown_with_its_place_and_a_tombstone_as_null() {
        let place = Place {
            topic: "t".to_owned(),
            id: uuid::Uuid::nil(),
            partition: 2,
            format: super::super::query::Format::Json,
            warning: None,
        };
        let header = Header { name: "h".into(), value: Some(b"\xff"[..].into()) };
        let record = KeyRecord {
            key: "k".into(),
            offset: 5,
            timestamp: 9,
            value: None,
            headers: vec![header],
        };
        let expected = r#"{"topic":"t","partition":2,"offset":5,"timestamp":9,"key":"k","value":null,"headers":[["h",{"base64":"/w=="}]],"high_watermark":7}"#;
        assert_eq!(one(&place, &record, 7), expected);
        let mut listed = Listed::new(true);
        listed.add(2, &[KeyRecord { value: Some("v".into()), headers: Vec::new(), ..record }]);
        let expected = r#"{"topic":"t","records":[{"partition":2,"offset":5,"timestamp":9,"key":{"base64":"aw=="},"value":{"base64":"dg=="},"headers":[]}],"next":null}"#;
        assert_eq!(listed.finish("t", None), expected);
    }
}
