//! Decides whether a reader accepts every value that a writer does, by comparing their structure.
//!
//! A *goal* says that one schema covers the intersection of some others. `rules` turns it into
//! *clauses*, each of which needs one of its alternatives, which are goals again. A goal holds
//! until one of its clauses runs out of alternatives, so recursive schemas need no recursion.
//!
//! A change that the rules cannot prove safe is refused. Three unsafe ones pass, as in Confluent's
//! registry: a newly required property with a `default`, alternatives of a `oneOf` that overlap,
//! and under [`Policy::Lenient`] an added or removed property, or an object that is closed or narrowed.

mod arrays;
mod objects;
mod rules;
mod sameness;
mod scalars;
mod sums;

use std::collections::{HashMap, VecDeque};
use std::mem;
use std::rc::Rc;

use self::rules::{Clause, Finding, Goal, Mode, Rules};
use self::sameness::Sameness;
use super::{Json, push_step};
use crate::format::{Incompatibility, Policy};
use crate::limits::INCOMPATIBILITIES_MAX;

/// The work of one comparison. A step stands for a look-up and a few bytes of memory.
pub(super) const STEPS_MAX: usize = 8_000_000;

pub(super) fn incompatibilities(
    reader: &Json,
    writer: &Json,
    policy: Policy,
    steps_max: usize,
) -> Vec<Incompatibility> {
    if reader.graph == writer.graph {
        return Vec::new();
    }
    let mut sameness = Sameness::new(&reader.graph, &writer.graph);
    let mut budget = Budget(steps_max);
    let mut search = Search::default();
    search.add(Goal::new(reader.graph.root, &writer.graph, [writer.graph.root], Mode::Policy));
    while let Some((index, goal)) = search.unexpanded.pop_front() {
        let (reader, writer) =
            if goal.mode == Mode::Reversed { (writer, reader) } else { (reader, writer) };
        let rules = Rules::new(&goal, [reader, writer], policy, &mut sameness, &mut budget);
        let clauses = rules.clauses();
        if budget.0 == 0 {
            break;
        }
        search.expand(index, clauses);
    }
    if budget.0 == 0 && !search.goals[0].has_failed {
        return vec![Incompatibility {
            rule: "SCHEMA_TOO_COMPLEX",
            path: "$".to_owned(),
            reason: format!("comparing the reader and the writer takes over {steps_max} steps"),
        }];
    }
    search.report()
}

/// The steps that are left. Once there are none, the current goal's clauses are discarded.
struct Budget(usize);

impl Budget {
    /// Whether the work may go on.
    fn spend(&mut self, steps: usize) -> bool {
        self.0 = self.0.saturating_sub(steps);
        self.0 > 0
    }
}

#[derive(Default)]
struct GoalState {
    has_failed: bool,
    /// The clauses that rely on this goal.
    watchers: Vec<usize>,
    /// Its own clauses that have no alternative left.
    failed: Vec<usize>,
}

struct ClauseState {
    owner: usize,
    untried: std::vec::IntoIter<Goal>,
    first: Option<usize>,
    step: String,
    finding: Option<Finding>,
}

/// A greatest fixed point, computed on demand (Liu and Smolka, 1998). Goal 0 is the root.
#[derive(Default)]
struct Search {
    indexes: HashMap<Rc<Goal>, usize>,
    goals: Vec<GoalState>,
    clauses: Vec<ClauseState>,
    unexpanded: VecDeque<(usize, Rc<Goal>)>,
}

impl Search {
    fn add(&mut self, goal: Goal) -> usize {
        *self.indexes.entry(Rc::new(goal)).or_insert_with_key(|goal| {
            self.unexpanded.push_back((self.goals.len(), Rc::clone(goal)));
            self.goals.push(GoalState::default());
            self.goals.len() - 1
        })
    }

    fn expand(&mut self, owner: usize, clauses: Vec<Clause>) {
        let start = self.clauses.len();
        self.clauses.extend(clauses.into_iter().map(|Clause { alternatives, step, finding }| {
            ClauseState { owner, untried: alternatives.into_iter(), first: None, step, finding }
        }));
        let mut unsupported: VecDeque<usize> = (start..self.clauses.len()).collect();
        while let Some(clause) = unsupported.pop_front() {
            if !self.watch_next(clause) {
                let goal = &mut self.goals[self.clauses[clause].owner];
                goal.has_failed = true;
                goal.failed.push(clause);
                unsupported.extend(mem::take(&mut goal.watchers));
            }
        }
    }

    /// Makes a clause rely on its next alternative that has not failed, if there is one.
    fn watch_next(&mut self, clause: usize) -> bool {
        while let Some(goal) = self.clauses[clause].untried.next() {
            let goal = self.add(goal);
            self.clauses[clause].first.get_or_insert(goal);
            if !self.goals[goal].has_failed {
                self.goals[goal].watchers.push(clause);
                return true;
            }
        }
        false
    }

    /// The findings that the root's failure rests on, each at the shortest path to it.
    fn report(mut self) -> Vec<Incompatibility> {
        let mut found = Vec::new();
        let mut pending = VecDeque::from([(0, "$".to_owned())]);
        while let Some((goal, path)) = pending.pop_front() {
            let mut failed = mem::take(&mut self.goals[goal].failed);
            failed.sort_unstable();
            for clause in failed {
                let clause = &mut self.clauses[clause];
                let mut path = path.clone();
                push_step(&mut path, &clause.step);
                let Some(Finding { rule, reason }) = clause.finding.take() else {
                    pending.extend(clause.first.map(|goal| (goal, path)));
                    continue;
                };
                let finding = Incompatibility { rule, path, reason };
                if !found.contains(&finding) {
                    found.push(finding);
                }
                if found.len() == INCOMPATIBILITIES_MAX {
                    return found;
                }
            }
        }
        found
    }
}
