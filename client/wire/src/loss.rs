//! Says which records a change would delete or strand, and how many.
//!
//! The commands, the HTTP API and the embedded store share it. [`Change::causes`] compares two policies and says what to count,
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

pub use keys::{Budget, Keys};
pub use policy::{CONFIGS, OFFSETS_RETENTION, OFFSETS_RISK, Policy, RESUMING, shortens};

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
    Compaction {
        /// If set, only records with an earlier timestamp can go yet.
        before_ms: Option<i64>,
    },
    /// Tombstones are removed sooner.
    Tombstones {
        /// If set, only those with an earlier timestamp can go yet.
        before_ms: Option<i64>,
    },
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
            Self::Compaction { .. } => "compaction",
            Self::Tombstones { .. } => "tombstones",
            Self::Tiering => "tiering",
            Self::Growth => "growth",
        }
    }
}

/// A change of one topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Change {
    /// Its policy now.
    pub before: Policy,
    /// Its policy afterwards.
    pub after: Policy,
    /// Whether it gets more partitions.
    pub grows: bool,
    /// Whether the change may end a pause of retention and compaction, as after a restore. Then a longer time can delete too.
    pub resumes: bool,
}

impl Change {
    /// How it can lose records if it is made at `now_ms`.
    pub fn causes(&self, now_ms: i64) -> Vec<Cause> {
        let Self { before, after, grows, resumes } = *self;
        let lower =
            |old: Option<u64>, new: Option<u64>| new.filter(|new| old.is_none_or(|old| *new < old));
        let shorter = lower(before.retention_ms, after.retention_ms)
            .map(|ms| now_ms.saturating_add(GRACE_MS).saturating_sub_unsigned(ms));
        let resumed =
            after.retention_ms.filter(|_| resumes).map(|ms| now_ms.saturating_sub_unsigned(ms));
        let starts = after.compacts && !before.compacts;
        let is_sooner =
            after.compacts && (resumes || after.compaction_lag_ms < before.compaction_lag_ms);
        let forgets = after.compacts && !starts && after.tombstone_ms < before.tombstone_ms;
        let is_keyed = before.compacts || after.compacts || after.is_indexed;
        // Without a delay even future timestamps can go, and the largest delay stands for an unknown one.
        let older_than = |ms: u64| {
            let before_ms = now_ms.saturating_add(GRACE_MS).saturating_sub_unsigned(ms);
            (1..u64::MAX).contains(&ms).then_some(before_ms)
        };
        let all = [
            shorter.or(resumed).map(|before_ms| Cause::Age { before_ms }),
            lower(before.retention_bytes, after.retention_bytes)
                .map(|kept_bytes| Cause::Size { kept_bytes }),
            (starts || is_sooner)
                .then_some(Cause::Compaction { before_ms: older_than(after.compaction_lag_ms) }),
            (forgets && !is_sooner)
                .then_some(Cause::Tombstones { before_ms: older_than(after.tombstone_ms) }),
            (before.is_tiered && !after.is_tiered).then_some(Cause::Tiering),
            (grows && is_keyed).then_some(Cause::Growth),
        ];
        all.into_iter().flatten().collect()
    }
}

/// Which of the costly facts in [`Contents`] some causes need.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Needs {
    /// The time for which to count `expired`.
    pub before_ms: Option<i64>,
    /// Whether to measure `bytes`.
    pub bytes: bool,
    /// Whether to read the [`Keys`].
    pub keys: bool,
}

impl Needs {
    /// What `causes` need together.
    pub fn of(causes: &[Cause]) -> Self {
        let mut needs = Self::default();
        for cause in causes {
            match *cause {
                Cause::Age { before_ms } => needs.before_ms = Some(before_ms),
                Cause::Size { .. } => needs.bytes = true,
                Cause::Compaction { before_ms } | Cause::Tombstones { before_ms } => {
                    (needs.keys, needs.before_ms) = (true, needs.before_ms.or(before_ms));
                }
                Cause::Tiering | Cause::Growth => {}
            }
        }
        needs
    }
}

/// What one partition holds. A fact is `None` if no cause needs it, or if it could not be read.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Contents {
    /// All its records.
    pub records: Option<u64>,
    /// The records before the first one that is not older than [`Needs::before_ms`].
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
    let counted_ms = Needs::of(causes).before_ms;
    let loss = |cause: &Cause| {
        let mut loss = Loss { cause: *cause, records: 0, total, precision: Precision::Exact };
        for (records, precision) in partitions.iter().map(|it| it.lost_to(*cause, counted_ms)) {
            loss.records = loss.records.saturating_add(records);
            loss.precision = loss.precision.max(precision);
        }
        (loss.records > 0 || loss.precision == Precision::Unknown).then_some(loss)
    };
    causes.iter().filter_map(loss).collect()
}

impl Contents {
    /// With the counts of its keys, if they could be read.
    #[must_use]
    pub fn with_keys(self, keys: Option<&Keys>) -> Self {
        Self {
            removable: keys.map(Keys::removable),
            tombstones: keys.map(Keys::tombstones),
            ..self
        }
    }

    /// `expired` was counted for `counted_ms`, so it bounds what compaction takes of the records before any time up to that.
    fn lost_to(&self, cause: Cause, counted_ms: Option<i64>) -> (u64, Precision) {
        let found = self.lost_at_any_age(cause);
        let (Cause::Compaction { before_ms } | Cause::Tombstones { before_ms }) = cause else {
            return found;
        };
        match self.expired.filter(|_| before_ms.is_some() && before_ms <= counted_ms) {
            Some(0) => (0, Precision::Exact),
            Some(old) if found.0 > 0 && self.records.is_some_and(|all| old < all) => {
                (found.0.min(old), Precision::AtMost)
            }
            _ => found,
        }
    }

    fn lost_at_any_age(&self, cause: Cause) -> (u64, Precision) {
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
            Cause::Compaction { .. } => self.removable,
            Cause::Tombstones { .. } => self.tombstones,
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
            Cause::Compaction { .. } => " (compaction removes older values, tombstones and records without a key)",
            Cause::Tombstones { .. } => " (tombstones are removed sooner)",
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
