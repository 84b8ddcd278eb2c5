//! Decoded records as a table with a column for each field of their schemas: `--decode` with CSV or Parquet.
//!
//! Rows stay in memory as JSON until a checkpoint, so that all schemas seen until then can shape the columns.
//!
//! Invariants:
//! - Every field is in its column, exactly, or in the row's `_extra` object.
//! - Once rows are written, a column keeps its type and position, and CSV gains no column.

mod cell;
mod csv;
mod members;
#[cfg(feature = "parquet")]
mod parquet;

use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap};

use jangbu_client::Received;
use jangbu_schemas::frame::Tag;
use jangbu_schemas::{Column, ColumnType};
use jangbu_terminal::output::{self, visible};
use serde::{Deserialize, Serialize};

use super::decoded::{Decoded, Part};
use super::text::{self, Text};
use super::{PART, Parts};
use members::{Layout, Members};

/// The columns that describe the record. The schema's columns come after the first [`LEADING`].
pub(crate) const COLUMNS: [&str; 9] = [
    "_partition",
    "_offset",
    "_timestamp",
    "_key",
    "_key_schema_id",
    "_schema_id",
    "_headers",
    "_value",
    "_extra",
];
const LEADING: usize = 4;
/// The columns from schemas.
const FIELDS_MAX: usize = 4_000;
/// The record types that are remembered, and the fields that get a warning.
const TYPES_MAX: usize = 10_000;
const WARNINGS_MAX: usize = 20;
/// The widest decimal that Parquet readers commonly support.
const PRECISION_MAX: u32 = 38;
/// The memory of a row without its text.
const ROW_BYTES: usize = 200;

/// A column from a schema, as the checkpoint stores it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Field {
    name: String,
    #[serde(rename = "type", with = "Kind")]
    kind: ColumnType,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "ColumnType", rename_all = "snake_case")]
enum Kind {
    Boolean,
    Int32,
    Int64,
    UInt64,
    Float,
    Double,
    String,
    Bytes,
    Date,
    TimestampMillis,
    TimestampMicros,
    Decimal { precision: u32, scale: u32 },
    Json,
}

/// Where rows go.
#[derive(Debug)]
pub enum Sink {
    /// One CSV file.
    Csv(Text),
    /// A directory of Parquet files.
    Parquet(Box<Parts>),
}

#[derive(Debug)]
struct Row {
    partition: i32,
    offset: i64,
    timestamp_ms: Option<i64>,
    key: Option<String>,
    key_schema_id: Option<String>,
    schema_id: Option<String>,
    headers: Option<String>,
    /// A value that is not spread over columns.
    value: Option<String>,
    /// One that is, as a JSON object.
    object: Option<String>,
}

/// A table that is being written.
#[derive(Debug)]
pub struct Table {
    sink: Sink,
    fields: Vec<Field>,
    /// How many of `fields` are on disk; `None` before the first row is.
    written: Option<usize>,
    /// The columns to use if no row of the first checkpoint has any.
    fallback: Vec<Column>,
    /// Whether a record type has columns.
    types: HashMap<(Tag, Option<String>), bool>,
    rows: Vec<Row>,
    bytes: usize,
    extras: Extras,
    as_json: bool,
}

/// The names of the fields that have gone to `_extra`.
#[derive(Debug, Default)]
struct Extras {
    reported: BTreeSet<String>,
    new: Vec<String>,
}

impl Extras {
    /// The `_extra` cell for these members.
    fn cell(&mut self, members: &Members<'_>) -> serde_json::Result<Option<String>> {
        for name in members.keys() {
            if self.reported.len() < WARNINGS_MAX && !self.reported.contains(name) {
                self.reported.insert(name.clone());
                self.new.push(name.clone());
            }
        }
        (!members.is_empty()).then(|| serde_json::to_string(members)).transpose()
    }
}

impl Table {
    /// A table that continues with the `fields` of a checkpoint, or starts anew for `None`.
    pub fn new(sink: Sink, fields: Option<Vec<Field>>, as_json: bool) -> Self {
        Self {
            sink,
            written: fields.as_ref().map(Vec::len),
            fields: fields.unwrap_or_default(),
            fallback: Vec::new(),
            types: HashMap::new(),
            rows: Vec::new(),
            bytes: 0,
            extras: Extras::default(),
            as_json,
        }
    }

    /// The columns on disk, once there are rows.
    pub fn written_fields(&self) -> Option<Vec<Field>> {
        self.written.map(|count| self.fields[..count].to_vec())
    }

    /// Sets the columns to use if no row of the first checkpoint has any.
    pub fn set_fallback(&mut self, columns: Vec<Column>) {
        self.fallback = columns;
    }

    /// Whether `part` is the first of its record type.
    pub fn is_new(&self, part: &Part) -> bool {
        !self.types.contains_key(&record_type(part))
    }

    /// Adds columns, or widens those of the same name.
    pub fn add_columns(&mut self, columns: Vec<Column>) {
        let can_grow = self.written.is_none() || matches!(self.sink, Sink::Parquet(_));
        for Column { name, kind } in columns {
            let kind = storable(kind);
            match self.fields.iter().position(|field| field.name == name) {
                Some(index) if index < self.written.unwrap_or(0) => {}
                Some(index) => self.fields[index].kind = widen(self.fields[index].kind, kind),
                None if COLUMNS.contains(&&*name) || name.is_empty() => {}
                None if !self.is_parquet() && !csv::is_safe_name(&name) => {}
                None if can_grow && self.fields.len() < FIELDS_MAX => {
                    self.fields.push(Field { name, kind });
                }
                None => {}
            }
        }
    }

    /// Adds a row, which stays in memory until [`Self::sync`].
    pub fn write(&mut self, received: &Received, decoded: Decoded) {
        let record = &received.record;
        let cell = |part: &Option<Part>, stored: &Option<bytes::Bytes>| match part {
            Some(part) => Some(text::cell(Some(&cell::text(&part.json).into_owned().into()))),
            None => stored.as_ref().map(|bytes| text::cell(Some(bytes))),
        };
        let id = |part: &Part| part.schema_id().to_string().replace('"', "");
        let is_spread = decoded.value.as_ref().is_some_and(|part| self.has_columns(part));
        let row = Row {
            partition: received.partition,
            offset: received.offset,
            timestamp_ms: record.timestamp_ms,
            key: cell(&decoded.key, &record.key),
            key_schema_id: decoded.key.as_ref().map(id),
            schema_id: decoded.value.as_ref().map(id),
            headers: (!record.headers.is_empty()).then(|| text::headers(received).to_string()),
            value: if is_spread { None } else { cell(&decoded.value, &record.value) },
            object: decoded.value.filter(|_| is_spread).map(|part| part.json),
        };
        let texts = [&row.key, &row.headers, &row.value].into_iter().flatten().map(String::len);
        self.bytes += ROW_BYTES + 2 * self.fields.len() + texts.sum::<usize>();
        self.bytes += row.object.as_ref().map_or(0, String::len);
        self.rows.push(row);
    }

    /// Whether `part` is a record with declared fields, whose columns are then in the table.
    fn has_columns(&mut self, part: &Part) -> bool {
        let record_type = record_type(part);
        let has_columns = self.types.get(&record_type).copied().unwrap_or_else(|| {
            if self.types.len() >= TYPES_MAX {
                self.types.clear();
            }
            let columns = part.columns();
            let has_columns = !columns.is_empty();
            self.add_columns(columns);
            self.types.insert(record_type, has_columns);
            has_columns
        });
        has_columns && part.json.starts_with('{')
    }

    /// Whether the rows in memory should be written.
    pub fn is_full(&self) -> bool {
        self.bytes >= PART
    }

    /// Whether the sink is Parquet.
    pub fn is_parquet(&self) -> bool {
        matches!(self.sink, Sink::Parquet(_))
    }

    /// Writes and syncs the rows. Returns the bytes of a CSV file, or the number of Parquet files.
    pub fn sync(&mut self) -> anyhow::Result<u64> {
        let rows = std::mem::take(&mut self.rows);
        self.bytes = 0;
        if !rows.is_empty() && self.written.is_none() && self.fields.is_empty() {
            let fallback = std::mem::take(&mut self.fallback);
            self.add_columns(fallback);
        }
        let (fields, extras) = (&self.fields, &mut self.extras);
        let end = match &mut self.sink {
            Sink::Csv(file) if rows.is_empty() => return Ok(file.sync()?),
            Sink::Parquet(parts) if rows.is_empty() => return parts.finish(),
            Sink::Csv(file) => {
                csv::write(file.out(), fields, &rows, self.written.is_none(), extras)?;
                file.sync()?
            }
            #[cfg(not(feature = "parquet"))]
            Sink::Parquet(parts) => match **parts {},
            #[cfg(feature = "parquet")]
            Sink::Parquet(parts) => parquet::write(parts, fields, &rows, extras)?,
        };
        self.warn();
        self.written = Some(self.fields.len());
        Ok(end)
    }

    fn warn(&mut self) {
        let warn = |text: String| output::warning(&visible(&text), self.as_json);
        for name in self.extras.new.drain(..) {
            warn(format!(
                "field {name:?} has no column that holds all its values exactly; those values are in the _extra column"
            ));
        }
        let added = &self.fields[self.written.unwrap_or(self.fields.len())..];
        if !added.is_empty() {
            let names: Vec<_> = added.iter().map(|field| &*field.name).collect();
            warn(format!(
                "earlier Parquet files lack the new columns {}; merge the files' schemas when reading (union_by_name, mergeSchema)",
                names.join(", ")
            ));
        }
    }
}

fn record_type(part: &Part) -> (Tag, Option<String>) {
    (part.tag, part.record_name().map(Cow::into_owned))
}

fn storable(kind: ColumnType) -> ColumnType {
    match kind {
        ColumnType::Decimal { precision, scale }
            if !(1..=PRECISION_MAX).contains(&precision) || scale > precision =>
        {
            ColumnType::String
        }
        other => other,
    }
}

/// A type for the values of two versions of a field.
fn widen(one: ColumnType, other: ColumnType) -> ColumnType {
    use ColumnType::{
        Decimal, Double, Float, Int32, Int64, Json, TimestampMicros, TimestampMillis, UInt64,
    };
    match (one, other) {
        _ if one == other => one,
        (Json, _) | (_, Json) => Json,
        (Int32 | Int64, Int32 | Int64) => Int64,
        (Int32 | Int64 | UInt64, Int32 | Int64 | UInt64) => Decimal { precision: 20, scale: 0 },
        (Int32 | Int64 | UInt64 | Float | Double, Int32 | Int64 | UInt64 | Float | Double) => {
            Double
        }
        (TimestampMillis | TimestampMicros, TimestampMillis | TimestampMicros) => TimestampMicros,
        (Decimal { precision: p, scale: s }, Decimal { precision: q, scale: t }) => {
            let scale = s.max(t);
            storable(Decimal { precision: (p - s).max(q - t) + scale, scale })
        }
        (Decimal { .. }, Int32 | Int64 | UInt64) => widen(one, Decimal { precision: 20, scale: 0 }),
        (Int32 | Int64 | UInt64, Decimal { .. }) => widen(other, one),
        _ => ColumnType::String,
    }
}

#[cfg(test)]
mod tests {
    use jangbu_schemas::ColumnType::{self, Date, Decimal, Double, Float, Int32, Int64, Json};

    use super::widen;

    #[test]
    fn versions_of_a_field_share_a_type_that_holds_both() {
        let decimal = |precision, scale| Decimal { precision, scale };
        let cases = [
            (Int32, Int64, Int64),
            (Int32, Float, Double),
            (Int32, Json, Json),
            (Date, Int32, ColumnType::String),
            (decimal(5, 0), decimal(4, 3), decimal(8, 3)),
            (decimal(38, 0), decimal(4, 3), ColumnType::String),
        ];
        for (one, other, expected) in cases {
            assert_eq!((widen(one, other), widen(other, one)), (expected, expected));
        }
    }
}
