//! The newest record of each key of one share group.

use std::collections::BTreeMap;
use std::sync::Arc;

use jangbu_base::protocol::proto::share::State;
use uuid::Uuid;

use super::records::{Current, Key, Origin, Piece, StateValue, Subscription};
use crate::groups::consumer::records::EpochValue;
use crate::groups::consumer::stored::set;

/// A group exists as long as any of its records does.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Stored {
    pub(super) epoch: Option<EpochValue>,
    pub(super) members: BTreeMap<String, Subscription>,
    pub(super) currents: BTreeMap<String, Current>,
    pub(super) origins: BTreeMap<String, Origin>,
    pub(super) states: BTreeMap<(Uuid, i32), StateValue>,
}

impl Stored {
    pub(in crate::groups) fn apply(&mut self, piece: Piece) {
        match piece {
            Piece::Origin(name, value) => set(&mut self.origins, name, value),
            Piece::State(topic, index, value) => set(&mut self.states, (topic, index), value),
            Piece::Member(id, value) => set(&mut self.members, id, value),
            Piece::Current(id, value) => set(&mut self.currents, id, value),
            Piece::Epoch(value) => self.epoch = value,
        }
    }

    /// The record of a key, or its tombstone.
    pub(super) fn piece(&self, key: &Key) -> Piece {
        match key {
            Key::Origin(name) => Piece::Origin(name.clone(), self.origins.get(name).copied()),
            &Key::State(topic, index) => {
                Piece::State(topic, index, self.states.get(&(topic, index)).cloned())
            }
            Key::Member(id) => Piece::Member(id.clone(), self.members.get(id).cloned()),
            Key::Current(id) => Piece::Current(id.clone(), self.currents.get(id).cloned()),
            Key::Epoch => Piece::Epoch(self.epoch),
        }
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = Key> {
        let states = self.states.keys().map(|&(topic, index)| Key::State(topic, index));
        let origins = self.origins.keys().cloned().map(Key::Origin);
        states.chain(origins).chain(self.member_keys()).chain(self.epoch.map(|_| Key::Epoch))
    }

    fn member_keys(&self) -> impl Iterator<Item = Key> {
        let members = self.members.keys().cloned().map(Key::Member);
        members.chain(self.currents.keys().cloned().map(Key::Current))
    }

    pub(in crate::groups) fn has_origin(&self, topic: &str) -> bool {
        self.origins.contains_key(topic)
    }

    pub(in crate::groups) fn has_states(&self, topic: Uuid) -> bool {
        self.states.range((topic, i32::MIN)..=(topic, i32::MAX)).next().is_some()
    }

    pub(in crate::groups) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The delivery states, by topic id and partition.
    pub(in crate::groups) fn states(&self) -> impl Iterator<Item = (Uuid, i32, &State)> {
        self.states.iter().map(|(&(topic, index), state)| (topic, index, &*state.0))
    }

    /// The partitions of a topic that have no state, and will be read from their log start.
    pub(in crate::groups) fn added(
        &self,
        (name, id): (&str, Uuid),
        partitions: i32,
    ) -> impl Iterator<Item = i32> {
        let first = self.origins.get(name).map_or(partitions, |origin| origin.first_added(id));
        (first..partitions).filter(move |index| !self.states.contains_key(&(id, *index)))
    }

    /// Removes the members and the states of missing topics. Clears the leader epochs, which a restored log may not reach.
    ///
    /// `term_floor` is that of a mirror, 0 for another topic, and `None` for a missing one. A mirror's state keeps an owner and its side
    /// of the floor, which tell a link whether the group has read the mirror.
    pub(in crate::groups) fn after_restore(
        &self,
        term_floor: impl Fn(Uuid) -> Option<i32>,
    ) -> Vec<Piece> {
        let states = self.states().map(|(topic, index, old)| {
            let restored = |floor: i32| State {
                leader_epoch: old.leader_epoch.min(floor),
                written_epoch: 0,
                owner: u64::from(floor > 0 && old.owner != 0),
                sequence: 0,
                ..old.clone()
            };
            let state = term_floor(topic).map(restored);
            Piece::State(topic, index, state.map(|state| StateValue(Arc::new(state))))
        });
        self.member_keys().map(Key::tombstone).chain(states).collect()
    }
}
