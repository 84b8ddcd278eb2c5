//! Whether the reader's content model accepts every list of children that the writer's does.
//!
//! A proof assigns each element and wildcard of the writer to one of the reader. Unique Particle Attribution makes
//! that the assignment that a validator finds, so the assigned declarations are the ones to compare.

use std::collections::{BTreeMap, HashSet};
use std::ptr;

use super::particle::{Particle, Term};
use super::wildcard::Process;
use super::{Checker, Refusal};
use crate::xml::components::{Item, Name, Space, UNBOUNDED};

/// The recursion of a proof, which follows both models at once.
const DEPTH_MAX: usize = 400;

/// What a proof depends on.
enum Premise<'a> {
    /// The reader's and the writer's declaration are compatible.
    Elements(Item<'a>, Item<'a>),
    /// The reader has no new global declarations.
    Lax,
}

/// Some occurrences of a term of the writer.
#[derive(Clone, Copy)]
struct Span<'p, 'a> {
    body: Body<'p, 'a>,
    min: u64,
    max: u64,
}

#[derive(Clone, Copy)]
enum Body<'p, 'a> {
    Term(&'p Particle<'a>),
    /// Neighbours in a sequence.
    Run(&'p [Particle<'a>]),
}

impl<'p, 'a> Span<'p, 'a> {
    fn of(particle: &'p Particle<'a>) -> Self {
        let body = match &particle.term {
            Term::Sequence(children) => Body::Run(children),
            _ => Body::Term(particle),
        };
        Self { body, min: particle.min, max: particle.max }
    }

    fn run(children: &'p [Particle<'a>]) -> Self {
        match children {
            [only] => Self::of(only),
            _ => Self { body: Body::Run(children), min: 1, max: 1 },
        }
    }

    fn once(self) -> Self {
        Self { min: 1, max: 1, ..self }
    }

    fn is_once(self) -> bool {
        (self.min, self.max) == (1, 1)
    }

    fn children(self) -> &'p [Particle<'a>] {
        match self.body {
            Body::Term(particle) => particle.children(),
            Body::Run(children) => children,
        }
    }

    fn is_choice(self) -> bool {
        matches!(self.body, Body::Term(Particle { term: Term::Choice(_), .. }))
    }
}

struct Prover<'p, 'c, 'a> {
    checker: &'p Checker<'c, 'a>,
    premises: Vec<Premise<'a>>,
    depth: usize,
    /// The spans that do not fit a group of the reader, by their addresses.
    misfits: HashSet<([usize; 3], u64, u64)>,
}

impl<'a> Prover<'_, '_, 'a> {
    /// Runs one attempt, and forgets its premises if it fails.
    fn attempt(&mut self, attempt: impl FnOnce(&mut Self) -> bool) -> bool {
        let count = self.premises.len();
        self.depth += 1;
        let steps = if self.depth > DEPTH_MAX { usize::MAX } else { 1 };
        let holds = self.checker.budget.spend(steps) && attempt(self);
        self.depth -= 1;
        if !holds {
            self.premises.truncate(count);
        }
        holds
    }

    /// Whether `reader` accepts all that `writer` does.
    fn fits(&mut self, writer: Span<'_, 'a>, reader: &Particle<'a>) -> bool {
        if matches!(writer.body, Body::Run([])) {
            return reader.is_emptiable();
        } else if reader.children().is_empty() {
            return self.search(writer, reader);
        }
        let (start, length) = match writer.body {
            Body::Term(particle) => (ptr::from_ref(particle).addr(), 0),
            Body::Run(children) => (children.as_ptr().addr(), children.len()),
        };
        let key = ([start, length, ptr::from_ref(reader).addr()], writer.min, writer.max);
        let holds = !self.misfits.contains(&key) && self.search(writer, reader);
        if !holds && self.misfits.insert(key) {
            self.checker.budget.spend(20);
        }
        holds
    }

    fn search(&mut self, writer: Span<'_, 'a>, reader: &Particle<'a>) -> bool {
        let min = if reader.is_term_emptiable { 0 } else { reader.min };
        let is_group = !matches!(
            writer.body,
            Body::Term(Particle { term: Term::Element(..) | Term::Any(_), .. })
        );
        // Occurrence by occurrence.
        (min <= writer.min && writer.max <= reader.max && self.attempt(|this| this.fits_term(writer.once(), reader)))
            // All in one occurrence of the reader.
            || (min <= 1 && !writer.is_once() && self.attempt(|this| this.fits_term(writer, reader)))
            // Child by child: alternatives, or parts of what the reader repeats freely.
            || (is_group
                && (writer.min > 0 || min == 0)
                && ((writer.is_choice() && writer.max == 1) || reader.max == UNBOUNDED)
                && self.attempt(|this| {
                    writer.children().iter().all(|child| this.fits(Span::of(child), reader))
                }))
    }

    /// Whether one occurrence of the reader's term accepts all that `writer` does.
    fn fits_term(&mut self, writer: Span<'_, 'a>, reader: &Particle<'a>) -> bool {
        let is_optional = (writer.min, writer.max) == (0, 1);
        match (&reader.term, writer.body) {
            (Term::Element(..) | Term::Any(_), Body::Term(leaf)) if writer.is_once() => {
                self.fits_leaf(&leaf.term, &reader.term)
            }
            (Term::Element(..) | Term::Any(_), _) => false,
            (Term::Choice(options), _) if writer.is_choice() && writer.is_once() => {
                let mut children = writer.children().iter().enumerate();
                children.all(|(index, child)| self.fits_option(Span::of(child), options, index))
            }
            (Term::Choice(options), _) => self.fits_option(writer, options, 0),
            (Term::Sequence(slots), Body::Run(children)) if writer.is_once() => {
                self.attempt(|this| this.fits_sequence(children, slots, 1))
                    || self.attempt(|this| this.fits_sequence(children, slots, usize::MAX))
                    || self.fits_slot(writer, slots)
            }
            (Term::All(slots), _)
                if writer.is_once() && !writer.is_choice() && !writer.children().is_empty() =>
            {
                self.fits_all(writer.children(), slots)
            }
            (Term::Sequence(slots) | Term::All(slots), _) => {
                self.fits_slot(writer, slots)
                    || (is_optional
                        && reader.is_term_emptiable
                        && self.attempt(|this| this.fits_term(writer.once(), reader)))
            }
        }
    }

    fn fits_leaf(&mut self, writer: &Term<'a>, reader: &Term<'a>) -> bool {
        let checker = self.checker;
        match (reader, writer) {
            (Term::Element(name, own), Term::Element(other_name, other)) if name == other_name => {
                self.premises.push(Premise::Elements(*own, *other));
            }
            (Term::Any(own), Term::Any(other)) if checker.covers(own, other) => {
                if own.process == Process::Lax && other.process == Process::Lax {
                    self.premises.push(Premise::Lax);
                }
            }
            (Term::Any(own), Term::Element(name, other)) if own.admits(name.namespace) => {
                if own.process == Process::Skip {
                    return !checker.keys.has_any();
                }
                let Some(global) = checker.reader.components.global(Space::Element, *name) else {
                    return false;
                };
                self.premises.push(Premise::Elements(global, *other));
            }
            _ => return false,
        }
        true
    }

    /// Tries the alternatives from `hint` on, where an unchanged one would be.
    fn fits_option(&mut self, writer: Span<'_, 'a>, options: &[Particle<'a>], hint: usize) -> bool {
        let (before, after) = options.split_at(hint.min(options.len()));
        after.iter().chain(before).any(|option| self.attempt(|this| this.fits(writer, option)))
    }

    /// Whether one slot takes all of `writer` and the others can stay empty.
    fn fits_slot(&mut self, writer: Span<'_, 'a>, slots: &[Particle<'a>]) -> bool {
        let mut required = slots.iter().filter(|slot| !slot.is_emptiable());
        self.checker.budget.spend(slots.len());
        match (required.next(), required.next()) {
            (None, _) => self.fits_option(writer, slots, 0),
            (Some(slot), None) => self.fits(writer, slot),
            (Some(_), Some(_)) => false,
        }
    }

    /// Gives each slot in turn as many of the next children as it takes, up to `run_max`.
    fn fits_sequence(
        &mut self,
        mut children: &[Particle<'a>],
        slots: &[Particle<'a>],
        run_max: usize,
    ) -> bool {
        for slot in slots {
            let mut counts = (1..=children.len().min(slot.leaf_count.clamp(1, run_max))).rev();
            match counts
                .find(|&count| self.attempt(|this| this.fits(Span::run(&children[..count]), slot)))
            {
                Some(count) => children = &children[count..],
                None if slot.is_emptiable() => {}
                None => return false,
            }
        }
        children.is_empty()
    }

    /// Gives each child a slot of its own.
    fn fits_all(&mut self, children: &[Particle<'a>], slots: &[Particle<'a>]) -> bool {
        let mut free: Vec<_> = slots.iter().rev().collect();
        self.checker.budget.spend(slots.len());
        for child in children {
            let fits = |slot: &&Particle<'a>| self.attempt(|this| this.fits(Span::of(child), slot));
            let Some(index) = free.iter().rposition(fits) else { return false };
            free.remove(index);
        }
        free.into_iter().all(Particle::is_emptiable)
    }
}

/// How often a model allows a name in all, and its first declaration.
type Totals<'a> = BTreeMap<Name<'a>, (u64, u64, Item<'a>)>;

fn totals<'a>(particle: &Particle<'a>) -> Totals<'a> {
    let mut all = Totals::new();
    if let Term::Element(name, item) = particle.term {
        all.insert(name, (1, 1, item));
    }
    let is_choice = matches!(particle.term, Term::Choice(_));
    for (name, (min, max, item)) in particle.children().iter().flat_map(totals) {
        let total = all.entry(name).or_insert((0, 0, item));
        if is_choice {
            total.1 = total.1.max(max);
        } else {
            *total = (total.0.saturating_add(min), total.1.saturating_add(max), total.2);
        }
    }
    for total in all.values_mut() {
        *total =
            (total.0.saturating_mul(particle.min), total.1.saturating_mul(particle.max), total.2);
    }
    all
}

fn has_wildcard(particle: &Particle<'_>) -> bool {
    matches!(particle.term, Term::Any(_)) || particle.children().iter().any(has_wildcard)
}

/// What the totals of one name show.
fn difference(
    name: Name<'_>,
    reader: Option<(u64, u64)>,
    writer: Option<(u64, u64)>,
) -> Option<Refusal> {
    let count =
        |count: u64| if count == UNBOUNDED { "unbounded".to_owned() } else { count.to_string() };
    let counts = |what, own, other| {
        format!("{what} is {} in the reader and {} in the writer", count(own), count(other))
    };
    Some(match (reader, writer) {
        (None, Some(_)) => {
            ("ELEMENT_REMOVED", format!("the reader does not allow the element {name}"))
        }
        (Some((1.., _)), None) => (
            "REQUIRED_ELEMENT_ADDED",
            format!("only the reader has the element {name}, and requires it"),
        ),
        (Some((own, _)), Some((other, _))) if own > other => {
            ("MIN_OCCURS_INCREASED", counts("minOccurs", own, other))
        }
        (Some((_, own)), Some((_, other))) if own < other => {
            ("MAX_OCCURS_DECREASED", counts("maxOccurs", own, other))
        }
        _ => return None,
    })
}

impl<'a> Checker<'_, 'a> {
    pub(super) fn models(&mut self, path: &str, reader: &Particle<'a>, writer: &Particle<'a>) {
        let mut prover =
            Prover { checker: self, premises: Vec::new(), depth: 0, misfits: HashSet::new() };
        if !prover.fits(Span::of(writer), reader) {
            return self.explain(path, reader, writer);
        }
        for premise in prover.premises {
            match premise {
                Premise::Elements(reader, writer) => self.elements(path, reader, writer),
                Premise::Lax => self.lax_elements(path),
            }
        }
    }

    /// Reports why there is no proof, by element where the totals show it.
    fn explain(&mut self, path: &str, reader: &Particle<'a>, writer: &Particle<'a>) {
        if self.budget.is_spent() {
            return;
        }
        let (own, other) = (totals(reader), totals(writer));
        let mut is_explained = false;
        for &name in other.keys().chain(own.keys().filter(|name| !other.contains_key(name))) {
            let range = |totals: &Totals<'a>| totals.get(&name).map(|&(min, max, _)| (min, max));
            if let Some(refusal) = difference(name, range(&own), range(&other)) {
                self.report(&format!("{path}/{}", name.local), refusal);
                is_explained = true;
            }
            if let (Some(own), Some(other)) = (own.get(&name), other.get(&name)) {
                self.elements(path, own.2, other.2);
            }
        }
        if !is_explained {
            let what = if has_wildcard(writer) {
                "order, grouping or wildcards"
            } else {
                "order or grouping"
            };
            let reason = format!(
                "the {what} of the children changed in a way that is not a known loosening"
            );
            self.report(path, ("CONTENT_MODEL_CHANGED", reason));
        }
    }
}
