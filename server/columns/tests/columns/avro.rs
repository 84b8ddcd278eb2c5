//! The types of Avro.

use serde_json::{Value, json};

use crate::{Table, avro, decimal, record};

fn logical(kind: &str, name: &str) -> Value {
    json!({"type": kind, "logicalType": name})
}

/// The columns and the row for a record with one field, `f`.
fn convert(kind: &Value, value: &Value) -> (String, Value) {
    let schema = avro(&record("R", &json!({"f": kind})));
    let table = Table::of(&[&schema]);
    (table.types(), table.rows(&[(&schema, json!({"f": value}))])[0].take())
}

#[test]
fn each_type_has_its_column() {
    let uuid = "123e4567-e89b-12d3-a456-426614174000";
    let (widest, wider) = (format!("-{}.99", "9".repeat(36)), format!("{}.5", "7".repeat(39)));
    let fixed = |size| json!({"type": "fixed", "name": "F", "size": size, "logicalType": "uuid"});
    let point = record("P", &json!({"x": "int", "nothing": "null"}));
    let cases = json!([
        ["boolean", true, "boolean", true],
        ["int", i32::MIN, "int", i32::MIN],
        ["long", i64::MAX, "long", i64::MAX],
        ["float", 0.5, "float", 0.5],
        ["double", 0.1, "double", 0.1],
        ["string", "장부", "string", "장부"],
        ["bytes", "/wA=", "binary", [255, 0]],
        [fixed(2), "/wA=", "binary", [255, 0]],
        [fixed(16), uuid, "string", uuid],
        [logical("string", "uuid"), uuid, "string", uuid],
        [{"type": "enum", "name": "E", "symbols": ["A", "B"]}, "B", "string", "B"],
        [decimal(5, 2), "-1.5", "decimal(5, 2)", "-1.50"],
        [decimal(38, 2), widest, "decimal(38, 2)", widest],
        [decimal(40, 1), wider, "string", wider],
        [logical("int", "date"), "1969-12-31", "date", -1],
        [logical("int", "time-millis"), "00:00:01.5", "long", 1_500_000],
        [logical("long", "time-micros"), "00:00:01.5", "long", 1_500_000],
        [logical("long", "timestamp-micros"), 7, "timestamptz", 7],
        [logical("long", "local-timestamp-micros"), 7, "timestamp", 7],
        [logical("long", "timestamp-millis"), -7, "timestamptz, _additional string", -7_000],
        [logical("long", "local-timestamp-nanos"), 7_000, "timestamp, _additional string", 7],
        [["null", "int"], null, "int", null],
        [["int", "null"], 1, "int", 1],
        [["int", "null", "string"], "a", "struct<int int, string string>", {"string": "a"}],
        [["null", "int", point], {"x": 1, "nothing": null}, "struct<int int, P struct<x int>>", {"P": {"x": 1}}],
        [["int", "null", "string"], null, "struct<int int, string string>", null],
        [{"type": "array", "items": ["null", "long"]}, [1, null], "list<long>", [1, null]],
        [{"type": "array", "items": "long"}, [], "list<long>", []],
        [{"type": "map", "values": "int"}, {"a": 1}, "map<string, int>", [["a", 1]]],
        [record("Empty", &json!({})), {}, "string", "{}"],
    ]);
    for case in cases.as_array().unwrap() {
        let (types, row) = convert(&case[0], &case[1]);
        assert_eq!(types, format!("f {}", case[2].as_str().unwrap()));
        assert_eq!((&row["f"], &row["_additional"]), (&case[3], &Value::Null), "{case}");
    }
}

#[test]
fn a_timestamp_that_microseconds_cannot_hold_is_also_kept_as_it_was() {
    let nanos = json!({"type": "array", "items": logical("long", "timestamp-nanos")});
    let exact = json!({"/f/1": "1969-12-31T23:59:59.999999999Z"});
    assert_eq!(convert(&nanos, &json!([1_000, -1])).1, json!({"f": [1, -1], "_additional": exact}));
    let (_, row) = convert(&logical("long", "timestamp-millis"), &json!(i64::MAX));
    assert_eq!(row, json!({"_additional": {"/f": i64::MAX}}));
}

#[test]
fn a_recursive_type_is_json_where_it_repeats() {
    let schema = avro(&record("Node", &json!({"next": ["null", "Node"], "n": "int"})));
    let table = Table::of(&[&schema]);
    assert_eq!(table.types(), "next string, n int");
    let rows = table.rows(&[(&schema, json!({"next": {"next": null, "n": 2}, "n": 1}))]);
    assert_eq!(rows, json!([{"next": r#"{"next":null,"n":2}"#, "n": 1}]));
    assert!(table.read(&schema, &[2; 100_000]).unwrap_err().contains("nested deeper"));
}

#[test]
fn a_value_that_is_not_a_record_is_one_column() {
    let (text, bytes) = (avro(&json!("string")), avro(&json!("bytes")));
    let named = avro(&record("R", &json!({"value": "string"})));
    let table = Table::of(&[&text, &bytes, &named]);
    assert_eq!(table.types(), "value string, value_2 binary, value_3 string");
    let rows = table.rows(&[(&text, json!("a")), (&bytes, json!("AQI="))]);
    assert_eq!(rows, json!([{"value": "a"}, {"value_2": [1, 2]}]));
}

#[test]
fn the_last_entry_of_a_repeated_key_counts() {
    let schema = avro(&json!({"type": "map", "values": "int"}));
    let table = Table::of(&[&schema]);
    for count in [3_u8, 20] {
        let entries = (0..count).flat_map(|index| [2, b'a' + index % 2, 2 * index]);
        let payload: Vec<u8> = [2 * count].into_iter().chain(entries).chain([0]).collect();
        let last = |index: u8| json!([char::from(b'a' + index % 2), index]);
        let expected = json!({"value": [last(count - 2), last(count - 1)]});
        assert_eq!(table.read(&schema, &payload), Ok(expected));
    }
}

#[test]
fn a_decimal_beyond_its_precision_is_an_error() {
    let schema = avro(&record("R", &json!({"d": decimal(2, 0)})));
    let table = Table::of(&[&schema]);
    assert_eq!(table.read(&schema, &[2, 99]), Ok(json!({"d": "99"})));
    assert_eq!(
        table.read(&schema, &[2, 100]).unwrap_err(),
        "$.d: the decimal has more than 2 digits"
    );
    assert!(table.read(&schema, &[&[34, 1][..], &[0; 16]].concat()).is_err());
}

#[test]
fn a_few_bytes_cannot_become_a_huge_row() {
    let billion = [0x80, 0xa8, 0xd6, 0xb9, 0x07, 0];
    let nulls = avro(&json!({"type": "array", "items": "null"}));
    assert!(Table::of(&[&nulls]).read(&nulls, &billion).unwrap_err().contains("too large"));

    let symbols = json!({"type": "enum", "name": "E", "symbols": ["A".repeat(100_000)]});
    let long = avro(&json!({"type": "array", "items": symbols}));
    let thousand = [&[0xd0, 0x0f][..], &[0; 1_001]].concat();
    assert!(Table::of(&[&long]).read(&long, &thousand).unwrap_err().contains("too large"));
}

#[test]
fn depth_and_width_are_bounded() {
    let (mut deep, mut value) = (json!("int"), json!(1));
    for _ in 0..20 {
        (deep, value) = (json!({"type": "array", "items": deep}), json!([value]));
    }
    let (types, row) = convert(&deep, &value);
    assert_eq!(types, format!("f {}string{}", "list<".repeat(15), ">".repeat(15)));
    assert_eq!(row["f"].pointer(&"/0".repeat(15)), Some(&json!("[[[[[1]]]]]")));

    let mut doubling = record("R0", &json!({"n": "int"}));
    for level in 1..30 {
        let inner = format!("R{}", level - 1);
        doubling = record(&format!("R{level}"), &json!({"a": doubling, "b": inner}));
    }
    assert_eq!(Table::of(&[&avro(&doubling)]).last_id, 510);
}
