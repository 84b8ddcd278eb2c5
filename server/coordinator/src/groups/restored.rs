//! The positions that a restore gives to groups which would otherwise have none, and start where `auto.offset.reset` says.
//!
//! Invariant: an existing position in the restored topic is never replaced.
//!
//! Not here: reading them from a restore point (`server/backup/src/positions.rs`).

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use jangbu_base::protocol::proto::share::State;
use jangbu_boxed::boxed;
use jangbu_controller::{Data, Topic};
use kafka_protocol::ResponseError;

use super::consumer::Catalog;
use super::copies::{Holdings, Mirrors, Write};
use super::records::Record;
use super::share::{Parked, Piece, StateValue};
use super::{Committed, Coordinator, Table};

/// Entries of [`FormerReaders`].
const FORMER_READERS_MAX: usize = 1024;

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

/// How a group's position names its topic.
#[derive(Debug, PartialEq, Eq)]
enum Source {
    Name(String),
    /// Of a share group.
    Id(uuid::Uuid),
}

/// The last groups of a shard whose positions were deleted with their topic. A restore point may be older than their first commit.
#[derive(Debug, Default)]
pub(super) struct FormerReaders(VecDeque<(String, Source)>);

impl FormerReaders {
    pub(super) fn note(&mut self, record: &Record, topics: &Catalog) {
        let entry = match record {
            Record::Offset { group, topic, value: None, .. } if topics.id(topic).is_none() => {
                (group.clone(), Source::Name(topic.clone()))
            }
            Record::Share { group, piece: Piece::State(id, _, None) }
                if topics.name(*id).is_none() =>
            {
                (group.clone(), Source::Id(*id))
            }
            _ => return,
        };
        if self.0.back() != Some(&entry) {
            self.0.push_back(entry);
        }
        if self.0.len() > FORMER_READERS_MAX {
            self.0.pop_front();
        }
    }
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
    /// The groups of this node that subscribe to a topic of this name, or have read one or the deleted topic `source`. Each
    /// comes with whether it is a share group, and can come twice.
    pub fn known_readers(&self, topic: &str, source: uuid::Uuid) -> Vec<(String, bool)> {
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
                let ids = ids.chain(streams.map(|(id, _)| id));
                let mut found: Vec<_> = ids.map(|id| (id.clone(), false)).collect();
                for (group, read) in &machine.former_readers.0 {
                    match read {
                        Source::Name(name) if name == topic => found.push((group.clone(), false)),
                        Source::Id(id) if *id == source => found.push((group.clone(), true)),
                        _ => {}
                    }
                }
                // The tombstones of these positions are still to come.
                let is_deleted = machine.topics.name(source).is_none();
                for (group, stored) in ask.table.iter() {
                    if stored.offsets.iter().any(|(name, ..)| name == topic) {
                        found.push((group.to_owned(), false));
                    } else if is_deleted && stored.share_states().any(|(id, ..)| id == source) {
                        found.push((group.to_owned(), true));
                    }
                }
                found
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
        match self.write_positions(group, &topics, &Holdings::default(), &writes).await {
            Err(ResponseError::GroupIdNotFound) => Ok(()),
            written => written,
        }
    }
}
