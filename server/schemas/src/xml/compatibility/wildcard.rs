//! `xs:any` and `xs:anyAttribute`: sets of namespaces (Part 1, section 3.10).

use std::collections::BTreeSet;

use crate::xml::components::Item;

/// `processContents`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Process {
    Skip,
    Lax,
    Strict,
}

/// A wildcard. An absent namespace is empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Wildcard<'a> {
    /// Whether it admits all but `namespaces`.
    is_negated: bool,
    namespaces: BTreeSet<&'a str>,
    pub(super) process: Process,
}

impl<'a> Wildcard<'a> {
    pub(super) fn new(item: Item<'a>) -> Self {
        let member = |token| match token {
            "##targetNamespace" => item.namespace,
            "##local" => "",
            uri => uri,
        };
        let (is_negated, namespaces) = match item.get("namespace").unwrap_or("##any") {
            "##any" => (true, BTreeSet::new()),
            "##other" => (true, BTreeSet::from(["", item.namespace])),
            list => (false, list.split_ascii_whitespace().map(member).collect()),
        };
        let process = match item.get("processContents") {
            Some("skip") => Process::Skip,
            Some("lax") => Process::Lax,
            _ => Process::Strict,
        };
        Self { is_negated, namespaces, process }
    }

    /// The wildcard of `anyType`.
    pub(super) fn lax() -> Self {
        Self { is_negated: true, namespaces: BTreeSet::new(), process: Process::Lax }
    }

    /// The number of namespaces that it lists.
    pub(super) fn size(&self) -> usize {
        self.namespaces.len()
    }

    pub(super) fn admits(&self, namespace: &str) -> bool {
        self.namespaces.contains(namespace) != self.is_negated
    }

    /// Whether it admits all that `other` does, and checks no more strictly.
    pub(super) fn covers(&self, other: &Self) -> bool {
        self.process <= other.process
            && if other.is_negated {
                self.is_negated && self.namespaces.is_subset(&other.namespaces)
            } else {
                other.namespaces.iter().all(|namespace| self.admits(namespace))
            }
    }

    /// The union or the intersection, as `admits` decides, with the `process` of `self`.
    pub(super) fn combine(&self, other: &Self, admits: fn(bool, bool) -> bool) -> Self {
        let is_negated = admits(self.is_negated, other.is_negated);
        let listed = self.namespaces.union(&other.namespaces).copied();
        let namespaces = listed
            .filter(|each| admits(self.admits(each), other.admits(each)) != is_negated)
            .collect();
        Self { is_negated, namespaces, process: self.process }
    }
}
