//! The types and the wire format of Protobuf.

use jangbu_columns::message_of;
use jangbu_schemas::SchemaType;
use serde_json::json;

use crate::{Table, parse, proto};

#[test]
fn each_scalar_has_its_column_and_its_default() {
    let schema = proto(
        "enum E { ZERO = 0; ONE = 1; }
         message M { int32 a = 1; sint32 b = 2; sfixed32 c = 3; uint32 d = 4; fixed32 e = 5; int64 f = 6;
           sint64 g = 7; sfixed64 h = 8; uint64 i = 9; fixed64 j = 10; float k = 11; double l = 12;
           bool m = 13; string n = 14; bytes o = 15; E p = 16; optional int32 q = 900; }",
    );
    let table = Table::of(&[&schema]);
    assert_eq!(
        table.types(),
        "a int, b int, c int, d long, e long, f long, g long, h long, i decimal(20, 0), \
         j decimal(20, 0), k float, l double, m boolean, n string, o binary, p string, q int, \
         _additional string"
    );
    let value = json!({"a": -1, "b": i32::MIN, "c": -3, "d": u32::MAX, "e": u32::MAX, "f": i64::MIN,
        "g": -7, "h": -8, "i": u64::MAX.to_string(), "j": "10", "k": 0.5, "l": 0.1, "m": true, "n": "é",
        "o": "AQ==", "p": "ONE", "q": 0});
    let mut expected = value.clone();
    expected["o"] = json!([1]);
    let defaults = json!({"a": 0, "b": 0, "c": 0, "d": 0, "e": 0, "f": 0, "g": 0, "h": 0, "i": "0",
        "j": "0", "k": 0.0, "l": 0.0, "m": false, "n": "", "o": [], "p": "ZERO"});
    assert_eq!(table.rows(&[(&schema, value), (&schema, json!({}))]), json!([expected, defaults]));
    assert_eq!(table.read(&schema, &[0, 0x80, 1, 9]).unwrap()["p"], "9");
}

#[test]
fn messages_lists_and_maps_nest() {
    let schema = proto(
        "message M { Leg leg = 1; repeated Leg legs = 2; map<int32, Leg> by_id = 3; repeated sint32 n = 4;
           M parent = 5; Empty empty = 6; map<bool, string> flags = 7; }
         message Leg { string to = 1; } message Empty {}",
    );
    let table = Table::of(&[&schema]);
    assert_eq!(
        table.types(),
        "leg struct<to string>, legs list<struct<to string>>, by_id map<int, struct<to string>>, \
         n list<int>, parent string, empty string, flags map<boolean, string>, _additional string"
    );
    let value = json!({"legs": [{"to": "a"}, {}], "by_id": {"0": {}, "2": {"to": "b"}}, "n": [-1, 2],
        "parent": {"n": [3]}, "empty": {}, "flags": {"false": "", "true": "t"}});
    let expected = json!({"legs": [{"to": "a"}, {"to": ""}], "by_id": [[0, {"to": ""}], [2, {"to": "b"}]],
        "n": [-1, 2], "parent": r#"{"legs":[],"by_id":{},"n":[3],"flags":{}}"#, "empty": "{}",
        "flags": [[false, ""], [true, "t"]]});
    assert_eq!(table.rows(&[(&schema, value)]), json!([expected]));
}

#[test]
fn well_known_types_are_single_values() {
    let schema = proto(
        "import 'google/protobuf/timestamp.proto'; import 'google/protobuf/wrappers.proto';
         import 'google/protobuf/duration.proto'; import 'google/protobuf/struct.proto';
         message M { google.protobuf.Timestamp at = 1; google.protobuf.Int32Value n = 2;
           google.protobuf.StringValue s = 3; google.protobuf.Duration d = 4; google.protobuf.Struct o = 5;
           map<string, google.protobuf.Timestamp> times = 6; }",
    );
    let table = Table::of(&[&schema]);
    assert_eq!(
        table.types(),
        "at timestamptz, n int, s string, d string, o string, times map<string, timestamptz>, _additional string"
    );
    let nanos = "1970-01-01T00:00:01.000001001Z";
    let value = json!({"at": "1969-12-31T23:59:59.5Z", "n": 0, "d": "1.5s", "o": {"a": true}, "times": {"a/b": nanos}});
    let mut row = table.rows(&[(&schema, value)])[0].take();
    assert!(["1.5s", "1.500s"].contains(&row["d"].take().as_str().unwrap()));
    let expected = json!({"at": -500_000, "n": 0, "d": null, "o": r#"{"a":true}"#,
        "times": [["a/b", 1_000_001]], "_additional": {"/times/a~1b": nanos}});
    assert_eq!(row, expected);
}

#[test]
fn fields_may_come_in_any_order_and_more_than_once() {
    let schema = proto(
        "message M { string s = 1; repeated int32 n = 2; P p = 3; oneof o { int32 a = 4; P b = 5; } }
         message P { int32 x = 1; int32 y = 2; }",
    );
    let table = Table::of(&[&schema]);
    let parts: [&[u8]; 9] = [
        &[0],
        &[0x2a, 2, 8, 1],
        &[0x10, 1],
        &[0x1a, 2, 8, 5],
        &[0x0a, 2, b'a', b'b'],
        &[0x12, 2, 2, 3],
        &[0x1a, 2, 0x10, 6],
        &[0x0a, 1, b'c'],
        &[0x20, 9],
    ];
    let expected = json!({"s": "c", "n": [1, 2, 3], "p": {"x": 5, "y": 6}, "a": 9});
    assert_eq!(table.read(&schema, &parts.concat()), Ok(expected));
}

#[test]
fn the_parts_of_a_split_message_are_merged() {
    let schema = proto(
        "import 'google/protobuf/timestamp.proto';
         message M { google.protobuf.Timestamp at = 1; P p = 2; map<int32, P> m = 3; }
         message P { int32 x = 1; int32 y = 2; P next = 3; }",
    );
    let parts: [&[u8]; 6] = [
        &[0],
        &[0x0a, 2, 8, 1],
        &[0x12, 4, 0x1a, 2, 8, 5],
        &[0x0a, 3, 0x10, 0xe8, 7],
        &[0x12, 4, 0x1a, 2, 0x10, 6],
        &[0x1a, 10, 8, 1, 0x12, 2, 8, 7, 0x12, 2, 0x10, 8],
    ];
    let expected = json!({"at": 1_000_001, "p": {"x": 0, "y": 0, "next": r#"{"x":5,"y":6}"#},
        "m": [[1, {"x": 7, "y": 8}]]});
    assert_eq!(Table::of(&[&schema]).read(&schema, &parts.concat()), Ok(expected));
}

#[test]
fn unknown_fields_are_additional() {
    let schema = proto("message M { repeated P p = 1; } message P { int32 x = 1; }");
    let row = Table::of(&[&schema]).read(&schema, &[0, 0x0a, 2, 0x10, 1, 0x18, 2]).unwrap();
    assert_eq!(row["_additional"], json!({"/p/0/@unknown": "EAE=", "/@unknown": "GAI="}));
}

#[test]
fn proto2_has_groups_extensions_and_nulls_for_absent_fields() {
    let text = "syntax = 'proto2'; package p;
        message M { optional int32 n = 1 [default = 5]; repeated group G = 2 { optional int32 x = 1; } extensions 10; }
        extend M { optional bool flag = 10; }";
    let schema = parse(SchemaType::Protobuf, text);
    let table = Table::of(&[&schema]);
    assert_eq!(table.types(), "n int, g list<struct<x int>>, [p_flag] boolean, _additional string");
    let row = table.read(&schema, &[0, 0x13, 8, 1, 0x14, 0x13, 0x14, 0x50, 1]);
    assert_eq!(row, Ok(json!({"g": [{"x": 1}, {}], "[p_flag]": true})));
}

#[test]
fn the_indexes_choose_the_message() {
    let schema = proto("message A { int32 a = 1; } message AB { message C { string c = 1; } }");
    assert_eq!(message_of(&schema, &[0, 8, 1]), Ok((vec![0], &[8_u8, 1][..])));
    assert_eq!(message_of(&schema, &[4, 2, 0]), Ok((vec![1, 0], &[][..])));
    assert!(message_of(&schema, &[2, 8]).is_err());
    let mut table = Table::of(&[&schema]);
    assert!(table.columns.plan(&schema, &[1, 0]).unwrap_err().contains("has not been added"));
    table.columns.add(&schema, &[1, 0], &mut table.last_id).unwrap();
    assert_eq!(table.read(&schema, &[4, 2, 0, 0x0a, 1, b'x']), Ok(json!({"c": "x"})));
}
