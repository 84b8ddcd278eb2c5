//! Turns JSON into a payload: records, arrays and maps here, the rest in the modules below.
//!
//! A missing field takes its default, or null if it has none and allows that. An unknown field is
//! refused. A schema's defaults are checked by encoding them.
//!
//! Invariant: the work is bounded by a budget, because defaults may expand exponentially.

mod scalar;
mod text;
mod union;

use std::collections::HashMap;

use serde_json::{Map, Value};

use super::fault::{Fault, clip};
use super::graph::{Field, Graph, Id, Kind, Node, Record};
use super::validate::check_depth;
use super::wire::{put_bytes, put_count};
use crate::format::{InvalidSchema, Violation};

/// The steps for one payload. A step is a value, a field or a branch that is examined, or
/// [`STEP_BYTES`] of a string or of output.
const PAYLOAD_STEPS_MAX: usize = 50_000_000;
/// The steps for all defaults of a schema.
const DEFAULTS_STEPS_MAX: usize = 1_000_000;
const STEP_BYTES: usize = 8;
/// A payload of this size takes no further default.
const DEFAULTED_BYTES_MAX: usize = 32 << 20;

/// The notation of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Notation {
    /// What `decode` writes.
    Plain,
    /// A CSV row or one of its cells.
    Text,
    /// A default in a schema: bytes are code points, and logical types have no form of their own.
    Default,
    /// The JSON encoding of Avro's specification: scalars as in a default, and a union names its branch.
    Standard,
}

pub(super) fn payload(
    graph: &Graph,
    value: &Value,
    notation: Notation,
    out: &mut Vec<u8>,
) -> Result<(), Fault> {
    Encoder::new(graph, out, PAYLOAD_STEPS_MAX).value(graph.root, value, notation, 0)
}

pub(super) fn check_defaults(graph: &Graph, nodes: &[Node]) -> Result<(), InvalidSchema> {
    let mut out = Vec::new();
    let mut encoder = Encoder::new(graph, &mut out, DEFAULTS_STEPS_MAX);
    encoder.takes_any_string = true;
    for node in nodes {
        let Kind::Record(record) = &node.kind else { continue };
        for field in &record.fields {
            let Some(default) = &field.default else { continue };
            encoder.out.clear();
            encoder.value(field.id, default, Notation::Default, 0).map_err(|fault| {
                let Violation { path, reason } = fault.into();
                let at = if path == "$" { String::new() } else { format!(" at {path}") };
                let (record, field) = (clip(&record.name.full), clip(&field.name));
                InvalidSchema(format!("{record}.{field}: invalid default{at}: {reason}"))
            })?;
        }
    }
    Ok(())
}

struct Encoder<'a> {
    graph: &'a Graph,
    out: &'a mut Vec<u8>,
    /// Where the payload begins in `out`.
    start: usize,
    steps_left: usize,
    /// Whether every string passes for an enum or a fixed, as when Java checks a default. The output is then unusable.
    takes_any_string: bool,
    /// What was chosen for a union and the address of an object. Without it, each retry of an outer
    /// branch would repeat the search in all unions below. It has at most one entry per step.
    choices: HashMap<(Id, usize), union::Choice>,
}

impl<'a> Encoder<'a> {
    fn new(graph: &'a Graph, out: &'a mut Vec<u8>, steps_left: usize) -> Self {
        Self {
            graph,
            start: out.len(),
            out,
            steps_left,
            takes_any_string: false,
            choices: HashMap::new(),
        }
    }

    fn spend(&mut self, steps: usize) -> Result<(), Fault> {
        self.steps_left = self.steps_left.saturating_sub(steps);
        if self.steps_left == 0 {
            return Err(Fault::new("the value is too large or too complex to encode"));
        }
        Ok(())
    }

    /// `depth` counts the records, arrays and maps around the value.
    fn value(&mut self, id: Id, value: &Value, how: Notation, depth: usize) -> Result<(), Fault> {
        self.spend(1 + value.as_str().map_or(0, str::len) / STEP_BYTES)?;
        let graph = self.graph;
        match (&graph[id].kind, value) {
            (_, Value::String(cell)) if how == Notation::Text => self.cell(id, cell, depth),
            (_, Value::Array(items)) if how == Notation::Text && items.len() == 1 => {
                self.value(id, &items[0], Notation::Plain, depth)
            }
            (Kind::Union(union), _) => self.union(id, union, value, how, depth),
            (Kind::Record(record), Value::Object(object)) => {
                self.record(record, object, how, depth + 1)
            }
            (Kind::Array(id), Value::Array(items)) => self.array(*id, items, how, depth + 1),
            (Kind::Map(id), Value::Object(object)) => self.map(*id, object, how, depth + 1),
            (Kind::Enum(_) | Kind::Fixed(_), Value::String(_)) if self.takes_any_string => Ok(()),
            (kind, _) => {
                if let Kind::Fixed(fixed) = kind {
                    self.spend(fixed.size / STEP_BYTES)?;
                    // A decimal is padded to this size, however short its text.
                    if graph[id].logical.is_some()
                        && self.out.len() - self.start + fixed.size > DEFAULTED_BYTES_MAX
                    {
                        return Err(Fault::new("the value is too large to encode"));
                    }
                }
                let is_raw = matches!(how, Notation::Default | Notation::Standard);
                scalar::encode(&graph[id], value, is_raw, self.out)
            }
        }
    }

    fn record(
        &mut self,
        record: &Record,
        object: &Map<String, Value>,
        how: Notation,
        depth: usize,
    ) -> Result<(), Fault> {
        check_depth(depth)?;
        // Members that are in the order of the fields need no lookup.
        let pairs = object.keys().zip(&record.fields);
        let ordered = pairs.take_while(|(key, field)| key.as_str() == &*field.name).count();
        // As in Java, a default may have members that the record lacks.
        if how != Notation::Default {
            self.spend(object.len().min(record.fields.len()))?;
            if let Some(key) = object.keys().skip(ordered).find(|key| record.field(key).is_none()) {
                let reason = format!("the record {} has no such field", clip(&record.name.full));
                return Err(Fault::new(reason).in_field(key));
            }
        }
        let mut values = object.values().take(ordered);
        for field in &record.fields {
            self.spend(field.name.len() / (8 * STEP_BYTES))?;
            let value = values.next().or_else(|| object.get(&*field.name));
            self.field(field, value, how, depth).map_err(|fault| fault.in_field(&field.name))?;
        }
        Ok(())
    }

    fn field(
        &mut self,
        field: &Field,
        value: Option<&Value>,
        how: Notation,
        depth: usize,
    ) -> Result<(), Fault> {
        match (value, &field.default) {
            (Some(value), _) => self.value(field.id, value, how, depth),
            (None, Some(_)) if self.out.len() > self.start + DEFAULTED_BYTES_MAX => {
                let limit = DEFAULTED_BYTES_MAX >> 20;
                Err(Fault::new(format!("with its defaults, the value exceeds {limit} MiB")))
            }
            (None, Some(default)) if how == Notation::Default => {
                self.value(field.id, default, how, depth)
            }
            (None, Some(default)) => {
                self.value(field.id, default, Notation::Default, depth).map_err(|fault| {
                    let reason = Violation::from(fault).reason;
                    Fault::new(format!(
                        "the field is missing, and its default is unusable: {reason}"
                    ))
                })
            }
            (None, None) if how != Notation::Default && self.graph.is_nullable(field.id) => {
                self.value(field.id, &Value::Null, how, depth)
            }
            (None, None) => Err(Fault::new("the field is missing and has no default")),
        }
    }

    fn array(&mut self, id: Id, items: &[Value], how: Notation, depth: usize) -> Result<(), Fault> {
        check_depth(depth)?;
        put_count(self.out, items.len());
        for (index, item) in (0..).zip(items) {
            self.value(id, item, how, depth).map_err(|fault| fault.in_item(index))?;
        }
        self.out.extend((!items.is_empty()).then_some(0));
        Ok(())
    }

    fn map(
        &mut self,
        id: Id,
        object: &Map<String, Value>,
        how: Notation,
        depth: usize,
    ) -> Result<(), Fault> {
        check_depth(depth)?;
        put_count(self.out, object.len());
        for (key, value) in object {
            self.spend(key.len() / STEP_BYTES)?;
            put_bytes(self.out, key.as_bytes());
            self.value(id, value, how, depth).map_err(|fault| fault.in_entry(key))?;
        }
        self.out.extend((!object.is_empty()).then_some(0));
        Ok(())
    }
}
