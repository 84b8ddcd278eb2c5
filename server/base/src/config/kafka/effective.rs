//! Refuses dynamic broker values that pass Kafka's type and range check but would be clamped or ignored here.
//!
//! Invariant: only values that a request changes are checked, so one stored by an earlier release blocks no other change.
//!
//! Not here: contradictions between the group configs (`groups/settings.rs`).

use std::collections::BTreeMap;

use super::value::Invalid;
use crate::protocol::STRING_BYTES_MAX;

/// The most partitions that `__consumer_offsets` or `__transaction_state` is created with.
pub const OFFSETS_PARTITIONS_MAX: usize = 10_000;

const MIN_LAG: &str = "log.cleaner.min.compaction.lag.ms";
const MAX_LAG: &str = "log.cleaner.max.compaction.lag.ms";

/// Configs with the smallest value that takes effect, and the largest if there is one.
const BOUNDS: [(&str, u8, Option<usize>); 7] = [
    ("group.initial.rebalance.delay.ms", 0, None),
    ("log.cleaner.io.max.bytes.per.second", 1, None),
    ("log.flush.interval.ms", 0, None),
    ("log.roll.ms", 1, None),
    // The offset commit record stores the metadata with a 16-bit length.
    ("offset.metadata.max.bytes", 0, Some(STRING_BYTES_MAX)),
    ("offsets.topic.num.partitions", 1, Some(OFFSETS_PARTITIONS_MAX)),
    ("transaction.state.log.num.partitions", 1, Some(OFFSETS_PARTITIONS_MAX)),
];

/// Checks the values of `after` that differ from `before`. Their types have been checked already.
pub(super) fn check_broker_change(
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
) -> Result<(), Invalid> {
    let changed = |name: &str| after.get(name).filter(|value| before.get(name) != Some(value));
    for (name, min, max) in BOUNDS {
        let Some(value) = changed(name) else { continue };
        let text = value.trim();
        let is_too_large = max.is_some_and(|max| text.parse().is_ok_and(|n: usize| n > max));
        if is_too_large || !text.parse().is_ok_and(|n: f64| n >= f64::from(min)) {
            let rule = match max {
                Some(max) => format!("Value must be between {min} and {max}"),
                None => format!("Value must be at least {min}"),
            };
            return Err(Invalid::Value { name: name.to_owned(), value: value.clone(), rule });
        }
    }
    super::connections::check(after)?;
    let lag = |name| after.get(name)?.trim().parse::<i64>().ok();
    match lag(MIN_LAG).zip(lag(MAX_LAG)) {
        Some((low_value, high_value))
            if low_value > high_value && changed(MIN_LAG).or(changed(MAX_LAG)).is_some() =>
        {
            Err(Invalid::Conflict { low: MIN_LAG, low_value, high: MAX_LAG, high_value })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::kafka::{Change, Edit, Scope};

    fn set(stored: &[(&str, &str)], name: &str, value: &str) -> Result<(), String> {
        let stored = stored.iter().map(|(name, value)| (name.to_string(), value.to_string()));
        let change = Change::Edit(vec![Edit { name, operation: 0, value: Some(value) }]);
        change.apply(Scope::Broker, &stored.collect()).map(drop).map_err(|e| e.to_string())
    }

    #[test]
    fn a_broker_value_that_would_be_clamped_or_ignored_is_refused() {
        for (name, taken, refused, rule) in [
            ("group.initial.rebalance.delay.ms", "0", "-1", "at least 0"),
            ("log.cleaner.io.max.bytes.per.second", "1e9", "0", "at least 1"),
            ("log.cleaner.io.max.bytes.per.second", "1", "NaN", "at least 1"),
            ("log.flush.interval.ms", "0", "-1", "at least 0"),
            ("log.roll.ms", " 1 ", "0", "at least 1"),
            ("offset.metadata.max.bytes", "32767", "32768", "between 0 and 32767"),
            ("offset.metadata.max.bytes", "0", "-1", "between 0 and 32767"),
            ("offsets.topic.num.partitions", "10000", "10001", "between 1 and 10000"),
            ("transaction.state.log.num.partitions", "1", "10001", "between 1 and 10000"),
        ] {
            assert_eq!(set(&[], name, taken), Ok(()), "{name}={taken}");
            let message = set(&[], name, refused).unwrap_err();
            assert!(message.contains(name) && message.ends_with(rule), "{message}");
        }
        let message = set(&[(MAX_LAG, "5")], MIN_LAG, "6").unwrap_err();
        assert!(message.contains(MIN_LAG) && message.contains(MAX_LAG), "{message}");
    }

    #[test]
    fn a_value_stored_by_an_earlier_release_blocks_no_other_change() {
        let stored = [("log.roll.ms", "0"), (MIN_LAG, "6"), (MAX_LAG, "5")];
        assert_eq!(set(&stored, "message.max.bytes", "100"), Ok(()));
    }
}
