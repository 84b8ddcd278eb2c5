//! Turns records into rows, and holds them by day until they are written.
//!
//! Invariants:
//! - Every record that is pushed becomes one row. One that cannot be decoded keeps its bytes, and gets the error.
//! - A failure of the registry is not a record's error: nothing is pushed.

mod decoder;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use arrow_array::builder::{
    BinaryBuilder, BooleanBuilder, Int32Builder, Int64Builder, StringBuilder,
    TimestampMicrosecondBuilder,
};
use arrow_array::{ArrayRef, ListArray, RecordBatch, StructArray, UInt32Array};
use arrow_buffer::{NullBufferBuilder, OffsetBuffer};
use arrow_schema::{ArrowError, DataType};
use arrow_select::take::take_record_batch;
use decoder::{Decoder, Framed};
use jangbu_client_core::Received;
use jangbu_columns::Field;
use jangbu_external::resolver::{Resolver, unframe};
use jangbu_schemas::frame::{KEY_HEADER, Tag, VALUE_HEADER};

use crate::layout::{self, Layout};
use crate::{Error, Mode, Result};

const CHUNK_ROWS: usize = 8192;
const CHUNK_BYTES: usize = 2 << 20;
/// What a column of a batch takes besides its values, about.
const COLUMN_BYTES: usize = 256;
/// The years 1 to 9999. Readers fail on other timestamps.
const TIMESTAMPS_MS: Range<i64> = -62_135_596_800_000..253_402_300_800_000;
pub(crate) const DAY_MS: i64 = 86_400_000;

const NO_REGISTRY: &str = "the brokers serve none; name one (--registry)";

/// Batches in the order of their records. Earlier ones may lack columns.
pub(crate) type Days = BTreeMap<Option<i32>, Vec<RecordBatch>>;

pub(crate) struct Rows {
    pub(crate) layout: Layout,
    keys: Decoder,
    values: Decoder,
    chunk: Chunk,
    is_by_day: bool,
    days: Days,
    /// Of `days`.
    bytes: usize,
    count: usize,
}

/// The record columns of the newest rows.
#[derive(Default)]
struct Chunk {
    partitions: Int32Builder,
    offsets: Int64Builder,
    timestamps: TimestampMicrosecondBuilder,
    key: Raw,
    value: Raw,
    errors: StringBuilder,
    tombstones: BooleanBuilder,
    header_counts: Vec<usize>,
    header_names: StringBuilder,
    header_values: BinaryBuilder,
    checksums: Int32Builder,
    schema_ids: Int32Builder,
    has_decoded_key: Vec<bool>,
    days: Vec<Option<i32>>,
    /// Of the records, which bounds what the columns above hold.
    bytes: usize,
}

/// A key or value as it is stored: text if it is, and otherwise bytes.
#[derive(Default)]
struct Raw {
    text: StringBuilder,
    bytes: BinaryBuilder,
}

impl Raw {
    fn push(&mut self, bytes: Option<&[u8]>, may_be_text: bool) {
        let text = bytes.filter(|_| may_be_text).and_then(|bytes| str::from_utf8(bytes).ok());
        // Binary integers are valid UTF-8 too.
        let text = text.filter(|text| !text.contains('\0'));
        self.text.append_option(text);
        self.bytes.append_option(bytes.filter(|_| text.is_none()));
    }
}

impl Rows {
    pub(crate) fn new(layout: Layout, mode: Mode) -> Self {
        Self {
            keys: Decoder::new(&layout.keys),
            values: Decoder::new(&layout.values),
            layout,
            chunk: Chunk::default(),
            is_by_day: mode == Mode::Append,
            days: Days::new(),
            bytes: 0,
            count: 0,
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// The memory of all but the newest rows.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether the record could be decoded.
    pub(crate) async fn push(
        &mut self,
        received: &Received,
        checksum: i32,
        resolver: &Result<Option<Resolver>, String>,
    ) -> Result<bool> {
        let record = &received.record;
        let mut key = unframe(record.key.as_ref(), &record.headers, KEY_HEADER);
        let mut value = unframe(record.value.as_ref(), &record.headers, VALUE_HEADER);
        match resolver {
            Ok(Some(resolver)) => {
                if !self.keys.is_ready(&key) {
                    Box::pin(self.learn(true, &key, resolver)).await?;
                }
                if !self.values.is_ready(&value) {
                    Box::pin(self.learn(false, &value, resolver)).await?;
                }
            }
            // A row has its key's bytes in any case.
            _ if !matches!(value, Ok(Some(_))) => key = Ok(None),
            // Any binary value can begin like a frame. Columns show that the table was written with a registry.
            Ok(None) if self.layout.values.fields().is_empty() => {
                key = Ok(None);
                value = Err(format!(
                    "the value starts with a schema id, but there is no schema registry: {NO_REGISTRY}"
                ));
            }
            absent => {
                let Received { topic, partition, offset, .. } = received;
                let reason = absent.as_ref().err().map_or(NO_REGISTRY, String::as_str);
                return Err(Error::Invalid(format!(
                    "offset {offset} of {topic}-{partition} has a schema, but there is no schema registry: {reason}"
                )));
            }
        }
        let is_valid = self.append(received, checksum, &key, &value);
        let bytes = self.chunk.bytes.max(self.keys.bytes() + self.values.bytes());
        if self.chunk.days.len() >= CHUNK_ROWS || bytes >= CHUNK_BYTES {
            self.seal().map_err(Error::unwritable)?;
        }
        Ok(is_valid)
    }

    /// Loads the schema of a key or value, and adds the columns that it needs.
    async fn learn(&mut self, is_key: bool, framed: &Framed, resolver: &Resolver) -> Result<()> {
        let mut layout = self.layout.clone();
        let columns = if is_key { &mut layout.keys } else { &mut layout.values };
        let decoder = if is_key { &mut self.keys } else { &mut self.values };
        decoder.learn(framed, resolver, columns, &mut layout.last_id).await?;
        if layout != self.layout {
            self.seal().map_err(Error::unwritable)?;
            let (decoder, columns) = if is_key {
                (&mut self.keys, &layout.keys)
            } else {
                (&mut self.values, &layout.values)
            };
            // The plans of the other schemas are for the old columns.
            *decoder = Decoder::new(columns);
            decoder
                .learn(framed, resolver, &mut columns.clone(), &mut layout.last_id.clone())
                .await?;
            self.layout = layout;
        }
        Ok(())
    }

    fn append(&mut self, received: &Received, checksum: i32, key: &Framed, value: &Framed) -> bool {
        let (chunk, record) = (&mut self.chunk, &received.record);
        let (key_outcome, value_outcome) = (self.keys.append(key), self.values.append(value));
        let stamped = record.timestamp_ms.filter(|ms| *ms != -1);
        let timestamp = stamped.filter(|ms| TIMESTAMPS_MS.contains(ms));
        chunk.partitions.append_value(received.partition);
        chunk.offsets.append_value(received.offset);
        chunk.timestamps.append_option(timestamp.map(|ms| ms * 1000));
        let day = timestamp
            .filter(|_| self.is_by_day)
            .and_then(|ms| ms.div_euclid(DAY_MS).try_into().ok());
        chunk.days.push(day);
        chunk.key.push(record.key.as_deref(), matches!(key, Ok(None)));
        chunk.has_decoded_key.push(key_outcome == Ok(true));
        let raw = record.value.as_deref().filter(|_| value_outcome != Ok(true));
        chunk.value.push(raw, value_outcome.is_ok());
        chunk.tombstones.append_value(record.value.is_none());
        chunk.checksums.append_value(checksum);
        chunk.schema_ids.append_option(match value {
            Ok(Some((Tag::Id(id), _))) => Some(*id),
            _ => None,
        });
        chunk.bytes += record.key.as_ref().map_or(0, |key| key.len());
        chunk.bytes += record.value.as_ref().map_or(0, |value| value.len());
        chunk.header_counts.push(record.headers.len());
        for header in &record.headers {
            chunk.header_names.append_value(&header.name);
            chunk.header_values.append_option(header.value.as_deref());
            chunk.bytes += 8 + header.name.len() + header.value.as_ref().map_or(0, |it| it.len());
        }
        let mut errors = Vec::new();
        errors.extend(key_outcome.err().map(|error| format!("key: {error}")));
        errors.extend(value_outcome.err().map(|error| format!("value: {error}")));
        if let (Some(ms), None) = (stamped, timestamp) {
            errors.push(format!("timestamp: {ms} ms is outside the years 1 to 9999"));
        }
        chunk.errors.append_option((!errors.is_empty()).then(|| errors.join("; ")));
        self.count += 1;
        errors.is_empty()
    }

    /// Takes all rows.
    pub(crate) fn take(&mut self) -> Result<Days> {
        self.seal().map_err(Error::unwritable)?;
        self.keys.forget_failures();
        self.values.forget_failures();
        (self.bytes, self.count) = (0, 0);
        Ok(std::mem::take(&mut self.days))
    }

    /// Moves the newest rows to their days.
    fn seal(&mut self) -> Result<(), ArrowError> {
        let mut chunk = std::mem::take(&mut self.chunk);
        let Some(&first) = chunk.days.first() else { return Ok(()) };
        let mut columns = self.values.finish();
        columns.extend(chunk.finish()?);
        let keys = self.keys.finish();
        if let Some(field) = self.layout.key_field() {
            let mut nulls = NullBufferBuilder::new(chunk.days.len());
            nulls.append_slice(&chunk.has_decoded_key);
            columns.push(Arc::new(StructArray::try_new(children(&field), keys, nulls.finish())?));
        }
        let batch = RecordBatch::try_new(layout::arrow(&self.layout.fields()), columns)?;
        if chunk.days.iter().all(|day| *day == first) {
            self.keep(first, batch);
            return Ok(());
        }
        let mut rows: BTreeMap<_, Vec<u32>> = BTreeMap::new();
        for (row, day) in (0..).zip(chunk.days) {
            rows.entry(day).or_default().push(row);
        }
        for (day, rows) in rows {
            self.keep(day, take_record_batch(&batch, &UInt32Array::from(rows))?);
        }
        Ok(())
    }

    fn keep(&mut self, day: Option<i32>, batch: RecordBatch) {
        self.bytes += batch.get_array_memory_size() + batch.num_columns() * COLUMN_BYTES;
        self.days.entry(day).or_default().push(batch);
    }
}

impl Chunk {
    /// In the order of the layout.
    fn finish(&mut self) -> Result<[ArrayRef; 12], ArrowError> {
        let header = layout::header_field();
        let parts: Vec<ArrayRef> =
            vec![Arc::new(self.header_names.finish()), Arc::new(self.header_values.finish())];
        let headers = ListArray::try_new(
            Arc::new(header.to_arrow()),
            OffsetBuffer::from_lengths(self.header_counts.iter().copied()),
            Arc::new(StructArray::try_new(children(&header), parts, None)?),
            None,
        )?;
        Ok([
            Arc::new(self.partitions.finish()),
            Arc::new(self.offsets.finish()),
            Arc::new(self.timestamps.finish().with_timezone("UTC")),
            Arc::new(self.key.text.finish()),
            Arc::new(self.key.bytes.finish()),
            Arc::new(self.value.text.finish()),
            Arc::new(self.value.bytes.finish()),
            Arc::new(self.errors.finish()),
            Arc::new(self.tombstones.finish()),
            Arc::new(headers),
            Arc::new(self.checksums.finish()),
            Arc::new(self.schema_ids.finish()),
        ])
    }
}

fn children(field: &Field) -> arrow_schema::Fields {
    match field.to_arrow().data_type() {
        DataType::Struct(fields) => fields.clone(),
        _ => arrow_schema::Fields::empty(),
    }
}
