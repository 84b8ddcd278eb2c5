//! Builds findings whose length does not depend on how many partitions or brokers they affect.

use std::collections::BTreeSet;

use super::view::Placed;
use super::{HealthFinding, HealthStatus};

/// Partitions that a finding names.
pub(super) const PARTITIONS_MAX: usize = 5;
/// Items that a list names.
const ITEMS_MAX: usize = 8;

/// `a, b, c`, or `a, b, ... and 7 more`.
pub(super) fn list<T: ToString>(items: &[T]) -> String {
    let named: Vec<String> = items.iter().take(ITEMS_MAX).map(T::to_string).collect();
    match items.len() - named.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

/// `broker 2` or `brokers 2, 3`.
pub(super) fn brokers(ids: &[i32]) -> String {
    format!("broker{} {}", if ids.len() == 1 { "" } else { "s" }, list(ids))
}

/// One finding about all `affected` brokers, each given with a detail: `{what}: broker 2 ({detail}), ...`.
pub(super) fn about_brokers(
    status: HealthStatus,
    what: &str,
    remedy: &str,
    affected: impl Iterator<Item = (i32, String)>,
) -> Option<HealthFinding> {
    let named = affected.map(|(id, detail)| match detail.is_empty() {
        true => (id, format!("broker {id}")),
        false => (id, format!("broker {id} ({detail})")),
    });
    let (ids, named): (Vec<i32>, Vec<String>) = named.unzip();
    let reason = format!("{what}: {}", list(&named));
    (!ids.is_empty()).then(|| HealthFinding::new(status, reason, remedy, &ids))
}

/// The partitions that have one problem in common.
#[derive(Debug, Default)]
pub(super) struct Affected {
    user: Counted,
    internal: Counted,
    brokers: BTreeSet<i32>,
}

#[derive(Debug, Default)]
struct Counted {
    count: usize,
    names: Vec<String>,
}

impl Affected {
    /// Adds a partition and the brokers that cause its problem.
    pub(super) fn add(&mut self, placed: Placed<'_>, causes: impl IntoIterator<Item = i32>) {
        let kind = if placed.is_internal() { &mut self.internal } else { &mut self.user };
        kind.count += 1;
        if kind.names.len() < PARTITIONS_MAX {
            kind.names.push(format!("{}-{}", placed.topic.name, placed.number));
        }
        self.brokers.extend(causes);
    }

    /// `3 partitions (and 50 internal) {what}; {cause} brokers 2, 3`, or `None` if there are none.
    pub(super) fn finding(
        self,
        status: HealthStatus,
        (what, cause): (&str, &str),
        remedy: &str,
    ) -> Option<HealthFinding> {
        let (count, ids) = (self.user.count + self.internal.count, Vec::from_iter(self.brokers));
        let noun = |count| if count == 1 { "partition" } else { "partitions" };
        let mut reason = match (self.user.count, self.internal.count) {
            (user, 0) => format!("{user} {} {what}", noun(user)),
            (0, internal) => format!("{internal} internal {} {what}", noun(internal)),
            (user, internal) => format!("{user} {} (and {internal} internal) {what}", noun(user)),
        };
        if !ids.is_empty() {
            reason = format!("{reason}; {cause} {}", brokers(&ids));
        }
        let finding = HealthFinding::new(status, reason, remedy, &ids);
        (count > 0).then_some(HealthFinding {
            partition_count: count,
            partitions: self
                .user
                .names
                .into_iter()
                .chain(self.internal.names)
                .take(PARTITIONS_MAX)
                .collect(),
            ..finding
        })
    }
}
