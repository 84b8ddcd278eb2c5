//! Files are written with the low-level API, which can give a column any annotation, and read as `produce` reads them.

mod damage;
mod values;

use std::io::Write;
use std::sync::Arc;

use bytes::Bytes;
use parquet::basic::{BrotliLevel, Compression, GzipLevel, ZstdLevel};
use parquet::data_type::{ByteArrayType, DataType, Int64Type};
use parquet::file::properties::{WriterProperties, WriterVersion};
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::schema::parser::parse_message_type;

use crate::read::input::{Bad, Columns, Options, Reader, Row};

type Group<'a, 'b> = SerializedRowGroupWriter<'a, &'b mut Vec<u8>>;

/// Writes the next column. `levels` are its definition and repetition levels, if it has any.
fn column<T: DataType>(group: &mut Group<'_, '_>, values: &[T::T], levels: Option<[&[i16]; 2]>) {
    let mut column = group.next_column().unwrap().unwrap();
    let [definition, repetition] = levels.map_or([None; 2], |levels| levels.map(Some));
    column.typed::<T>().write_batch(values, definition, repetition).unwrap();
    column.close().unwrap();
}

/// A file of `groups` equal row groups.
fn file_with(
    fields: &str,
    properties: WriterProperties,
    groups: usize,
    write: impl Fn(&mut Group<'_, '_>),
) -> Vec<u8> {
    let root = Arc::new(parse_message_type(&format!("message m {{ {fields} }}")).unwrap());
    let mut bytes = Vec::new();
    let mut writer = SerializedFileWriter::new(&mut bytes, root, Arc::new(properties)).unwrap();
    for _ in 0..groups {
        let mut group = writer.next_row_group().unwrap();
        write(&mut group);
        group.close().unwrap();
    }
    writer.close().unwrap();
    bytes
}

fn file(fields: &str, write: impl Fn(&mut Group<'_, '_>)) -> Vec<u8> {
    file_with(fields, WriterProperties::default(), 1, write)
}

fn open(bytes: &[u8], options: &Options) -> anyhow::Result<Box<dyn Reader>> {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(bytes).unwrap();
    super::open(file, options)
}

/// The rows up to the end or the first bad one.
fn read(bytes: &[u8], options: &Options) -> (Vec<Row>, Option<Bad>) {
    let (mut reader, mut rows) = (open(bytes, options).unwrap(), Vec::new());
    loop {
        match reader.next() {
            Ok(Some(row)) => rows.push(row),
            end => return (rows, end.err()),
        }
    }
}

fn rows(bytes: &[u8], options: &Options) -> Vec<Row> {
    let (rows, bad) = read(bytes, options);
    assert_eq!(bad, None);
    rows
}

fn texts(bytes: &[u8], options: &Options) -> Vec<String> {
    let text = |row: Row| String::from_utf8(row.record.value.unwrap().to_vec()).unwrap();
    rows(bytes, options).into_iter().map(text).collect()
}

#[test]
fn every_codec_and_page_version_gives_all_rows_of_all_groups() {
    let codecs = [
        Compression::UNCOMPRESSED,
        Compression::SNAPPY,
        Compression::GZIP(GzipLevel::default()),
        Compression::BROTLI(BrotliLevel::default()),
        Compression::LZ4,
        Compression::LZ4_RAW,
        Compression::ZSTD(ZstdLevel::default()),
    ];
    let numbers: Vec<i64> = (0..700).collect();
    let expected: Vec<_> = (0..2100).map(|row| format!("{{\"n\":{}}}", row % 700)).collect();
    for codec in codecs {
        for version in [WriterVersion::PARQUET_1_0, WriterVersion::PARQUET_2_0] {
            let properties =
                WriterProperties::builder().set_compression(codec).set_writer_version(version);
            let bytes = file_with("REQUIRED INT64 n;", properties.build(), 3, |group| {
                column::<Int64Type>(group, &numbers, None);
            });
            let options = Options::for_test(&[]);
            assert_eq!(texts(&bytes, &options), expected, "{codec}");
            assert_eq!(options.counter.get(), bytes.len() as u64);
        }
    }
}

#[test]
fn a_file_without_rows_has_no_records() {
    for groups in [0, 2] {
        let bytes = file_with("REQUIRED INT64 n;", WriterProperties::default(), groups, |group| {
            column::<Int64Type>(group, &[], None);
        });
        assert!(rows(&bytes, &Options::for_test(&[])).is_empty());
    }
}

#[test]
fn partition_columns_follow_the_columns_of_the_file_and_can_be_the_key() {
    let bytes = file("REQUIRED INT64 n;", |group| column::<Int64Type>(group, &[1], None));
    let mut options = Options::for_test(&["--key", "year"]);
    options.columns = Columns::of(&[("year", Some("2026")), ("n", Some("9")), ("city", None)]);
    assert_eq!(texts(&bytes, &options), [r#"{"n":1,"year":"2026","city":null}"#]);
    assert_eq!(rows(&bytes, &options)[0].record.key, Some(Bytes::from("2026")));
}

#[test]
fn a_missing_key_column_and_a_repeated_name_are_refused_on_opening() {
    let error = |fields: &str, flags: &[&str]| {
        let bytes = file_with(fields, WriterProperties::default(), 0, |_| {});
        open(&bytes, &Options::for_test(flags)).err().unwrap().to_string()
    };
    assert_eq!(
        error("REQUIRED INT64 a; REQUIRED INT64 b;", &["--key", "x"]),
        "column \"x\" not found; available columns: a, b"
    );
    let twice = "REQUIRED INT64 a; REQUIRED INT64 a;";
    for fields in [twice.to_owned(), format!("REQUIRED GROUP g {{ {twice} }}")] {
        assert!(error(&fields, &[]).contains("two columns are named \"a\""));
    }
}

#[test]
fn exported_records_keep_their_timestamp_in_any_unit() {
    let units = [("MILLIS", 1_500), ("MICROS", 1_500_999), ("NANOS", 1_500_999_999)];
    for (unit, time) in units {
        for is_utc in [true, false] {
            let fields = format!(
                "REQUIRED INT64 timestamp (TIMESTAMP({unit}, {is_utc}));
                 REQUIRED BYTE_ARRAY value; REQUIRED BYTE_ARRAY headers (UTF8);"
            );
            let bytes = file(&fields, |group| {
                column::<Int64Type>(group, &[time], None);
                column::<ByteArrayType>(group, &[vec![0xff].into()], None);
                column::<ByteArrayType>(group, &["[]".into()], None);
            });
            let record = rows(&bytes, &Options::for_test(&[])).remove(0).record;
            assert_eq!((record.timestamp_ms, record.value), (Some(1_500), Some(vec![0xff].into())));
        }
    }
}

#[test]
fn headers_in_a_map_keep_their_bytes() {
    let fields = "REQUIRED BYTE_ARRAY value; REQUIRED GROUP headers (MAP) {
        REPEATED GROUP key_value { REQUIRED BYTE_ARRAY key (UTF8); REQUIRED BYTE_ARRAY value; } }";
    let bytes = file(fields, |group| {
        column::<ByteArrayType>(group, &["v".into()], None);
        column::<ByteArrayType>(group, &["trace".into()], Some([&[1], &[0]]));
        column::<ByteArrayType>(group, &[vec![0xff].into()], Some([&[1], &[0]]));
    });
    let header = rows(&bytes, &Options::for_test(&[])).remove(0).record.headers.remove(0);
    assert_eq!((header.name.as_str(), header.value), ("trace", Some(vec![0xff].into())));
}
