//! Tests of XML Schema through [`Format`], and their shared builders.

mod bad_input;
mod compatibility;
mod fuzz;
mod payloads;
mod references;
mod verdicts;

use super::Xml;
use crate::format::{Format, Import, Policy};

const XSI: &str = r#"xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance""#;

/// A schema document with attributes on its root.
fn document(attributes: &str, body: &str) -> String {
    format!(
        r#"<xs:schema xmlns:xs="http://www.w3.org/2001/XMLSchema" {attributes}>{body}</xs:schema>"#
    )
}

fn parse_with(text: &str, imports: &[(&str, &str)]) -> Result<Xml, String> {
    let imports: Vec<_> = imports.iter().map(|&(name, text)| Import { name, text }).collect();
    Xml::parse(text, &imports).map_err(|error| error.0)
}

/// A schema without a namespace.
fn schema(body: &str) -> Xml {
    parse_with(&document("", body), &[]).unwrap_or_else(|error| panic!("{error}\n{body}"))
}

/// The element `r` with a complex type.
fn root(content: &str) -> String {
    format!("<xs:element name='r'><xs:complexType>{content}</xs:complexType></xs:element>")
}

/// An anonymous simple type from `BASE FACET=VALUE ...`.
fn simple(spec: &str) -> String {
    let mut words = spec.split(' ');
    let base = words.next().unwrap();
    let facet = |word: &str| {
        let (name, value) = word.split_once('=').unwrap();
        format!("<xs:{name} value='{value}'/>")
    };
    let facets: String = words.map(facet).collect();
    format!(
        "<xs:simpleType><xs:restriction base='xs:{base}'>{facets}</xs:restriction></xs:simpleType>"
    )
}

/// The element `r` with the type of [`simple`].
fn simple_root(spec: &str) -> String {
    format!("<xs:element name='r'>{}</xs:element>", simple(spec))
}

/// The element `r` with a model such as `( a b? [ c d ]{2,5} < e f > )`: a sequence, a choice and an all group.
fn model_root(model: &str) -> String {
    let (mut out, mut open) = (String::new(), Vec::new());
    for word in model.split(' ') {
        let (head, count) = word.split_at(word.find(['?', '*', '+', '{']).unwrap_or(word.len()));
        let (min, max) = match count {
            "" => ("1", "1"),
            "?" => ("0", "1"),
            "*" => ("0", "unbounded"),
            "+" => ("1", "unbounded"),
            _ => count.trim_matches(['{', '}']).split_once(',').unwrap(),
        };
        let occurs = format!("minOccurs='{min}' maxOccurs='{max}'");
        let group = |tag| format!("<xs:{tag} {occurs}>{out}</xs:{tag}>");
        let item = match head {
            "(" | "[" | "<" => {
                open.push(std::mem::take(&mut out));
                continue;
            }
            ")" => group("sequence"),
            "]" => group("choice"),
            ">" => group("all"),
            "skip" | "lax" | "strict" => format!("<xs:any processContents='{head}' {occurs}/>"),
            name => format!("<xs:element name='{name}' type='xs:string' {occurs}/>"),
        };
        if matches!(head, ")" | "]" | ">") {
            out = open.pop().unwrap();
        }
        out.push_str(&item);
    }
    root(&out)
}

/// `RULE PATH` for each finding.
fn findings(reader: &Xml, writer: &Xml) -> String {
    let found = reader.incompatibilities(writer, Policy::Strict);
    found.iter().map(|each| format!("{} {}", each.rule, each.path)).collect::<Vec<_>>().join(", ")
}
