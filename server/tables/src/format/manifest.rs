//! Manifests and manifest lists, the Avro files that name a snapshot's files.
//!
//! A table has one partition spec: by day, or none.

use std::sync::{Arc, LazyLock};

use apache_avro::types::Value;
use apache_avro::{Codec, DeflateSettings, Reader, Schema, Writer};
use serde_json::{Value as Json, json};

use crate::settings::long;
use crate::{Error, Result};

/// The name of the partition field.
pub(crate) const DAY: &str = "_kafka_day";

/// The optional fields of a file, which are carried over as they are.
const DETAILS: [&str; 9] = [
    "column_sizes",
    "value_counts",
    "null_value_counts",
    "nan_value_counts",
    "lower_bounds",
    "upper_bounds",
    "split_offsets",
    "sort_order_id",
    "referenced_data_file",
];

type Fields = Vec<(String, Value)>;

/// A data file, or one of position deletes.
#[derive(Debug, Clone, Default)]
pub(crate) struct File {
    pub(crate) path: Arc<str>,
    pub(crate) is_deletes: bool,
    pub(crate) day: Option<i32>,
    pub(crate) rows: i64,
    pub(crate) bytes: i64,
    pub(crate) sequence: i64,
    pub(crate) file_sequence: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    Existing = 0,
    Added = 1,
    Deleted = 2,
}

#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub(crate) file: File,
    pub(crate) status: Status,
    pub(crate) snapshot: i64,
    pub(crate) details: Fields,
}

/// What a manifest list says about a manifest, without what its entries tell.
#[derive(Debug, Clone)]
pub(crate) struct Listed {
    pub(crate) path: String,
    pub(crate) bytes: i64,
    pub(crate) spec: i64,
    pub(crate) is_deletes: bool,
    pub(crate) sequence: i64,
    pub(crate) snapshot: i64,
}

/// A manifest without its column statistics, which would take most of its memory.
#[derive(Debug, Clone)]
pub(crate) struct Manifest {
    pub(crate) listed: Listed,
    /// The files that are not deleted.
    pub(crate) files: Vec<File>,
    /// Its record in a manifest list.
    record: Value,
}

impl Manifest {
    pub(crate) fn new(listed: Listed, entries: &[Entry], is_by_day: bool) -> Self {
        let with = |status| entries.iter().filter(move |entry| entry.status == status);
        let count = |status| Value::Int(i32::try_from(with(status).count()).unwrap_or(i32::MAX));
        let rows = |status| Value::Long(with(status).map(|entry| entry.file.rows).sum());
        let live = entries.iter().filter(|entry| entry.status != Status::Deleted);
        let files: Vec<_> = live.map(|entry| entry.file.clone()).collect();
        let oldest = files.iter().map(|file| file.sequence).min().unwrap_or(listed.sequence);
        let days = || entries.iter().map(|entry| entry.file.day);
        let bound =
            |day: Option<i32>| optional(day.map(|day| Value::Bytes(day.to_le_bytes().into())));
        let summary = is_by_day.then(|| {
            record([
                ("contains_null", Value::Boolean(days().any(|day| day.is_none()))),
                ("lower_bound", bound(days().flatten().min())),
                ("upper_bound", bound(days().flatten().max())),
            ])
        });
        let record = record([
            ("manifest_path", Value::String(listed.path.clone())),
            ("manifest_length", Value::Long(listed.bytes)),
            ("partition_spec_id", Value::Int(0)),
            ("content", Value::Int(listed.is_deletes.into())),
            ("sequence_number", Value::Long(listed.sequence)),
            ("min_sequence_number", Value::Long(oldest)),
            ("added_snapshot_id", Value::Long(listed.snapshot)),
            ("added_files_count", count(Status::Added)),
            ("existing_files_count", count(Status::Existing)),
            ("deleted_files_count", count(Status::Deleted)),
            ("added_rows_count", rows(Status::Added)),
            ("existing_rows_count", rows(Status::Existing)),
            ("deleted_rows_count", rows(Status::Deleted)),
            ("partitions", optional(Some(Value::Array(summary.into_iter().collect())))),
        ]);
        Self { listed, files, record }
    }
}

impl Entry {
    /// A new file. The commit fills in its snapshot and sequence numbers.
    pub(crate) fn added(file: File, details: Fields) -> Self {
        Self { file, status: Status::Added, snapshot: 0, details }
    }

    fn to_avro(&self, is_by_day: bool) -> Value {
        let file = &self.file;
        let day = is_by_day.then(|| (DAY.to_owned(), optional(file.day.map(Value::Date))));
        let basic = [
            ("content", Value::Int(file.is_deletes.into())),
            ("file_path", Value::String(file.path.to_string())),
            ("file_format", Value::String("PARQUET".into())),
            ("partition", Value::Record(day.into_iter().collect())),
            ("record_count", Value::Long(file.rows)),
            ("file_size_in_bytes", Value::Long(file.bytes)),
        ];
        let details = DETAILS.map(|name| (name, optional(member(&self.details, name).cloned())));
        record([
            ("status", Value::Int(self.status as i32)),
            ("snapshot_id", optional(Some(Value::Long(self.snapshot)))),
            ("sequence_number", optional(Some(Value::Long(file.sequence)))),
            ("file_sequence_number", optional(Some(Value::Long(file.file_sequence)))),
            ("data_file", record(basic.into_iter().chain(details))),
        ])
    }

    fn from_avro(fields: &Fields, listed: &Listed) -> Option<Self> {
        let Value::Record(details) = member(fields, "data_file")? else { return None };
        let Value::Record(partition) = member(details, "partition")? else { return None };
        let content = number(details, "content").unwrap_or(0);
        if content > 1 || !text(details, "file_format")?.eq_ignore_ascii_case("parquet") {
            return None;
        }
        let file = File {
            path: text(details, "file_path")?.into(),
            is_deletes: content == 1,
            day: number(partition, DAY).and_then(|day| day.try_into().ok()),
            rows: number(details, "record_count")?,
            bytes: number(details, "file_size_in_bytes")?,
            sequence: number(fields, "sequence_number").unwrap_or(listed.sequence),
            file_sequence: number(fields, "file_sequence_number").unwrap_or(listed.sequence),
        };
        let status = match number(fields, "status")? {
            0 => Status::Existing,
            1 => Status::Added,
            _ => Status::Deleted,
        };
        let snapshot = number(fields, "snapshot_id").unwrap_or(listed.snapshot);
        Some(Self { file, status, snapshot, details: details.clone() })
    }
}

/// `schema` and `partition_fields` are those of the table.
pub(crate) fn write(entries: &[Entry], schema: &Json, partition_fields: &Json) -> Result<Vec<u8>> {
    static LAYOUTS: [LazyLock<Schema>; 2] =
        [LazyLock::new(|| entry_layout(false)), LazyLock::new(|| entry_layout(true))];
    let is_by_day = !partition_fields[0].is_null();
    let is_deletes = entries.iter().any(|entry| entry.file.is_deletes);
    let header = [
        ("schema", schema.to_string()),
        ("schema-id", schema["schema-id"].to_string()),
        ("partition-spec", partition_fields.to_string()),
        ("partition-spec-id", "0".to_owned()),
        ("content", if is_deletes { "deletes" } else { "data" }.to_owned()),
    ];
    let records = entries.iter().map(|entry| entry.to_avro(is_by_day));
    container(&LAYOUTS[usize::from(is_by_day)], &header, records).map_err(Error::unwritable)
}

pub(crate) fn read(bytes: &[u8], listed: &Listed) -> Result<Vec<Entry>> {
    let unsupported = "another program has added equality deletes, or a file that is not Parquet";
    records(bytes, &listed.path, unsupported, |fields| Entry::from_avro(fields, listed))
}

pub(crate) fn write_list(manifests: &[Manifest], snapshot: i64, sequence: i64) -> Result<Vec<u8>> {
    static LAYOUT: LazyLock<Schema> = LazyLock::new(list_layout);
    let header = [("snapshot-id", snapshot.to_string()), ("sequence-number", sequence.to_string())];
    let records = manifests.iter().map(|manifest| manifest.record.clone());
    container(&LAYOUT, &header, records).map_err(Error::unwritable)
}

pub(crate) fn read_list(bytes: &[u8], path: &str) -> Result<Vec<Listed>> {
    records(bytes, path, "it is not a manifest list", |fields| {
        Some(Listed {
            path: text(fields, "manifest_path")?.to_owned(),
            bytes: number(fields, "manifest_length")?,
            spec: number(fields, "partition_spec_id")?,
            is_deletes: number(fields, "content")? == 1,
            sequence: number(fields, "sequence_number")?,
            snapshot: number(fields, "added_snapshot_id")?,
        })
    })
}

/// A map from field ids, as manifests encode it.
pub(crate) fn by_id(pairs: Vec<(i32, Value)>) -> Value {
    let pair = |(id, value)| record([("key", Value::Int(id)), ("value", value)]);
    Value::Array(pairs.into_iter().map(pair).collect())
}

/// A file with `rows` rows whose contents are `bytes`.
pub(crate) fn file(path: Arc<str>, day: Option<i32>, rows: i64, bytes: &[u8]) -> File {
    File { path, day, rows, bytes: long(bytes.len()), ..File::default() }
}

fn container(
    layout: &Schema,
    header: &[(&str, String)],
    records: impl Iterator<Item = Value>,
) -> apache_avro::AvroResult<Vec<u8>> {
    let mut writer =
        Writer::with_codec(layout, Vec::new(), Codec::Deflate(DeflateSettings::default()))?;
    writer.add_user_metadata("format-version".into(), "2")?;
    for (name, value) in header {
        writer.add_user_metadata((*name).to_owned(), value)?;
    }
    for record in records {
        writer.unvalidated_append_value(record)?;
    }
    writer.into_inner()
}

fn records<T>(
    bytes: &[u8],
    path: &str,
    problem: &str,
    parse: impl Fn(&Fields) -> Option<T>,
) -> Result<Vec<T>> {
    let reader = Reader::new(bytes).map_err(|error| Error::unreadable(path, error))?;
    let parsed = reader.map(|record| match record {
        Ok(Value::Record(fields)) if let Some(found) = parse(&fields) => Ok(found),
        Ok(_) => Err(Error::unreadable(path, problem)),
        Err(error) => Err(Error::unreadable(path, error)),
    });
    parsed.collect()
}

fn record(fields: impl IntoIterator<Item = (&'static str, Value)>) -> Value {
    Value::Record(fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
}

fn optional(value: Option<Value>) -> Value {
    Value::Union(value.is_some().into(), Box::new(value.unwrap_or(Value::Null)))
}

/// A field that exists and is not null.
fn member<'a>(fields: &'a Fields, name: &str) -> Option<&'a Value> {
    let value = match &fields.iter().find(|(found, _)| found == name)?.1 {
        Value::Union(_, value) => value,
        value => value,
    };
    (!matches!(value, Value::Null)).then_some(value)
}

fn number(fields: &Fields, name: &str) -> Option<i64> {
    match member(fields, name)? {
        Value::Int(number) | Value::Date(number) => Some((*number).into()),
        Value::Long(number) => Some(*number),
        _ => None,
    }
}

fn text<'a>(fields: &'a Fields, name: &str) -> Option<&'a str> {
    if let Value::String(text) = member(fields, name)? { Some(text) } else { None }
}

fn required(id: i32, name: &str, kind: impl Into<Json>) -> Json {
    json!({"name": name, "type": kind.into(), "field-id": id})
}

fn nullable(id: i32, name: &str, kind: impl Into<Json>) -> Json {
    json!({"name": name, "type": ["null", kind.into()], "default": null, "field-id": id})
}

fn structure(name: &str, fields: &[Json]) -> Json {
    json!({"type": "record", "name": name, "fields": fields})
}

#[expect(clippy::expect_used, reason = "the layouts are constant")]
fn layout(name: &str, fields: &[Json]) -> Schema {
    Schema::parse_str(&structure(name, fields).to_string()).expect("a valid Avro schema")
}

fn entry_layout(is_by_day: bool) -> Schema {
    let map = |id, name, key: i32, kind: &str| {
        let pair = [required(key, "key", "int"), required(key + 1, "value", kind)];
        let items = structure(&format!("k{key}_v{}", key + 1), &pair);
        nullable(id, name, json!({"type": "array", "logicalType": "map", "items": items}))
    };
    let day = is_by_day.then(|| nullable(1000, DAY, json!({"type": "int", "logicalType": "date"})));
    let file = [
        required(134, "content", "int"),
        required(100, "file_path", "string"),
        required(101, "file_format", "string"),
        required(102, "partition", structure("r102", day.as_slice())),
        required(103, "record_count", "long"),
        required(104, "file_size_in_bytes", "long"),
        map(108, "column_sizes", 117, "long"),
        map(109, "value_counts", 119, "long"),
        map(110, "null_value_counts", 121, "long"),
        map(137, "nan_value_counts", 138, "long"),
        map(125, "lower_bounds", 126, "bytes"),
        map(128, "upper_bounds", 129, "bytes"),
        nullable(
            132,
            "split_offsets",
            json!({"type": "array", "items": "long", "element-id": 133}),
        ),
        nullable(140, "sort_order_id", "int"),
        nullable(143, "referenced_data_file", "string"),
    ];
    let entry = [
        required(0, "status", "int"),
        nullable(1, "snapshot_id", "long"),
        nullable(3, "sequence_number", "long"),
        nullable(4, "file_sequence_number", "long"),
        required(2, "data_file", structure("r2", &file)),
    ];
    layout("manifest_entry", &entry)
}

fn list_layout() -> Schema {
    let summary = [
        required(509, "contains_null", "boolean"),
        nullable(510, "lower_bound", "bytes"),
        nullable(511, "upper_bound", "bytes"),
    ];
    let summaries =
        json!({"type": "array", "items": structure("r508", &summary), "element-id": 508});
    let manifest = [
        required(500, "manifest_path", "string"),
        required(501, "manifest_length", "long"),
        required(502, "partition_spec_id", "int"),
        required(517, "content", "int"),
        required(515, "sequence_number", "long"),
        required(516, "min_sequence_number", "long"),
        required(503, "added_snapshot_id", "long"),
        required(504, "added_files_count", "int"),
        required(505, "existing_files_count", "int"),
        required(506, "deleted_files_count", "int"),
        required(512, "added_rows_count", "long"),
        required(513, "existing_rows_count", "long"),
        required(514, "deleted_rows_count", "long"),
        nullable(507, "partitions", summaries),
    ];
    layout("manifest_file", &manifest)
}
