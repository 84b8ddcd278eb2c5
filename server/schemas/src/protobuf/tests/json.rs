//! Conversion between JSON and payloads loses nothing.

use serde_json::{Value, json};

use super::{PROTO2, PROTO3, encode, encode_with, parse, proto3};
use crate::format::{ColumnType, EncodeOptions, Format};
use crate::protobuf::wire;

const CSV: EncodeOptions<'_> = EncodeOptions { message: None, is_text: true };

pub(super) fn flight() -> Value {
    json!({
        "flight_number": "KE 1", "i32": -1, "i64": i64::MIN, "u32": u32::MAX, "u64": u64::MAX,
        "s32": -2, "s64": i64::MAX, "f32": 1, "f64": 2, "sf32": -3, "sf64": -4,
        "ratio": 0.1, "distance": "-Infinity", "full": true, "raw": "/+8=", "status": "LANDED",
        "legs": [{"origin": "서울", "hours": "NaN"}, {"origin": "", "hours": 0.0}],
        "delays": [0, -5], "fares": [1.5], "by_name": {"a": {"origin": "x", "hours": 1.0}},
        "seats": {"-1": true, "0": false}, "gate": 0, "person": "",
        "at": "2026-12-26T01:02:03.000000004Z", "took": "-1.500s", "count": 0,
        "extra": {"a": [null, 1.5, "x", {"b": false}, []]},
        "detail": {"@type": "type.googleapis.com/air.Flight.Leg", "origin": "y", "hours": 2.0},
        "mask": "flightNumber,next.i32", "codes": [7],
    })
}

pub(super) fn order() -> Value {
    json!({
        "id": 0, "item": [{"sku": "a"}], "kinds": {"k": "SMALL"}, "gift": {"value": 1.0},
        "sizes": [1, 2], "[old.shop.note]": "n", "[old.shop.audit]": {},
    })
}

#[test]
fn every_kind_of_field_survives_a_round_trip() {
    for (text, value) in [(PROTO3, flight()), (PROTO2, order())] {
        let schema = parse(text);
        assert_eq!(schema.decode(&encode(&schema, &value).unwrap()).unwrap(), value);
    }
}

#[test]
fn values_that_the_mapping_cannot_show_are_kept_as_fields() {
    let schema = parse(PROTO3);
    let value = json!({
        "status": "7", "at": {"seconds": i64::MAX, "nanos": 0}, "took": {"seconds": 1, "nanos": -1},
        "detail": {"type_url": "example.com/Other", "value": "CAE="}, "@unknown": "+AcB",
    });
    let decoded = schema.decode(&encode(&schema, &value).unwrap()).unwrap();
    for (key, expected) in value.as_object().unwrap() {
        assert_eq!(&decoded[key], expected);
    }
}

#[test]
fn equal_json_gives_equal_bytes() {
    let schema = parse(PROTO3);
    let one = json!({"flight_number": "a", "i64": 5, "seats": {"1": true, "2": true}, "i32": 0});
    let other =
        json!({"seats": {"2": true, "1": true}, "i64": "5", "flightNumber": "a", "at": null});
    assert_eq!(encode(&schema, &one), encode(&schema, &other));
    assert_eq!(encode(&schema, &json!({"i32": 0, "legs": [], "delays": []})).unwrap(), [0]);
}

#[test]
fn similar_field_names_keep_the_rules_of_proto3() {
    let schema = proto3("message A { int32 id = 1; repeated int32 _id = 2; optional bool o = 3; }");
    let value = json!({"id": 0, "_id": [1, 2]});
    assert_eq!(encode(&schema, &value).unwrap(), [0, 18, 2, 1, 2]);
    assert_eq!(schema.decode(&[0, 18, 2, 1, 2]).unwrap(), value);
}

#[test]
fn json_that_does_not_fit_is_refused_with_its_path() {
    let schema = parse(PROTO3);
    for (value, expected) in [
        (json!([]), "$: expected an object, found an array"),
        (json!({"legs": [{}, {"to": 1}]}), "$.legs[1].to: Leg has no such field"),
        (json!({"i32": 2_147_483_648_u32}), "$.i32: expected int32"),
        (json!({"i64": 1.5}), "$.i64: expected int64"),
        (json!({"i64": 1e18}), "$.i64: expected int64"),
        (json!({"u32": -1}), "$.u32: expected uint32"),
        (json!({"ratio": 1e39}), "$.ratio: expected a number that fits"),
        (json!({"distance": 9_007_199_254_740_993_u64}), "$.distance: expected a number that fits"),
        (json!({"extra": {"n": u64::MAX}}), "$.extra[\"n\"]: expected a number that fits"),
        (json!({"full": "true"}), "$.full: expected a boolean"),
        (json!({"raw": "?"}), "$.raw: expected bytes"),
        (json!({"status": "LOST"}), "$.status: expected a value of air.Flight.Status"),
        (json!({"delays": [1, null]}), "$.delays[1]: expected sint32, found null"),
        (json!({"seats": {"x": true}}), "$.seats[\"x\"]: expected int32"),
        (json!({"seats": {"1": true, "01": true}}), "$.seats[\"01\"]: the map has this key twice"),
        (json!({"person": "", "company": {}}), "$.company: 'person' is set"),
        (json!({"flight_number": "", "flightNumber": ""}), "$.flightNumber: 'flight_number' is"),
        (json!({"at": "yesterday"}), "$.at: expected an RFC 3339 timestamp"),
        (json!({"detail": {"@type": "x/Other"}}), "$.detail.@type: expected the URL"),
        (json!({"@unknown": "EAE="}), "$.@unknown: field 2 is declared"),
    ] {
        let found = encode(&schema, &value).unwrap_err().to_string();
        assert!(found.starts_with(expected), "{value}: {found}");
    }
    assert_eq!(encode(&parse(PROTO2), &json!({})).unwrap_err().path, "$.id");
}

#[test]
fn cells_are_converted_to_the_types_of_their_fields() {
    let schema = parse(PROTO3);
    let mut row = flight();
    for cell in row.as_object_mut().unwrap().values_mut().filter(|cell| !cell.is_string()) {
        *cell = cell.to_string().into();
    }
    let mut expected = flight();
    expected["person"] = Value::Null;
    assert_eq!(encode_with(&schema, &row, CSV), Ok(encode(&schema, &expected).unwrap()));
    let empty = json!({"gate": "", "legs": "", "person": "", "company": "", "at": ""});
    assert_eq!(encode_with(&schema, &empty, CSV).unwrap(), [0]);
    assert_eq!(encode_with(&schema, &json!({"legs": "[{"}), CSV).unwrap_err().path, "$.legs");
    let required = parse("message A { required string s = 1; }");
    assert_eq!(encode_with(&required, &json!({"s": ""}), CSV).unwrap(), [0, 10, 0]);
}

#[test]
fn times_dates_and_decimals_may_be_single_values() {
    let schema = proto3(
        "import 'google/protobuf/timestamp.proto'; import 'google/type/date.proto';
         import 'confluent/type/decimal.proto';
         message A { google.protobuf.Timestamp t = 1; google.type.Date d = 2;
           confluent.type.Decimal n = 3; }",
    );
    for (key, given, decoded) in [
        ("t", json!(-1), json!("1969-12-31T23:59:59.999Z")),
        ("t", json!("2026-01-02 09:00:00.250 +09:00"), json!("2026-01-02T00:00:00.250Z")),
        ("t", json!("2026-01-02T03:04:05"), json!("2026-01-02T03:04:05Z")),
        ("d", json!("2026-12-26"), json!({"year": 2026, "month": 12, "day": 26})),
        ("n", json!("1.28"), json!({"value": "AIA=", "precision": 3, "scale": 2})),
        ("n", json!(-12.8), json!({"value": "gA==", "precision": 3, "scale": 1})),
        ("n", json!(0), json!({"value": "AA==", "precision": 1, "scale": 0})),
    ] {
        let payload = encode(&schema, &json!({key: given})).unwrap();
        assert_eq!(schema.decode(&payload).unwrap()[key], decoded);
    }
}

#[test]
fn columns_follow_the_decoded_json() {
    let columns = parse(PROTO3).columns(&[0]).unwrap();
    for (name, kind) in [
        ("s32", ColumnType::Int32),
        ("u32", ColumnType::Int64),
        ("f64", ColumnType::UInt64),
        ("raw", ColumnType::Bytes),
        ("status", ColumnType::String),
        ("delays", ColumnType::Json),
        ("at", ColumnType::TimestampMicros),
        ("count", ColumnType::Int64),
        ("extra", ColumnType::Json),
    ] {
        assert_eq!(columns.iter().find(|column| column.name == name).unwrap().kind, kind, "{name}");
    }
    assert_eq!(parse(PROTO3).columns(&[4, 0, 0]).unwrap().len(), 2);
}

#[test]
fn an_any_cannot_nest_without_a_bound() {
    let schema = proto3(
        "import 'google/protobuf/any.proto'; message A { google.protobuf.Any a = 1; A b = 2; }",
    );
    let wrap = |head: &[u8], inner: Vec<u8>| {
        let mut outer = head.to_vec();
        wire::put_bytes(&inner, &mut outer);
        outer
    };
    let body = (0..20).fold(Vec::new(), |inner, _| {
        let holder = wrap(b"\x0a", wrap(b"\x0a\x02/A\x12", inner));
        (0..97).fold(holder, |inner, _| wrap(b"\x12", inner))
    });
    assert!(schema.decode(&[vec![0], body].concat()).unwrap_err().reason.contains("deeper"));
}
