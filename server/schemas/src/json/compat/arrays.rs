//! The rules for arrays and tuples, whose content models are those of objects.

use serde_json::Value;

use super::rules::{Rules, finding};
use crate::json::graph::{Id, Node};

/// The step of a path to the items after a tuple's.
const REST: &str = "[*]";

impl Rules<'_, '_> {
    pub(super) fn check_array(&mut self) {
        let written_count = self.writers().map(|writer| writer.prefix.len()).max().unwrap_or(0);
        let count = written_count.max(self.node.prefix.len());
        let length_max = self.written("maxItems").filter_map(Value::as_u64).min();
        let length_max = length_max.and_then(|max| usize::try_from(max).ok()).unwrap_or(usize::MAX);
        // The index `count` stands for all later ones.
        for index in (0..=count).take(length_max) {
            if !self.budget.spend(1 + self.goal.writers.len()) {
                return;
            }
            self.check_item(index, count, written_count);
        }
        self.check_contains();
        if self.node.unevaluated_items.is_some_and(|rest| rest != Id::ANY) {
            let reason = "the reader has unevaluatedItems beside contains or other subschemas, \
                and is not the same as the writer";
            self.fail("", "UNEVALUATED_ITEMS_CHANGED", reason);
        }
    }

    fn check_item(&mut self, index: usize, count: usize, written_count: usize) {
        let Some(schema) = self.node.item(index).filter(|id| *id != Id::ANY) else { return };
        let goal = self.nested(schema, self.writers().filter_map(|writer| writer.item(index)));
        let finding = match (index < self.node.prefix.len(), index < written_count) {
            (true, true) => None,
            (true, false) if goal.writers.is_empty() => finding(
                "ITEM_ADDED_TO_OPEN_CONTENT_MODEL",
                "the reader declares the item, and the writer may hold any value there",
            ),
            (true, false) => finding(
                "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                "the reader declares the item, and the writer accepts other values there",
            ),
            (false, true) if schema == Id::NEVER => finding(
                "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                "the writer declares the item, and the reader's tuple is closed without it",
            ),
            (false, true) => finding(
                "ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
                "the writer declares the item, and the reader does not accept all its values",
            ),
            (false, false) if schema == Id::NEVER => finding(
                "ADDITIONAL_ITEMS_REMOVED",
                "the writer accepts additional items and the reader does not",
            ),
            (false, false) if count > 0 => finding(
                "ADDITIONAL_ITEMS_NARROWED",
                "the writer's additional items may have values that the reader's may not",
            ),
            (false, false) => None,
        };
        let step = if index == count { REST.to_owned() } else { format!("[{index}]") };
        self.require(&step, vec![goal], finding);
    }

    fn check_contains(&mut self) {
        let Some(schema) = self.node.contains else { return };
        let (least, most) = contains_range(self.node);
        if least == 0.0 && most.is_infinite() {
            return;
        }
        let mut alternatives = Vec::new();
        for writer in self.writers() {
            let (written_least, written_most) = contains_range(writer);
            let Some(written) = writer.contains else { continue };
            // A wider schema matches more items, which an upper limit may not allow.
            if written_least >= least
                && (most.is_infinite() || (written_most <= most && self.is_same(schema, written)))
            {
                alternatives.push(self.nested(schema, [written]));
            }
        }
        let reason = "the writer accepts arrays that the reader's contains does not";
        self.require("", alternatives, finding("CONTAINS_NARROWED", reason));
    }
}

/// How many items must match `contains`, at least and at most.
fn contains_range(node: &Node) -> (f64, f64) {
    let limit = |keyword| node.assertion(keyword).and_then(Value::as_f64);
    (limit("minContains").unwrap_or(1.0), limit("maxContains").unwrap_or(f64::INFINITY))
}
