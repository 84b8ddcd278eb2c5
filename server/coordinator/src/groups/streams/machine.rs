//! The streams groups among the groups of one shard.
//!
//! An empty classic group becomes a streams group when a member joins, and keeps its offsets. No other type converts.

use std::sync::Arc;

use kafka_protocol::ResponseError;

use super::{Group, StreamsBeat};
use crate::groups::consumer::Refusal;
use crate::groups::consumer::group::Context;
use crate::groups::effects::{Effects, Reply, Then};
use crate::groups::group::State;
use crate::groups::{Limits, Machine, Now, Table, Token};

impl Machine {
    /// The streams group with this id.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`.
    pub fn streams_group(&self, id: &str) -> Result<&Group, Refusal> {
        self.streams.get(id).ok_or_else(|| self.not_found(id, "streams"))
    }

    /// All streams groups, by id.
    pub fn streams(&self) -> impl Iterator<Item = &Group> {
        self.streams.values()
    }

    /// Handles a valid heartbeat, and replies with [`Reply::Streams`] once the group's changes are stored.
    pub(in crate::groups) fn streams_beat(
        &mut self,
        beat: &StreamsBeat,
        token: Token,
        table: &Table,
        now: Now,
        limits: &Limits,
        fx: &mut Effects,
    ) -> Result<(), Refusal> {
        let (id, topics) = (beat.request.group_id.as_str(), Arc::clone(&self.topics));
        let context = Context { topics: &topics, now, limits };
        let heard = match self.streams.get_mut(id) {
            Some(group) => group.beat(beat, &context)?,
            None => {
                let mut group = self.new_streams_group(beat)?;
                let heard = group.beat(beat, &context)?;
                group.store_whole();
                self.forget(id);
                self.streams.insert(id.to_owned(), group);
                heard
            }
        };
        if let Some(group) = self.streams.get_mut(id) {
            group.tell(token, Reply::Streams(Box::new(heard)), table.get(id), fx);
        }
        self.schedule(id);
        Ok(())
    }

    fn new_streams_group(&self, beat: &StreamsBeat) -> Result<Group, Refusal> {
        let id = beat.request.group_id.as_str();
        let classic = self.groups.get(id).filter(|group| group.state == State::Empty);
        if beat.request.member_epoch != 0 || (classic.is_none() && self.contains(id)) {
            return Err(self.not_found(id, "streams"));
        }
        if classic.is_none() && self.is_full() {
            let text = "The coordinator has reached its maximum number of groups.";
            return Err(Refusal::new(ResponseError::GroupMaxSizeReached, text));
        }
        let mut group = Group::new(id.to_owned());
        // Members have this epoch while the first assignment is delayed.
        (group.epoch, group.target_epoch) = (1, 1);
        group.committing = classic.map_or(0, |classic| classic.committing);
        Ok(group)
    }

    /// Removes the members that have timed out.
    pub(in crate::groups) fn tick_streams(
        &mut self,
        id: &str,
        table: &Table,
        now: Now,
        fx: &mut Effects,
    ) {
        let Some(group) = self.streams.get_mut(id) else { return };
        group.looked_at = None;
        let members = group.late(now);
        if !members.is_empty() {
            jangbu_log::debug!(
                group = id,
                ?members,
                "removed streams group members that timed out"
            );
        }
        group.remove_members(&members, now);
        if group.has_changes() {
            group.hand_out(table.get(id), Then::Kept { group: id.to_owned() }, fx);
        }
        self.schedule(id);
    }
}
