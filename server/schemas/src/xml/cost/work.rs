//! Estimates the time that the library takes to compile a schema.
//!
//! The weights come from measurements of `xsd-schema` 0.3.0. One unit is about 1.4 microseconds without optimisation.

use std::collections::{HashMap, HashSet};

use super::{Cost, Meter};
use crate::xml::builtin;
use crate::xml::components::{Components, Item, Space, Type};

/// The work of one schema.
const WORK_MAX: u64 = 6_000_000;
/// The work of reading one element of a schema document.
const ITEM_WORK: u64 = 25;
/// The bytes of compiled patterns that take one unit.
const PATTERN_BYTES_PER_UNIT: u64 = 24;
/// The library checks a content model for ambiguity with counts cut to this.
const CHECKED_COPIES_MAX: u64 = 2;
/// The library refuses longer chains of substitution groups.
const HEADS_MAX: usize = 256;

/// The work so far.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::xml) struct Work(u64);

impl Work {
    /// Adds the work of compiling patterns of that size.
    pub(in crate::xml) fn add_patterns(&mut self, bytes: usize) -> Result<(), String> {
        self.add(bytes as u64 / PATTERN_BYTES_PER_UNIT, "patterns")
    }

    fn add(&mut self, units: u64, cause: &str) -> Result<(), String> {
        self.0 = self.0.saturating_add(units);
        if self.0 > WORK_MAX {
            return Err(format!(
                "the schema is too large to compile; the limit is reached in its {cause}"
            ));
        }
        Ok(())
    }

    /// Adds what the library does for one item, apart from its children.
    pub(super) fn add_item<'a>(
        &mut self,
        meter: &mut Meter<'_, 'a>,
        item: Item<'a>,
    ) -> Result<(), String> {
        self.add(ITEM_WORK, "declarations")?;
        let components = meter.components;
        let mut cost_of = |item, attribute| match components.type_in(item, attribute) {
            Some(Type::Defined(definition)) => meter.cost(definition, 0),
            _ => Ok(Cost::default()),
        };
        match item.tag() {
            "complexType" => self.add(compilation(meter.cost(item, 0)?), "content models"),
            "element" | "attribute" if item.get("default").or(item.get("fixed")).is_some() => {
                self.add(literal(cost_of(components.target(item), "type")?), "default values")
            }
            "restriction" => {
                let base = cost_of(item, "base")?;
                let values = item.children().filter(|each| each.tag() == "enumeration").count();
                self.add(literal(base).saturating_mul(values as u64), "enumerations")?;
                let own = item.children().try_fold(Cost::default(), |own, child| {
                    own.then(meter.cost(child, 0)?).check()
                })?;
                self.add(restriction(own, base), "restrictions")
            }
            _ => Ok(()),
        }
    }
}

/// Building the automaton of a type and checking it for ambiguity.
fn compilation(cost: Cost) -> u64 {
    let Shape { optional, loop_pairs, substitutes, wildcards, .. } = cost.shape;
    let pairs = cost.shape.pairs().saturating_add(loop_pairs.saturating_mul(4));
    [
        4 * (cost.particles + cost.parts) + cost.particles.pow(2) / 32,
        pairs.saturating_mul(wildcards.saturating_add(8)) / 8,
        substitutes.saturating_mul(12 + 14 * optional + substitutes / 16),
    ]
    .into_iter()
    .fold(0, u64::saturating_add)
}

/// Validating one literal against a type. An enumeration of other values than strings may be parsed each time.
fn literal(cost: Cost) -> u64 {
    10 * cost.members + if cost.is_parsed { 5 * cost.facets } else { cost.facets / 16 }
}

/// Comparing a restriction with its base type. Only sequences of elements are compared in one pass.
fn restriction(own: Cost, base: Cost) -> u64 {
    let attributes = (own.parts + base.parts) * base.parts / 128;
    let (own, base) = (own.shape, base.shape);
    let guesses = if base.has_all { own.loose.saturating_add(base.loose) } else { 0 };
    let orders = base.terms.saturating_pow(u32::try_from(guesses).unwrap_or(u32::MAX));
    [
        attributes,
        own.weight.saturating_add(base.weight).saturating_mul(2),
        own.terms.saturating_mul(base.nested()).saturating_mul(2),
        base.terms.saturating_mul(own.nested()) / 2,
        orders.saturating_mul(if guesses > 0 { own.terms * base.terms } else { 0 }),
    ]
    .into_iter()
    .fold(0, u64::saturating_add)
}

/// Whether an item derives from a built-in type whose values are not strings.
pub(super) fn is_parsed<'a>(components: &Components<'a>, item: Item<'a>) -> bool {
    let types = ["base", "itemType", "memberTypes"].into_iter().filter_map(|each| item.get(each));
    types.flat_map(str::split_ascii_whitespace).any(|qname| {
        matches!(components.resolve_type(item, qname),
            Some(Type::Builtin(name)) if !builtin::is_a(name, "string"))
    })
}

fn heads<'a>(components: &Components<'a>, element: Item<'a>) -> impl Iterator<Item = Item<'a>> {
    std::iter::successors(components.head(element), |&each| components.head(each)).take(HEADS_MAX)
}

/// The number of elements that can replace each head.
pub(super) fn substitutes<'a>(
    components: &Components<'a>,
    work: &mut Work,
) -> Result<HashMap<Item<'a>, u64>, String> {
    let mut counts = HashMap::new();
    for head in components.globals(Space::Element).flat_map(|each| heads(components, each)) {
        work.add(20, "substitution groups")?;
        *counts.entry(head).or_default() += 1;
    }
    Ok(counts)
}

/// The children of an `all` group that can match the same element as another.
pub(super) fn overlaps<'a>(components: &Components<'a>, all: Item<'a>) -> u64 {
    let elements: Vec<_> = all.children().map(|each| components.target(each)).collect();
    let names: HashSet<_> = elements.iter().map(|each| each.name()).collect();
    let is_covered =
        |each: &&Item<'a>| heads(components, **each).any(|head| names.contains(&head.name()));
    (elements.len() - names.len() + elements.iter().filter(is_covered).count()) as u64
}

/// The properties of a content model that its compilation time depends on. Counts saturate.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Shape {
    /// The elements and wildcards that the check for ambiguity sees.
    terms: u64,
    /// The terms and groups that may be skipped, are empty or are alternatives.
    optional: u64,
    /// The pairs of terms that can follow each other in a repeated group.
    loop_pairs: u64,
    /// The elements that can replace its elements.
    substitutes: u64,
    /// The namespaces of its wildcards.
    wildcards: u64,
    /// Its terms, doubled for each group around them: the check of a restriction copies or retries every group.
    weight: u64,
    /// The weight of the terms in its outermost sequence.
    flat: u64,
    /// Whether it is one term.
    is_term: bool,
    has_all: bool,
    /// The empty groups and [`overlaps`], for which the check of a restriction tries every order.
    loose: u64,
}

impl Shape {
    /// An element or a wildcard.
    pub(super) fn term(item: Item<'_>, substitutes: u64) -> Self {
        let namespaces = item.get("namespace").unwrap_or("##any").split_ascii_whitespace().count();
        let wildcards = if item.tag() == "any" { namespaces as u64 } else { 0 };
        Self { terms: 1, substitutes, wildcards, weight: 1, is_term: true, ..Self::default() }
    }

    /// The states, each with those that it reaches without a child.
    fn pairs(self) -> u64 {
        self.terms.max(self.optional / 2) * self.optional
    }

    fn nested(self) -> u64 {
        self.weight.saturating_sub(self.flat)
    }

    /// Two items of one group.
    pub(super) fn join(self, next: Self) -> Self {
        Self {
            terms: (self.terms + next.terms).min(WORK_MAX),
            optional: (self.optional + next.optional).min(WORK_MAX),
            loop_pairs: self.loop_pairs.saturating_add(next.loop_pairs),
            substitutes: self.substitutes.saturating_add(next.substitutes),
            wildcards: self.wildcards.saturating_add(next.wildcards),
            weight: self.weight.saturating_add(next.weight),
            flat: self.flat.saturating_add(next.flat),
            is_term: false,
            has_all: self.has_all || next.has_all,
            loose: self.loose.saturating_add(next.loose),
        }
    }

    /// Closes a sequence, a choice or an all group around its joined children.
    pub(super) fn group(mut self, item: Item<'_>, overlaps: u64) -> Self {
        let is_term = |each: &Item<'_>| matches!(each.tag(), "element" | "any");
        self.weight = self.weight.max(1).saturating_mul(2);
        self.flat = 0;
        match item.tag() {
            "sequence" => self.flat = 2 * item.children().filter(is_term).count() as u64,
            "choice" => self.optional += item.children().count().saturating_sub(1) as u64,
            _ => self.has_all = true,
        }
        self.optional += u64::from(self.terms == 0);
        self.loose = self.loose.saturating_add(overlaps + u64::from(self.terms == 0));
        Self { is_term: false, ..self }
    }

    pub(super) fn repeat(mut self, (min, max): (u64, u64)) -> Self {
        if max == 0 {
            return Self { terms: 0, optional: 1, ..self };
        } else if max > 1 && !self.is_term {
            self.loop_pairs = self.loop_pairs.max(self.pairs());
        }
        let copies = if max == super::UNBOUNDED { min.saturating_add(1) } else { max }
            .min(CHECKED_COPIES_MAX);
        Self {
            terms: (self.terms * copies).min(WORK_MAX),
            optional: (self.optional * copies + max.saturating_sub(min).min(copies)).min(WORK_MAX),
            loop_pairs: self.loop_pairs.saturating_mul(copies),
            substitutes: self.substitutes.saturating_mul(copies),
            ..self
        }
    }
}
