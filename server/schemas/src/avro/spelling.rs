//! The stored text of a schema, and the form that is equal for all of its spellings.
//!
//! Clients rewrite a schema before they look it up: Java drops inherited namespaces, shortens names
//! and writes `"string"` for `{"type": "string"}`. Unlike Avro's Parsing Canonical Form, the identity
//! keeps defaults, docs, aliases and custom attributes.

use serde_json::{Map, Value};

use super::graph::{primitive, qualify, split_name};
use crate::json_text;

/// JSON with spaces in place of the `//` and `/* */` comments that Avro's Java parser allows. Positions stay the same.
pub fn without_comments(text: &str) -> String {
    let (mut is_in_string, mut is_escaped) = (false, false);
    let (mut plain, mut rest) = (String::with_capacity(text.len()), text);
    while let Some(c) = rest.chars().next() {
        let length = match rest.as_bytes() {
            [b'/', b'/', ..] if !is_in_string => rest.find(['\n', '\r']).unwrap_or(rest.len()),
            [b'/', b'*', ..] if !is_in_string => match rest[2..].find("*/") {
                Some(end) => end + 4,
                None => break,
            },
            _ => {
                is_in_string ^= c == '"' && !is_escaped;
                is_escaped = c == '\\' && !is_escaped;
                plain.push(c);
                rest = &rest[c.len_utf8()..];
                continue;
            }
        };
        plain.extend(rest[..length].bytes().map(|byte| if byte == b'\n' { '\n' } else { ' ' }));
        rest = &rest[length..];
    }
    plain + rest
}

/// Valid JSON without the whitespace between tokens. Numbers and strings stay as they were written.
pub(super) fn compact(text: &str) -> String {
    let (mut is_in_string, mut is_escaped) = (false, false);
    let mut compact = text.to_owned();
    compact.retain(|c| {
        is_in_string ^= c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_in_string || !c.is_ascii_whitespace()
    });
    compact
}

/// `text` is a valid schema.
pub(super) fn identity(text: &str) -> Vec<u8> {
    let mut schema = json_text::parse(text).expect("the text was parsed before it was stored");
    normalize(&mut schema, "");
    json_text::canonical(schema)
}

/// Whether two definitions of one type differ at most in how they spell its name.
pub(super) fn is_same_definition(a: &Map<String, Value>, b: &Map<String, Value>) -> bool {
    let is_name = |key: &str| key == "name" || key == "namespace";
    let covers = |a: &Map<String, Value>, b: &Map<String, Value>| {
        a.iter().all(|(key, value)| is_name(key) || b.get(key) == Some(value))
    };
    covers(b, a) && covers(a, b)
}

/// Writes every name in full, and a type without attributes as its name.
pub(super) fn normalize(schema: &mut Value, namespace: &str) {
    match schema {
        Value::String(name) if primitive(name).is_none() => *name = qualify(name, namespace),
        Value::Array(branches) => branches.iter_mut().for_each(|each| normalize(each, namespace)),
        Value::Object(object) => {
            let inner = match object.get("type").and_then(Value::as_str) {
                Some("record" | "error" | "enum" | "fixed") => {
                    return normalize_definition(object, namespace);
                }
                Some("array") => "items",
                Some("map") => "values",
                _ => "type",
            };
            let is_bare = object.len() == 1;
            if let Some(inner) = object.get_mut(inner) {
                normalize(inner, namespace);
                if is_bare {
                    *schema = inner.take();
                }
            }
        }
        _ => {}
    }
}

fn normalize_definition(object: &mut Map<String, Value>, outer: &str) {
    let own = object.remove("namespace");
    let name = object.get("name").and_then(Value::as_str).unwrap_or_default();
    let full = qualify(name, own.as_ref().and_then(Value::as_str).unwrap_or(outer));
    let namespace = split_name(&full).0;
    for alias in items(object, "aliases") {
        if let Value::String(alias) = alias {
            *alias = qualify(alias, namespace);
        }
    }
    if matches!(object.get("type").and_then(Value::as_str), Some("record" | "error")) {
        for schema in items(object, "fields").filter_map(|field| field.get_mut("type")) {
            normalize(schema, namespace);
        }
    }
    object.insert("name".to_owned(), full.into());
}

fn items<'a>(object: &'a mut Map<String, Value>, key: &str) -> impl Iterator<Item = &'a mut Value> {
    object.get_mut(key).and_then(Value::as_array_mut).into_iter().flatten()
}
