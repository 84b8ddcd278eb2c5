//! What a transactional producer needs from a consumer to commit its offsets, and to repeat an aborted transaction (KIP-447).

use std::collections::BTreeMap;

use uuid::Uuid;

use super::{Committer, no_group};
use crate::consumer::position::Target;
use crate::consumer::progress::{SeenTopic, Tracker};
use crate::consumer::{Consumer, Start};
use crate::{Result, TopicPartition};

/// A consumer's group membership at one moment. The coordinator rejects a transaction's offsets if it is out of date, because
/// another member may have the partitions by then.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMetadata {
    pub(crate) group: String,
    pub(crate) member: String,
    pub(crate) generation: i32,
    pub(crate) instance: Option<String>,
    /// The consumer is subscribed but is not a member now, or a partition has been released.
    pub(crate) is_lost: bool,
    /// Each partition's position, and the leader epoch that a commit of it carries.
    pub(crate) epochs: BTreeMap<TopicPartition, (i64, i32)>,
    /// The topic that each partition's offsets belong to.
    topics: BTreeMap<TopicPartition, SeenTopic>,
    /// The assignments that learn of the commit.
    pub(crate) trackers: BTreeMap<TopicPartition, Tracker>,
}

impl GroupMetadata {
    /// For offsets that are committed to `group` without being a member. Only the transactional id fences those.
    pub fn new(group: impl Into<String>) -> Self {
        let group = group.into();
        let (member, epochs, topics, trackers) = Default::default();
        let (generation, instance, is_lost) = (-1, None, false);
        Self { group, member, generation, instance, is_lost, epochs, topics, trackers }
    }

    /// The membership of `committer` now, for these partitions with their positions.
    pub(in crate::consumer) fn of<'a>(
        committer: &Committer,
        is_subscribed: bool,
        partitions: impl Iterator<Item = (&'a TopicPartition, &'a Tracker, Option<i64>)>,
    ) -> Self {
        let mut metadata = Self::new(&committer.coordinator.group);
        if is_subscribed {
            let identity = committer.identity();
            metadata.is_lost = identity.generation < 0;
            (metadata.member, metadata.instance) = (identity.member, identity.instance);
            metadata.generation = identity.generation;
        }
        for (place, tracker, position) in partitions {
            // Checked after the identity was read: a coordinator accepts a newer generation for partitions that have moved.
            metadata.is_lost |= committer.store.get(place).as_ref() != Some(tracker);
            let progress = tracker.lock();
            let epoch = position.map(|offset| (offset, progress.epoch_before(offset)));
            metadata.epochs.extend(epoch.map(|epoch| (place.clone(), epoch)));
            metadata.topics.extend(progress.topic.map(|topic| (place.clone(), topic)));
            metadata.trackers.insert(place.clone(), tracker.clone());
        }
        metadata
    }

    /// The id of the topic that a partition's offsets belong to, if it is known.
    pub(crate) fn topic_id(&self, place: &TopicPartition) -> Option<Uuid> {
        self.topics.get(place).map(|topic| topic.id)
    }
}

impl Consumer {
    /// The current membership, for [`crate::TransactionalProducer::send_offsets`]. End each transaction before the next poll: a
    /// poll can give up partitions, whose offsets would then be missing from the transaction.
    ///
    /// # Errors
    /// [`crate::Error::Invalid`] without a group, or if it has `auto_commit`, which would commit outside the transaction.
    pub fn group_metadata(&self) -> Result<GroupMetadata> {
        let group = self.group.as_ref().ok_or_else(no_group)?;
        if group.link.config.auto_commit.is_some() {
            let reason = "offsets in transactions require `CommitMode::Transactional` or `auto_commit: None`";
            return Err(crate::Error::Invalid(reason.into()));
        }
        let partitions = self.assigned.iter().map(|(place, it)| {
            (place, &it.tracker, (it.start == Start::At).then(|| self.position_of(place, it)))
        });
        Ok(GroupMetadata::of(&group.link.committer, self.is_subscribed(), partitions))
    }

    /// The next offset to hand out, for every assigned partition where it is known.
    pub fn positions(&self) -> BTreeMap<TopicPartition, i64> {
        let known = self.assigned.iter().filter(|(_, assigned)| assigned.start == Start::At);
        known.map(|(place, assigned)| (place.clone(), self.position_of(place, assigned))).collect()
    }

    /// Moves every assigned partition back to the group's committed offset, as is needed after an abort. A partition without one
    /// restarts where this consumer began to read it.
    ///
    /// # Errors
    /// [`crate::Error::Invalid`] without a group, and those of [`crate::Committer::committed`]. No position has moved then.
    pub async fn rewind(&mut self) -> Result<()> {
        let (committer, places) = (self.committer()?, self.assignment());
        let committed = committer.committed(&places).await?;
        for place in places {
            let first = self.assigned.get(&place).and_then(|assigned| assigned.first);
            if let Some(offset) = committed.get(&place).copied().or(first) {
                self.move_to(&place, Target::Rewind(offset));
            }
        }
        Ok(())
    }
}
