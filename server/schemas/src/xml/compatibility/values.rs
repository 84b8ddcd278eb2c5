//! The order and equality of the literals in facets.

use std::cmp::Ordering;

use crate::xml::components::Item;

/// A QName literal with its namespace in place of its prefix.
pub(super) fn qname(item: Item<'_>, literal: &str) -> String {
    let literal = literal.trim_ascii();
    let (prefix, local) =
        literal.split_once(':').map_or((None, literal), |(prefix, local)| (Some(prefix), local));
    format!("{{{}}}{local}", item.node.lookup_namespace_uri(prefix).unwrap_or(""))
}

/// Compares two literals of a primitive type; `None` if they are unordered or the order is not known here.
pub(super) fn compare(primitive: &str, one: &str, other: &str) -> Option<Ordering> {
    match primitive {
        "decimal" => Some(compare_decimals(one, other)),
        "float" => one.parse::<f32>().ok()?.partial_cmp(&other.parse().ok()?),
        "double" => one.parse::<f64>().ok()?.partial_cmp(&other.parse().ok()?),
        _ if one == other => Some(Ordering::Equal),
        "dateTime" | "date" | "time" | "gYear" | "gYearMonth" | "gMonth" | "gMonthDay" | "gDay" => {
            compare_times(one, other)
        }
        _ => None,
    }
}

fn compare_decimals(one: &str, other: &str) -> Ordering {
    fn split(literal: &str) -> (bool, (usize, &str, &str)) {
        let digits = literal.trim_start_matches(['+', '-']);
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let (whole, fraction) = (whole.trim_start_matches('0'), fraction.trim_end_matches('0'));
        let is_negative = literal.starts_with('-') && !(whole.is_empty() && fraction.is_empty());
        (is_negative, (whole.len(), whole, fraction))
    }
    match (split(one), split(other)) {
        ((false, one), (false, other)) => one.cmp(&other),
        ((true, one), (true, other)) => other.cmp(&one),
        ((one, _), (other, _)) => other.cmp(&one),
    }
}

/// Literals of one layout and time zone are ordered as text, except in negative years and at 24:00.
fn compare_times(one: &str, other: &str) -> Option<Ordering> {
    fn zone(literal: &str) -> Option<&str> {
        let tail = literal.get(literal.len().checked_sub(6)?..)?;
        (tail.starts_with(['+', '-']) && tail.contains(':')).then_some(tail)
    }
    let layout = |literal: &str| literal.replace(|c: char| c.is_ascii_digit(), "0");
    let is_plain = |literal: &str| {
        (!literal.starts_with('-') || literal.starts_with("--"))
            && !literal.starts_with("24:")
            && !literal.contains("T24:")
    };
    let is_alike = layout(one) == layout(other) && zone(one) == zone(other);
    (is_alike && is_plain(one) && is_plain(other)).then(|| one.cmp(other))
}
