//! Content models in a normal form, so that two spellings of one model have the same shape.

use super::wildcard::Wildcard;
use crate::xml::components::{Item, Name};

/// What a particle repeats.
#[derive(Debug)]
pub(super) enum Term<'a> {
    Element(Name<'a>, Item<'a>),
    Any(Wildcard<'a>),
    Sequence(Vec<Particle<'a>>),
    /// Without alternatives it matches nothing, not even an empty list of children.
    Choice(Vec<Particle<'a>>),
    All(Vec<Particle<'a>>),
}

/// A term with its counts.
#[derive(Debug)]
pub(super) struct Particle<'a> {
    pub(super) term: Term<'a>,
    pub(super) min: u64,
    pub(super) max: u64,
    /// Whether one occurrence of the term can be empty.
    pub(super) is_term_emptiable: bool,
    /// The elements and wildcards in it.
    pub(super) leaf_count: usize,
}

impl<'a> Particle<'a> {
    /// The model that allows no children.
    pub(super) fn empty() -> Self {
        Self {
            term: Term::Sequence(Vec::new()),
            min: 1,
            max: 1,
            is_term_emptiable: true,
            leaf_count: 0,
        }
    }

    /// Drops empty groups, and merges a group with one of its own kind or with its only child.
    pub(super) fn new(term: Term<'a>, (min, max): (u64, u64)) -> Self {
        if max == 0 {
            return Self::empty();
        }
        let mut term = match term {
            Term::Sequence(children) => Term::Sequence(flatten(children, false)),
            Term::Choice(children) => Term::Choice(flatten(children, true)),
            Term::All(children) => Term::All(flatten(children, false)),
            leaf => leaf,
        };
        if let Term::Sequence(children) | Term::Choice(children) | Term::All(children) = &mut term
            && let [only] = &children[..]
            && ((min, max) == (1, 1) || only.min <= 1)
            && let Some(only) = children.pop()
        {
            // With a minimum of 0 or 1 inside, the counts that can be reached have no gaps.
            return Self {
                min: only.min.saturating_mul(min),
                max: only.max.saturating_mul(max),
                ..only
            };
        }
        let count = |children: &[Self]| children.iter().map(|child| child.leaf_count).sum();
        let (is_term_emptiable, leaf_count) = match &term {
            Term::Element(..) | Term::Any(_) => (false, 1),
            Term::Choice(children) => (children.iter().any(Self::is_emptiable), count(children)),
            Term::Sequence(children) | Term::All(children) => {
                (children.iter().all(Self::is_emptiable), count(children))
            }
        };
        let particle = Self { term, min, max, is_term_emptiable, leaf_count };
        if particle.is_empty() { Self::empty() } else { particle }
    }

    /// Whether it allows no children, and only that.
    pub(super) fn is_empty(&self) -> bool {
        self.leaf_count == 0 && self.is_emptiable()
    }

    pub(super) fn is_emptiable(&self) -> bool {
        self.min == 0 || self.is_term_emptiable
    }

    pub(super) fn children(&self) -> &[Self] {
        match &self.term {
            Term::Sequence(children) | Term::Choice(children) | Term::All(children) => children,
            Term::Element(..) | Term::Any(_) => &[],
        }
    }
}

fn flatten(children: Vec<Particle<'_>>, is_choice: bool) -> Vec<Particle<'_>> {
    let mut flat = Vec::with_capacity(children.len());
    for child in children {
        let is_once = (child.min, child.max) == (1, 1);
        match child.term {
            Term::Choice(inner) if is_once && is_choice => flat.extend(inner),
            Term::Sequence(inner) if is_once && !is_choice => flat.extend(inner),
            _ if child.is_empty() && !is_choice => {}
            _ => flat.push(child),
        }
    }
    flat
}
