//! What remains of a schema after Avro's Java library has parsed and printed it, as a serializer does for a look-up.
//!
//! Invariant: schemas with the same references that are equal after [`reduce`] have the same [`outline`].
//!
//! Not here: spelling out names (`spelling.rs`). `tests/java/printed.txt` has Java's own output.

use std::collections::HashSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

use serde_json::{Map, Value};

use super::decode::double;
use super::graph::{primitive, qualify, split_name};

type Object = Map<String, Value>;

/// Java keeps these only on the types for which the specification defines them.
const RESERVED: [&str; 9] =
    ["aliases", "doc", "fields", "items", "name", "namespace", "size", "symbols", "values"];

fn own_attributes(keyword: &str) -> &'static [&'static str] {
    match keyword {
        "record" | "error" => &["aliases", "doc", "name", "fields"],
        "enum" => &["aliases", "doc", "name", "symbols"],
        "fixed" => &["aliases", "doc", "name", "size"],
        "array" => &["items"],
        "map" => &["values"],
        _ => &[],
    }
}

/// Removes what Java drops from a valid schema whose names are all in full.
pub(super) fn reduce(schema: &mut Value) {
    let object = match schema {
        Value::Array(branches) => return branches.iter_mut().for_each(reduce),
        Value::Object(object) => object,
        _ => return,
    };
    let keyword = text(object, "type").to_owned();
    let own = own_attributes(&keyword);
    object.retain(|name, value| match name.as_str() {
        "default" if keyword == "enum" => value.is_string(),
        name => own.contains(&name) || !RESERVED.contains(&name),
    });
    // Java prints an alias without a namespace as one in the namespace of its type.
    let namespace = split_name(text(object, "name")).0.to_owned();
    reduce_doc_and_aliases(object, &namespace);
    for (name, value) in object.iter_mut() {
        match (name.as_str(), value) {
            ("items" | "values", inner) => reduce(inner),
            ("fields", Value::Array(fields)) => {
                fields.iter_mut().filter_map(Value::as_object_mut).for_each(reduce_field);
            }
            _ => {}
        }
    }
    if object.len() == 1 {
        *schema = keyword.into();
    }
}

fn reduce_field(field: &mut Object) {
    reduce_doc_and_aliases(field, "");
    let Some(schema) = field.get_mut("type") else { return };
    reduce(schema);
    if matches!(keyword(schema), "float" | "double")
        && let Some(default) = field.get_mut("default")
        && let Some(text) = default.as_str()
        && let Some(number) = as_number(text)
    {
        *default = double(number);
    }
}

fn reduce_doc_and_aliases(object: &mut Object, namespace: &str) {
    object.retain(|name, value| name != "doc" || value.is_string());
    if let Some(Value::Array(aliases)) = object.get_mut("aliases") {
        let mut seen = HashSet::new();
        let full = aliases.iter().filter_map(Value::as_str).map(|it| qualify(it, namespace));
        *aliases = full.filter(|alias| seen.insert(alias.clone())).map(Value::from).collect();
    }
}

/// A hash of what Java keeps of a schema, except for order, namespaces and aliases. It tells most versions of a subject apart.
pub(super) fn outline(schema: &Value) -> u64 {
    if let Value::Array(branches) = schema {
        return branches.iter().map(outline).fold(0, u64::wrapping_add);
    }
    let keyword = keyword(schema);
    let own = if schema.is_object() { own_attributes(keyword) } else { &[] };
    let name = |named: &Value| hash_simple_name(named["name"].as_str().unwrap_or_default());
    let part = |attribute: &&str| match *attribute {
        "name" => name(schema),
        "items" | "values" => outline(&schema[*attribute]),
        "fields" => (schema["fields"].as_array().into_iter().flatten())
            .map(|field| {
                let parts = [name(field), outline(&field["type"]), doc(field), properties(field)];
                hash((parts, loosely(&field["default"])))
            })
            .fold(0, u64::wrapping_add),
        "doc" => doc(schema),
        "symbols" | "size" => loosely(&schema[*attribute]),
        _ => 0,
    };
    // A reference to a named type loses its attributes.
    let is_reference = own.is_empty() && primitive(keyword).is_none();
    let properties = if is_reference { 0 } else { properties(schema) };
    own.iter().map(part).fold(hash_simple_name(keyword).wrapping_add(properties), u64::wrapping_add)
}

fn doc(owner: &Value) -> u64 {
    owner["doc"].as_str().map_or(0, hash)
}

/// A hash of the attributes that mean nothing to Java's parser, and 0 if there are none.
fn properties(owner: &Value) -> u64 {
    let is_known =
        |name: &str| RESERVED.contains(&name) || ["default", "order", "type"].contains(&name);
    let all = owner.as_object().into_iter().flatten().filter(|(name, _)| !is_known(name));
    all.map(|(name, value)| hash((name, loosely(value)))).fold(0, u64::wrapping_add)
}

/// A hash that is equal for all spellings of a number, also as a string.
fn loosely(value: &Value) -> u64 {
    // The sum turns a negative zero into a positive one.
    let number = |it: f64| if it.is_finite() { hash((it + 0.0).to_bits()) } else { 0 };
    match value {
        Value::Null => 0,
        Value::Bool(flag) => hash(flag),
        Value::Number(it) => it.as_f64().map_or(0, number),
        Value::String(text) => as_number(text).map_or_else(|| hash(text), number),
        Value::Array(items) => items.iter().fold(0, |sum: u64, item| hash((sum, loosely(item)))),
        Value::Object(object) => {
            object.iter().map(|(name, it)| hash((name, loosely(it)))).fold(0, u64::wrapping_add)
        }
    }
}

/// As Java reads the default of a float or a double from a string.
fn as_number(text: &str) -> Option<f64> {
    text.trim().trim_end_matches(['f', 'F', 'd', 'D']).parse().ok()
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

pub(super) fn hash_simple_name(name: &str) -> u64 {
    hash(split_name(name).1)
}

/// The kind of a type, or the name that it refers to.
fn keyword(schema: &Value) -> &str {
    schema.as_str().or(schema["type"].as_str()).unwrap_or_default()
}

fn text<'a>(object: &'a Object, key: &str) -> &'a str {
    object.get(key).and_then(Value::as_str).unwrap_or_default()
}
