//! The share groups among the groups of one shard: finding or creating a group, and replying once its changes are stored.
//!
//! An id belongs to one group of any type. A share group never converts to or from another type.

use std::collections::BTreeSet;

use jangbu_base::protocol::proto::share::{Load, State};
use kafka_protocol::ResponseError;
use uuid::Uuid;

use super::{Group, Key, Resetter, ShareBeat};
use crate::groups::consumer::{Catalog, Refusal};
use crate::groups::effects::{Effects, Reply};
use crate::groups::{Kept, Machine, Now, Token};

/// Delivery states and subscribed topic names, over all groups of a shard.
const ENTRIES_MAX: usize = 200_000;

impl Machine {
    /// The share group with this id.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`.
    pub fn share(&self, id: &str) -> Result<&Group, Refusal> {
        self.shares
            .get(id)
            .filter(|group| group.exists())
            .ok_or_else(|| self.not_found(id, "share"))
    }

    /// All share groups, by id.
    pub fn shares(&self) -> impl Iterator<Item = &Group> {
        self.shares.values().filter(|group| group.exists())
    }

    /// Changes a group, which `creates` allows to be new. `change` must change nothing if it fails.
    fn change_share<R>(
        &mut self,
        id: &str,
        creates: bool,
        change: impl FnOnce(&mut Group, &Catalog) -> Result<R, Refusal>,
    ) -> Result<R, Refusal> {
        if let Some(group) = self.shares.get_mut(id).filter(|group| creates || group.exists()) {
            return change(group, &self.topics);
        }
        if !creates || self.contains(id) {
            return Err(self.not_found(id, "share"));
        }
        if self.is_full() {
            let text = "The coordinator has reached its maximum number of groups.";
            return Err(Refusal::new(ResponseError::GroupMaxSizeReached, text));
        }
        let mut group = Group::new(id);
        let changed = change(&mut group, &self.topics)?;
        self.shares.insert(id.to_owned(), group);
        Ok(changed)
    }

    /// Refuses to give a group origins and states beyond the shard's limit.
    fn check_entries<'a>(
        &self,
        id: &str,
        names: impl IntoIterator<Item = &'a String>,
        partitions: impl IntoIterator<Item = (Uuid, i32)>,
    ) -> Result<(), Refusal> {
        let data = self.shares.get(id).map(|group| &group.data);
        let names =
            names.into_iter().filter(|name| data.is_none_or(|it| !it.origins.contains_key(*name)));
        let states =
            partitions.into_iter().filter(|key| data.is_none_or(|it| !it.states.contains_key(key)));
        let added = names.count() + states.count();
        let used = self.shares.values().map(|it| it.data.origins.len() + it.data.states.len());
        if added > 0 && added + used.sum::<usize>() > ENTRIES_MAX {
            let text = "The coordinator has reached its maximum number of share partitions. Delete unused share groups.";
            return Err(Refusal::new(ResponseError::GroupMaxSizeReached, text));
        }
        Ok(())
    }

    /// Handles a heartbeat, and replies with [`Reply::Heard`].
    pub(in crate::groups) fn share_beat(
        &mut self,
        beat: &ShareBeat,
        kept: &Kept,
        token: Token,
        now: Now,
        fx: &mut Effects,
    ) -> Result<(), Refusal> {
        self.check_entries(&beat.group, beat.topics.iter().flatten(), [])?;
        self.change_share(&beat.group, beat.epoch == 0, |group, topics| {
            let heard = group.heartbeat(beat, topics, kept, now)?;
            if beat.epoch > 0 && heard.epoch == beat.epoch && heard.assignment.is_none() {
                fx.heard(token, Ok(heard));
                group.flush(None, fx);
            } else {
                group.flush(Some((token, Reply::Heard(Ok(heard)))), fx);
            }
            Ok(())
        })?;
        self.schedule(&beat.group);
        Ok(())
    }

    /// Loads a state. The result is valid only once `token` gets a response without an error.
    pub(in crate::groups) fn load_share_state(
        &mut self,
        id: &str,
        partition: (Uuid, i32),
        load: &Load,
        token: Token,
        fx: &mut Effects,
    ) -> Result<State, Refusal> {
        self.check_entries(id, [], [partition])?;
        self.change_share(id, false, |group, topics| {
            let state = group.load_state(partition, load, topics)?;
            confirm(group, token, fx);
            Ok(state)
        })
    }

    pub(in crate::groups) fn write_share_state(
        &mut self,
        id: &str,
        partition: (Uuid, i32),
        state: State,
        token: Token,
        fx: &mut Effects,
    ) -> Result<(), ResponseError> {
        let group = self.shares.get_mut(id).ok_or(ResponseError::FencedStateEpoch)?;
        group.write_state(partition, state).map(|()| confirm(group, token, fx))
    }

    pub(in crate::groups) fn check_share_state(
        &self,
        id: &str,
        partition: (Uuid, i32),
        owner: u64,
    ) -> Result<(), ResponseError> {
        let group = self.shares.get(id).ok_or(ResponseError::FencedStateEpoch)?;
        group.owned_state(partition, owner).map(|_| ())
    }

    pub(in crate::groups) fn reset_share_offsets(
        &mut self,
        id: &str,
        (offsets, by): (&[(Uuid, i32, i64)], Resetter),
        token: Token,
        fx: &mut Effects,
    ) -> Result<(), Refusal> {
        let names = offsets.iter().filter_map(|&(topic, ..)| self.topics.name(topic));
        let names: BTreeSet<_> = names.map(str::to_owned).collect();
        self.check_entries(id, &names, offsets.iter().map(|&(topic, index, _)| (topic, index)))?;
        self.change_share(id, true, |group, topics| {
            group.reset(offsets, by, topics).map(|()| confirm(group, token, fx))
        })
    }

    pub(in crate::groups) fn restore_share_states(
        &mut self,
        id: &str,
        (topic, states): (Uuid, Vec<(i32, State)>),
        token: Token,
        fx: &mut Effects,
    ) -> Result<(), Refusal> {
        self.check_entries(id, [], states.iter().map(|(index, _)| (topic, *index)))?;
        self.change_share(id, true, |group, topics| {
            group.restore(topic, states, topics);
            confirm(group, token, fx);
            Ok(())
        })
    }

    pub(in crate::groups) fn delete_share_offsets(
        &mut self,
        id: &str,
        chosen: &BTreeSet<Uuid>,
        token: Token,
        fx: &mut Effects,
    ) -> Result<(), Refusal> {
        self.change_share(id, false, |group, topics| {
            group.delete_offsets(chosen, topics).map(|()| confirm(group, token, fx))
        })
    }

    /// A repeated deletion waits for the tombstones of the first.
    pub(in crate::groups) fn delete_share(
        &mut self,
        id: &str,
        token: Token,
        fx: &mut Effects,
    ) -> Result<(), ResponseError> {
        let group = self.shares.get_mut(id).ok_or(ResponseError::GroupIdNotFound)?;
        group.delete(&self.topics).map_err(|refusal| refusal.code)?;
        confirm(group, token, fx);
        Ok(())
    }

    /// Removes every member.
    pub(in crate::groups) fn evict_share(&mut self, id: &str, now: Now, fx: &mut Effects) {
        if let Some(group) = self.shares.get_mut(id).filter(|it| !it.data.members.is_empty()) {
            group.remove_members(&Vec::from_iter(group.data.members.keys().cloned()), &self.topics);
            self.tick_share(id, now, fx);
        }
    }

    /// Expires sessions and repeats failed writes.
    pub(in crate::groups) fn tick_share(&mut self, id: &str, now: Now, fx: &mut Effects) {
        let Some(group) = self.shares.get_mut(id) else { return };
        group.looked_at = None;
        group.expire(&self.topics, now);
        group.flush(None, fx);
        self.schedule(id);
    }

    /// The catalog must know every existing topic that has a state.
    pub(in crate::groups) fn remove_deleted_share_topics(
        &mut self,
        ids: &[String],
        fx: &mut Effects,
    ) {
        for id in ids {
            let Some(group) = self.shares.get_mut(id) else { continue };
            group.remove_deleted_topics(&self.topics);
            group.flush(None, fx);
        }
    }

    /// Records the end of a write, and frees the id of a group whose deletion is complete.
    pub(in crate::groups) fn share_written(
        &mut self,
        id: &str,
        keys: Vec<Key>,
        is_committed: bool,
        now: Now,
    ) {
        let Some(group) = self.shares.get_mut(id) else { return };
        group.written(keys, is_committed, now);
        if !group.exists() && group.is_stored() {
            self.forget(id);
        } else if !is_committed {
            self.schedule(id);
        }
    }
}

/// Replies with [`Reply::Stored`] once the group's changes are committed.
fn confirm(group: &mut Group, token: Token, fx: &mut Effects) {
    group.flush(Some((token, Reply::Stored(Ok(())))), fx);
}
