//! Bounds the time and the stack that validation takes, from the graph alone.
//!
//! Not here: repeated work across levels of a payload, which the library memoises.

use super::graph::{Graph, Id};
use crate::format::InvalidSchema;
use crate::limits::PAYLOAD_DEPTH_MAX;

/// The subschemas that one schema applies to a single value, with repetitions.
pub(super) const EXPANSION_MAX: usize = 20_000;
/// The same, summed over all schemas with `unevaluated*`, each of which compiles its own copy.
const UNEVALUATED_EXPANSION_MAX: usize = 100_000;
/// The chain of in-place subschemas under `unevaluated*`, which the library compiles recursively.
const UNEVALUATED_DEPTH_MAX: usize = 32;
/// The subschemas that are being evaluated at once, each of which takes stack.
const EVALUATION_DEPTH_MAX: usize = 512;
/// The nesting of payloads that every schema must be able to validate.
const PAYLOAD_DEPTH_MIN: usize = 16;

/// All nodes, each after the targets of its in-place edges.
///
/// # Errors
/// If those edges form a cycle, on which validation would not end.
pub(super) fn in_place_order(graph: &Graph) -> Result<Vec<Id>, InvalidSchema> {
    #[derive(Clone, Copy)]
    enum State {
        New,
        Open,
        Done,
    }
    let mut states = vec![State::New; graph.nodes.len()];
    let mut order = Vec::with_capacity(graph.nodes.len());
    let mut pending: Vec<_> = (0..graph.nodes.len()).rev().map(|at| (Id(at), false)).collect();
    while let Some((id, is_leaving)) = pending.pop() {
        match states[id.0] {
            State::Done => {}
            State::Open if is_leaving => {
                states[id.0] = State::Done;
                order.push(id);
            }
            State::Open => {
                let reason = "$ref forms a cycle that passes through no property or item";
                return Err(InvalidSchema(reason.to_owned()));
            }
            State::New => {
                states[id.0] = State::Open;
                pending.push((id, true));
                pending.extend(graph[id].in_place().map(|target| (target, false)));
            }
        }
    }
    Ok(order)
}

/// Checks what `unevaluated*` adds to the size of the validator and the stack of its compiler.
pub(super) fn check_unevaluated(graph: &Graph) -> Result<(), InvalidSchema> {
    let mut depths: Vec<usize> = Vec::with_capacity(graph.nodes.len());
    for node in &graph.nodes {
        let depth = node.in_place().map(|id| 1 + depths[id.0]).max().unwrap_or(0);
        if node.has_unevaluated() && depth > UNEVALUATED_DEPTH_MAX {
            return Err(InvalidSchema(format!(
                "allOf, anyOf, oneOf and $ref are chained more than {UNEVALUATED_DEPTH_MAX} deep \
                 beside unevaluatedProperties or unevaluatedItems"
            )));
        }
        depths.push(depth);
    }
    let nodes = graph.nodes.iter().filter(|node| node.has_unevaluated());
    if nodes.map(|node| node.expansion).sum::<usize>() <= UNEVALUATED_EXPANSION_MAX {
        return Ok(());
    }
    Err(InvalidSchema(format!(
        "unevaluatedProperties and unevaluatedItems apply more than \
         {UNEVALUATED_EXPANSION_MAX} subschemas in total"
    )))
}

/// The nesting of a payload up to which any node validates within [`EVALUATION_DEPTH_MAX`].
///
/// # Errors
/// If that is less than [`PAYLOAD_DEPTH_MIN`].
pub(super) fn payload_depth_max(graph: &Graph) -> Result<usize, InvalidSchema> {
    let edges: Vec<(Vec<Id>, Vec<Id>)> = graph
        .nodes
        .iter()
        .map(|node| (node.in_place().collect(), node.nested().collect()))
        .collect();
    let deepest = |ids: &[Id], of: &[usize]| ids.iter().map(|id| of[id.0]).max().unwrap_or(0);
    // For each node, the depth of its evaluation on a value that is one level flatter.
    let mut flatter = vec![0; edges.len()];
    for payload_depth in 0..=PAYLOAD_DEPTH_MAX {
        let mut depths = Vec::with_capacity(edges.len());
        for (node, (in_place, nested)) in graph.nodes.iter().zip(&edges) {
            let own = 1 + usize::from(node.has_unevaluated());
            depths.push(own + deepest(in_place, &depths).max(deepest(nested, &flatter)));
        }
        if depths.iter().any(|depth| *depth > EVALUATION_DEPTH_MAX) {
            if payload_depth > PAYLOAD_DEPTH_MIN {
                return Ok(payload_depth - 1);
            }
            return Err(InvalidSchema(format!(
                "allOf, anyOf, oneOf and $ref are chained more than {EVALUATION_DEPTH_MAX} deep \
                 within {PAYLOAD_DEPTH_MIN} levels of a payload"
            )));
        }
        if depths == flatter {
            break;
        }
        flatter = depths;
    }
    Ok(PAYLOAD_DEPTH_MAX)
}
