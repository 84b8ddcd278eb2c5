//! Which partitions get new replicas for those on brokers that stay dead, and for those that are damaged on brokers that
//! live. Pure.
//!
//! A damaged replica is rebuilt on the same broker: the partition moves off it and from there back, which makes another
//! replica of it. A broker that takes no new replicas gets none; then, and where there are but two replicas and another broker
//! is free, it is rebuilt on another one.
//!
//! Those come first that are nearest to losing their majority. A partition that has lost it cannot change its members:
//! it waits for its brokers.
//!
//! Invariants:
//! - Only replicas on lost brokers and damaged ones are replaced, by brokers that are alive, neither draining nor short of
//!   disk, and hold none of the partition or the damaged replica of it.
//! - A damaged replica goes only when another one is whole, alive and in sync, and those that are left can go on.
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
use super::placement::{Candidate, candidates, count_added, replacement};
use crate::replication::consensus::ReplicaId;

/// A move that replaces lost replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Heal {
    pub(crate) group: PartitionId,
    /// The brokers of the partition, for `Reassign`.
    pub(crate) seen: Vec<i32>,
    pub(crate) target: Vec<i32>,
    /// Where it moves on to from there, if anywhere.
    pub(crate) then: Vec<i32>,
}

/// What healing is to begin, and what it cannot do.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) begin: Vec<Heal>,
    /// Partitions whose turn is later.
    pub(crate) later: usize,
    /// Partitions with too few live replicas to change anything.
    pub(crate) without_majority: usize,
    /// Partitions for whose lost or damaged replicas no broker is free.
    pub(crate) without_room: usize,
}

/// Plans repairs, round after round.
#[derive(Debug, Default)]
pub(crate) struct Planner {
    /// Repairs that one broker sends at a time, and as many that it receives.
    per_broker: usize,
    backlog: Backlog,
    /// When each repair in progress was first seen, by partition and reassignment.
    begun: BTreeMap<(PartitionId, u32), Instant>,
}

impl Planner {
    pub(crate) fn new(per_broker: usize) -> Self {
        Self { per_broker, ..Self::default() }
    }

    /// What to begin, `lost` being the brokers that stay dead. Nothing new goes to those to be `spared`.
    pub(crate) fn plan(
        &mut self,
        data: &Data,
        lost: &BTreeSet<i32>,
        spared: &BTreeSet<i32>,
        now: Instant,
    ) -> Plan {
        if lost.is_empty() && data.with_damaged_replicas().next().is_none() {
            *self = Self::new(self.per_broker);
            return Plan::default();
        }
        let mut round = Round::new(data, spared, self.per_broker);
        let known = std::mem::take(&mut self.begun);
        for placed in data.moving().filter(|placed| is_active_repair(data, placed, lost)) {
            let key = (placed.group, placed.reassignment);
            let begun = known.get(&key).copied().unwrap_or(now);
            self.begun.insert(key, begun);
            round.take(placed, &placed.target, &placed.then, now - begun);
        }
        let dead = data.brokers.keys().copied().filter(|id| !data.lives(*id)).collect();
        let usable = round.candidates.iter().filter(|c| c.usable).map(|c| c.id).collect();
        self.backlog.refresh(data, Brokers { lost: lost.clone(), dead, usable }, now);
        for placed in self.backlog.due(data, &round.sending) {
            if let Some(heal) = round.replace(placed, |id| lost.contains(&id)) {
                round.try_begin(placed, heal);
            }
        }
        let mut later = self.backlog.len() - round.begin.len();
        let Backlog { without_majority, mut without_room, .. } = self.backlog;
        for placed in data.with_damaged_replicas() {
            let lost = placed.heading().iter().any(|id| lost.contains(id));
            let Some(bad) = renewable(data, placed).filter(|_| !lost && !placed.is_moving()) else {
                continue;
            };
            match round.renew(placed, bad) {
                Some(heal) => later += usize::from(!round.try_begin(placed, heal)),
                None => without_room += 1,
            }
        }
        Plan { begin: round.begin, later, without_majority, without_room }
    }
}

/// One round of planning.
struct Round<'a> {
    data: &'a Data,
    candidates: Vec<Candidate>,
    sending: Slots,
    receiving: Slots,
    begin: Vec<Heal>,
}

impl<'a> Round<'a> {
    fn new(data: &'a Data, spared: &BTreeSet<i32>, per_broker: usize) -> Self {
        let mut candidates = candidates(data);
        for candidate in &mut candidates {
            candidate.usable &= !spared.contains(&candidate.id);
        }
        let (sending, receiving) = (Slots::new(per_broker), Slots::new(per_broker));
        Self { data, candidates, sending, receiving, begin: Vec::new() }
    }

    /// Occupies the slots of a repair that began `age` ago.
    fn take(&mut self, placed: &TopicPartition, target: &[i32], then: &[i32], age: Duration) {
        self.sending.take(sender(self.data, placed), age);
        receivers(&placed.brokers, target, then).for_each(|id| self.receiving.take(id, age));
    }

    /// Adds a repair to the plan if its brokers have free slots.
    fn try_begin(&mut self, placed: &TopicPartition, heal: Heal) -> bool {
        let is_free = self.sending.free(sender(self.data, placed)) > 0
            && receivers(&heal.seen, &heal.target, &heal.then)
                .all(|id| self.receiving.free(id) > 0);
        if is_free {
            self.take(placed, &heal.target, &heal.then, Duration::ZERO);
            count_added(&mut self.candidates, placed.heading(), &heal.target);
            self.begin.push(heal);
        }
        is_free
    }

    /// The move that replaces the replicas of some brokers by replicas on others.
    fn replace(&self, placed: &TopicPartition, is_bad: impl Fn(i32) -> bool) -> Option<Heal> {
        let rank = |id| self.receiving.rank(id);
        let target = replacement(&self.candidates, placed.heading(), is_bad, rank)?;
        Some(Heal { group: placed.group, seen: placed.brokers.clone(), target, then: Vec::new() })
    }

    /// The move that replaces the damaged replica of a broker.
    fn renew(&self, placed: &TopicPartition, bad: i32) -> Option<Heal> {
        let (group, seen) = (placed.group, placed.brokers.clone());
        let stays = self.candidates.iter().any(|candidate| candidate.id == bad && candidate.usable);
        // With two, the other one would be the only copy in between.
        if (!stays || seen.len() == 2)
            && let Some(heal) = self.replace(placed, |id| id == bad)
        {
            return Some(heal);
        }
        let target = seen.iter().copied().filter(|id| *id != bad).collect();
        stays.then(|| Heal { group, then: seen.clone(), seen, target })
    }
}

/// The broker that sends a partition's log to a new replica: its leader, or else the likely successor.
fn sender(data: &Data, placed: &TopicPartition) -> i32 {
    let leader = data.leader(placed.group).map(|(broker, _)| broker);
    let mut brokers = leader.into_iter().chain(placed.brokers.iter().copied());
    brokers.find(|id| data.lives(*id)).unwrap_or(-1)
}

/// The brokers that get a new replica on the way from `brokers` to `target` and on to `then`.
fn receivers<'a>(
    brokers: &'a [i32],
    target: &'a [i32],
    then: &'a [i32],
) -> impl Iterator<Item = i32> {
    let first = target.iter().filter(|id| !brokers.contains(id));
    first.chain(then.iter().filter(|id| !target.contains(id))).copied()
}

/// How many more replicas a partition can lose; `None` if it has lost its majority.
fn spare_replicas(data: &Data, placed: &TopicPartition) -> Option<usize> {
    let alive = placed.brokers.iter().filter(|id| data.lives(**id)).count();
    alive.checked_sub(placed.brokers.len() / 2 + 1)
}

/// Whether a reassignment replaces a lost or damaged replica, and does not wait for a dead broker.
fn is_active_repair(data: &Data, placed: &TopicPartition, lost: &BTreeSet<i32>) -> bool {
    let is_bad = |id, replica| lost.contains(&id) || data.is_damaged(placed.group, replica);
    let leaves = |(id, replica)| !placed.target.contains(&id) && is_bad(id, replica);
    (!placed.then.is_empty() || placed.members().any(leaves))
        && receivers(&placed.brokers, &placed.target, &[]).all(|id| data.lives(id))
        && spare_replicas(data, placed).is_some()
}

/// The broker of a damaged replica that can go: another one is whole and in sync, and the majorities before and after
/// it has gone are there.
fn renewable(data: &Data, placed: &TopicPartition) -> Option<i32> {
    let lives = |replica: &ReplicaId| data.lives(replica.broker());
    let votes = |replica: &&ReplicaId| lives(replica) && !data.is_stopped(placed.group, **replica);
    let replicas = placed.replicas();
    let behind = data.behind(placed.group);
    let is_whole = |replica: &ReplicaId| {
        lives(replica) && !data.is_damaged(placed.group, *replica) && !behind.contains(replica)
    };
    let is_majority = |voting: usize, of: usize| 2 * voting > of;
    let can_go = |bad: &&ReplicaId| {
        let others: Vec<ReplicaId> = replicas.iter().filter(|id| id != bad).copied().collect();
        lives(bad)
            && data.is_damaged(placed.group, **bad)
            && others.iter().any(is_whole)
            && is_majority(replicas.iter().filter(votes).count(), replicas.len())
            && is_majority(others.iter().filter(votes).count(), others.len())
    };
    replicas.iter().find(can_go).map(|replica| replica.broker())
}

#[cfg(test)]
pub(super) mod tests;
