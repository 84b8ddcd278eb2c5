//! The rules for keywords that hold no schema: bounds, `multipleOf`, `pattern`, `uniqueItems`.

use std::cmp::Ordering;

use serde_json::{Number, Value};

use super::rules::{Rules, weight};
use crate::json::types::Types;
use crate::json::{excerpt, number};

/// A keyword that limits a number or a size, with the rules for adding and for tightening it.
struct Bound(&'static str, Types, &'static str, &'static str);

const LOWER: [Bound; 5] = [
    Bound("minimum", Types::NUMBER, "MINIMUM_ADDED", "MINIMUM_INCREASED"),
    Bound(
        "exclusiveMinimum",
        Types::NUMBER,
        "EXCLUSIVE_MINIMUM_ADDED",
        "EXCLUSIVE_MINIMUM_INCREASED",
    ),
    Bound("minLength", Types::STRING, "MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED"),
    Bound("minItems", Types::ARRAY, "MIN_ITEMS_ADDED", "MIN_ITEMS_INCREASED"),
    Bound("minProperties", Types::OBJECT, "MIN_PROPERTIES_ADDED", "MIN_PROPERTIES_INCREASED"),
];
const UPPER: [Bound; 5] = [
    Bound("maximum", Types::NUMBER, "MAXIMUM_ADDED", "MAXIMUM_DECREASED"),
    Bound(
        "exclusiveMaximum",
        Types::NUMBER,
        "EXCLUSIVE_MAXIMUM_ADDED",
        "EXCLUSIVE_MAXIMUM_DECREASED",
    ),
    Bound("maxLength", Types::STRING, "MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED"),
    Bound("maxItems", Types::ARRAY, "MAX_ITEMS_ADDED", "MAX_ITEMS_DECREASED"),
    Bound("maxProperties", Types::OBJECT, "MAX_PROPERTIES_ADDED", "MAX_PROPERTIES_DECREASED"),
];

impl<'a> Rules<'a, '_> {
    pub(super) fn check_scalars(&mut self) {
        let nodes = self.writers().chain([self.node]);
        let steps = nodes.flat_map(|node| &node.assertions).map(|each| weight(&each.1)).sum();
        self.budget.spend(steps);
        for bound in &LOWER {
            self.check_bound(bound, Ordering::Greater);
        }
        for bound in &UPPER {
            self.check_bound(bound, Ordering::Less);
        }
        self.check_multiple();
        if let Some(pattern) = self.read("pattern", Types::STRING)
            && !self.written("pattern").any(|written| written == pattern)
        {
            let old = self.written("pattern").next();
            let rule = if old.is_some() { "PATTERN_CHANGED" } else { "PATTERN_ADDED" };
            self.fail_keyword(rule, "pattern", old);
        }
        if self.read("uniqueItems", Types::ARRAY).is_some()
            && self.written("uniqueItems").next().is_none()
        {
            self.fail_keyword("UNIQUE_ITEMS_ADDED", "uniqueItems", None);
        }
    }

    /// The reader's value of a keyword, if the writer has a type that it applies to.
    fn read(&self, keyword: &str, types: Types) -> Option<&'a Value> {
        self.node.assertion(keyword).filter(|_| self.goal.types.overlaps(types))
    }

    pub(super) fn written(
        &self,
        keyword: &'static str,
    ) -> impl Iterator<Item = &'a Value> + use<'a> {
        self.writers().filter_map(move |writer| writer.assertion(keyword))
    }

    fn check_bound(&mut self, &Bound(keyword, types, added, tightened): &Bound, tighter: Ordering) {
        let Some(limit) = self.read(keyword, types).and_then(Value::as_number) else { return };
        let is_within = |keyword, or_equal: bool| {
            let limits = self.written(keyword).filter_map(Value::as_number);
            let mut orders = limits.map(|written| number::compare(written, limit));
            orders.any(|order| order == tighter || (or_equal && order.is_eq()))
        };
        let is_implied = match keyword {
            "minimum" => is_within("exclusiveMinimum", true),
            "maximum" => is_within("exclusiveMaximum", true),
            "exclusiveMinimum" => is_within("minimum", false),
            "exclusiveMaximum" => is_within("maximum", false),
            _ => tighter.is_gt() && limit.as_f64() == Some(0.0),
        };
        if !is_implied && !is_within(keyword, true) {
            let old = self.written(keyword).next();
            self.fail_keyword(if old.is_some() { tightened } else { added }, keyword, old);
        }
    }

    fn check_multiple(&mut self) {
        let Some(Value::Number(divisor)) = self.read("multipleOf", Types::NUMBER) else { return };
        let one = (self.goal.types & Types::NUMBER == Types::INTEGER).then(|| Number::from(1));
        let written = self.written("multipleOf").filter_map(Value::as_number);
        if written.cloned().chain(one).any(|each| number::is_multiple(&each, divisor)) {
            return;
        }
        let old = self.written("multipleOf").next();
        let rule = match old.and_then(Value::as_number) {
            None => "MULTIPLE_OF_ADDED",
            Some(old) if number::is_multiple(divisor, old) => "MULTIPLE_OF_EXPANDED",
            Some(_) => "MULTIPLE_OF_CHANGED",
        };
        self.fail_keyword(rule, "multipleOf", old);
    }

    fn fail_keyword(&mut self, rule: &'static str, keyword: &str, written: Option<&Value>) {
        let [read, written] = [self.node.assertion(keyword), written]
            .map(|value| value.map_or_else(|| "absent".to_owned(), excerpt));
        self.fail(
            "",
            rule,
            format!("{keyword} is {read} in the reader and {written} in the writer"),
        );
    }
}
