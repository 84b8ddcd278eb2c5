//! Converts a CSV cell to the plain JSON of its field's type.
//!
//! A cell that does not convert stays a string, which the encoder then refuses with its usual message.

use serde_json::Value;

use super::union::{Choice, rank};
use super::{Encoder, Notation, STEP_BYTES};
use crate::avro::decimal::Digits;
use crate::avro::decode::double;
use crate::avro::fault::Fault;
use crate::avro::graph::{Id, Kind, Logical, Node, Union};
use crate::avro::temporal::Temporal;
use crate::cell;

/// After every rank of a plain value.
const LOOSE_RANK: u8 = 4;

impl Encoder<'_> {
    pub(super) fn cell(&mut self, id: Id, cell: &str, depth: usize) -> Result<(), Fault> {
        let graph = self.graph;
        let result = match &graph[id].kind {
            _ if cell.is_empty() && graph.is_nullable(id) => {
                self.value(id, &Value::Null, Notation::Plain, depth)
            }
            Kind::Union(union) => self.union_cell(id, union, cell, depth),
            _ if let Some(reason) = doubt(&graph[id], cell) => Err(Fault::new(reason)),
            _ => self.value(id, &convert(&graph[id], cell), Notation::Plain, depth),
        };
        // The converted values are gone, and others may take their addresses.
        self.choices.clear();
        result
    }

    fn union_cell(&mut self, id: Id, union: &Union, cell: &str, depth: usize) -> Result<(), Fault> {
        let graph = self.graph;
        self.spend(union.branches.len().saturating_mul(1 + cell.len() / STEP_BYTES))?;
        let literal = serde_json::from_str::<Value>(cell).ok();
        let values: Vec<Value> = union
            .branches
            .iter()
            .map(|&id| if is_nested(&graph[id]) { Value::Null } else { convert(&graph[id], cell) })
            .collect();
        let (mut candidates, mut doubted) = (Vec::new(), None);
        for (branch, (&id, converted)) in union.branches.iter().zip(&values).enumerate() {
            let node = &graph[id];
            if let Some(reason) = doubt(node, cell) {
                doubted = Some(reason);
                continue;
            }
            let value = literal.as_ref().filter(|_| is_nested(node)).unwrap_or(converted);
            // With a string among the branches, `007` is not the number 7, nor `1` the boolean true.
            let is_loose = !value.is_string() && literal.as_ref() != Some(value);
            let rank = rank(node, value).map(|rank| if is_loose { LOOSE_RANK } else { rank });
            candidates.extend(rank.map(|rank| (rank, Choice { branch, is_wrapped: false }, value)));
        }
        match self.first_match(union, candidates, Notation::Plain, depth) {
            Some((_, result)) => result,
            None if let Some(reason) = doubted => Err(Fault::new(reason)),
            None => {
                let value = literal.filter(Value::is_object).unwrap_or_else(|| cell.into());
                self.value(id, &value, Notation::Plain, depth)
            }
        }
    }
}

fn is_nested(node: &Node) -> bool {
    matches!(node.kind, Kind::Record(_) | Kind::Array(_) | Kind::Map(_))
}

/// Why a cell that would convert is probably wrong for this type.
fn doubt(node: &Node, cell: &str) -> Option<String> {
    match (&node.kind, node.logical) {
        (
            _,
            Some(Logical::Temporal(Temporal::Timestamp(digits) | Temporal::LocalTimestamp(digits))),
        ) => cell::rounded(cell).or_else(|| {
            cell::mistaken_timestamp(Digits::parse(cell.trim())?.to_integer()?, digits)
        }),
        (Kind::Int | Kind::Long, _) | (_, Some(Logical::Decimal(_))) => cell::rounded(cell),
        _ => None,
    }
}

fn convert(node: &Node, cell: &str) -> Value {
    let trimmed = cell.trim();
    let converted = match node.kind {
        Kind::Boolean => cell::boolean(cell).map(Value::from),
        Kind::Int | Kind::Long => Digits::parse(trimmed)
            .and_then(|digits| digits.to_integer())
            // 20261226 is more likely a date without separators than a count of days.
            .filter(|&count| {
                node.logical != Some(Logical::Temporal(Temporal::Date))
                    || Temporal::Date.format(count).is_some()
            })
            .map(Value::from),
        Kind::Float | Kind::Double => floating_point(trimmed),
        _ if is_nested(node) => serde_json::from_str(cell).ok(),
        _ => None,
    };
    converted.unwrap_or_else(|| cell.into())
}

fn floating_point(text: &str) -> Option<Value> {
    // An integer must be kept exactly. Zero is left to the parser below, which keeps its sign.
    if let Some(integer) = text.parse::<i64>().ok().filter(|&integer| integer != 0) {
        return Some(integer.into());
    }
    let value: f64 = text.parse().ok()?;
    let is_out_of_range = Digits::parse(text).is_some_and(|digits| {
        value.is_infinite() || (value == 0.0 && !digits.significant.is_empty())
    });
    (!is_out_of_range).then(|| double(value))
}
