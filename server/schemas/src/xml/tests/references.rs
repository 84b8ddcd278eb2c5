//! Includes, imports and redefinitions resolve among the given references, and nowhere else.

use super::{Xml, document, findings, parse_with, root};
use crate::format::Format;

fn code(namespace: &str, length: u32) -> String {
    let facet = format!("<xs:maxLength value='{length}'/>");
    document(
        namespace,
        &format!(
            "<xs:simpleType name='Code'><xs:restriction base='xs:string'>{facet}</xs:restriction></xs:simpleType>"
        ),
    )
}

fn assert_length_is_three(schema: &Xml, attributes: &str) {
    schema.validate(format!("<r {attributes}>abc</r>").as_bytes()).unwrap();
    assert!(schema.validate(format!("<r {attributes}>abcd</r>").as_bytes()).is_err());
}

fn importer(location: &str) -> String {
    document(
        "xmlns:c='urn:c'",
        &format!("<xs:import namespace='urn:c' {location}/><xs:element name='r' type='c:Code'/>"),
    )
}

#[test]
fn an_import_resolves_by_name_or_by_namespace() {
    let types = code("targetNamespace='urn:c'", 3);
    for (name, location) in [
        ("c.xsd", "schemaLocation='c.xsd'"),
        ("https://example.com/c.xsd", "schemaLocation = \"https://example.com/c.xsd\""),
        ("c.xsd", ""),
        ("common", "schemaLocation='../c.xsd'"),
    ] {
        assert_length_is_three(&parse_with(&importer(location), &[(name, &types)]).unwrap(), "");
    }
}

#[test]
fn an_include_is_relative_to_its_document_and_adopts_the_namespace() {
    let middle = document(
        "",
        "<xs:include schemaLocation='../base/./c.xsd'/><xs:element name='r' type='Code'/>",
    );
    let main = document("targetNamespace='urn:t'", "<xs:include schemaLocation='./parts/m.xsd'/>");
    let schema = parse_with(&main, &[("base/c.xsd", &code("", 3)), ("parts/m.xsd", &middle)]);
    assert_length_is_three(&schema.unwrap(), "xmlns='urn:t'");
}

fn redefined(length: u32) -> Xml {
    let body = format!(
        "<xs:redefine schemaLocation='c.xsd'><xs:simpleType name='Code'><xs:restriction base='Code'>
         <xs:maxLength value='{length}'/></xs:restriction></xs:simpleType></xs:redefine><xs:element name='r' type='Code'/>"
    );
    parse_with(&document("", &body), &[("c.xsd", &code("", 9))]).unwrap()
}

#[test]
fn a_redefinition_replaces_the_original() {
    assert_length_is_three(&redefined(3), "");
    assert_eq!(findings(&redefined(4), &redefined(3)), "");
    assert_eq!(findings(&redefined(3), &redefined(4)), "FACET_NARROWED /r");
}

#[test]
fn compatibility_follows_imports() {
    let with = |length| {
        parse_with(&importer(""), &[("c", &code("targetNamespace='urn:c'", length))]).unwrap()
    };
    assert_eq!(findings(&with(4), &with(3)), "");
    assert_eq!(findings(&with(3), &with(4)), "FACET_NARROWED /r");
}

#[test]
fn the_xml_namespace_is_built_in() {
    for location in ["", "schemaLocation='xml.xsd'"] {
        let import =
            format!("<xs:import namespace='http://www.w3.org/XML/1998/namespace' {location}/>");
        let schema = super::schema(&(import + &root("<xs:attribute ref='xml:lang'/>")));
        schema.validate(b"<r xml:lang='ko'/>").unwrap();
        assert!(schema.validate(b"<r xml:lang='not one'/>").is_err());
    }
}

#[test]
fn an_existing_file_is_not_read() {
    let path = std::env::temp_dir().join(format!("jangbu-xsd-{}.xsd", std::process::id()));
    std::fs::write(&path, code("", 3)).unwrap();
    let mut errors = Vec::new();
    for location in [path.display().to_string(), format!("file://{}", path.display())] {
        for directive in ["include", "import", "redefine", "override"] {
            let body = format!("<xs:{directive} schemaLocation='{location}'/>");
            errors.push(parse_with(&document("", &body), &[]).err());
        }
    }
    std::fs::remove_file(&path).unwrap();
    for error in errors {
        assert!(error.unwrap().contains("schemaLocation"));
    }
}

#[test]
fn an_error_in_a_reference_names_it() {
    let main = document("", "<xs:include schemaLocation='c.xsd'/>");
    for broken in ["<x", &document("", "<xs:element name='a' nillable='maybe'/>")] {
        let error = parse_with(&main, &[("c.xsd", broken)]).unwrap_err();
        assert!(error.contains("c.xsd"), "{error}");
    }
}
