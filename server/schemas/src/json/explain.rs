//! Finds where an invalid value breaks its schema.
//!
//! The library's own report of a failed `anyOf` copies the value for every error in every
//! alternative, and stops at the `anyOf`. So this walks down to one failing subschema, into the
//! alternative that was evidently meant, and asks the library only about that subschema.

use serde_json::Value;

use super::graph::{Id, Node};
use super::types::Types;
use super::{Json, excerpt, member_step, push_step};
use crate::format::Violation;

/// Each step validates up to the whole payload again; this bounds the bytes of all steps.
const REVISITED_BYTES_MAX: usize = 32 << 20;
/// The steps that a payload of any size gets.
const STEPS_MIN: usize = 8;
pub(super) const MISMATCH: &str = "the value does not match the schema";

enum Step {
    /// The fault is under this schema and value, which extend the path by this text.
    Into(Id, Value, String),
    Reason(String),
}

/// Explains why `value` is invalid.
pub(super) fn explain(schema: &Json, mut value: Value, payload_bytes: usize) -> Violation {
    let (mut id, mut path) = (schema.graph.root, "$".to_owned());
    for _ in 0..STEPS_MIN + REVISITED_BYTES_MAX / payload_bytes.max(1) {
        match step(schema, id, &mut value) {
            Step::Into(inner, part, text) => {
                push_step(&mut path, &text);
                (id, value) = (inner, part);
            }
            Step::Reason(reason) => return Violation { path, reason },
        }
    }
    Violation { path, reason: MISMATCH.to_owned() }
}

fn step(schema: &Json, id: Id, value: &mut Value) -> Step {
    let node = &schema.graph[id];
    if node.types().is_empty() {
        return Step::Reason("the schema allows no value here".to_owned());
    }
    if node.values.is_none() && !node.types().overlaps(Types::of(value)) {
        return Step::Reason(format!("expected {}, found {}", node.types(), Types::of(value)));
    }
    (in_members(schema, node, value))
        .or_else(|| in_items(schema, node, value))
        .or_else(|| in_conjuncts(schema, node, value))
        .or_else(|| in_alternatives(schema, node, value))
        .unwrap_or_else(|| {
            let reason = schema.parts().and_then(|parts| parts.describe(id, value));
            Step::Reason(reason.unwrap_or_else(|| MISMATCH.to_owned()))
        })
}

fn in_members(schema: &Json, node: &Node, value: &mut Value) -> Option<Step> {
    let members = value.as_object_mut()?;
    if let Some(name) = node.required.iter().find(|name| !members.contains_key(*name)) {
        return Some(Step::Reason(format!(
            "the required property \"{}\" is missing",
            excerpt(name)
        )));
    }
    members.iter_mut().find_map(|(name, member)| {
        if node.names.is_some_and(|names| !schema.accepts(names, &mut name.as_str().into())) {
            let reason = format!("the name \"{}\" does not match propertyNames", excerpt(name));
            return Some(Step::Reason(reason));
        }
        let mut applied = schema.member_schemas(node, name).into_iter();
        let failed = applied.find(|id| !schema.accepts(*id, member))?;
        Some(Step::Into(failed, member.take(), member_step(name)))
    })
}

fn in_items(schema: &Json, node: &Node, value: &mut Value) -> Option<Step> {
    value.as_array_mut()?.iter_mut().enumerate().find_map(|(index, item)| {
        let failed = node.item(index).filter(|id| !schema.accepts(*id, item))?;
        Some(Step::Into(failed, item.take(), format!("[{index}]")))
    })
}

fn in_conjuncts(schema: &Json, node: &Node, value: &mut Value) -> Option<Step> {
    if node.not.is_some_and(|not| schema.accepts(not, value)) {
        return Some(Step::Reason("the value matches the schema under \"not\"".to_owned()));
    }
    let mut applied = node.all_of.clone();
    applied.extend(
        node.dependents.iter().filter(|each| value.get(&each.0).is_some()).map(|each| each.1),
    );
    if let Some([test, then, other]) = node.condition {
        applied.push(if schema.accepts(test, value) { then } else { other });
    }
    let failed = applied.into_iter().find(|id| !schema.accepts(*id, value))?;
    Some(Step::Into(failed, value.take(), String::new()))
}

fn in_alternatives(schema: &Json, node: &Node, value: &mut Value) -> Option<Step> {
    if node.one_of.iter().filter(|id| schema.accepts(**id, value)).nth(1).is_some() {
        return Some(Step::Reason("the value matches more than one alternative of oneOf".into()));
    }
    let sum = node.sums().find(|sum| !sum.iter().any(|id| schema.accepts(*id, value)))?;
    let mut meant = sum.to_vec();
    meant.retain(|id| schema.graph[*id].types().overlaps(Types::of(value)));
    if meant.len() > 1 {
        meant.retain(|id| has_tags_of(schema, *id, value));
    }
    Some(match meant[..] {
        [only] => Step::Into(only, value.take(), String::new()),
        _ => Step::Reason(format!("the value matches none of {} alternatives", sum.len())),
    })
}

/// Whether `value` agrees with each `const` or `enum` among the properties of a schema.
fn has_tags_of(schema: &Json, id: Id, value: &mut Value) -> bool {
    let graph = &schema.graph;
    (graph.conjuncts([id]).into_iter().flat_map(|id| &graph[id].properties))
        .filter(|property| graph[property.schema].values.is_some())
        .all(|tag| value.get_mut(&tag.name).is_none_or(|member| schema.accepts(tag.schema, member)))
}
