//! Finds the target of a reference in a schema and its imports, and nowhere else.
//!
//! The part before `#` is the name of an import, or else a URI relative to the enclosing `$id`
//! that equals an `$id` or the name of an import.

use std::collections::HashMap;
use std::ptr;
use std::rc::Rc;

use jsonschema::{Draft, uri};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use serde_json::Value;

use super::excerpt;
use crate::format::InvalidSchema;

const DEFAULT_BASE: &str = "json-schema:///";
/// The length of an `$id`, after it is made absolute.
const URI_BYTES_MAX: usize = 2048;
/// The subschemas with an `$id` of their own.
const RESOURCES_MAX: usize = 20_000;

/// Keywords whose value is a schema or a list of schemas.
pub(super) const SCHEMA_KEYWORDS: [&str; 16] = [
    "additionalItems",
    "additionalProperties",
    "allOf",
    "anyOf",
    "contains",
    "contentSchema",
    "else",
    "if",
    "items",
    "not",
    "oneOf",
    "prefixItems",
    "propertyNames",
    "then",
    "unevaluatedItems",
    "unevaluatedProperties",
];
/// Keywords whose value maps names to schemas.
pub(super) const MAP_KEYWORDS: [&str; 6] =
    ["$defs", "definitions", "dependencies", "dependentSchemas", "patternProperties", "properties"];

/// A document, or a subschema with an `$id`.
#[derive(Debug)]
pub(super) struct Resource<'a> {
    root: &'a Value,
    document: &'a Value,
    base: String,
    pub draft: Draft,
}

/// A schema and the resource that it is in.
#[derive(Debug, Clone)]
pub(super) struct Place<'a> {
    pub value: &'a Value,
    pub resource: Rc<Resource<'a>>,
}

#[derive(Debug)]
pub(super) struct Resolver<'a> {
    root: &'a Value,
    by_name: HashMap<&'a str, &'a Value>,
    by_uri: HashMap<String, &'a Value>,
    resources: HashMap<*const Value, Rc<Resource<'a>>>,
    /// By the root of their resource and their name.
    anchors: HashMap<(*const Value, &'a str), &'a Value>,
    /// The schemas with each `$dynamicAnchor`. A `$recursiveAnchor` has the empty name.
    dynamic: HashMap<&'a str, Vec<Place<'a>>>,
}

impl<'a> Resolver<'a> {
    /// Indexes the documents, and returns the place of `root` too.
    pub(super) fn new(
        root: &'a Value,
        imports: &'a [(&'a str, Value)],
    ) -> Result<(Self, Place<'a>), InvalidSchema> {
        let mut resolver = Self {
            root,
            by_name: HashMap::new(),
            by_uri: HashMap::new(),
            resources: HashMap::new(),
            anchors: HashMap::new(),
            dynamic: HashMap::new(),
        };
        let place = resolver.add_document(root, DEFAULT_BASE.to_owned())?;
        // Where names collide, the import that is closest to the root wins.
        for (name, document) in imports.iter().rev() {
            let name = split_fragment(name).0;
            resolver.by_name.entry(name).or_insert(document);
            let own = join(DEFAULT_BASE, name);
            for uri in own.iter().cloned().chain(join(&place.resource.base, name)) {
                resolver.by_uri.entry(uri).or_insert(document);
            }
            resolver.add_document(document, own.unwrap_or_else(|| DEFAULT_BASE.to_owned()))?;
        }
        Ok((resolver, place))
    }

    fn add_document(&mut self, root: &'a Value, base: String) -> Result<Place<'a>, InvalidSchema> {
        let draft = declared_draft(root).unwrap_or(Draft::Draft7);
        let resource = Rc::new(Resource { root, document: root, base, draft });
        self.resources.insert(root, Rc::clone(&resource));
        let outer = Place { value: root, resource };
        let mut pending = vec![outer.clone()];
        while let Some(place) = pending.pop() {
            let place = self.add_identifiers(place)?;
            let inner = subschemas(place.value).filter(|value| value.is_object());
            pending.extend(inner.map(|value| Place { value, resource: place.resource.clone() }));
        }
        Ok(self.enter(&outer, root))
    }

    fn add_identifiers(&mut self, mut place: Place<'a>) -> Result<Place<'a>, InvalidSchema> {
        let value = place.value;
        let text = |keyword: &str| value.get(keyword).and_then(Value::as_str);
        let draft = declared_draft(value).unwrap_or(place.resource.draft);
        let (address, fragment) = split_fragment(text(draft.id_keyword()).unwrap_or_default());
        if !address.is_empty()
            && let Some(base) = join(&place.resource.base, address)
        {
            if base.len() > URI_BYTES_MAX || self.resources.len() >= RESOURCES_MAX {
                return Err(InvalidSchema(format!(
                    "the schema has an $id of more than {URI_BYTES_MAX} bytes, \
                     or more than {RESOURCES_MAX} of them"
                )));
            }
            self.by_uri.entry(base.clone()).or_insert(value);
            let document = place.resource.document;
            place.resource = Rc::new(Resource { root: value, document, base, draft });
            self.resources.insert(value, Rc::clone(&place.resource));
        }
        let names = [Some(fragment), text("$anchor"), text("$dynamicAnchor")];
        for name in names.into_iter().flatten().filter(|name| !name.is_empty()) {
            self.anchors.entry((place.resource.root, name)).or_insert(value);
        }
        let is_recursive = value.get("$recursiveAnchor") == Some(&Value::Bool(true));
        if let Some(name) = text("$dynamicAnchor").or(is_recursive.then_some("")) {
            self.dynamic.entry(name).or_default().push(place.clone());
        }
        Ok(place)
    }

    /// The place of `value`, which is directly inside `outer` or the root of a resource.
    pub(super) fn enter(&self, outer: &Place<'a>, value: &'a Value) -> Place<'a> {
        let resource = self.resources.get(&ptr::from_ref(value)).unwrap_or(&outer.resource);
        Place { value, resource: Rc::clone(resource) }
    }

    /// The target of a `$ref` at `from`.
    pub(super) fn resolve(
        &self,
        from: &Place<'a>,
        reference: &str,
    ) -> Result<Place<'a>, InvalidSchema> {
        let (address, fragment) = split_fragment(reference);
        let fragment = percent_decode(fragment);
        let inside = |root: &'a Value| self.locate(self.enter(from, root), &fragment);
        let found = if address.is_empty() {
            // Generators put an `$id` on subschemas and still mean the document by `#`.
            inside(from.resource.root).or_else(|| inside(from.resource.document))
        } else {
            let by_uri = |base: &str| self.by_uri.get(&join(base, address)?);
            (self.by_name.get(address))
                .or_else(|| by_uri(&from.resource.base))
                .or_else(|| by_uri(DEFAULT_BASE))
                .and_then(|root| inside(root))
        };
        found.ok_or_else(|| {
            InvalidSchema(format!(
                "unresolved reference \"{}\": it is neither in the schema nor in its references",
                excerpt(reference)
            ))
        })
    }

    /// The target of a `$dynamicRef` or `$recursiveRef`, if it is the same on every path to `from`.
    pub(super) fn resolve_dynamic(
        &self,
        from: &Place<'a>,
        reference: &str,
    ) -> Result<Place<'a>, InvalidSchema> {
        let target = self.resolve(from, reference)?;
        let rivals = self.dynamic.get(split_fragment(reference).1).map_or(&[][..], Vec::as_slice);
        if rivals.len() < 2 || !rivals.iter().any(|each| ptr::eq(each.value, target.value)) {
            return Ok(target);
        }
        let outermost = rivals.iter().find(|each| ptr::eq(each.resource.root, self.root));
        outermost.cloned().ok_or_else(|| {
            InvalidSchema(format!(
                "the dynamic reference \"{}\" has several possible targets; \
                 declare its anchor in the root schema",
                excerpt(reference)
            ))
        })
    }

    fn locate(&self, mut place: Place<'a>, fragment: &str) -> Option<Place<'a>> {
        if !fragment.is_empty() && !fragment.starts_with('/') {
            let value = *self.anchors.get(&(ptr::from_ref(place.value), fragment))?;
            return Some(self.enter(&place, value));
        }
        for segment in fragment.split('/').skip(1) {
            let value = match place.value {
                Value::Array(items) => items.get(segment.parse::<usize>().ok()?),
                value => value.get(segment.replace("~1", "/").replace("~0", "~")),
            };
            place = self.enter(&place, value?);
        }
        Some(place)
    }
}

/// The values directly inside `schema` that stand where a schema does.
fn subschemas(schema: &Value) -> impl Iterator<Item = &Value> {
    schema.as_object().into_iter().flatten().flat_map(|(keyword, value)| {
        let list = match value {
            _ if !SCHEMA_KEYWORDS.contains(&keyword.as_str()) => &[],
            Value::Array(items) => items.as_slice(),
            _ => std::slice::from_ref(value),
        };
        let map = value.as_object().filter(|_| MAP_KEYWORDS.contains(&keyword.as_str()));
        list.iter().chain(map.into_iter().flat_map(|map| map.values()))
    })
}

fn declared_draft(schema: &Value) -> Option<Draft> {
    let uri = schema.get("$schema")?.as_str()?.trim_end_matches('#');
    match uri.strip_prefix("http://").or_else(|| uri.strip_prefix("https://"))? {
        "json-schema.org/draft-04/schema" => Some(Draft::Draft4),
        "json-schema.org/draft-06/schema" => Some(Draft::Draft6),
        "json-schema.org/draft-07/schema" => Some(Draft::Draft7),
        "json-schema.org/draft/2019-09/schema" => Some(Draft::Draft201909),
        "json-schema.org/draft/2020-12/schema" => Some(Draft::Draft202012),
        _ => None,
    }
}

fn split_fragment(reference: &str) -> (&str, &str) {
    reference.split_once('#').unwrap_or((reference, ""))
}

/// Resolves `address` against `base` (RFC 3986), after escaping what a URI cannot hold.
fn join(base: &str, address: &str) -> Option<String> {
    const ESCAPED: &AsciiSet = &CONTROLS
        .add(b' ')
        .add(b'"')
        .add(b'<')
        .add(b'>')
        .add(b'\\')
        .add(b'^')
        .add(b'`')
        .add(b'{')
        .add(b'|')
        .add(b'}');
    let escaped = utf8_percent_encode(address, ESCAPED).to_string();
    let base = uri::from_str(base).ok()?;
    Some(uri::resolve_against(&base.borrow(), &escaped).ok()?.into_string())
}

fn percent_decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}
