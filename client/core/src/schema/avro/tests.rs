//! Parsing with references, schema resolution, and malformed payloads, without a registry.

mod compatibility;
mod conversions;

use proptest::prelude::{any, proptest};
use proptest::test_runner::{Config, RngSeed};
use serde::Deserialize;

use super::*;

fn parsed(schema: &Value) -> Parsed {
    Parsed::parse(&schema.to_string(), &[]).unwrap()
}

fn record(name: &str, fields: &Value) -> Value {
    json!({ "type": "record", "name": name, "fields": fields })
}

#[test]
fn a_schema_may_use_any_type_that_its_references_define() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Size {
        Small,
        Large,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Trip {
        size: Option<Size>,
    }
    let size = json!({ "type": "enum", "name": "Size", "symbols": ["Large", "Small"] });
    let airport = record("air.Airport", &json!([{ "name": "size", "type": size }]));
    let trip = record("air.Trip", &json!([{ "name": "size", "type": ["null", "Size"] }]));
    let schema =
        Parsed::parse(r#""air.Trip""#, &[&airport.to_string(), &trip.to_string()]).unwrap();
    let (trip, mut bytes) = (Trip { size: Some(Size::Small) }, Vec::new());
    schema.write(&trip, &mut bytes).unwrap();
    assert_eq!(bytes, [2, 2]);
    assert_eq!(schema.read::<Trip>(&bytes, Some(&schema)).unwrap(), trip);
    assert!(matches!(schema.write(&7, &mut bytes), Err(Error::Encode(_))));
    assert!(matches!(Parsed::parse(r#""air.Trip""#, &[]), Err(Error::InvalidSchema(_))));
}

#[test]
fn values_are_resolved_to_the_readers_schema() {
    let field = |name: &str, kind: Value| json!([{ "name": name, "type": kind }]);
    let symbols =
        |symbols: Value| json!({ "type": "enum", "name": "E", "symbols": symbols, "default": "A" });
    let (a, b) = (record("A", &field("x", json!("int"))), record("B", &field("x", json!("int"))));
    let b_with_default =
        record("B", &json!([{ "name": "y", "type": ["string", "null"], "default": "b" }]));
    let renamed = json!({ "type": "record", "name": "C", "aliases": ["A"], "fields": [
        { "name": "y", "aliases": ["x"], "type": "long", "default": 0 },
    ] });
    let millis = json!({ "type": "long", "logicalType": "timestamp-millis" });
    let array = |items: Value| json!({ "type": "array", "items": items });
    let cases: [(Value, &[u8], Value, Value); 8] = [
        (json!("int"), &[6], json!(["null", "string", "double"]), json!(3.0)),
        (json!("int"), &[6], json!(["double", "int"]), json!(3)),
        (json!(["null", "bytes"]), &[2, 2, b'x'], json!("string"), json!("x")),
        (millis, &[6], json!("long"), json!(3)),
        (symbols(json!(["A", "B"])), &[2], symbols(json!(["C", "A"])), json!("A")),
        (a.clone(), &[6], renamed.clone(), json!({ "y": 3 })),
        (array(a.clone()), &[2, 6, 0], array(renamed), json!([{ "y": 3 }])),
        (json!([a, b]), &[2, 6], json!([a, b_with_default]), json!({ "y": "b" })),
    ];
    for (writer, payload, reader, expected) in cases {
        let read = parsed(&writer).read::<Value>(payload, Some(&parsed(&reader)));
        assert_eq!(read.unwrap(), expected, "{writer} as {reader}");
    }
}

#[test]
fn a_value_that_cannot_be_resolved_names_its_field() {
    let with =
        |name: &str, kind: &str| parsed(&record("A", &json!([{ "name": name, "type": kind }])));
    let error =
        |reader| with("x", "long").read::<Value>(&[6], Some(&reader)).unwrap_err().to_string();
    assert!(error(with("x", "int")).ends_with("field x: long cannot be read as int"));
    assert!(error(with("y", "long")).contains("field y: the writer lacks it"));
}

#[test]
fn a_time_is_converted_to_the_readers_unit_or_refused() {
    let of = |name: &str| {
        let kind = if name == "time-millis" { "int" } else { "long" };
        parsed(&json!({ "type": kind, "logicalType": name }))
    };
    // 2,000 units.
    let read = |writer, reader| of(writer).read::<i64>(&[0xa0, 0x1f], Some(&of(reader))).ok();
    assert_eq!(read("timestamp-millis", "timestamp-micros"), Some(2_000_000));
    assert_eq!(read("timestamp-micros", "timestamp-millis"), Some(2));
    assert_eq!(read("time-millis", "time-micros"), Some(2_000_000));
    assert_eq!(read("time-micros", "time-millis"), Some(2));
    assert_eq!(read("time-micros", "timestamp-millis"), None);
    assert_eq!(read("local-timestamp-millis", "timestamp-millis"), None);
}

fn linked_list() -> Parsed {
    parsed(&record(
        "Node",
        &json!([
            { "name": "next", "type": ["null", "Node"] },
            { "name": "tags", "type": { "type": "array", "items": "boolean" } },
            { "name": "text", "type": "string" },
            { "name": "last", "type": ["null", "boolean"] },
        ]),
    ))
}

#[test]
fn truncated_padded_and_deeply_nested_payloads_are_refused() {
    let (schema, whole) = (linked_list(), [0, 2, 1, 0, 4, b'h', b'i', 2, 1, 0]);
    for end in 0..=whole.len() {
        assert_eq!(schema.read::<Value>(&whole[..end], None).is_ok(), end == 9, "{end} bytes");
    }
    assert!(schema.read::<Value>(&[2; 100_000], None).is_err());
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(32), failure_persistence: None, ..Config::default() })]

    #[test]
    fn resolving_to_the_writers_own_schema_changes_nothing(bytes in any::<[u8; 6]>(), end in 0..=6_usize) {
        let (schema, payload) = (linked_list(), bytes.map(|byte| byte % 3));
        let read = |reader| schema.read::<Value>(&payload[..end], reader).ok();
        assert_eq!(read(Some(&schema)), read(None));
    }
}

#[test]
fn the_schema_bytes_has_no_length_in_a_record() {
    struct Raw(Vec<u8>);
    impl Serialize for Raw {
        fn serialize<S: serde::Serializer>(&self, to: S) -> std::result::Result<S::Ok, S::Error> {
            to.serialize_bytes(&self.0)
        }
    }
    let (schema, text, mut bytes) = (parsed(&json!("bytes")), "x".repeat(200), vec![9]);
    schema.write(&Raw(text.clone().into()), &mut bytes).unwrap();
    assert_eq!(bytes, [&[9], text.as_bytes()].concat());
    assert_eq!(schema.read::<String>(&bytes[1..], None).unwrap(), text);
}
