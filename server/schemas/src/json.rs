//! JSON Schema, drafts 4 to 2020-12.
//!
//! ```text
//!  text + imports --read--> graph --simplify, bounds--> graph --compile--> the library's validator
//! ```
//! The library sees only a document that is generated from the graph, so it follows no reference
//! that has not been resolved and bounded here. `format` and `content*` are annotations, because
//! serializers do not check them.

mod bounds;
mod compat;
mod compile;
mod explain;
mod graph;
mod in_place;
mod number;
pub(crate) mod outline;
mod pattern;
pub(crate) mod payload;
mod read;
mod resolve;
mod row;
mod simplify;
mod steps;
#[cfg(test)]
mod tests;
mod typed;
mod types;
mod walk;

use std::borrow::Cow;
use std::fmt::{self, Write};
use std::sync::OnceLock;

use serde_json::Value;

use self::compile::{Compiled, Parts};
use self::graph::{Graph, Id, Node};
use self::in_place::InPlace;
use self::pattern::Patterns;
use crate::format::{
    Column, EncodeOptions, Format, Import, Incompatibility, InvalidSchema, Policy, Violation,
};
use crate::json_text;
use crate::limits::SCHEMA_BYTES_MAX;
use crate::memory::Meter;

/// The length of a name, a value or a library's message in an error.
const EXCERPT_CHARS_MAX: usize = 160;
/// The length beyond which a path in an error is cut.
const PATH_BYTES_MAX: usize = 500;

/// A JSON Schema with its references resolved.
#[derive(Debug)]
pub(crate) struct Json {
    text: String,
    title: Option<String>,
    graph: Graph,
    /// The nesting of a payload that can be validated within the stack.
    depth_max: usize,
    patterns: Patterns,
    /// Absent if the patterns need [`walk`].
    validator: Option<Compiled>,
    /// Built on first use, if the schema allows it.
    in_place: OnceLock<Option<InPlace>>,
    /// Built on first use if there is a `validator`: valid payloads then do not need it.
    parts: OnceLock<Option<Parts>>,
}

impl Format for Json {
    fn parse(text: &str, imports: &[Import<'_>]) -> Result<Self, InvalidSchema> {
        let document = json_text::parse(text)?;
        let mut graph = read::read(&document, imports)?;
        let patterns = Patterns::new(&graph)?;
        simplify::simplify(&mut graph)?;
        bounds::check_unevaluated(&graph)?;
        let depth_max = bounds::payload_depth_max(&graph)?;
        let (validator, parts) = if patterns.needs_walk {
            (None, Some(Parts::new(&graph, &patterns)?).into())
        } else {
            (Some(compile::whole(&graph, &patterns, Patterns::options)?), OnceLock::new())
        };
        Ok(Self {
            text: document.to_string(),
            title: document.get("title").and_then(Value::as_str).map(str::to_owned),
            patterns,
            validator,
            in_place: OnceLock::new(),
            graph,
            depth_max,
            parts,
        })
    }

    fn text(&self) -> &str {
        &self.text
    }

    fn identity(&self) -> Vec<u8> {
        json_text::parse(&self.text).map_or_else(|_| self.text.clone().into(), json_text::canonical)
    }

    fn incompatibilities(&self, writer: &Self, policy: Policy) -> Vec<Incompatibility> {
        let compare = || compat::incompatibilities(self, writer, policy, compat::STEPS_MAX);
        steps::within(SCHEMA_BYTES_MAX, compare).unwrap_or_else(|reason| {
            vec![Incompatibility { rule: "SCHEMA_TOO_COMPLEX", path: "$".to_owned(), reason }]
        })
    }

    fn validate(&self, payload: &[u8]) -> Result<(), Violation> {
        if self.accepts_in_place(payload) { Ok(()) } else { self.validate_tree(payload) }
    }

    fn record_name(&self, _payload: &[u8]) -> Option<Cow<'_, str>> {
        self.title.as_deref().map(Cow::Borrowed)
    }

    fn encode(
        &self,
        value: &Value,
        options: EncodeOptions<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), Violation> {
        let text = if options.is_text {
            steps::within(SCHEMA_BYTES_MAX, || row::convert(self, value))
                .map_err(at_root)??
                .to_string()
        } else {
            value.to_string()
        };
        self.validate(text.as_bytes())?;
        out.extend_from_slice(text.as_bytes());
        Ok(())
    }

    fn decode_within(&self, payload: &[u8], meter: &mut Meter<'_>) -> Result<Value, Violation> {
        meter.spend(outline::weight(payload)).map_err(at_root)?;
        payload::parse_exactly(payload)
    }

    fn columns(&self, _payload: &[u8]) -> Option<Vec<Column>> {
        row::columns(&self.graph)
    }
}

impl Json {
    fn accepts_in_place(&self, payload: &[u8]) -> bool {
        let in_place = self.in_place.get_or_init(|| InPlace::new(&self.graph, &self.patterns));
        in_place.as_ref().is_some_and(|validator| validator.accepts(payload, self.depth_max))
    }

    fn validate_tree(&self, payload: &[u8]) -> Result<(), Violation> {
        let mut value = payload::parse(payload, self.depth_max)?;
        let check = || match &self.validator {
            Some(validator) => validator.is_valid(&value),
            None => self.accepts(self.graph.root, &mut value),
        };
        if steps::within(payload.len(), check).map_err(at_root)? {
            return Ok(());
        }
        let explained =
            steps::within(payload.len(), || explain::explain(self, value, payload.len()));
        Err(explained.unwrap_or_else(|_| at_root(explain::MISMATCH.to_owned())))
    }

    fn parts(&self) -> Option<&Parts> {
        self.parts.get_or_init(|| Parts::new(&self.graph, &self.patterns).ok()).as_ref()
    }

    /// Whether `value`, which is nested at most `depth_max` deep, is valid under a node.
    /// It is left as it was.
    fn accepts(&self, id: Id, value: &mut Value) -> bool {
        match id {
            Id::ANY => true,
            Id::NEVER => false,
            _ if self.patterns.needs_walk => walk::accepts(self, id, value),
            _ => self.parts().is_some_and(|parts| parts.accepts(id, value)),
        }
    }

    /// The schemas that `node` itself applies to the property `name`.
    fn member_schemas(&self, node: &Node, name: &str) -> Vec<Id> {
        let mut found: Vec<Id> = node.property(name).map(|each| each.schema).into_iter().collect();
        if !node.patterns.is_empty() {
            let mut name = Value::from(name);
            let matching =
                node.patterns.iter().filter(|each| self.accepts(each.matcher, &mut name));
            found.extend(matching.map(|each| each.schema));
        }
        if found.is_empty() {
            found.extend(node.additional);
        }
        found
    }
}

fn at_root(reason: String) -> Violation {
    Violation { path: "$".to_owned(), reason }
}

/// The beginning of `text`, for an error.
fn excerpt(text: impl fmt::Display) -> String {
    struct Bounded(String, usize);
    impl Write for Bounded {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            for character in text.chars() {
                self.1 = self.1.checked_sub(1).ok_or(fmt::Error)?;
                self.0.push(character);
            }
            Ok(())
        }
    }
    let mut out = Bounded(String::new(), EXCERPT_CHARS_MAX);
    if write!(out, "{text}").is_err() {
        out.0.push_str("...");
    }
    out.0
}

/// The step of a path to the property `name`: `.name`, or `["a name"]`.
fn member_step(name: &str) -> String {
    let is_plain = |each: char| each.is_alphanumeric() || matches!(each, '_' | '-' | '$' | '@');
    if !name.is_empty() && name.chars().all(is_plain) {
        format!(".{}", excerpt(name))
    } else {
        format!("[{}]", Value::from(excerpt(name)))
    }
}

fn push_step(path: &mut String, step: &str) {
    if path.len() < PATH_BYTES_MAX {
        path.push_str(step);
    } else if !path.ends_with("...") {
        path.push_str("...");
    }
}
