//! Finds the config changes after which existing data is deleted sooner.
//!
//! Effective values count, so a new broker default or a removed override is such a change too. A value that cannot be
//! known in advance counts as shorter.

use jangbu_base::config::kafka::elements;

use super::configs::{Current, new_default, synonym};
use super::review::{Field, Review};

/// The topic configs that decide which records remain.
pub(super) const GUARDED: [&str; 5] = [
    "retention.ms",
    "retention.bytes",
    "cleanup.policy",
    "delete.retention.ms",
    "min.compaction.lag.ms",
];
/// The broker config that does so for committed offsets.
pub(super) const OFFSETS: &str = "offsets.retention.minutes";

/// The broker configs, and the planned changes to them.
#[derive(Debug, Default)]
pub(super) struct Defaults {
    pub current: Current,
    pub changes: Vec<Field>,
}

impl Defaults {
    /// What a topic without an override will have. A removed broker config uncovers a static value, which is unknown.
    pub(super) fn inherited(&self, name: &str) -> Option<&str> {
        match new_default(&self.changes, name) {
            Some(change) => change.to.as_deref(),
            None => self.current.value(synonym(name)?),
        }
    }
}

fn shortens(name: &str, from: Option<&str>, to: Option<&str>) -> bool {
    let (Some(from), Some(to)) = (from, to) else { return true };
    if name == "cleanup.policy" {
        let is_new = |policy| elements(from).all(|old| old != policy);
        return elements(to)
            .any(|policy| ["compact", "delete"].contains(&policy) && is_new(policy));
    }
    // A negative number is no limit. The broker refuses what is not a number.
    let limit = |value: &str| value.parse::<i64>().ok().filter(|it| *it >= 0).unwrap_or(i64::MAX);
    limit(to) < limit(from)
}

/// Whether the effective value of a config of `owner` may change in this way. If not, that is reported at `line`.
pub(super) fn permits(review: &mut Review, line: usize, owner: &str, change: &Field) -> bool {
    let (name, from, to) = (change.name.as_str(), change.from.as_deref(), change.to.as_deref());
    if !((GUARDED.contains(&name) || name == OFFSETS) && shortens(name, from, to)) {
        return true;
    }
    let [from, to] = [from, to].map(|value| value.unwrap_or("the broker's static value"));
    let what = format!("changing {name} of {owner} from {from} to {to} can delete data");
    if review.options.allow_shorter_retention {
        review.warn(line, what);
        return true;
    }
    review.conflict(line, format!("{what}; use `jangbu apply --allow-shorter-retention`"));
    false
}

#[cfg(test)]
mod tests {
    use super::shortens;

    #[test]
    fn a_lower_limit_another_way_to_delete_or_an_unknown_value_shortens() {
        for (name, from, to, expected) in [
            ("retention.ms", "10", "9", true),
            ("retention.ms", "9", "10", false),
            ("retention.ms", "-1", "999999999999", true),
            ("retention.ms", "5", "-1", false),
            ("retention.ms", "5", "-0", true),
            ("retention.bytes", "-5", "0", true),
            ("cleanup.policy", "delete", "compact", true),
            ("cleanup.policy", "compact", "compact, delete", true),
            ("cleanup.policy", "compact,delete", "delete", false),
            ("cleanup.policy", "", "delete", true),
        ] {
            assert_eq!(shortens(name, Some(from), Some(to)), expected, "{name}: {from} to {to}");
        }
        assert!(shortens("retention.ms", Some("1"), None));
    }
}
