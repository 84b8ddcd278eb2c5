//! A record as a JSON object.

use std::io::{self, Write};

use jangbu_base::protocol::bytes_in_json::text_or_base64;
use jangbu_client::Received;
use serde::Serializer;
use serde::ser::SerializeMap;
use serde_json::{Value, json};

use super::decoded::Decoded;

/// Writes a record as an object, with its decoded parts as nested JSON.
///
/// # Errors
/// When `out` cannot be written.
pub fn write_json(out: &mut impl Write, received: &Received, decoded: &Decoded) -> io::Result<()> {
    write_object(out, &to_json(received), decoded)
}

/// Writes the object of [`to_json`], with the decoded parts in place of the stored ones.
///
/// # Errors
/// When `out` cannot be written.
pub fn write_object(out: &mut impl Write, stored: &Value, decoded: &Decoded) -> io::Result<()> {
    let mut serializer = serde_json::Serializer::new(out);
    let mut object = serializer.serialize_map(None)?;
    for (name, value) in stored.as_object().into_iter().flatten() {
        match (name.as_str(), decoded) {
            ("key", Decoded { key: Some(part), .. })
            | ("value", Decoded { value: Some(part), .. }) => {
                object.serialize_entry(name, &part.json)?;
            }
            _ => object.serialize_entry(name, value)?,
        }
    }
    for (name, part) in [("key_schema_id", &decoded.key), ("value_schema_id", &decoded.value)] {
        if let Some(part) = part {
            object.serialize_entry(name, &part.schema_id())?;
        }
    }
    if let Some(error) = &decoded.error {
        object.serialize_entry("decode_error", error)?;
    }
    Ok(object.end()?)
}

/// A record as an object.
pub fn to_json(received: &Received) -> Value {
    let record = &received.record;
    let headers: Vec<Value> = record
        .headers
        .iter()
        .map(|header| json!([header.name, text_or_base64(header.value.as_ref())]))
        .collect();
    json!({
        "topic": &*received.topic,
        "partition": received.partition,
        "offset": received.offset,
        "timestamp": record.timestamp_ms,
        "key": text_or_base64(record.key.as_ref()),
        "value": text_or_base64(record.value.as_ref()),
        "headers": headers,
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use jangbu_client::{Header, Received, Record};

    use super::to_json;

    #[test]
    fn bytes_that_are_no_text_and_missing_ones_are_told_apart() {
        let record = Record {
            key: None,
            value: Some(Bytes::from_static(&[0xff])),
            headers: vec![Header { name: "h".into(), value: Some("v".into()) }],
            timestamp_ms: Some(5),
        };
        let received = Received { topic: Arc::from("t"), partition: 1, offset: 2, record };
        let expected = r#"{"topic":"t","partition":1,"offset":2,"timestamp":5,"key":null,"value":{"base64":"/w=="},"headers":[["h","v"]]}"#;
        assert_eq!(to_json(&received).to_string(), expected);
    }
}
