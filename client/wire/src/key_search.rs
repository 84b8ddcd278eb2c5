//! How the results of a key lookup in several partitions are merged, by the client and by the HTTP routes alike.
//!
//! Not here: sending and retrying the lookups.

use std::time::Duration;

/// The most records in one result, merged or not.
pub const RECORDS_MAX: usize = 1_000;
/// A result ends with the record that takes it past this size.
pub const BYTES_MAX: usize = 1 << 20;
/// How long a search waits for the remaining partitions once it has a value: about one election.
pub const PATIENCE: Duration = Duration::from_secs(3);
/// Partitions that a warning names.
const NAMED_MAX: usize = 16;

/// What [`merge`] needs to know of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Summary {
    /// Its timestamp, ms.
    pub timestamp: i64,
    /// The size of its value; `None` for a tombstone.
    pub value_bytes: Option<usize>,
    /// Its partition.
    pub partition: i32,
}

/// Merges two histories by timestamp and keeps the order within each. On a tie a value comes before a
/// tombstone, and then the higher partition first, since partitions are only ever added. `limit` is the request's.
pub fn merge<T>(
    left: Vec<T>,
    right: Vec<T>,
    limit: u32,
    summary: impl Fn(&T) -> Summary,
) -> Vec<T> {
    let limit = (limit as usize).clamp(1, RECORDS_MAX);
    let rank = |record: &T| {
        let Summary { timestamp, value_bytes, partition } = summary(record);
        (timestamp, value_bytes.is_some(), partition)
    };
    let (mut left, mut right) = (left.into_iter().peekable(), right.into_iter().peekable());
    let (mut merged, mut bytes) = (Vec::new(), 0);
    while merged.len() < limit && bytes <= BYTES_MAX {
        let is_left = left.peek().map(rank) > right.peek().map(rank);
        let Some(next) = (if is_left { left.next() } else { right.next() }) else { break };
        bytes += summary(&next).value_bytes.unwrap_or(0);
        merged.push(next);
    }
    merged
}

/// Why the record from partition `chosen` may not be the newest of its key; `None` if it is certain.
pub fn warning(chosen: i32, other_holders: &[i32], unavailable: &[i32]) -> Option<String> {
    let mut reasons = Vec::new();
    if !other_holders.is_empty() {
        reasons.push(format!(
            "the key also exists in {}; the record from partition {chosen} was chosen by timestamp",
            named(other_holders)
        ));
    }
    if !unavailable.is_empty() {
        reasons.push(format!("{} did not respond and may hold a newer record", named(unavailable)));
    }
    (!reasons.is_empty()).then(|| reasons.join("; "))
}

/// A list of partitions for a message, shortened if it is long.
pub fn named(partitions: &[i32]) -> String {
    let numbers: Vec<String> = partitions.iter().take(NAMED_MAX).map(i32::to_string).collect();
    match (partitions.len(), numbers.join(", ")) {
        (1, list) => format!("partition {list}"),
        (..=NAMED_MAX, list) => format!("partitions {list}"),
        (count, list) => format!("partitions {list} and {} more", count - NAMED_MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_names_a_bounded_number_of_partitions() {
        assert!(named(&(0..1000).collect::<Vec<_>>()).ends_with("14, 15 and 984 more"));
    }
}
