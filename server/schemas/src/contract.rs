//! When two data contracts are equal. A contract is a schema's metadata and its rules, in this order, and may be any JSON.

use serde_json::{Value, json};

/// Whether two contracts differ at most in spelling.
pub fn is_same_contract(pairs: [[&Option<Value>; 2]; 2]) -> bool {
    let [a, b] = pairs.map(|pair| canonical(pair.map(|part| part.clone().unwrap_or_default())));
    a == b
}

/// The form that is equal however a client library spells the contract.
pub fn canonical([mut metadata, mut rule_set]: [Value; 2]) -> [Value; 2] {
    members(metadata.get_mut("properties")).for_each(|value| *value = text(value).into());
    members(metadata.get_mut("tags")).for_each(sort);
    metadata.get_mut("sensitive").into_iter().for_each(sort);
    let defaults = json!({"kind": "TRANSFORM", "mode": "WRITEREAD", "disabled": false});
    let rules = members(Some(&mut rule_set)).filter_map(Value::as_array_mut).flatten();
    for rule in rules.filter_map(Value::as_object_mut) {
        rule.retain(|name, value| !is_empty(value) && defaults[name] != *value);
        rule.get_mut("tags").into_iter().for_each(sort);
    }
    for part in [&mut metadata, &mut rule_set].into_iter().filter_map(Value::as_object_mut) {
        part.retain(|_, value| !is_empty(value));
    }
    [metadata, rule_set].map(trim)
}

/// Null if a part of a contract is empty.
pub fn trim(part: Value) -> Value {
    if is_empty(&part) { Value::Null } else { part }
}

/// The value of a property: a string as it is, anything else as JSON.
pub fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn members(object: Option<&mut Value>) -> impl Iterator<Item = &mut Value> {
    object.and_then(Value::as_object_mut).into_iter().flat_map(|all| all.values_mut())
}

fn sort(set: &mut Value) {
    if let Value::Array(items) = set {
        items.sort_by_cached_key(text);
        items.dedup();
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.is_empty(),
        Value::Bool(_) | Value::Number(_) => false,
    }
}
