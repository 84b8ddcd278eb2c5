//! Whether a node of the reader and one of the writer are the same schema, references unfolded.

use std::collections::HashMap;
use std::hash::Hash;

use serde_json::Value;

use super::Budget;
use crate::json::compile;
use crate::json::graph::{Graph, Id};

/// The levels of subschemas that a class reflects.
const CLASS_DEPTH: usize = 3;
const PAIR_STEPS: usize = 8;

type Pair = (Id, Id);

pub(super) struct Sameness<'a> {
    graphs: [&'a Graph; 2],
    /// For the nodes of each graph: equal if their first levels are.
    classes: [Vec<usize>; 2],
    known: HashMap<Pair, bool>,
}

impl<'a> Sameness<'a> {
    pub(super) fn new(reader: &'a Graph, writer: &'a Graph) -> Self {
        let graphs = [reader, writer];
        let mut classes = classify(graphs, |side, id| {
            compile::keywords(&graphs[side][id], &mut |_| Value::Null).to_string()
        });
        for _ in 0..CLASS_DEPTH {
            classes = classify(graphs, |side, id| -> Vec<usize> {
                graphs[side][id].children().chain([id]).map(|id| classes[side][id.0]).collect()
            });
        }
        Self { graphs, classes, known: HashMap::new() }
    }

    pub(super) fn is_same(&mut self, pair: Pair, budget: &mut Budget) -> bool {
        if !self.is_alike(pair) {
            return false;
        }
        if !self.known.contains_key(&pair) {
            self.explore(pair, budget);
        }
        self.known.get(&pair) == Some(&true)
    }

    fn is_alike(&self, (reader, writer): Pair) -> bool {
        self.classes[0][reader.0] == self.classes[1][writer.0]
    }

    /// Decides every pair that `start` reaches: it is the same unless it reaches a difference.
    fn explore(&mut self, start: Pair, budget: &mut Budget) {
        let mut parents: HashMap<Pair, Vec<Pair>> = HashMap::new();
        let (mut pending, mut different) = (vec![start], Vec::new());
        self.known.insert(start, true);
        while let Some(pair) = pending.pop() {
            for child in self.graphs[0][pair.0].children().zip(self.graphs[1][pair.1].children()) {
                if !budget.spend(PAIR_STEPS) {
                    return;
                }
                if !self.is_alike(child) || self.known.get(&child) == Some(&false) {
                    different.push(pair);
                    break;
                }
                parents.entry(child).or_default().push(pair);
                if self.known.insert(child, true).is_none() {
                    pending.push(child);
                }
            }
        }
        while let Some(pair) = different.pop() {
            self.known.insert(pair, false);
            different.extend(parents.remove(&pair).unwrap_or_default());
        }
    }
}

/// Numbers the nodes of both graphs so that those with equal keys have equal numbers.
fn classify<K: Eq + Hash>(graphs: [&Graph; 2], key: impl Fn(usize, Id) -> K) -> [Vec<usize>; 2] {
    let mut numbers = HashMap::new();
    [0, 1].map(|side| {
        let number = |index| {
            let next = numbers.len();
            *numbers.entry(key(side, Id(index))).or_insert(next)
        };
        (0..graphs[side].nodes.len()).map(number).collect()
    })
}
