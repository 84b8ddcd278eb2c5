//! Which partitions get new replicas for those on brokers that stay dead. Pure.
//!
//! Those come first that are nearest to losing their majority. A partition that has lost it cannot change its members:
//! it waits for its brokers.
//!
//! Invariants:
//! - Only replicas on lost brokers are replaced, by brokers that are alive, neither closed nor short of disk, and hold none
//!   of the partition.
//! - Each broker sends and receives a limited number of repairs (`healing/slots.rs`). What is not begun when its broker
//!   comes back is not begun.
//!
//! Not here: when a broker counts as lost (`cluster/heal.rs`), carrying out a move (`health/moves.rs`).

mod backlog;
mod slots;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jangbu_engine::PartitionId;
use tokio::time::Instant;

use self::backlog::{Backlog, Brokers};
use self::slots::Slots;
use super::image::{Data, TopicPartition};
use super::placement::{Refill, Sizes};

/// A move that replaces lost replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Heal {
    pub group: PartitionId,
    /// The brokers of the partition, for `Reassign`.
    pub seen: Vec<i32>,
    pub target: Vec<i32>,
}

/// What healing is to begin, and what it cannot do.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    pub begin: Vec<Heal>,
    /// Partitions whose turn is later.
    pub later: usize,
    /// Partitions with too few live replicas to change anything.
    pub without_majority: usize,
    /// Partitions for whose lost replicas no broker is free.
    pub without_target: usize,
}

/// Plans repairs, round after round.
#[derive(Debug, Default)]
pub struct Planner {
    /// Repairs that one broker sends at a time, and as many that it receives.
    per_broker: usize,
    backlog: Backlog,
    /// When each repair in progress was first seen, by partition and reassignment.
    begun: BTreeMap<(PartitionId, u32), Instant>,
}

impl Planner {
    pub fn new(per_broker: usize) -> Self {
        Self { per_broker, ..Self::default() }
    }

    /// What to begin, `lost` being the brokers that stay dead. Nothing new goes to those to be `spared`.
    pub fn plan(
        &mut self,
        data: &Data,
        lost: &BTreeSet<i32>,
        spared: &BTreeSet<i32>,
        sizes: &Sizes,
        now: Instant,
    ) -> Plan {
        if lost.is_empty() {
            *self = Self::new(self.per_broker);
            return Plan::default();
        }
        let mut round = Round::new(data, Refill::new(data, sizes, lost, spared), self.per_broker);
        let known = std::mem::take(&mut self.begun);
        for placed in data.moving().filter(|placed| is_active_repair(data, placed, lost)) {
            let key = (placed.group, placed.reassignment);
            let begun = known.get(&key).copied().unwrap_or(now);
            self.begun.insert(key, begun);
            round.take(placed, &placed.target, now - begun);
            round.refill.expect(placed);
        }
        let dead = data.brokers.keys().copied().filter(|id| !data.lives(*id)).collect();
        let usable = round.refill.usable().collect();
        self.backlog.refresh(data, Brokers { lost: lost.clone(), dead, usable }, now);
        for placed in self.backlog.due(data, &round.sending) {
            if let Some(heal) = round.replace(placed) {
                round.try_begin(placed, heal);
            }
        }
        let later = self.backlog.len() - round.begin.len();
        let Backlog { without_majority, without_target, .. } = self.backlog;
        Plan { begin: round.begin, later, without_majority, without_target }
    }
}

/// One round of planning.
struct Round<'a> {
    data: &'a Data,
    refill: Refill<'a>,
    sending: Slots,
    receiving: Slots,
    begin: Vec<Heal>,
}

impl<'a> Round<'a> {
    fn new(data: &'a Data, refill: Refill<'a>, per_broker: usize) -> Self {
        let (sending, receiving) = (Slots::new(per_broker), Slots::new(per_broker));
        Self { data, refill, sending, receiving, begin: Vec::new() }
    }

    /// Occupies the slots of a repair that began `age` ago.
    fn take(&mut self, placed: &TopicPartition, target: &[i32], age: Duration) {
        self.sending.take(sender(self.data, placed), age);
        receivers(&placed.brokers, target).for_each(|id| self.receiving.take(id, age));
    }

    /// Adds a repair to the plan if its brokers have free slots.
    fn try_begin(&mut self, placed: &TopicPartition, heal: Heal) {
        let is_free = self.sending.free(sender(self.data, placed)) > 0
            && receivers(&heal.seen, &heal.target).all(|id| self.receiving.free(id) > 0);
        if is_free {
            self.take(placed, &heal.target, Duration::ZERO);
            self.refill.take(placed, &heal.target);
            self.begin.push(heal);
        }
    }

    /// The move that replaces a partition's lost replicas.
    fn replace(&mut self, placed: &TopicPartition) -> Option<Heal> {
        for broker in &mut self.refill.brokers {
            broker.busy = self.receiving.rank(broker.id);
        }
        let target = self.refill.target(placed, placed.heading().len())?;
        Some(Heal { group: placed.group, seen: placed.brokers.clone(), target })
    }
}

/// The broker that sends a partition's log to a new replica: its leader, or else the likely successor.
fn sender(data: &Data, placed: &TopicPartition) -> i32 {
    let leader = data.leader(placed.group).map(|(broker, _)| broker);
    let mut brokers = leader.into_iter().chain(placed.brokers.iter().copied());
    brokers.find(|id| data.lives(*id)).unwrap_or(-1)
}

/// The brokers that get a new replica on the way from `brokers` to `target`.
fn receivers<'a>(brokers: &'a [i32], target: &'a [i32]) -> impl Iterator<Item = i32> {
    target.iter().filter(|id| !brokers.contains(id)).copied()
}

/// How many more replicas a partition can lose; `None` if it has lost its majority.
fn spare_replicas(data: &Data, placed: &TopicPartition) -> Option<usize> {
    let alive = placed.brokers.iter().filter(|id| data.lives(**id)).count();
    alive.checked_sub(placed.brokers.len() / 2 + 1)
}

/// Whether a reassignment replaces a lost replica, and does not wait for a dead broker.
fn is_active_repair(data: &Data, placed: &TopicPartition, lost: &BTreeSet<i32>) -> bool {
    placed.members().any(|(id, _)| !placed.target.contains(&id) && lost.contains(&id))
        && receivers(&placed.brokers, &placed.target).all(|id| data.lives(id))
        && spare_replicas(data, placed).is_some()
}

#[cfg(test)]
pub(super) mod tests;
