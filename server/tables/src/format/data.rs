//! Writes a Parquet file, and the column statistics of its manifest entry.
//!
//! Invariant: a bound holds for every value of its column, or is left out. Readers skip files by it.

use std::sync::Arc;

use apache_avro::types::Value;
use arrow_array::RecordBatch;
use arrow_schema::SchemaRef;
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::basic::{Compression, ConvertedType, ZstdLevel};
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData};
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::statistics::Statistics;

use super::manifest::{self, Entry};
use crate::{Error, Result};

/// The field ids of a file of position deletes.
pub(crate) const DELETED_PATH: i32 = 2_147_483_546;
pub(crate) const DELETED_ROW: i32 = 2_147_483_545;

/// The columns with statistics in a manifest: those with the lowest ids.
const MEASURED_MAX: usize = 100;
/// A longer bound is shortened, and an upper one then rounded up.
const BOUND_BYTES: usize = 32;
/// A column with more distinct values compresses as well without a dictionary, and faster.
const DICTIONARY_BYTES: usize = 128 << 10;

pub(crate) struct Output {
    pub(crate) path: Arc<str>,
    day: Option<i32>,
    is_deletes: bool,
    writer: ArrowWriter<Vec<u8>>,
}

impl Output {
    /// A row group takes at most a quarter of `file_bytes`.
    pub(crate) fn new(
        path: Arc<str>,
        day: Option<i32>,
        schema: SchemaRef,
        is_deletes: bool,
        file_bytes: usize,
    ) -> Result<Self> {
        let properties = WriterProperties::builder()
            .set_compression(Compression::ZSTD(ZstdLevel::default()))
            .set_statistics_enabled(EnabledStatistics::Chunk)
            // Readers match a delete file to data files by the bounds of its paths.
            .set_statistics_truncate_length((!is_deletes).then_some(BOUND_BYTES))
            .set_dictionary_page_size_limit(DICTIONARY_BYTES)
            .set_max_row_group_bytes(Some((file_bytes / 4).max(1)))
            .build();
        let options =
            ArrowWriterOptions::new().with_properties(properties).with_skip_arrow_metadata(true);
        let writer = ArrowWriter::try_new_with_options(Vec::new(), schema, options);
        Ok(Self { path, day, is_deletes, writer: writer.map_err(Error::unwritable)? })
    }

    pub(crate) fn write(&mut self, batch: &RecordBatch) -> Result<()> {
        self.writer.write(batch).map_err(Error::unwritable)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.writer.bytes_written() + self.writer.in_progress_size()
    }

    pub(crate) fn finish(mut self) -> Result<(Entry, Vec<u8>)> {
        let footer = self.writer.finish().map_err(Error::unwritable)?;
        let bytes = std::mem::take(self.writer.inner_mut());
        let mut file =
            manifest::file(self.path, self.day, footer.file_metadata().num_rows(), &bytes);
        file.is_deletes = self.is_deletes;
        Ok((Entry::added(file, details(&footer)), bytes))
    }
}

fn details(footer: &ParquetMetaData) -> Vec<(String, Value)> {
    let columns = footer.file_metadata().schema_descr().columns().iter().enumerate();
    let mut measured: Vec<_> = columns
        .filter(|(_, column)| column.max_rep_level() == 0)
        .map(|(at, column)| (column.self_type().get_basic_info().id(), at))
        .collect();
    measured.sort_unstable();
    let (mut values, mut nulls, mut lower, mut upper) = (vec![], vec![], vec![], vec![]);
    for (id, at) in measured.into_iter().take(MEASURED_MAX) {
        let chunks: Vec<_> = footer.row_groups().iter().map(|group| group.column(at)).collect();
        values.push((id, Value::Long(chunks.iter().map(|chunk| chunk.num_values()).sum())));
        let count: Option<i64> = chunks.iter().map(|chunk| null_count(chunk)).sum();
        nulls.extend(count.map(|count| (id, Value::Long(count))));
        let filled = chunks.iter().filter(|chunk| null_count(chunk) != Some(chunk.num_values()));
        let bounds: Vec<_> =
            filled.map(|chunk| bounds(chunk)).collect::<Option<_>>().unwrap_or_default();
        lower.extend(bounds.iter().map(|it| &it.0).min().map(|bound| (id, bound.encode())));
        upper.extend(bounds.iter().map(|it| &it.1).max().map(|bound| (id, bound.encode())));
    }
    let starts = footer.row_groups().iter().map(|group| group.column(0).byte_range().0);
    let starts = starts.map(|start| Value::Long(start.cast_signed())).collect();
    let all = [
        ("value_counts", manifest::by_id(values)),
        ("null_value_counts", manifest::by_id(nulls)),
        ("lower_bounds", manifest::by_id(lower)),
        ("upper_bounds", manifest::by_id(upper)),
        ("split_offsets", Value::Array(starts)),
    ];
    all.map(|(name, value)| (name.to_owned(), value)).into()
}

fn null_count(chunk: &ColumnChunkMetaData) -> Option<i64> {
    chunk.statistics()?.null_count_opt().map(u64::cast_signed)
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Bound {
    Int(i32),
    Long(i64),
    Decimal(i128),
    Bytes(Vec<u8>),
}

/// None for floating-point columns: readers disagree on how NaN compares.
fn bounds(chunk: &ColumnChunkMetaData) -> Option<(Bound, Bound)> {
    let statistics = chunk.statistics()?;
    let is_decimal = chunk.column_descr().converted_type() == ConvertedType::DECIMAL;
    let bound = |bytes: &[u8]| {
        Some(match (statistics, is_decimal) {
            (Statistics::Int32(_), false) => Bound::Int(i32::from_le_bytes(bytes.try_into().ok()?)),
            (Statistics::Int64(_), false) => {
                Bound::Long(i64::from_le_bytes(bytes.try_into().ok()?))
            }
            (Statistics::Int32(_) | Statistics::Int64(_), true) => signed(bytes.iter().rev())?,
            (Statistics::FixedLenByteArray(_), true) => signed(bytes.iter())?,
            (Statistics::Boolean(_) | Statistics::ByteArray(_), false) => {
                Bound::Bytes(bytes.into())
            }
            _ => return None,
        })
    };
    Some((bound(statistics.min_bytes_opt()?)?, bound(statistics.max_bytes_opt()?)?))
}

/// From at most 16 bytes of two's complement, the most significant first.
fn signed<'a>(mut bytes: impl Iterator<Item = &'a u8>) -> Option<Bound> {
    let first = i128::from(bytes.next()?.cast_signed());
    Some(Bound::Decimal(bytes.fold(first, |value, byte| (value << 8) | i128::from(*byte))))
}

impl Bound {
    fn encode(&self) -> Value {
        Value::Bytes(match self {
            Self::Int(value) => value.to_le_bytes().into(),
            Self::Long(value) => value.to_le_bytes().into(),
            Self::Decimal(value) => {
                let sign_bits =
                    if *value < 0 { value.leading_ones() } else { value.leading_zeros() };
                value.to_be_bytes()[(sign_bits as usize - 1) / 8..].into()
            }
            Self::Bytes(bytes) => bytes.clone(),
        })
    }
}
