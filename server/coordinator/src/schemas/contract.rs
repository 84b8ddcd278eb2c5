//! A schema's data contract: its metadata and its rules, how they are inherited, and when two are equal.
//!
//! Clients run the rules. Members that are unknown here are kept, and any JSON is tolerated.

use std::collections::HashSet;

use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::model::Config;

/// The size of a schema's `metadata`, and of its `ruleSet`.
pub const CONTRACT_BYTES_MAX: usize = 256 << 10;
/// The property in which Confluent's tools keep a version's own number.
pub(super) const VERSION: &str = "confluent:version";

/// Null stands for a part that is absent. An empty object differs from it only in that it inherits nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Contract {
    pub(super) metadata: Value,
    pub(super) rule_set: Value,
}

fn parse(json: Option<&str>) -> Value {
    json.and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
}

impl Contract {
    pub(super) fn new([metadata, rule_set]: [Option<&str>; 2]) -> Self {
        Self { metadata: parse(metadata), rule_set: parse(rule_set) }
    }

    /// The contract of a new version that follows one with `latest`.
    pub(super) fn inherit(&self, latest: Self, config: &Config) -> Self {
        let part = |own: &Value, latest: Value, layers: [&Option<Box<RawValue>>; 2]| {
            let [under, over] = layers.map(|json| parse(json.as_deref().map(RawValue::get)));
            merge(merge(under, if own.is_null() { latest } else { own.clone() }), over)
        };
        Self {
            metadata: part(
                &self.metadata,
                latest.metadata,
                [&config.default_metadata, &config.override_metadata],
            ),
            rule_set: part(
                &self.rule_set,
                latest.rule_set,
                [&config.default_rule_set, &config.override_rule_set],
            ),
        }
    }

    pub(super) fn has_rules(&self) -> bool {
        let mut lists = self.rule_set.as_object().into_iter().flat_map(|all| all.values());
        lists.any(|list| list.as_array().is_some_and(|rules| !rules.is_empty()))
    }

    pub(super) fn property(&self, name: &str) -> Option<String> {
        Some(&self.metadata["properties"][name]).filter(|value| !value.is_null()).map(text)
    }

    /// Updates or removes [`VERSION`], if it is present.
    pub(super) fn numbered(mut self, number: Option<i32>) -> Self {
        if let Some(Value::Object(properties)) = self.metadata.get_mut("properties")
            && properties.shift_remove(VERSION).is_some()
        {
            properties.extend(number.map(|number| (VERSION.into(), number.to_string().into())));
        }
        self
    }

    /// As it is stored, without empty parts.
    pub(super) fn trimmed(self) -> Self {
        let trim = |part: Value| if is_empty(&part) { Value::Null } else { part };
        Self { metadata: trim(self.metadata), rule_set: trim(self.rule_set) }
    }

    /// The form that is equal however a client library spells the contract.
    pub(super) fn canonical(mut self) -> Self {
        members(self.metadata.get_mut("properties")).for_each(|value| *value = text(value).into());
        members(self.metadata.get_mut("tags")).for_each(sort);
        self.metadata.get_mut("sensitive").into_iter().for_each(sort);
        let defaults = json!({"kind": "TRANSFORM", "mode": "WRITEREAD", "disabled": false});
        let rules = members(Some(&mut self.rule_set)).filter_map(Value::as_array_mut).flatten();
        for rule in rules.filter_map(Value::as_object_mut) {
            rule.retain(|name, value| !is_empty(value) && defaults[name] != *value);
            rule.get_mut("tags").into_iter().for_each(sort);
        }
        for part in
            [&mut self.metadata, &mut self.rule_set].into_iter().filter_map(Value::as_object_mut)
        {
            part.retain(|_, value| !is_empty(value));
        }
        self.trimmed()
    }
}

/// Whether two pairs of metadata and rules differ at most in spelling.
pub fn is_same_contract(pairs: [[&Option<Value>; 2]; 2]) -> bool {
    let [a, b] = pairs.map(|pair| {
        let [metadata, rule_set] = pair.map(|part| part.clone().unwrap_or_default());
        Contract { metadata, rule_set }.canonical()
    });
    a == b
}

fn text(value: &Value) -> String {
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

/// `over` replaces the properties, tagged paths and rules of the same name. Its rules run last.
fn merge(under: Value, over: Value) -> Value {
    let (mut merged, over) = match (under, over) {
        (Value::Object(under), Value::Object(over)) => (under, over),
        (only, Value::Null) | (_, only) => return only,
    };
    for (name, value) in over {
        match (merged.entry(name).or_insert(Value::Null), value) {
            (_, Value::Null) => {}
            (Value::Object(old), Value::Object(new)) => old.extend(new),
            (Value::Array(old), Value::Array(new)) => {
                let key = |item: &Value| text(item.get("name").unwrap_or(item));
                let replaced: HashSet<_> = new.iter().map(key).collect();
                old.retain(|item| !replaced.contains(&key(item)));
                old.extend(new);
            }
            (old, new) => *old = new,
        }
    }
    merged.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise each restart of a producer would add a version.
    #[test]
    fn inheriting_twice_changes_nothing() {
        let lists = ["", "a", "b", "ab", "ba", "ca", "abc"];
        let rules = |names: &str, expr: &str| {
            let rules: Value =
                names.chars().map(|name| json!({"name": name, "expr": expr})).collect();
            json!({"domainRules": rules})
        };
        for (under, over) in lists.into_iter().flat_map(|a| lists.map(|b| (a, b))) {
            let config =
                json!({"defaultRuleSet": rules(under, "1"), "overrideRuleSet": rules(over, "3")});
            let config = serde_json::from_value(config).unwrap();
            for own in lists {
                let given = Contract { rule_set: rules(own, "2"), ..Contract::default() };
                let first = given.inherit(Contract::default(), &config);
                for rule in first.rule_set["domainRules"].as_array().unwrap() {
                    let layer =
                        [under, own, over].iter().rposition(|it| it.contains(&text(&rule["name"])));
                    assert_eq!(rule["expr"], (layer.unwrap() + 1).to_string());
                }
                assert_eq!(Contract::default().inherit(first.clone(), &config), first);
            }
        }
    }
}
