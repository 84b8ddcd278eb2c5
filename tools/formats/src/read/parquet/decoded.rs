//! Undoes the mapping of schemas to columns in a row that `jangbu consume --decode` wrote (`write/table/parquet.rs`).

use jangbu_columns::{Field, Form, Type};
use serde_json::{Map, Value};

use crate::write::TABLE_COLUMNS;

const SECOND_MICROS: i64 = 1_000_000;

/// Gives the columns from schemas the names and the shapes of their fields. What has no place beside
/// the record's own columns goes to `_extra`.
pub(super) fn restore(row: &mut Map<String, Value>, fields: &[Field]) -> Result<(), String> {
    let (mut members, mut extra) = (Map::new(), Map::new());
    for field in fields {
        let Some(mut value) = row.get_mut(&field.name).map(Value::take) else { continue };
        // A top-level column of JSON is annotated, and has been parsed.
        if field.form() != Form::Json {
            value = plain(value, field)?;
        }
        let name = field.source_name();
        if field.is_whole_value() {
            if !value.is_null() || fields.iter().all(Field::is_whole_value) {
                put(&mut extra, "", value);
            }
        } else if !TABLE_COLUMNS.contains(&name) {
            put(&mut members, name, value);
        } else if !value.is_null() {
            extra.insert(format!("/{name}"), value);
        }
    }
    row.retain(|name, value| !value.is_null() || TABLE_COLUMNS.contains(&name.as_str()));
    row.extend(members);
    if let Some(cell) = row.get_mut("_extra") {
        if let Value::Object(exact) = cell.take() {
            extra.extend(exact);
        }
        *cell = extra.into();
    }
    Ok(())
}

/// A field whose type has changed has several columns, of which one is set.
fn put(members: &mut Map<String, Value>, name: &str, value: Value) {
    if !value.is_null() || !members.contains_key(name) {
        members.insert(name.to_owned(), value);
    }
}

fn plain(value: Value, field: &Field) -> Result<Value, String> {
    Ok(match (value, &field.kind, field.form()) {
        (Value::String(text), _, Form::Json) => serde_json::from_str(&text)
            .map_err(|error| format!("column {:?}: invalid JSON: {error}", field.name))?,
        (Value::Number(number), _, Form::Time) if let Some(micros) = number.as_i64() => {
            let (seconds, fraction) = (micros / SECOND_MICROS, micros % SECOND_MICROS);
            let (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
            format!("{hour:02}:{minute:02}:{second:02}.{fraction:06}").into()
        }
        (Value::Object(mut object), Type::Struct(fields), form) => {
            let mut members = Map::with_capacity(fields.len());
            for field in fields {
                let value = object.get_mut(&field.name).map(Value::take).unwrap_or_default();
                put(&mut members, field.source_name(), plain(value, field)?);
            }
            match form {
                Form::Union => members.into_values().find(|it| !it.is_null()).unwrap_or_default(),
                _ => members.into(),
            }
        }
        (Value::Array(items), Type::List(element), _) => {
            Value::Array(items.into_iter().map(|it| plain(it, element)).collect::<Result<_, _>>()?)
        }
        (Value::Object(mut entries), Type::Map(_, values), _) => {
            for value in entries.values_mut() {
                *value = plain(value.take(), values)?;
            }
            entries.into()
        }
        (other, ..) => other,
    })
}
