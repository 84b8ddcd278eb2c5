//! Reads schema documents of any draft into a graph, without recursion.
//!
//! Each schema object is checked against its draft's meta-schema on its own, so the library
//! never descends into a document.

use std::collections::{HashMap, VecDeque};
use std::ptr;

use jsonschema::Draft;
use serde_json::{Map, Value};

use super::excerpt;
use super::graph::{Graph, Id, Node, Pattern, Property};
use super::resolve::{MAP_KEYWORDS, Place, Resolver, SCHEMA_KEYWORDS};
use super::types::Types;
use crate::format::{Import, InvalidSchema};
use crate::json_text;
use crate::typed::Scalar;

/// The schema objects in a schema and in the parts of its imports that it uses.
const SUBSCHEMAS_MAX: usize = 50_000;
/// The references that are followed in search of a property's `default`.
const DEFAULT_REFERENCES_MAX: usize = 8;

/// The keywords without subschemas, each with the first draft that has it.
const ASSERTIONS: [(&str, Draft); 16] = [
    ("minimum", Draft::Draft4),
    ("maximum", Draft::Draft4),
    ("exclusiveMinimum", Draft::Draft6),
    ("exclusiveMaximum", Draft::Draft6),
    ("multipleOf", Draft::Draft4),
    ("minLength", Draft::Draft4),
    ("maxLength", Draft::Draft4),
    ("pattern", Draft::Draft4),
    ("minItems", Draft::Draft4),
    ("maxItems", Draft::Draft4),
    ("uniqueItems", Draft::Draft4),
    ("minContains", Draft::Draft201909),
    ("maxContains", Draft::Draft201909),
    ("minProperties", Draft::Draft4),
    ("maxProperties", Draft::Draft4),
    ("dependentRequired", Draft::Draft201909),
];

/// Reads `document`, all its definitions, and what they use of `imports`.
pub(super) fn read(document: &Value, imports: &[Import<'_>]) -> Result<Graph, InvalidSchema> {
    let parse = |import: &Import<'_>| {
        json_text::parse(import.text).map_err(|error| {
            InvalidSchema(format!("in the reference \"{}\": {error}", excerpt(import.name)))
        })
    };
    let imports = imports.iter().map(|import| Ok((import.name, parse(import)?)));
    let imports = imports.collect::<Result<Vec<_>, InvalidSchema>>()?;
    let (resolver, place) = Resolver::new(document, &imports)?;
    let never = Node { declared: Some(Types::NONE), ..Node::default() };
    let mut reader = Reader {
        resolver,
        nodes: vec![Node::default(), never],
        ids: HashMap::new(),
        pending: VecDeque::new(),
    };
    let root = reader.id_of(place.clone())?;
    for keyword in ["definitions", "$defs"] {
        reader.named(&place, keyword)?;
    }
    while let Some((id, place)) = reader.pending.pop_front() {
        reader.nodes[id.0] = reader.node(&place).map_err(|error| {
            let at = pointer_to(document, place.value)
                .map(|pointer| format!("#{pointer}"))
                .or_else(|| {
                    imports.iter().find_map(|(name, import)| {
                        Some(format!("{name}#{}", pointer_to(import, place.value)?))
                    })
                });
            InvalidSchema(format!("at {}: {error}", excerpt(at.unwrap_or_default())))
        })?;
    }
    Ok(Graph { nodes: reader.nodes, root })
}

struct Reader<'a> {
    resolver: Resolver<'a>,
    nodes: Vec<Node>,
    ids: HashMap<*const Value, Id>,
    /// Schemas that have an id and are not read yet.
    pending: VecDeque<(Id, Place<'a>)>,
}

impl<'a> Reader<'a> {
    fn add(&mut self, node: Node) -> Result<Id, InvalidSchema> {
        if self.nodes.len() >= SUBSCHEMAS_MAX {
            let reason = format!("the schema has more than {SUBSCHEMAS_MAX} subschemas");
            return Err(InvalidSchema(reason));
        }
        self.nodes.push(node);
        Ok(Id(self.nodes.len() - 1))
    }

    fn id_of(&mut self, place: Place<'a>) -> Result<Id, InvalidSchema> {
        match place.value {
            Value::Bool(true) => return Ok(Id::ANY),
            Value::Bool(false) => return Ok(Id::NEVER),
            Value::Object(_) => {}
            other => {
                let found = Types::of(other);
                return Err(InvalidSchema(format!(
                    "a schema must be an object or a boolean, found {found}"
                )));
            }
        }
        if let Some(id) = self.ids.get(&ptr::from_ref(place.value)) {
            return Ok(*id);
        }
        let id = self.add(Node::default())?;
        self.ids.insert(place.value, id);
        self.pending.push_back((id, place));
        Ok(id)
    }

    fn child(&mut self, outer: &Place<'a>, value: &'a Value) -> Result<Id, InvalidSchema> {
        self.id_of(self.resolver.enter(outer, value))
    }

    fn single(&mut self, place: &Place<'a>, keyword: &str) -> Result<Option<Id>, InvalidSchema> {
        place.value.get(keyword).map(|value| self.child(place, value)).transpose()
    }

    fn list(&mut self, place: &Place<'a>, keyword: &str) -> Result<Vec<Id>, InvalidSchema> {
        let values = place.value[keyword].as_array().into_iter().flatten();
        values.map(|value| self.child(place, value)).collect()
    }

    /// The schemas in a map. `dependencies` also holds lists of names, which are left out.
    fn named(
        &mut self,
        place: &Place<'a>,
        keyword: &str,
    ) -> Result<Vec<(String, Id)>, InvalidSchema> {
        (place.value[keyword].as_object().into_iter().flatten())
            .filter(|(_, value)| keyword != "dependencies" || !value.is_array())
            .map(|(name, value)| Ok((name.clone(), self.child(place, value)?)))
            .collect()
    }

    fn node(&mut self, place: &Place<'a>) -> Result<Node, InvalidSchema> {
        let (schema, draft) = (place.value, place.resource.draft);
        check_keywords(schema, draft)?;
        let mut node = Node { all_of: self.references(place)?, ..Node::default() };
        // Up to draft 7, `$ref` hides the keywords beside it.
        if draft <= Draft::Draft7 && !node.all_of.is_empty() {
            return Ok(node);
        }
        node.declared = schema.get("type").map(Types::from_keyword);
        node.format = match schema["format"].as_str().filter(|_| node.declared.is_some()) {
            Some("date") => Some(Scalar::Date),
            Some("date-time") => Some(Scalar::TimestampTz),
            _ => None,
        };
        node.assertions = assertions(schema, draft);
        node.values = schema["enum"].as_array().cloned();
        if let Some(constant) = schema.get("const").filter(|_| draft >= Draft::Draft6)
            && let Some(listed) = node.values.replace(vec![constant.clone()])
        {
            node.all_of.push(self.add(Node { values: Some(listed), ..Node::default() })?);
        }
        node.all_of.extend(self.list(place, "allOf")?);
        node.any_of = self.list(place, "anyOf")?;
        node.one_of = self.list(place, "oneOf")?;
        node.not = self.single(place, "not")?;
        if draft >= Draft::Draft7
            && let Some(test) = self.single(place, "if")?
        {
            let then = self.single(place, "then")?.unwrap_or(Id::ANY);
            node.condition = Some([test, then, self.single(place, "else")?.unwrap_or(Id::ANY)]);
        }
        self.object_keywords(place, &mut node)?;
        self.array_keywords(place, &mut node)?;
        Ok(node)
    }

    fn references(&mut self, place: &Place<'a>) -> Result<Vec<Id>, InvalidSchema> {
        let dynamic = match place.resource.draft {
            Draft::Draft201909 => place.value.get("$recursiveRef"),
            Draft::Draft202012 => place.value.get("$dynamicRef"),
            _ => None,
        };
        let not_text = || InvalidSchema("a reference must be a string".to_owned());
        let mut targets = Vec::new();
        if let Some(reference) = place.value.get("$ref") {
            targets.push(self.resolver.resolve(place, reference.as_str().ok_or_else(not_text)?)?);
        }
        if let Some(reference) = dynamic {
            let reference = reference.as_str().ok_or_else(not_text)?;
            targets.push(self.resolver.resolve_dynamic(place, reference)?);
        }
        targets.into_iter().map(|target| self.id_of(target)).collect()
    }

    fn object_keywords(&mut self, place: &Place<'a>, node: &mut Node) -> Result<(), InvalidSchema> {
        let (schema, draft) = (place.value, place.resource.draft);
        let required = schema["required"].as_array().into_iter().flatten();
        node.required = required.filter_map(Value::as_str).map(str::to_owned).collect();
        node.required.sort_unstable();
        for (position, (name, id)) in self.named(place, "properties")?.into_iter().enumerate() {
            let inner = self.resolver.enter(place, &schema["properties"][&name]);
            let has_default = self.has_default(inner);
            node.properties.push(Property { name, schema: id, position, has_default });
        }
        node.properties.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        for (text, schema) in self.named(place, "patternProperties")? {
            let assertions = vec![("pattern", Value::from(text.as_str()))];
            let matcher = self.add(Node { assertions, ..Node::default() })?;
            node.patterns.push(Pattern { text, matcher, schema });
        }
        node.patterns.sort_unstable_by(|a, b| a.text.cmp(&b.text));
        node.additional = self.single(place, "additionalProperties")?;
        if draft >= Draft::Draft6 {
            node.names = self.single(place, "propertyNames")?;
        }
        let is_recent = draft >= Draft::Draft201909;
        node.dependents =
            self.named(place, if is_recent { "dependentSchemas" } else { "dependencies" })?;
        node.dependents.sort_unstable();
        if is_recent {
            node.unevaluated_properties = self.single(place, "unevaluatedProperties")?;
        }
        Ok(())
    }

    fn array_keywords(&mut self, place: &Place<'a>, node: &mut Node) -> Result<(), InvalidSchema> {
        let draft = place.resource.draft;
        if place.value["items"].is_array() {
            node.prefix = self.list(place, "items")?;
            node.items = self.single(place, "additionalItems")?;
        } else {
            node.items = self.single(place, "items")?;
        }
        if draft >= Draft::Draft202012 {
            node.prefix = self.list(place, "prefixItems")?;
        }
        if draft >= Draft::Draft6 {
            node.contains = self.single(place, "contains")?;
        }
        if draft >= Draft::Draft201909 {
            node.unevaluated_items = self.single(place, "unevaluatedItems")?;
        }
        Ok(())
    }

    fn has_default(&self, place: Place<'a>) -> bool {
        let follow =
            |from: &Place<'a>| self.resolver.resolve(from, from.value["$ref"].as_str()?).ok();
        let mut chain = std::iter::successors(Some(place), follow).take(DEFAULT_REFERENCES_MAX);
        chain.any(|each| each.value.get("default").is_some())
    }
}

fn assertions(schema: &Value, draft: Draft) -> Vec<(&'static str, Value)> {
    let mut found = Vec::new();
    for (keyword, _) in ASSERTIONS.into_iter().filter(|each| draft >= each.1) {
        let Some(value) = schema.get(keyword).filter(|value| **value != false) else { continue };
        // Draft 4 marks a bound as exclusive with a boolean.
        let keyword = match keyword {
            "minimum" if schema["exclusiveMinimum"] == true => "exclusiveMinimum",
            "maximum" if schema["exclusiveMaximum"] == true => "exclusiveMaximum",
            other => other,
        };
        found.push((keyword, value.clone()));
    }
    let lists = schema["dependencies"].as_object().into_iter().flatten();
    let lists = lists.filter(|(_, value)| value.is_array() && draft <= Draft::Draft7);
    let lists: Map<_, _> = lists.map(|(name, value)| (name.clone(), value.clone())).collect();
    if !lists.is_empty() {
        found.push(("dependentRequired", Value::Object(lists)));
    }
    found
}

/// Checks one schema object against the meta-schema, with its subschemas left empty.
fn check_keywords(schema: &Value, draft: Draft) -> Result<(), InvalidSchema> {
    let hollow = |value: &Value| match value {
        Value::Object(_) | Value::Bool(_) => Value::Object(Map::new()),
        other => other.clone(),
    };
    let mut shell = Map::new();
    for (keyword, value) in schema.as_object().into_iter().flatten() {
        let name = keyword.as_str();
        let value = match value {
            // References and patterns have checks of their own, and `default` takes any value.
            Value::String(_) if name.starts_with('$') || matches!(name, "id" | "pattern") => {
                continue;
            }
            Value::Object(_) if name == "patternProperties" => continue,
            Value::Array(names) if name == "required" && names.is_empty() => continue,
            _ if name == "default" => continue,
            Value::Object(map) if MAP_KEYWORDS.contains(&name) => {
                map.iter().map(|(key, value)| (key.clone(), hollow(value))).collect()
            }
            _ if !SCHEMA_KEYWORDS.contains(&name) => value.clone(),
            Value::Array(items) => items.iter().map(hollow).collect(),
            _ => hollow(value),
        };
        shell.insert(keyword.clone(), value);
    }
    let shell = Value::Object(shell);
    let result = match draft {
        Draft::Draft4 => jsonschema::draft4::meta::validate(&shell),
        Draft::Draft6 => jsonschema::draft6::meta::validate(&shell),
        Draft::Draft201909 => jsonschema::draft201909::meta::validate(&shell),
        Draft::Draft202012 => jsonschema::draft202012::meta::validate(&shell),
        _ => jsonschema::draft7::meta::validate(&shell),
    };
    result.map_err(|error| {
        let keyword = excerpt(error.instance_path().as_str().trim_start_matches('/'));
        InvalidSchema(format!("invalid keyword \"{keyword}\": {}", excerpt(&error)))
    })
}

/// The JSON Pointer from `outer` to `target`, if it is inside.
fn pointer_to(outer: &Value, target: &Value) -> Option<String> {
    match outer {
        _ if ptr::eq(outer, target) => Some(String::new()),
        Value::Array(items) => (items.iter().enumerate())
            .find_map(|(index, item)| pointer_to(item, target).map(|to| format!("/{index}{to}"))),
        Value::Object(members) => (members.iter())
            .find_map(|(name, member)| pointer_to(member, target).map(|to| format!("/{name}{to}"))),
        _ => None,
    }
}
