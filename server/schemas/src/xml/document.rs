//! Schema documents as trees: bounded parsing, and a form that ignores layout.

use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};
use roxmltree::{Document, Node};

use crate::limits::SCHEMA_DEPTH_MAX;

/// The attributes of one element, in a schema or a payload.
pub(super) const ATTRIBUTES_MAX: usize = 1_000;
/// The namespace declarations on an element of a schema and its ancestors.
const NAMESPACES_MAX: usize = 256;

/// `text` with spaces in place of its DOCTYPE, so that no entity is defined and positions stay the same.
///
/// An external DTD may add attributes, so it stays to be refused, unless it is W3C's own for schemas.
pub(super) fn without_doctype(text: &str) -> String {
    let text = jangbu_wire::text::without_mark(text);
    let mut reader = Reader::from_str(text);
    loop {
        let start = text.len() - reader.get_ref().len();
        match reader.read_event() {
            Ok(Event::Decl(_) | Event::Comment(_) | Event::PI(_) | Event::Text(_)) => {}
            Ok(Event::DocType(_)) => {
                let end = text.len() - reader.get_ref().len();
                let start = text[..=start].rfind('<').unwrap_or(start);
                let head =
                    text[start..end].split(['[', '>']).next().unwrap_or("").to_ascii_uppercase();
                if head.contains(['"', '\'']) && !head.contains("-//W3C//DTD XMLSCHEMA ") {
                    return text.to_owned();
                }
                let blank =
                    text[start..end].bytes().map(|byte| if byte == b'\n' { '\n' } else { ' ' });
                return text[..start].chars().chain(blank).chain(text[end..].chars()).collect();
            }
            _ => return text.to_owned(),
        }
    }
}

/// Parses a schema document.
pub(super) fn parse(text: &str) -> Result<Document<'_>, String> {
    check_shape(text)?;
    Document::parse(text).map_err(|error| format!("not well-formed XML: {error}"))
}

/// Refuses what would make the tree parser recurse deeply or take quadratic time.
fn check_shape(text: &str) -> Result<(), String> {
    let mut reader = Reader::from_str(text);
    // For each open element, the namespace declarations up to it.
    let mut open: Vec<usize> = Vec::new();
    loop {
        match reader.read_event() {
            Ok(Event::Start(tag)) => open.push(check_tag(&tag, &open)?),
            Ok(Event::Empty(tag)) => _ = check_tag(&tag, &open)?,
            Ok(Event::End(_)) => _ = open.pop(),
            Ok(Event::DocType(_)) => {
                return Err(
                    "an external or misplaced DTD is not allowed; remove the DOCTYPE".to_owned()
                );
            }
            Ok(Event::Eof) if open.is_empty() => return Ok(()),
            Ok(Event::Eof) => {
                return Err("not well-formed XML: an element is not closed".to_owned());
            }
            Ok(_) => {}
            Err(error) => {
                let at = reader.error_position();
                return Err(format!("not well-formed XML at byte {at}: {error}"));
            }
        }
    }
}

/// Returns the number of namespace declarations in scope.
fn check_tag(tag: &BytesStart<'_>, open: &[usize]) -> Result<usize, String> {
    if open.len() >= SCHEMA_DEPTH_MAX {
        return Err(format!("the schema is nested deeper than {SCHEMA_DEPTH_MAX} levels"));
    }
    let mut namespaces = open.last().copied().unwrap_or(0);
    for (index, attribute) in tag.attributes().with_checks(false).enumerate() {
        let attribute = attribute.map_err(|error| format!("not well-formed XML: {error}"))?;
        namespaces += usize::from(attribute.key.as_namespace_binding().is_some());
        if index >= ATTRIBUTES_MAX {
            return Err(format!("an element has more than {ATTRIBUTES_MAX} attributes"));
        } else if namespaces > NAMESPACES_MAX {
            return Err(format!("more than {NAMESPACES_MAX} namespace declarations are in scope"));
        }
    }
    Ok(namespaces)
}

/// The local name of a document's first element.
pub(super) fn root_name(text: &str) -> Option<String> {
    let mut reader = Reader::from_str(text);
    loop {
        match reader.read_event().ok()? {
            Event::Start(tag) | Event::Empty(tag) => {
                return String::from_utf8(tag.local_name().as_ref().to_vec()).ok();
            }
            Event::Eof => return None,
            _ => {}
        }
    }
}

/// The document without declaration, comments, processing instructions, layout and attribute order.
///
/// Prefixes count, because attribute values refer to them.
pub(super) fn canonical(document: &Document<'_>) -> Vec<u8> {
    let mut out = Vec::new();
    write_element(document.root_element(), &mut out);
    out
}

fn write_element(element: Node<'_, '_>, out: &mut Vec<u8>) {
    let inherited: Vec<_> = element.parent().iter().flat_map(Node::namespaces).collect();
    let mut namespaces: Vec<_> = element.namespaces().collect();
    if namespaces == inherited {
        namespaces.clear();
    }
    namespaces.retain(|each| !inherited.contains(each));
    namespaces.sort_by_key(|each| each.name());
    // A namespace is written as its smallest prefix, which stays short however often it is used.
    let prefix = |uri: Option<&str>| {
        let bound = element.namespaces().filter(|each| Some(each.uri()) == uri);
        let unbound = if uri.is_some_and(|uri| !uri.is_empty()) { "xml" } else { "-" };
        bound.map(|each| each.name().unwrap_or("")).min().unwrap_or(unbound)
    };
    write(b'<', &[prefix(element.tag_name().namespace()), element.tag_name().name()], out);
    for each in namespaces {
        write(b':', &[each.name().unwrap_or(""), each.uri()], out);
    }
    let mut attributes: Vec<_> = element
        .attributes()
        .map(|each| [prefix(each.namespace()), each.name(), each.value()])
        .collect();
    attributes.sort_unstable();
    for each in attributes {
        write(b'@', &each, out);
    }
    let mut text = String::new();
    for child in element.children() {
        if child.is_element() {
            write_text(&mut text, out);
            write_element(child, out);
        } else if child.is_text() {
            text.push_str(child.text().unwrap_or(""));
        }
    }
    write_text(&mut text, out);
    out.push(b'>');
}

fn write_text(text: &mut String, out: &mut Vec<u8>) {
    for word in text.split_ascii_whitespace() {
        write(b'"', &[word], out);
    }
    text.clear();
}

/// XML cannot contain NUL, so it ends each part.
fn write(mark: u8, parts: &[&str], out: &mut Vec<u8>) {
    out.push(mark);
    for part in parts {
        out.extend_from_slice(part.as_bytes());
        out.push(0);
    }
}
