//! Schemas that are written as JSON: bounded parsing, and a form that ignores whitespace and key order.

use serde_json::Value;

use crate::format::InvalidSchema;
use crate::limits::SCHEMA_DEPTH_MAX;

/// Parses a schema's text.
pub(crate) fn parse(text: &str) -> Result<Value, InvalidSchema> {
    let too_deep =
        || InvalidSchema(format!("the schema is nested deeper than {SCHEMA_DEPTH_MAX} levels"));
    match serde_json::from_str(text) {
        Ok(value) if depth(&value) > SCHEMA_DEPTH_MAX => Err(too_deep()),
        Ok(value) => Ok(value),
        Err(error) if error.to_string().starts_with("recursion limit") => Err(too_deep()),
        Err(error) => Err(InvalidSchema(format!("the schema is not valid JSON: {error}"))),
    }
}

/// The nesting of a value that `serde_json` has parsed, which limits it to 128.
pub(crate) fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(members) => 1 + members.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

/// Compact JSON with sorted keys.
pub(crate) fn canonical(mut value: Value) -> Vec<u8> {
    value.sort_all_objects();
    value.to_string().into_bytes()
}
