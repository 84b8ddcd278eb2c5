//! The body of `PUT /config`.
//!
//! Invariant: each field takes effect, is refused by name, or causes a warning. Unsupported fields are refused
//! only if the request has nothing else.

use std::collections::BTreeMap;

use jangbu_schemas::limits::NAME_BYTES_MAX;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Map, Value};

use super::input;
use jangbu_coordinator::schemas::{Change, Code, Config, Error, Request};

/// The size of one setting.
const VALUE_BYTES_MAX: usize = 64 << 10;
/// The fields that one message names.
const LISTED_MAX: usize = 16;
const LEVELS: &str =
    "NONE, BACKWARD, FORWARD, FULL, BACKWARD_TRANSITIVE, FORWARD_TRANSITIVE or FULL_TRANSITIVE";
/// The settings that `null` or an empty string removes. For the others, `null` has always meant no change.
const REMOVABLE: [&str; 10] = [
    "alias",
    "aliasForDeks",
    "compatibilityGroup",
    "defaultMetadata",
    "defaultRuleSet",
    "overrideMetadata",
    "overrideRuleSet",
    "validateFields",
    "validateNewSchemas",
    "validateRules",
];

type Fields = BTreeMap<String, Box<RawValue>>;

/// The change, and a warning if a part of it has no effect.
pub(super) fn change(subject: String, body: &[u8]) -> Result<(Change, Option<String>), Error> {
    if body.len() > 8 * VALUE_BYTES_MAX {
        return Err(Code::InvalidLevel.error("The config exceeds 512 KiB"));
    }
    let (mut config, mut unset, mut ignored) = (Config::default(), Vec::new(), Vec::new());
    let mut has_effect = false;
    for (name, value) in input::object::<Fields>(body, Code::InvalidLevel)? {
        let invalid =
            |expected| Code::InvalidLevel.error(format!("Invalid {name}: expected {expected}"));
        match value.get() {
            "null" | r#""""# if REMOVABLE.contains(&name.as_str()) => unset.push(name),
            "null" => {}
            json if set(&mut config, &name, json).map_err(invalid)? => has_effect = true,
            _ => ignored.push(name),
        }
    }
    if config.alias.as_ref().is_some_and(|target| subject.is_empty() || *target == subject) {
        return Err(
            Code::InvalidLevel.error("Invalid alias: set it on a subject, to another subject")
        );
    }
    if !has_effect && unset.is_empty() && config.normalize.is_none() {
        let nothing = || format!("Invalid compatibility: expected {LEVELS}");
        return Err(Code::InvalidLevel.error(unsupported(&ignored).unwrap_or_else(nothing)));
    }
    Ok((Change::SetConfig { subject, config, unset }, unsupported(&ignored)))
}

/// Returns whether the setting takes effect, or what its value should be.
fn set(config: &mut Config, name: &str, json: &str) -> Result<bool, &'static str> {
    let flag = || typed::<bool>(json).map(Some).ok_or("true or false");
    let text = || {
        let text = typed::<String>(json).filter(|text| text.len() <= NAME_BYTES_MAX);
        text.ok_or("a string of at most 1 KiB")
    };
    match name {
        "compatibility" | "compatibilityLevel" => {
            config.level.get_or_insert(input::named(&text()?).ok_or(LEVELS)?);
        }
        "compatibilityPolicy" => {
            config.policy = Some(input::named(&text()?).ok_or("STRICT or LENIENT")?)
        }
        "compatibilityGroup" => config.compatibility_group = Some(text()?),
        "alias" => config.alias = Some(input::subject(&text()?).map_err(|_| "a subject")?),
        "aliasForDeks" => config.alias_for_deks = Some(text()?),
        "normalize" => config.normalize = flag()?,
        "validateNewSchemas" => config.validate_new_schemas = flag()?,
        "validateFields" => config.validate_fields = flag()?,
        "validateRules" => config.validate_rules = flag()?,
        "defaultMetadata" => config.default_metadata = Some(metadata(json)?),
        "overrideMetadata" => config.override_metadata = Some(metadata(json)?),
        "defaultRuleSet" => config.default_rule_set = Some(rule_set(json)?),
        "overrideRuleSet" => config.override_rule_set = Some(rule_set(json)?),
        _ => return Ok(false),
    }
    Ok(!matches!(
        (name, json),
        ("normalize", "false") | ("validateFields" | "validateRules", "true") | ("aliasForDeks", _)
    ))
}

fn typed<T: DeserializeOwned>(json: &str) -> Option<T> {
    (json.len() <= VALUE_BYTES_MAX).then(|| serde_json::from_str(json).ok())?
}

/// A malformed layer would be merged into every new version, which clients then could not read.
fn layer(json: &str, is_valid: fn(&str, &Value) -> bool) -> Option<Box<RawValue>> {
    let members: Map<String, Value> = typed(json)?;
    let is_valid = members.iter().all(|(name, value)| value.is_null() || is_valid(name, value));
    to_raw_value(&members).ok().filter(|_| is_valid)
}

fn is_scalar(value: &Value) -> bool {
    !value.is_array() && !value.is_object()
}

fn is_list(value: &Value) -> bool {
    value.as_array().is_some_and(|items| items.iter().all(Value::is_string))
}

fn metadata(json: &str) -> Result<Box<RawValue>, &'static str> {
    let checked = layer(json, |name, value| match (name, value) {
        ("properties", Value::Object(all)) => all.values().all(is_scalar),
        ("tags", Value::Object(all)) => all.values().all(is_list),
        _ => name == "sensitive" && is_list(value),
    });
    checked.ok_or("an object of at most 64 KiB with properties, tags or sensitive")
}

fn rule_set(json: &str) -> Result<Box<RawValue>, &'static str> {
    fn is_rule(rule: &Value) -> bool {
        let is_flat = |value: &Value| {
            is_scalar(value)
                || is_list(value)
                || value.as_object().is_some_and(|all| all.values().all(is_scalar))
        };
        rule["name"].is_string() && rule.as_object().is_some_and(|all| all.values().all(is_flat))
    }
    let checked = layer(json, |name, value| match (name, value) {
        ("domainRules" | "migrationRules" | "encodingRules", Value::Array(rules)) => {
            rules.iter().all(is_rule)
        }
        _ => name == "enableAt" && value.is_string(),
    });
    checked.ok_or(
        "an object of at most 64 KiB with named domainRules, migrationRules or encodingRules",
    )
}

/// Printable ASCII, so that it fits a header and a log line.
fn unsupported(names: &[String]) -> Option<String> {
    let clean = |name: &String| {
        format!("{name:.64}")
            .replace(|c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c), "?")
    };
    let listed: Vec<_> = names.iter().take(LISTED_MAX).map(clean).collect();
    (!names.is_empty()).then(|| format!("not supported, and without effect: {}", listed.join(", ")))
}

/// The fields of a registration that edit the tags in its schema.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct TagEdits {
    schema_tags_to_add: Option<Box<RawValue>>,
    schema_tags_to_remove: Option<Box<RawValue>>,
    propagate_schema_tags: Option<Box<RawValue>>,
}

/// Names the fields in the `body` of `request` that are accepted without effect.
pub(super) fn warning(request: &Request, body: &[u8]) -> Option<String> {
    match request {
        Request::Change(Change::SetConfig { subject, .. }) => change(subject.clone(), body).ok()?.1,
        Request::Register { .. } => {
            let edits: TagEdits = input::object(body, Code::InvalidSchema).ok()?;
            let fields = [
                ("schemaTagsToAdd", edits.schema_tags_to_add),
                ("schemaTagsToRemove", edits.schema_tags_to_remove),
                ("propagateSchemaTags", edits.propagate_schema_tags),
            ];
            let used = fields.into_iter().filter_map(|(name, value)| {
                (!matches!(value?.get(), "false" | "[]")).then(|| name.to_owned())
            });
            unsupported(&used.collect::<Vec<_>>())
        }
        _ => None,
    }
}
