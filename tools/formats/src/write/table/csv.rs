//! Rows of a table as CSV, with a column for each top-level field.
//!
//! A field that a spreadsheet would evaluate gets an apostrophe in its column, and its exact value goes to `_extra`.
//! So does a string that reads as JSON, such as `123`, if its field may have other types.

use std::borrow::Cow;
use std::collections::BTreeSet;

use jangbu_schemas::{Column, ColumnType};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use super::members::{Layout, Members};
use super::{COLUMNS, LEADING, Row, Sink, unquoted};
use crate::Resolved;
use crate::write::csv::{inert, is_formula, line};
use crate::write::decoded::Part;
use crate::write::text::Text;

/// The columns from schemas.
const FIELDS_MAX: usize = 4_000;
/// The fields that get a warning.
const WARNINGS_MAX: usize = 20;

/// A column from a schema, as the checkpoint stores it.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Field {
    pub(super) name: String,
}

#[derive(Debug)]
pub(super) struct Csv {
    file: Text,
    fields: Vec<Field>,
    has_header: bool,
    /// The fields whose type does not tell whether a cell is a string.
    mixed: BTreeSet<String>,
    /// The fields that are known to have gone to `_extra`.
    reported: BTreeSet<String>,
}

impl Csv {
    pub(super) fn new(file: Text, saved: Option<&Value>) -> anyhow::Result<Self> {
        let fields = saved.map(Vec::<Field>::deserialize).transpose()?.unwrap_or_default();
        let (mixed, reported) = Default::default();
        Ok(Self { file, fields, has_header: saved.is_some(), mixed, reported })
    }
}

impl Sink for Csv {
    fn add(&mut self, schema: &Resolved, payload: &[u8]) -> bool {
        let columns = schema.schema.columns(payload).unwrap_or_default();
        let has_columns = !columns.is_empty();
        for Column { name, kind } in columns {
            let can_grow = !self.has_header && self.fields.len() < FIELDS_MAX;
            if can_grow && is_safe_name(&name) && self.fields.iter().all(|it| it.name != name) {
                self.fields.push(Field { name: name.clone() });
            }
            if kind == ColumnType::Json && self.fields.iter().any(|it| it.name == name) {
                self.mixed.insert(name);
            }
        }
        has_columns
    }

    fn has_columns(&self) -> bool {
        !self.fields.is_empty()
    }

    fn accept(&self, value: &mut Part) -> bool {
        value.payload = bytes::Bytes::new();
        value.json.starts_with('{')
    }

    fn write(&mut self, rows: &[Row], warn: &dyn Fn(String)) -> anyhow::Result<u64> {
        let (out, fields) = (self.file.out(), &self.fields);
        if !rows.is_empty() && !std::mem::replace(&mut self.has_header, true) {
            let (leading, trailing) = COLUMNS.split_at(LEADING);
            let names = leading.iter().copied().chain(fields.iter().map(|field| &*field.name));
            line(out, names.chain(trailing.iter().copied()).map(Some))?;
        }
        let layout = Layout::new(fields);
        for row in rows {
            let (values, mut members) = layout.split(row)?;
            let leading = [
                Some(row.partition.to_string()),
                Some(row.offset.to_string()),
                row.timestamp_ms.map(|ms| ms.to_string()),
                row.key.clone().map(inert),
            ];
            let own: Vec<_> = (fields.iter().zip(values))
                .map(|(it, json)| Some(text(it, json?, &self.mixed, &mut members)))
                .collect();
            for name in members.keys() {
                if self.reported.len() < WARNINGS_MAX && self.reported.insert(name.clone()) {
                    warn(format!(
                        "field {name:?} has no column that holds all its values exactly; those values are in the _extra column"
                    ));
                }
            }
            let extra =
                (!members.is_empty()).then(|| serde_json::to_string(&members)).transpose()?;
            let value = row.value.clone().map(inert);
            let trailing = [&row.key_schema_id, &row.schema_id, &row.headers, &value, &extra];
            let cells = leading.iter().map(Option::as_deref);
            let cells = cells.chain(own.iter().map(Option::as_deref));
            line(out, cells.chain(trailing.map(Option::as_deref)))?;
        }
        Ok(self.file.sync()?)
    }

    fn save(&self) -> serde_json::Result<Value> {
        serde_json::to_value(&self.fields)
    }
}

/// Whether a field's name can be a cell of the header. A name like `@timestamp` calls no function.
fn is_safe_name(name: &str) -> bool {
    let is_word = |rest: &str| rest.chars().all(|letter| letter.is_alphanumeric() || letter == '_');
    let is_inert = !is_formula(name) || name.strip_prefix('@').is_some_and(is_word);
    is_inert && !name.is_empty() && !COLUMNS.contains(&name)
}

/// The cell of a field, which is added to `members` unless the cell holds it exactly.
fn text<'a>(
    field: &Field,
    json: &'a RawValue,
    mixed: &BTreeSet<String>,
    members: &mut Members<'a>,
) -> Cow<'a, str> {
    let text = unquoted(json.get());
    let needs_apostrophe = is_formula(&text);
    let is_ambiguous = json.get().starts_with('"')
        && mixed.contains(&field.name)
        && serde_json::from_str::<IgnoredAny>(&text).is_ok();
    if needs_apostrophe || is_ambiguous {
        members.insert(field.name.clone(), json);
    }
    if needs_apostrophe { format!("'{text}").into() } else { text }
}
