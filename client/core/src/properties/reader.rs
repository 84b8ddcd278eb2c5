//! Looks properties up, and collects their problems.
//!
//! Invariant: a name is known if and only if it is looked up, so every name must be looked up whatever the others say.

use std::collections::BTreeSet;

use super::problem::Fault;
use super::value::Parsed;
use super::{Entry, PropertyProblem, unknown};

pub(super) struct Reader<'a> {
    entries: &'a [Entry],
    pub(super) known: BTreeSet<&'static str>,
    problems: Vec<PropertyProblem>,
}

/// A valid value, and the property that it came from.
#[derive(Clone, Copy)]
pub(super) struct Found<T> {
    pub(super) name: &'static str,
    pub(super) value: T,
}

impl<'a> Reader<'a> {
    pub(super) fn new(entries: &'a [Entry]) -> Self {
        Self { entries, known: BTreeSet::new(), problems: Vec::new() }
    }

    /// The value as it was given.
    pub(super) fn raw(&mut self, name: &'static str) -> Option<&'a str> {
        self.known.insert(name);
        self.entries.iter().find(|entry| entry.name == name).map(|entry| entry.value.as_str())
    }

    /// The value of a property with these aliases, if it is set and valid. `parse` gets it trimmed.
    pub(super) fn find<T: PartialEq>(
        &mut self,
        names: &[&'static str],
        parse: impl Fn(&'a str) -> Parsed<T>,
    ) -> Option<Found<T>> {
        let all = self.each(names, |_, text| parse(text.trim()).map(Some));
        self.agree(all, false)
    }

    pub(super) fn get<T: PartialEq>(
        &mut self,
        names: &[&'static str],
        parse: impl Fn(&'a str) -> Parsed<T>,
    ) -> Option<T> {
        self.find(names, parse).map(|found| found.value)
    }

    /// Overwrites `setting` if the property is set and valid.
    pub(super) fn set<T: PartialEq>(
        &mut self,
        setting: &mut T,
        names: &[&'static str],
        parse: impl Fn(&'a str) -> Parsed<T>,
    ) {
        if let Some(value) = self.get(names, parse) {
            *setting = value;
        }
    }

    /// Trimmed text. An empty value counts as not set.
    pub(super) fn text(&mut self, names: &[&'static str]) -> Option<Found<&'a str>> {
        let all = self.each(names, |_, text| Ok(Some(text.trim()).filter(|it| !it.is_empty())));
        self.agree(all, false)
    }

    /// Like [`Reader::text`], but white space is significant.
    pub(super) fn secret(&mut self, names: &[&'static str]) -> Option<Found<&'a str>> {
        let all = self.each(names, |_, text| Ok(Some(text).filter(|it| !it.is_empty())));
        self.agree(all, false)
    }

    /// The valid values of these properties. `parse` gets a name and its untrimmed value.
    pub(super) fn each<T>(
        &mut self,
        names: &[&'static str],
        parse: impl Fn(&str, &'a str) -> Parsed<Option<T>>,
    ) -> Vec<Found<T>> {
        let mut all = Vec::new();
        for &name in names {
            match self.raw(name).map(|text| parse(name, text)) {
                Some(Ok(Some(value))) => all.push(Found { name, value }),
                Some(Err(fault)) => self.report(name, fault),
                None | Some(Ok(None)) => {}
            }
        }
        all
    }

    /// The first of several values for one setting. Those that differ from it are reported.
    pub(super) fn agree<T: PartialEq>(
        &mut self,
        all: impl IntoIterator<Item = Found<T>>,
        is_ignorable: bool,
    ) -> Option<Found<T>> {
        let mut all = all.into_iter();
        let first = all.next()?;
        for other in all.filter(|other| other.value != first.value) {
            let reason = format!("conflicts with {}, which controls the same setting", first.name);
            self.report(other.name, Fault::conflict(reason).ignorable_if(is_ignorable));
        }
        Some(first)
    }

    pub(super) fn report(&mut self, name: &str, fault: Fault) {
        self.problems.push(fault.of(name));
    }

    /// Reports a required property that has no value, unless its value was reported as invalid.
    pub(super) fn require(&mut self, names: &[&str], reason: &str) {
        if !self.problems.iter().any(|problem| names.contains(&problem.name())) {
            self.report(names[0], Fault::missing(reason));
        }
    }

    /// Reports properties that have no effect under `condition`.
    pub(super) fn unused(
        &mut self,
        names: impl IntoIterator<Item = &'static str>,
        condition: &str,
    ) {
        for name in names {
            self.report(name, Fault::conflict(format!("has no effect {condition}")));
        }
    }

    /// All problems, including the names that were not looked up.
    pub(super) fn finish(mut self) -> Vec<PropertyProblem> {
        let mut all = Vec::new();
        for entry in self.entries {
            match self.known.contains(entry.name.as_str()) {
                true => all.extend(self.problems.extract_if(.., |it| it.name() == entry.name)),
                false => all.push(unknown::problem(entry, &self.known)),
            }
        }
        all.append(&mut self.problems);
        all
    }
}

/// The name of the property behind a value, if there is one.
pub(super) fn name<T>(found: &Option<Found<T>>) -> Option<&'static str> {
    found.as_ref().map(|found| found.name)
}
