//! Rows of a table as Parquet files, with the columns that an Iceberg table would have (`server/columns`).
//!
//! Readers match the files of a directory by name, so the columns are sealed after each file.

use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::sync::Arc;

use anyhow::bail;
use arrow_array::{
    Array, ArrayRef, Int32Array, Int64Array, RecordBatch, StringArray, TimestampMillisecondArray,
    new_null_array,
};
use arrow_schema::extension::Json;
use arrow_schema::{DataType, Schema, SchemaRef, TimeUnit};
use jangbu_columns::{Builder, Columns, Field, Form, Plan, message_of};
use jangbu_schemas::frame::Tag;
use jangbu_schemas::typed::Shape;
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::file::metadata::KeyValue;
use parquet::file::properties::WriterProperties;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{COLUMNS, LEADING, Row, Sink, json_cell};
use crate::Resolved;
use crate::write::decoded::Part;
use crate::write::parquet::Parts;

/// The key in a file's footer of its columns from schemas, with which `produce` restores the values.
pub(crate) const FIELDS_KEY: &str = "jangbu.fields";
/// The rows that are converted at once.
const BATCH_BYTES: usize = 8 << 20;
const BATCH_ROWS: usize = 8_192;
/// The plans that are kept while a file is written.
const PLANS_MAX: usize = 256;

/// What the checkpoint stores.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Saved {
    columns: Columns,
    last_id: i32,
}

#[derive(Debug)]
pub(super) struct Parquet {
    parts: Parts,
    saved: Saved,
    /// The last column id of the files on disk.
    written_id: Option<i32>,
    has_extra: bool,
}

impl Parquet {
    pub(super) fn new(parts: Parts, saved: Option<&Value>) -> anyhow::Result<Self> {
        if saved.is_some_and(Value::is_array) {
            bail!(
                "an earlier release wrote its nested fields as JSON text, and later files would \
                 have other types; export to another directory"
            );
        }
        let saved = saved.map(Saved::deserialize).transpose()?;
        let written_id = saved.as_ref().map(|saved| saved.last_id);
        Ok(Self { parts, saved: saved.unwrap_or_default(), written_id, has_extra: false })
    }
}

impl Sink for Parquet {
    /// A single value stays in `_value`, and so does a record for whose columns there is no space.
    fn add(&mut self, resolved: &Resolved, payload: &[u8]) -> bool {
        let (schema, Saved { columns, last_id }) = (&resolved.schema, &mut self.saved);
        let id = (resolved.id >= 0).then_some(i64::from(resolved.id));
        message_of(schema, payload).is_ok_and(|(message, _)| {
            schema.tree(&message).is_ok_and(|tree| !matches!(tree.root.shape, Shape::Scalar(_)))
                && columns.add_registered(schema, id, &message, last_id).is_ok()
        })
    }

    fn has_columns(&self) -> bool {
        !self.saved.columns.fields().is_empty()
    }

    fn accept(&self, value: &mut Part) -> bool {
        // A row of nulls would read as an object.
        if value.json == "null" {
            return false;
        }
        // The payload is a slice that would keep a whole fetched batch in memory.
        (value.json, value.payload) = (String::new(), value.payload.to_vec().into());
        true
    }

    fn write(&mut self, rows: &[Row], warn: &dyn Fn(String)) -> anyhow::Result<u64> {
        if rows.is_empty() {
            return self.parts.finish();
        }
        let mut converter = Converter::new(&self.saved.columns);
        let count = self.parts.write_part(|file, it| converter.write(file, it, rows))?;
        if converter.has_extra && !std::mem::replace(&mut self.has_extra, true) {
            warn(
                "some values have no column that holds them exactly; they are in the _extra column"
                    .to_owned(),
            );
        }
        let mut added = Vec::new();
        for field in &converter.fields {
            paths_after(self.written_id.unwrap_or(i32::MAX), field, "", &mut added);
        }
        if !added.is_empty() {
            warn(format!(
                "earlier Parquet files lack the new columns {}; merge the files' schemas when reading (union_by_name, mergeSchema)",
                added.join(", ")
            ));
        }
        self.written_id = Some(self.saved.last_id);
        self.saved.columns.seal();
        Ok(count)
    }

    fn save(&self) -> serde_json::Result<Value> {
        serde_json::to_value(&self.saved)
    }
}

/// Collects the dotted paths of the outermost columns with an id above `id`.
fn paths_after(id: i32, field: &Field, prefix: &str, paths: &mut Vec<String>) {
    let path = format!("{prefix}{}", field.name);
    if field.id > id {
        return paths.push(path);
    }
    for child in field.kind.children() {
        paths_after(id, child, &format!("{path}."), paths);
    }
}

/// Turns rows into one file.
struct Converter<'a> {
    columns: &'a Columns,
    /// The columns from schemas, under their names in the file, without the one that becomes `_extra`.
    fields: Vec<Field>,
    builder: Builder,
    plans: HashMap<(Tag, Vec<i32>), Result<Plan, String>>,
    has_extra: bool,
}

impl<'a> Converter<'a> {
    fn new(columns: &'a Columns) -> Self {
        let own = || columns.fields().iter().filter(|field| field.form() != Form::Additional);
        let mut taken: HashSet<String> = own().map(|field| field.name.to_lowercase()).collect();
        let fields = own().map(|field| {
            let mut name = field.name.clone();
            if COLUMNS.contains(&&*name.to_lowercase()) {
                name.insert_str(0, "value");
                while !taken.insert(name.to_lowercase()) {
                    name.push('_');
                }
            }
            field.renamed(&name)
        });
        let (fields, builder) = (fields.collect(), Builder::new(columns));
        Self { columns, fields, builder, plans: HashMap::new(), has_extra: false }
    }

    fn schema(&self) -> SchemaRef {
        let json = |field: arrow_schema::Field| field.with_extension_type(Json::default());
        let record = COLUMNS.into_iter().map(|name| {
            let field = |kind| arrow_schema::Field::new(name, kind, true);
            match name {
                "_partition" => field(DataType::Int32),
                "_offset" => field(DataType::Int64),
                "_timestamp" => {
                    field(DataType::Timestamp(TimeUnit::Millisecond, Some("UTC".into())))
                }
                "_headers" | "_extra" => json(field(DataType::Utf8)),
                _ => field(DataType::Utf8),
            }
        });
        let own = self.fields.iter().map(|field| match field.form() {
            Form::Json => json(field.to_arrow()),
            _ => field.to_arrow(),
        });
        let mut all: Vec<_> = record.collect();
        all.splice(LEADING..LEADING, own);
        Arc::new(Schema::new(all))
    }

    fn write(
        &mut self,
        file: &File,
        properties: WriterProperties,
        mut rows: &[Row],
    ) -> anyhow::Result<()> {
        let options = ArrowWriterOptions::new().with_properties(properties);
        let options = options.with_skip_arrow_metadata(true).with_schema_root("records".to_owned());
        let schema = self.schema();
        let mut writer = ArrowWriter::try_new_with_options(file, Arc::clone(&schema), options)?;
        let fields = serde_json::to_string(&self.fields)?;
        writer.append_key_value_metadata(KeyValue::new(FIELDS_KEY.to_owned(), fields));
        while !rows.is_empty() {
            let mut values = Vec::new();
            while values.len() < rows.len().min(BATCH_ROWS) && self.builder.bytes() < BATCH_BYTES {
                values.push(self.append(&rows[values.len()])?);
            }
            let (batch, rest) = rows.split_at(values.len());
            writer
                .write(&RecordBatch::try_new(Arc::clone(&schema), self.arrays(batch, values))?)?;
            rows = rest;
        }
        writer.close()?;
        Ok(())
    }

    /// Adds a row to the builder, and returns its `_value`.
    fn append(&mut self, row: &Row) -> anyhow::Result<Option<String>> {
        let Some(Part { tag, resolved, payload, .. }) = &row.spread else {
            self.builder.append_null();
            return Ok(row.value.clone());
        };
        if self.plans.len() >= PLANS_MAX {
            self.plans.clear();
        }
        let (schema, columns) = (&resolved.schema, self.columns);
        let appended = message_of(schema, payload).and_then(|(message, body)| {
            let plan = self.plans.entry((*tag, message));
            let plan = plan.or_insert_with_key(|(_, message)| columns.plan(schema, message));
            self.builder.append(plan.as_ref().map_err(String::clone)?, schema, body)
        });
        if appended.is_ok() {
            return Ok(None);
        }
        self.builder.append_null();
        let json = Part::json(schema, payload).map_err(anyhow::Error::msg)?;
        Ok(Some(json_cell(&json)))
    }

    /// The arrays of the rows in the builder, in the order of [`Self::schema`].
    fn arrays(&mut self, rows: &[Row], values: Vec<Option<String>>) -> Vec<ArrayRef> {
        let mut own = self.builder.finish();
        let extra = self.columns.fields().iter().position(|it| it.form() == Form::Additional);
        let extra =
            extra.map_or_else(|| new_null_array(&DataType::Utf8, rows.len()), |at| own.remove(at));
        self.has_extra |= extra.null_count() < extra.len();
        let texts = |cell: fn(&Row) -> &Option<String>| -> ArrayRef {
            Arc::new(rows.iter().map(|row| cell(row).as_deref()).collect::<StringArray>())
        };
        let times: TimestampMillisecondArray = rows.iter().map(|row| row.timestamp_ms).collect();
        let mut all: Vec<ArrayRef> = vec![
            Arc::new(Int32Array::from_iter_values(rows.iter().map(|row| row.partition))),
            Arc::new(Int64Array::from_iter_values(rows.iter().map(|row| row.offset))),
            Arc::new(times.with_timezone("UTC")),
            texts(|row| &row.key),
            texts(|row| &row.key_schema_id),
            texts(|row| &row.schema_id),
            texts(|row| &row.headers),
            Arc::new(StringArray::from(values)),
            extra,
        ];
        all.splice(LEADING..LEADING, own);
        all
    }
}
