//! Rows of a Parquet file as exact JSON values, for encoding with a schema.
//!
//! The library's own conversion truncates INT96 timestamps, ignores nanosecond units and turns NaN into null. So the file
//! is read without its type annotations, and they are applied here.

mod leaf;

use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use jangbu_client::Record;
use parquet::basic::{ConvertedType, Repetition, Type as Physical};
use parquet::file::reader::SerializedFileReader;
use parquet::file::serialized_reader::ReadOptionsBuilder;
use parquet::record::reader::RowIter;
use parquet::record::{Field, Row as Group};
use parquet::schema::types::{SchemaDescriptor, Type};
use serde_json::{Map, Value};

use super::encode::{Alternatives, Fields};
use super::input::Row;

/// The rows of a file whose schema is `root`, with physical values only.
pub(super) fn open(path: &Path, root: &Type) -> anyhow::Result<RowIter<'static>> {
    let schema = Arc::new(SchemaDescriptor::new(Arc::new(unannotated(root)?)));
    let options = ReadOptionsBuilder::new().with_parquet_schema(schema).build();
    Ok(SerializedFileReader::new_with_options(File::open(path)?, options)?.into_iter())
}

fn unannotated(kind: &Type) -> parquet::errors::Result<Type> {
    let repetition = repetition(kind);
    match kind {
        Type::PrimitiveType { physical_type, type_length, .. } => {
            // Both types have the same encodings.
            let (physical, length) = match physical_type {
                Physical::INT96 => (Physical::FIXED_LEN_BYTE_ARRAY, 12),
                other => (*other, *type_length),
            };
            let builder = Type::primitive_type_builder(kind.name(), physical);
            builder.with_repetition(repetition).with_length(length).build()
        }
        Type::GroupType { fields, .. } => {
            let fields = fields.iter().map(|field| unannotated(field).map(Arc::new));
            let builder = Type::group_type_builder(kind.name()).with_repetition(repetition);
            builder.with_fields(fields.collect::<Result<_, _>>()?).build()
        }
    }
}

fn repetition(kind: &Type) -> Repetition {
    let info = kind.get_basic_info();
    if info.has_repetition() { info.repetition() } else { Repetition::REQUIRED }
}

/// A row from [`open`]: a record with only its key, and the fields of its value.
pub(super) fn row(
    group: &Group,
    root: &Type,
    key: Option<&str>,
    wants_text: impl Fn(&str) -> bool,
    line: u64,
) -> Result<(Row, Fields), String> {
    let mut alternatives = Alternatives::new();
    let (mut object, mut record) = (Map::new(), Record::default());
    for ((name, field), kind) in group.get_column_iter().zip(root.get_fields()) {
        let value = match field {
            Field::Bytes(bytes) if leaf::is_binary(kind) && wants_text(name) => {
                let text = bytes.as_utf8().map(Value::from);
                text.map_err(|_| "the bytes are not UTF-8, but the field is a string".to_owned())
            }
            _ => value(field, kind, &mut alternatives),
        };
        let value = value.map_err(|reason| format!("column {name:?}: {reason}"))?;
        if key == Some(name) {
            record.key = key_bytes(field, kind, &value);
        }
        object.insert(name.clone(), value);
    }
    let fields = Fields { value: Value::Object(object), is_text: false, alternatives };
    Ok((Row { record, partition: None, line }, fields))
}

/// Binary values and text as they are, anything else as JSON.
fn key_bytes(field: &Field, kind: &Type, value: &Value) -> Option<Bytes> {
    match (field, value) {
        (Field::Null, _) => None,
        (Field::Bytes(bytes), _) if leaf::is_binary(kind) => Some(bytes.data().to_vec().into()),
        (_, Value::String(text)) => Some(text.clone().into()),
        (_, other) => Some(other.to_string().into()),
    }
}

fn value(field: &Field, kind: &Type, alternatives: &mut Alternatives) -> Result<Value, String> {
    let group = match field {
        Field::Null => return Ok(Value::Null),
        Field::ListInternal(list) => {
            return list.elements().iter().map(|item| value(item, kind, alternatives)).collect();
        }
        Field::Group(group) => group,
        _ => return leaf::value(field, kind, alternatives),
    };
    let mut children = group.get_column_iter().zip(kind.get_fields());
    if let ([repeated], Some((_, Field::ListInternal(items)))) =
        (kind.get_fields(), group.get_column_iter().next())
    {
        let items = items.elements();
        match kind.get_basic_info().converted_type() {
            ConvertedType::LIST => return list(items, repeated, kind.name(), alternatives),
            ConvertedType::MAP | ConvertedType::MAP_KEY_VALUE if repeated.is_group() => {
                return map(items, repeated, alternatives);
            }
            _ => {}
        }
    }
    children
        .try_fold(Map::new(), |mut object, ((name, child), kind)| {
            object.insert(name.clone(), value(child, kind, alternatives)?);
            Ok(object)
        })
        .map(Value::Object)
}

/// Follows the backward-compatibility rules for lists in Parquet's `LogicalTypes.md`.
fn list(
    items: &[Field],
    repeated: &Type,
    name: &str,
    alternatives: &mut Alternatives,
) -> Result<Value, String> {
    let is_legacy = repeated.name() == "array" || repeated.name() == format!("{name}_tuple");
    let element = match repeated {
        Type::GroupType { fields, .. } if fields.len() == 1 && !is_legacy => {
            fields.first().filter(|element| repetition(element) != Repetition::REPEATED)
        }
        _ => None,
    };
    let converted = items.iter().map(|item| match (element, item) {
        (Some(element), Field::Group(wrapper)) => {
            let inner = wrapper.get_column_iter().next().map_or(&Field::Null, |(_, inner)| inner);
            value(inner, element, alternatives)
        }
        _ => value(item, repeated, alternatives),
    });
    converted.collect()
}

fn map(entries: &[Field], entry: &Type, alternatives: &mut Alternatives) -> Result<Value, String> {
    let mut object = Map::new();
    for pair in entries {
        let Field::Group(pair) = pair else { return Err("malformed map entry".to_owned()) };
        let parts = pair.get_column_iter().zip(entry.get_fields());
        let mut parts = parts.map(|((_, field), kind)| value(field, kind, alternatives));
        let key = match parts.next().transpose()?.unwrap_or_default() {
            Value::String(text) => text,
            other => other.to_string(),
        };
        if object.contains_key(&key) {
            return Err(format!("duplicate map key {key:?}"));
        }
        object.insert(key, parts.next().transpose()?.unwrap_or_default());
    }
    Ok(Value::Object(object))
}

#[cfg(test)]
mod tests;
