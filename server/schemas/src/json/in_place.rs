//! Accepts a valid payload from its text, with one index of its tokens instead of an allocation for each value.
//!
//! Invariant: it accepts only what the validator of a parsed tree accepts. That one decides the rest, and writes every error.

use jsonschema::json::JsonText;
use memchr::memchr2_iter;
use serde_json::{Map, Value};

use super::compile::{self, Compiled};
use super::graph::{Graph, Node};
use super::pattern::{self, Patterns};
use super::{outline, payload};

/// For `uniqueItems` and for a syntax error, the library builds a tree that takes twice the memory of ours.
const PAYLOAD_BYTES_MAX: usize = 128 << 10;
const _: () = assert!(PAYLOAD_BYTES_MAX <= payload::VALUES_MAX);
/// The names that one subschema looks up in an object. Each look-up scans the members, so many take quadratic time.
const LOOKUPS_MAX: usize = 128;
/// The library builds that tree with `Value`'s deserializer, and panics if that rejects a key `$serde_json::private::...`.
/// However such a key is escaped, it contains one of these.
const PRIVATE_KEY_MARKS: [&[u8]; 5] = [b"$ser", br"\u0024", br"\u0073", br"\u0065", br"\u0072"];

/// The validator of the root, for JSON text.
#[derive(Debug)]
pub(super) struct InPlace(Compiled<JsonText>);

impl InPlace {
    /// `None` if the schema needs the step budget or a tree's hash maps.
    pub(super) fn new(graph: &Graph, patterns: &Patterns) -> Option<Self> {
        if !patterns.is_linear() || graph.nodes.iter().any(|node| lookups(node) > LOOKUPS_MAX) {
            return None;
        }
        compile::whole::<JsonText>(graph, patterns, |_| pattern::linear_options()).ok().map(Self)
    }

    /// Whether `payload` is certainly valid.
    pub(super) fn accepts(&self, payload: &[u8], depth_max: usize) -> bool {
        payload.len() <= PAYLOAD_BYTES_MAX
            && !may_have_private_key(payload)
            && outline::is_nested_within(payload, depth_max)
            && JsonText::parse(payload).is_ok_and(|document| self.0.is_valid(document.root()))
    }
}

fn lookups(node: &Node) -> usize {
    let dependencies = node.assertion("dependentRequired").and_then(Value::as_object);
    let lists = dependencies.into_iter().flat_map(Map::values).filter_map(Value::as_array);
    node.required.len() + node.dependents.len() + lists.map(|names| 1 + names.len()).sum::<usize>()
}

fn may_have_private_key(text: &[u8]) -> bool {
    memchr2_iter(b'$', b'\\', text)
        .any(|at| PRIVATE_KEY_MARKS.iter().any(|mark| text[at..].starts_with(mark)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::format::Format;
    use crate::json::Json;

    fn parse(schema: &Value) -> Json {
        Json::parse(&schema.to_string(), &[]).unwrap()
    }

    #[test]
    fn an_ordinary_payload_needs_no_tree() {
        let schema = parse(&json!({"items": {"properties": {"a": {"pattern": "^é"}}}}));
        let payload = format!("[{}0]", r#"{"a": "\u00e9 [$5]\n", "$set": 1.5},"#.repeat(200));
        assert!(schema.accepts_in_place(payload.as_bytes()));
    }

    #[test]
    fn a_private_key_of_serde_json_is_an_ordinary_key() {
        let schema = parse(&json!({"uniqueItems": true}));
        for start in ["$ser", r"\u0024ser", r"$\u0073er", r"$s\u0065r", r"$se\u0072"] {
            let item = |n| format!(r#"{{"{start}de_json::private::RawValue": {n}}}"#);
            let items: Vec<String> = (0..100).map(item).collect();
            assert!(schema.validate(format!("[{}]", items.join(",")).as_bytes()).is_ok());
        }
    }

    #[test]
    fn the_nesting_limit_holds_for_a_value_that_a_later_one_replaces() {
        let schema = parse(&json!({}));
        let payload = |n| format!(r#"{{"a": {}{}, "a": []}}"#, "[".repeat(n), "]".repeat(n));
        assert!(schema.accepts_in_place(payload(schema.depth_max - 1).as_bytes()));
        let error = schema.validate(payload(schema.depth_max).as_bytes()).unwrap_err();
        assert!(error.reason.contains("nested deeper"), "{error}");
    }

    #[test]
    fn many_required_names_are_looked_up_in_a_tree() {
        let names: Value = (0..=LOOKUPS_MAX).map(|n| n.to_string()).collect();
        let schema = parse(&json!({ "required": names }));
        assert!(InPlace::new(&schema.graph, &schema.patterns).is_none());
    }
}
