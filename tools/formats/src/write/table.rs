//! Decoded records as a table with a column for each field of their schemas: `--decode` with CSV or Parquet.
//!
//! Rows stay in memory until a checkpoint, so that all schemas seen until then can shape the columns.
//!
//! Invariants:
//! - Every field is in its column, exactly, or in the row's `_extra` object.
//! - Once rows are written, a column keeps its name, type and position, and CSV gains no column.

mod csv;
mod members;
#[cfg(feature = "parquet")]
mod parquet;

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use jangbu_client::Received;
use jangbu_schemas::frame::Tag;
use jangbu_terminal::output::{self, visible};
use serde_json::Value;

#[cfg(feature = "parquet")]
pub(crate) use self::parquet::FIELDS_KEY;
use super::decoded::{Decoded, Part};
use super::text::{self, Text};
use super::{PART, Parts};
use crate::Resolved;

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
/// The record types that are remembered.
const TYPES_MAX: usize = 10_000;
/// The memory of a row without its text.
const ROW_BYTES: usize = 300;

/// Where rows go, and the columns that they have there.
trait Sink: fmt::Debug + Send + Sync {
    /// Adds the columns for the record type that `payload` has in `schema`. Returns whether it has any.
    fn add(&mut self, schema: &Resolved, payload: &[u8]) -> bool;
    /// Whether there are columns from schemas.
    fn has_columns(&self) -> bool;
    /// Whether the columns can hold a value whose type has some. It may drop what it does not need of the value.
    fn accept(&self, value: &mut Part) -> bool;
    /// Writes and syncs the rows. Returns the bytes of a CSV file, or the number of Parquet files.
    fn write(&mut self, rows: &[Row], warn: &dyn Fn(String)) -> anyhow::Result<u64>;
    /// The columns, for the checkpoint.
    fn save(&self) -> serde_json::Result<Value>;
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
    /// One that is.
    spread: Option<Part>,
}

/// A table that is being written.
#[derive(Debug)]
pub struct Table {
    sink: Box<dyn Sink>,
    /// The columns on disk, once there are rows.
    saved: Option<Value>,
    /// The schemas to use if no row of the first checkpoint has columns.
    fallback: Vec<Arc<Resolved>>,
    /// Whether a record type has columns.
    types: HashMap<(Tag, Option<String>), bool>,
    rows: Vec<Row>,
    bytes: usize,
    as_json: bool,
}

impl Table {
    /// A CSV file that continues with the [`Self::saved`] columns of a checkpoint, or starts anew for `None`.
    ///
    /// # Errors
    /// If the columns are invalid.
    pub fn csv(file: Text, saved: Option<Value>, as_json: bool) -> anyhow::Result<Self> {
        Ok(Self::new(Box::new(csv::Csv::new(file, saved.as_ref())?), saved, as_json))
    }

    /// As [`Self::csv`], for a directory of Parquet files.
    ///
    /// # Errors
    /// If the columns are invalid, or come from a release with other types.
    #[cfg(feature = "parquet")]
    pub fn parquet(parts: Parts, saved: Option<Value>, as_json: bool) -> anyhow::Result<Self> {
        Ok(Self::new(Box::new(parquet::Parquet::new(parts, saved.as_ref())?), saved, as_json))
    }

    /// Cannot be called in this build.
    #[cfg(not(feature = "parquet"))]
    pub fn parquet(parts: Parts, _saved: Option<Value>, _as_json: bool) -> anyhow::Result<Self> {
        match parts {}
    }

    fn new(sink: Box<dyn Sink>, saved: Option<Value>, as_json: bool) -> Self {
        let (fallback, types, rows) = (Vec::new(), HashMap::new(), Vec::new());
        Self { sink, saved, fallback, types, rows, bytes: 0, as_json }
    }

    /// The columns on disk, once there are rows.
    pub fn saved(&self) -> Option<Value> {
        self.saved.clone()
    }

    /// Sets the schemas to use if no row of the first checkpoint has columns.
    pub fn set_fallback(&mut self, versions: Vec<Arc<Resolved>>) {
        self.fallback = versions;
    }

    /// Whether `part` is the first of its record type.
    pub fn is_new(&self, part: &Part) -> bool {
        !self.types.contains_key(&record_type(part))
    }

    /// Adds the columns of other versions of `part`'s record type, oldest first.
    pub fn add_versions(&mut self, versions: &[Arc<Resolved>], part: &Part) {
        for version in versions {
            self.sink.add(version, &part.payload);
        }
    }

    /// Adds a row, which stays in memory until [`Self::sync`].
    pub fn write(&mut self, received: &Received, mut decoded: Decoded) {
        let record = &received.record;
        let cell = |part: &Option<Part>, stored: &Option<bytes::Bytes>| match part {
            Some(part) => Some(json_cell(&part.json)),
            None => stored.as_ref().map(|bytes| text::cell(Some(bytes))),
        };
        let id = |part: &Part| part.schema_id().to_string().replace('"', "");
        let is_spread = (decoded.value.as_mut())
            .is_some_and(|part| self.has_columns(part) && self.sink.accept(part));
        let row = Row {
            partition: received.partition,
            offset: received.offset,
            timestamp_ms: record.timestamp_ms,
            key: cell(&decoded.key, &record.key),
            key_schema_id: decoded.key.as_ref().map(id),
            schema_id: decoded.value.as_ref().map(id),
            headers: (!record.headers.is_empty()).then(|| text::headers(received).to_string()),
            value: if is_spread { None } else { cell(&decoded.value, &record.value) },
            spread: decoded.value.filter(|_| is_spread),
        };
        let texts = [&row.key, &row.headers, &row.value].into_iter().flatten().map(String::len);
        self.bytes += ROW_BYTES + texts.sum::<usize>();
        self.bytes += row.spread.as_ref().map_or(0, |part| part.json.len() + part.payload.len());
        self.rows.push(row);
    }

    /// Whether `part` has a type with columns, which are then in the table.
    fn has_columns(&mut self, part: &Part) -> bool {
        if self.types.len() >= TYPES_MAX {
            self.types.clear();
        }
        let known = self.types.entry(record_type(part));
        *known.or_insert_with(|| self.sink.add(&part.resolved, &part.payload))
    }

    /// Whether the rows in memory should be written.
    pub fn is_full(&self) -> bool {
        self.bytes >= PART
    }

    /// Writes and syncs the rows. Returns the bytes of a CSV file, or the number of Parquet files.
    pub fn sync(&mut self) -> anyhow::Result<u64> {
        let (rows, as_json) = (std::mem::take(&mut self.rows), self.as_json);
        self.bytes = 0;
        if !rows.is_empty() && self.saved.is_none() && !self.sink.has_columns() {
            for version in std::mem::take(&mut self.fallback) {
                // In Protobuf, these indexes name the first message.
                self.sink.add(&version, &[0]);
            }
        }
        let end = self.sink.write(&rows, &|text| output::warning(&visible(&text), as_json))?;
        if !rows.is_empty() {
            self.saved = Some(self.sink.save()?);
        }
        Ok(end)
    }
}

fn record_type(part: &Part) -> (Tag, Option<String>) {
    (part.tag, part.record_name().map(Cow::into_owned))
}

/// The cell of a decoded key or value.
fn json_cell(json: &str) -> String {
    text::cell(Some(&unquoted(json).into_owned().into()))
}

/// A string's content, or the JSON text of any other value.
fn unquoted(json: &str) -> Cow<'_, str> {
    match json.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(content) if !content.contains('\\') => Cow::Borrowed(content),
        Some(_) => serde_json::from_str::<String>(json).map_or(Cow::Borrowed(json), Cow::Owned),
        None => Cow::Borrowed(json),
    }
}
