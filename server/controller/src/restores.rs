//! Topics that are being restored from a backup: reserved first, and created once they are seeded.
//!
//! Invariants:
//! - A pending restore holds its name and its groups, but is no topic: nothing runs or serves it.
//! - It becomes a topic when every live broker of it, and a majority of each partition, has seeded, and the groups have their positions.
//!   The other replicas start as voters with an empty log. They have promised nothing, and no seeded replica votes for them.
//!
//! Not here: seeding (`server/backup/src/topic_restore.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jangbu_boxed::boxed;
use jangbu_engine::PartitionId;
use uuid::Uuid;

use super::{Command, Controller, Data, Error, Topic, TopicPartition, machine, outcome, proto};
use jangbu_base::config::kafka::{ExtraSettings, TopicSettings};
pub use jangbu_base::protocol::proto::metadata::{
    TopicRestore,
    restore_topic::{Positioned, Step},
    topic_restore::Progress,
};
use jangbu_base::protocol::version;

pub const PENDING_MAX: usize = 16;
const FAILED_MAX: usize = 32;

#[derive(Debug, Default)]
pub struct Restores {
    /// By name.
    pub pending: BTreeMap<String, TopicRestore>,
    pub(super) failed: Vec<proto::RestoreTopic>,
}

impl Restores {
    pub fn get(&self, id: Uuid) -> Option<&TopicRestore> {
        self.pending.values().find(|restore| id_of(restore) == id)
    }

    /// The recent restores that failed, and why.
    pub fn failures(&self) -> impl DoubleEndedIterator<Item = (&proto::RestoreTopic, &str)> {
        self.failed.iter().filter_map(|failed| match &failed.step {
            Some(Step::Failure(reason)) => Some((failed, &**reason)),
            _ => None,
        })
    }

    /// Why a recent restore failed.
    pub fn failure(&self, id: Uuid) -> Option<&str> {
        self.failures().find(|(failed, _)| failed.id == id.as_bytes()).map(|(_, reason)| reason)
    }

    /// Whether a restore holds this name, or one that collides with it.
    pub fn reserves(&self, name: &str) -> bool {
        self.pending.keys().any(|held| held.replace('.', "_") == name.replace('.', "_"))
    }

    pub fn has_group(&self, group: PartitionId) -> bool {
        self.pending.values().any(|restore| {
            let number = group.0.checked_sub(restore.first_group);
            number.is_some_and(|number| (number as usize) < replicas(restore).len())
        })
    }
}

/// The id of the new topic.
pub fn id_of(restore: &TopicRestore) -> Uuid {
    restore.topic.as_ref().and_then(|topic| Uuid::from_slice(&topic.id).ok()).unwrap_or_default()
}

fn replicas(restore: &TopicRestore) -> &[proto::Replicas] {
    restore.topic.as_ref().map_or(&[], |topic| &topic.partitions)
}

/// The brokers that get a replica.
pub fn brokers(restore: &TopicRestore) -> BTreeSet<i32> {
    replicas(restore).iter().flat_map(|replicas| replicas.brokers.iter().copied()).collect()
}

impl Data {
    /// The topic that a restore will create.
    pub fn restored_topic(&self, restore: &TopicRestore) -> Topic {
        let new = restore.topic.clone().unwrap_or_default();
        let placed = new.partitions.into_iter().zip(restore.first_group..=u32::MAX);
        let mut topic = Topic {
            name: new.name,
            id: id_of(restore),
            partitions: placed
                .map(|(on, id)| TopicPartition::new(PartitionId(id), on.brokers))
                .collect(),
            configs: new.configs,
            settings: TopicSettings::defaults(),
            extra: ExtraSettings::defaults(),
            retention_paused_until_ms: restore.retention_paused_until_ms,
            mirror: None,
            traffic: Arc::default(),
        };
        topic.resolve(self.own_configs());
        topic
    }

    /// Whether the broker's current data directory holds all of its replicas.
    pub fn has_seeded(&self, restore: &TopicRestore, broker: i32) -> bool {
        let progress = restore.progress.get(&broker);
        progress.is_some_and(|told| told.seeded && told.generation == self.generation(broker))
    }

    /// Whether the next report of progress creates the topic.
    pub fn is_restored(&self, restore: &TopicRestore) -> bool {
        let is_dead = |id: &i32| self.brokers.get(id).is_some_and(|broker| broker.dead);
        replicas(restore).iter().all(|on| {
            let missing = || on.brokers.iter().filter(|id| !self.has_seeded(restore, **id));
            missing().all(is_dead) && 2 * missing().count() < on.brokers.len()
        }) && brokers(restore).iter().all(|id| self.brokers.contains_key(id))
            && restore.unpositioned.is_empty()
    }
}

impl Controller {
    /// Takes the restore of the new topic `id` one step further.
    ///
    /// # Errors
    /// [`Error::TopicExists`], [`Error::Exhausted`], [`Error::UnknownTopic`] once it has ended,
    /// [`Error::Consensus`].
    #[boxed]
    pub async fn restore_topic(&self, id: Uuid, step: Step) -> Result<(), Error> {
        let command = proto::RestoreTopic {
            id: id.as_bytes().to_vec(),
            step: Some(step),
            ..Default::default()
        };
        self.submit(Command::RestoreTopic(command)).await.map(drop)
    }
}

pub(super) fn apply(
    data: &mut Data,
    mut command: proto::RestoreTopic,
) -> Result<(), outcome::Error> {
    let id = Uuid::from_slice(&command.id).map_err(|_| outcome::Error::Stale)?;
    let step = command.step.clone().filter(|_| data.metadata_version >= version::OBJECT_STORE);
    let pending = data.restores.pending.values_mut().find(|restore| id_of(restore) == id);
    match (step.ok_or(outcome::Error::Stale)?, pending) {
        (Step::Begin(restore), None) if id_of(&restore) == id => return begin(data, restore),
        (_, None) => return Err(outcome::Error::UnknownTopic),
        (Step::Begin(_), Some(_)) => {}
        (Step::Birth(birth), Some(restore)) => restore.birth = restore.birth.or(Some(birth)),
        (Step::Progress(told), Some(restore)) => {
            let rank = |of: &Progress| (of.generation, of.seeded, of.done);
            if restore.progress.get(&told.broker).is_none_or(|known| rank(known) <= rank(&told)) {
                restore.progress.insert(told.broker, told);
            }
            finish(data, id);
        }
        (Step::Positioned(done), Some(restore)) => {
            restore.unpositioned.retain(|shard| !done.shards.contains(shard));
            finish(data, id);
        }
        (Step::Failure(_), Some(restore)) => {
            if data.metadata_version >= version::CURRENT {
                command.name = restore.topic.iter().map(|topic| topic.name.as_str()).collect();
                (command.time_ms, command.started_ms) = (Some(restore.time_ms), restore.started_ms);
            }
            data.layout += 1;
            // The brokers then find logs that no topic places, and delete them.
            data.replica_changes.invalidate();
            let Restores { pending, failed } = &mut data.restores;
            pending.retain(|_, restore| id_of(restore) != id);
            failed.push(command);
            failed.drain(..failed.len().saturating_sub(FAILED_MAX));
        }
    }
    Ok(())
}

fn begin(data: &mut Data, mut restore: TopicRestore) -> Result<(), outcome::Error> {
    let new = restore.topic.clone().ok_or(outcome::Error::Stale)?;
    let existing = data.colliding_topic(&new.name).or(data.topic_by_id(id_of(&restore)));
    if existing.is_some() || data.restores.reserves(&new.name) {
        return Err(outcome::Error::TopicExists);
    }
    if data.restores.pending.len() >= PENDING_MAX {
        return Err(outcome::Error::Exhausted);
    }
    let partitions = machine::allocate_groups(data, new.partitions)?;
    restore.first_group = partitions.first().ok_or(outcome::Error::Stale)?.group.0;
    restore.term = restore.term.max(data.last_term.0);
    data.restores.pending.insert(new.name, restore);
    // The coordinators keep the positions in it.
    data.layout += 1;
    Ok(())
}

fn finish(data: &mut Data, id: Uuid) {
    let Some(restore) = data.restores.get(id).filter(|r| data.is_restored(r)) else { return };
    let mut topic = data.restored_topic(restore);
    // Releases below this version renewed them, and their logs must replay as they applied.
    if data.metadata_version < version::RESTORED_VOTERS {
        for broker in brokers(restore).into_iter().filter(|id| !data.has_seeded(restore, *id)) {
            topic.partitions.iter_mut().for_each(|placed| placed.renew(broker));
        }
    }
    data.restores.pending.remove(&topic.name);
    data.layout += 1;
    data.insert(topic);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::healing::tests::cluster;

    fn step(data: &mut Data, id: u8, step: Step) -> Result<(), outcome::Error> {
        data.metadata_version = data.metadata_version.max(version::OBJECT_STORE);
        apply(
            data,
            proto::RestoreTopic { id: vec![id; 16], step: Some(step), ..Default::default() },
        )
    }

    fn reserve(data: &mut Data, id: u8, name: &str) -> Result<(), outcome::Error> {
        let topic = Some(proto::CreateTopic {
            name: name.to_owned(),
            id: vec![id; 16],
            partitions: vec![proto::Replicas { brokers: vec![1, 2, 3] }],
            configs: BTreeMap::new(),
        });
        step(data, id, Step::Begin(TopicRestore { topic, ..TopicRestore::default() }))
    }

    fn seeded(broker: i32) -> Step {
        Step::Progress(Progress { broker, seeded: true, ..Progress::default() })
    }

    #[test]
    fn the_topic_appears_once_all_live_brokers_and_a_majority_have_seeded() {
        for (dead, needed, renewing) in [(&[][..], 3, &[][..]), (&[3], 2, &[3]), (&[2, 3], 2, &[3])]
        {
            let mut data = cluster(3, &[], &[]);
            data.metadata_version = version::OBJECT_STORE;
            data.brokers.values_mut().for_each(|broker| broker.dead = dead.contains(&broker.id));
            reserve(&mut data, 7, "orders").unwrap();
            for broker in 1..=needed {
                assert!(data.topic("orders").is_none());
                step(&mut data, 7, seeded(broker)).unwrap();
            }
            assert_eq!(data.topic("orders").unwrap().partitions[0].renewing, renewing);
        }
    }

    #[test]
    fn a_broker_that_has_missed_the_restore_is_a_voter() {
        let mut data = cluster(3, &[], &[]);
        data.metadata_version = version::RESTORED_VOTERS;
        data.brokers.get_mut(&3).unwrap().dead = true;
        reserve(&mut data, 7, "orders").unwrap();
        (1..=2).for_each(|broker| step(&mut data, 7, seeded(broker)).unwrap());
        assert!(data.topic("orders").unwrap().partitions[0].renewing.is_empty());
    }

    #[test]
    fn a_failure_frees_the_name_and_keeps_its_reason() {
        let mut data = cluster(3, &[], &[]);
        reserve(&mut data, 7, "a.b").unwrap();
        assert_eq!(reserve(&mut data, 8, "a_b"), Err(outcome::Error::TopicExists));
        step(&mut data, 7, Step::Failure("full".to_owned())).unwrap();
        assert_eq!(data.restores.failure(Uuid::from_bytes([7; 16])), Some("full"));
        assert_eq!(step(&mut data, 7, seeded(1)), Err(outcome::Error::UnknownTopic));
        assert_eq!(reserve(&mut data, 8, "a_b"), Ok(()));
    }
}
