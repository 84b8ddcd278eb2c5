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

#[test]
fn a_document_with_two_names_is_loaded_once() {
    let (types, part) = (code("targetNamespace='urn:c'", 3), importer("schemaLocation='c.xsd'"));
    let main = document(
        "",
        "<xs:import namespace='urn:c' schemaLocation='../x/c.xsd'/><xs:include schemaLocation='p.xsd'/>",
    );
    let imports = [("../x/c.xsd", &*types), ("c.xsd", &types), ("p.xsd", &part)];
    assert_length_is_three(&parse_with(&main, &imports).unwrap(), "");
}

#[test]
fn a_name_means_the_nearest_earlier_document_unless_the_two_clash() {
    let part = importer("schemaLocation='c.xsd'");
    for (inner, namespace, outer) in [(3, "urn:d", 9), (9, "urn:c", 3)] {
        let inner = code("targetNamespace='urn:c'", inner);
        let outer = code(&format!("targetNamespace='{namespace}'"), outer);
        let body = format!(
            "<xs:import namespace='{namespace}' schemaLocation='c.xsd'/><xs:include schemaLocation='p.xsd'/>"
        );
        let imports = [("c.xsd", &*inner), ("p.xsd", &part), ("c.xsd", &outer)];
        assert_length_is_three(&parse_with(&document("", &body), &imports).unwrap(), "");
    }
}

#[test]
fn a_fragment_validates_only_beside_its_siblings() {
    let (fragment, types) = (importer(""), code("targetNamespace='urn:c'", 3));
    let alone = parse_with(&fragment, &[]).unwrap();
    assert!(alone.validate(b"<r>a</r>").unwrap_err().reason.contains("\"urn:c\""));
    assert!(parse_with(&fragment.replace("c:Code", "Code"), &[]).is_err());
    let main = document("", "<xs:include schemaLocation='f.xsd'/>");
    let whole = parse_with(&main, &[("f.xsd", &fragment), ("c.xsd", &types)]).unwrap();
    assert_length_is_three(&whole, "");
    assert_ne!(findings(&alone, &whole), "");
}

#[test]
fn a_doctype_is_skipped_and_defines_no_entity() {
    let plain = document("", "<xs:element name='r'/>");
    for prolog in [
        "<!DOCTYPE schema [<!ENTITY e 'r'>]>",
        "<?xml version='1.0'?>\n<!-- é -->\n<!DOCTYPE schema [\n<!-- ]> ' --><!ENTITY e 'é]>'>\n]>\n",
        "<!DOCTYPE schema PUBLIC '-//W3C//DTD XMLSchema 200102//EN' 'XMLSchema.dtd'>",
    ] {
        let text = format!("{prolog}{plain}");
        let schema = parse_with(&text, &[]).unwrap();
        schema.validate(b"<r/>").unwrap();
        assert_eq!(schema.text(), text);
        assert_eq!(schema.identity(), parse_with(&plain, &[]).unwrap().identity());
        assert!(parse_with(&text.replace("name='r'", "name='&e;'"), &[]).is_err());
    }
}
