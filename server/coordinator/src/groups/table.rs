//! What the committed records of one partition come to: the newest of each group and of each offset.
//!
//! Every replica has one, and they are the same up to the same offset of the log.
//!
//! Offsets of open transactions are kept apart until their marker (`pending.rs`).
//!
//! Not here: reading the log (`runtime/tail.rs`), the groups' life (`machine.rs`).

use std::collections::{BTreeMap, BTreeSet};

use jangbu_base::protocol::proto::admin::Position;
use jangbu_base::protocol::proto::share::State;
use uuid::Uuid;

use super::consumer::stored::Stored as Pieces;
use super::offsets::{Committed, Offsets};
use super::pending::{self, Pending};
use super::readers::Readers;
use super::records::{GroupValue, Record};
use super::share::{self, Piece};
use super::streams::Streams;

/// Memory for the pending offsets of one partition: about 50,000 offsets without metadata. Writes in the runtime's
/// queue come on top.
const PENDING_BYTES_MAX: usize = 16 << 20;

/// What is stored of one group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Stored {
    /// As a group of the classic protocol.
    pub group: Option<GroupValue>,
    /// As a group of the consumer protocol.
    pub consumer: Option<Box<Pieces>>,
    /// As a streams group.
    pub streams: Option<Box<Pieces<Streams>>>,
    /// As a share group.
    pub share: Option<Box<share::Stored>>,
    pub offsets: Offsets,
    pub pending: Pending,
}

impl Stored {
    /// The delivery states of a share group, by topic id and partition.
    pub(super) fn share_states(&self) -> impl Iterator<Item = (Uuid, i32, &State)> {
        self.share.iter().flat_map(|share| share.states())
    }

    /// Each partition that has a committed or a pending offset.
    pub(super) fn partitions(&self) -> impl Iterator<Item = (&str, i32)> {
        let committed = self.offsets.iter().map(|(topic, partition, _)| (topic, partition));
        let is_new =
            |(topic, partition): &(&str, i32)| self.offsets.get(topic, *partition).is_none();
        committed.chain(self.pending.partitions().filter(is_new))
    }

    /// Those of [`Self::partitions`] that belong to one topic.
    pub(super) fn partitions_of(&self, topic: &str) -> BTreeSet<i32> {
        let committed = self.offsets.topics().get(topic).into_iter().flat_map(BTreeMap::keys);
        let pending = self.pending.of(topic).into_iter().flat_map(BTreeMap::keys);
        committed.chain(pending).copied().collect()
    }

    /// Whether it has an offset or a share group's origin under this name.
    fn names(&self, topic: &str) -> bool {
        self.offsets.topics().contains_key(topic)
            || self.pending.of(topic).is_some()
            || self.share.as_ref().is_some_and(|share| share.has_origin(topic))
    }

    /// The committed and the pending offsets of a partition.
    pub(super) fn values(&self, topic: &str, partition: i32) -> impl Iterator<Item = &Committed> {
        let pending = self.pending.get(topic, partition).iter().map(|offset| &offset.value);
        self.offsets.get(topic, partition).into_iter().chain(pending)
    }
}

/// The groups and offsets of one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Table {
    groups: BTreeMap<String, Stored>,
    /// The group, topic and partition of each pending offset, by producer id.
    transactions: BTreeMap<i64, BTreeSet<(String, String, i32)>>,
    pending_bytes: usize,
    /// Of offsets, and of the origins of share groups.
    readers_by_name: Readers<String>,
    /// Of delivery states.
    readers_by_id: Readers<Uuid>,
}

impl Table {
    /// Applies a committed record.
    pub fn apply(&mut self, record: Record) {
        match record {
            Record::Offset { group, topic, partition, value } => {
                if value.is_some() || self.groups.contains_key(&group) {
                    let stored = self.groups.entry(group.clone()).or_default();
                    let deleted = if value.is_some() {
                        stored.pending.supersede(&topic, partition);
                        Vec::new()
                    } else {
                        stored.pending.delete(&topic, partition)
                    };
                    stored.offsets.set(&topic, partition, value);
                    self.readers_by_name.set(topic.as_str(), &group, stored.names(&topic));
                    self.forget_nothing(&group);
                    self.release(&(group, topic, partition), &deleted);
                }
            }
            Record::Group { group, value } => {
                if value.is_some() || self.groups.contains_key(&group) {
                    self.groups.entry(group.clone()).or_default().group = value;
                    self.forget_nothing(&group);
                }
            }
            Record::Consumer { group, piece } => {
                Pieces::apply_to(
                    &mut self.groups.entry(group.clone()).or_default().consumer,
                    piece,
                );
                self.forget_nothing(&group);
            }
            Record::Streams { group, piece } => {
                Pieces::apply_to(&mut self.groups.entry(group.clone()).or_default().streams, piece);
                self.forget_nothing(&group);
            }
            Record::Share { group, piece } => self.apply_share(&group, piece),
            Record::Unknown => {}
        }
    }

    fn apply_share(&mut self, group: &str, piece: Piece) {
        let (name, id) = match &piece {
            Piece::Origin(name, _) => (Some(name.clone()), None),
            Piece::State(id, ..) => (None, Some(*id)),
            _ => (None, None),
        };
        let stored = self.groups.entry(group.to_owned()).or_default();
        let share = stored.share.get_or_insert_default();
        share.apply(piece);
        if let Some(id) = id {
            self.readers_by_id.set(&id, group, share.has_states(id));
        }
        if let Some(name) = name {
            self.readers_by_name.set(name.as_str(), group, stored.names(&name));
        }
        if stored.share.take_if(|pieces| pieces.is_empty()).is_some() {
            self.forget_nothing(group);
        }
    }

    /// Applies a record of an open transaction. Only offset commits are written in transactions.
    pub(crate) fn apply_pending(&mut self, producer_id: i64, record: Record) {
        let Record::Offset { group, topic, partition, value: Some(value) } = record else { return };
        self.pending_bytes += pending::bytes(&group, &topic, &value);
        let stored = self.groups.entry(group.clone()).or_default();
        if let Some(replaced) = stored.pending.add(producer_id, &topic, partition, value) {
            self.pending_bytes -= pending::bytes(&group, &topic, &replaced);
        }
        self.readers_by_name.set(topic.as_str(), &group, true);
        self.transactions.entry(producer_id).or_default().insert((group, topic, partition));
    }

    /// Commits or discards the pending offsets of a producer. Returns the groups that had any.
    pub(crate) fn end_transaction(
        &mut self,
        producer_id: i64,
        is_commit: bool,
    ) -> BTreeSet<String> {
        let mut groups = BTreeSet::new();
        for (group, topic, partition) in self.transactions.remove(&producer_id).unwrap_or_default()
        {
            let Some(stored) = self.groups.get_mut(&group) else { continue };
            let Some(ended) = stored.pending.end(producer_id, &topic, partition, is_commit) else {
                continue;
            };
            self.pending_bytes -= pending::bytes(&group, &topic, &ended.value);
            if is_commit && !ended.is_superseded {
                stored.offsets.set(&topic, partition, Some(ended.value));
            }
            self.readers_by_name.set(topic.as_str(), &group, stored.names(&topic));
            self.forget_nothing(&group);
            groups.insert(group);
        }
        groups
    }

    /// Whether these offsets may become pending. Those that replace pending offsets of the same producer count only by
    /// their growth, so a retry is never refused.
    pub(super) fn has_capacity_for(
        &self,
        group: &str,
        producer_id: i64,
        offsets: &[(String, i32, Committed)],
    ) -> bool {
        let stored = self.groups.get(group);
        let growth = |(topic, partition, value): &(String, i32, Committed)| {
            let mut known = stored.iter().flat_map(|stored| stored.pending.get(topic, *partition));
            let own = known.find(|offset| offset.producer_id == producer_id);
            let replaced = own.map_or(0, |offset| pending::bytes(group, topic, &offset.value));
            pending::bytes(group, topic, value).saturating_sub(replaced)
        };
        offsets.iter().map(growth).sum::<usize>()
            <= PENDING_BYTES_MAX.saturating_sub(self.pending_bytes)
    }

    /// Removes pending offsets that a tombstone has deleted from their transactions.
    fn release(&mut self, key: &(String, String, i32), deleted: &[pending::PendingOffset]) {
        for offset in deleted {
            self.pending_bytes -= pending::bytes(&key.0, &key.1, &offset.value);
            let Some(keys) = self.transactions.get_mut(&offset.producer_id) else { continue };
            keys.remove(key);
            if keys.is_empty() {
                self.transactions.remove(&offset.producer_id);
            }
        }
    }

    fn forget_nothing(&mut self, group: &str) {
        if self.groups.get(group).is_some_and(|stored| *stored == Stored::default()) {
            self.groups.remove(group);
        }
    }

    /// What is stored of a group.
    pub fn get(&self, group: &str) -> Option<&Stored> {
        self.groups.get(group)
    }

    /// The groups that have something stored under the id or the name of a topic.
    pub(super) fn groups_of(&self, (id, name): &(Uuid, String)) -> BTreeSet<&str> {
        let both = [self.readers_by_id.of(id), self.readers_by_name.of(name)];
        both.into_iter().flatten().flatten().map(String::as_str).collect()
    }

    /// Empties every group, so that none waits for the members of a restore point, and restarts the retention of its offsets.
    /// Deletes the offsets and delivery states whose topic is not in the point. `committed_ms` gives the new time of each
    /// offset that stays.
    pub(crate) fn after_restore(
        &self,
        now_ms: i64,
        committed_ms: impl Fn(&str, &Committed) -> Option<i64>,
        term_floor: impl Fn(Uuid) -> Option<i32>,
    ) -> Vec<Record> {
        let emptied = |old: &GroupValue| GroupValue {
            protocol_type: old.protocol_type.clone(),
            generation: old.generation.saturating_add(1),
            protocol: None,
            leader: None,
            since_ms: now_ms,
            members: Vec::new(),
        };
        let mut records = Vec::new();
        for (group, stored) in &self.groups {
            records.extend(stored.group.iter().map(|old| Record::group(group, Some(emptied(old)))));
            let pieces = stored.consumer.iter().flat_map(|pieces| pieces.emptying());
            records.extend(pieces.map(|piece| Record::Consumer { group: group.clone(), piece }));
            let pieces = stored.streams.iter().flat_map(|pieces| pieces.emptying());
            records.extend(pieces.map(|piece| Record::Streams { group: group.clone(), piece }));
            let pieces = stored.share.iter().flat_map(|pieces| pieces.after_restore(&term_floor));
            records.extend(pieces.map(|piece| Record::Share { group: group.clone(), piece }));
            records.extend(stored.offsets.iter().map(|(topic, partition, old)| Record::Offset {
                group: group.clone(),
                topic: topic.to_owned(),
                partition,
                value: committed_ms(topic, old).map(|committed_ms| Committed {
                    committed_ms,
                    expires_ms: old.expires_ms.filter(|_| super::copies::is_copy(old)),
                    ..old.clone()
                }),
            }));
        }
        records
    }

    /// The committed offsets in one topic, and the first unfinished offsets of share groups.
    pub(crate) fn positions(&self, topic: &str, id: Uuid, partitions: i32) -> Vec<Position> {
        let mut positions = Vec::new();
        for (group, stored) in &self.groups {
            let position = |partition, offset, is_queue| Position {
                group: group.clone(),
                partition,
                offset,
                is_queue,
            };
            let offsets = stored
                .offsets
                .iter()
                .filter(|(name, _, at)| *name == topic && at.is_of(id) && at.offset >= 0);
            positions
                .extend(offsets.map(|(_, partition, at)| position(partition, at.offset, false)));
            let start =
                |state: &State| state.unfinished.first().map_or(state.next, |range| range.first);
            let states =
                stored.share_states().filter(|(topic, _, state)| *topic == id && start(state) >= 0);
            positions.extend(
                states.map(|(_, partition, state)| position(partition, start(state), true)),
            );
            let added = stored.share.iter().flat_map(|share| share.added((topic, id), partitions));
            positions.extend(added.map(|partition| position(partition, 0, true)));
        }
        positions
    }

    /// All groups, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Stored)> {
        self.groups.iter().map(|(group, stored)| (group.as_str(), stored))
    }
}

impl Record {
    /// Moves a position in this partition back to `end`, where its log ends. It would skip new records otherwise.
    pub(crate) fn limit(&mut self, (name, id): (&str, Uuid), number: i32, end: i64) {
        match self {
            Self::Offset { topic, partition, value: Some(value), .. }
                if topic == name && *partition == number && value.offset > end =>
            {
                (value.offset, value.leader_epoch) = (end, -1);
            }
            Self::Share { piece: Piece::State(topic, partition, Some(state)), .. }
                if (*topic, *partition) == (id, number) =>
            {
                let state = std::sync::Arc::make_mut(&mut state.0);
                state.next = state.next.min(end);
                state.unfinished.retain(|range| range.first < end);
                state.unfinished.iter_mut().for_each(|range| range.last = range.last.min(end - 1));
            }
            _ => {}
        }
    }
}
