//! Validation, its messages, and conversion from and to rows.

use serde_json::{Value, json};

use super::{accepts, parse};
use crate::format::{ColumnType, EncodeOptions, Format};
use crate::json::Json;

fn order() -> Json {
    let tagged = |tag: &str| json!({"properties": {"tag": {"const": tag}, "n": {"minimum": 1}}});
    parse(&json!({
        "type": "object", "required": ["id"], "additionalProperties": false,
        "properties": {
            "id": {"type": "integer"},
            "price": {"type": "number", "multipleOf": 0.01},
            "code": {"type": "string", "pattern": "^\\d+$", "format": "email"},
            "paid": {"type": ["boolean", "null"]},
            "lines": {"type": "array", "items": {"oneOf": [{"type": "null"}, {"$ref": "#"}]}},
            "event": {"oneOf": [tagged("a"), tagged("b")]},
            "size": {"enum": ["small", 2]}
        }
    }))
}

#[test]
fn a_violation_names_the_path_and_the_reason() {
    let schema = order();
    let cases = [
        (r#"{}"#, "$: the required property \"id\" is missing"),
        (r#"{"id":"1"}"#, "$.id: expected integer, found string"),
        (r#"{"id":1,"a b":1}"#, "$[\"a b\"]: the schema allows no value here"),
        (r#"{"id":1,"lines":[null,{"id":1.5}]}"#, "$.lines[1].id: expected integer, found number"),
        (r#"{"id":1,"code":"x"}"#, "$.code: the value does not match"),
        (r#"{"id":1,"event":{"tag":"b","n":0}}"#, "$.event.n: the value is less than the minimum"),
        (r#"{"id":1,"event":{"tag":"c"}}"#, "$.event: the value matches none of 2"),
        (r#"{"id":1,"event":{}}"#, "$.event: the value matches more than one"),
        (r#"{"id":1} x"#, "$: invalid JSON: trailing characters"),
        (r#"{"$serde_json::private::RawValue":"{\"id\":1}"}"#, "$: the required property"),
        ("", "$: invalid JSON"),
    ];
    for (payload, expected) in cases {
        let message = schema.validate(payload.as_bytes()).unwrap_err().to_string();
        assert!(message.starts_with(expected), "{payload}: {message}");
    }
    assert!(accepts(&schema, &json!({"id": 1.0, "price": 19.99, "code": "007"})));
}

#[test]
fn a_violation_does_not_echo_large_input() {
    let long = "é".repeat(50_000);
    for value in [json!({"id": 1, "code": long}), json!({"id": 1, &long: 1})] {
        let error = order().validate(value.to_string().as_bytes()).unwrap_err();
        assert!(error.to_string().len() < 500, "{error}");
    }
}

fn encode_row(schema: &Json, row: &Value) -> Result<String, String> {
    let mut out = Vec::new();
    let options = EncodeOptions { is_text: true, ..EncodeOptions::default() };
    schema.encode(row, options, &mut out).map_err(|error| error.path)?;
    Ok(String::from_utf8(out).unwrap())
}

#[test]
fn csv_cells_take_the_declared_types() {
    let schema = order();
    let cases = [
        (
            json!({"id": " 007", "code": "007", "price": "1.50"}),
            Ok(r#"{"id":7,"code":"007","price":1.5}"#),
        ),
        (json!({"id": "1.0", "code": "", "paid": "", "price": ""}), Ok(r#"{"id":1,"paid":null}"#)),
        (
            json!({"id": "1", "paid": "TRUE", "lines": "[null]"}),
            Ok(r#"{"id":1,"paid":true,"lines":[null]}"#),
        ),
        (json!({"id": "1", "size": "2"}), Ok(r#"{"id":1,"size":2}"#)),
        (json!({"id": "1", "size": "small"}), Ok(r#"{"id":1,"size":"small"}"#)),
        (json!({"id": ""}), Err("$.id")),
        (json!({"id": "1.5"}), Err("$.id")),
        (json!({"id": "123456789012345678901234567"}), Err("$.id")),
        (json!({"id": "1", "price": "NaN"}), Err("$.price")),
        (json!({"id": "1", "lines": "[1"}), Err("$.lines")),
        (json!({"id": "1", "other": "x"}), Err("$.other")),
    ];
    for (row, expected) in cases {
        let found = encode_row(&schema, &row);
        assert_eq!(found.as_deref().map_err(String::as_str), expected, "{row}");
    }
}

#[test]
fn decoding_keeps_numbers_or_refuses_them() {
    let schema = parse(&json!({}));
    let text = r#"[18446744073709551615,0.1,true,"\"123456789012345678901234567"]"#;
    let mut out = Vec::new();
    let value = schema.decode(text.as_bytes()).unwrap();
    schema.encode(&value, EncodeOptions::default(), &mut out).unwrap();
    assert_eq!(out, text.as_bytes());
    assert_eq!(schema.decode(b"100000000000000000000").unwrap(), json!(1e20));
    for rounded in ["[18446744073709551617]", "0.12345678901234567890123", "1e-400"] {
        assert!(schema.validate(rounded.as_bytes()).is_ok());
        assert!(schema.decode(rounded.as_bytes()).unwrap_err().reason.contains("fits neither"));
    }
}

#[test]
fn columns_are_the_declared_properties_in_order() {
    use ColumnType::{Boolean, Double, Int64, Json, String};
    let kinds: Vec<_> = order().columns(b"").unwrap().iter().map(|each| each.kind).collect();
    assert_eq!(kinds, [Int64, Double, String, Boolean, Json, Json, Json]);
    let schema = parse(&json!({
        "allOf": [{"properties": {"z": {"type": "string"}}}],
        "oneOf": [{"properties": {"a": {"type": "integer"}}}, {"properties": {"a": {"type": "number"}}}]
    }));
    let columns: Vec<_> =
        schema.columns(b"").unwrap().into_iter().map(|each| (each.name, each.kind)).collect();
    assert_eq!(columns, [("z".to_owned(), String), ("a".to_owned(), Double)]);
    assert_eq!(parse(&json!({"type": "object"})).columns(b""), None);
}
