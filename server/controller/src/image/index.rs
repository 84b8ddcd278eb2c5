//! Indexes over the placement of partitions, so that no background task scans all of them.
//!
//! Invariant: the indexes are a function of the topics, and are never stored. Every change of a placement goes through
//! [`Data::reindex`], which also records it for the node that holds the image.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jangbu_engine::PartitionId;

use super::{Data, TopicPartition};

/// What is placed on one broker.
#[derive(Debug, Default)]
struct Load {
    /// Partitions that have, or are about to have, a replica on it.
    hosted: BTreeSet<PartitionId>,
    /// Those of them that are being reassigned.
    moving: BTreeSet<PartitionId>,
    /// Those of them with a replica that is being renewed, on any broker.
    renewing: BTreeSet<PartitionId>,
    /// Its replicas and preferred leaderships once every reassignment has reached its target.
    replicas: usize,
    leaders: usize,
}

#[derive(Debug, Default)]
pub(super) struct Index {
    brokers: BTreeMap<i32, Load>,
    moving: BTreeSet<PartitionId>,
    restoring: BTreeSet<PartitionId>,
}

fn hosts(placed: &TopicPartition) -> impl Iterator<Item = i32> {
    placed.members().map(|(broker, _)| broker).chain(placed.then.iter().copied())
}

fn set(groups: &mut BTreeSet<PartitionId>, group: PartitionId, is_member: bool) {
    if is_member {
        groups.insert(group);
    } else {
        groups.remove(&group);
    }
}

impl Index {
    /// Adds or removes a placement. `other` is the one that it replaces or is replaced by.
    fn enter(&mut self, placed: &TopicPartition, other: Option<&TopicPartition>, is_added: bool) {
        let group = placed.group;
        for broker in hosts(placed) {
            let load = self.brokers.entry(broker).or_default();
            if other.is_none_or(|other| hosts(other).all(|host| host != broker)) {
                set(&mut load.hosted, group, is_added);
            }
            set(&mut load.moving, group, is_added && placed.is_moving());
            set(&mut load.renewing, group, is_added && !placed.renewing.is_empty());
        }
        let step = if is_added { 1 } else { -1 };
        let counted = if placed.is_moving() { &placed.target } else { &placed.brokers };
        for (position, broker) in counted.iter().enumerate() {
            let load = self.brokers.entry(*broker).or_default();
            load.replicas = load.replicas.saturating_add_signed(step);
            if position == 0 {
                load.leaders = load.leaders.saturating_add_signed(step);
            }
        }
        set(&mut self.moving, group, is_added && placed.is_moving());
        set(&mut self.restoring, group, is_added && placed.restore_to > placed.brokers.len());
    }
}

impl Data {
    /// Records that a partition was created, deleted, moved or reconfigured.
    pub(super) fn reindex(&mut self, old: Option<&TopicPartition>, new: Option<&TopicPartition>) {
        self.visits.add(1);
        let is_local = |placed: &&TopicPartition| placed.replica_of(self.holder).is_some();
        if let Some(placed) = old.into_iter().chain(new).find(is_local) {
            self.replica_changes.push(placed.group);
        }
        if old == new {
            return;
        }
        if let Some(old) = old {
            self.index.enter(old, new, false);
        }
        if let Some(new) = new {
            self.index.enter(new, old, true);
        }
    }

    /// Changes the placement of a partition, if it exists.
    pub(crate) fn change_placement(
        &mut self,
        group: PartitionId,
        change: impl FnOnce(&mut TopicPartition),
    ) {
        let Some(&(id, number)) = self.groups.get(&group) else { return };
        let topic = self.names.get(&id).and_then(|name| self.topics.get_mut(name));
        let placed = topic.and_then(|topic| Arc::make_mut(topic).partitions.get_mut(number));
        let Some(placed) = placed else { return };
        let old = placed.clone();
        change(placed);
        let new = placed.clone();
        self.reindex(Some(&old), Some(&new));
        if old.brokers != new.brokers {
            self.topic_changes.push(id);
        }
    }

    fn placements_of<'a>(
        &'a self,
        groups: Option<&'a BTreeSet<PartitionId>>,
    ) -> impl Iterator<Item = &'a TopicPartition> {
        groups.into_iter().flatten().filter_map(|group| self.placement(*group))
    }

    /// The partitions that have, or are about to have, a replica on a broker, in the order of their ids.
    pub fn hosted(&self, broker: i32) -> impl Iterator<Item = &TopicPartition> {
        self.placements_of(self.index.brokers.get(&broker).map(|load| &load.hosted))
    }

    /// Those of [`Data::hosted`] that are being reassigned.
    pub fn moving_on(&self, broker: i32) -> impl Iterator<Item = &TopicPartition> {
        self.placements_of(self.index.brokers.get(&broker).map(|load| &load.moving))
    }

    /// Those of [`Data::hosted`] with a replica that is being renewed, on any broker.
    pub fn renewing_on(&self, broker: i32) -> impl Iterator<Item = &TopicPartition> {
        self.placements_of(self.index.brokers.get(&broker).map(|load| &load.renewing))
    }

    /// How many of a broker's own replicas are being renewed.
    pub fn renewals_of(&self, broker: i32) -> usize {
        self.renewing_on(broker).filter(|placed| placed.is_renewing(broker)).count()
    }

    /// The partitions that are being reassigned.
    pub fn moving(&self) -> impl Iterator<Item = &TopicPartition> {
        self.placements_of(Some(&self.index.moving))
    }

    /// The partitions that a recovery has left with too few replicas.
    pub fn restoring(&self) -> impl Iterator<Item = &TopicPartition> {
        self.placements_of(Some(&self.index.restoring))
    }

    /// A broker's replicas and preferred leaderships, once every reassignment has reached its target.
    pub fn load(&self, broker: i32) -> (usize, usize) {
        self.index.brokers.get(&broker).map_or((0, 0), |load| (load.replicas, load.leaders))
    }
}
