//! The columns of a table: those of the values' schemas, and those that every record has. A table property stores them.

use std::sync::Arc;

use arrow_schema::{Schema, SchemaRef};
use jangbu_columns::{Columns, Field, Type};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::Mode;
use crate::format::{manifest, schema};

/// Table properties.
pub(crate) const LAYOUT: &str = "jangbu.columns";
pub(crate) const MODE: &str = "jangbu.mode";
pub(crate) const TOPIC: &str = "jangbu.topic";

/// Field ids.
pub(crate) const PARTITION: i32 = 1;
pub(crate) const OFFSET: i32 = 2;
pub(crate) const TIMESTAMP: i32 = 3;
pub(crate) const KEY: i32 = 4;
pub(crate) const KEY_BYTES: i32 = 5;
pub(crate) const CHECKSUM: i32 = 14;
const KEY_DECODED: i32 = 16;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Layout {
    pub(crate) keys: Columns,
    pub(crate) values: Columns,
    pub(crate) last_id: i32,
}

impl Default for Layout {
    fn default() -> Self {
        Self { keys: Columns::default(), values: Columns::default(), last_id: KEY_DECODED }
    }
}

impl Layout {
    /// The values' columns, [`record_fields`], and then [`Self::key_field`].
    pub(crate) fn fields(&self) -> Vec<Field> {
        self.values
            .fields()
            .iter()
            .cloned()
            .chain(record_fields())
            .chain(self.key_field())
            .collect()
    }

    pub(crate) fn key_field(&self) -> Option<Field> {
        let fields = self.keys.fields();
        (!fields.is_empty())
            .then(|| Field::new(KEY_DECODED, "_kafka_key_decoded", Type::Struct(fields.to_vec())))
    }
}

pub(crate) fn arrow(fields: &[Field]) -> SchemaRef {
    Arc::new(Schema::new(fields.iter().map(Field::to_arrow).collect::<Vec<_>>()))
}

pub(crate) fn header_field() -> Field {
    let parts = vec![Field::new(12, "key", Type::String), Field::new(13, "value", Type::Binary)];
    Field::new(11, "element", Type::Struct(parts))
}

fn record_fields() -> [Field; 12] {
    [
        Field::new(PARTITION, "_kafka_partition", Type::Int),
        Field::new(OFFSET, "_kafka_offset", Type::Long),
        Field::new(TIMESTAMP, "_kafka_timestamp", Type::TimestampTz),
        Field::new(KEY, "_kafka_key", Type::String),
        Field::new(KEY_BYTES, "_kafka_key_bytes", Type::Binary),
        Field::new(6, "_kafka_value", Type::String),
        Field::new(7, "_kafka_value_bytes", Type::Binary),
        Field::new(8, "_kafka_error", Type::String),
        Field::new(9, "_kafka_tombstone", Type::Boolean),
        Field::new(10, "_kafka_headers", Type::List(Box::new(header_field()))),
        Field::new(CHECKSUM, "_kafka_checksum", Type::Int),
        Field::new(15, "_kafka_schema_id", Type::Int),
    ]
}

/// The record columns with these ids, in the table's order.
pub(crate) fn select(ids: &[i32]) -> Vec<Field> {
    record_fields().into_iter().filter(|field| ids.contains(&field.id)).collect()
}

/// A `CreateTableRequest`. Catalogs renumber the fields of a new table from 1, so the first commit adds all but three.
pub(crate) fn creation(topic: &str, mode: Mode) -> Value {
    let by_day = json!({"source-id": TIMESTAMP, "field-id": 1000, "name": manifest::DAY, "transform": "day"});
    json!({
        "schema": schema::schema(0, &select(&[PARTITION, OFFSET, TIMESTAMP])),
        "partition-spec": {"spec-id": 0, "fields": (mode == Mode::Append).then_some(by_day).as_slice()},
        "properties": {
            "format-version": "2",
            MODE: mode.to_string(),
            TOPIC: topic,
            "write.metadata.delete-after-commit.enabled": "true",
            "write.metadata.previous-versions-max": "10",
        },
    })
}
