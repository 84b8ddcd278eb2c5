//! What the validator accepts, and how it locates what it refuses.

use serde_json::json;

use super::{PROTO2, PROTO3, encode_with, parse, proto3};
use crate::format::{EncodeOptions, Format};
use crate::limits::PAYLOAD_DEPTH_MAX;
use crate::protobuf::wire;

fn check(text: &str, cases: &[(&[u8], &str)]) {
    let schema = parse(text);
    for (payload, expected) in cases {
        let found = schema.validate(payload).err().map(|it| it.to_string()).unwrap_or_default();
        assert!(found.starts_with(expected), "{payload:?}: {found}");
        assert_eq!(found.is_empty(), expected.is_empty(), "{payload:?}: {found}");
    }
}

#[test]
fn the_wire_format_must_match_the_fields() {
    check(
        PROTO3,
        &[
            (b"\x00", ""),
            (b"\x02\x00\x0a\x02\xc3\xa9", ""),
            (b"\x00\x92\x01\x02\x01\x02\x90\x01\x03", ""),
            (b"\x00\x9a\x01\x0812345678\x99\x0112345678", ""),
            (b"\x00\x80\x01\x63", ""),
            (b"\x00\xf8\x07\x01\xfb\x07\x0a\x01\xff\xfc\x07", ""),
            (b"", "$: the payload does not begin with valid message indexes"),
            (b"\x01", "$: the payload does not begin"),
            (b"\xfe\xff\xff\xff\x0f", "$: the payload does not begin"),
            (b"\x02\x02", "$: the message indexes name no message"),
            (b"\x00\x08\x01", "$.flight_number: expected string, found a varint"),
            (b"\x00\x12\x01\x01", "$.i32: expected int32, found a length-delimited value"),
            (b"\x00\x0a\xff\xff\xff\xff\x07", "$.flight_number: the data ends"),
            (b"\x00\x8a\x01\x00\x8a\x01\x03\x0a\x01\xff", "$.legs[1].origin: the string is not"),
            (b"\x00\x9a\x01\x03123", "$.fares: the data ends"),
            (b"\x00\x92\x01\x01\x80", "$.delays: the data ends"),
            (b"\x00\x18\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02", "$.i64: a varint has more"),
            (b"\x00\x10\x01\x00", "$: a field has an invalid number"),
            (b"\x00\xfc\x07", "$: a group ends that was not started"),
        ],
    );
}

#[test]
fn required_fields_groups_and_extensions_are_checked() {
    check(
        PROTO2,
        &[
            (b"\x00\x08\x01\x13\x0a\x00\x14", ""),
            (b"\x00", "$.id: the required field is missing"),
            (b"\x00\x08\x01\x13\x14", "$.item[0].sku: the required field is missing"),
            (b"\x00\x08\x01\x13\x0a\x00", "$.item[0]: the data ends"),
            (b"\x00\x08\x01\x13\x0a\x00\x1c", "$.item[0]: a group ends"),
            (b"\x00\x08\x01\x12\x00", "$.item[0]: expected group"),
            (b"\x00\x08\x01\xa0\x06\x01", "$.[old.shop.note]: expected string"),
        ],
    );
    let fields: String = (1..=130).map(|n| format!("required bool f{n} = {n};")).collect();
    let schema = parse(&format!("message A {{ {fields} }}"));
    for absent in [0, 1, 64, 65, 130] {
        let mut payload = vec![0];
        for number in (1..=130).chain(2..9).filter(|&number| number != absent) {
            wire::put_key(number, wire::VARINT, &mut payload);
            payload.push(1);
        }
        let path = schema.validate(&payload).err().map(|violation| violation.path);
        assert_eq!(path, (absent > 0).then(|| format!("$.f{absent}")));
    }
}

#[test]
fn nesting_is_limited() {
    let schema = proto3("message A { A a = 1; }");
    let nested = |levels: usize| {
        let body = (1..levels).fold(Vec::new(), |inner, _| {
            let mut outer = vec![10];
            wire::put_bytes(&inner, &mut outer);
            outer
        });
        [vec![0], body].concat()
    };
    let deepest = nested(PAYLOAD_DEPTH_MAX);
    let value = schema.decode(&deepest).unwrap();
    assert_eq!(super::encode(&schema, &value).unwrap(), deepest);
    assert!(super::encode(&schema, &json!({"a": value})).unwrap_err().reason.contains("deeper"));
    let groups = [vec![0], vec![0x13; 100_000]].concat();
    for payload in [nested(PAYLOAD_DEPTH_MAX + 1), nested(5_000), groups] {
        assert!(schema.validate(&payload).unwrap_err().reason.contains("deeper than 100"));
    }
}

#[test]
fn indexes_name_a_message_with_or_without_counting_map_entries() {
    let schema = proto3(
        "package p; message First {}
         message Outer { map<int32, int32> m = 1;
           message A { int32 n = 1; } message B { string s = 1; } }",
    );
    for (payload, name) in [
        (&b"\x00"[..], Some("p.First")),
        (b"\x02\x02", Some("p.Outer")),
        (b"\x04\x02\x00", Some("p.Outer.A")),
        (b"\x04\x02\x02\x08\x01", Some("p.Outer.A")),
        (b"\x04\x02\x02\x0a\x00", Some("p.Outer.B")),
        (b"\x04\x02\x04", Some("p.Outer.B")),
        (b"\x04\x02\x06", None),
    ] {
        assert_eq!(schema.record_name(payload).as_deref(), name, "{payload:?}");
        assert_eq!(schema.validate(payload).is_ok(), name.is_some());
    }
    let indexes = |name| {
        encode_with(&schema, &json!({}), EncodeOptions { message: Some(name), is_text: false })
    };
    for name in ["B", "Outer.B", "p.Outer.B", ".p.Outer.B"] {
        assert_eq!(indexes(name).unwrap(), [4, 2, 4]);
    }
    assert_eq!(indexes("irst").unwrap_err().reason, "the schema declares no message 'irst'");
}
