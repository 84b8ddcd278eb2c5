//! Matches patterns such as `\w{1,4000}`, which the `regex` crate would compile to one copy of the class per count.
//!
//! This is a simulation of a Thompson automaton in which a counted class is one state. The state keeps the ranges of
//! positions at which it may be left, so its work per character does not depend on the count. Groups are unrolled.

use std::collections::{HashMap, VecDeque};
use std::ops::RangeInclusive;

use xsd_schema::types::facets::PatternFacet;

use super::tree::Node;
use super::{PATTERN_BYTES, facet};

/// How many pending ranges of a state count as one position.
const RANGES_PER_POSITION: u64 = 64;
/// The index of the accepting state.
const ACCEPT: usize = 0;

#[derive(Debug)]
enum State {
    /// From `min` to `max` characters of a class.
    Run { class: usize, min: u64, max: u64, next: usize },
    /// Any of these states, without a character.
    Fork(Vec<usize>),
}

#[derive(Debug)]
struct Class {
    /// One bit for each ASCII character.
    ascii: u128,
    regex: PatternFacet,
}

impl Class {
    fn new(text: &str) -> Option<Self> {
        let regex = facet(text.to_owned())?;
        let members =
            (0..128u8).filter(|&byte| regex.matches(char::from(byte).encode_utf8(&mut [0; 4])));
        Some(Self { ascii: members.map(|byte| 1u128 << byte).sum(), regex })
    }

    fn contains(&self, c: char) -> bool {
        if c.is_ascii() {
            self.ascii >> u32::from(c) & 1 == 1
        } else {
            self.regex.matches(c.encode_utf8(&mut [0; 4]))
        }
    }
}

/// A compiled pattern.
#[derive(Debug)]
pub(in crate::xml) struct Matcher {
    states: Vec<State>,
    classes: Vec<Class>,
    start: usize,
}

/// Bounds the states of a pattern, and so the memory and the work per character.
pub(super) fn positions(node: &Node) -> u64 {
    match node {
        Node::Class(..) => 1,
        Node::Group(branches) => branches
            .iter()
            .flatten()
            .map(positions)
            .fold(branches.len() as u64, u64::saturating_add),
        Node::Repeat(body, min, max) if matches!(**body, Node::Class(..)) => {
            let ranges = max.map_or(0, |max| u64::from(*min) / (u64::from(max - min) + 1));
            1 + ranges / RANGES_PER_POSITION
        }
        Node::Repeat(body, min, max) => {
            positions(body).saturating_mul(max.map_or(u64::from(*min) + 1, u64::from).max(1))
        }
    }
}

/// An estimate of the compiled size of a pattern's classes.
pub(super) fn class_bytes(node: &Node) -> u64 {
    let (mut pending, mut classes) = (vec![node], HashMap::new());
    while let Some(node) = pending.pop() {
        match node {
            Node::Class(text, bytes) => _ = classes.insert(text, PATTERN_BYTES + bytes),
            Node::Group(branches) => pending.extend(branches.iter().flatten()),
            Node::Repeat(body, ..) => pending.push(body),
        }
    }
    classes.values().sum()
}

struct Builder<'a> {
    states: Vec<State>,
    classes: HashMap<&'a str, usize>,
}

impl<'a> Builder<'a> {
    fn push(&mut self, state: State) -> usize {
        self.states.push(state);
        self.states.len() - 1
    }

    /// Returns the state that matches `node` and goes on to `next`.
    fn add(&mut self, node: &'a Node, next: usize) -> usize {
        match node {
            Node::Class(..) => self.repeat(node, 1, Some(1), next),
            Node::Repeat(body, min, max) => self.repeat(body, *min, *max, next),
            Node::Group(branches) => {
                let starts = branches
                    .iter()
                    .map(|each| each.iter().rfold(next, |next, node| self.add(node, next)))
                    .collect();
                self.push(State::Fork(starts))
            }
        }
    }

    fn repeat(&mut self, body: &'a Node, min: u32, max: Option<u32>, next: usize) -> usize {
        if let Node::Class(text, _) = body {
            let unused = self.classes.len();
            let class = *self.classes.entry(text).or_insert(unused);
            let max = max.map_or(u64::MAX, u64::from);
            return self.push(State::Run { class, min: min.into(), max, next });
        }
        let optional = match max {
            Some(max) => (min..max).fold(next, |rest, _| {
                let once = self.add(body, rest);
                self.push(State::Fork(vec![once, next]))
            }),
            None => {
                let fork = self.push(State::Fork(Vec::new()));
                self.states[fork] = State::Fork(vec![self.add(body, fork), next]);
                fork
            }
        };
        (0..min).fold(optional, |rest, _| self.add(body, rest))
    }
}

/// The progress of one state through a text.
#[derive(Clone, Default)]
struct Progress {
    /// The last position at which it was entered.
    entered: Option<u64>,
    /// The positions at which it may be left if its class keeps matching, in order.
    exits: VecDeque<RangeInclusive<u64>>,
}

impl Matcher {
    /// The caller has checked [`positions`].
    pub(super) fn new(node: &Node) -> Option<Self> {
        let mut builder =
            Builder { states: vec![State::Fork(Vec::new())], classes: HashMap::new() };
        let start = builder.add(node, ACCEPT);
        let mut texts: Vec<_> = builder.classes.into_iter().collect();
        texts.sort_unstable_by_key(|(_, index)| *index);
        let classes = texts.into_iter().map(|(text, _)| Class::new(text)).collect::<Option<_>>()?;
        Some(Self { states: builder.states, classes, start })
    }

    /// Whether the whole text matches.
    pub(in crate::xml) fn matches(&self, text: &str) -> bool {
        let mut progress = vec![Progress::default(); self.states.len()];
        let (mut pending, mut active, mut at) = (vec![self.start], Vec::new(), 0);
        self.enter(&mut pending, &mut active, &mut progress, at);
        for c in text.chars() {
            if active.is_empty() {
                return false;
            }
            at += 1;
            active.retain(|&index| {
                let State::Run { class, next, .. } = self.states[index] else { return false };
                let exits = &mut progress[index].exits;
                if !self.classes[class].contains(c) {
                    exits.clear();
                }
                exits.pop_front_if(|first| *first.end() < at);
                if exits.front().is_some_and(|first| first.contains(&at)) {
                    pending.push(next);
                }
                !exits.is_empty()
            });
            self.enter(&mut pending, &mut active, &mut progress, at);
        }
        progress[ACCEPT].entered == Some(at)
    }

    /// Enters the pending states and those that follow without a character. `active` lists the states with exits.
    fn enter(
        &self,
        pending: &mut Vec<usize>,
        active: &mut Vec<usize>,
        progress: &mut [Progress],
        at: u64,
    ) {
        while let Some(index) = pending.pop() {
            let Progress { entered, exits } = &mut progress[index];
            if entered.replace(at) == Some(at) {
                continue;
            }
            match &self.states[index] {
                State::Fork(targets) => pending.extend(targets),
                State::Run { min, max, next, .. } => {
                    if exits.is_empty() {
                        active.push(index);
                    }
                    let (first, last) = (at + min, at.saturating_add(*max));
                    let joined = exits.pop_back_if(|back| back.end().saturating_add(1) >= first);
                    exits.push_back(joined.map_or(first, |back| *back.start())..=last);
                    if *min == 0 {
                        pending.push(*next);
                    }
                }
            }
        }
    }
}
