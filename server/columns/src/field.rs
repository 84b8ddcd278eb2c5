//! A column, its type, and its Arrow form.

use std::collections::HashMap;
use std::sync::Arc;

use arrow_schema::{DataType, Fields, TimeUnit};
use serde::{Deserialize, Serialize};

/// The metadata key under which the `parquet` crate reads and writes a field's id.
pub(crate) const ID_KEY: &str = "PARQUET:field_id";

/// The type of a column: those of Iceberg that all its readers support.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Type {
    /// True or false.
    Boolean,
    /// A signed integer of 32 bits.
    Int,
    /// A signed integer of 64 bits.
    Long,
    /// A binary floating-point number of 32 bits.
    Float,
    /// One of 64 bits.
    Double,
    /// A fixed-point number.
    Decimal {
        /// The number of digits, at most 38.
        precision: u8,
        /// Those after the point.
        scale: u8,
    },
    /// A day.
    Date,
    /// A time on a local clock, in microseconds.
    Timestamp,
    /// An instant, in microseconds.
    TimestampTz,
    /// UTF-8.
    String,
    /// Bytes.
    Binary,
    /// Named fields.
    Struct(Vec<Field>),
    /// Elements.
    List(Box<Field>),
    /// Keys and values.
    Map(Box<Field>, Box<Field>),
}

/// What a column's values mean beyond its [`Type`]. Values of different forms never share a column.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Form {
    /// Nothing more.
    #[default]
    Plain,
    /// A string of JSON text.
    Json,
    /// A long of microseconds since midnight.
    Time,
    /// A struct of which one field is set.
    Union,
    /// The [`ADDITIONAL`](crate::ADDITIONAL) column.
    Additional,
}

/// A column, or a part of a nested one.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Field {
    /// Unique in its table, and never changed.
    pub id: i32,
    /// Unique among its siblings, in any case.
    pub name: String,
    /// Its type.
    #[serde(rename = "type")]
    pub kind: Type,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) source: Source,
}

/// The fields of schemas that a column holds.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Source {
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) form: Form,
    /// Not a field, but the whole of a value that is not a record.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) whole: bool,
    /// Their latest name, if the column has another.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) name: Option<String>,
    /// Their other names and aliases.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) former: Vec<String>,
    /// Their Protobuf messages and numbers.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) numbers: Vec<(String, u32)>,
    /// The Avro records of whole values that have them.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) records: Vec<String>,
    /// The id of the schema that named the column.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) named_by: Option<i64>,
}

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Field {
    /// A column that belongs to no schema.
    pub fn new(id: i32, name: &str, kind: Type) -> Self {
        Self { id, name: name.to_owned(), kind, source: Source::default() }
    }

    /// What its values mean beyond their type.
    pub fn form(&self) -> Form {
        self.source.form
    }

    /// Whether it is the [`VALUE`](crate::VALUE) column of schemas that are not records.
    pub fn is_whole_value(&self) -> bool {
        self.source.whole
    }

    /// Its latest name in a schema.
    pub fn source_name(&self) -> &str {
        self.source.name.as_deref().unwrap_or(&self.name)
    }

    /// The same column under another name.
    #[must_use]
    pub fn renamed(&self, name: &str) -> Self {
        let own = self.source_name();
        let source = Source { name: (own != name).then(|| own.to_owned()), ..self.source.clone() };
        Self { source, ..Self::new(self.id, name, self.kind.clone()) }
    }

    /// The Arrow field, with ids at every level. Only the keys of maps are not nullable.
    pub fn to_arrow(&self) -> arrow_schema::Field {
        self.arrow(&self.name, true)
    }

    fn arrow(&self, name: &str, is_nullable: bool) -> arrow_schema::Field {
        let metadata = HashMap::from([(ID_KEY.to_owned(), self.id.to_string())]);
        arrow_schema::Field::new(name, self.kind.to_arrow(), is_nullable).with_metadata(metadata)
    }
}

impl Type {
    /// The fields of a struct, the element of a list, or the key and the value of a map.
    pub fn children(&self) -> Vec<&Field> {
        match self {
            Self::Struct(fields) => fields.iter().collect(),
            Self::List(element) => vec![element],
            Self::Map(key, value) => vec![key, value],
            _ => Vec::new(),
        }
    }

    /// The Arrow type.
    pub fn to_arrow(&self) -> DataType {
        match self {
            Self::Boolean => DataType::Boolean,
            Self::Int => DataType::Int32,
            Self::Long => DataType::Int64,
            Self::Float => DataType::Float32,
            Self::Double => DataType::Float64,
            Self::Decimal { precision, scale } => {
                DataType::Decimal128(*precision, scale.cast_signed())
            }
            Self::Date => DataType::Date32,
            Self::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, None),
            Self::TimestampTz => DataType::Timestamp(TimeUnit::Microsecond, Some("UTC".into())),
            Self::String => DataType::Utf8,
            Self::Binary => DataType::Binary,
            Self::Struct(fields) => DataType::Struct(fields.iter().map(Field::to_arrow).collect()),
            Self::List(element) => DataType::List(Arc::new(element.arrow("element", true))),
            Self::Map(key, value) => {
                let pair = Fields::from(vec![key.arrow("key", false), value.arrow("value", true)]);
                let entries = arrow_schema::Field::new("key_value", DataType::Struct(pair), false);
                DataType::Map(Arc::new(entries), false)
            }
        }
    }
}

/// `fields` and all below them, each before its children. A position in this list is a *slot*.
pub(crate) fn flatten(fields: &[Field]) -> Vec<&Field> {
    let (mut all, mut pending) = (Vec::new(), fields.iter().rev().collect::<Vec<_>>());
    while let Some(field) = pending.pop() {
        all.push(field);
        pending.extend(field.kind.children().into_iter().rev());
    }
    all
}
