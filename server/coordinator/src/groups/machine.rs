//! The groups of one partition of `__consumer_offsets`, on the node that coordinates them.
//!
//! Pure: requests and the time come in, responses and records go out. What is stored comes back as
//! [`Machine::stored`] once it is committed; what offsets are committed is the [`Table`]'s to say.
//!
//! Invariants:
//! - Every group of the table has its group here, as a classic, consumer, share or streams group.
//! - A group that consists of nothing, and for which nothing is stored, is forgotten.
//!
//! Not here: one group's rules (`group.rs` and those it names, `consumer.rs`), requests to consumer groups (`consumer/machine.rs`,
//! `consumer/hosting.rs`), offset commits (`commit.rs`), what is forgotten (`expiry.rs`), reading and writing the log (`shard.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::ResponseError;

use super::consumer::group::{Context, Group as ConsumerGroup};
use super::consumer::kind::Consumer;
use super::consumer::{Catalog, Refusal};
use super::effects::{Effects, Joined, Synced, Then};
use super::expiry::{clear_remains, tombstones, write_all};
use super::group::{CONSUMER, Group, State};
use super::records::Record;
use super::restored::FormerReaders;
use super::streams::Streams;
use super::table::{Stored, Table};
use super::{Caller, Join, Limits, Now, Sync, Token, share, streams};

/// Groups of one partition. A million clients with a group each would need 50 partitions of this size half full.
const GROUPS_MAX: usize = 40_000;

/// The groups of one partition.
#[derive(Debug, Default)]
pub struct Machine {
    /// Classic groups.
    pub(super) groups: BTreeMap<String, Group>,
    pub(super) consumers: BTreeMap<String, ConsumerGroup>,
    pub(super) streams: BTreeMap<String, streams::Group>,
    pub(super) shares: BTreeMap<String, share::Group>,
    /// What is known of topics.
    pub(super) topics: Arc<Catalog>,
    /// When to look at which group. An entry may be early, never late.
    timers: BTreeSet<(u64, String)>,
    /// When it began to coordinate, on the clock of [`Now::ms`].
    pub(super) loaded_ms: u64,
    pub(super) former_readers: FormerReaders,
}

impl Machine {
    /// Begins to coordinate what the table holds; `topics` is what the metadata says now.
    pub fn load(
        table: &Table,
        topics: Arc<Catalog>,
        now: Now,
        limits: &Limits,
        fx: &mut Effects,
    ) -> Self {
        let mut machine = Self { topics, loaded_ms: now.ms, ..Self::default() };
        for (id, stored) in table.iter() {
            machine.take_up(id, stored, now, limits, fx);
        }
        machine
    }

    /// Begins to coordinate a group of which this is stored.
    fn take_up(&mut self, id: &str, stored: &Stored, now: Now, limits: &Limits, fx: &mut Effects) {
        let context = Context { topics: &self.topics, now, limits };
        let consumer = stored.consumer.as_deref().filter(|pieces| pieces.is_group());
        // Only an empty group changes its type, so of two the one with members is newer.
        let has_consumers = consumer.is_some_and(|pieces| pieces.member_count() > 0);
        let streams = stored.streams.as_deref().filter(|it| it.is_group() && !has_consumers);
        if let Some(pieces) = &stored.share {
            self.shares.insert(id.to_owned(), share::Group::load(id, pieces, &self.topics, now));
        } else if let Some(pieces) = streams {
            let mut group = streams::Group::load(id, pieces, &context);
            group.follow_topics(&context);
            if stored.group.is_some() || stored.consumer.is_some() {
                group.store_whole();
            }
            self.streams.insert(id.to_owned(), group);
        } else if let Some(pieces) = consumer {
            let mut group = ConsumerGroup::load(id, pieces, &context);
            if stored.group.is_some() || stored.streams.is_some() {
                group.store_whole();
            }
            self.consumers.insert(id.to_owned(), group);
        } else {
            let group = match &stored.group {
                Some(value) => Group::load(id, value, now, limits, fx),
                None => Group::new(id.to_owned()),
            };
            self.groups.insert(id.to_owned(), group);
        }
        self.schedule(id);
    }

    /// Has the table take a committed record. What was written before a group was deleted brings it back until its tombstone
    /// comes.
    pub fn apply(&mut self, record: Record, table: &mut Table) {
        if let Some(id) = record.stores_for() {
            self.know(id, &record);
        }
        self.former_readers.note(&record, &self.topics);
        let deleted = record.deletes().map(str::to_owned);
        table.apply(record);
        if let Some(id) = deleted {
            self.settle(&id, table);
        }
    }

    /// Whether a group of any type has this id.
    pub fn contains(&self, id: &str) -> bool {
        self.groups.contains_key(id)
            || self.consumers.contains_key(id)
            || self.shares.contains_key(id)
            || self.streams.contains_key(id)
    }

    /// The error for a request that found no group of type `kind` with this id.
    pub fn not_found(&self, id: &str, kind: &str) -> Refusal {
        let text = match self.contains(id) {
            true => format!("Group {id} is not a {kind} group."),
            false => format!("Group {id} not found."),
        };
        Refusal::new(ResponseError::GroupIdNotFound, text)
    }

    /// Creates an empty classic group unless a group of any type has this id.
    pub(super) fn ensure_group(&mut self, id: &str) {
        if !self.contains(id) {
            self.groups.insert(id.to_owned(), Group::new(id.to_owned()));
        }
    }

    fn know(&mut self, id: &str, record: &Record) {
        self.ensure_group(id);
        // It goes on where it was.
        if let Record::Group { value: Some(value), .. } = record
            && let Some(group) = self.groups.get_mut(id).filter(|group| group.is_nothing())
        {
            group.generation = group.generation.max(value.generation);
        }
    }

    /// What the metadata said last.
    pub fn catalog(&self) -> &Catalog {
        &self.topics
    }

    /// Takes note of what the metadata says, unless something newer is known: whoever asks may have read it a while ago.
    pub fn learn(&mut self, topics: Arc<Catalog>) {
        if topics.layout >= self.topics.layout {
            self.topics = topics;
        }
    }

    /// The classic group of this name.
    pub fn get(&self, id: &str) -> Option<&Group> {
        self.groups.get(id)
    }

    /// The group of the consumer protocol of this name.
    pub fn consumer(&self, id: &str) -> Option<&ConsumerGroup> {
        self.consumers.get(id)
    }

    /// Whether a member may see what is committed.
    ///
    /// # Errors
    /// As [`ConsumerGroup::may_fetch`].
    pub fn may_fetch(
        &self,
        id: &str,
        member: Option<&str>,
        epoch: i32,
    ) -> Result<(), ResponseError> {
        self.consumers.get(id).map_or(Ok(()), |group| group.may_fetch(member, epoch))?;
        self.streams.get(id).map_or(Ok(()), |group| group.may_fetch(member, epoch))
    }

    /// All classic groups, by name.
    pub fn iter(&self) -> impl Iterator<Item = &Group> {
        self.groups.values()
    }

    /// All groups of the consumer protocol, by name.
    pub fn consumers(&self) -> impl Iterator<Item = &ConsumerGroup> {
        self.consumers.values()
    }

    /// Whether there is no capacity for another group.
    pub(super) fn is_full(&self) -> bool {
        self.groups.len() + self.consumers.len() + self.shares.len() + self.streams.len()
            >= GROUPS_MAX
    }

    /// When [`Machine::tick`] has something to do.
    pub fn next_deadline(&self) -> Option<u64> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// Looks at the groups whose time has come.
    pub fn tick(&mut self, table: &Table, now: Now, limits: &Limits, fx: &mut Effects) {
        // Each once: others wait for the lock under which this runs.
        let later = self.timers.split_off(&(now.ms.saturating_add(1), String::new()));
        for (_, id) in std::mem::replace(&mut self.timers, later) {
            if let Some(group) = self.groups.get_mut(&id) {
                group.looked_at = None;
                group.expire(now, limits, fx);
                self.settle(&id, table);
            } else if self.shares.contains_key(&id) {
                self.tick_share(&id, now, fx);
            } else if self.streams.contains_key(&id) {
                self.tick_streams(&id, table, now, fx);
            } else {
                self.expire_consumers(&id, table, now, limits, fx);
            }
        }
    }

    /// Has a group looked at in time.
    pub(super) fn schedule(&mut self, id: &str) {
        let (next, looked_at) = if let Some(group) = self.groups.get_mut(id) {
            (group.next_deadline(), &mut group.looked_at)
        } else if let Some(group) = self.consumers.get_mut(id) {
            (group.next_deadline(), &mut group.looked_at)
        } else if let Some(group) = self.streams.get_mut(id) {
            (group.next_deadline(), &mut group.looked_at)
        } else if let Some(group) = self.shares.get_mut(id) {
            (group.next_deadline(), &mut group.looked_at)
        } else {
            return;
        };
        let Some(next) = next else { return };
        if looked_at.is_none_or(|at| at > next) {
            if let Some(at) = looked_at.replace(next) {
                self.timers.remove(&(at, id.to_owned()));
            }
            self.timers.insert((next, id.to_owned()));
        }
    }

    /// After a change: what has become nothing is forgotten, anything else is looked at in time.
    pub(super) fn settle(&mut self, id: &str, table: &Table) {
        let nothing = self.groups.get(id).is_some_and(Group::is_nothing);
        if nothing && table.get(id).is_none() {
            self.forget(id);
        } else {
            self.schedule(id);
        }
    }

    pub(super) fn forget(&mut self, id: &str) {
        let classic = self.groups.remove(id).and_then(|group| group.looked_at);
        let consumer = self.consumers.remove(id).and_then(|group| group.looked_at);
        let share = self.shares.remove(id).and_then(|group| group.looked_at);
        let streams = self.streams.remove(id).and_then(|group| group.looked_at);
        for at in [classic, consumer, share, streams].into_iter().flatten() {
            self.timers.remove(&(at, id.to_owned()));
        }
    }

    /// Takes a join request. `instance` and the like are the request's; session time-outs have been checked.
    pub fn join(
        &mut self,
        ask: Join,
        token: Token,
        table: &Table,
        now: Now,
        limits: &Limits,
        fx: &mut Effects,
    ) {
        let id = ask.group.clone();
        let has_threads = self.streams.get(&id).is_some_and(|group| !group.members.is_empty());
        if has_threads || self.shares.contains_key(&id) {
            fx.joined(token, Joined::refused("", ResponseError::InconsistentGroupProtocol));
            return;
        }
        if self.consumers.get(&id).is_some_and(|group| !group.members.is_empty()) {
            self.join_consumers(&ask, token, table, now, limits, fx);
            return;
        }
        self.yield_to_classic::<Consumer>(&id, table, fx);
        self.yield_to_classic::<Streams>(&id, table, fx);
        if !self.groups.contains_key(&id) {
            if !ask.member_id.is_empty() {
                let code = ResponseError::UnknownMemberId;
                fx.joined(token, Joined::refused(&ask.member_id, code));
                return;
            }
            if self.is_full() {
                fx.joined(token, Joined::refused("", ResponseError::GroupMaxSizeReached));
                return;
            }
            self.groups.insert(id.clone(), Group::new(id.clone()));
        }
        if let Some(group) = self.groups.get_mut(&id) {
            group.join(ask, token, now, limits, fx);
        }
        self.settle(&id, table);
    }

    /// Takes a sync request.
    pub fn sync(
        &mut self,
        ask: Sync,
        token: Token,
        table: &Table,
        now: Now,
        limits: &Limits,
        fx: &mut Effects,
    ) {
        let id = ask.group.clone();
        if self.consumers.contains_key(&id) {
            self.sync_consumers(&ask, token, table, now, limits, fx);
            return;
        }
        match self.groups.get_mut(&id) {
            Some(group) => {
                group.sync(ask, token, now, fx);
                clear_remains(&id, table, fx);
            }
            None => fx.synced(token, Synced::refused(ResponseError::UnknownMemberId)),
        }
        self.schedule(&id);
    }

    /// Hears a member that follows the classic protocol.
    ///
    /// # Errors
    /// As [`Group::heartbeat`].
    pub fn heartbeat(
        &mut self,
        id: &str,
        caller: &Caller,
        table: &Table,
        now: Now,
        limits: &Limits,
        fx: &mut Effects,
    ) -> Result<(), ResponseError> {
        if self.consumers.contains_key(id) {
            return self.hear_consumers(id, caller, table, now, limits, fx);
        }
        let group = self.groups.get_mut(id).ok_or(ResponseError::UnknownMemberId)?;
        group.heartbeat(caller, now)
    }

    /// Lets members go, each by member id and instance; returns the result for each.
    ///
    /// # Errors
    /// `UNKNOWN_MEMBER_ID` when there is no such group.
    pub fn leave(
        &mut self,
        id: &str,
        members: &[(String, Option<String>)],
        table: &Table,
        now: Now,
        limits: &Limits,
        fx: &mut Effects,
    ) -> Result<Vec<Result<(), ResponseError>>, ResponseError> {
        if self.consumers.contains_key(id) {
            return self.leave_consumers(id, members, table, now, limits, fx);
        }
        let group = self.groups.get_mut(id).ok_or(ResponseError::UnknownMemberId)?;
        let leave = |(member, instance): &(String, Option<String>)| {
            group.leave(member, instance.as_deref(), now, limits, fx)
        };
        let responses = members.iter().map(leave).collect();
        self.settle(id, table);
        Ok(responses)
    }

    /// Deletes a group that has no members, with all that is stored of it.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`, `NON_EMPTY_GROUP`.
    pub fn delete(
        &mut self,
        id: &str,
        table: &Table,
        token: Token,
        fx: &mut Effects,
    ) -> Result<(), ResponseError> {
        if self.shares.contains_key(id) {
            return self.delete_share(id, token, fx);
        }
        if self.consumers.contains_key(id) {
            return self.delete_reconciled::<Consumer>(id, table, token, fx);
        }
        if self.streams.contains_key(id) {
            return self.delete_reconciled::<Streams>(id, table, token, fx);
        }
        let group = self.groups.get(id).ok_or(ResponseError::GroupIdNotFound)?;
        // Somebody who commits at this moment uses it.
        if group.state != State::Empty || group.committing > 0 {
            return Err(ResponseError::NonEmptyGroup);
        }
        let mut records = tombstones(id, table.get(id), |_, _, _| true);
        // Always, and last: the group may be about to be written, and is in the table then.
        records.push(Record::group(id, None));
        self.forget(id);
        write_all(records, Then::Deleted { group: id.to_owned(), token: Some(token) }, fx);
        Ok(())
    }

    /// Whether the offsets of a topic may be deleted from a group.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`; `NON_EMPTY_GROUP` of a group of which it is not known what it reads;
    /// `GROUP_SUBSCRIBED_TO_TOPIC`.
    pub fn may_delete_offsets(&self, id: &str, topic: &str) -> Result<(), ResponseError> {
        let subscribes = self.consumers.get(id).map(|group| group.subscribes_to(topic));
        if let Some(reads) = subscribes.or_else(|| Some(self.streams.get(id)?.reads(topic))) {
            return match reads {
                true => Err(ResponseError::GroupSubscribedToTopic),
                false => Ok(()),
            };
        }
        let group = self.groups.get(id).ok_or(ResponseError::GroupIdNotFound)?;
        match group.state {
            State::Empty => Ok(()),
            _ if group.protocol_type.as_deref() != Some(CONSUMER) => {
                Err(ResponseError::NonEmptyGroup)
            }
            _ if group.subscribed.as_ref().is_none_or(|topics| topics.contains(topic)) => {
                Err(ResponseError::GroupSubscribedToTopic)
            }
            _ => Ok(()),
        }
    }

    /// Deletes offsets for which [`Machine::may_delete_offsets`] has been asked.
    pub fn delete_offsets(
        &self,
        id: &str,
        chosen: &BTreeMap<String, BTreeSet<i32>>,
        table: &Table,
        token: Token,
        fx: &mut Effects,
    ) {
        let is_chosen = |topic: &str, partition: i32| {
            chosen.get(topic).is_some_and(|partitions| partitions.contains(&partition))
        };
        let mut records = tombstones(id, table.get(id), |topic, p, _| is_chosen(topic, p));
        records.retain(|record| matches!(record, Record::Offset { .. }));
        if records.is_empty() {
            fx.stored(token, Ok(()));
        } else {
            write_all(records, Then::Respond(token), fx);
        }
    }

    /// Goes on when something is stored, or could not be.
    pub fn stored(
        &mut self,
        then: Then,
        result: Result<(), ResponseError>,
        table: &Table,
        now: Now,
        limits: &Limits,
        fx: &mut Effects,
    ) {
        match then {
            Then::Nothing => {}
            Then::Respond(token) => fx.stored(token, result),
            Then::Deleted { group: id, token } => {
                let is_known = self.contains(&id);
                if let Some(stored) = table.get(&id).filter(|_| result.is_err() && !is_known) {
                    self.take_up(&id, stored, now, limits, fx);
                }
                if let Some(token) = token {
                    fx.stored(token, result);
                }
            }
            Then::Committed { group: id, token, .. } => {
                self.finish_commit(&id, token, result, table, fx);
            }
            Then::Assign { group: id, generation, assignments } => {
                if let Some(group) = self.groups.get_mut(&id) {
                    group.assigned(generation, assignments, result, now, limits, fx);
                    self.settle(&id, table);
                }
            }
            Then::Told { group: id, failures, token, reply } => {
                let is_kept = self.settled(&id, result).is_none_or(|now| now == failures);
                // What came before may not be stored; the member asks again.
                let lost =
                    if is_kept { Ok(()) } else { Err(ResponseError::CoordinatorNotAvailable) };
                fx.reply(token, reply.unless_failed(result.and(lost)));
            }
            Then::Share { group: id, keys, reply } => {
                self.share_written(&id, keys, result.is_ok(), now);
                // An offset commit that timed out before the share group was created may outlive it.
                if !self.contains(&id)
                    && let Some(stored) = table.get(&id)
                {
                    self.take_up(&id, stored, now, limits, fx);
                }
                if let Some((token, reply)) = reply.map(|boxed| *boxed) {
                    fx.reply(token, reply.unless_failed(result));
                }
            }
            Then::Turned { classic } => self.turned(*classic, result, table, now, limits, fx),
            Then::Kept { group: id } => _ = self.settled(&id, result),
            Then::Replaced { group: id, replaced } => {
                if let Some(group) = self.groups.get_mut(&id) {
                    group.replaced(*replaced, result, now, fx);
                    self.settle(&id, table);
                }
            }
        }
    }
}
