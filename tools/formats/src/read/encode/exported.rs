//! Rows of the CSV and Parquet files that `jangbu consume --decode` writes (`write/table.rs`).

use jangbu_schemas::SchemaType;
use serde_json::{Map, Value};

use super::{Fields, Target};
use crate::read::input::Row;
use crate::read::{csv_rows, records};
use crate::write::TABLE_COLUMNS;

/// Whether the row has all the columns that describe a record.
pub(super) fn is_table_row(row: &Value) -> bool {
    TABLE_COLUMNS.iter().all(|name| row.get(name).is_some())
}

/// Where a column that describes the record is, by its name without the underscore.
fn position(name: &str) -> Option<usize> {
    TABLE_COLUMNS.iter().position(|column| column.strip_prefix('_') == Some(name))
}

/// Moves the record's own columns from `fields` to `row`. Returns whether the remaining fields are its value.
pub(super) fn restore(
    row: &mut Row,
    fields: &mut Fields,
    target: Option<&Target>,
) -> Result<bool, String> {
    let Value::Object(object) = &mut fields.value else { return Ok(false) };
    let mut cells: [Option<Value>; TABLE_COLUMNS.len()] = Default::default();
    object.retain(|name, cell| {
        let Some(index) = name.strip_prefix('_').and_then(position) else { return true };
        cells[index] = Some(cell.take()).filter(|cell| !cell.is_null() && cell != "");
        false
    });
    let csv_target = target.filter(|_| fields.is_text);
    if let Some(target) = csv_target {
        mark_cells(object, target);
    }
    let own = |name: &str| position(name).and_then(|index| cells[index].as_ref());
    *row = records::row(row.line, |name| match own(name) {
        None => Ok(None),
        Some(Value::String(cell)) => csv_rows::bytes(cell),
        Some(other) => Ok(Some(other.to_string().into())),
    })?;
    let extra = match own("extra") {
        Some(Value::Object(extra)) => extra.clone(),
        Some(Value::String(text)) => serde_json::from_str(text)
            .map_err(|error| format!("_extra is not a JSON object: {error}"))?,
        _ => Map::new(),
    };
    for (key, value) in extra {
        let value = match csv_target {
            Some(target) => exact(&key, value, target),
            None => value,
        };
        // CSV names top-level fields. Parquet has JSON Pointers, and had names in release 0.5.0.
        let is_pointer = !fields.is_text && (key.is_empty() || key.starts_with('/'));
        let place = if is_pointer {
            let mut steps =
                key.split('/').skip(1).map(|it| it.replace("~1", "/").replace("~0", "~"));
            steps.try_fold(&mut fields.value, |outer, step| member(outer, &step))
        } else {
            member(&mut fields.value, &key)
        };
        *place.ok_or_else(|| format!("the row has no place for {key:?} of _extra"))? = value;
    }
    Ok(own("schema_id").is_some() && row.record.value.is_none())
}

/// Marks the CSV cells that a schema would read differently in a file from elsewhere.
fn mark_cells(cells: &mut Map<String, Value>, target: &Target) {
    if target.kind() == SchemaType::Protobuf {
        // Null would set a `google.protobuf.Value`.
        cells.retain(|_, cell| !cell.is_null());
    }
    for (name, cell) in cells {
        let value = match cell.as_str() {
            Some("") => Some(cell.clone()),
            text => text.and_then(|text| target.literal(name, text)),
        };
        if let Some(value) = value {
            *cell = exact(name, value, target);
        }
    }
}

/// A member of a CSV row that the schema takes as JSON, without converting it.
fn exact(name: &str, value: Value, target: &Target) -> Value {
    // Protobuf's unknown fields are not converted anyway.
    let is_field = target.kind() != SchemaType::Protobuf || target.has_column(name);
    if is_field && !value.is_null() { Value::Array(vec![value]) } else { value }
}

/// An item of an array, or a member of an object, which is added if it is missing.
fn member<'a>(outer: &'a mut Value, step: &str) -> Option<&'a mut Value> {
    match outer {
        Value::Array(items) => items.get_mut(step.parse::<usize>().ok()?),
        Value::Object(members) => Some(members.entry(step).or_insert(Value::Null)),
        _ => None,
    }
}
