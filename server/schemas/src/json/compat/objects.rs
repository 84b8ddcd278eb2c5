//! The rules for objects.
//!
//! An object's content model is *open* if undeclared properties may have any value, *closed* if
//! there may be none, and *partially open* if `additionalProperties` or patterns constrain them.

use std::collections::BTreeSet;

use serde_json::Value;

use super::rules::{Finding, Mode, Rules, finding};
use crate::json::graph::{Id, Node, Pattern};
use crate::json::types::Types;
use crate::json::{excerpt, member_step};

/// The step of a path to the undeclared properties.
const REST: &str = ".*";
/// The cost of matching a short name against a pattern.
const MATCH_STEPS: usize = 8;

impl Rules<'_, '_> {
    pub(super) fn check_object(&mut self) {
        let nodes = || self.writers().chain([self.node]);
        let named = |node: &Node| node.required.len() + node.dependents.len() + node.patterns.len();
        let entries: usize = nodes().map(|node| node.properties.len() + named(node)).sum();
        let name_steps: usize = nodes().map(|node| 1 + MATCH_STEPS * node.patterns.len()).sum();
        let declared = nodes().flat_map(|node| &node.properties);
        let names: BTreeSet<&str> = declared.map(|each| each.name.as_str()).collect();
        let name_bytes: usize = names.iter().map(|name| name.len()).sum();
        if !self.budget.spend((entries + name_bytes / 64).saturating_mul(name_steps)) {
            return;
        }
        for name in names {
            if self.budget.0 > 0 {
                self.check_property(name);
            }
        }
        self.check_required();
        self.check_undeclared();
        self.check_dependencies();
        if let Some(names) = self.node.names {
            let mut goal = self.nested(names, self.writers().filter_map(|writer| writer.names));
            goal.types = goal.types & Types::STRING;
            let reason = "the writer accepts property names that the reader does not";
            self.require("", vec![goal], finding("PROPERTY_NAMES_NARROWED", reason));
        }
        if !self.is_lenient && self.node.unevaluated_properties.is_some_and(|rest| rest != Id::ANY)
        {
            let reason = "the reader has unevaluatedProperties beside alternatives, conditions \
                or included patterns, and is not the same as the writer";
            self.fail("", "UNEVALUATED_PROPERTIES_CHANGED", reason);
        }
    }

    fn written_member(&self, name: &str) -> Vec<Id> {
        self.writers().flat_map(|writer| self.writer.member_schemas(writer, name)).collect()
    }

    fn writer_declares(&self, name: &str) -> bool {
        self.writers().any(|writer| writer.property(name).is_some())
    }

    fn check_property(&mut self, name: &str) {
        let written = self.written_member(name);
        let is_open = written.iter().all(|id| *id == Id::ANY);
        let (is_read, is_written) =
            (self.node.property(name).is_some(), self.writer_declares(name));
        for schema in self.reader.member_schemas(self.node, name) {
            if schema == Id::ANY || (self.is_lenient && is_read != is_written) {
                continue;
            }
            let finding = match (is_read, is_written) {
                (true, true) => None,
                (true, false) if is_open => finding(
                    "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                    "the reader declares the property, and the writer's object is open, \
                     so it may hold any value there",
                ),
                (true, false) => finding(
                    "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                    "the reader declares the property, and the writer's additionalProperties \
                     or patternProperties accept other values there",
                ),
                (false, _) if schema == Id::NEVER => finding(
                    "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                    "the writer declares the property, and the reader's object is closed without it",
                ),
                (false, _) => finding(
                    "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                    "the writer declares the property, and the reader's additionalProperties \
                     or patternProperties do not accept all its values",
                ),
            };
            let goal = self.nested(schema, written.iter().copied());
            self.require(&member_step(name), vec![goal], finding);
        }
    }

    fn writer_requires(&self, name: &str) -> bool {
        self.writers().any(|writer| writer.requires(name))
    }

    /// Whether no value of the writer has the property.
    pub(super) fn writer_forbids(&self, name: &str) -> bool {
        self.writer.graph.common_types(&self.written_member(name)).is_empty()
    }

    fn check_required(&mut self) {
        for name in &self.node.required {
            let has_default = self.node.property(name).is_some_and(|each| each.has_default);
            if self.writer_requires(name) || (has_default && self.goal.mode == Mode::Policy) {
                continue;
            }
            let rule = if !self.writer_declares(name) && self.writer_forbids(name) {
                "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL"
            } else {
                "REQUIRED_ATTRIBUTE_ADDED"
            };
            let reason =
                "the reader requires the property without a default, and the writer does not";
            self.fail(&member_step(name), rule, reason);
        }
    }

    /// The properties that neither schema declares.
    fn check_undeclared(&mut self) {
        let node = self.node;
        for Pattern { text, schema, .. } in
            node.patterns.iter().filter(|each| each.schema != Id::ANY)
        {
            let step = format!("[/{}/]", excerpt(text));
            let patterns = self.writers().flat_map(|writer| &writer.patterns);
            let same: Vec<Id> =
                patterns.filter(|each| each.text == *text).map(|each| each.schema).collect();
            if same.is_empty() {
                let reason =
                    "the writer accepts other values under names that may match the pattern";
                self.cover_undeclared(*schema, &step, &[], || {
                    finding("PATTERN_PROPERTY_ADDED", reason)
                });
            } else {
                let goal = self.nested(*schema, same);
                self.require(&step, vec![goal], None);
            }
        }
        let Some(rest) = node.additional.filter(|rest| *rest != Id::ANY) else { return };
        // Two schemas for the values of a map are compared under either policy.
        let is_map = |writer: &Node| writer.additional.is_some_and(|id| id > Id::NEVER);
        if self.is_lenient && (rest == Id::NEVER || !self.writers().any(is_map)) {
            return;
        }
        let (rule, reason) = if rest == Id::NEVER {
            (
                "ADDITIONAL_PROPERTIES_REMOVED",
                "the writer accepts undeclared properties that the reader's closed object does not",
            )
        } else {
            (
                "ADDITIONAL_PROPERTIES_NARROWED",
                "the writer's undeclared properties may have values that the reader's may not",
            )
        };
        self.cover_undeclared(rest, REST, &node.patterns, || finding(rule, reason));
    }

    /// Requires `schema` to cover the writer's undeclared properties that match none of `except`.
    fn cover_undeclared(
        &mut self,
        schema: Id,
        step: &str,
        except: &[Pattern],
        finding: impl Fn() -> Option<Finding>,
    ) {
        let plain = self.writers().filter(|writer| writer.patterns.is_empty());
        let always: Vec<Id> = plain.filter_map(|writer| writer.additional).collect();
        // Which of a writer's patterns a name matches is unknown, so each is a case.
        let patterned = self.writers().filter(|writer| !writer.patterns.is_empty());
        let cases = patterned.min_by_key(|writer| writer.additional.is_none()).map_or_else(
            || vec![Id::ANY],
            |writer| {
                (writer.patterns.iter())
                    .filter(|each| except.iter().all(|other| other.text != each.text))
                    .map(|each| each.schema)
                    .chain([writer.additional.unwrap_or(Id::ANY)])
                    .collect()
            },
        );
        for case in cases {
            if self.budget.0 > 0 {
                let goal = self.nested(schema, always.iter().copied().chain([case]));
                self.require(step, vec![goal], finding());
            }
        }
    }

    fn check_dependencies(&mut self) {
        let lists = self.node.assertion("dependentRequired").and_then(Value::as_object);
        for (name, needed) in lists.into_iter().flatten() {
            let names =
                |list| Value::as_array(list).into_iter().flatten().filter_map(Value::as_str);
            let written = self.written("dependentRequired").filter_map(|lists| lists.get(name));
            let written: BTreeSet<&str> = written.flat_map(names).collect();
            if !self.budget.spend((1 + names(needed).count()) * self.goal.writers.len()) {
                return;
            }
            let is_new = |each: &&str| !written.contains(each) && !self.writer_requires(each);
            if let Some(new) = names(needed).find(is_new)
                && !self.writer_forbids(name)
            {
                let rule = match written.is_empty() {
                    true => "DEPENDENCY_ARRAY_ADDED",
                    false => "DEPENDENCY_ARRAY_EXTENDED",
                };
                let reason =
                    format!("only the reader requires \"{}\" with this property", excerpt(new));
                self.fail(&member_step(name), rule, reason);
            }
        }
        for (name, schema) in &self.node.dependents {
            if self.writer_forbids(name) {
                continue;
            }
            let dependent = |writer: &Node| {
                let index = writer.dependents.binary_search_by(|each| each.0.cmp(name)).ok()?;
                Some(writer.dependents[index].1)
            };
            let written: Vec<Id> = self.writers().filter_map(dependent).collect();
            let rule = match written.is_empty() {
                true => "DEPENDENCY_SCHEMA_ADDED",
                false => "DEPENDENCY_SCHEMA_CHANGED",
            };
            let mut goal = self.narrowed(*schema, written);
            goal.types = goal.types & Types::OBJECT;
            let reason =
                "the reader asks more of an object with this property than the writer does";
            self.require(&member_step(name), vec![goal], finding(rule, reason));
        }
    }
}
