//! One registered schema that keys or values are encoded with.
//!
//! JSON Schema and XML payloads that arrive as text are validated and sent unchanged.

use std::sync::Arc;

use anyhow::bail;
use bytes::Bytes;
use jangbu_schemas::{ColumnType, EncodeOptions, SchemaType, Violation, frame};
use jangbu_terminal::explain::BadUsage;
use jangbu_terminal::output::visible;
use serde_json::{Map, Value};

use super::times::Times;
use crate::Resolved;

/// A schema and, for Protobuf, one of its messages.
#[derive(Debug)]
pub struct Target {
    resolved: Arc<Resolved>,
    subject: String,
    message: Option<String>,
    /// The top-level fields; empty unless it is a record.
    columns: Vec<String>,
    /// Their types.
    kinds: Vec<ColumnType>,
    pub(super) times: Times,
}

pub(super) fn invalid_json(error: serde_json::Error) -> String {
    format!("invalid JSON: {error}")
}

impl Target {
    /// # Errors
    /// If a message is named for a schema that is not Protobuf.
    pub fn new(
        resolved: Arc<Resolved>,
        subject: &str,
        message: Option<String>,
    ) -> anyhow::Result<Self> {
        let schema = &resolved.schema;
        if message.is_some() && schema.kind() != SchemaType::Protobuf {
            bail!(BadUsage("--message and --key-message apply only to Protobuf schemas"));
        }
        // Only the message indexes are needed, which are written before a required field is missed.
        let (mut payload, message_name) = (Vec::new(), message.as_deref());
        let options = EncodeOptions { message: message_name, is_text: false };
        let _ = schema.encode(&Value::Object(Map::new()), options, &mut payload);
        let typed = schema.columns(&payload).unwrap_or_default();
        let (columns, kinds) = typed.into_iter().map(|column| (column.name, column.kind)).unzip();
        let times = Times::of(schema);
        Ok(Self { resolved, subject: subject.to_owned(), message, columns, kinds, times })
    }

    /// The schema's language.
    pub fn kind(&self) -> SchemaType {
        self.resolved.schema.kind()
    }

    pub(super) fn columns(&self) -> &[String] {
        &self.columns
    }

    pub(super) fn has_column(&self, name: &str) -> bool {
        self.columns.iter().any(|column| column == name)
    }

    /// Whether the field holds text, in a language that has another type for bytes.
    pub(super) fn has_string_column(&self, name: &str) -> bool {
        self.kind() != SchemaType::Json && self.is_string(name)
    }

    pub(super) fn is_string(&self, name: &str) -> bool {
        self.typed_columns().any(|column| column == (name, ColumnType::String))
    }

    /// What a cell reads as, other than a string, if JSON Schema gives its property no single scalar type.
    pub(super) fn literal(&self, name: &str, cell: &str) -> Option<Value> {
        let is_mixed = self.kind() == SchemaType::Json
            && self.typed_columns().any(|column| column == (name, ColumnType::Json));
        let value = is_mixed.then(|| self.resolved.schema.decode(cell.as_bytes()).ok())?;
        value.filter(|value| !value.is_string())
    }

    fn typed_columns(&self) -> impl Iterator<Item = (&str, ColumnType)> {
        self.columns.iter().map(String::as_str).zip(self.kinds.iter().copied())
    }

    /// Empties blank CSV cells of fields that are not text, and refuses a number as a date.
    pub(super) fn check_cells(&self, cells: &mut Map<String, Value>) -> Result<(), String> {
        for (name, kind) in self.typed_columns() {
            if matches!(kind, ColumnType::String | ColumnType::Json) {
                continue;
            }
            let Some(Value::String(cell)) = cells.get_mut(name) else { continue };
            match kind {
                _ if cell.trim().is_empty() => cell.clear(),
                ColumnType::Date if cell.trim().parse::<f64>().is_ok() => {
                    let reason = format!(
                        "{cell:.40} is ambiguous, because spreadsheets count days from 1900 and Avro from 1970; write the date as YYYY-MM-DD"
                    );
                    return Err(self.explain(&Violation { path: format!("$.{name}"), reason }));
                }
                _ => {}
            }
        }
        Ok(())
    }

    pub(super) fn value(&self, value: &Value, is_text: bool) -> Result<Bytes, Violation> {
        let mut out = self.prefix(128);
        let options = EncodeOptions { message: self.message.as_deref(), is_text };
        self.resolved.schema.encode(value, options, &mut out)?;
        Ok(out.into())
    }

    /// Encodes JSON text or an XML document, which may be quoted as a JSON string.
    pub(super) fn document(&self, text: &[u8]) -> Result<Bytes, String> {
        let is_payload = match self.kind() {
            SchemaType::Json => true,
            SchemaType::Xml => !text.starts_with(b"\""),
            SchemaType::Avro | SchemaType::Protobuf => false,
        };
        let framed = if is_payload {
            self.resolved.schema.validate(text).map(|()| {
                let mut out = self.prefix(text.len());
                out.extend_from_slice(text);
                out.into()
            })
        } else {
            self.value(&serde_json::from_slice(text).map_err(invalid_json)?, false)
        };
        framed.map_err(|violation| self.explain(&violation))
    }

    /// As [`Self::document`], but a string needs no quotes.
    pub(super) fn text(&self, text: &[u8]) -> Result<Bytes, String> {
        if !self.columns.is_empty() && self.kind() != SchemaType::Xml {
            return self.document(text);
        }
        self.document(text).or_else(|reason| match std::str::from_utf8(text) {
            Ok(bare) => self.value(&bare.into(), true).map_err(|violation| {
                if bare.starts_with(['{', '[']) { reason } else { self.explain(&violation) }
            }),
            Err(_) => Err(reason),
        })
    }

    /// Encodes a key: JSON, a string without quotes, or the only field of a record.
    ///
    /// # Errors
    /// The reason why it does not match.
    pub fn key(&self, text: &[u8]) -> Result<Bytes, String> {
        match std::str::from_utf8(text) {
            Ok(bare) if self.columns.len() == 1 && !bare.starts_with(['{', '<']) => self
                .value(&self.wrapped(bare.into()), true)
                .map_err(|violation| self.explain(&violation)),
            _ => self.text(text),
        }
    }

    /// A record with one field also takes that field's value.
    pub(super) fn wrapped(&self, value: Value) -> Value {
        match &self.columns[..] {
            [only] if !value.is_object() && self.kind() != SchemaType::Xml => {
                Value::Object(Map::from_iter([(only.clone(), value)]))
            }
            _ => value,
        }
    }

    pub(super) fn explain(&self, violation: &Violation) -> String {
        visible(&format!("{violation} (subject {}, schema id {})", self.subject, self.resolved.id))
    }

    fn prefix(&self, payload_bytes: usize) -> Vec<u8> {
        let mut out = Vec::with_capacity(5 + payload_bytes);
        frame::put_prefix(self.resolved.id, &mut out);
        out
    }
}
