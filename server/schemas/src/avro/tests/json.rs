//! The plain JSON and CSV forms of values, and the columns that describe them.

use serde_json::{Value, json};

use super::{
    array, assert_refused, decimal, encode, encode_as, enumeration, fixed, holding, logical, map,
    parse, record, with,
};
use crate::format::{ColumnType, Format};

const UUID: &str = "123e4567-e89b-12d3-a456-426614174000";

fn fixed_decimal() -> Value {
    json!({"type": "fixed", "name": "D", "size": 8, "logicalType": "decimal", "precision": 18, "scale": 1})
}

fn millis() -> Value {
    logical("long", "timestamp-millis")
}

#[test]
fn values_decode_to_their_readable_form() {
    let digits = format!("-{}.{}", "9".repeat(990), "9".repeat(10));
    for (schema, given, expected) in [
        (json!("int"), json!(3.0), json!(3)),
        (json!("float"), json!(0.1), json!(0.1)),
        (json!("float"), json!("-Infinity"), json!("-Infinity")),
        (json!("double"), json!(1_u64 << 60), json!(2_f64.powi(60))),
        (json!("bytes"), json!("-_8"), json!("+/8=")),
        (logical("int", "date"), json!(-1), json!("1969-12-31")),
        (logical("int", "date"), json!("2024-02-29T00:00:00Z"), json!("2024-02-29")),
        (logical("int", "time-millis"), json!("14:30"), json!("14:30:00.000")),
        (logical("long", "time-micros"), json!("23:59:59.999999"), json!("23:59:59.999999")),
        (millis(), json!(-1), json!("1969-12-31T23:59:59.999Z")),
        (millis(), json!("2026-12-26T09:00:00.250000+09:00"), json!("2026-12-26T00:00:00.250Z")),
        (millis(), json!("2026-12-26 09:00:00 -0130"), json!("2026-12-26T10:30:00.000Z")),
        (millis(), json!("2026-12-26"), json!("2026-12-26T00:00:00.000Z")),
        (logical("long", "local-timestamp-micros"), json!(1), json!("1970-01-01T00:00:00.000001")),
        (decimal(5, 2), json!(-12.5), json!("-12.50")),
        (decimal(5, 2), json!("1.2800e0"), json!("1.28")),
        (decimal(2, 2), json!("-0"), json!("0.00")),
        (decimal(1_000, 10), json!(digits), json!(digits)),
        (fixed_decimal(), json!("-0.1"), json!("-0.1")),
        (with(fixed("U", 16), "logicalType", json!("uuid")), json!(UUID), json!(UUID)),
        (holding(json!(["int", "null"])), json!({}), json!({"f": null})),
    ] {
        let schema = parse(&schema);
        let payload = encode(&schema, &given).unwrap();
        assert_eq!(schema.decode(&payload).unwrap(), expected, "{given}");
        assert_eq!(encode(&schema, &expected).unwrap(), payload, "{given}");
    }
}

#[test]
fn values_that_would_change_or_be_lost_are_refused() {
    let legs = holding(array(record("Leg", json!([{"name": "to", "type": ["null", "string"]}]))));
    for (schema, given, expected) in [
        (json!("int"), json!("1"), "expected int, found \"1\""),
        (json!("int"), json!(1.5), "not an integer"),
        (json!("int"), json!(1_u64 << 31), "out of range"),
        (json!("long"), json!(u64::MAX), "out of range"),
        (json!("long"), json!(1e17), "too large to be exact"),
        (json!("float"), json!(1e39), "out of range"),
        (json!("float"), json!(16_777_217), "more digits"),
        (json!("double"), json!((1_u64 << 53) + 1), "more digits"),
        (json!("bytes"), json!("!".repeat(100_000)), "not Base64"),
        (fixed("F", 2), json!("AA=="), "has 1 bytes, not 2"),
        (enumeration("E", &["A"]), json!("B"), "not a symbol of E"),
        (logical("string", "uuid"), json!("x"), "not a UUID"),
        (logical("int", "date"), json!("2026-02-29"), "not a date"),
        (logical("int", "date"), json!("2026-02-28T01:00"), "time of day"),
        (millis(), json!("2026-12-26T00:00:00.0001Z"), "more than 3 digits"),
        (logical("long", "timestamp-nanos"), json!("3000-01-01"), "out of range"),
        (logical("long", "local-timestamp-millis"), json!("2026-12-26T00:00+09"), "time zone"),
        (decimal(5, 2), json!("0.001"), "2 digits after the point"),
        (decimal(5, 2), json!("1e2000000000"), "3 digits before the point"),
        (decimal(30, 20), json!(0.123_456_789_012_345_67), "write it as a string"),
        (holding(json!("int")), json!({}), "$.f: the field is missing"),
        (holding(json!("int")), json!({"f": 1, "g": 2}), "$.g: the record R has no such field"),
        (legs, json!({"f": [{}, {"to": 1}]}), "$.f[1].to: expected one of [null, string], found 1"),
        (json!(["null", holding(json!("int"))]), json!({"R": {"f": true}}), "$.f: expected int"),
    ] {
        assert_refused(encode(&parse(&schema), &given), expected);
    }
}

#[test]
fn a_union_takes_the_branch_that_keeps_the_value() {
    let twin = |name| record(name, json!([{"name": "f", "type": "int", "default": 0}]));
    for (schema, given, branch) in [
        (json!(["int", "long"]), json!(1), 0),
        (json!(["int", "long"]), json!(1_u64 << 40), 1),
        (json!(["double", "long"]), json!(1), 1),
        (json!(["long", "double"]), json!(1.0), 1),
        (json!(["float", "double"]), json!(0.1), 0),
        (json!(["float", "double"]), json!(0.123_456_789_012), 1),
        (json!(["bytes", "string"]), json!("abcd"), 1),
        (json!([enumeration("E", &["A"]), "string"]), json!("B"), 1),
        (json!([twin("A"), record("B", json!([]))]), json!({}), 1),
        (json!(["null", "int", "long"]), json!({"long": 1}), 2),
        (json!(["string", map(json!("string"))]), json!({"string": "a"}), 1),
        (json!([twin("n.A"), twin("n.B")]), json!({"n.B": {"f": 1}}), 1),
        (json!([twin("n.A"), twin("n.B")]), json!({"B": {"f": 1}}), 1),
    ] {
        assert_eq!(encode(&parse(&schema), &given).unwrap()[0], 2 * branch, "{schema} {given}");
    }
}

#[test]
fn nested_unions_of_similar_records_are_not_searched_exponentially() {
    let fields =
        |next, last| json!([{"name": "next", "type": next}, {"name": "last", "type": last}]);
    let b = record("B", fields(json!(["null", "A", "B"]), "string"));
    let schema = parse(&record("A", fields(json!(["null", "A", b]), "int")));
    let nest = |end| (0..60).fold(end, |next, _| json!({"next": next, "last": "s"}));
    let valid = json!({"next": nest(json!(null)), "last": 1});
    assert_eq!(schema.decode(&encode(&schema, &valid).unwrap()).unwrap(), valid);
    let invalid = json!({"next": nest(json!(true)), "last": 1});
    assert_refused(encode(&schema, &invalid), "found true");
}

#[test]
fn csv_cells_are_converted_to_the_type_of_their_field() {
    let convert = |schema: Value, cell: &str| {
        let schema = parse(&holding(schema));
        let payload = encode_as(&schema, &json!({"f": cell}), true)?;
        schema.decode(&payload).map(|row| row["f"].clone())
    };
    for (schema, cell, expected) in [
        (json!("string"), "", json!("")),
        (json!("string"), " 1", json!(" 1")),
        (json!("boolean"), "TRUE", json!(true)),
        (json!("long"), "9007199254740993.0", json!(9_007_199_254_740_993_i64)),
        (json!("double"), "nan", json!("NaN")),
        (json!(["null", "string"]), "", json!(null)),
        (json!(["null", "string"]), "null", json!("null")),
        (json!(["null", "int"]), "007", json!(7)),
        (json!(["int", "string"]), "007", json!("007")),
        (json!(["int", "string"]), "7", json!(7)),
        (json!(["boolean", "int"]), "1", json!(1)),
        (json!(["null", "int", "double"]), "1.5", json!(1.5)),
        (json!(["null", millis()]), "1769860800000", json!("2026-01-31T12:00:00.000Z")),
        (json!(["null", decimal(20, 2)]), "123456789012345678.9", json!("123456789012345678.90")),
        (json!(["null", array(json!("string"))]), r#"["", "1"]"#, json!(["", "1"])),
        (map(json!("int")), r#"{"a": 1}"#, json!({"a": 1})),
    ] {
        assert_eq!(convert(schema, cell), Ok(expected), "{cell}");
    }
    for (schema, cell, expected) in [
        (json!("int"), "", "$.f: expected int, found \"\""),
        (json!("int"), "1.00000000000000000001", "expected int"),
        (json!("double"), "1e999", "expected double"),
        (json!(["null", "int"]), "NA", "expected one of [null, int], found \"NA\""),
        (logical("int", "date"), "20261226", "not a date"),
        (array(json!("int")), "[1,", "expected array"),
    ] {
        assert_refused(convert(schema, cell), expected);
    }
}

#[test]
fn columns_follow_the_field_types() {
    for (schema, expected) in [
        (json!(["null", "long"]), ColumnType::Int64),
        (json!(["int", "string"]), ColumnType::Json),
        (array(json!("int")), ColumnType::Json),
        (enumeration("E", &["A"]), ColumnType::String),
        (fixed("F", 2), ColumnType::Bytes),
        (logical("int", "date"), ColumnType::Date),
        (logical("int", "time-millis"), ColumnType::String),
        (logical("long", "local-timestamp-millis"), ColumnType::String),
        (json!([millis(), "null"]), ColumnType::TimestampMillis),
        (fixed_decimal(), ColumnType::Decimal { precision: 18, scale: 1 }),
    ] {
        let columns = parse(&holding(schema)).columns(&[]).unwrap();
        assert_eq!((columns[0].name.as_str(), columns[0].kind), ("f", expected));
    }
    assert_eq!(parse(&json!("int")).columns(&[0]), None);
}
