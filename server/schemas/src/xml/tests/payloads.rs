//! Errors name their place, encodings round-trip, and layout is not part of a schema's identity.

use serde_json::{Value, json};

use super::{XSI, document, parse_with, root, schema, simple, simple_root};
use crate::format::{EncodeOptions, Format};

#[test]
fn a_violation_names_its_path_and_the_pattern_as_written() {
    let code = simple(r"string pattern=\p{Lu}{3}");
    let schema = schema(&root(&format!(
        "<xs:sequence><xs:element name='origin'>{code}</xs:element></xs:sequence>
         <xs:attribute name='n' type='xs:int'/><xs:attribute name='to' type='xs:IDREF'/>"
    )));
    for (payload, path, reason) in [
        ("<r><origin>x</origin></r>", "/r/origin", r"\p{Lu}{3}"),
        ("<r n='x'><origin>ICN</origin></r>", "/r/@n", "x"),
        ("<r to='x'><origin>ICN</origin></r>", "/r/@to", "IDREF"),
        ("<r/>", "/r", "expected origin"),
        ("<r> </r>", "/r", "expected origin"),
        ("<r><x/></r>", "/r", "expected origin"),
        ("<r><origin>ICN</r>", "/r/origin", "origin"),
        ("<x xmlns='urn:x'/>", "/x", "no root element {urn:x}x"),
    ] {
        let violation = schema.validate(payload.as_bytes()).unwrap_err();
        assert!(
            violation.path == path && violation.reason.contains(reason),
            "{payload}: {violation}"
        );
    }
}

#[test]
fn a_large_value_is_not_echoed() {
    let payload = format!("<r>{}</r>", "장".repeat(100_000));
    let violation = schema(&simple_root("int")).validate(payload.as_bytes()).unwrap_err();
    assert!(violation.reason.len() <= 400, "{}", violation.reason.len());
}

#[test]
fn xsi_type_does_not_declare_a_root() {
    let payload =
        format!("<x {XSI} xmlns:xs='http://www.w3.org/2001/XMLSchema' xsi:type='xs:int'>1</x>");
    assert_eq!(schema(&simple_root("int")).validate(payload.as_bytes()).unwrap_err().path, "/x");
}

#[test]
fn a_document_round_trips_in_its_declared_encoding() {
    let schema = schema(&simple_root("string length=1"));
    for (encoding, start) in [
        ("UTF-8", &b"<?"[..]),
        ("iso-8859-1", b"<?"),
        ("UTF-16", b"\xff\xfe<\0"),
        ("UTF-16BE", b"\xfe\xff\0<"),
    ] {
        let value = Value::from(format!("<?xml version='1.0' encoding='{encoding}'?><r>é</r>"));
        let mut payload = Vec::new();
        schema.encode(&value, EncodeOptions::default(), &mut payload).unwrap();
        assert!(payload.starts_with(start), "{encoding}");
        assert_eq!(schema.decode(&payload).unwrap(), value);
        assert_eq!(schema.record_name(&payload).unwrap(), "r");
        assert_eq!(schema.columns(&payload), None);
    }
}

#[test]
fn a_wrong_encoding_or_value_is_refused() {
    let schema = schema(&simple_root("string"));
    for payload in [
        &b"<r>\xe9</r>"[..],
        b"<?xml version='1.0' encoding='UTF-16'?><r/>",
        b"<?xml version='1.0' encoding='US-ASCII'?><r>\xc3\xa9</r>",
        b"<?xml version='1.0' encoding='EUC-KR'?><r/>",
        b"\xff\xfe<\0r\0/\0>\0\0",
    ] {
        assert!(schema.validate(payload).is_err(), "{payload:?}");
    }
    for value in
        [json!({"r": ""}), json!("<x/>"), json!("<?xml version='1.0' encoding='latin1'?><r>장</r>")]
    {
        assert!(
            schema.encode(&value, EncodeOptions::default(), &mut Vec::new()).is_err(),
            "{value}"
        );
    }
}

#[test]
fn the_record_name_has_no_prefix() {
    let schema = schema(&simple_root("string"));
    assert_eq!(schema.record_name(b"<!-- <a> --><p:flight xmlns:p='u'/>").unwrap(), "flight");
    assert_eq!(schema.record_name(b"{}"), None);
}

#[test]
fn identity_ignores_layout_comments_and_attribute_order_only() {
    let identity = |body: &str| schema(body).identity();
    let plain = "<xs:element name='r' type='xs:string' default='a b'/>";
    let spaced = "\n <!-- note -->\n <xs:element default=\"a&#32;b\"\n type='xs:string' name='r'></xs:element>\n";
    assert_eq!(identity(plain), identity(spaced));
    assert_ne!(identity(plain), identity(&plain.replace("a b", "a  b")));
    let note = |text| {
        format!("<xs:annotation><xs:documentation>{text}</xs:documentation></xs:annotation>")
    };
    assert_ne!(identity(&note("one")), identity(&note("two")));
    let bound =
        |uri| parse_with(&document(&format!("xmlns:p='{uri}'"), plain), &[]).unwrap().identity();
    assert_ne!(bound("urn:a"), bound("urn:b"));
    assert_eq!(schema(spaced).text(), document("", spaced));
}

#[test]
fn list_items_and_distinct_names_add_to_the_weight_of_a_document() {
    let is_heavy = |kind: &str, content: String| {
        let schema = super::schema(&format!("<xs:element name='r' type='xs:{kind}'/>"));
        schema.weight(format!("<r>{content}</r>").as_bytes()) > 1 << 20
    };
    assert!(!is_heavy("anyType", "<a>b c</a>".repeat(10_000)));
    assert!(is_heavy("anyType", (0..10_000).map(|index| format!("<a{index}/>")).collect()));
    assert!(is_heavy("NMTOKENS", "a ".repeat(10_000)));
}
