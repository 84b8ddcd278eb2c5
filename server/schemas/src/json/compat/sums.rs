//! The rules for `allOf`, `anyOf`, `oneOf`, `not` and `if`.
//!
//! The writer's alternatives are taken one at a time, and each must fit one of the reader's.

use std::cmp::Reverse;

use jsonschema::json::cmp;

use super::rules::{Goal, Mode, Rules, finding, weight};
use crate::json::graph::{Id, Node};
use crate::json::types::Types;

/// The combinations of the writer's independent alternatives that are compared one by one.
const COMBINATIONS_MAX: usize = 256;

impl<'a> Rules<'a, '_> {
    /// Whether the reader is only a list of alternatives, one of which the writer has unchanged.
    pub(super) fn repeats_an_alternative(&mut self) -> bool {
        let node = self.node;
        let Some(sum) = node.sums().next() else { return false };
        self.budget.spend(1 + sum.len() * self.goal.writers.len() / 64);
        node.values.is_none()
            && node.assertions.is_empty()
            && node.required.is_empty()
            && node.children().nth(sum.len()).is_none()
            && (node.one_of.is_empty() || self.tolerates_overlap())
            && sum.iter().any(|branch| self.writer_includes(*branch))
    }

    /// Whether the goal is replaced by one for each alternative of the writer.
    pub(super) fn split_writer(&mut self) -> bool {
        let chosen = &self.goal.writers;
        let sums = || self.writers().flat_map(Node::sums);
        let is_open = |sum: &&[Id]| sum.iter().all(|id| chosen.binary_search(id).is_err());
        let open: Vec<&[Id]> = sums().filter(is_open).collect();
        let steps = sums().map(<[Id]>::len).sum::<usize>() / 64;
        self.budget.spend(steps);
        let Some(mut sum) = open.first().copied() else { return self.split_types() };
        let combinations = open.iter().fold(1_usize, |count, sum| count.saturating_mul(sum.len()));
        if open.len() > 1 && combinations > COMBINATIONS_MAX {
            // Only the list that corresponds to the reader's matters; leaving out others is safe.
            let Some(own) = self.node.sums().next() else { return self.split_types() };
            if !self.budget.spend(own.len() * open.iter().map(|sum| sum.len()).sum::<usize>() / 16)
            {
                return true;
            }
            let mut shared = |sum: &&[Id]| {
                sum.iter().filter(|id| own.iter().any(|own| self.is_same(*own, **id))).count()
            };
            sum = open.into_iter().rev().max_by_key(&mut shared).unwrap_or(sum);
        }
        for branch in sum {
            let goal = self.narrowed(self.goal.reader, [*branch]);
            self.require("", vec![goal], None);
        }
        true
    }

    /// Whether the goal is replaced by one for each type, which may fit another alternative.
    fn split_types(&mut self) -> bool {
        let has_choice = self.node.sums().next().is_some() || self.node.values.is_some();
        if !has_choice || self.goal.types.singles().count() < 2 {
            return false;
        }
        for types in self.goal.types.singles() {
            let goal = Goal { types, ..self.narrowed(self.goal.reader, []) };
            self.require("", vec![goal], None);
        }
        true
    }

    pub(super) fn check_combinators(&mut self) {
        let node = self.node;
        for part in &node.all_of {
            let goal = self.narrowed(*part, []);
            self.require("", vec![goal], None);
        }
        if !node.any_of.is_empty() {
            self.check_sum(&node.any_of, false);
        }
        if !node.one_of.is_empty() {
            let is_exclusive = !self.tolerates_overlap();
            self.check_sum(&node.one_of, is_exclusive);
        }
        if let Some(not) = node.not {
            self.check_not(not);
        }
        if let Some(condition) = node.condition {
            self.check_condition(condition);
        }
    }

    /// Whether the reader's `oneOf` counts as `anyOf`: always, unless it replaces one.
    fn tolerates_overlap(&self) -> bool {
        self.goal.mode == Mode::Policy
            && (self.writers().any(|writer| !writer.one_of.is_empty())
                || self.writers().all(|writer| writer.any_of.is_empty()))
    }

    fn check_sum(&mut self, sum: &[Id], is_exclusive: bool) {
        self.budget.spend(sum.len());
        let mut branches = sum.to_vec();
        branches.retain(|id| self.reader.graph[*id].types().overlaps(self.goal.types));
        if branches.len() > 1 {
            let (apart, near): (Vec<Id>, Vec<Id>) =
                branches.iter().partition(|id| self.is_disjoint(**id));
            if is_exclusive && near.len() > 1 {
                let reason = "the reader's oneOf refuses a value that matches two alternatives, \
                    and the writer may accept one";
                return self.fail("", "COMBINED_TYPE_CHANGED", reason);
            }
            // A disjoint alternative can still pass by a default, so it is tried if nothing else is.
            if near.is_empty() {
                let goals = apart.into_iter().map(|id| self.narrowed(id, [])).collect();
                let reason = "the writer has an alternative that none of the reader's accepts";
                return self.require("", goals, finding("SUM_TYPE_NARROWED", reason));
            }
            branches = near;
            branches.sort_by_cached_key(|id| Reverse(self.shared_properties(*id)));
            branches.extend(apart.into_iter().filter(|id| self.has_required_default(*id)));
        }
        let reason = "the writer has a type that none of the reader's alternatives accepts";
        let finding = finding("SUM_TYPE_NARROWED", reason).filter(|_| branches.is_empty());
        let goals = branches.into_iter().map(|id| self.narrowed(id, [])).collect();
        self.require("", goals, finding);
    }

    /// `id` and what it includes; nothing once the budget is spent.
    fn read_conjuncts(&mut self, id: Id) -> Vec<&'a Node> {
        let graph = &self.reader.graph;
        if self.budget.0 == 0 {
            return Vec::new();
        }
        let nodes: Vec<&Node> = graph.conjuncts([id]).into_iter().map(|id| &graph[id]).collect();
        let entries: usize =
            nodes.iter().map(|each| each.properties.len() + each.required.len()).sum();
        self.budget.spend(nodes.len() + entries * self.goal.writers.len() / 8);
        nodes
    }

    fn has_required_default(&mut self, id: Id) -> bool {
        let mut nodes = self.read_conjuncts(id).into_iter();
        nodes.any(|node| {
            node.properties.iter().any(|each| each.has_default && node.requires(&each.name))
        })
    }

    fn shared_properties(&mut self, id: Id) -> usize {
        let properties = self.read_conjuncts(id).into_iter().flat_map(|node| &node.properties);
        properties
            .filter(|each| self.writers().any(|writer| writer.property(&each.name).is_some()))
            .count()
    }

    /// Whether the reader's `id` evidently accepts none of the writer's values.
    fn is_disjoint(&mut self, id: Id) -> bool {
        let common = self.reader.graph[id].types() & self.goal.types;
        if common != Types::OBJECT {
            return common.is_empty();
        }
        let nodes = self.read_conjuncts(id);
        let read = nodes.iter().flat_map(|node| &node.required);
        let written = self.writers().flat_map(|writer| &writer.required);
        let patterns: usize = self.writers().map(|writer| writer.patterns.len()).sum();
        read.chain(written).any(|name| {
            self.budget.spend(nodes.len() + 8 * patterns)
                && (self.writer_forbids(name)
                    || nodes.iter().any(|node| self.tags_differ(node, name)))
        })
    }

    /// Whether no value of the property `name` is valid under both `node` and the writer.
    fn tags_differ(&mut self, node: &Node, name: &str) -> bool {
        let Some(read) = node.property(name).map(|each| &self.reader.graph[each.schema]) else {
            return node.additional == Some(Id::NEVER) && node.patterns.is_empty();
        };
        let graph = &self.writer.graph;
        self.writers().filter_map(|writer| writer.property(name)).any(|property| {
            let written = &graph[property.schema];
            let (Some(ours), Some(theirs)) = (&read.values, &written.values) else {
                return !read.types().overlaps(written.types());
            };
            ours.iter().all(|ours| {
                self.budget.spend(theirs.len() * weight(ours) / 16)
                    && !theirs.iter().any(|theirs| cmp::equal(ours, theirs))
            })
        })
    }

    fn check_not(&mut self, not: Id) {
        if self.is_disjoint(not) {
            return;
        }
        let mode = if self.goal.mode == Mode::Reversed { Mode::Exact } else { Mode::Reversed };
        let mut goals = Vec::new();
        for written in self.writers().filter_map(|writer| writer.not) {
            let goal = Goal::new(written, &self.reader.graph, [not], mode);
            if !self.budget.spend(2 * goal.writers.len()) {
                return;
            }
            goals.push(Goal { types: goal.types & self.goal.types, ..goal });
        }
        let reason = "the reader's not excludes values that the writer accepts";
        self.require("", goals, finding("NOT_TYPE_EXTENDED", reason));
    }

    fn check_condition(&mut self, [test, then, other]: [Id; 3]) {
        let conditions = self.writers().filter_map(|writer| writer.condition);
        let same: Vec<[Id; 3]> = conditions.filter(|each| self.is_same(test, each[0])).collect();
        let finding = || {
            let reason =
                "the writer lacks the reader's if, and does not always meet its then and else";
            finding("CONDITION_CHANGED", reason).filter(|_| same.is_empty())
        };
        if !self.is_disjoint(test) {
            let mut goal = self.narrowed(then, same.iter().flat_map(|each| [each[0], each[1]]));
            goal.types = goal.types & self.reader.graph[test].types();
            self.require("", vec![goal], finding());
        }
        let goal = self.narrowed(other, same.iter().map(|each| each[2]));
        self.require("", vec![goal], finding());
    }
}
