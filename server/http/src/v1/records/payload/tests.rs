//! Payloads are recognized, decoded and cut without losing or inventing content.

use jangbu_schemas::{Schema, SchemaType};
use proptest::prelude::{any, proptest};
use serde_json::{Value, json};

use super::{Decoder, RawRecord, Rendering};

fn record(value: &[u8]) -> RawRecord<'_> {
    RawRecord { partition: 1, offset: 2, timestamp: 3, key: None, value: Some(value), headers: &[] }
}

fn shown(decoder: &Decoder, record: &RawRecord<'_>, rendering: Rendering) -> Value {
    serde_json::to_value(decoder.view(record, rendering)).unwrap()["value"].take()
}

fn plain(value: &[u8]) -> Value {
    shown(&Decoder::new(), &record(value), Rendering::default())
}

fn decoder(kind: SchemaType, text: &str) -> Decoder {
    Decoder::with_schema(7, Schema::parse(kind, text, &[]).unwrap())
}

#[test]
fn formats_are_detected() {
    let deep = "[".repeat(101) + &"]".repeat(101);
    for (stored, format, data) in [
        (&br#"{"a": [1, "b c"]}"#[..], "json", json!({"a": [1, "b c"]})),
        (b"42", "json", json!(42)),
        (b"007", "text", json!("007")),
        (b"", "text", json!("")),
        (b"{broken", "text", json!("{broken")),
        (b"<3 >", "text", json!("<3 >")),
        (b"<a>\n</a>\n", "xml", json!("<a>\n</a>\n")),
        (b"\xff\xfe", "binary", json!("//4=")),
        (b"\0\0\0\0\0\0\0\x01", "binary", json!("AAAAAAAAAAE=")),
        (b"\0\0\x01\x9c\x13\0\0\0", "binary", json!("AAABnBMAAAA=")),
        (deep.as_bytes(), "text", json!(deep)),
    ] {
        assert_eq!(plain(stored), json!({"format": format, "size": stored.len(), "data": data}));
    }
}

#[test]
fn json_keeps_its_numbers_and_loses_its_line_breaks() {
    let stored = b"{\r\n \"n\": 12345678901234567890123.10,\n \"s\": \"a \\\" \\\\\" }\n";
    let view = Decoder::new().view(&record(stored), Rendering::default());
    let expected = r#"{"n":12345678901234567890123.10,"s":"a \" \\"}"#;
    assert_eq!(view.value.unwrap().data.get(), expected);
}

#[test]
fn truncation_cuts_between_characters_and_keeps_the_raw_bytes() {
    let cut = |stored: &[u8]| {
        shown(&Decoder::new(), &record(stored), Rendering { raw: true, truncate: Some(4) })
    };
    let expected =
        json!({"format": "text", "size": 6, "data": "한", "truncated": true, "base64": "7ZWc6riA"});
    assert_eq!(cut("한글".as_bytes()), expected);
    assert_eq!(cut(b"[1, 2, 3]")["data"], "[1,2");
    assert_eq!(
        cut(b"[1 ]"),
        json!({"format": "json", "size": 4, "data": [1], "base64": "WzEgXQ=="})
    );
    assert_eq!(cut(&[0xff; 9])["data"], "/////w==");
}

#[test]
fn each_schema_type_is_decoded() {
    let avro = r#"{"type":"record","name":"R","fields":[{"name":"n","type":"int"}]}"#;
    let protobuf = r#"syntax = "proto3"; message R { int32 n = 1; }"#;
    let xml = r#"<schema xmlns="http://www.w3.org/2001/XMLSchema"><element name="n" type="int"/></schema>"#;
    for (kind, text, payload, format, data) in [
        (SchemaType::Avro, avro, &b"\x06"[..], "avro", json!({"n": 3})),
        (SchemaType::Protobuf, protobuf, b"\0\x08\x03", "protobuf", json!({"n": 3})),
        (SchemaType::Json, "{}", b"{\"n\":\n3}", "json_schema", json!({"n": 3})),
        (SchemaType::Xml, xml, b"<n>3</n>", "xml_schema", json!("<n>3</n>")),
    ] {
        let stored = [&b"\0\0\0\0\x07"[..], payload].concat();
        let expected =
            json!({"format": format, "size": stored.len(), "data": data, "schema_id": 7});
        assert_eq!(shown(&decoder(kind, text), &record(&stored), Rendering::default()), expected);
    }
    let headers = [(&b"__value_schema_id"[..], Some(&b"\0\0\0\0\x07\0"[..]))];
    let tagged = RawRecord { headers: &headers, ..record(b"\x08\x03") };
    let view = shown(&decoder(SchemaType::Protobuf, protobuf), &tagged, Rendering::default());
    assert_eq!(view["data"], json!({"n": 3}));
}

#[test]
fn a_payload_that_does_not_match_its_schema_is_shown_as_stored() {
    let mut decoder = decoder(SchemaType::Avro, r#""string""#);
    let broken = record(b"\0\0\0\0\x07\x10a");
    assert!(!decoder.note(&broken) && decoder.note(&record(b"\0\0\0\0\x08")));
    let view = shown(&decoder, &broken, Rendering::default());
    assert_eq!((&view["format"], &view["data"]), (&json!("binary"), &json!("AAAAAAcQYQ==")));
    assert!(view["error"].as_str().unwrap().starts_with("not valid for schema id 7"), "{view}");
}

proptest! {
    #[test]
    fn any_view_is_one_line(text in r#"[\[\]{}"\\:, \n\r1a<>é]{0,12}"#, bytes in any::<Vec<u8>>(), cut in 0..16usize) {
        let record = RawRecord { key: Some(&bytes), ..record(text.as_bytes()) };
        let view = Decoder::new().view(&record, Rendering { raw: false, truncate: Some(cut) });
        assert!(!serde_json::to_string(&view).unwrap().contains(['\n', '\r']));
    }
}

#[test]
fn json_with_a_lone_surrogate_is_not_embedded() {
    assert!(super::one_line_json(r#"{"a":"\ud800"}"#).is_none());
    assert!(super::one_line_json(r#"{"a":"\uD83D\uDE00"}"#).is_some());
}
