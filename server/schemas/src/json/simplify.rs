//! Reduces a graph to what validation and comparison need.
//!
//! A schema that only refers to another is replaced by it, unreachable nodes are dropped, and
//! `unevaluated*` becomes `additionalProperties` or `items` where that means the same.

use std::collections::BTreeSet;
use std::mem;

use super::bounds::{self, EXPANSION_MAX};
use super::graph::{Graph, Id, Node, Property};
use super::types::Types;
use crate::format::InvalidSchema;

/// The nodes and bytes of property names that rewriting `unevaluatedProperties` may visit.
const REWRITE_STEPS_MAX: usize = 1_000_000;

/// Simplifies `graph` and establishes its invariant.
///
/// # Errors
/// If references form a cycle in place, or expand beyond [`EXPANSION_MAX`].
pub(super) fn simplify(graph: &mut Graph) -> Result<(), InvalidSchema> {
    let order = bounds::in_place_order(graph)?;
    let mut aliases: Vec<Id> = (0..graph.nodes.len()).map(Id).collect();
    for id in &order {
        let node = &mut graph.nodes[id.0];
        node.redirect(|target| aliases[target.0]);
        if let Some(alias) = alias_of(node) {
            aliases[id.0] = alias;
        }
    }
    redirect(graph, &aliases);
    keep_reachable(graph, &order);
    let mut steps_left = REWRITE_STEPS_MAX;
    for index in 0..graph.nodes.len() {
        rewrite_unevaluated(graph, Id(index), &mut steps_left);
        summarize(graph, Id(index))?;
    }
    Ok(())
}

fn alias_of(node: &Node) -> Option<Id> {
    if node.not == Some(Id::ANY) || node.values.as_ref().is_some_and(Vec::is_empty) {
        return Some(Id::NEVER);
    }
    let is_alias =
        node.all_of.len() < 2 && *node == Node { all_of: node.all_of.clone(), ..Node::default() };
    is_alias.then(|| node.all_of.first().copied().unwrap_or(Id::ANY))
}

fn redirect(graph: &mut Graph, to: &[Id]) {
    graph.root = to[graph.root.0];
    for node in &mut graph.nodes {
        node.redirect(|id| to[id.0]);
    }
}

/// Keeps the nodes that the root reaches, in `order`, which begins with the two constants.
fn keep_reachable(graph: &mut Graph, order: &[Id]) {
    let mut is_reached = vec![false; graph.nodes.len()];
    let mut pending = vec![Id::ANY, Id::NEVER, graph.root];
    while let Some(id) = pending.pop() {
        if !mem::replace(&mut is_reached[id.0], true) {
            pending.extend(graph[id].children());
        }
    }
    let mut moved = vec![Id::NEVER; graph.nodes.len()];
    let mut kept = Vec::new();
    for id in order.iter().filter(|id| is_reached[id.0]) {
        moved[id.0] = Id(kept.len());
        kept.push(mem::take(&mut graph.nodes[id.0]));
    }
    kept.shrink_to_fit();
    graph.nodes = kept;
    redirect(graph, &moved);
}

fn summarize(graph: &mut Graph, id: Id) -> Result<(), InvalidSchema> {
    let node = &graph[id];
    let mut types = node.declared.unwrap_or(Types::ALL) & graph.common_types(&node.all_of);
    if let Some(values) = &node.values {
        types = types & values.iter().map(Types::of).collect();
    }
    for sum in node.sums() {
        types = types & sum.iter().map(|each| graph[*each].types()).collect();
    }
    // `unevaluated*` evaluates the subschemas twice, and `compile` refers to such a node twice.
    let passes = if node.has_unevaluated() { 4 } else { 1 };
    let expansion = passes * node.in_place().map(|each| 1 + graph[each].expansion).sum::<usize>();
    if expansion > EXPANSION_MAX {
        return Err(InvalidSchema(format!(
            "allOf, anyOf, oneOf and $ref apply more than {EXPANSION_MAX} subschemas to one value"
        )));
    }
    let node = &mut graph.nodes[id.0];
    (node.excluded, node.expansion) = (Some(Types::ALL - types), expansion);
    Ok(())
}

fn rewrite_unevaluated(graph: &mut Graph, id: Id, steps_left: &mut usize) {
    let node = &graph[id];
    if !node.has_unevaluated() || *steps_left == 0 {
        return;
    }
    let conjuncts = graph.conjuncts(node.all_of.iter().copied());
    let inner = || conjuncts.iter().map(|id| &graph[*id]);
    let names = || inner().flat_map(|each| &each.properties).map(|each| &each.name);
    let edges: usize = inner().map(|each| 1 + each.all_of.len()).sum();
    let steps = edges + names().map(|name| 1 + name.len()).sum::<usize>();
    *steps_left = steps_left.saturating_sub(steps);
    let is_unconditional = |each: &Node| {
        each.sums().next().is_none() && each.condition.is_none() && each.dependents.is_empty()
    };
    if !inner().chain([node]).all(is_unconditional) {
        return;
    }
    let covers_properties =
        inner().any(|each| each.additional.or(each.unevaluated_properties).is_some());
    let has_patterns = inner().any(|each| !each.patterns.is_empty());
    let has_item_keywords = node.contains.is_some()
        || inner().any(|each| {
            !each.prefix.is_empty()
                || each.items.or(each.contains).or(each.unevaluated_items).is_some()
        });
    let inherited: BTreeSet<String> =
        names().filter(|name| node.property(name).is_none()).cloned().collect();
    let node = &mut graph.nodes[id.0];
    if !has_item_keywords {
        node.items = node.items.or(node.unevaluated_items.take());
    }
    if covers_properties || node.additional.is_some() {
        node.unevaluated_properties = None;
    } else if !has_patterns && let Some(rest) = node.unevaluated_properties.take() {
        node.additional = Some(rest);
        let allow = |name| Property { name, schema: Id::ANY, position: 0, has_default: false };
        node.properties.extend(inherited.into_iter().map(allow));
        node.properties.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    }
}
