//! Records as a directory of Parquet files: `part-00000.parquet` and so on, each of one row group.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use jangbu_client::Received;
use parquet::basic::{Compression, ZstdLevel};
use parquet::data_type::{ByteArray, ByteArrayType, DataType, Int32Type, Int64Type};
use parquet::file::properties::WriterProperties;
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::schema::parser::parse_message_type;
use parquet::schema::types::TypePtr;

use super::text::headers;
use super::{PART, rename};

/// What a row takes beside them.
const ROW: usize = 64;

const SCHEMA: &str = "\
message records {
  REQUIRED INT32 partition;
  REQUIRED INT64 offset;
  OPTIONAL INT64 timestamp (TIMESTAMP(MILLIS, true));
  OPTIONAL BYTE_ARRAY key;
  OPTIONAL BYTE_ARRAY value;
  OPTIONAL BYTE_ARRAY headers (JSON);
}";

/// A column that has no value in some rows.
#[derive(Debug)]
struct Optional<T> {
    values: Vec<T>,
    /// 1 for each row that has one.
    levels: Vec<i16>,
}

impl<T> Default for Optional<T> {
    fn default() -> Self {
        Self { values: Vec::new(), levels: Vec::new() }
    }
}

impl<T> Optional<T> {
    fn push(&mut self, value: Option<T>) {
        self.levels.push(i16::from(value.is_some()));
        self.values.extend(value);
    }
}

/// The rows of the file that comes next.
#[derive(Debug, Default)]
struct Rows {
    partitions: Vec<i32>,
    offsets: Vec<i64>,
    timestamps: Optional<i64>,
    keys: Optional<ByteArray>,
    values: Optional<ByteArray>,
    headers: Optional<ByteArray>,
    bytes: usize,
}

/// A directory of Parquet files that is being written.
#[derive(Debug)]
pub struct Parts {
    directory: PathBuf,
    /// The directory itself, which nobody else writes while this is open.
    _lock: File,
    schema: TypePtr,
    properties: WriterProperties,
    /// Files that are whole.
    count: u64,
    rows: Rows,
}

impl Parts {
    /// Goes on behind so many files; what is there beside them is removed.
    pub fn open(directory: &Path, lock: File, count: u64) -> anyhow::Result<Self> {
        for entry in fs::read_dir(directory)? {
            let path = entry?.path();
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            let number = name.strip_prefix("part-").and_then(|rest| rest.split('.').next());
            let number = number.and_then(|number| number.parse::<u64>().ok());
            if number.is_some_and(|number| number >= count) {
                fs::remove_file(&path)?;
            }
        }
        let compression = Compression::ZSTD(ZstdLevel::try_new(1)?);
        Ok(Self {
            directory: directory.to_owned(),
            _lock: lock,
            schema: Arc::new(parse_message_type(SCHEMA)?),
            properties: WriterProperties::builder().set_compression(compression).build(),
            count,
            rows: Rows::default(),
        })
    }

    /// Adds a record to the next file.
    pub fn write(&mut self, received: &Received) -> anyhow::Result<()> {
        let (record, rows) = (&received.record, &mut self.rows);
        let bytes = |field: &Option<bytes::Bytes>| field.clone().map(ByteArray::from);
        let headers = match record.headers.is_empty() {
            true => None,
            false => Some(ByteArray::from(headers(received).to_string().into_bytes())),
        };
        let fields = [bytes(&record.key), bytes(&record.value), headers];
        rows.bytes += ROW + fields.iter().flatten().map(ByteArray::len).sum::<usize>();
        let [key, value, headers] = fields;
        rows.partitions.push(received.partition);
        rows.offsets.push(received.offset);
        rows.timestamps.push(record.timestamp_ms);
        rows.keys.push(key);
        rows.values.push(value);
        rows.headers.push(headers);
        Ok(())
    }

    /// Whether the next file has enough rows.
    pub fn is_full(&self) -> bool {
        self.rows.bytes >= PART
    }

    /// Writes the rows as a file, and tells how many files there are.
    pub fn finish(&mut self) -> anyhow::Result<u64> {
        let rows = std::mem::take(&mut self.rows);
        if rows.offsets.is_empty() {
            return Ok(self.count);
        }
        let schema = Arc::clone(&self.schema);
        self.write_part(|file, properties| {
            let mut writer = SerializedFileWriter::new(file, schema, Arc::new(properties))?;
            let mut group = writer.next_row_group()?;
            column::<Int32Type>(&mut group, &rows.partitions, None)?;
            column::<Int64Type>(&mut group, &rows.offsets, None)?;
            optional::<Int64Type>(&mut group, &rows.timestamps)?;
            for field in [&rows.keys, &rows.values, &rows.headers] {
                optional::<ByteArrayType>(&mut group, field)?;
            }
            group.close()?;
            writer.close()?;
            Ok(())
        })
    }

    /// Has `fill` write the next file, and returns how many files there are.
    pub(super) fn write_part(
        &mut self,
        fill: impl FnOnce(&File, WriterProperties) -> anyhow::Result<()>,
    ) -> anyhow::Result<u64> {
        let path = self.directory.join(format!("part-{:05}.parquet", self.count));
        let unfinished = path.with_extension("parquet.new");
        let write = || -> anyhow::Result<()> {
            let file = File::create(&unfinished)?;
            fill(&file, self.properties.clone())?;
            file.sync_all()?;
            Ok(rename(&unfinished, &path)?)
        };
        write().with_context(|| format!("cannot write {}", path.display()))?;
        self.count += 1;
        Ok(self.count)
    }
}

type Group<'a, 'b> = SerializedRowGroupWriter<'a, &'b File>;

fn column<T: DataType>(
    group: &mut Group<'_, '_>,
    values: &[T::T],
    levels: Option<&[i16]>,
) -> anyhow::Result<()> {
    let column = group.next_column()?;
    let mut column =
        column.ok_or_else(|| io::Error::other("the Parquet schema has too few columns"))?;
    column.typed::<T>().write_batch(values, levels, None)?;
    Ok(column.close()?)
}

fn optional<T: DataType>(group: &mut Group<'_, '_>, column: &Optional<T::T>) -> anyhow::Result<()> {
    self::column::<T>(group, &column.values, Some(&column.levels))
}
