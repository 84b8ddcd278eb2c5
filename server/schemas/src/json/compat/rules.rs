//! Turns one goal into its clauses: the order of the rules, and those for types and enums.
//!
//! Not here: the keywords of one type (`scalars`, `objects`, `arrays`) and combinators (`sums`).

use serde_json::Value;

use super::Budget;
use super::sameness::Sameness;
use crate::format::Policy;
use crate::json::graph::{Graph, Id, Node};
use crate::json::types::Types;
use crate::json::{Json, excerpt};
use crate::json_text;

/// The cost of a goal, a clause or a call of the library.
const ITEM_STEPS: usize = 16;

/// Which way a goal compares, and whether the unsafe changes pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Mode {
    Policy,
    /// Under a `not`: the two schemas swap roles, and no unsafe change passes.
    Reversed,
    /// Under two.
    Exact,
}

/// `reader` accepts each value of `types` that is valid under all of `writers`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Goal {
    pub reader: Id,
    /// Sorted, and closed under `allOf`.
    pub writers: Vec<Id>,
    pub types: Types,
    pub mode: Mode,
}

impl Goal {
    pub(super) fn new(
        reader: Id,
        graph: &Graph,
        writers: impl IntoIterator<Item = Id>,
        mode: Mode,
    ) -> Self {
        let writers = graph.conjuncts(writers);
        Self { reader, types: graph.common_types(&writers), writers, mode }
    }
}

pub(super) struct Finding {
    pub rule: &'static str,
    pub reason: String,
}

/// Holds if one of the alternatives does.
pub(super) struct Clause {
    pub alternatives: Vec<Goal>,
    /// What it adds to the path.
    pub step: String,
    /// What a failure is reported as. Without it, the first alternative's findings are.
    pub finding: Option<Finding>,
}

pub(super) fn finding(rule: &'static str, reason: impl Into<String>) -> Option<Finding> {
    Some(Finding { rule, reason: reason.into() })
}

/// The expansion of one goal.
pub(super) struct Rules<'a, 'g> {
    pub goal: &'a Goal,
    pub reader: &'a Json,
    pub writer: &'a Json,
    /// The reader's node.
    pub node: &'a Node,
    pub is_lenient: bool,
    pub budget: &'a mut Budget,
    sameness: &'a mut Sameness<'g>,
    clauses: Vec<Clause>,
}

impl<'a, 'g> Rules<'a, 'g> {
    pub(super) fn new(
        goal: &'a Goal,
        [reader, writer]: [&'a Json; 2],
        policy: Policy,
        sameness: &'a mut Sameness<'g>,
        budget: &'a mut Budget,
    ) -> Self {
        let is_lenient = policy == Policy::Lenient && goal.mode == Mode::Policy;
        let node = &reader.graph[goal.reader];
        Self { goal, reader, writer, node, is_lenient, budget, sameness, clauses: Vec::new() }
    }

    pub(super) fn clauses(mut self) -> Vec<Clause> {
        let goal = self.goal;
        let is_decided = goal.reader == Id::ANY
            || goal.types.is_empty()
            || self.writer_includes(goal.reader)
            || self.check_types()
            || self.repeats_an_alternative()
            || self.check_values()
            || self.split_writer();
        if !is_decided {
            self.check_keywords();
        }
        self.clauses
    }

    pub(super) fn check_keywords(&mut self) {
        if self.node.values.is_some() {
            self.fail("", "ENUM_ADDED", "the reader has an enum or const and the writer has none");
            return;
        }
        self.check_scalars();
        if self.goal.types.overlaps(Types::OBJECT) {
            self.check_object();
        }
        if self.goal.types.overlaps(Types::ARRAY) {
            self.check_array();
        }
        self.check_combinators();
    }

    /// Whether the writer has a type that the reader lacks.
    fn check_types(&mut self) -> bool {
        let (read, written) = (self.node.types(), self.goal.types);
        let rule = match read.overlaps(written) {
            _ if (written - read).is_empty() => return false,
            false => "TYPE_CHANGED",
            true if self.node.sums().next().is_some() => "SUM_TYPE_NARROWED",
            true => "TYPE_NARROWED",
        };
        // The types of an enum are only a summary: its values decide.
        if self.writers().any(|writer| writer.values.is_some())
            && self
                .written_values()
                .is_some_and(|all| all.iter().all(|v| read.overlaps(Types::of(v))))
        {
            return false;
        }
        self.fail("", rule, format!("the reader accepts {read} and the writer {written}"));
        true
    }

    /// Whether the writer has few enough values to validate each under the reader.
    fn check_values(&mut self) -> bool {
        let Some(values) = self.written_values() else { return false };
        for mut value in values {
            let weight = weight(&value);
            if !self.budget.spend(weight.saturating_mul(1 + self.node.expansion / ITEM_STEPS)) {
                break;
            }
            if json_text::depth(&value) > self.reader.depth_max
                || !self.reader.accepts(self.goal.reader, &mut value)
            {
                let has_sum = self.node.sums().next().is_some() && self.node.values.is_none();
                let rule = if has_sum { "SUM_TYPE_NARROWED" } else { "ENUM_ARRAY_NARROWED" };
                let value = excerpt(&value);
                self.fail("", rule, format!("the writer accepts {value} and the reader does not"));
                break;
            }
        }
        true
    }

    /// All values of the writer, if it lists them or has only nulls and booleans.
    fn written_values(&mut self) -> Option<Vec<Value>> {
        let simple = [Value::Null, Value::Bool(false), Value::Bool(true)];
        let is_simple = (self.goal.types - Types::NULL - Types::BOOLEAN).is_empty();
        let lists = self.writers().filter_map(|writer| writer.values.as_deref());
        let listed = lists.min_by_key(|list| list.len()).or(is_simple.then_some(&simple))?;
        let passes: usize = self.writers().map(|each| 1 + each.expansion / ITEM_STEPS).sum();
        let mut values = Vec::new();
        for value in listed {
            if !self.budget.spend(weight(value).saturating_mul(passes)) {
                break;
            }
            let mut value = value.clone();
            let (writer, ids) = (self.writer, &self.goal.writers);
            let is_checkable =
                writer.parts().is_some() && json_text::depth(&value) <= writer.depth_max;
            if self.goal.types.overlaps(Types::of(&value))
                && (!is_checkable || ids.iter().all(|id| writer.accepts(*id, &mut value)))
            {
                values.push(value);
            }
        }
        Some(values)
    }

    pub(super) fn writers(&self) -> impl Iterator<Item = &'a Node> + use<'a> {
        let graph = &self.writer.graph;
        self.goal.writers.iter().map(move |id| &graph[*id])
    }

    pub(super) fn is_same(&mut self, reader: Id, writer: Id) -> bool {
        let is_reversed = self.goal.mode == Mode::Reversed;
        let pair = if is_reversed { (writer, reader) } else { (reader, writer) };
        self.sameness.is_same(pair, self.budget)
    }

    /// Whether one of the writer's schemas is the same as `reader`.
    pub(super) fn writer_includes(&mut self, reader: Id) -> bool {
        self.goal.writers.iter().any(|writer| self.is_same(reader, *writer))
    }

    /// A goal about a part of the value.
    pub(super) fn nested(&mut self, reader: Id, writers: impl IntoIterator<Item = Id>) -> Goal {
        let writers = writers.into_iter().filter(|id| *id != Id::ANY);
        self.charged(Goal::new(reader, &self.writer.graph, writers, self.goal.mode))
    }

    /// A goal about the same value, which is also known to be valid under `more`.
    pub(super) fn narrowed(&mut self, reader: Id, more: impl IntoIterator<Item = Id>) -> Goal {
        if self.budget.0 == 0 {
            return Goal::new(reader, &self.writer.graph, [], self.goal.mode);
        }
        let writers = self.goal.writers.iter().copied().chain(more);
        let goal = self.charged(Goal::new(reader, &self.writer.graph, writers, self.goal.mode));
        Goal { types: goal.types & self.goal.types, ..goal }
    }

    fn charged(&mut self, goal: Goal) -> Goal {
        self.budget.spend(ITEM_STEPS + 2 * goal.writers.len());
        goal
    }

    pub(super) fn require(
        &mut self,
        step: &str,
        alternatives: Vec<Goal>,
        finding: Option<Finding>,
    ) {
        if self.budget.spend(ITEM_STEPS) {
            self.clauses.push(Clause { alternatives, step: step.to_owned(), finding });
        }
    }

    pub(super) fn fail(&mut self, step: &str, rule: &'static str, reason: impl Into<String>) {
        self.require(step, Vec::new(), finding(rule, reason));
    }
}

/// The steps that copying and validating `value` take.
pub(super) fn weight(value: &Value) -> usize {
    ITEM_STEPS
        + match value {
            Value::String(text) => text.len() / ITEM_STEPS,
            Value::Array(items) => items.iter().map(weight).sum(),
            Value::Object(members) => {
                members.iter().map(|(name, member)| name.len() / ITEM_STEPS + weight(member)).sum()
            }
            _ => 0,
        }
}
