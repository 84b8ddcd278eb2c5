//! Writes records to standard output, in one of the formats or by a template.

use std::io::{self, BufWriter, Stdout, Write};

use jangbu_client::{Acquired, Received};
use jangbu_server::bytes_in_json::text_or_base64;
use serde::Serializer;
use serde::ser::SerializeMap;
use serde_json::{Value, json};

use super::decode::Decoded;
use super::template::Template;
use super::terminal::{self, Escaping};
use crate::cli::{ConsumeArgs, OutputFormat};

/// Prints records, buffered.
pub(crate) struct Printer {
    out: Escaping<BufWriter<Stdout>>,
    how: How,
}

enum How {
    Format(OutputFormat),
    Template(Template),
}

impl Printer {
    /// A printer to standard output.
    pub(crate) fn new(args: &ConsumeArgs, json: bool) -> Self {
        let default = if json { OutputFormat::Json } else { OutputFormat::Value };
        let how = match &args.template {
            Some(template) => How::Template(template.clone()),
            None => How::Format(args.format.unwrap_or(default)),
        };
        Self { out: terminal::stdout(), how }
    }

    /// Prints one record.
    ///
    /// # Errors
    /// When standard output is closed.
    pub(crate) fn print(&mut self, received: &Received, decoded: &Decoded) -> io::Result<()> {
        self.print_with(received, decoded, None)
    }

    /// The same for a record of a share group, whose JSON has its delivery count.
    pub(super) fn print_acquired(
        &mut self,
        record: &Acquired,
        decoded: &Decoded,
    ) -> io::Result<()> {
        self.print_with(&record.received, decoded, Some(record.delivery_count))
    }

    fn print_with(
        &mut self,
        received: &Received,
        decoded: &Decoded,
        delivery_count: Option<u16>,
    ) -> io::Result<()> {
        let shown = decoded.apply(received);
        let record = &shown.record;
        let format = match &self.how {
            How::Template(template) => return template.write(&mut self.out, &shown),
            How::Format(format) => *format,
        };
        match format {
            OutputFormat::Value => {
                self.out.write_all(record.value.as_deref().unwrap_or_default())?
            }
            OutputFormat::Raw => {
                return self.out.raw().write_all(record.value.as_deref().unwrap_or_default());
            }
            OutputFormat::Hex => {
                hex(&mut self.out, record.key.as_deref())?;
                self.out.write_all(b"\t")?;
                hex(&mut self.out, record.value.as_deref())?;
            }
            OutputFormat::KeyValue => {
                self.out.write_all(record.key.as_deref().unwrap_or_default())?;
                self.out.write_all(b"\t")?;
                self.out.write_all(record.value.as_deref().unwrap_or_default())?;
            }
            OutputFormat::Json => {
                let mut stored = to_json(received);
                if let Some(count) = delivery_count {
                    stored["delivery_count"] = count.into();
                }
                write_object(&mut self.out, &stored, decoded)?;
            }
        }
        self.out.write_all(b"\n")
    }

    /// Writes what is buffered.
    ///
    /// # Errors
    /// When standard output is closed.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

fn hex(out: &mut impl Write, bytes: Option<&[u8]>) -> io::Result<()> {
    match bytes {
        Some(bytes) => bytes.iter().try_for_each(|byte| write!(out, "{byte:02x}")),
        None => out.write_all(b"-"),
    }
}

/// Writes a record as an object, with its decoded parts as nested JSON.
///
/// # Errors
/// When `out` cannot be written.
pub(crate) fn write_json(
    out: &mut impl Write,
    received: &Received,
    decoded: &Decoded,
) -> io::Result<()> {
    write_object(out, &to_json(received), decoded)
}

fn write_object(out: &mut impl Write, stored: &Value, decoded: &Decoded) -> io::Result<()> {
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
fn to_json(received: &Received) -> Value {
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
