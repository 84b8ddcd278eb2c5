//! Rows of a Parquet file as records.
//!
//! ```text
//! pages.rs ──pages──> batches.rs ──Arrow arrays──> shape.rs, leaf.rs ──values──> plain.rs (JSON text)
//!                                                                            └─> typed.rs (for a schema)
//! ```
//!
//! Invariant: a value is loaded exactly or its row is refused. A row's number stands in for a line number.

mod batches;
mod decoded;
mod footer;
mod leaf;
mod pages;
mod plain;
mod shape;
mod thrift;
mod typed;

use std::fs::File;

use anyhow::bail;
use arrow_array::RecordBatch;
use bytes::Bytes;
use jangbu_client::Record;
use serde_json::{Map, Value};

use super::dumps::{self, Layout};
use super::encode::{Encoder, Fields};
use super::input::{Bad, Options, Reader, Row, catching, held_bytes};
use super::records;
use crate::parallel::{self, Ahead};
use crate::write::TABLE_COLUMNS;
use crate::write::table::FIELDS_KEY;
use batches::Batches;
use leaf::Scalar;
use plain::Plain;
use shape::{Cell, Group, Member, Node};
use typed::Typed;

/// Why a value cannot be loaded.
#[derive(Debug, PartialEq, Eq)]
enum Fault {
    /// The row exceeds [`Options::row_bytes_max`].
    TooLong,
    Invalid(String),
}

impl Fault {
    fn in_column(self, name: &str) -> Self {
        match self {
            Self::TooLong => Self::TooLong,
            Self::Invalid(reason) => Self::Invalid(format!("column {name:?}: {reason}")),
        }
    }
}

impl From<String> for Fault {
    fn from(reason: String) -> Self {
        Self::Invalid(reason)
    }
}

/// The space for the JSON text of a row, before it grows.
const TEXT_BYTES: usize = 1024;

const NO_UNIT: &str = "a number has no unit, but its field is a time of day; give the column the Parquet type \
    TIME (in an export of jangbu, a time is microseconds since midnight)";

struct ParquetRows {
    batches: Batches,
    converter: Converter,
    batch: Option<RecordBatch>,
    /// The rows of `batch` that are still to come, or their indexes.
    rows: Ahead<usize, Result<Row, Bad>>,
    /// The rows before `batch`.
    rows_before: u64,
}

/// Turns the rows of a batch into records.
struct Converter {
    options: Options,
    members: Vec<Member>,
    /// The Hive partition columns that the file does not have itself.
    constants: Vec<(String, Value)>,
    /// Set if the rows are exported records.
    records: Option<Layout>,
    /// The columns from schemas, if the rows are decoded records.
    decoded: Option<Vec<jangbu_columns::Field>>,
}

/// Reads the footer and checks that the key column exists.
pub(super) fn open(file: File, options: &Options) -> anyhow::Result<Box<dyn Reader>> {
    let (batches, members) = Batches::open(file, options.row_bytes_max, options.counter.clone())
        .map_err(|error| options.bad(0, error.to_string()))?;
    if let Some(name) = shape::repeated_name(&members) {
        return Err(options.bad(0, format!("two columns are named {name:?}; rename one of them")));
    }
    let mut names: Vec<_> = members.iter().map(|member| member.name.as_str()).collect();
    let records = dumps::table(&names, options)?;
    let constants = options.columns.iter().filter(|(name, _)| !names.contains(name));
    let constants: Vec<(String, Value)> =
        constants.map(|(name, text)| (name.to_owned(), text.into())).collect();
    names.extend(constants.iter().map(|(name, _)| name.as_str()));
    if let Some(key) = options.key().filter(|key| !names.contains(key)) {
        bail!("column {key:?} not found; available columns: {}", names.join(", "));
    }
    let decoded = batches.property(FIELDS_KEY).filter(|_| options.key().is_none());
    let decoded = (decoded.map(serde_json::from_str).transpose())
        .map_err(|error| options.bad(0, format!("invalid {FIELDS_KEY} in the footer: {error}")))?;
    // Some tools keep the footer when they drop columns.
    let decoded = decoded.filter(|_| TABLE_COLUMNS.iter().all(|name| names.contains(name)));
    let converter = Converter { options: options.clone(), members, constants, records, decoded };
    let rows = Ahead::default();
    Ok(Box::new(ParquetRows { batches, converter, batch: None, rows, rows_before: 0 }))
}

impl Reader for ParquetRows {
    fn next(&mut self) -> Result<Option<Row>, Bad> {
        if self.rows.as_slice().is_empty() {
            self.read_batch()?;
        }
        let (Some(batch), Some(row)) = (&self.batch, self.rows.next()) else { return Ok(None) };
        row.unwrap_or_else(|index| self.converter.row(batch, index, self.rows_before)).map(Some)
    }

    fn has_records(&self) -> bool {
        self.converter.records.is_some()
    }
}

impl ParquetRows {
    fn read_batch(&mut self) -> Result<(), Bad> {
        // The old batch's pages are freed before the next ones are read.
        self.rows_before += self.batch.take().map_or(0, |batch| batch.num_rows() as u64);
        let (converter, before) = (&self.converter, self.rows_before);
        self.batch = self.batches.next().map_err(|reason| (before + 1, reason))?;
        if let Some(batch) = &self.batch {
            self.rows = parallel::ahead(
                (0..batch.num_rows()).collect(),
                |index| converter.row(batch, index, before),
                held_bytes,
            );
        }
        Ok(())
    }
}

impl Converter {
    fn row(&self, batch: &RecordBatch, index: usize, rows_before: u64) -> Result<Row, Bad> {
        let group = Group { members: &self.members, arrays: batch.columns(), index };
        let line = rows_before + index as u64 + 1;
        let convert = || match self.options.encoder.as_deref() {
            _ if let Some(layout) = &self.records => self.exported(group, layout, line),
            Some(encoder) => self.encoded(group, line, encoder),
            None => self.plain(group, line),
        };
        catching(line, || convert().map_err(|fault| (line, self.reason(fault))))
    }

    fn reason(&self, fault: Fault) -> String {
        match fault {
            Fault::TooLong => self.options.too_long(),
            Fault::Invalid(reason) => reason,
        }
    }

    fn plain(&self, group: Group<'_>, line: u64) -> Result<Row, Fault> {
        let mut text = Vec::with_capacity(TEXT_BYTES);
        Plain::new(&mut text, self.options.row_bytes_max).row(group, &self.constants)?;
        let key = match self.options.key() {
            None => None,
            Some(name) => match group.get(name) {
                Some(cell) => plain::bytes(cell, self.options.row_bytes_max)?,
                None => self.constant(name),
            },
        };
        let record = Record::new(key, Bytes::copy_from_slice(&text));
        Ok(Row { record, partition: None, line })
    }

    fn constant(&self, name: &str) -> Option<Bytes> {
        let (_, value) = self.constants.iter().find(|(column, _)| column == name)?;
        typed::bytes(value)
    }

    fn encoded(&self, group: Group<'_>, line: u64, encoder: &Encoder) -> Result<Row, Fault> {
        let mut typed = Typed::new(self.options.row_bytes_max, encoder.writes_json());
        let mut object = Map::with_capacity(self.members.len() + self.constants.len());
        let mut record = Record::default();
        for (Member { name, .. }, cell) in group.iter() {
            let value = typed.column(cell, || encoder.wants_text(name));
            object.insert(name.clone(), value.map_err(|fault| fault.in_column(name))?);
        }
        if let Some(fields) = &self.decoded {
            decoded::restore(&mut object, fields)?;
        }
        // A column of JSON follows the rules of JSON input.
        let is_json = |name: &str| {
            matches!(group.get(name).map(Cell::node), Some(Ok(Node::Scalar(Scalar::Json(_)))))
        };
        if let Some(name) = encoder.numeric_times(&object).find(|name| !is_json(name)) {
            return Err(Fault::from(NO_UNIT.to_owned()).in_column(name));
        }
        for (name, value) in &self.constants {
            object.insert(name.clone(), typed.constant(value));
        }
        if let Some(name) = self.options.key() {
            record.key = match group.get(name).map(Cell::node).transpose()? {
                Some(Node::Scalar(Scalar::Binary(bytes))) => Some(Bytes::copy_from_slice(bytes)),
                _ => object.get(name).and_then(typed::bytes),
            };
        }
        let (value, alternatives) = (Value::Object(object), typed.alternatives);
        let row = Row { record, partition: None, line };
        Ok(encoder.table(row, Fields { value, is_text: false, alternatives })?)
    }

    /// A record as `jangbu consume` exports it, also after another tool has saved the file again.
    fn exported(&self, group: Group<'_>, layout: &Layout, line: u64) -> Result<Row, Fault> {
        let bytes_max = self.options.row_bytes_max;
        let field = |name: &str, cell: Cell<'_>| -> Result<Option<Bytes>, Fault> {
            match (name, cell.node()?) {
                ("timestamp", Node::Scalar(Scalar::Timestamp(stamp))) => {
                    Ok(Some(stamp.time.and_utc().timestamp_millis().to_string().into()))
                }
                ("headers", Node::List(_) | Node::Map(..) | Node::Group(_)) => {
                    plain::headers(cell, bytes_max).map(Some)
                }
                _ => plain::bytes(cell, bytes_max),
            }
        };
        let cell = |name: &str| group.get(&self.members[layout.place(name)?].name);
        let row = records::row(line, |name| match cell(name) {
            Some(cell) => field(name, cell).map_err(|fault| self.reason(fault.in_column(name))),
            None => Ok(None),
        })?;
        match &self.options.encoder {
            Some(encoder) => Ok(encoder.exported(row)?),
            None => Ok(row),
        }
    }
}

#[cfg(test)]
mod tests;
