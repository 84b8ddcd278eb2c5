//! A record as a JSON object.

use std::io::{self, Write};

use jangbu_base::protocol::bytes_in_json::text_or_base64;
use jangbu_client::Received;
use serde_json::{Value, to_writer};

use super::decoded::Decoded;
use super::text::headers;

/// Writes a record as an object, with its decoded parts as nested JSON.
///
/// # Errors
/// When `out` cannot be written.
pub fn write_json(out: &mut impl Write, received: &Received, decoded: &Decoded) -> io::Result<()> {
    write_delivery(out, received, decoded, None)
}

/// As [`write_json`], with the delivery count of a share group if there is one.
///
/// # Errors
/// When `out` cannot be written.
pub fn write_delivery(
    out: &mut impl Write,
    received: &Received,
    decoded: &Decoded,
    delivery_count: Option<u16>,
) -> io::Result<()> {
    let record = &received.record;
    out.write_all(br#"{"topic":"#)?;
    to_writer(&mut *out, &*received.topic)?;
    member(out, "partition", &received.partition.into())?;
    member(out, "offset", &received.offset.into())?;
    member(out, "timestamp", &record.timestamp_ms.into())?;
    for (name, part, stored) in
        [("key", &decoded.key, &record.key), ("value", &decoded.value, &record.value)]
    {
        match part {
            Some(part) => write!(out, ",\"{name}\":{}", part.json)?,
            None => member(out, name, &text_or_base64(stored.as_ref()))?,
        }
    }
    member(out, "headers", &headers(received))?;
    if let Some(count) = delivery_count {
        member(out, "delivery_count", &count.into())?;
    }
    for (name, part) in [("key_schema_id", &decoded.key), ("value_schema_id", &decoded.value)] {
        if let Some(part) = part {
            member(out, name, &part.schema_id())?;
        }
    }
    if let Some(error) = &decoded.error {
        member(out, "decode_error", &error.as_str().into())?;
    }
    out.write_all(b"}")
}

/// A member after the first, whose name needs no escapes.
fn member(out: &mut impl Write, name: &str, value: &Value) -> io::Result<()> {
    [",\"", name, "\":"].iter().try_for_each(|text| out.write_all(text.as_bytes()))?;
    Ok(to_writer(out, value)?)
}

/// A record as an object.
pub fn to_json(received: &Received) -> Value {
    let mut text = Vec::new();
    write_json(&mut text, received, &Decoded::default()).expect("a vector takes every write");
    serde_json::from_slice(&text).expect("the text is JSON")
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
