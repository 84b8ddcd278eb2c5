//! Has `apache-avro` parse each record, enum, fixed and union, for the specification's rules on
//! names and branches.
//!
//! The library sees one definition at a time, without nested types, aliases or field defaults. Given
//! a whole schema, it copies each record once per alias and per enclosing record, and expands
//! defaults without a bound, so that a small schema could exhaust memory.
//!
//! Not here: references between definitions (`parse.rs`), field defaults (`encode.rs`).

use serde_json::{Value, json};

use super::fault::{clip, clip_to};
use super::graph::{Kind, Name, Node};
use crate::format::InvalidSchema;

/// Checks the names of these types, and of their fields and symbols.
pub(super) fn check_names(nodes: &[Node]) -> Result<(), InvalidSchema> {
    for Node { kind, .. } in nodes {
        let (name, members) = match kind {
            Kind::Record(record) => {
                let fields =
                    record.fields.iter().map(|it| json!({"name": it.name, "type": "null"}));
                (&record.name, ("fields", fields.collect()))
            }
            Kind::Enum(symbols) => (&symbols.name, ("symbols", json!(symbols.symbols))),
            Kind::Fixed(fixed) => (&fixed.name, ("size", fixed.size.into())),
            _ => continue,
        };
        check_named(name, kind.keyword(), [members])
            .map_err(|reason| InvalidSchema(format!("{}: {reason}", clip(&name.full))))?;
    }
    Ok(())
}

pub(super) fn check_union<'a>(branches: impl Iterator<Item = &'a Kind>) -> Result<(), String> {
    let unnamed = branches.filter(|kind| kind.name().is_none()).map(|kind| match kind {
        Kind::Array(_) => json!({"type": "array", "items": "null"}),
        Kind::Map(_) => json!({"type": "map", "values": "null"}),
        Kind::Union(_) => json!(["null", "int"]),
        primitive => primitive.keyword().into(),
    });
    // The library logs a warning for fewer than two branches, which are legal.
    match unnamed.collect::<Vec<Value>>() {
        few if few.len() < 2 && !few.iter().any(Value::is_array) => Ok(()),
        branches => check(branches.into()),
    }
}

fn check_named(
    name: &Name,
    keyword: &str,
    attributes: impl IntoIterator<Item = (&'static str, Value)>,
) -> Result<(), String> {
    check_namespace(name.namespace())?;
    let head = [("type", keyword.into()), ("name", name.simple().into())];
    check(head.into_iter().chain(attributes).collect())
}

/// Wider than the specification, as in Java before 1.12: connectors derive namespaces from host and
/// topic names, with hyphens and leading digits.
fn check_namespace(namespace: &str) -> Result<(), String> {
    let is_valid = |part: &str| {
        !part.is_empty() && part.bytes().all(|c| c.is_ascii_alphanumeric() || b"_-".contains(&c))
    };
    if namespace.is_empty() || namespace.split('.').all(is_valid) {
        Ok(())
    } else {
        Err(format!("invalid namespace {:?}", clip(namespace)))
    }
}

fn check(definition: Value) -> Result<(), String> {
    match apache_avro::Schema::parse(definition) {
        Ok(_) => Ok(()),
        Err(error) => Err(clip_to(&error.to_string(), 300).into_owned()),
    }
}
