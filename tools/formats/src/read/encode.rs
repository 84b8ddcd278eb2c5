//! Turns rows into keys and values in Confluent's wire format, for `--schema` and `--key-schema`.
//!
//! Invariant: no column of a row is dropped unless it is null or is in the record's key.

mod adapt;
mod exported;
mod rows;
mod target;
mod times;

use anyhow::bail;
use bytes::Bytes;
use jangbu_schemas::SchemaType;
use jangbu_schemas::frame::{KEY_HEADER, VALUE_HEADER, split_prefix};
use jangbu_terminal::explain::BadUsage;
use serde_json::{Map, Value};

use super::dumps::Intent;
use super::input::Row;
use super::{json, records};
use crate::read::Flags;
use adapt::Adapter;
pub(super) use rows::{Step, Unencoded, encoded};
pub use target::Target;

/// Values of a row, each with another form to try if the schema rejects the first.
pub(super) type Alternatives = Vec<(Value, Value)>;

/// A row of CSV or Parquet.
#[derive(Debug)]
pub(super) struct Fields {
    /// An object with a member for each column.
    pub(super) value: Value,
    /// Whether the members are CSV cells.
    pub(super) is_text: bool,
    pub(super) alternatives: Alternatives,
}

/// The schemas of a run.
#[derive(Debug)]
pub struct Encoder {
    key: Option<Target>,
    value: Option<Target>,
    key_column: Option<String>,
    null: Option<String>,
    has_tombstones: bool,
}

impl Encoder {
    /// The step of a row that needs none.
    pub(super) const FINISHED: Step = |_, row| Ok(row);

    /// An encoder with the schemas of keys and values.
    ///
    /// # Errors
    /// If a flag does not apply to the schema of values.
    pub fn new(key: Option<Target>, value: Option<Target>, args: &Flags) -> anyhow::Result<Self> {
        let encoder = Self {
            key,
            value,
            key_column: args.key.clone(),
            null: args.null.clone(),
            has_tombstones: args.tombstones,
        };
        if encoder.is_xml() && args.key.is_some() {
            bail!(BadUsage("--key does not apply to XML documents; use --key-separator"));
        }
        Ok(encoder)
    }

    /// Whether values are encoded.
    pub(super) fn has_value_schema(&self) -> bool {
        self.value.is_some()
    }

    /// Whether the value schema declares top-level fields.
    pub(super) fn has_record_schema(&self) -> bool {
        self.value.as_ref().is_some_and(|target| !target.columns().is_empty())
    }

    /// Whether values are XML documents.
    pub(super) fn is_xml(&self) -> bool {
        self.value.as_ref().is_some_and(|target| target.kind() == SchemaType::Xml)
    }

    /// Whether values are written as JSON text.
    pub(super) fn writes_json(&self) -> bool {
        self.value.as_ref().is_none_or(|target| target.kind() == SchemaType::Json)
    }

    /// Whether a binary column goes to a string field. Older Parquet writers do not mark their strings.
    pub(super) fn wants_text(&self, column: &str) -> bool {
        self.value.as_ref().is_some_and(|target| target.has_string_column(column))
    }

    /// Whether a column of this name has a place in the key or the value.
    pub(super) fn takes_column(&self, name: &str) -> bool {
        !self.has_record_schema() || self.has_field(name)
    }

    /// Whether a schema has a top-level field of this name.
    pub(super) fn has_field(&self, name: &str) -> bool {
        self.key.iter().chain(&self.value).any(|it| it.has_column(name))
    }

    /// The columns of `row` that give a number to a time of day, which would take it in its own unit.
    pub(super) fn numeric_times<'a>(
        &'a self,
        row: &'a Map<String, Value>,
    ) -> impl Iterator<Item = &'a str> {
        self.key.iter().chain(&self.value).flat_map(|target| target.times.numeric(row))
    }

    /// Whether a column goes to a string field of the value.
    pub(super) fn is_text(&self, column: &str) -> bool {
        self.value.as_ref().is_some_and(|target| target.is_string(column))
    }

    /// Whether `text` is a whole, valid value.
    pub(super) fn accepts(&self, text: &[u8]) -> bool {
        self.value.as_ref().is_some_and(|target| target.document(text).is_ok())
    }

    /// Whether rows with `value` and `headers` are exported records, rather than the schema's own data.
    pub(super) fn takes_exports(&self) -> bool {
        !self.value.as_ref().is_some_and(|target| target.has_column("headers"))
    }

    /// Encodes a row whose value is a JSON or XML document. Its key is text, or else is taken from the document.
    pub(super) fn document(&self, mut row: Row) -> Result<Row, String> {
        let text = row.record.value.clone().unwrap_or_default();
        if self.key_column.is_none() && (self.key.is_none() || row.record.key.is_some()) {
            self.key_from_text(&mut row)?;
            if let Some(target) = self.value.as_ref().filter(|_| !self.is_tombstone(&text)) {
                row.record.value = Some(target.document(&text)?);
            }
            return Ok(row);
        }
        if self.is_xml() {
            return Err("--key-schema needs a key; add --key-separator".to_owned());
        }
        let value = serde_json::from_slice(&text).map_err(target::invalid_json)?;
        let fields = Fields { value, is_text: false, alternatives: Alternatives::new() };
        let in_key = self.key_from_fields(&mut row, &fields)?;
        if let Some(target) = &self.value {
            row.record.value = Some(match target.kind() {
                // The text keeps every digit, so it is preferred to the parsed value.
                SchemaType::Json if let Ok(framed) = target.document(&text) => framed,
                _ => Adapter { in_key, drops_nulls: false }.encode(target, fields)?,
            });
        }
        Ok(row)
    }

    fn is_tombstone(&self, value: &[u8]) -> bool {
        self.has_tombstones && value.is_empty()
    }

    /// Refuses a line of the JSON format that is not one JSON value. Returns its row, and how that is encoded.
    pub(super) fn json_line(
        &self,
        text: Vec<u8>,
        line: u64,
        intent: Intent,
    ) -> Result<(Row, Step), String> {
        let key = self.key_column.as_deref();
        let is_object = text.trim_ascii_start().starts_with(b"{");
        let may_be_export = is_object && (self.takes_exports() || intent.rows.is_some());
        if key.is_none() && self.value.is_some() && !may_be_export {
            // Only encoding it checks its syntax.
            let record = jangbu_client::Record::new(None::<Bytes>, text);
            return Ok((self.document(Row { record, partition: None, line })?, Self::FINISHED));
        }
        let (row, is_export) = json::parsed(text, key, line, intent)?;
        let step: Step = if is_export { Self::exported } else { Self::document };
        Ok((row, step))
    }

    /// Encodes a record that `jangbu consume` has exported. Null keys and values stay null.
    pub(super) fn exported(&self, mut row: Row) -> Result<Row, String> {
        self.refuse_encoded(&row)?;
        self.key_from_text(&mut row)?;
        self.drop_old_tags(&mut row);
        if let (Some(target), Some(text)) = (&self.value, &row.record.value) {
            row.record.value = Some(target.text(text)?);
        }
        Ok(row)
    }

    /// Refuses an exported key or value that still has its schema id, which a string schema would encode twice.
    fn refuse_encoded(&self, row: &Row) -> Result<(), String> {
        for (target, bytes, part, flag) in [
            (&self.value, &row.record.value, "value", "--schema"),
            (&self.key, &row.record.key, "key", "--key-schema"),
        ] {
            if target.is_some()
                && let Some((id, _)) = bytes.as_deref().and_then(split_prefix)
            {
                return Err(format!(
                    "the {part} is already encoded, with schema id {id}; export it with --decode, or omit {flag} \
                     to load it unchanged"
                ));
            }
        }
        Ok(())
    }

    /// Encodes a CSV row, whose value is a JSON object of its cells.
    pub(super) fn csv(&self, mut row: Row) -> Result<Row, String> {
        let text = row.record.value.as_deref().unwrap_or_default();
        let mut cells: Map<_, _> = serde_json::from_slice(text).map_err(target::invalid_json)?;
        if let Some(null) = &self.null {
            cells.values_mut().filter(|cell| *cell == null).for_each(|cell| *cell = Value::Null);
            row.record.key.take_if(|key| key == null);
        }
        for target in self.key.iter().chain(&self.value) {
            target.check_cells(&mut cells)?;
        }
        let alternatives = Alternatives::new();
        self.table(row, Fields { value: Value::Object(cells), is_text: true, alternatives })
    }

    /// Encodes a row of CSV or Parquet.
    pub(super) fn table(&self, mut row: Row, mut fields: Fields) -> Result<Row, String> {
        let is_export = self.key_column.is_none() && exported::is_table_row(&fields.value);
        let in_key = if is_export {
            if !exported::restore(&mut row, &mut fields, self.value.as_ref())? {
                return self.exported(row);
            }
            self.key_from_text(&mut row)?;
            self.drop_old_tags(&mut row);
            &[]
        } else {
            self.key_from_fields(&mut row, &fields)?
        };
        row.record.value = Some(match &self.value {
            Some(target) => {
                // A table has null where a JSON object has no property, or an older version has no field.
                let drops_nulls = is_export || target.kind() == SchemaType::Json;
                Adapter { in_key, drops_nulls }.encode(target, fields)?
            }
            None if is_export => return Err("the value was decoded; add --schema".to_owned()),
            None => fields.value.to_string().into(),
        });
        Ok(row)
    }

    fn key_from_text(&self, row: &mut Row) -> Result<(), String> {
        if let (Some(target), Some(text)) = (&self.key, &row.record.key) {
            row.record.key = Some(target.key(text)?);
        }
        Ok(())
    }

    /// Sets the key from the key column, or from the columns of a record key. Returns the columns that are in the key.
    fn key_from_fields(&self, row: &mut Row, fields: &Fields) -> Result<&[String], String> {
        let Some(target) = &self.key else { return Ok(self.key_column.as_slice()) };
        let (value, in_key) = match &self.key_column {
            Some(column) => (fields.value[column].clone(), self.key_column.as_slice()),
            None => {
                let cell = |name: &String| Some((name.clone(), fields.value.get(name)?.clone()));
                let key: Map<_, _> = target.columns().iter().filter_map(cell).collect();
                if key.is_empty() {
                    return Err("the row has no field of the key schema; name its key with --key \
                                COLUMN or --key-separator"
                        .to_owned());
                }
                (Value::Object(key), target.columns())
            }
        };
        row.record.key = match value {
            Value::Null => None,
            Value::String(text) if fields.is_text && text.starts_with('{') => {
                Some(target.key(text.as_bytes())?)
            }
            value => {
                let (value, alternatives) = (target.wrapped(value), fields.alternatives.clone());
                let key = Fields { value, is_text: fields.is_text, alternatives };
                let drops_nulls = target.kind() == SchemaType::Json;
                Some(Adapter { in_key: &[], drops_nulls }.encode(target, key)?)
            }
        };
        Ok(in_key)
    }

    /// A tag in a header would override the new prefix.
    fn drop_old_tags(&self, row: &mut Row) {
        for (target, name) in [(&self.key, KEY_HEADER), (&self.value, VALUE_HEADER)] {
            if target.is_some() {
                records::drop_header(&mut row.record, name);
            }
        }
    }
}
