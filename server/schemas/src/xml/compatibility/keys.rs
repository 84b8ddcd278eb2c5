//! What ties the parts of a document together: identity constraints and IDREFs.

use std::collections::HashSet;

use super::Refusal;
use super::types::Side;
use crate::xml::components::{Components, Item, Type};

const CONSTRAINTS: [&str; 3] = ["key", "unique", "keyref"];

/// What the reader's constraints may depend on. Fields go by local name alone, which errs towards refusal.
#[derive(Debug, Default)]
pub(super) struct Keys<'a> {
    /// The last steps of all fields, such as `code`, `@id` or `*`.
    fields: HashSet<(bool, &'a str)>,
    /// Whether it uses `IDREF` or `IDREFS`.
    pub(super) has_references: bool,
}

impl<'a> Keys<'a> {
    pub(super) fn new(components: &Components<'a>) -> Self {
        let mut keys = Self::default();
        for &item in &components.items {
            let types = ["type", "base", "itemType", "memberTypes"]
                .into_iter()
                .filter_map(|each| item.get(each));
            keys.has_references |= types.flat_map(str::split_ascii_whitespace).any(|qname| {
                let kind = components.resolve_type(item, qname);
                matches!(kind, Some(Type::Builtin("IDREF" | "IDREFS")))
            });
            if CONSTRAINTS.contains(&item.tag()) {
                keys.add(item);
            }
        }
        keys
    }

    fn add(&mut self, constraint: Item<'a>) {
        let ends = |tag: &'static str| {
            let paths = constraint.children().filter(move |child| child.tag() == tag);
            paths.flat_map(|child| child.get("xpath").unwrap_or("").split('|')).map(last_step)
        };
        self.fields.extend(ends("field").flatten());
        if ends("field").any(|end| end.is_none()) {
            self.fields.extend(ends("selector").map(|end| end.unwrap_or((false, "*"))));
        }
    }

    /// Whether an element of that name may be a field.
    pub(super) fn is_field(&self, local: &'a str) -> bool {
        self.fields.contains(&(false, local)) || self.fields.contains(&(false, "*"))
    }

    /// Whether an attribute of that name may be a field.
    pub(super) fn is_attribute_field(&self, local: &'a str) -> bool {
        self.fields.contains(&(true, local)) || self.fields.contains(&(true, "*"))
    }

    /// Whether it matters that a part of a document is no longer validated.
    pub(super) fn has_any(&self) -> bool {
        self.has_references || !self.fields.is_empty()
    }
}

/// Whether a path ends at an attribute, and at which local name; `None` for `.`.
fn last_step(path: &str) -> Option<(bool, &str)> {
    let step = path.rsplit('/').map(str::trim_ascii).find(|step| !matches!(*step, "" | "."))?;
    let is_attribute =
        step.starts_with('@') || (step.starts_with("attribute") && step.contains("::"));
    Some((is_attribute, step.rsplit([':', '@']).next()?.trim_ascii()))
}

/// Every constraint of the reader's element must be one of the writer's.
pub(super) fn constraints_kept<'a>(
    reader_side: &Side<'a>,
    reader: Item<'a>,
    writer_side: &Side<'a>,
    writer: Item<'a>,
) -> Result<(), Refusal> {
    let constraints =
        |element: Item<'a>| element.children().filter(|child| CONSTRAINTS.contains(&child.tag()));
    let mut known = HashSet::new();
    for constraint in constraints(writer) {
        let signature = signature(writer_side, constraint);
        if constraint.tag() == "key" {
            known.insert(("unique", signature.clone()));
        }
        known.insert((constraint.tag(), signature));
    }
    match constraints(reader)
        .find(|own| !known.contains(&(own.tag(), signature(reader_side, *own))))
    {
        Some(added) => {
            let reason =
                format!("the reader's xs:{} {} is new or changed", added.tag(), added.name().local);
            Err(("IDENTITY_CONSTRAINT_ADDED", reason))
        }
        None => Ok(()),
    }
}

/// A constraint's paths, and those of the key that it refers to, with namespaces in place of prefixes.
fn signature<'a>(side: &Side<'a>, constraint: Item<'a>) -> Vec<&'a str> {
    let mut parts = Vec::new();
    let key = constraint.get("refer").and_then(|qname| side.constraint(constraint.expand(qname)?));
    for path in constraint.children().chain(key.iter().flat_map(|key| key.children())) {
        parts.push(path.tag());
        for step in path.get("xpath").unwrap_or("").split_inclusive(['/', '|', '@']) {
            let step = step.trim_ascii();
            let (axis, test) = step.split_once("::").unwrap_or(("", step));
            let (prefix, local) = test.split_once(':').unwrap_or(("", test));
            let namespace = path.node.lookup_namespace_uri(Some(prefix.trim_ascii()));
            parts.extend([axis, namespace.unwrap_or(prefix), local]);
        }
    }
    if let Some(owner) = key.and_then(|key| Some(Item { node: key.node.parent()?, ..key })) {
        parts.extend([owner.name().namespace, owner.name().local]);
    }
    side.budget.spend(parts.len());
    parts
}
