//! A schema's data contract: its metadata and its rules, and how they are inherited.
//!
//! Clients run the rules. Members that are unknown here are kept, and any JSON is tolerated.
//!
//! Not here: when two are equal (`server/schemas/src/contract.rs`).

use std::collections::HashSet;

use jangbu_schemas::contract::{canonical, text, trim};
use serde_json::Value;
use serde_json::value::RawValue;

use super::model::Config;
use super::similar::hash;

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
        Self { metadata: trim(self.metadata), rule_set: trim(self.rule_set) }
    }

    pub(super) fn canonical(self) -> Self {
        let [metadata, rule_set] = canonical([self.metadata, self.rule_set]);
        Self { metadata, rule_set }
    }

    /// The form that is equal for all spellings and version numbers.
    pub(super) fn comparable(self) -> Self {
        self.numbered(None).canonical()
    }

    /// A hash of the [comparable](Self::comparable) form.
    pub(super) fn fingerprint(&self) -> u64 {
        let Self { metadata, rule_set } = self.clone().comparable();
        let mut both = Value::Array(vec![metadata, rule_set]);
        both.sort_all_objects();
        hash(both.to_string())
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
    use serde_json::json;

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
