//! A schema and its imports as one graph, in the terms of draft 2020-12 and with one annotation.
//!
//! An edge is *in place* if it applies a schema to the same value (`allOf`, `$ref`, `not`), and
//! *nested* if it applies one to a part of the value.
//!
//! Invariant after `simplify`: the target of an in-place edge precedes its source.

use std::collections::BTreeSet;
use std::ops::Index;

use serde_json::Value;

use super::types::Types;
use crate::typed::Scalar;

/// The position of a node in its graph.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Id(pub usize);

impl Id {
    /// The schema `true`.
    pub(super) const ANY: Self = Self(0);
    /// The schema `false`.
    pub(super) const NEVER: Self = Self(1);
}

#[derive(Debug, PartialEq)]
pub(super) struct Graph {
    pub nodes: Vec<Node>,
    pub root: Id,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Property {
    pub name: String,
    pub schema: Id,
    /// Its place in the schema's text.
    pub position: usize,
    pub has_default: bool,
}

/// An entry of `patternProperties`.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Pattern {
    pub text: String,
    /// A node that accepts the names that match.
    pub matcher: Id,
    pub schema: Id,
}

/// One schema object. Lists with names are sorted by name.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Node {
    /// The `type` keyword.
    pub declared: Option<Types>,
    /// The column type that `format` names beside a `type`. It does not affect validation.
    pub format: Option<Scalar>,
    /// `enum` or `const`.
    pub values: Option<Vec<Value>>,
    /// The other keywords that hold no schema, such as `minimum` and `pattern`.
    pub assertions: Vec<(&'static str, Value)>,
    pub required: Vec<String>,
    pub properties: Vec<Property>,
    pub patterns: Vec<Pattern>,
    pub additional: Option<Id>,
    pub names: Option<Id>,
    pub dependents: Vec<(String, Id)>,
    pub prefix: Vec<Id>,
    pub items: Option<Id>,
    pub contains: Option<Id>,
    pub unevaluated_properties: Option<Id>,
    pub unevaluated_items: Option<Id>,
    /// `allOf` and the targets of references.
    pub all_of: Vec<Id>,
    pub any_of: Vec<Id>,
    pub one_of: Vec<Id>,
    pub not: Option<Id>,
    /// `if`, `then` and `else`.
    pub condition: Option<[Id; 3]>,
    /// Set by `simplify`: the types that no valid value has.
    pub excluded: Option<Types>,
    /// Set by `simplify`: the schemas that this one applies in place, with repetitions.
    pub expansion: usize,
}

impl Node {
    /// The types that a valid value can have.
    pub(super) fn types(&self) -> Types {
        Types::ALL - self.excluded.unwrap_or(Types::NONE)
    }

    pub(super) fn assertion(&self, keyword: &str) -> Option<&Value> {
        self.assertions.iter().find(|each| each.0 == keyword).map(|each| &each.1)
    }

    pub(super) fn property(&self, name: &str) -> Option<&Property> {
        let index = self.properties.binary_search_by(|each| each.name.as_str().cmp(name)).ok()?;
        self.properties.get(index)
    }

    pub(super) fn requires(&self, name: &str) -> bool {
        self.required.binary_search_by(|each| each.as_str().cmp(name)).is_ok()
    }

    pub(super) fn has_unevaluated(&self) -> bool {
        self.unevaluated_properties.or(self.unevaluated_items).is_some()
    }

    /// The schema of the array item at `index`.
    pub(super) fn item(&self, index: usize) -> Option<Id> {
        self.prefix.get(index).copied().or(self.items)
    }

    /// The alternatives of `anyOf` and of `oneOf`, where present.
    pub(super) fn sums(&self) -> impl Iterator<Item = &[Id]> {
        [&self.any_of[..], &self.one_of[..]].into_iter().filter(|sum| !sum.is_empty())
    }

    pub(super) fn in_place(&self) -> impl Iterator<Item = Id> {
        let lists = self.all_of.iter().chain(&self.any_of).chain(&self.one_of);
        let rest = self.not.iter().chain(self.condition.iter().flatten());
        lists.chain(rest).chain(self.dependents.iter().map(|each| &each.1)).copied()
    }

    pub(super) fn nested(&self) -> impl Iterator<Item = Id> {
        let singles = [
            self.additional,
            self.names,
            self.items,
            self.contains,
            self.unevaluated_properties,
            self.unevaluated_items,
        ];
        (self.properties.iter().map(|each| each.schema))
            .chain(self.patterns.iter().flat_map(|each| [each.matcher, each.schema]))
            .chain(self.prefix.iter().copied())
            .chain(singles.into_iter().flatten())
    }

    pub(super) fn children(&self) -> impl Iterator<Item = Id> {
        self.in_place().chain(self.nested())
    }

    /// Replaces the target of every edge.
    pub(super) fn redirect(&mut self, to: impl Fn(Id) -> Id) {
        let lists = [&mut self.all_of, &mut self.any_of, &mut self.one_of, &mut self.prefix];
        let singles = [
            &mut self.not,
            &mut self.additional,
            &mut self.names,
            &mut self.items,
            &mut self.contains,
            &mut self.unevaluated_properties,
            &mut self.unevaluated_items,
        ];
        (lists.into_iter().flatten())
            .chain(singles.into_iter().flatten())
            .chain(self.condition.iter_mut().flatten())
            .chain(self.dependents.iter_mut().map(|each| &mut each.1))
            .chain(self.properties.iter_mut().map(|each| &mut each.schema))
            .chain(self.patterns.iter_mut().flat_map(|each| [&mut each.matcher, &mut each.schema]))
            .for_each(|id| *id = to(*id));
    }
}

impl Graph {
    /// `ids` and all that they include by `allOf` or reference, sorted.
    pub(super) fn conjuncts(&self, ids: impl IntoIterator<Item = Id>) -> Vec<Id> {
        let mut found = BTreeSet::new();
        let mut pending: Vec<Id> = ids.into_iter().collect();
        while let Some(id) = pending.pop() {
            if found.insert(id) {
                pending.extend(&self[id].all_of);
            }
        }
        found.into_iter().collect()
    }

    /// The types that a value can have if it is valid under all of `ids`.
    pub(super) fn common_types(&self, ids: &[Id]) -> Types {
        ids.iter().fold(Types::ALL, |types, id| types & self[*id].types())
    }
}

impl Index<Id> for Graph {
    type Output = Node;
    fn index(&self, id: Id) -> &Node {
        &self.nodes[id.0]
    }
}
