//! The types of JSON Schema, and the values that it does not declare.

use jangbu_schemas::{Schema, SchemaType};
use serde_json::{Value, json};

use crate::{Table, parse};

fn schema(value: &Value) -> Schema {
    parse(SchemaType::Json, &value.to_string())
}

/// The type and the row for an object with one property, `f`.
fn convert(kind: &Value, text: &str) -> (String, Value) {
    let schema = schema(&json!({"type": "object", "properties": {"f": kind}}));
    let table = Table::of(&[&schema]);
    let row = table.read(&schema, format!(r#" {{"f": {text} }} "#).as_bytes());
    (table.types(), row.expect("the text is JSON"))
}

#[test]
fn each_type_has_its_column() {
    let instant = json!({"type": "string", "format": "date-time"});
    let having = |name: &str| json!({"type": "object", "properties": {name: {"type": "integer"}}});
    let cases = json!([
        [{"type": "boolean"}, "true", "boolean", true],
        [{"type": "integer"}, "-9223372036854775808", "long", i64::MIN],
        [{"type": "integer"}, "1.2e1", "long", 12],
        [{"type": "number"}, "0.1", "double", 0.1],
        [{"type": ["string", "null"]}, r#""a\n\u00e9""#, "string", "a\né"],
        [{"type": ["string", "null"]}, "null", "string", null],
        [{"enum": ["a", "b"]}, r#""b""#, "string", "b"],
        [{"type": "string", "format": "uuid"}, r#""x""#, "string", "x"],
        [{"type": "string", "format": "date"}, r#""1969-12-31""#, "date", -1],
        [instant, r#""1970-01-01T01:00:00.5+01:00""#, "timestamptz", 500_000],
        [{"oneOf": [{"type": "null"}, instant]}, r#""1970-01-01T00:00:00Z""#, "timestamptz", 0],
        [{"anyOf": [{"type": "string"}, instant]}, r#""x""#, "string", "x"],
        [{"type": "array", "items": {"type": "integer"}}, "[1, null]", "list<long>", [1, null]],
        [{"type": "object", "additionalProperties": {"type": "boolean"}}, r#"{"a": true}"#, "map<string, boolean>", [["a", true]]],
        [having("x"), r#"{"x": 1}"#, "struct<x long>", {"x": 1}],
        [{"allOf": [having("y"), having("x")]}, r#"{"x": 1, "y": 2}"#, "struct<y long, x long>", {"x": 1, "y": 2}],
        [{"oneOf": [having("x"), having("y")]}, r#"{"y": 2}"#, "struct<x long, y long>", {"y": 2}],
        [{"type": ["integer", "string"]}, "1", "struct<integer long, string string>", {"integer": 1}],
        [{"type": "object"}, r#"{"a": [1e400]}"#, "string", r#"{"a": [1e400]}"#],
        [{"type": "array", "items": [{"type": "integer"}]}, "[1]", "string", "[1]"],
        [{}, r#""a""#, "string", r#""a""#],
        [{"$ref": "#"}, r#"{"f": {}}"#, "string", r#"{"f": {}}"#],
    ]);
    for case in cases.as_array().unwrap() {
        let (types, row) = convert(&case[0], case[1].as_str().unwrap());
        assert_eq!(types, format!("f {}, _additional string", case[2].as_str().unwrap()), "{case}");
        assert_eq!((&row["f"], &row["_additional"]), (&case[3], &Value::Null), "{case}");
    }
}

#[test]
fn a_value_that_its_column_cannot_hold_is_additional() {
    let instant = json!({"type": "string", "format": "date-time"});
    let cases = json!([
        [{"type": "integer"}, u64::MAX, null],
        [{"type": "integer"}, 1.5, null],
        [{"type": "integer"}, "1", null],
        [{"type": "number"}, (1_i64 << 53) + 1, 9_007_199_254_740_992.0],
        [{"type": "string"}, {"a": 1}, null],
        [{"type": ["integer", "string"]}, true, null],
        [{"type": "string", "format": "date"}, "tomorrow", null],
        [instant, "2026-12-26T14:30:00", null],
        [instant, "1970-01-01T00:00:00.0000015Z", 1],
    ]);
    for case in cases.as_array().unwrap() {
        let (_, row) = convert(&case[0], &case[1].to_string());
        assert_eq!((&row["f"], &row["_additional"]), (&case[2], &json!({"/f": case[1]})), "{case}");
    }
}

#[test]
fn undeclared_properties_are_additional_at_any_depth() {
    let item = json!({"properties": {"z": {"type": "integer"}, "a": {"type": "integer"}, "m": {"type": "integer"}}});
    let schema = schema(&json!({"properties": {"items": {"type": "array", "items": item}}}));
    let table = Table::of(&[&schema]);
    let text = br#"{"items": [{"z": 1}], "items": [{}, {"m": 1, "a": 2, "x/~": [3], "z": 4}], "top": null}"#;
    let additional = json!({"/items/1/x~1~0": [3], "/top": null});
    let expected = json!({"items": [{}, {"z": 4, "a": 2, "m": 1}], "_additional": additional});
    assert_eq!(table.read(&schema, text), Ok(expected));
    assert_eq!(table.read(&schema, b"7"), Ok(json!({"_additional": {"": 7}})));
    assert!(table.read(&schema, b"{} x").unwrap_err().contains("invalid JSON"));
}

#[test]
fn a_long_key_is_not_repeated_without_bound() {
    let values = json!({"type": "array", "items": {"type": "integer"}});
    let schema = schema(&json!({"type": "object", "additionalProperties": values}));
    let value = json!({"k".repeat(100_000): vec![true; 1_000]});
    let error = Table::of(&[&schema]).read(&schema, value.to_string().as_bytes()).unwrap_err();
    assert!(error.contains("too large"), "{error}");
}
