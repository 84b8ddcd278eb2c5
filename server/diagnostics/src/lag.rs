//! How far a group is behind in time, and why.
//!
//! The lag in seconds is the age of the next unread record, by its own timestamp. Transaction markers and aborted records are skipped.
//!
//! Not here: the lag in records (`client/wire/src/lag.rs`).

use jangbu_base::config::format_duration_ms;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A position is stuck once a record has waited at it for this long.
const STUCK_MS: i64 = 60_000;
/// A record is about to expire once it has used this many fifths of a retention limit.
const EXPIRING_FIFTHS: u64 = 4;

/// The part of a retention limit, in time or bytes, beyond which records are about to expire.
pub fn expiry_threshold(limit: u64) -> u64 {
    limit / 5 * EXPIRING_FIFTHS
}

/// What is known of a group in one partition.
#[derive(Debug, Clone, Default)]
pub struct Facts<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub has_members: bool,
    pub committed_ms: Option<i64>,
    /// The committed offset, and how many offsets from there on were deleted.
    pub deleted: Option<(i64, i64)>,
    /// Since when the position has stood still before unread offsets, as far as that was observed.
    pub waiting_since_ms: Option<i64>,
    pub retention_ms: Option<u64>,
    pub next: Next,
}

/// The first record that a group has not read or finished.
#[derive(Debug, Clone, Copy, Default)]
pub enum Next {
    /// The leader did not respond, or did not find it in time.
    #[default]
    Unknown,
    /// The group has caught up.
    None,
    Record {
        offset: i64,
        timestamp_ms: Option<i64>,
        /// The last stable offset lies between the position and it.
        is_unstable: bool,
        /// The log from it on exceeds the [`expiry_threshold`] of `retention.bytes`.
        is_near_size_limit: bool,
    },
}

/// How far a group is behind in time, in one partition or in the worst of several.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Delay {
    /// The age of the next unread record, by its timestamp. 0 without one, and null if that is unknown.
    #[schema(required)]
    pub lag_seconds: Option<f64>,
    /// The time since the last offset commit. Null without one, and in a share group.
    #[schema(required)]
    pub commit_age_seconds: Option<f64>,
    /// At most one for each cause, the most urgent first.
    #[serde(default)]
    #[schema(required)]
    pub findings: Vec<LagFinding>,
}

/// Why a group needs attention.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct LagFinding {
    pub cause: LagCause,
    /// How many partitions have this cause. The other fields describe the one that is furthest behind.
    pub partitions: usize,
    pub topic: String,
    pub partition: i32,
    /// The first offset that it concerns.
    pub offset: i64,
    pub message: String,
}

/// The kinds of findings, the most urgent first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LagCause {
    /// Unread offsets were deleted.
    Overtaken,
    /// The next record has used four fifths of `retention.ms` or `retention.bytes`.
    Expiring,
    /// The next record has waited for a minute without progress.
    Stuck,
    /// Read-committed consumers cannot read the next record until a transaction ends.
    OpenTransaction,
}

impl LagCause {
    /// For a cell of a table.
    pub fn label(self) -> &'static str {
        match self {
            Self::Overtaken => "overtaken",
            Self::Expiring => "expiring",
            Self::Stuck => "stuck",
            Self::OpenTransaction => "open transaction",
        }
    }
}

/// A group in a Diagnose response.
#[derive(Debug, Serialize, Deserialize)]
pub struct GroupLag {
    pub group: String,
    /// In records; `None` if it is unknown.
    pub lag: Option<i64>,
    pub delay: Delay,
    /// Topic, partition and delay.
    pub partitions: Vec<(String, i32, Delay)>,
}

impl Delay {
    /// The delay in one partition.
    pub fn new(facts: &Facts<'_>, now_ms: i64) -> Self {
        let seconds = |since_ms: i64| age_ms(since_ms, now_ms) as f64 / 1e3;
        let finding = |(cause, offset, message)| LagFinding {
            cause,
            partitions: 1,
            topic: facts.topic.to_owned(),
            partition: facts.partition,
            offset,
            message,
        };
        let findings = [facts.overtaken(), facts.expiring(now_ms), facts.blocked(now_ms)];
        Self {
            lag_seconds: match facts.next {
                Next::Unknown => None,
                Next::None => Some(0.0),
                Next::Record { timestamp_ms, .. } => timestamp_ms.map(seconds),
            },
            commit_age_seconds: facts.committed_ms.map(seconds),
            findings: findings.into_iter().flatten().map(finding).collect(),
        }
    }

    /// The largest lag, the latest commit, and each cause once. The lag is 0 only if it is known for all.
    pub fn worst(delays: impl IntoIterator<Item = Self>) -> Self {
        let (mut worst, mut is_whole) = (Self::default(), true);
        let mut findings: Vec<(Option<f64>, LagFinding)> = Vec::new();
        for Self { lag_seconds: lag, commit_age_seconds: age, findings: found } in delays {
            is_whole &= lag.is_some();
            worst.lag_seconds = worst.lag_seconds.into_iter().chain(lag).reduce(f64::max);
            worst.commit_age_seconds =
                worst.commit_age_seconds.into_iter().chain(age).reduce(f64::min);
            for finding in found {
                match findings.iter_mut().find(|(_, other)| other.cause == finding.cause) {
                    Some((most, other)) if lag > *most => {
                        let partitions = other.partitions + finding.partitions;
                        (*most, *other) = (lag, LagFinding { partitions, ..finding });
                    }
                    Some((_, other)) => other.partitions += finding.partitions,
                    None => findings.push((lag, finding)),
                }
            }
        }
        worst.findings = findings.into_iter().map(|(_, finding)| finding).collect();
        worst.findings.sort_by_key(|finding| finding.cause);
        worst.lag_seconds = worst.lag_seconds.filter(|lag| is_whole || *lag > 0.0);
        worst
    }

    /// The number of partitions with this cause.
    pub fn count(&self, cause: LagCause) -> usize {
        self.findings.iter().filter(|it| it.cause == cause).map(|it| it.partitions).sum()
    }
}

/// A cause, its first offset and its message.
type Found = Option<(LagCause, i64, String)>;

impl Facts<'_> {
    fn overtaken(&self) -> Found {
        let (first, count) = self.deleted.filter(|(_, count)| *count > 0)?;
        let what = match count {
            1 => format!("offset {first} was deleted before the group read it"),
            _ => format!("{count} offsets from {first} on were deleted before the group read them"),
        };
        Some((LagCause::Overtaken, first, what))
    }

    fn expiring(&self, now_ms: i64) -> Found {
        let Next::Record { offset, timestamp_ms, is_near_size_limit, .. } = self.next else {
            return None;
        };
        let ages = timestamp_ms.map(|at| age_ms(at, now_ms)).zip(self.retention_ms);
        let when = match ages.filter(|(age, limit)| *age >= expiry_threshold(*limit)) {
            Some((age, limit)) if age >= limit => "at any moment".to_owned(),
            _ if is_near_size_limit => {
                "soon: the unread records fill most of retention.bytes".to_owned()
            }
            Some((age, limit)) => format!("in {}", brief_duration(limit - age)),
            None => return None,
        };
        let message = format!("retention will delete the unread record at offset {offset} {when}");
        Some((LagCause::Expiring, offset, message))
    }

    fn blocked(&self, now_ms: i64) -> Found {
        let Next::Record { offset, timestamp_ms, is_unstable, .. } = self.next else { return None };
        if is_unstable {
            let message =
                format!("an open transaction holds read-committed consumers at offset {offset}");
            return Some((LagCause::OpenTransaction, offset, message));
        }
        // A record does not wait before it is written.
        let since_ms = self.waiting_since_ms?.max(timestamp_ms.unwrap_or(0));
        let waited = brief_duration(age_ms(since_ms, now_ms));
        let why = if self.has_members { "" } else { "; the group has no members" };
        (now_ms.saturating_sub(since_ms) >= STUCK_MS).then(|| {
            (LagCause::Stuck, offset, format!("stuck at offset {offset} for {waited}{why}"))
        })
    }
}

fn age_ms(since_ms: i64, now_ms: i64) -> u64 {
    now_ms.saturating_sub(since_ms).max(0).unsigned_abs()
}

/// A duration in its two largest units, from seconds to days: `45s`, `3m20s`, `2d4h`.
pub fn brief_duration(ms: u64) -> String {
    let step = match ms {
        86_400_000.. => 3_600_000,
        3_600_000.. => 60_000,
        _ => 1_000,
    };
    format_duration_ms(ms - ms % step)
}

#[cfg(test)]
mod tests {
    use super::LagCause::{Expiring, OpenTransaction, Overtaken, Stuck};
    use super::*;

    const NOW: i64 = 100_000_000;

    /// Its next record is `age` seconds old, and it has stood still for `waited` seconds.
    fn behind(age: i64, waited: i64) -> Facts<'static> {
        let timestamp_ms = Some(NOW - age * 1000);
        Facts {
            has_members: true,
            waiting_since_ms: Some(NOW - waited * 1000),
            next: Next::Record {
                offset: 7,
                timestamp_ms,
                is_unstable: false,
                is_near_size_limit: false,
            },
            ..Facts::default()
        }
    }

    fn causes(facts: &Facts<'_>) -> Vec<LagCause> {
        Delay::new(facts, NOW).findings.iter().map(|finding| finding.cause).collect()
    }

    #[test]
    fn a_position_is_stuck_only_if_a_record_has_waited_at_it() {
        assert_eq!(causes(&behind(90, 60)), [Stuck]);
        assert_eq!(causes(&behind(9_000, 5)), [], "it works through old records");
        assert_eq!(causes(&behind(5, 9_000)), [], "an idle topic has just got a record");
        assert_eq!(causes(&Facts { next: Next::None, ..behind(90, 90) }), []);
        assert_eq!(causes(&Facts { next: Next::Unknown, ..behind(90, 90) }), []);
        let stopped = Delay::new(&Facts { has_members: false, ..behind(200, 200) }, NOW);
        let message = "stuck at offset 7 for 3m20s; the group has no members";
        assert_eq!((stopped.lag_seconds, &*stopped.findings[0].message), (Some(200.0), message));
        assert_eq!(Delay::new(&behind(-50, 0), NOW).lag_seconds, Some(0.0));
    }

    #[test]
    fn a_group_that_waits_for_a_transaction_is_not_called_stuck() {
        let next = Next::Record {
            offset: 7,
            timestamp_ms: Some(0),
            is_unstable: true,
            is_near_size_limit: true,
        };
        let facts = Facts { next, deleted: Some((2, 5)), ..behind(0, 900) };
        assert_eq!(causes(&facts), [Overtaken, Expiring, OpenTransaction]);
    }

    #[test]
    fn a_record_is_expiring_in_the_last_fifth_of_its_retention() {
        let message = |age| {
            let facts = Facts { retention_ms: Some(1_000_000), ..behind(age, 0) };
            Delay::new(&facts, NOW).findings.pop().map(|finding| finding.message)
        };
        assert_eq!(message(799), None);
        assert!(message(880).unwrap().ends_with("offset 7 in 2m"));
        assert!(message(1_001).unwrap().ends_with("at any moment"));
    }

    #[test]
    fn the_worst_of_several_partitions_names_the_oldest_and_counts_the_others() {
        let delay = |partition, age| {
            let committed_ms = Some(NOW - age * 1000);
            Delay::new(&Facts { partition, committed_ms, ..behind(age, age) }, NOW)
        };
        let worst = Delay::worst([delay(0, 70), delay(1, 500), delay(2, 3), delay(3, 80)]);
        assert_eq!((worst.lag_seconds, worst.commit_age_seconds), (Some(500.0), Some(3.0)));
        assert_eq!((worst.count(Stuck), worst.findings[0].partition), (3, 1));
        assert_eq!(Delay::worst([delay(0, 0), Delay::default()]).lag_seconds, None);
        assert_eq!(Delay::worst([delay(0, 9), Delay::default()]).lag_seconds, Some(9.0));
    }
}
