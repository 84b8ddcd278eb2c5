//! Says which records a change would delete or strand, and how many.
//!
//! The commands, the HTTP API and the embedded store share it. [`causes`] compares two policies and says what to count,
//! the caller counts that in each partition, and [`assess`] gives the verdict. [`Load`] does so for records yet to be written.
//!
//! Invariants:
//! - No loss is reported where no record would go.
//! - What could not be counted is a loss, so it needs confirmation too.

mod keys;
mod policy;
#[cfg(test)]
mod tests;

use std::fmt;

pub use keys::Keys;
pub use policy::{CONFIGS, Policy, shortens};

/// A record that would expire this soon after a change counts as deleted by it: nobody could undo the change in time.
pub const GRACE_MS: i64 = 30_000;

/// Why records would go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// They are older than the new retention time.
    Age {
        /// Records with an earlier timestamp expire.
        before_ms: i64,
    },
    /// They exceed the new retention size.
    Size {
        /// What each partition keeps.
        kept_bytes: u64,
    },
    /// Compaction starts, or starts sooner.
    Compaction,
    /// Tombstones are removed sooner.
    Tombstones,
    /// Tiering is turned off, and they are only in the object store.
    Tiering,
    /// Partitions are added, so later values, tombstones and lookups of their keys go to other partitions.
    Growth,
}

impl Cause {
    /// A stable name, for JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Age { .. } => "retention_time",
            Self::Size { .. } => "retention_size",
            Self::Compaction => "compaction",
            Self::Tombstones => "tombstones",
            Self::Tiering => "tiering",
            Self::Growth => "growth",
        }
    }
}

/// How a topic that goes from `before` to `after` at `now_ms` can lose records. `grows` if it gets more partitions.
pub fn causes(before: &Policy, after: &Policy, grows: bool, now_ms: i64) -> Vec<Cause> {
    let lower =
        |old: Option<u64>, new: Option<u64>| new.filter(|new| old.is_none_or(|old| *new < old));
    let age = lower(before.retention_ms, after.retention_ms).map(|ms| Cause::Age {
        before_ms: now_ms.saturating_add(GRACE_MS).saturating_sub_unsigned(ms),
    });
    let size = lower(before.retention_bytes, after.retention_bytes)
        .map(|kept_bytes| Cause::Size { kept_bytes });
    let starts = after.compacts && !before.compacts;
    let is_sooner = after.compacts && after.compaction_lag_ms < before.compaction_lag_ms;
    let forgets = after.compacts && !starts && after.tombstone_ms < before.tombstone_ms;
    let others = [
        (starts || is_sooner).then_some(Cause::Compaction),
        (forgets && !is_sooner).then_some(Cause::Tombstones),
        (before.is_tiered && !after.is_tiered).then_some(Cause::Tiering),
        (grows && (after.compacts || after.is_indexed)).then_some(Cause::Growth),
    ];
    [age, size].into_iter().chain(others).flatten().collect()
}

/// What one partition holds. A fact is `None` if no cause needs it, or if it could not be read.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Contents {
    /// All its records.
    pub records: Option<u64>,
    /// For [`Cause::Age`]: the records before the first one that is not older than `before_ms`.
    pub expired: Option<u64>,
    /// For [`Cause::Size`]: its size, as retention measures it.
    pub bytes: Option<u64>,
    /// For [`Cause::Compaction`]: [`Keys::removable`].
    pub removable: Option<u64>,
    /// For [`Cause::Tombstones`]: [`Keys::tombstones`].
    pub tombstones: Option<u64>,
    /// For [`Cause::Tiering`]: the records that are only in the object store.
    pub remote: Option<u64>,
}

/// How far a count can be trusted, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Precision {
    /// Counted, by offsets or record by record.
    Exact,
    /// Derived from the average record size.
    Estimate,
    /// Not every partition could be examined, so all of its records count.
    AtMost,
    /// Some partition could not be counted at all. The count covers the others.
    Unknown,
}

impl Precision {
    /// A stable name, for JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Exact => "exact",
            Self::Estimate => "estimate",
            Self::AtMost => "at_most",
            Self::Unknown => "unknown",
        }
    }
}

/// The records of one topic that would go for one cause. It displays as the predicate of a sentence:
/// "would delete 3 of 10 records, which are older than the retention time".
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Loss {
    /// Why they would go.
    pub cause: Cause,
    /// How many would go.
    pub records: u64,
    /// How many there are.
    pub total: u64,
    /// How far `records` can be trusted.
    pub precision: Precision,
}

/// What `causes` would take from a topic with these partitions. Empty if no record would go.
pub fn assess(causes: &[Cause], partitions: &[Contents]) -> Vec<Loss> {
    let total = partitions.iter().filter_map(|it| it.records).fold(0, u64::saturating_add);
    let loss = |cause: &Cause| {
        let mut loss = Loss { cause: *cause, records: 0, total, precision: Precision::Exact };
        for (records, precision) in partitions.iter().map(|it| it.lost_to(*cause)) {
            loss.records = loss.records.saturating_add(records);
            loss.precision = loss.precision.max(precision);
        }
        (loss.records > 0 || loss.precision == Precision::Unknown).then_some(loss)
    };
    causes.iter().filter_map(loss).collect()
}

impl Contents {
    fn lost_to(&self, cause: Cause) -> (u64, Precision) {
        let Some(records) = self.records else { return (0, Precision::Unknown) };
        let counted = match cause {
            _ if records == 0 => Some(0),
            Cause::Age { .. } => self.expired,
            Cause::Size { kept_bytes } => match self.bytes {
                Some(bytes) if bytes > kept_bytes => {
                    let kept = u128::from(records) * u128::from(kept_bytes) / u128::from(bytes);
                    return (records - u64::try_from(kept).unwrap_or(0), Precision::Estimate);
                }
                bytes => bytes.map(|_| 0),
            },
            Cause::Compaction => self.removable,
            Cause::Tombstones => self.tombstones,
            Cause::Tiering => self.remote,
            Cause::Growth => Some(records),
        };
        counted.map_or((records, Precision::AtMost), |it| (it.min(records), Precision::Exact))
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cause, records, total, precision } = *self;
        let verb = if cause == Cause::Growth { "strand" } else { "delete" };
        let of = format!("{records} of {total} record{}", if total == 1 { "" } else { "s" });
        match precision {
            Precision::Exact => write!(f, "would {verb} {of}"),
            Precision::Estimate => write!(f, "would {verb} about {of}"),
            Precision::AtMost => write!(f, "would {verb} up to {of}"),
            Precision::Unknown => write!(f, "may {verb} records that could not be counted"),
        }?;
        f.write_str(match cause {
            Cause::Age { .. } => " (older than the retention time)",
            Cause::Size { .. } => " (beyond the retention size)",
            Cause::Compaction => " (compaction removes older values, tombstones and records without a key)",
            Cause::Tombstones => " (tombstones are removed sooner)",
            Cause::Tiering => " (stored only in the object store)",
            Cause::Growth => " (keys move to other partitions, so new values and tombstones no longer replace them)",
        })
    }
}

/// Counts the records of a load whose timestamps are already past the topic's retention.
#[derive(Debug, Clone, Copy)]
pub struct Load {
    before_ms: i64,
    expired: u64,
    total: u64,
}

impl Load {
    /// `None` if a topic with this policy keeps records whatever their timestamps.
    pub fn new(policy: &Policy, now_ms: i64) -> Option<Self> {
        let ms = policy.retention_ms.filter(|_| !policy.uses_append_time)?;
        Some(Self { before_ms: now_ms.saturating_sub_unsigned(ms), expired: 0, total: 0 })
    }

    /// Counts a record, and returns whether it has expired. One without a timestamp, or with a negative one, has not.
    pub fn add(&mut self, timestamp_ms: Option<i64>) -> bool {
        let is_expired = timestamp_ms.is_some_and(|ms| (0..self.before_ms).contains(&ms));
        self.expired += u64::from(is_expired);
        self.total += 1;
        is_expired
    }

    /// What retention would delete of the records so far.
    pub fn loss(&self) -> Option<Loss> {
        let (records, expired) = (Some(self.total), Some(self.expired));
        let contents = Contents { records, expired, ..Contents::default() };
        assess(&[Cause::Age { before_ms: self.before_ms }], &[contents]).pop()
    }
}
