//! Applies subschemas for a schema whose `patternProperties` the library cannot match.
//!
//! The library still checks each node's own assertions. Nothing is memoised, so every visit is charged to the step budget.

use serde_json::{Map, Value};

use super::graph::{Id, Node};
use super::{Json, steps};

/// The cost of applying one subschema.
const VISIT_STEPS: usize = 16;

/// Whether `value` is valid under a node. It is left as it was.
pub(super) fn accepts(schema: &Json, id: Id, value: &mut Value) -> bool {
    evaluate(schema, id, value).is_some()
}

/// If `value` is valid, which of its members or items the node has evaluated.
fn evaluate(schema: &Json, id: Id, value: &mut Value) -> Option<Vec<bool>> {
    if id <= Id::NEVER {
        return (id == Id::ANY).then(Vec::new);
    }
    let node = &schema.graph[id];
    let count = value.as_array().map(Vec::len).or(value.as_object().map(Map::len)).unwrap_or(0);
    let read =
        if node.assertions.is_empty() && node.values.is_none() { count } else { size(value) };
    steps::spend(VISIT_STEPS + read + node.dependents.len())?;
    schema.parts()?.accepts(id, value).then_some(())?;
    let mut evaluated = vec![false; count];
    in_place(schema, node, value, &mut evaluated)?;
    match value {
        Value::Object(all) => members(schema, node, all, &mut evaluated)?,
        Value::Array(all) => items(schema, node, all, &mut evaluated)?,
        _ => {}
    }
    Some(evaluated)
}

/// The steps for reading all of a value.
fn size(value: &Value) -> usize {
    1 + match value {
        Value::String(text) => text.len() / 4,
        Value::Array(items) => items.iter().map(size).sum(),
        Value::Object(members) => members.iter().map(|(name, it)| name.len() / 4 + size(it)).sum(),
        _ => 0,
    }
}

fn in_place(schema: &Json, node: &Node, value: &mut Value, evaluated: &mut [bool]) -> Option<()> {
    if node.not.is_some_and(|not| accepts(schema, not, value)) {
        return None;
    }
    let dependents = node.dependents.iter().filter(|each| value.get(&each.0).is_some());
    let dependents: Vec<Id> = dependents.map(|each| each.1).collect();
    let mut apply = |id: Id| {
        let inner = evaluate(schema, id, value)?;
        evaluated.iter_mut().zip(inner).for_each(|(own, inner)| *own |= inner);
        Some(())
    };
    for id in node.all_of.iter().chain(&dependents) {
        apply(*id)?;
    }
    if let Some([test, then, other]) = node.condition {
        let branch = if apply(test).is_some() { then } else { other };
        apply(branch)?;
    }
    for (alternatives, max) in [(&node.any_of, usize::MAX), (&node.one_of, 1)] {
        let count = alternatives.iter().filter_map(|id| apply(*id)).count();
        (alternatives.is_empty() || (1..=max).contains(&count)).then_some(())?;
    }
    Some(())
}

fn members(
    schema: &Json,
    node: &Node,
    members: &mut Map<String, Value>,
    evaluated: &mut [bool],
) -> Option<()> {
    for ((name, member), is_evaluated) in members.iter_mut().zip(evaluated) {
        if let Some(names) = node.names {
            steps::spend(name.len() / 4)?;
            evaluate(schema, names, &mut name.as_str().into())?;
        }
        let applied = schema.member_schemas(node, name);
        let rest = node.unevaluated_properties.filter(|_| applied.is_empty() && !*is_evaluated);
        for id in applied.into_iter().chain(rest) {
            evaluate(schema, id, member)?;
            *is_evaluated = true;
        }
    }
    Some(())
}

fn items(schema: &Json, node: &Node, items: &mut [Value], evaluated: &mut [bool]) -> Option<()> {
    let mut contained = 0.0;
    for (index, (item, is_evaluated)) in items.iter_mut().zip(evaluated).enumerate() {
        if node.contains.is_some_and(|id| accepts(schema, id, item)) {
            (contained, *is_evaluated) = (contained + 1.0, true);
        }
        if let Some(id) = node.item(index).or(node.unevaluated_items.filter(|_| !*is_evaluated)) {
            evaluate(schema, id, item)?;
            *is_evaluated = true;
        }
    }
    let bound = |keyword| node.assertion(keyword).and_then(Value::as_f64);
    let allowed = bound("minContains").unwrap_or(1.0)..=bound("maxContains").unwrap_or(f64::MAX);
    (node.contains.is_none() || allowed.contains(&contained)).then_some(())
}
