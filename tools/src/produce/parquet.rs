//! Rows of a Parquet file as JSON objects.

use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;

use anyhow::Context;
use bytes::Bytes;
use jangbu_client::Record;
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::record::reader::RowIter;
use parquet::record::{Field, Row as Fields};
use parquet::schema::types::TypePtr;
use serde_json::Value;

use super::encode::Encoder;
use super::input::{Bad, Counter, Row};
use super::{records, typed_parquet};

pub(super) struct ParquetRows {
    rows: RowIter<'static>,
    root: TypePtr,
    encoder: Option<Arc<Encoder>>,
    key: Option<String>,
    are_records: bool,
    counter: Counter,
    /// Bytes of the file, counted as its rows are read, to each its share.
    bytes: u64,
    counted: u64,
    number: u64,
    count: u64,
}

impl ParquetRows {
    pub(super) fn open(path: &Path, key: Option<&str>, counter: &Counter) -> anyhow::Result<Self> {
        let file = File::open(path)?;
        let bytes = file.metadata()?.len();
        let reader = SerializedFileReader::new(file)?;
        let metadata = reader.metadata().file_metadata();
        let fields = metadata.schema().get_fields();
        let names: Vec<_> = fields.iter().map(|field| field.name()).collect();
        let are_records = key.is_none() && records::are_in(&names);
        if let Some(key) = key {
            let known = names.contains(&key);
            known.then_some(()).with_context(|| {
                format!("column {key:?} not found; available columns: {}", names.join(", "))
            })?;
        }
        let count = u64::try_from(metadata.num_rows()).unwrap_or(0);
        let (key, counter) = (key.map(str::to_owned), counter.clone());
        let root = metadata.schema_descr().root_schema_ptr();
        let rows = reader.into_iter();
        Ok(Self {
            rows,
            root,
            encoder: None,
            key,
            are_records,
            counter,
            bytes,
            counted: 0,
            number: 0,
            count,
        })
    }

    /// Encodes all rows of the file at `path`, of which none has been read yet.
    pub(super) fn encoded(
        mut self,
        path: &Path,
        encoder: Option<Arc<Encoder>>,
    ) -> anyhow::Result<Self> {
        if let Some(encoder) = &encoder {
            self.are_records &= encoder.takes_exports();
            if !self.are_records {
                self.rows = typed_parquet::open(path, &self.root)?;
            }
        }
        Ok(Self { encoder, ..self })
    }

    /// The next row. The `parquet` crate panics on some values, such as intervals and timestamps out of range.
    pub(super) fn next(&mut self) -> Result<Option<Row>, Bad> {
        catch_unwind(AssertUnwindSafe(|| self.decode_next())).unwrap_or_else(|_| {
            Err((
                self.number,
                "the row has a Parquet value that is corrupt or not supported".into(),
            ))
        })
    }

    fn decode_next(&mut self) -> Result<Option<Row>, Bad> {
        self.number += 1;
        let row = match self.rows.next() {
            None => return Ok(None),
            Some(Err(error)) => return Err((self.number, error.to_string())),
            Some(Ok(row)) => row,
        };
        self.count_bytes();
        if self.are_records {
            let record = records::row(self.number, |name| {
                Ok(match field(&row, name) {
                    Some(Field::TimestampMillis(ms)) => Some(Bytes::from(ms.to_string())),
                    other => other.and_then(bytes),
                })
            });
            let record = match &self.encoder {
                Some(encoder) => record.and_then(|record| encoder.exported(record)),
                None => record,
            };
            return record.map(Some).map_err(|reason| (self.number, reason));
        }
        if let Some(encoder) = &self.encoder {
            let (key, wants_text) = (self.key.as_deref(), |name: &str| encoder.wants_text(name));
            let typed = typed_parquet::row(&row, &self.root, key, wants_text, self.number);
            let encoded = typed.and_then(|(row, fields)| encoder.table(row, fields));
            return encoded.map(Some).map_err(|reason| (self.number, reason));
        }
        let value = serde_json::to_vec(&row.to_json_value());
        let value = value.map_err(|error| (self.number, error.to_string()))?;
        let key = self.key.as_deref().and_then(|name| bytes(field(&row, name)?));
        Ok(Some(Row { record: Record::new(key, value), partition: None, line: self.number }))
    }

    fn count_bytes(&mut self) {
        let share =
            u128::from(self.bytes) * u128::from(self.number) / u128::from(self.count.max(1));
        let share = u64::try_from(share).unwrap_or(self.bytes).min(self.bytes);
        self.counter.add(share.saturating_sub(self.counted));
        self.counted = share.max(self.counted);
    }
}

fn field<'a>(row: &'a Fields, name: &str) -> Option<&'a Field> {
    row.get_column_iter().find(|(column, _)| *column == name).map(|(_, field)| field)
}

/// The bytes of a field: text and bytes as they are, anything else as JSON writes it.
fn bytes(field: &Field) -> Option<Bytes> {
    match field {
        Field::Null => None,
        Field::Str(text) => Some(Bytes::from(text.clone())),
        Field::Bytes(bytes) => Some(Bytes::copy_from_slice(bytes.data())),
        field => match field.to_json_value() {
            Value::String(text) => Some(Bytes::from(text)),
            other => Some(Bytes::from(other.to_string())),
        },
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::sync::Arc;

    use parquet::data_type::{ByteArray, ByteArrayType, DoubleType, Int32Type};
    use parquet::file::properties::WriterProperties;
    use parquet::file::writer::SerializedFileWriter;
    use parquet::schema::parser::parse_message_type;
    use tempfile::TempDir;

    use super::{Counter, ParquetRows, Row};

    /// Two rows: a name, a number, and bytes that the second row has not.
    fn file() -> (TempDir, std::path::PathBuf) {
        let schema = "message m { REQUIRED BYTE_ARRAY name (UTF8); REQUIRED DOUBLE n; OPTIONAL BYTE_ARRAY raw; REQUIRED INT32 day (DATE); }";
        let schema = Arc::new(parse_message_type(schema).unwrap());
        let dir = TempDir::new().unwrap();
        let path = dir.path().join("rows.parquet");
        let file = File::create(&path).unwrap();
        let properties = Arc::new(WriterProperties::default());
        let mut writer = SerializedFileWriter::new(file, schema, properties).unwrap();
        let mut group = writer.next_row_group().unwrap();
        let mut column = group.next_column().unwrap().unwrap();
        let names = [ByteArray::from("é"), ByteArray::from("b")];
        column.typed::<ByteArrayType>().write_batch(&names, None, None).unwrap();
        column.close().unwrap();
        let mut column = group.next_column().unwrap().unwrap();
        column.typed::<DoubleType>().write_batch(&[1.5, -2.0], None, None).unwrap();
        column.close().unwrap();
        let mut column = group.next_column().unwrap().unwrap();
        let raw = [ByteArray::from(vec![0xff])];
        column.typed::<ByteArrayType>().write_batch(&raw, Some(&[1, 0]), None).unwrap();
        column.close().unwrap();
        let mut column = group.next_column().unwrap().unwrap();
        column.typed::<Int32Type>().write_batch(&[0, 1], None, None).unwrap();
        column.close().unwrap();
        group.close().unwrap();
        writer.close().unwrap();
        (dir, path)
    }

    fn rows(key: Option<&str>) -> Vec<Row> {
        let (_dir, path) = file();
        let counter = Counter::default();
        let mut rows = ParquetRows::open(&path, key, &counter).unwrap();
        let read = std::iter::from_fn(|| rows.next().unwrap()).collect();
        assert_eq!(counter.get(), path.metadata().unwrap().len());
        read
    }

    #[test]
    fn rows_are_objects_with_types() {
        let read = rows(None);
        let values: Vec<_> = read.iter().map(|row| row.record.value.as_deref().unwrap()).collect();
        let first = r#"{"name":"é","n":1.5,"raw":"/w==","day":"1970-01-01"}"#;
        let second = r#"{"name":"b","n":-2.0,"raw":null,"day":"1970-01-02"}"#;
        assert_eq!(values, [first.as_bytes(), second.as_bytes()]);
        assert_eq!(read[1].line, 2);
    }

    #[test]
    fn keys_are_the_bytes_of_a_column() {
        let keys =
            |name| rows(Some(name)).into_iter().map(|row| row.record.key).collect::<Vec<_>>();
        assert_eq!(keys("name"), [Some("é".into()), Some("b".into())]);
        assert_eq!(keys("raw"), [Some(vec![0xff].into()), None]);
        assert_eq!(keys("n"), [Some("1.5".into()), Some("-2.0".into())]);
        assert_eq!(keys("day"), [Some("1970-01-01".into()), Some("1970-01-02".into())]);
    }

    #[test]
    fn a_key_column_that_is_not_there_is_refused() {
        let (_dir, path) = file();
        let error = ParquetRows::open(&path, Some("x"), &Counter::default()).err().unwrap();
        assert_eq!(
            error.to_string(),
            "column \"x\" not found; available columns: name, n, raw, day"
        );
        std::fs::write(&path, "no Parquet").unwrap();
        assert!(ParquetRows::open(&path, None, &Counter::default()).is_err());
    }
}
