//! The groups of the consumer protocol among the groups of one partition.
//!
//! A name belongs to a classic group or to one of these. An empty group of either kind becomes one of the other when somebody
//! joins with the other protocol.
//!
//! Not here: groups that change their protocol with members in them, requests of the classic protocol (`hosting.rs`).

use std::sync::Arc;

use kafka_protocol::ResponseError;

use super::group::{Context, Group};
use super::kind::Kind;
use super::{Beat, Heard, Refusal};
use crate::groups::effects::{Effects, Reply, Then};
use crate::groups::expiry::{Retention, is_pending, may_go, tombstones, write_all};
use crate::groups::group::State;
use crate::groups::machine::Machine;
use crate::groups::offsets::Committed;
use crate::groups::records::Record;
use crate::groups::table::{Stored, Table};
use crate::groups::{Limits, Now, Token};

impl Machine {
    /// Hears of a member that it is there, when it says nothing else and there is nothing to do for its group: most heartbeats are
    /// such. Any other one is for [`Machine::beat`].
    pub fn hear(&mut self, beat: &Beat, now: Now, limits: &Limits) -> Option<Heard> {
        let group = self.consumers.get_mut(&beat.group)?;
        let context = Context { topics: &self.topics, now, limits };
        if group.turning { None } else { group.hear_again(beat, &context) }
    }

    /// Takes a heartbeat of the consumer protocol; it gets a response through `fx`, at once or when what has changed is stored.
    pub fn beat(
        &mut self,
        beat: &Beat,
        token: Token,
        table: &Table,
        now: Now,
        limits: &Limits,
        fx: &mut Effects,
    ) {
        let id = beat.group.as_str();
        let topics = Arc::clone(&self.topics);
        let context = Context { topics: &topics, now, limits };
        let heard = match self.consumers.get_mut(id) {
            Some(group) if group.turning => Err(ResponseError::CoordinatorLoadInProgress.into()),
            Some(group) if beat.epoch < 0 => group.leave(beat, &context),
            Some(group) => group.heartbeat(beat, &context),
            None => self.found(id, beat, &context, fx),
        };
        match (heard, self.consumers.get_mut(id)) {
            (Ok(heard), Some(group)) => {
                group.tell(token, Reply::Heard(Ok(heard)), table.get(id), fx);
            }
            (heard, _) => fx.heard(token, heard),
        }
        self.settle_consumers(id, table, &context, fx);
        self.schedule(id);
    }

    /// The first member of a group that does not exist, or that is a classic one.
    fn found(
        &mut self,
        id: &str,
        beat: &Beat,
        context: &Context<'_>,
        fx: &mut Effects,
    ) -> Result<Heard, Refusal> {
        if beat.epoch != 0 || self.shares.contains_key(id) || self.streams.contains_key(id) {
            return Err(self.not_found(id, "consumer"));
        }
        let classic = self.groups.get(id);
        match classic {
            Some(group) if group.state != State::Empty => {
                return self.upgrade(id, beat, context, fx);
            }
            None if self.is_full() => {
                let text = "The coordinator has reached its maximum number of groups.";
                return Err(Refusal::new(ResponseError::GroupMaxSizeReached, text));
            }
            _ => {}
        }
        let mut group = <Group>::new(id.to_owned());
        let heard = group.heartbeat(beat, context)?;
        group.store_whole();
        if let Some(classic) = classic {
            group.committing = classic.committing;
            self.forget(id);
        }
        self.consumers.insert(id.to_owned(), group);
        Ok(heard)
    }

    /// Makes way for a classic group where a consumer or streams group is empty.
    pub(in crate::groups) fn yield_to_classic<P: Kind>(
        &mut self,
        id: &str,
        table: &Table,
        fx: &mut Effects,
    ) {
        let Some(group) = P::groups(self).get(id) else { return };
        let mut classic = crate::groups::group::Group::new(id.to_owned());
        classic.committing = group.committing;
        write_all(group.tombstones(table.get(id)), Then::Nothing, fx);
        self.forget(id);
        self.groups.insert(id.to_owned(), classic);
    }

    /// Does what the time asks for.
    pub(in crate::groups) fn expire_consumers(
        &mut self,
        id: &str,
        table: &Table,
        now: Now,
        limits: &Limits,
        fx: &mut Effects,
    ) {
        let topics = Arc::clone(&self.topics);
        let context = Context { topics: &topics, now, limits };
        let Some(group) = self.consumers.get_mut(id) else { return };
        group.looked_at = None;
        let gone = group.expire(&context);
        if !gone.is_empty() {
            jangbu_log::debug!(group = id, members = ?gone, "removed group members that timed out");
        }
        self.settle_consumers(id, table, &context, fx);
        self.schedule(id);
    }

    /// Counts commits that are on their way, of whichever kind the group is.
    pub(in crate::groups) fn count_commit(&mut self, id: &str, count: impl Fn(usize) -> usize) {
        if let Some(group) = self.groups.get_mut(id) {
            group.committing = count(group.committing);
        } else if let Some(group) = self.consumers.get_mut(id) {
            group.committing = count(group.committing);
        } else if let Some(group) = self.streams.get_mut(id) {
            group.committing = count(group.committing);
        }
    }

    /// Records the end of a write of a consumer or streams group. Returns how often its writes have failed.
    pub(in crate::groups) fn settled(
        &mut self,
        id: &str,
        result: Result<(), ResponseError>,
    ) -> Option<u64> {
        match self.consumers.get_mut(id) {
            Some(group) => Some(group.settled(result)),
            None => Some(self.streams.get_mut(id)?.settled(result)),
        }
    }

    /// Deletes a group that has no members.
    ///
    /// # Errors
    /// `NON_EMPTY_GROUP`.
    pub(in crate::groups) fn delete_reconciled<P: Kind>(
        &mut self,
        id: &str,
        table: &Table,
        token: Token,
        fx: &mut Effects,
    ) -> Result<(), ResponseError> {
        let group = P::groups(self).get(id).ok_or(ResponseError::GroupIdNotFound)?;
        if !group.members.is_empty() || group.committing > 0 {
            return Err(ResponseError::NonEmptyGroup);
        }
        let mut records = tombstones(id, table.get(id), |_, _, _| true);
        records.extend(group.tombstones(table.get(id)));
        self.forget(id);
        write_all(records, Then::Deleted { group: id.to_owned(), token: Some(token) }, fx);
        Ok(())
    }

    /// Forgets offsets that were committed long ago for topics that the group does not read, and groups of which nothing else
    /// is left.
    pub(in crate::groups) fn expire_reconciled_offsets<P: Kind>(
        &mut self,
        ids: &[String],
        table: &Table,
        retention: &Retention,
        fx: &mut Effects,
    ) {
        let topics = Arc::clone(&self.topics);
        for id in ids {
            let Some(group) = P::groups(self).get(id) else { continue };
            let is_committing = group.committing > 0;
            let names = P::reads(group);
            let is_old = |topic: &str, offset: &Committed| {
                retention.is_over(offset, offset.committed_ms) && !names.contains(topic)
            };
            let goes = |topic: &str, partition: i32, offset: &Committed| {
                let has_expired =
                    || is_old(topic, offset) && !is_pending(table.get(id), topic, partition);
                may_go(&topics, topic, offset, is_committing, has_expired)
            };
            let mut records = tombstones(id, table.get(id), goes);
            records.retain(|record| matches!(record, Record::Offset { .. }));
            let count = |stored: &Stored| stored.partitions().count();
            let is_last = table.get(id).map_or(0, count) == records.len();
            let is_used = is_committing || !group.members.is_empty();
            if is_last && !is_used && group.is_level() {
                records.extend(group.tombstones(table.get(id)));
                self.forget(id);
                write_all(records, Then::Deleted { group: id.clone(), token: None }, fx);
            } else if !records.is_empty() {
                write_all(records, Then::Nothing, fx);
            }
        }
    }
}
