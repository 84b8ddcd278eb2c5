//! Compiles the JSON of a schema and its imports to a graph.
//!
//! A name must be defined before it is used, in the same text or in an earlier import. Unknown
//! attributes, and logical types that are unknown or invalid, are ignored, as the specification says.
//! Recursion follows the nesting of one text, which `json_text` bounds, and never a reference.
//!
//! Not here: the rules within one definition (`syntax.rs`).

use std::collections::HashMap;

use serde_json::{Map, Value};

use super::decimal::Decimal;
use super::fault::clip;
use super::graph::{
    self, Enum, Field, Fixed, Graph, Id, Implied, Kind, Logical, Lookup, Name, Node, Record, Union,
};
use super::temporal::Temporal;
use super::{spelling, syntax};
use crate::format::{Import, InvalidSchema};
use crate::json_text;

/// The length of a full name.
const NAME_BYTES_MAX: usize = 1_000;
/// All definitions, references and aliases as full names, each of which repeats its namespace.
const NAMES_BYTES_MAX: usize = 16 << 20;

type Object = Map<String, Value>;

/// Named types by their full names.
pub(super) type Definitions<'a> = HashMap<Box<str>, (Id, &'a Object)>;

pub(super) fn compile(text: &str, imports: &[Import<'_>]) -> Result<Graph, InvalidSchema> {
    compile_with(text, imports, |graph, _, _| Ok(graph))
}

/// Passes the graph, the schema's JSON and all definitions to `finish`.
pub(super) fn compile_with<T>(
    text: &str,
    imports: &[Import<'_>],
    finish: impl FnOnce(Graph, &Value, &Definitions<'_>) -> Result<T, InvalidSchema>,
) -> Result<T, InvalidSchema> {
    let in_import = |import: &Import<'_>, error: InvalidSchema| {
        InvalidSchema(format!("in the reference {}: {error}", clip(import.name)))
    };
    let schema = json_text::parse(text)?;
    let documents = imports
        .iter()
        .map(|import| {
            json_text::parse(&spelling::without_comments(import.text))
                .map_err(|error| in_import(import, error))
        })
        .collect::<Result<Vec<_>, _>>()?;
    let mut compiler = Compiler::default();
    compiler.nodes.extend(Kind::PRIMITIVES.map(|kind| Node { kind, logical: None }));
    for (import, document) in imports.iter().zip(&documents) {
        compiler.document(document).map_err(|error| in_import(import, error))?;
    }
    let root = compiler.document(&schema)?;
    let graph = Graph { nodes: compiler.nodes.into(), root, first_own: compiler.document_start };
    finish(graph, &schema, &compiler.definitions)
}

#[derive(Default)]
struct Compiler<'a> {
    nodes: Vec<Node>,
    definitions: Definitions<'a>,
    /// The first id of the current text.
    document_start: Id,
    names_bytes: usize,
    /// The innermost definition or field that an error lies in.
    location: Option<String>,
}

impl<'a> Compiler<'a> {
    fn document(&mut self, schema: &'a Value) -> Result<Id, InvalidSchema> {
        self.document_start = self.nodes.len();
        self.schema(schema, "").map_err(|reason| match self.location.take() {
            Some(location) => InvalidSchema(format!("{location}: {reason}")),
            None => InvalidSchema(reason),
        })
    }

    fn schema(&mut self, schema: &'a Value, namespace: &str) -> Result<Id, String> {
        match schema {
            Value::String(name) => self.reference(name, namespace),
            Value::Array(branches) => self.union(branches, namespace),
            Value::Object(object) => self.object(object, namespace),
            other => Err(format!("a type must be a name, an object or an array, not {other}")),
        }
    }

    fn object(&mut self, object: &'a Object, namespace: &str) -> Result<Id, String> {
        let kind = match string(object, "type")? {
            keyword @ ("record" | "error" | "enum" | "fixed") => {
                return self.definition(object, keyword, namespace);
            }
            "array" => Kind::Array(self.schema(required(object, "items")?, namespace)?),
            "map" => Kind::Map(self.schema(required(object, "values")?, namespace)?),
            name => match Kind::PRIMITIVES.into_iter().find(|kind| kind.keyword() == name) {
                Some(kind) if logical(object, &kind).is_some() => kind,
                _ => return self.reference(name, namespace),
            },
        };
        Ok(self.push(Node { logical: logical(object, &kind), kind }))
    }

    fn push(&mut self, node: Node) -> Id {
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    fn reference(&mut self, name: &str, namespace: &str) -> Result<Id, String> {
        if let Some(id) = graph::primitive(name) {
            return Ok(id);
        }
        let full = self.qualify(name, namespace)?;
        // As in Java, an unqualified name may also mean a type without a namespace.
        match self.definitions.get(&full).or_else(|| self.definitions.get(name)) {
            Some(&(id, _)) => Ok(id),
            None => Err(format!(
                "unknown type {:?}: define it before its use, or add a reference to its schema",
                clip(&full)
            )),
        }
    }

    fn qualify(&mut self, name: &str, namespace: &str) -> Result<Box<str>, String> {
        let full = graph::qualify(name, namespace);
        self.names_bytes += full.len();
        if full.len() > NAME_BYTES_MAX {
            Err(format!("the name {:?} has more than {NAME_BYTES_MAX} bytes", clip(&full)))
        } else if self.names_bytes > NAMES_BYTES_MAX {
            Err(format!("the full names of the types have more than {NAMES_BYTES_MAX} bytes"))
        } else {
            Ok(full.into())
        }
    }

    fn union(&mut self, branches: &'a [Value], namespace: &str) -> Result<Id, String> {
        let mut ids = Vec::with_capacity(branches.len());
        for branch in branches {
            ids.push(self.schema(branch, namespace)?);
        }
        syntax::check_union(ids.iter().map(|&id| &self.nodes[id].kind))?;
        let label = |index: usize| self.nodes[ids[index]].kind.label();
        let by_label = Lookup::new(ids.len(), label);
        if let Some(label) = by_label.duplicate(label) {
            return Err(format!("a union has the type {} twice", clip(label)));
        }
        let kind = Kind::Union(Box::new(Union { branches: ids.into(), by_label }));
        Ok(self.push(Node { kind, logical: None }))
    }

    fn definition(&mut self, object: &'a Object, keyword: &str, outer: &str) -> Result<Id, String> {
        let name = self.name(object, outer)?;
        if let Some(&(id, earlier)) = self.definitions.get(&name.full) {
            // Two imports may hold copies of a type that both use.
            if id < self.document_start && spelling::is_same_definition(earlier, object) {
                return Ok(id);
            }
            return Err(format!("the type {} is defined twice", clip(&name.full)));
        }
        // A record's fields may refer to it, so its id and name exist before they are compiled.
        let unfinished = Box::new(Record { name: name.clone(), ..Record::default() });
        let id = self.push(Node { kind: Kind::Record(unfinished), logical: None });
        self.definitions.insert(name.full.clone(), (id, object));
        let kind = match keyword {
            "enum" => enumeration(object, name),
            "fixed" => fixed(object, name),
            _ => self.record(object, name),
        };
        let kind = kind.inspect_err(|_| {
            self.location.get_or_insert_with(|| clip(self.nodes[id].kind.label()).into_owned());
        })?;
        self.nodes[id] = Node { logical: logical(object, &kind), kind };
        Ok(id)
    }

    fn name(&mut self, object: &Object, outer: &str) -> Result<Name, String> {
        let namespace = match object.get("namespace") {
            None | Some(Value::Null) => outer,
            Some(_) => string(object, "namespace")?,
        };
        let full = self.qualify(string(object, "name")?, namespace)?;
        if graph::primitive(&full).is_some() {
            return Err(format!("{full} is a primitive type and cannot be redefined"));
        }
        let mut aliases = aliases(object)?;
        for alias in &mut aliases {
            *alias = self.qualify(alias, graph::split_name(&full).0)?;
        }
        aliases.sort_unstable();
        Ok(Name { full, aliases })
    }

    fn record(&mut self, object: &'a Object, name: Name) -> Result<Kind, String> {
        let list = required(object, "fields")?.as_array().ok_or("\"fields\" must be an array")?;
        let mut fields = Vec::with_capacity(list.len());
        for field in list {
            let field = field.as_object().ok_or("each field must be an object")?;
            let field_name = string(field, "name")?;
            fields.push(self.field(field, field_name, name.namespace()).inspect_err(|_| {
                let location = || format!("{}.{}", clip(&name.full), clip(field_name));
                self.location.get_or_insert_with(location);
            })?);
        }
        let by_name = Lookup::new(fields.len(), |index| &fields[index].name);
        if let Some(twice) = by_name.duplicate(|index| &fields[index].name) {
            return Err(format!("Duplicate field name {}", clip(twice)));
        }
        let mut stored = Vec::with_capacity(fields.len());
        let mut implied = Implied::default();
        for (position, field) in fields.iter().enumerate() {
            match self.nodes[field.id].kind.implied() {
                Some(Implied { values, depth }) => {
                    implied.values = implied.values.saturating_add(values);
                    implied.depth = implied.depth.max(depth);
                }
                None => stored.push((position, field.id)),
            }
        }
        Ok(Kind::Record(Box::new(Record {
            name,
            by_name,
            fields: fields.into(),
            is_empty: stored.is_empty(),
            stored: stored.into(),
            implied,
        })))
    }

    fn field(&mut self, field: &'a Object, name: &str, namespace: &str) -> Result<Field, String> {
        if field.contains_key("order") {
            let order = string(field, "order")?.to_ascii_lowercase();
            if !["ascending", "descending", "ignore"].contains(&order.as_str()) {
                return Err("\"order\" must be ascending, descending or ignore".to_owned());
            }
        }
        Ok(Field {
            name: name.into(),
            aliases: aliases(field)?,
            id: self.schema(required(field, "type")?, namespace)?,
            default: field.get("default").cloned().map(Box::new),
        })
    }
}

fn enumeration(object: &Object, name: Name) -> Result<Kind, String> {
    let symbols = strings(object, "symbols")?;
    let default = object.get("default").filter(|default| !default.is_null());
    let by_symbol = Lookup::new(symbols.len(), |index| &symbols[index]);
    if let Some(twice) = by_symbol.duplicate(|index| &symbols[index]) {
        return Err(format!("Duplicate enum symbol {}", clip(twice)));
    }
    if default.is_some_and(|default| !symbols.iter().any(|each| *default == **each)) {
        return Err("the default is not one of the symbols".to_owned());
    }
    Ok(Kind::Enum(Box::new(Enum { name, symbols, by_symbol, has_default: default.is_some() })))
}

fn fixed(object: &Object, name: Name) -> Result<Kind, String> {
    let size = required(object, "size")?
        .as_i64()
        .and_then(|size| usize::try_from(i32::try_from(size).ok()?).ok())
        .ok_or_else(|| format!("\"size\" must be an integer from 0 to {}", i32::MAX))?;
    Ok(Kind::Fixed(Box::new(Fixed { name, size })))
}

fn logical(object: &Object, kind: &Kind) -> Option<Logical> {
    let decimal = |size| {
        let scale = object.get("scale").map_or(Some(0), Value::as_u64)?;
        Decimal::new(object.get("precision")?.as_u64()?, scale, size).map(Logical::Decimal)
    };
    match (object.get("logicalType")?.as_str()?, kind) {
        ("decimal", Kind::Bytes) => decimal(None),
        ("decimal", Kind::Fixed(fixed)) => decimal(Some(fixed.size)),
        ("uuid", Kind::String) => Some(Logical::Uuid),
        ("uuid", Kind::Fixed(fixed)) if fixed.size == 16 => Some(Logical::Uuid),
        (name, _) => Temporal::new(name, kind.keyword()).map(Logical::Temporal),
    }
}

fn required<'a>(object: &'a Object, key: &str) -> Result<&'a Value, String> {
    object.get(key).ok_or_else(|| format!("{key:?} is missing"))
}

fn string<'a>(object: &'a Object, key: &str) -> Result<&'a str, String> {
    required(object, key)?.as_str().ok_or_else(|| format!("{key:?} must be a string"))
}

fn strings(object: &Object, key: &str) -> Result<Box<[Box<str>]>, String> {
    required(object, key)?
        .as_array()
        .and_then(|items| items.iter().map(|item| item.as_str().map(Box::from)).collect())
        .ok_or_else(|| format!("{key:?} must be an array of strings"))
}

fn aliases(object: &Object) -> Result<Box<[Box<str>]>, String> {
    match object.get("aliases") {
        None | Some(Value::Null) => Ok(Box::default()),
        Some(_) => strings(object, "aliases"),
    }
}
