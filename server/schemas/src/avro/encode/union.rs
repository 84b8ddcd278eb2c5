//! Chooses the branch of a union for a JSON value.
//!
//! The branches that keep the value as it is are tried first, in the schema's order, then those that
//! convert it. Last comes Avro's own notation, `{"type name": value}`, which selects a branch where
//! the plain value is ambiguous. In [`Notation::Standard`] it comes first.

use serde_json::Value;

use super::scalar::{describe, is_float};
use super::{Encoder, Notation};
use crate::avro::fault::{Fault, clip};
use crate::avro::graph::{Graph, Id, Kind, Logical, Node, Union};
use crate::avro::wire::put_count;

const WRAPPED_RANK: u8 = 3;
/// The branches that a message lists.
const LISTED_MAX: usize = 8;

#[derive(Debug, Clone, Copy)]
pub(super) struct Choice {
    pub(super) branch: usize,
    /// The value is the only member of an object.
    pub(super) is_wrapped: bool,
}

/// A rank, a branch, and the value for it.
type Candidate<'a> = (u8, Choice, &'a Value);

impl Encoder<'_> {
    pub(super) fn union(
        &mut self,
        id: Id,
        union: &Union,
        value: &Value,
        how: Notation,
        depth: usize,
    ) -> Result<(), Fault> {
        let key = (id, std::ptr::from_ref(value).addr());
        if value.is_object()
            && let Some(&choice) = self.choices.get(&key)
        {
            let inner = only_member(value).filter(|_| choice.is_wrapped);
            let value = inner.map_or(value, |(_, inner)| inner);
            return self.branch(union, choice.branch, value, how, depth);
        }
        self.spend(union.branches.len() / 4)?;
        let candidates = candidates(self.graph, union, value, how);
        let is_ambiguous = value.is_object() && candidates.len() > 1;
        let Some((choice, result)) = self.first_match(union, candidates, how, depth) else {
            return Err(no_branch(self.graph, union, value));
        };
        if is_ambiguous {
            self.choices.insert(key, choice);
        }
        result
    }

    /// Encodes the best candidate that matches, or else returns the error of the one that got
    /// furthest. `None` if there are no candidates.
    pub(super) fn first_match(
        &mut self,
        union: &Union,
        mut candidates: Vec<Candidate<'_>>,
        how: Notation,
        depth: usize,
    ) -> Option<(Choice, Result<(), Fault>)> {
        candidates.sort_by_key(|&(rank, ..)| rank);
        let start = self.out.len();
        let mut furthest: Option<(Choice, Fault)> = None;
        for (_, choice, value) in candidates {
            match self.branch(union, choice.branch, value, how, depth) {
                Err(fault) if self.steps_left > 0 => {
                    self.out.truncate(start);
                    let is_further = |(_, other): &(Choice, Fault)| fault.depth() > other.depth();
                    if choice.is_wrapped || furthest.as_ref().is_none_or(is_further) {
                        furthest = Some((choice, fault));
                    }
                }
                result => return Some((choice, result)),
            }
        }
        furthest.map(|(choice, fault)| (choice, Err(fault)))
    }

    fn branch(
        &mut self,
        union: &Union,
        branch: usize,
        value: &Value,
        how: Notation,
        depth: usize,
    ) -> Result<(), Fault> {
        put_count(self.out, branch);
        self.value(union.branches[branch], value, how, depth)
    }
}

fn candidates<'a>(
    graph: &Graph,
    union: &Union,
    value: &'a Value,
    how: Notation,
) -> Vec<Candidate<'a>> {
    let (is_default, is_standard) = (how == Notation::Default, how == Notation::Standard);
    let wrapped_rank = if is_standard { 0 } else { WRAPPED_RANK };
    let plain = union.branches.iter().enumerate().filter_map(|(branch, &id)| {
        // A default belongs to the first branch that it matches.
        let rank = rank(&graph[id], value).map(|rank| if is_default { 0 } else { rank })?;
        Some((rank + u8::from(is_standard), Choice { branch, is_wrapped: false }, value))
    });
    let wrapped = only_member(value).filter(|_| !is_default).and_then(|(label, inner)| {
        let has_name = |&id: &Id| graph[id].kind.name().is_some_and(|name| name.simple() == label);
        let branch =
            graph.branch(union, label).or_else(|| union.branches.iter().position(has_name))?;
        Some((wrapped_rank, Choice { branch, is_wrapped: true }, inner))
    });
    plain.chain(wrapped).collect()
}

fn only_member(value: &Value) -> Option<(&String, &Value)> {
    value.as_object().filter(|object| object.len() == 1)?.iter().next()
}

/// How well a type suits a value, from 0, the best, to 2; `None` if its JSON type rules it out.
pub(super) fn rank(node: &Node, value: &Value) -> Option<u8> {
    Some(match (value, &node.kind, node.logical) {
        (Value::Null, Kind::Null, _)
        | (Value::Bool(_), Kind::Boolean, _)
        | (Value::Array(_), Kind::Array(_), _)
        | (Value::String(_), Kind::String | Kind::Enum(_), _)
        | (Value::String(_), _, Some(_)) => 0,
        (Value::String(_), Kind::Bytes | Kind::Fixed(_) | Kind::Float | Kind::Double, _)
        | (Value::Object(_), Kind::Map(_), _)
        | (Value::Number(_), _, Some(Logical::Decimal(_))) => 1,
        (Value::Number(_), _, Some(Logical::Temporal(_))) => 2,
        (Value::Number(number), Kind::Int | Kind::Long, _) => u8::from(number.is_f64()),
        (Value::Number(number), Kind::Float, _) if !number.as_f64().is_some_and(is_float) => 2,
        (Value::Number(number), Kind::Float | Kind::Double, _) => u8::from(!number.is_f64()),
        (Value::Object(object), Kind::Record(record), _) => {
            if object.len() == record.fields.len() {
                0
            } else {
                2
            }
        }
        _ => return None,
    })
}

fn no_branch(graph: &Graph, union: &Union, value: &Value) -> Fault {
    let listed = union.branches.iter().take(LISTED_MAX);
    let mut labels: Vec<_> = listed.map(|&id| clip(graph[id].kind.label())).collect();
    labels.extend((union.branches.len() > LISTED_MAX).then_some("...".into()));
    Fault::new(format!("expected one of [{}], found {}", labels.join(", "), describe(value)))
}
