//! The stored delivery state of a group's partitions: who may write it, resets and deletions.
//!
//! Invariants:
//! - Only the owner of the latest load can write, and never with an older sequence. A reset or deletion leaves no owner.
//! - Every successful load or write appends a record, so a deposed coordinator confirms none.
//!
//! A partition leader must not send two loads with one owner: a late one would let its late writes in again.

use std::collections::BTreeSet;
use std::sync::Arc;

use jangbu_base::protocol::proto::share::{Cause, Load, State};
use kafka_protocol::ResponseError;
use uuid::Uuid;

use super::group::ATOMIC_BYTES;
use super::records::{Origin, StateValue};
use super::{DEAD_LETTERS_WAIT, Group, Key, Parked, Piece, parked};
use crate::groups::consumer::{Catalog, Refusal};

/// More than a partition can have record locks, and few enough for the smallest write limit.
const RANGES_MAX: usize = 20_000;

/// A partition of a subscribed topic from which the group has never fetched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unstarted {
    pub topic: Uuid,
    pub index: i32,
    /// It was created after the group subscribed, and so is read from its log start.
    pub is_added: bool,
}

/// Who sets a group's start offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::groups) enum Resetter {
    Operator,
    /// It also discards waiting dead letters: the source has finished their records, or they are delivered again.
    Link,
}

impl Group {
    fn set_state(&mut self, (topic, index): (Uuid, i32), state: State) {
        if let Some(StateValue(known)) = self.data.states.get(&(topic, index)) {
            assert!(state.leader_epoch >= known.leader_epoch, "the leader epoch never falls");
            assert!(
                state.owner == 0 || state.owner != known.owner || state.sequence >= known.sequence,
                "an owner's sequence number never falls"
            );
        }
        self.change(Piece::State(topic, index, Some(StateValue(Arc::new(state)))));
    }

    /// Remembers a topic as it is now, unless the group has subscribed to it before.
    pub(super) fn record_origin(&mut self, name: &str, topics: &Catalog) {
        if !self.data.origins.contains_key(name) {
            let facts = topics.get(name);
            let origin = facts.map(|it| Origin { topic_id: it.id, partitions: it.partitions });
            self.change(Piece::Origin(name.to_owned(), Some(origin.unwrap_or_default())));
        }
    }

    /// Makes the sender the owner of a partition's state, which is created if needed.
    pub(super) fn load_state(
        &mut self,
        partition: (Uuid, i32),
        load: &Load,
        topics: &Catalog,
    ) -> Result<State, ResponseError> {
        let mut state = match self.data.states.get(&partition) {
            Some(state) => State::clone(&state.0),
            None => State { next: self.first_offset(partition, load, topics)?, ..State::default() },
        };
        if load.owner == 0 || state.next < 0 {
            return Err(ResponseError::InvalidRequest);
        }
        if load.leader_epoch < state.leader_epoch {
            return Err(ResponseError::FencedLeaderEpoch);
        }
        // One process counts its attempts in the lower half. An abandoned one must not fence the window of a later one.
        if load.owner >> 32 == state.owner >> 32
            && load.owner < state.owner
            && load.leader_epoch == state.leader_epoch
        {
            return Err(ResponseError::FencedStateEpoch);
        }
        if state.owner != load.owner {
            (state.owner, state.sequence) = (load.owner, 0);
        }
        state.leader_epoch = load.leader_epoch;
        self.set_state(partition, state.clone());
        Ok(state)
    }

    fn first_offset(
        &self,
        (topic, index): (Uuid, i32),
        load: &Load,
        topics: &Catalog,
    ) -> Result<i64, ResponseError> {
        let name = topics.name(topic).ok_or(ResponseError::UnknownTopicId)?;
        match self.data.origins.get(name) {
            Some(origin) if index >= origin.first_added(topic) => Ok(load.log_start),
            // A fetch that outlives its member must not bring deleted offsets back.
            None if self.data.members.is_empty() => Err(ResponseError::OffsetNotAvailable),
            _ => load.start.ok_or(ResponseError::OffsetNotAvailable),
        }
    }

    /// The partitions of its topics that have no state.
    pub(in crate::groups) fn unstarted(&self, topics: &Catalog) -> Vec<Unstarted> {
        let known =
            self.data.origins.iter().filter_map(|(name, origin)| Some((topics.get(name)?, origin)));
        let all = known.flat_map(|(topic, origin)| {
            let first_added = origin.first_added(topic.id);
            let unstarted =
                move |index| Unstarted { topic: topic.id, index, is_added: index >= first_added };
            (0..topic.partitions).map(unstarted)
        });
        all.filter(|it| !self.data.states.contains_key(&(it.topic, it.index))).collect()
    }

    /// The state of a partition, if `owner` still owns it.
    pub(super) fn owned_state(
        &self,
        partition: (Uuid, i32),
        owner: u64,
    ) -> Result<&State, ResponseError> {
        let state = self.data.states.get(&partition).map(|state| &*state.0);
        state
            .filter(|state| owner != 0 && state.owner == owner)
            .ok_or(ResponseError::FencedStateEpoch)
    }

    pub(super) fn write_state(
        &mut self,
        partition: (Uuid, i32),
        state: State,
    ) -> Result<(), ResponseError> {
        let known = self.owned_state(partition, state.owner)?;
        if !is_well_formed(&state) {
            return Err(ResponseError::InvalidRequest);
        }
        let newest = match state.sequence > known.sequence {
            true => State { leader_epoch: known.leader_epoch, ..state },
            false => known.clone(),
        };
        self.set_state(partition, newest);
        Ok(())
    }

    /// Refuses to discard the chosen states while the group has members or they hold dead letters.
    fn check_unused(
        &self,
        topics: &Catalog,
        is_chosen: impl Fn(Uuid, i32) -> bool,
    ) -> Result<(), Refusal> {
        if !self.data.members.is_empty() {
            return Err(Refusal::new(ResponseError::NonEmptyGroup, "The group is not empty."));
        }
        let waits = |(topic, index, state): (Uuid, i32, &State)| {
            is_chosen(topic, index) && topics.name(topic).is_some() && has_dead_letters(state)
        };
        if topics.share_rules(&self.id).has_dead_letter_topic && self.data.states().any(waits) {
            return Err(Refusal::new(ResponseError::NonEmptyGroup, DEAD_LETTERS_WAIT));
        }
        Ok(())
    }

    pub(super) fn reset(
        &mut self,
        offsets: &[(Uuid, i32, i64)],
        by: Resetter,
        topics: &Catalog,
    ) -> Result<(), Refusal> {
        let chosen: BTreeSet<_> = offsets.iter().map(|&(topic, index, _)| (topic, index)).collect();
        let keeps_letters = by == Resetter::Operator;
        self.check_unused(topics, |topic, index| {
            keeps_letters && chosen.contains(&(topic, index))
        })?;
        let offsets_max = ATOMIC_BYTES / 2 / (self.id.len() + Piece::Epoch(None).weight());
        if offsets.len() > offsets_max {
            let text = format!("one reset of this group can have at most {offsets_max} partitions");
            return Err(Refusal::new(ResponseError::InvalidCommitOffsetSize, text));
        }
        self.is_atomic = true;
        for &(topic, index, next) in offsets {
            let known = self.data.states.get(&(topic, index));
            let (leader_epoch, overtaken) =
                known.map_or((0, 0), |it| (it.0.leader_epoch, it.0.overtaken));
            // The group receives the others again.
            let mut parked = known.map(|it| Parked::decode(&it.0.parked)).unwrap_or_default();
            parked.keep(0..next);
            let parked = parked.encode();
            match next {
                0.. => self.set_state(
                    (topic, index),
                    State { next, leader_epoch, overtaken, parked, ..State::default() },
                ),
                // Kafka's "not initialized".
                _ => self.change(Piece::State(topic, index, None)),
            }
            // A position counts as a subscription, so that the group does not skip a partition that is added later.
            if let Some(name) = topics.name(topic).filter(|_| next >= 0) {
                self.record_origin(name, topics);
            }
        }
        self.bump_epoch(topics);
        Ok(())
    }

    /// Adds the states that it lacks in a topic that is about to be restored.
    pub(super) fn restore(&mut self, topic: Uuid, states: Vec<(i32, State)>, topics: &Catalog) {
        for (index, state) in states {
            if !self.data.states.contains_key(&(topic, index)) {
                self.set_state((topic, index), state);
            }
        }
        self.bump_epoch(topics);
    }

    /// Afterwards the group treats these topics as if it had never subscribed to them.
    pub(super) fn delete_offsets(
        &mut self,
        chosen: &BTreeSet<Uuid>,
        topics: &Catalog,
    ) -> Result<(), Refusal> {
        self.check_unused(topics, |topic, _| chosen.contains(&topic))?;
        self.is_atomic = true;
        self.remove(|key| match key {
            Key::State(topic, _) => chosen.contains(topic),
            Key::Origin(name) => topics.id(name).is_some_and(|topic| chosen.contains(&topic)),
            _ => false,
        });
        self.bump_epoch(topics);
        Ok(())
    }

    pub(super) fn delete(&mut self, topics: &Catalog) -> Result<(), Refusal> {
        self.check_unused(topics, |_, _| true)?;
        self.is_atomic = true;
        self.remove(|_| true);
        self.sessions.clear();
        self.target_epoch = None;
        Ok(())
    }

    /// Removes the records of topics that do not exist, except the origins of subscribed names.
    pub(super) fn remove_deleted_topics(&mut self, topics: &Catalog) {
        for (topic_id, partition, state) in self.data.states() {
            if topics.name(topic_id).is_none() && has_dead_letters(state) {
                let group = self.id.as_str();
                jangbu_log::warn!(group, %topic_id, partition, "discarding the pending dead letters of a deleted topic");
            }
        }
        let subscribed: BTreeSet<String> =
            self.subscribed().into_iter().map(str::to_owned).collect();
        self.remove(|key| match key {
            Key::State(topic, _) => {
                topics.name(*topic).is_none() && !topics.restoring.values().any(|id| id == topic)
            }
            Key::Origin(name) => topics.id(name).is_none() && !subscribed.contains(name),
            _ => false,
        });
    }
}

pub(crate) fn has_dead_letters(state: &State) -> bool {
    state.unfinished.iter().any(|range| range.archiving.is_some())
}

fn is_well_formed(state: &State) -> bool {
    let last = state.unfinished.iter().try_fold(-1, |previous, range| {
        let is_known = range.archiving.is_none_or(|cause| Cause::try_from(cause).is_ok());
        (is_known && previous < range.first && range.first <= range.last).then_some(range.last)
    });
    state.unfinished.len() <= RANGES_MAX
        && state.parked.len() <= parked::BYTES_MAX
        && last.is_some_and(|last| last < state.next)
}
