//! JSON objects in which consoles and sink connectors save a record.
//!
//! Invariant: a key or value that the tool has decoded or cut is refused, unless a flag accepts it as it is.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::{bytes, no_object};
use crate::read::dumps::{AMBIGUOUS, Intent, Layout};
use crate::read::input::Row;
use crate::read::{Rows, records};

/// Kafka UI's serdes that show the stored text.
const TEXT_SERDES: [&str; 3] = ["String", "Fallback", "JSON"];
/// The fields in which AKHQ and jangbu's HTTP API list the records of a page.
const PAGE_LISTS: [&str; 2] = ["results", "records"];

/// The members of an object.
struct Dump<'a> {
    names: Vec<String>,
    values: Vec<&'a RawValue>,
    layout: Layout,
    intent: Intent,
}

/// A key, value or header value of Redpanda Console.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Redpanda<'a> {
    #[serde(borrow)]
    payload: Option<&'a RawValue>,
    raw_payload: Option<String>,
    encoding: Option<String>,
    #[serde(default)]
    is_payload_null: bool,
}

/// The same of jangbu's HTTP API.
#[derive(Deserialize)]
struct Api<'a> {
    format: String,
    size: usize,
    #[serde(borrow)]
    data: &'a RawValue,
    base64: Option<String>,
    #[serde(default)]
    truncated: bool,
}

/// Whether a field holds a payload of jangbu's HTTP API.
pub(super) fn is_api_payload(json: &RawValue) -> bool {
    let rest = json.get().strip_prefix('{').map(str::trim_start);
    rest.is_some_and(|it| it.starts_with("\"format\""))
        && serde_json::from_str::<Api<'_>>(json.get()).is_ok()
}

/// The record that a valid object describes, if any.
///
/// # Errors
/// If it may describe one but its layout is unknown, or if it lacks the stored bytes.
pub(super) fn record(object: &str, line: u64, intent: Intent) -> Result<Option<Row>, String> {
    let is_asked = intent.rows == Some(Rows::Records);
    // Spares ordinary data a second parse.
    if !is_asked && !object.contains("ffset\"") && !object.contains("OFFSET\"") {
        return Ok(None);
    }
    let members: BTreeMap<String, &RawValue> = serde_json::from_str(object).map_err(no_object)?;
    if !intent.has_schema
        && let Some(list) =
            PAGE_LISTS.iter().find(|it| members.get(**it).is_some_and(|it| lists_records(it)))
    {
        return Err(format!(
            "it looks like a page of records that another tool has saved; load them with `jq '.{list}[]'`, or add \
             --rows values to send the whole page as one value"
        ));
    }
    let (names, values): (Vec<_>, _) = members.into_iter().unzip();
    let dump = Dump { layout: Layout::of(&names), names, values, intent };
    let has_content = dump.part("value").or(dump.part("key")).is_some();
    if has_content && (is_asked || dump.is_known()) {
        return dump.row(line).map(Some);
    }
    if is_asked {
        return Err("--rows records needs a field named key or value".to_owned());
    }
    let is_suspect = dump.layout.resembles_record() || dump.is_envelope();
    if is_suspect && !intent.has_schema { Err(AMBIGUOUS.to_owned()) } else { Ok(None) }
}

/// Whether it is an array that begins with a record.
fn lists_records(json: &RawValue) -> bool {
    let rows = serde_json::from_str::<Vec<BTreeMap<String, &RawValue>>>(json.get());
    let first = rows.ok().and_then(|rows| rows.into_iter().next());
    first.is_some_and(|row| Layout::of(&Vec::from_iter(row.into_keys())).resembles_record())
}

impl<'a> Dump<'a> {
    fn part(&self, part: &str) -> Option<&'a RawValue> {
        self.layout.place(part).map(|index| self.values[index])
    }

    /// The JSON text of a field that is not null.
    fn field(&self, name: &str) -> Option<&'a str> {
        let index = self.names.iter().position(|it| it == name)?;
        Some(self.values[index].get()).filter(|json| *json != "null")
    }

    fn is_envelope(&self) -> bool {
        let has_position = |json: &RawValue| records::Metadata::of(json.get().as_bytes()).is_some();
        self.part("value").is_some() && self.part("metadata").is_some_and(has_position)
    }

    /// Without headers or an envelope it may be of the REST Proxy, whose Base64 cannot be told from text.
    fn is_known(&self) -> bool {
        let is_console = self.layout.has_all(&["partition", "offset", "headers"]);
        !self.layout.has_others && (is_console || self.is_envelope())
    }

    fn is_redpanda(&self) -> bool {
        self.field("partitionID").is_some()
    }

    fn row(&self, line: u64) -> Result<Row, String> {
        let is_cut = self.field("truncated") == Some("true")
            || self.field("exceededFields").is_some_and(|it| !matches!(it, "{}" | "[]"));
        if is_cut {
            return Err(cut());
        }
        let mut row = records::row(line, |name| match (name, self.part(name)) {
            (_, None) | ("headers", _) => Ok(None),
            ("key" | "value", Some(json)) => self.content(name, json),
            (_, Some(json)) => bytes(json),
        })?;
        if let Some(text) = self.part("headers").map_or(Ok(None), bytes)? {
            row.record.headers = records::headers(&text, |json| self.unwrapped("header", json))?;
        }
        Ok(row)
    }

    fn content(&self, name: &str, json: &RawValue) -> Result<Option<Bytes>, String> {
        let remark = |suffix: &str| self.field(&format!("{name}{suffix}"));
        let serde = remark("Serde").map(|it| it.trim_matches('"'));
        match serde {
            _ if json.get() == "null" => return Ok(None),
            _ if remark("IsArray") == Some("true") => return base64(json),
            Some("Base64") => return base64(json),
            Some(serde) if !TEXT_SERDES.contains(&serde) => self.accept_decoded(name, serde)?,
            _ if remark("SchemaId").is_some() => self.accept_decoded(name, "a schema")?,
            _ => {}
        }
        self.unwrapped(name, json)
    }

    /// The bytes of a field, without the object in which some tools describe them.
    fn unwrapped(&self, name: &str, json: &RawValue) -> Result<Option<Bytes>, String> {
        let (stored, format, data) = if is_api_payload(json) {
            let it: Api<'_> = serde_json::from_str(json.get()).map_err(no_object)?;
            match it.base64 {
                None if it.truncated => return Err(cut()),
                None if it.format == "binary" => return base64(it.data),
                None if it.size == 0 => return Ok(Some(Bytes::new())),
                stored => (stored, it.format, Some(it.data)),
            }
        } else if self.is_redpanda() && json.get().starts_with('{') {
            let it: Redpanda<'_> = serde_json::from_str(json.get()).map_err(no_object)?;
            let format = if it.is_payload_null { None } else { it.encoding };
            match format.filter(|format| !matches!(&**format, "null" | "none")) {
                None if it.is_payload_null => return Ok(None),
                None => (None, "text".to_owned(), it.payload.filter(|it| it.get() != "\"\"")),
                Some(format) => (it.raw_payload, format, it.payload),
            }
        } else {
            return bytes(json);
        };
        match (stored, &*format, data) {
            (Some(stored), ..) => records::from_base64(&stored).map(Some),
            (None, "json", data) => {
                Ok(Some(Bytes::copy_from_slice(data.map_or("null", RawValue::get).as_bytes())))
            }
            (None, _, None) => Ok(None),
            (None, "text", Some(data)) => bytes(data),
            (None, "xml", Some(data)) if data.get().starts_with('"') => bytes(data),
            (None, format, Some(data)) => {
                self.accept_decoded(name, format).and_then(|()| bytes(data))
            }
        }
    }

    fn accept_decoded(&self, name: &str, format: &str) -> Result<(), String> {
        if self.intent.rows.is_some() || self.intent.has_schema && name == "value" {
            return Ok(());
        }
        let encode = match name {
            "value" => "add --schema SUBJECT to encode it again, ",
            "key" => "add --key-schema SUBJECT and --rows records to encode it again, ",
            _ => "",
        };
        Err(format!(
            "the tool has decoded the {name} ({format:.40}), so these are not the stored bytes; save the records with \
             their raw data, {encode}or add --rows records to load it as shown"
        ))
    }
}

fn base64(json: &RawValue) -> Result<Option<Bytes>, String> {
    records::from_base64(&serde_json::from_str::<String>(json.get()).map_err(no_object)?).map(Some)
}

fn cut() -> String {
    "the tool has truncated this record; save it in full, or export the topic with `jangbu consume --to`"
        .to_owned()
}

#[cfg(test)]
mod tests;
