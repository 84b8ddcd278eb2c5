//! Each Parquet type has one exact form without a schema, and one for a schema.

use bytes::Bytes;
use parquet::data_type::{
    ByteArray, ByteArrayType, DataType, DoubleType, FixedLenByteArrayType, FloatType, Int32Type,
    Int64Type, Int96, Int96Type,
};
use serde_json::{Value, json};

use super::{column, file, rows, texts};
use crate::read::input::{Counter, Options};
use crate::read::parquet::batches::Batches;
use crate::read::parquet::shape::Group;
use crate::read::parquet::typed::Typed;

/// The value that a schema gets for the first cell.
fn typed(bytes: &[u8], shortens_floats: bool) -> Value {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), bytes).unwrap();
    let (mut batches, members) = Batches::open(file.into_file(), 999, Counter::default()).unwrap();
    let batch = batches.next().unwrap().unwrap();
    let group = Group { members: &members, arrays: batch.columns(), index: 0 };
    let (_, cell) = group.iter().next().unwrap();
    Typed::new(999, shortens_floats).column(cell, || false).unwrap()
}

/// Checks the JSON text of a value without a schema, as a key, and for a schema.
fn check<T: DataType>(field: &str, value: T::T, plain: &str, for_schema: &str) {
    let values = [value];
    let bytes = file(&format!("REQUIRED {field};"), |group| column::<T>(group, &values, None));
    let options = Options::for_test(&["--key", "x"]);
    assert_eq!(texts(&bytes, &options), [format!("{{\"x\":{plain}}}")], "{field}");
    let key = Bytes::from(plain.trim_matches('"').to_owned());
    assert_eq!(rows(&bytes, &options)[0].record.key, Some(key), "{field}");
    assert_eq!(typed(&bytes, true).to_string(), for_schema, "{field}");
}

fn same<T: DataType>(field: &str, value: T::T, text: &str) {
    check::<T>(field, value, text, text);
}

#[test]
fn timestamps_keep_their_unit_and_have_a_zone_only_if_the_file_has() {
    let cases = [
        ("MILLIS, true", 1_500, "1970-01-01 00:00:01.500 +00:00", "1970-01-01T00:00:01.500Z"),
        ("MICROS, true", 0, "1970-01-01 00:00:00.000000 +00:00", "1970-01-01T00:00:00Z"),
        ("MICROS, false", 1, "1970-01-01 00:00:00.000001", "1970-01-01T00:00:00.000001"),
        (
            "NANOS, true",
            -1,
            "1969-12-31 23:59:59.999999999 +00:00",
            "1969-12-31T23:59:59.999999999Z",
        ),
    ];
    for (unit, value, plain, typed) in cases {
        let field = format!("INT64 x (TIMESTAMP({unit}))");
        check::<Int64Type>(&field, value, &format!("{plain:?}"), &format!("{typed:?}"));
    }
}

#[test]
fn int96_timestamps_are_neither_rounded_nor_wrapped() {
    let cases = [
        (1_000_000, 2_440_588, "1970-01-01", "001"),
        (123_456_000, 5_373_484, "9999-12-31", "123456"),
        (1_001, 1_721_426, "0001-01-01", "000001001"),
    ];
    for (nanos, day, date, fraction) in cases {
        let plain = format!("\"{date} 00:00:00.{fraction} +00:00\"");
        let typed = format!("\"{date}T00:00:00.{fraction}Z\"");
        check::<Int96Type>("INT96 x", Int96::from(vec![nanos, 0, day]), &plain, &typed);
    }
}

#[test]
fn dates_times_decimals_and_unsigned_integers_are_exact() {
    same::<Int32Type>("INT32 x (DATE)", -1, "\"1969-12-31\"");
    check::<Int32Type>("INT32 x (TIME_MILLIS)", 61_000, "\"00:01:01.000\"", "\"00:01:01\"");
    same::<Int64Type>("INT64 x (TIME(NANOS, false))", 3_600_000_000_001, "\"01:00:00.000000001\"");
    same::<Int32Type>("INT32 x (DECIMAL(4, 4))", -125, "\"-0.0125\"");
    same::<Int64Type>("INT64 x (DECIMAL(18, 0))", 42, "\"42\"");
    same::<ByteArrayType>("BYTE_ARRAY x (DECIMAL(90, 2))", vec![0xff; 33].into(), "\"-0.01\"");
    same::<Int32Type>("INT32 x (UINT_8)", -1, "255");
    same::<Int32Type>("INT32 x (UINT_32)", -1, "4294967295");
    same::<Int64Type>("INT64 x (INTEGER(64, false))", -1, "18446744073709551615");
}

#[test]
fn floats_are_short_and_those_without_a_json_number_are_not_null() {
    same::<FloatType>("FLOAT x", 19.99, "19.99");
    same::<FloatType>("FLOAT x", f32::NEG_INFINITY, "\"-Infinity\"");
    same::<DoubleType>("DOUBLE x", -2.0, "-2.0");
    same::<DoubleType>("DOUBLE x", f64::INFINITY, "\"Infinity\"");
    same::<DoubleType>("DOUBLE x", f64::NAN, "\"NaN\"");
    let bytes = file("REQUIRED FLOAT x;", |group| column::<FloatType>(group, &[19.99], None));
    assert_eq!(typed(&bytes, false), json!(f64::from(19.99_f32)));
}

#[test]
fn annotated_bytes_are_text_and_others_base64() {
    let fixed = |bytes: Vec<u8>| ByteArray::from(bytes).into();
    same::<ByteArrayType>("BYTE_ARRAY x (UTF8)", "é".into(), "\"é\"");
    same::<ByteArrayType>("BYTE_ARRAY x (ENUM)", "red".into(), "\"red\"");
    check::<ByteArrayType>("BYTE_ARRAY x (JSON)", "[1]".into(), "\"[1]\"", "[1]");
    let uuid = "\"00010203-0405-0607-0809-0a0b0c0d0e0f\"";
    let field = "FIXED_LEN_BYTE_ARRAY (16) x (UUID)";
    same::<FixedLenByteArrayType>(field, fixed((0..16).collect()), uuid);
    check::<FixedLenByteArrayType>(
        "FIXED_LEN_BYTE_ARRAY (12) x (INTERVAL)",
        fixed(vec![1, 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0]),
        r#"{"months":1,"days":2,"milliseconds":3}"#,
        "\"AQAAAAIAAAADAAAA\"",
    );
    let bytes = file("OPTIONAL BYTE_ARRAY x;", |group| {
        column::<ByteArrayType>(group, &[vec![0xff].into()], Some([&[1, 0], &[0, 0]]));
    });
    let options = Options::for_test(&["--key", "x"]);
    assert_eq!(texts(&bytes, &options), [r#"{"x":"/w=="}"#, r#"{"x":null}"#]);
    let keys: Vec<_> = rows(&bytes, &options).into_iter().map(|row| row.record.key).collect();
    assert_eq!(keys, [Some(Bytes::from(vec![0xff])), None]);
}

#[test]
fn lists_of_all_layouts_and_maps_keep_their_structure() {
    let fields = "REQUIRED GROUP x {
        REQUIRED GROUP days (LIST) { REPEATED GROUP list { OPTIONAL INT32 element (DATE); } }
        REQUIRED GROUP legacy (LIST) { REPEATED BYTE_ARRAY array (UTF8); }
        REPEATED INT32 bare;
        REQUIRED GROUP empty (LIST) { REPEATED GROUP list { REQUIRED INT32 element; } }
        REQUIRED GROUP seats (MAP) {
            REPEATED GROUP key_value { REQUIRED INT32 key; REQUIRED INT32 value (DECIMAL(2, 1)); }
        } }";
    let bytes = file(fields, |group| {
        column::<Int32Type>(group, &[1], Some([&[2, 1], &[0, 1]]));
        column::<ByteArrayType>(group, &["a".into(), "b".into()], Some([&[1, 1], &[0, 1]]));
        column::<Int32Type>(group, &[3], Some([&[1], &[0]]));
        column::<Int32Type>(group, &[], Some([&[0], &[0]]));
        column::<Int32Type>(group, &[5], Some([&[1], &[0]]));
        column::<Int32Type>(group, &[7], Some([&[1], &[0]]));
    });
    let expected = json!({
        "days": ["1970-01-02", null], "legacy": ["a", "b"], "bare": [3], "empty": [], "seats": {"5": "0.7"},
    });
    assert_eq!(typed(&bytes, true), expected);
    assert_eq!(texts(&bytes, &Options::for_test(&[])), [json!({"x": expected}).to_string()]);
}
