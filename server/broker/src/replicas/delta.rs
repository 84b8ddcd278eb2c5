//! What the metadata changes since the last reconciliation mean for this node's replicas.
//!
//! Invariant: a changed partition is part of every delta until it is settled. Only a start, a snapshot, a new broker config or an
//! overflow of the journal makes a delta cover all local replicas.

use std::collections::{BTreeMap, BTreeSet};

use jangbu_engine::{Engine, PartitionId, RetentionClass, Term};

use super::seeding::SEEDING;
use jangbu_base::config::kafka::Durability;
use jangbu_base::resources::journal::Cursor;
use jangbu_controller::{Controller, Data, METADATA, TopicPartition};
use jangbu_replication::consensus::ReplicaId;
use jangbu_replication::retention;

/// The logs on a node's disk.
pub trait Stored {
    fn ids(&self) -> Vec<PartitionId>;
    /// The epoch of the replica that a log belongs to.
    fn epoch(&self, id: PartitionId) -> Option<u32>;
}

impl Stored for Engine {
    fn ids(&self) -> Vec<PartitionId> {
        self.partitions()
    }

    fn epoch(&self, id: PartitionId) -> Option<u32> {
        self.replica(id)
    }
}

/// What one partition of this node needs to run.
#[derive(Debug, Clone)]
pub struct Wanted {
    pub partition: TopicPartition,
    pub replica: ReplicaId,
    pub class: RetentionClass,
    pub durability: Durability,
    pub at_rest_level: Option<i32>,
    pub keyed: bool,
    /// Leaders must have later terms.
    pub term_floor: Term,
}

/// What is to be done with what is on disk.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Leftovers {
    /// Placed here no longer, as far as the image here knows.
    pub unplaced: Vec<PartitionId>,
    /// Logs of replicas that have left their group; a later one is placed here.
    pub replaced: Vec<PartitionId>,
    /// Logs of replicas that the image here does not know yet.
    pub unknown: BTreeSet<PartitionId>,
}

/// The work for the partitions that changed.
#[derive(Debug)]
pub struct Delta {
    pub wanted: BTreeMap<PartitionId, Wanted>,
    pub leftovers: Leftovers,
    /// Unplaced logs that stay for now, because the controller did not confirm the metadata.
    pub deferred: Vec<PartitionId>,
}

/// Follows the image for one node.
#[derive(Debug, Default)]
pub struct Tracker {
    cursor: Cursor,
    unsettled: BTreeSet<PartitionId>,
    /// Whether the controller did not confirm the metadata when it was last asked.
    is_unconfirmed: bool,
}

impl Tracker {
    /// What is to be done now. Asks the controller before it reports a log as unplaced.
    /// If it `is_hurried`, it does not wait again for one that did not respond.
    pub async fn delta(
        &mut self,
        controller: &Controller,
        stored: &impl Stored,
        is_hurried: bool,
    ) -> Delta {
        let mut delta = self.read(controller, stored);
        if delta.leftovers.unplaced.is_empty() {
            return delta;
        }
        if !(is_hurried && self.is_unconfirmed) {
            self.is_unconfirmed = controller.linearize().await.inspect_err(|error| {
                jangbu_log::debug!(%error, "cannot confirm the metadata with the controller; deferring deletion of unassigned replicas");
            }).is_err();
        }
        if self.is_unconfirmed {
            delta.deferred = std::mem::take(&mut delta.leftovers.unplaced);
            return delta;
        }
        self.read(controller, stored)
    }

    /// The last delta was carried out, except for these partitions.
    pub fn settle(&mut self, except: Vec<PartitionId>) {
        self.unsettled = except.into_iter().collect();
    }

    /// Adds partitions to the next delta.
    pub(super) fn unsettle(&mut self, ids: Vec<PartitionId>) {
        self.unsettled.extend(ids);
    }

    fn read(&mut self, controller: &Controller, stored: &impl Stored) -> Delta {
        let broker = controller.broker();
        let changed = controller.image().replica_changes.since(&mut self.cursor);
        if let Some(changed) = changed {
            self.unsettled.extend(changed);
        } else {
            self.unsettled.extend(stored.ids().into_iter().filter(|id| *id != METADATA));
            self.unsettled.extend(controller.image().hosted(broker).map(|placed| placed.group));
        }
        let ids = || self.unsettled.iter().copied();
        let (wanted, seeding): (BTreeMap<_, _>, BTreeSet<_>) = {
            let image = controller.image();
            let wanted = ids().filter_map(|id| Some((id, wanted(&image, broker, id)?)));
            (wanted.collect(), ids().filter(|id| image.restores.has_group(*id)).collect())
        };
        let stored =
            ids().filter(|id| !seeding.contains(id)).filter_map(|id| Some((id, stored.epoch(id)?)));
        let leftovers =
            leftovers(stored, |id| wanted.get(&id).map(|wanted| wanted.replica.epoch()));
        Delta { wanted, leftovers, deferred: Vec::new() }
    }
}

pub(super) fn wanted(image: &Data, broker: i32, id: PartitionId) -> Option<Wanted> {
    let (topic, number) = image.partition(id)?;
    let partition = topic.partitions.get(number)?;
    Some(Wanted {
        replica: partition.replica_of(broker)?,
        partition: partition.clone(),
        term_floor: topic.term_floor(),
        class: retention::class(&retention::local(&topic.settings, &topic.extra)),
        durability: topic.settings.durability,
        at_rest_level: topic.extra.at_rest_level,
        keyed: topic.settings.keyed(),
    })
}

/// What to do with the logs on disk, each with the epoch of its replica; `placed` is the epoch that the image places
/// here.
fn leftovers(
    stored: impl Iterator<Item = (PartitionId, u32)>,
    placed: impl Fn(PartitionId) -> Option<u32>,
) -> Leftovers {
    let mut leftovers = Leftovers::default();
    for (id, epoch) in stored {
        match placed(id) {
            None => leftovers.unplaced.push(id),
            Some(placed) if placed > epoch || epoch == SEEDING => leftovers.replaced.push(id),
            Some(placed) if placed < epoch => {
                leftovers.unknown.insert(id);
            }
            Some(_) => {}
        }
    }
    leftovers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_goes_when_its_replica_is_placed_here_no_longer_or_a_later_one_is() {
        let stored = [(1, 0), (2, 0), (3, 4), (4, 4)].map(|(id, epoch)| (PartitionId(id), epoch));
        let placed = BTreeMap::from([(2, 0), (3, 5), (4, 2), (5, 0)]);
        let found = leftovers(stored.into_iter(), |id| placed.get(&id.0).copied());
        let expected = Leftovers {
            unplaced: vec![PartitionId(1)],
            replaced: vec![PartitionId(3)],
            unknown: BTreeSet::from([PartitionId(4)]),
        };
        assert_eq!(found, expected);
    }
}
