//! The partitions that wait for a replacement of a lost replica, by the broker that would send it. Pure.
//!
//! It is built from the partitions of the lost brokers, and each entry is checked against the image when its turn comes. So a
//! round of planning costs what it starts and the topics of that, however much is waiting.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jangbu_engine::PartitionId;
use tokio::time::Instant;

use super::slots::Slots;
use super::{sender, spare_replicas};
use crate::image::{Data, TopicPartition};

/// While the brokers stay as they are, a backlog is kept for this long per partition that was read to build it.
const KEPT_PER_PARTITION: Duration = Duration::from_millis(5);

/// The most urgent first: live replicas beyond a majority, replicas, partition.
type Urgency = (usize, usize, PartitionId);

/// The state of the brokers that a backlog holds for.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Brokers {
    pub(super) lost: BTreeSet<i32>,
    pub(super) dead: BTreeSet<i32>,
    /// Those that accept new replicas.
    pub(super) usable: BTreeSet<i32>,
}

#[derive(Debug, Default)]
pub(super) struct Backlog {
    brokers: Brokers,
    layout: u64,
    kept_until: Option<Instant>,
    waiting: BTreeMap<i32, BTreeSet<Urgency>>,
    pub(super) without_majority: usize,
    pub(super) without_target: usize,
}

enum Need {
    Nothing,
    Majority,
    Target,
    Repair(Urgency),
}

fn need(data: &Data, brokers: &Brokers, placed: &TopicPartition) -> Need {
    let heading = placed.heading();
    if !heading.iter().any(|id| brokers.lost.contains(id)) {
        return Need::Nothing;
    }
    match spare_replicas(data, placed) {
        None => Need::Majority,
        Some(_) if brokers.usable.iter().all(|id| heading.contains(id)) => Need::Target,
        Some(spare) => Need::Repair((spare, placed.brokers.len(), placed.group)),
    }
}

impl Backlog {
    /// Rebuilds the backlog if it may be out of date.
    pub(super) fn refresh(&mut self, data: &Data, brokers: Brokers, now: Instant) {
        let is_kept = self.kept_until.is_some_and(|at| now < at || self.layout == data.layout);
        if is_kept && brokers == self.brokers {
            return;
        }
        let hosted = brokers.lost.iter().flat_map(|id| data.hosted(*id));
        let hosted: BTreeMap<_, _> = hosted.map(|placed| (placed.group, placed)).collect();
        let kept = KEPT_PER_PARTITION * u32::try_from(hosted.len()).unwrap_or(u32::MAX);
        let kept_until = Some(now + kept);
        *self = Self { brokers, layout: data.layout, kept_until, ..Self::default() };
        for placed in hosted.into_values() {
            match need(data, &self.brokers, placed) {
                Need::Nothing => {}
                Need::Majority => self.without_majority += 1,
                Need::Target => self.without_target += 1,
                Need::Repair(urgency) => {
                    self.waiting.entry(sender(data, placed)).or_default().insert(urgency);
                }
            }
        }
    }

    pub(super) fn len(&self) -> usize {
        self.waiting.values().map(BTreeSet::len).sum()
    }

    /// As many partitions as each sender has free slots, the most urgent first. They stay here until their repair is in the image.
    pub(super) fn due<'a>(&mut self, data: &'a Data, sending: &Slots) -> Vec<&'a TopicPartition> {
        let mut due = BTreeMap::new();
        for (broker, waiting) in &mut self.waiting {
            let wanted = due.len() + sending.free(*broker);
            while due.len() < wanted
                && let Some((.., group)) = waiting.pop_first()
            {
                let Some(placed) = data.placement(group) else { continue };
                if let Need::Repair(urgency) = need(data, &self.brokers, placed) {
                    due.insert(urgency, placed);
                }
            }
        }
        // The leader may have changed.
        for (urgency, placed) in &due {
            self.waiting.entry(sender(data, placed)).or_default().insert(*urgency);
        }
        due.into_values().collect()
    }
}
