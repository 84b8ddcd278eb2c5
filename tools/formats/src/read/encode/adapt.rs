//! Lossless changes to a row that a schema has rejected, each made only where the schema objects.

use bytes::Bytes;
use jangbu_schemas::Violation;
use serde_json::Value;

use super::{Fields, Target};

/// The changes to one row.
const CHANGES_MAX: usize = 1_000;

/// What may be changed, besides using a value's alternative.
pub(super) struct Adapter<'a> {
    /// Columns that are in the key, so the value's schema need not have them.
    pub(super) in_key: &'a [String],
    /// Whether a null member may be left out.
    pub(super) drops_nulls: bool,
}

impl Adapter<'_> {
    pub(super) fn encode(&self, target: &Target, mut fields: Fields) -> Result<Bytes, String> {
        let mut changes = 0;
        loop {
            let violation = match target.value(&fields.value, fields.is_text) {
                Ok(framed) => return Ok(framed),
                Err(violation) => violation,
            };
            changes += 1;
            if changes > CHANGES_MAX || !self.adapt(target, &mut fields, &violation) {
                return Err(target.explain(&violation));
            }
        }
    }

    /// Returns whether anything was changed.
    fn adapt(&self, target: &Target, fields: &mut Fields, violation: &Violation) -> bool {
        let Fields { value, is_text, alternatives } = fields;
        let is_absent =
            |value: &Value| self.drops_nulls && (value.is_null() || *is_text && value == "");
        let change = |value: &mut Value| match alternatives.iter().find(|(from, _)| from == value) {
            Some((_, to)) => {
                value.clone_from(to);
                Outcome::Changed
            }
            None if is_absent(value) => Outcome::Remove,
            None => Outcome::Unchanged,
        };
        let path = violation.path.strip_prefix('$').unwrap_or(&violation.path);
        if apply(value, path, &change) == Outcome::Changed {
            return true;
        }
        let Value::Object(object) = value else { return false };
        let count = object.len();
        object.retain(|name, value| {
            let is_named = path.contains(name) || violation.reason.contains(name);
            !is_named
                || target.has_column(name)
                || !(self.in_key.contains(name) || is_absent(value))
        });
        object.len() < count
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Unchanged,
    Changed,
    /// Remove the value from its object.
    Remove,
}

/// Calls `change` on the value at `path`, such as `.legs[2].fare`. An index stands for all items of its array.
fn apply(value: &mut Value, path: &str, change: &impl Fn(&mut Value) -> Outcome) -> Outcome {
    let is_changed = match value {
        _ if path.is_empty() => return change(value),
        Value::Array(items) => path.split_once(']').is_some_and(|(_, rest)| {
            let outcomes = items.iter_mut().map(|item| apply(item, rest, change));
            outcomes.filter(|outcome| *outcome == Outcome::Changed).count() > 0
        }),
        Value::Object(object) => {
            let steps = object.keys().filter_map(|name| Some((name, after_member(path, name)?)));
            let step = steps.min_by_key(|(_, rest)| rest.len());
            let Some((name, rest)) = step.map(|(name, rest)| (name.clone(), rest)) else {
                return Outcome::Unchanged;
            };
            match apply(&mut object[&name], rest, change) {
                Outcome::Remove => object.shift_remove(&name).is_some(),
                outcome => outcome == Outcome::Changed,
            }
        }
        _ => false,
    };
    if is_changed { Outcome::Changed } else { Outcome::Unchanged }
}

/// The rest of a path that begins with the member `name`.
fn after_member<'a>(path: &'a str, name: &str) -> Option<&'a str> {
    [(".", ""), ("[\"", "\"]"), ("['", "']"), ("[", "]")].into_iter().find_map(|(open, close)| {
        let rest = path.strip_prefix(open)?.strip_prefix(name)?.strip_prefix(close)?;
        (rest.is_empty() || rest.starts_with(['.', '['])).then_some(rest)
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::{Outcome, apply};

    #[test]
    fn a_change_reaches_only_its_path_in_every_item() {
        let remove = |value: &mut Value| match value {
            Value::Null => Outcome::Remove,
            _ => Outcome::Unchanged,
        };
        let mut row = json!({"a": null, "a b": [{"c": null, "d": null}, {"c": 1}, {"c": null}]});
        assert_eq!(apply(&mut row, "[\"a b\"][0].c", &remove), Outcome::Changed);
        assert_eq!(row, json!({"a": null, "a b": [{"d": null}, {"c": 1}, {}]}));
        assert_eq!(apply(&mut row, ".ab", &remove), Outcome::Unchanged);
    }
}
