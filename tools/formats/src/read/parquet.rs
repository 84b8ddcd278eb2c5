//! Rows of a Parquet file as records.
//!
//! ```text
//! pages.rs ──pages──> batches.rs ──Arrow arrays──> shape.rs, leaf.rs ──values──> plain.rs (JSON text)
//!                                                                            └─> typed.rs (for a schema)
//! ```
//!
//! Invariant: a value is loaded exactly or its row is refused. A row's number stands in for a line number.

mod batches;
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

use super::encode::{Encoder, Fields};
use super::input::{Bad, Options, Reader, Row};
use super::records;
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

struct ParquetRows {
    options: Options,
    batches: Batches,
    members: Vec<Member>,
    /// The Hive partition columns that the file does not have itself.
    constants: Vec<(String, Value)>,
    are_records: bool,
    batch: Option<RecordBatch>,
    /// The next row of `batch`.
    index: usize,
    /// The number of the last row, from 1.
    number: u64,
    /// Reused for the JSON text of each row.
    text: Vec<u8>,
}

/// Reads the footer and checks that the key column exists.
pub(super) fn open(file: File, options: &Options) -> anyhow::Result<Box<dyn Reader>> {
    let (batches, members) = Batches::open(file, options.row_bytes_max, options.counter.clone())
        .map_err(|error| options.bad(0, error.to_string()))?;
    if let Some(name) = shape::repeated_name(&members) {
        return Err(options.bad(0, format!("two columns are named {name:?}; rename one of them")));
    }
    let mut names: Vec<_> = members.iter().map(|member| member.name.as_str()).collect();
    let are_records = options.key().is_none()
        && records::are_in(&names)
        && options.encoder.as_deref().is_none_or(Encoder::takes_exports);
    let constants = options.columns.iter().filter(|(name, _)| !names.contains(name));
    let constants: Vec<(String, Value)> =
        constants.map(|(name, text)| (name.to_owned(), text.into())).collect();
    names.extend(constants.iter().map(|(name, _)| name.as_str()));
    if let Some(key) = options.key().filter(|key| !names.contains(key)) {
        bail!("column {key:?} not found; available columns: {}", names.join(", "));
    }
    Ok(Box::new(ParquetRows {
        options: options.clone(),
        batches,
        members,
        constants,
        are_records,
        batch: None,
        index: 0,
        number: 0,
        text: Vec::new(),
    }))
}

impl Reader for ParquetRows {
    fn next(&mut self) -> Result<Option<Row>, Bad> {
        self.number += 1;
        if self.batch.as_ref().is_none_or(|batch| self.index >= batch.num_rows()) {
            // The old batch's pages are freed before the next ones are read.
            (self.batch, self.index) = (None, 0);
            self.batch = self.batches.next().map_err(|reason| (self.number, reason))?;
        }
        let Some(batch) = &self.batch else { return Ok(None) };
        let group = Group { members: &self.members, arrays: batch.columns(), index: self.index };
        let mut text = std::mem::take(&mut self.text);
        let row = match self.options.encoder.as_deref() {
            _ if self.are_records => self.exported(group),
            Some(encoder) => self.encoded(group, encoder),
            None => self.plain(group, &mut text),
        };
        (self.text, self.index) = (text, self.index + 1);
        row.map(Some).map_err(|fault| (self.number, self.reason(fault)))
    }

    fn has_records(&self) -> bool {
        self.are_records
    }
}

impl ParquetRows {
    fn reason(&self, fault: Fault) -> String {
        match fault {
            Fault::TooLong => self.options.too_long(),
            Fault::Invalid(reason) => reason,
        }
    }

    fn plain(&self, group: Group<'_>, text: &mut Vec<u8>) -> Result<Row, Fault> {
        text.clear();
        Plain::new(text, self.options.row_bytes_max).row(group, &self.constants)?;
        let key = match self.options.key() {
            None => None,
            Some(name) => match group.get(name) {
                Some(cell) => plain::bytes(cell, self.options.row_bytes_max)?,
                None => self.constant(name),
            },
        };
        let record = Record::new(key, Bytes::copy_from_slice(text));
        Ok(Row { record, partition: None, line: self.number })
    }

    fn constant(&self, name: &str) -> Option<Bytes> {
        let (_, value) = self.constants.iter().find(|(column, _)| column == name)?;
        typed::bytes(value)
    }

    fn encoded(&self, group: Group<'_>, encoder: &Encoder) -> Result<Row, Fault> {
        let mut typed = Typed::new(self.options.row_bytes_max, encoder.writes_json());
        let (mut object, mut record) = (Map::new(), Record::default());
        for (Member { name, .. }, cell) in group.iter() {
            let value = typed.column(cell, || encoder.wants_text(name));
            object.insert(name.clone(), value.map_err(|fault| fault.in_column(name))?);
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
        let row = Row { record, partition: None, line: self.number };
        Ok(encoder.table(row, Fields { value, is_text: false, alternatives })?)
    }

    /// A record as `jangbu consume` exports it, also after another tool has saved the file again.
    fn exported(&self, group: Group<'_>) -> Result<Row, Fault> {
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
        let row = records::row(self.number, |name| match group.get(name) {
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
