//! The positions that a restore gives to groups which would otherwise have none, and start where `auto.offset.reset` says.
//!
//! Invariant: an existing position in the restored topic is never replaced.
//!
//! Not here: reading them from a restore point (`server/backup/src/positions.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;

use jangbu_base::protocol::proto::share::State;
use jangbu_boxed::boxed;
use jangbu_controller::{Data, Topic};
use kafka_protocol::ResponseError;

use super::copies::{Holdings, Mirrors, Write};
use super::records::Record;
use super::share::{Parked, Piece, StateValue};
use super::{Committed, Coordinator, Table};

/// A partition in which a group has a position.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reader {
    pub group: String,
    pub is_share: bool,
    pub topic: String,
    pub partition: i32,
}

/// Where a group continues in one partition.
#[derive(Debug, Clone, Default)]
pub struct Resumed {
    pub offset: i64,
    /// Of a share group, as in its stored state.
    pub parked: Vec<u8>,
}

impl Table {
    /// What a share group has parked in a partition.
    pub(crate) fn parked(&self, group: &str, partition: (uuid::Uuid, i32)) -> Vec<u8> {
        let mut states = self.get(group).into_iter().flat_map(|stored| stored.share_states());
        let found = states.find(|(id, index, _)| (*id, *index) == partition);
        found.map(|(.., state)| state.parked.clone()).unwrap_or_default()
    }

    /// Who has a position in a topic of `image`, which is the metadata of the same time.
    pub(crate) fn readers(&self, image: &Data) -> Vec<Reader> {
        let mut readers = Vec::new();
        for (group, stored) in self.iter() {
            let offsets = stored.offsets.iter().filter_map(|(name, partition, at)| {
                let topic = image.topic(name).filter(|it| at.is_of(it.id) && at.offset >= 0)?;
                Some((false, topic, partition))
            });
            let states = stored.share_states();
            let states = states.filter_map(|(id, at, _)| Some((true, image.topic_by_id(id)?, at)));
            readers.extend(offsets.chain(states).map(|(is_share, topic, partition)| Reader {
                group: group.to_owned(),
                is_share,
                topic: topic.name.clone(),
                partition,
            }));
        }
        readers
    }

    /// The record that puts `reader` at `offset` of `topic`, unless it has a position there, or its name is of another type of group.
    pub(crate) fn first_position(
        &self,
        reader: &Reader,
        (topic, offset): (&Topic, i64),
        now_ms: i64,
    ) -> Option<Record> {
        let (group, partition) = (reader.group.clone(), reader.partition);
        if let Some(stored) = self.get(&group) {
            let committed = stored.offsets.get(&topic.name, partition);
            if stored.share.is_some() != reader.is_share
                || committed.is_some_and(|at| at.is_of(topic.id) && at.offset >= 0)
                || stored.share_states().any(|(id, index, _)| (id, index) == (topic.id, partition))
            {
                return None;
            }
        }
        if reader.is_share {
            let state = StateValue(Arc::new(State { next: offset, ..State::default() }));
            let piece = Piece::State(topic.id, partition, Some(state));
            return Some(Record::Share { group, piece });
        }
        let value = Some(Committed {
            offset,
            leader_epoch: -1,
            metadata: String::new(),
            committed_ms: now_ms,
            expires_ms: None,
            topic_id: topic.id,
        });
        Some(Record::Offset { group, topic: topic.name.clone(), partition, value })
    }
}

impl Coordinator {
    /// The groups of this node, other than share groups, whose members subscribe to a topic of this name.
    pub fn subscribers(&self, topic: &str) -> Vec<String> {
        let of_shard = |shard: &super::Shard| {
            let found = shard.act(|ask| {
                let machine = &*ask.machine;
                let classic = machine.groups.iter().filter(|(_, group)| {
                    !group.members.is_empty()
                        && group.subscribed.as_ref().is_some_and(|names| names.contains(topic))
                });
                let consumers = machine.consumers.iter().filter(|(_, it)| it.subscribes_to(topic));
                let streams = machine.streams.iter().filter(|(_, it)| it.reads(topic));
                let ids = classic.map(|(id, _)| id).chain(consumers.map(|(id, _)| id));
                ids.chain(streams.map(|(id, _)| id)).cloned().collect::<Vec<_>>()
            });
            found.unwrap_or_default()
        };
        self.shards().iter().flat_map(of_shard).collect()
    }

    /// Stores a group's positions, by partition, in a topic that is about to be created. Members do not prevent that.
    ///
    /// # Errors
    /// Those of the shard.
    #[boxed]
    pub async fn restore_positions(
        &self,
        (group, is_share): (&str, bool),
        topic: &Arc<Topic>,
        positions: &BTreeMap<i32, Resumed>,
    ) -> Result<(), ResponseError> {
        if is_share {
            let state = |(index, at): (&i32, &Resumed)| {
                let mut parked = Parked::decode(&at.parked);
                parked.keep(0..at.offset);
                (*index, State { next: at.offset, parked: parked.encode(), ..State::default() })
            };
            let states = (topic.id, positions.iter().map(state).collect());
            let asked = self.ask_share(group, |ask| {
                ask.machine.restore_share_states(group, states, ask.token, ask.fx)
            });
            return match asked.await {
                // Its name is now that of another type of group.
                Err(refusal) if refusal.code != ResponseError::GroupIdNotFound => Err(refusal.code),
                _ => Ok(()),
            };
        }
        let write = |(index, at): (&i32, &Resumed)| {
            ((topic.name.clone(), *index), Write::HandOver(at.offset, String::new()))
        };
        let writes: Vec<_> = positions.iter().map(write).collect();
        let topics = Mirrors::from([(topic.name.clone(), Arc::clone(topic))]);
        self.write_positions(group, &topics, &Holdings::default(), &writes).await.map(drop)
    }
}
