//! Writes a graph as a flat draft 2020-12 document, and compiles that with the library.

use std::collections::BTreeSet;
use std::{fmt, mem, thread};

use jangbu_panics::contain;
use jsonschema::Validator;
use jsonschema::json::{Json as Representation, SerdeJson};
use serde_json::{Map, Value, json};

use super::excerpt;
use super::graph::{Graph, Id, Node};
use super::pattern::{Options, Patterns};
use crate::format::InvalidSchema;

/// The nesting of subschemas in the document, which the library compiles recursively.
const INLINE_DEPTH_MAX: usize = 3;
/// The stack for compiling `unevaluated*`, whose chains of subschemas can nest in each other.
const UNEVALUATED_STACK_BYTES: usize = 32 << 20;
/// The stack that dropping a validator takes for each node, unoptimised and with a margin.
const DROP_STACK_BYTES_PER_NODE: usize = 4 << 10;
/// What it may take of the caller's stack.
const DROP_STACK_BYTES_MAX: usize = 1 << 20;

/// The library's validator, whose destructor recurses along chains of definitions.
pub(super) struct Compiled<R: Representation = SerdeJson> {
    /// Present until dropped.
    validator: Option<Validator<R>>,
    node_count: usize,
}

impl<R: Representation> Compiled<R> {
    fn new(
        graph: &Graph,
        patterns: &Patterns,
        options: fn(&Patterns) -> Options<R>,
        document: &Value,
    ) -> Result<Self, InvalidSchema> {
        let build = || options(patterns).build(document).map_err(excerpt);
        let built = if graph.nodes.iter().any(Node::has_unevaluated) {
            with_stack(UNEVALUATED_STACK_BYTES, build)
                .unwrap_or_else(|| Err("cannot start a thread".to_owned()))
        } else {
            build()
        };
        let validator = built
            .map_err(|reason| InvalidSchema(format!("cannot compile the schema: {reason}")))?;
        Ok(Self { validator: Some(validator), node_count: graph.nodes.len() })
    }

    pub(super) fn is_valid(&self, value: R::Node<'_>) -> bool {
        self.validator.as_ref().is_some_and(|validator| validator.is_valid(value))
    }
}

impl<R: Representation> fmt::Debug for Compiled<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Compiled").field(&self.validator).finish()
    }
}

impl<R: Representation> Drop for Compiled<R> {
    fn drop(&mut self) {
        let stack_bytes = self.node_count * DROP_STACK_BYTES_PER_NODE;
        if stack_bytes > DROP_STACK_BYTES_MAX
            && with_stack(stack_bytes, || self.validator = None).is_none()
        {
            // A leak is better than a stack overflow.
            mem::forget(self.validator.take());
        }
    }
}

/// Runs `work` on a thread with its own stack and waits for it; `None` if that fails.
fn with_stack<T: Send>(stack_bytes: usize, work: impl FnOnce() -> T + Send) -> Option<T> {
    let builder = thread::Builder::new().name("json-schema".to_owned()).stack_size(stack_bytes);
    thread::scope(|scope| builder.spawn_scoped(scope, || contain(work)).ok()?.join().flatten().ok())
}

/// The validator of the root.
pub(super) fn whole<R: Representation>(
    graph: &Graph,
    patterns: &Patterns,
    options: fn(&Patterns) -> Options<R>,
) -> Result<Compiled<R>, InvalidSchema> {
    let mut uses = vec![0_usize; graph.nodes.len()];
    for id in graph.nodes.iter().flat_map(Node::children).chain([graph.root]) {
        uses[id.0] += 1;
    }
    let mut writer = Writer { graph, patterns, uses, named: BTreeSet::new(), pending: Vec::new() };
    let mut document = writer.subschema(graph.root, 0);
    while let Some(id) = writer.pending.pop() {
        let definition = keywords(&graph[id], &mut |child| writer.subschema(child, 1));
        document["$defs"][id.0.to_string()] = patterns.apply(definition);
    }
    Compiled::new(graph, patterns, options, &document)
}

/// Validates against any node: the library's own map of subschemas takes quadratic memory.
///
/// Node `n` is the schema of the property `"n"`, and a value is moved there to be validated.
/// If the patterns need `walk.rs`, a node has only its own assertions.
#[derive(Debug)]
pub(super) struct Parts(Compiled);

impl Parts {
    pub(super) fn new(graph: &Graph, patterns: &Patterns) -> Result<Self, InvalidSchema> {
        let define = |id: Id| {
            patterns.apply(if patterns.needs_walk {
                assertions(&graph[id]).into()
            } else {
                keywords(&graph[id], &mut |child| reference(graph, child))
            })
        };
        let indexes = Id::NEVER.0 + 1..graph.nodes.len();
        let table = |write: &dyn Fn(Id) -> Value| -> Value {
            indexes.clone().map(|index| (index.to_string(), write(Id(index)))).collect()
        };
        let document = Value::from_iter([
            ("properties", table(&|id| reference(graph, id))),
            ("$defs", table(&define)),
        ]);
        Compiled::new(graph, patterns, Patterns::options, &document).map(Self)
    }

    /// Whether `value` is valid under a node other than the two constants.
    pub(super) fn accepts(&self, id: Id, value: &mut Value) -> bool {
        Self::with_wrapper(id, value, |wrapper| self.0.is_valid(wrapper))
    }

    /// The library's description of the first error.
    pub(super) fn describe(&self, id: Id, value: &mut Value) -> Option<String> {
        Self::with_wrapper(id, value, |wrapper| {
            let error = self.0.validator.as_ref()?.validate(wrapper).err()?;
            Some(excerpt(error.masked_with("the value")))
        })
    }

    fn with_wrapper<T>(id: Id, value: &mut Value, check: impl FnOnce(&Value) -> T) -> T {
        let key = id.0.to_string();
        let mut wrapper = Value::from_iter([(key.as_str(), mem::take(value))]);
        let result = check(&wrapper);
        *value = wrapper[key].take();
        result
    }
}

/// The library memoises a target that is reached twice, but does not count the second pass of
/// `unevaluated*`, which would double the work at each level. So such a node is referred to twice.
fn reference(graph: &Graph, id: Id) -> Value {
    let single = || json!({ "$ref": format!("#/$defs/{}", id.0) });
    match id {
        Id::ANY => Value::Bool(true),
        Id::NEVER => Value::Bool(false),
        _ if graph[id].has_unevaluated() => json!({ "allOf": [single(), single()] }),
        _ => single(),
    }
}

/// Writes a node where it is used if it is used once, and under `$defs` otherwise.
struct Writer<'a> {
    graph: &'a Graph,
    patterns: &'a Patterns,
    uses: Vec<usize>,
    named: BTreeSet<Id>,
    pending: Vec<Id>,
}

impl Writer<'_> {
    fn subschema(&mut self, id: Id, depth: usize) -> Value {
        if id > Id::NEVER {
            if self.uses[id.0] == 1
                && depth <= INLINE_DEPTH_MAX
                && !self.graph[id].has_unevaluated()
            {
                let schema =
                    keywords(&self.graph[id], &mut |child| self.subschema(child, depth + 1));
                return self.patterns.apply(schema);
            }
            if self.named.insert(id) {
                self.pending.push(id);
            }
        }
        reference(self.graph, id)
    }
}

/// The keywords of `node` that hold no schema.
fn assertions(node: &Node) -> Map<String, Value> {
    let mut schema = Map::new();
    let mut set = |keyword: &str, value: Value| schema.insert(keyword.to_owned(), value);
    if let Some(types) = node.declared {
        let names = types.names();
        set("type", if let [name] = names[..] { name.into() } else { names.into() });
    }
    match node.values.as_deref() {
        Some([value]) => set("const", value.clone()),
        Some(values) => set("enum", values.into()),
        None => None,
    };
    for (keyword, value) in &node.assertions {
        set(keyword, value.clone());
    }
    if !node.required.is_empty() {
        set("required", node.required.as_slice().into());
    }
    schema
}

/// The schema object for `node`, with `write` giving its subschemas.
pub(super) fn keywords(node: &Node, write: &mut dyn FnMut(Id) -> Value) -> Value {
    let mut schema = assertions(node);
    let mut set = |keyword: &str, value: Value| schema.insert(keyword.to_owned(), value);
    let maps: [(_, Vec<_>); 3] = [
        ("properties", node.properties.iter().map(|each| (&each.name, each.schema)).collect()),
        ("patternProperties", node.patterns.iter().map(|each| (&each.text, each.schema)).collect()),
        ("dependentSchemas", node.dependents.iter().map(|each| (&each.0, each.1)).collect()),
    ];
    for (keyword, map) in maps.into_iter().filter(|each| !each.1.is_empty()) {
        set(keyword, map.into_iter().map(|(name, id)| (name.clone(), write(id))).collect());
    }
    let lists = [
        ("prefixItems", &node.prefix),
        ("allOf", &node.all_of),
        ("anyOf", &node.any_of),
        ("oneOf", &node.one_of),
    ];
    for (keyword, list) in lists.into_iter().filter(|each| !each.1.is_empty()) {
        set(keyword, list.iter().map(|id| write(*id)).collect());
    }
    let singles = [
        ("additionalProperties", node.additional),
        ("propertyNames", node.names),
        ("items", node.items),
        ("contains", node.contains),
        ("not", node.not),
        ("if", node.condition.map(|ids| ids[0])),
        ("then", node.condition.map(|ids| ids[1])),
        ("else", node.condition.map(|ids| ids[2])),
        ("unevaluatedProperties", node.unevaluated_properties),
        ("unevaluatedItems", node.unevaluated_items),
    ];
    for (keyword, id) in singles {
        if let Some(id) = id {
            set(keyword, write(id));
        }
    }
    Value::Object(schema)
}
