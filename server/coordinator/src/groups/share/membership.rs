//! Joining, staying in and leaving a share group.
//!
//! Partitions are not exclusive, so a member moves to its target in one heartbeat, which writes no other member's records.
//! A refused heartbeat changes nothing.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;
use tokio::sync::OwnedSemaphorePermit;
use uuid::Uuid;

use super::records::{Current, Subscription};
use super::{Group, Piece, assignor};
use crate::groups::consumer::records::EpochValue;
use crate::groups::consumer::{Assignment, Catalog, Heard, Refusal};
use crate::groups::{Kept, Now};

/// A heartbeat of a share group member. `None` means unchanged.
#[derive(Debug, Clone, Default)]
pub struct ShareBeat {
    pub group: String,
    pub member_id: String,
    /// 0 to join, -1 to leave.
    pub epoch: i32,
    pub rack: Option<String>,
    pub topics: Option<BTreeSet<String>>,
    pub client_id: String,
    pub client_host: String,
}

/// The part of a member that is not stored.
#[derive(Debug, Default)]
pub(super) struct Session {
    pub(super) deadline: u64,
    /// Its part of the node's memory for members.
    memory: Option<OwnedSemaphorePermit>,
}

impl Group {
    /// As in Kafka, a new group is in epoch 1.
    pub(super) fn epoch(&self) -> i32 {
        self.data.epoch.map_or(1, |value| value.epoch)
    }

    pub(super) fn subscribed(&self) -> BTreeSet<&str> {
        self.data.members.values().flat_map(|member| &member.topics).map(String::as_str).collect()
    }

    pub(super) fn heartbeat(
        &mut self,
        beat: &ShareBeat,
        topics: &Catalog,
        kept: &Kept,
        now: Now,
    ) -> Result<Heard, Refusal> {
        let (rules, member_id) = (topics.share_rules(&self.id), beat.member_id.clone());
        self.check_member(beat, rules.members_max)?;
        if beat.epoch < 0 {
            self.remove_members(&[beat.member_id.as_str()], topics);
            return Ok(Heard { member_id, epoch: beat.epoch, interval_ms: 0, assignment: None });
        }
        self.subscribe(beat, topics, kept)?;
        self.sessions.entry(member_id.clone()).or_default().deadline =
            now.ms + rules.session_timeout_ms;
        if self.seen_layout.replace(topics.layout) != Some(topics.layout)
            && self.data.epoch.is_none_or(|value| value.metadata_hash != self.hash(topics))
        {
            self.bump_epoch(topics);
        }
        // A member that subscribes never waits for the assignment interval.
        let may_wait =
            beat.topics.is_none() && now.ms < self.assigned_at + rules.assignment_interval_ms;
        let epoch = match self.target_epoch {
            Some(epoch) if epoch == self.epoch() || may_wait => epoch,
            _ => self.assign(topics, now),
        };
        let assignment = self.reconcile(beat, epoch);
        let interval_ms = rules.heartbeat_interval_ms;
        Ok(Heard { member_id, epoch, interval_ms, assignment })
    }

    fn check_member(&self, beat: &ShareBeat, members_max: usize) -> Result<(), Refusal> {
        let is_known = self.data.members.contains_key(&beat.member_id);
        if !is_known && beat.epoch >= 0 && self.data.members.len() >= members_max {
            let text = format!(
                "The share group has reached its maximum capacity of {members_max} members."
            );
            return Err(Refusal::new(ResponseError::GroupMaxSizeReached, text));
        }
        if !is_known && beat.epoch != 0 {
            let text = format!("Member {} is not a member of group {}.", beat.member_id, self.id);
            return Err(Refusal::new(ResponseError::UnknownMemberId, text));
        }
        let current = self.data.currents.get(&beat.member_id);
        let (epoch, previous) = current.map_or((0, 0), |it| (it.epoch, it.previous_epoch));
        if beat.epoch > 0 && beat.epoch != epoch && beat.epoch != previous {
            let text =
                format!("The member epoch is {epoch}, not {}. Rejoin the group.", beat.epoch);
            return Err(Refusal::new(ResponseError::FencedMemberEpoch, text));
        }
        Ok(())
    }

    /// Stores the member's subscription if it changed.
    fn subscribe(
        &mut self,
        beat: &ShareBeat,
        topics: &Catalog,
        kept: &Kept,
    ) -> Result<(), Refusal> {
        let before = self.data.members.get(&beat.member_id);
        let names = beat.topics.as_ref().or(before.map(|before| &before.topics));
        let after = Subscription {
            rack: beat.rack.clone().or_else(|| before?.rack.clone()),
            client_id: beat.client_id.clone(),
            client_host: beat.client_host.clone(),
            topics: names.cloned().unwrap_or_default(),
        };
        if before == Some(&after) {
            return Ok(());
        }
        let has_other_topics = before.is_none_or(|before| before.topics != after.topics);
        let memory = kept.reserve(beat.member_id.len() + after.weight())?;
        self.sessions.entry(beat.member_id.clone()).or_default().memory.replace(memory);
        for name in &after.topics {
            self.record_origin(name, topics);
        }
        self.change(Piece::Member(beat.member_id.clone(), Some(after)));
        if has_other_topics {
            self.bump_epoch(topics);
        }
        Ok(())
    }

    fn hash(&self, topics: &Catalog) -> i64 {
        topics.hash(self.subscribed().into_iter())
    }

    pub(super) fn bump_epoch(&mut self, topics: &Catalog) {
        // Epochs are only compared for equality, so they may wrap.
        let epoch = self.epoch().checked_add(1).unwrap_or(1);
        self.change(Piece::Epoch(Some(EpochValue { epoch, metadata_hash: self.hash(topics) })));
    }

    /// Computes the targets, and returns their epoch.
    fn assign(&mut self, topics: &Catalog, now: Now) -> i32 {
        let mut subscribed = BTreeMap::<Uuid, assignor::Topic>::new();
        let mut before = Vec::new();
        for (index, (id, member)) in self.data.members.iter().enumerate() {
            before.push(self.targets.remove(id).unwrap_or_default());
            for facts in member.topics.iter().filter_map(|name| topics.get(name)) {
                let Ok(count @ 1..) = usize::try_from(facts.partitions) else { continue };
                let topic = subscribed.entry(facts.id).or_default();
                topic.partition_count = count;
                topic.subscribers.push(index);
            }
        }
        let after = assignor::assign(&subscribed, &before);
        self.targets = self.data.members.keys().cloned().zip(after).collect();
        // The previous coordinator may have had another target for this epoch.
        let differs = |(id, current): (&String, &Current)| {
            current.epoch == self.epoch() && self.targets.get(id) != Some(&current.assigned)
        };
        if self.data.currents.iter().any(differs) {
            self.bump_epoch(topics);
        }
        self.assigned_at = now.ms;
        self.target_epoch = Some(self.epoch());
        self.epoch()
    }

    /// Moves the member to the target of `epoch`. Returns its assignment unless it is known to have it.
    fn reconcile(&mut self, beat: &ShareBeat, epoch: i32) -> Option<Assignment> {
        let target = self.targets.get(&beat.member_id)?;
        let before = self.data.currents.get(&beat.member_id);
        let has_it = before.is_some_and(|it| it.epoch == beat.epoch && it.assigned == *target);
        let told = (!has_it || beat.topics.is_some()).then(|| target.clone());
        if before.is_none_or(|before| before.epoch != epoch) {
            // The epoch in the request stays valid, however many responses are lost.
            let current = Current { epoch, previous_epoch: beat.epoch, assigned: target.clone() };
            self.change(Piece::Current(beat.member_id.clone(), Some(current)));
        }
        told
    }

    /// Removes the members whose session has timed out.
    pub(super) fn expire(&mut self, topics: &Catalog, now: Now) {
        let expired = self.sessions.iter().filter(|(_, session)| session.deadline <= now.ms);
        let members: Vec<String> = expired.map(|(id, _)| id.clone()).collect();
        if !members.is_empty() {
            jangbu_log::debug!(
                group = self.id.as_str(),
                ?members,
                "removed share group members that timed out"
            );
            self.remove_members(&members, topics);
        }
    }

    pub(super) fn remove_members(&mut self, members: &[impl AsRef<str>], topics: &Catalog) {
        for id in members {
            let id: &str = id.as_ref();
            self.sessions.remove(id);
            self.targets.remove(id);
            self.change(Piece::Member(id.to_owned(), None));
            self.change(Piece::Current(id.to_owned(), None));
        }
        self.bump_epoch(topics);
    }
}
