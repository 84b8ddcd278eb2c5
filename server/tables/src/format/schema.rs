//! Columns as an Iceberg schema.

use std::collections::BTreeSet;

use jangbu_columns::{Field, Type};
use serde_json::{Value, json};

pub(crate) fn schema(id: i64, fields: &[Field]) -> Value {
    let mut schema = structure(fields);
    schema["schema-id"] = id.into();
    schema
}

fn structure(fields: &[Field]) -> Value {
    let field = |it: &Field| json!({"id": it.id, "name": it.name, "required": false, "type": kind(&it.kind)});
    json!({"type": "struct", "fields": fields.iter().map(field).collect::<Vec<_>>()})
}

fn kind(of: &Type) -> Value {
    match of {
        Type::Boolean => "boolean".into(),
        Type::Int => "int".into(),
        Type::Long => "long".into(),
        Type::Float => "float".into(),
        Type::Double => "double".into(),
        Type::Decimal { precision, scale } => format!("decimal({precision}, {scale})").into(),
        Type::Date => "date".into(),
        Type::Timestamp => "timestamp".into(),
        Type::TimestampTz => "timestamptz".into(),
        Type::String => "string".into(),
        Type::Binary => "binary".into(),
        Type::Struct(fields) => structure(fields),
        Type::List(element) => json!({
            "type": "list",
            "element-id": element.id, "element": kind(&element.kind), "element-required": false,
        }),
        Type::Map(key, value) => json!({
            "type": "map",
            "key-id": key.id, "key": kind(&key.kind),
            "value-id": value.id, "value": kind(&value.kind), "value-required": false,
        }),
    }
}

/// Adds the field ids of a schema, at every level.
pub(crate) fn collect_ids(schema: &Value, ids: &mut BTreeSet<i64>) {
    match schema {
        Value::Array(fields) => fields.iter().for_each(|field| collect_ids(field, ids)),
        Value::Object(members) => {
            for (name, member) in members {
                match name.as_str() {
                    "id" | "element-id" | "key-id" | "value-id" => ids.extend(member.as_i64()),
                    "fields" | "type" | "element" | "key" | "value" => collect_ids(member, ids),
                    _ => {}
                }
            }
        }
        _ => {}
    }
}
