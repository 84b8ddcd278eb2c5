//! Which partitions a consumer reads, from where, and how far it is.

use std::collections::BTreeMap;
use std::time::Instant;

use futures_util::future::join_all;
use uuid::Uuid;

use super::progress::Tracker;
use super::streams::Inlet;
use super::{NO_EPOCH, RecordBatch, TopicPartition};
use crate::cluster::{BrokerId, Topic};
use crate::error::About;
use crate::{Client, Consumer, Error, ErrorCode, Gaps, Isolation, Position, Result};

const UNASSIGNED: &str = "it is not assigned; a group assigns partitions during a poll, so use `RebalanceListener::on_assign`";
const SUBSCRIBED: &str = "the consumer is subscribed, so its group assigns the partitions";
pub(super) const NEGATIVE: &str =
    "the offset is negative; for the start or the end, use `Position`";

/// The error of a call that is refused for one of the reasons above.
pub(super) fn refusal(action: &str, place: &TopicPartition, reason: &str) -> Error {
    Error::Invalid(format!("cannot {action} {place}: {reason}"))
}

/// Whether the offset to fetch is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Start {
    At,
    /// A broker has to be asked.
    LookUp(Position),
    /// It is being asked.
    LookingUp(Position),
}

/// Why a position is looked up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reason {
    /// The partition was assigned with it.
    Assignment,
    /// The group has no commit, and wants only new records. A time stands for those that are new since the subscription.
    NewRecords,
    /// The new records begin at this offset, which is committed before they are read.
    UncommittedStart(i64),
    /// The application has asked for it.
    Seek,
    /// This offset is out of range.
    Reset(i64),
}

/// The target of a seek.
#[derive(Debug, Clone, Copy)]
pub(super) enum Target {
    Offset(i64),
    /// An offset of the topic that has been read, even if another one has its name by now.
    Rewind(i64),
    Position(Position),
}

/// The state of one partition.
#[derive(Debug)]
pub(super) struct Assigned {
    /// The next offset to return, but see [`Consumer::position_of`].
    pub(super) position: i64,
    /// The first position that was known.
    pub(super) first: Option<i64>,
    /// The next offset to fetch.
    pub(super) next: i64,
    /// The leader epoch of the record before `next`, by which a broker detects a truncation (KIP-320); -1 after a seek.
    pub(super) last_epoch: i32,
    /// The epoch of the commit that it began with, or the last that a leader accepted. A leader with a lower one is deposed.
    pub(super) least_epoch: i32,
    /// Since when its metadata has been in doubt, until a fetch succeeds.
    pub(super) doubted_since: Option<tokio::time::Instant>,
    /// The log has lost the record before `next`, and it is not known how many more.
    pub(super) is_truncated: bool,
    /// The id of the topic that a group assigned, or with which a fetch first succeeded; nil until then.
    pub(super) topic_id: Uuid,
    /// The leader does not know that id.
    pub(super) is_id_refused: bool,
    pub(super) start: Start,
    /// Meaningless once `start` is known.
    pub(super) reason: Reason,
    pub(super) paused: bool,
    /// Its buffered batches while it is paused.
    pub(super) held: Vec<RecordBatch>,
    /// The offset that this consumer last committed, or that the group began with; none if that is not known.
    pub(super) committed: Option<i64>,
    /// The end of what may be read, as of the last response.
    pub(super) readable_end: Option<i64>,
    /// The gaps below `gaps_until`, unless no fetch has been far enough from the end to ask for them.
    pub(super) gaps: Gaps,
    pub(super) gaps_until: i64,
    /// A replica that the leader named, and until when it is read.
    pub(super) follower: Option<(BrokerId, Instant)>,
    pub(super) failures: u32,
    /// Whether the application has got an error of it since its last successful fetch or seek.
    pub(super) has_reported_error: bool,
    pub(super) not_before: Option<Instant>,
    pub(super) tracker: Tracker,
    /// The way into its partition stream.
    pub(super) inlet: Option<Inlet>,
    /// Its next transactional stream must begin by looking up the stable offset.
    pub(super) may_have_pending_commit: bool,
}

impl Assigned {
    pub(super) fn new(target: Target) -> Self {
        let (offset, start) = match target {
            Target::Offset(offset) | Target::Rewind(offset) => (offset, Start::At),
            Target::Position(at) => (-1, Start::LookUp(at)),
        };
        Self {
            position: offset,
            first: (start == Start::At).then_some(offset),
            next: offset,
            last_epoch: NO_EPOCH,
            least_epoch: NO_EPOCH,
            doubted_since: None,
            is_truncated: false,
            topic_id: Uuid::nil(),
            is_id_refused: false,
            start,
            reason: Reason::Assignment,
            paused: false,
            held: Vec::new(),
            committed: None,
            readable_end: None,
            gaps: Gaps::NONE,
            gaps_until: 0,
            follower: None,
            failures: 0,
            has_reported_error: false,
            not_before: None,
            tracker: Tracker::default(),
            inlet: None,
            may_have_pending_commit: false,
        }
    }

    /// A partition that continues from a group's commit.
    pub(super) fn committed(offset: i64, last_epoch: i32) -> Self {
        let assigned = Self::new(Target::Offset(offset));
        assigned.tracker.lock().fetched(offset - 1..offset, last_epoch);
        assigned.tracker.lock().end_commit(offset);
        Self { committed: Some(offset), last_epoch, least_epoch: last_epoch, ..assigned }
    }

    /// Moves the position. Nothing may be buffered.
    pub(super) fn seek(&mut self, offset: i64) {
        self.start = Start::At;
        self.first.get_or_insert(offset);
        self.tracker.lock().clear(offset..i64::MAX);
        self.tracker.show_position(offset);
        (self.position, self.next, self.last_epoch) = (offset, offset, NO_EPOCH);
        (self.not_before, self.is_truncated) = (None, false);
    }

    /// Whether `id` is that of another topic than the one that has been read.
    pub(super) fn is_other_topic(&self, id: Uuid) -> bool {
        !self.topic_id.is_nil() && !id.is_nil() && id != self.topic_id
    }

    /// Its leader epoch in the metadata, unless that describes another topic of the same name.
    pub(super) fn leader_epoch(&self, topic: Option<&Topic>, partition: i32) -> i32 {
        let same = topic.filter(|topic| !self.is_other_topic(topic.id));
        same.map_or(NO_EPOCH, |topic| topic.leader_epoch(partition))
    }

    /// Whether its position is from a later leader than the one of this epoch.
    pub(super) fn is_ahead_of(&self, leader_epoch: i32) -> bool {
        (0..self.least_epoch).contains(&leader_epoch)
    }

    /// Notes that its metadata is in doubt, and returns since when.
    pub(super) fn doubt(&mut self) -> tokio::time::Instant {
        *self.doubted_since.get_or_insert_with(tokio::time::Instant::now)
    }

    /// Drops epochs that the cluster does not have, so that they are neither sent nor committed again.
    pub(super) fn forget_epochs(&mut self) {
        (self.least_epoch, self.last_epoch) = (NO_EPOCH, NO_EPOCH);
        self.tracker.lock().fetched(i64::MIN..self.next, NO_EPOCH);
    }

    /// The target of a seek that has not been looked up yet.
    fn pending_seek(&self) -> Option<Position> {
        match (self.start, self.reason) {
            (Start::LookUp(at) | Start::LookingUp(at), Reason::Seek) => Some(at),
            _ => None,
        }
    }

    /// Moves the next fetch back to `offset`, after the batches from there on were dropped.
    pub(super) fn fetch_again(&mut self, offset: i64) {
        if offset < self.next {
            let mut progress = self.tracker.lock();
            progress.clear(offset..i64::MAX);
            (self.next, self.last_epoch) = (offset, progress.epoch_before(offset));
        }
    }
}

/// Looks up the targets of pending seeks, so that a commit includes them. Returns whether there were any.
///
/// # Errors
/// The first lookup that fails; the others take effect. With `ignores_deleted`, a deleted topic is no error.
pub(super) async fn resolve_seeks(
    partitions: &mut BTreeMap<TopicPartition, Assigned>,
    client: &Client,
    isolation: Isolation,
    ignores_deleted: bool,
) -> Result<bool> {
    let seeks: Vec<(TopicPartition, Position)> = partitions
        .iter()
        .filter_map(|(place, assigned)| Some((place.clone(), assigned.pending_seek()?)))
        .collect();
    let mut lookups = Vec::new();
    for (place, at) in &seeks {
        lookups.push(look_up_seek(client, place, &partitions[place], *at, isolation));
    }
    let results = join_all(lookups).await;
    let mut failure = None;
    for ((place, _), result) in seeks.iter().zip(results) {
        match (result, partitions.get_mut(place)) {
            (Ok(offset), Some(assigned)) => assigned.seek(offset),
            (Err(error), _) if !(ignores_deleted && is_deleted(&error)) => {
                failure = failure.or(Some(error));
            }
            _ => {}
        }
    }
    failure.map_or(Ok(!seeks.is_empty()), Err)
}

/// Looks up the target of a seek, but not at a leader that is older than the position.
async fn look_up_seek(
    client: &Client,
    place: &TopicPartition,
    assigned: &Assigned,
    at: Position,
    isolation: Isolation,
) -> Result<i64> {
    let cluster = client.cluster();
    let is_stale = || {
        let topic = cluster.cached(&place.topic);
        assigned.is_ahead_of(assigned.leader_epoch(topic.as_deref(), place.partition))
    };
    if is_stale() {
        cluster.survey(std::slice::from_ref(&place.topic)).await;
    }
    let was_stale = is_stale();
    let offset = client.offset_for(place, at, isolation).await?;
    // The lookup may have loaded the metadata.
    if was_stale || is_stale() {
        let about = About::of("list offsets for", &place.topic, Some(place.partition));
        return Err(Error::refused(about, ErrorCode::UnknownLeaderEpoch));
    }
    Ok(offset)
}

/// Whether a lookup has failed because its partition does not exist.
pub(super) fn is_deleted(error: &Error) -> bool {
    matches!(error, Error::UnknownTopic { .. } | Error::UnknownPartition { .. })
}

impl Consumer {
    /// Adds a partition, to be read from `offset`; one that is assigned already starts again there. With a subscription or
    /// a negative offset, the next poll, commit or close fails instead.
    pub fn assign(&mut self, topic: &str, partition: i32, offset: i64) {
        let place = TopicPartition::new(topic, partition);
        if self.is_subscribed() {
            self.refuse("assign", &place, SUBSCRIBED);
        } else if offset < 0 {
            self.refuse("assign", &place, NEGATIVE);
        } else {
            self.add(place, Assigned::new(Target::Offset(offset)));
        }
    }

    /// Adds a partition, to be read from a position that the broker looks up. Returns the offset.
    ///
    /// # Errors
    /// Those of [`crate::Client::offset`].
    pub async fn assign_at(&mut self, topic: &str, partition: i32, at: Position) -> Result<i64> {
        let place = TopicPartition::new(topic, partition);
        let offset = self.client.offset_for(&place, at, self.config.isolation).await?;
        self.assign(topic, partition, offset);
        Ok(offset)
    }

    /// Removes a partition, and starts to commit it if commits are automatic. With a subscription, the next poll, commit or
    /// close fails instead.
    pub fn unassign(&mut self, topic: &str, partition: i32) {
        let place = TopicPartition::new(topic, partition);
        if self.is_subscribed() {
            return self.refuse("unassign", &place, SUBSCRIBED);
        }
        self.commit_released(&place);
        self.remove(&place);
    }

    pub(super) fn add(&mut self, place: TopicPartition, assigned: Assigned) {
        self.remove(&place);
        self.note_assigned(&place);
        assigned.tracker.show_position(assigned.position);
        assigned.tracker.lock().is_paused = assigned.paused;
        let place = self.store.insert(&place, assigned.tracker.clone());
        self.assigned.insert(place, assigned);
    }

    pub(super) fn remove(&mut self, place: &TopicPartition) {
        self.forget(place);
        if let Some(assigned) = self.assigned.remove(place) {
            self.store.remove(place, &assigned.tracker);
        }
    }

    /// The partitions that are read.
    pub fn assignment(&self) -> Vec<TopicPartition> {
        self.assigned.keys().cloned().collect()
    }

    /// The offset of the next record to be returned. `None` if the partition is not assigned, or is yet to be looked up.
    pub fn position(&self, topic: &str, partition: i32) -> Option<i64> {
        let place = TopicPartition::new(topic, partition);
        let assigned = self.assigned.get(&place)?;
        (assigned.start == Start::At).then(|| self.position_of(&place, assigned))
    }

    /// How far the position is behind the end of the partition, as of the last fetch. [`Gaps`] do not count.
    pub fn lag(&self, topic: &str, partition: i32) -> Option<i64> {
        let place = TopicPartition::new(topic, partition);
        let assigned = self.assigned.get(&place)?;
        // A fetch below the log start moves the position, so the start is not needed.
        let log = 0..assigned.readable_end?;
        let position = self.position_of(&place, assigned);
        Some(jangbu_wire::lag::remaining(Some(position), &log, &assigned.gaps))
    }

    /// Continues at `offset`. An earlier record that awaits its mark still holds the commit back.
    ///
    /// If the partition is not assigned, the next poll, commit or close fails. To seek when a group
    /// assigns it, use [`RebalanceListener::on_assign`](crate::RebalanceListener::on_assign).
    pub fn seek(&mut self, topic: &str, partition: i32, offset: i64) {
        self.move_to(&TopicPartition::new(topic, partition), Target::Offset(offset));
    }

    /// Continues at the beginning, the end, or the first record of a time, which the next poll, commit or revocation looks
    /// up. Otherwise as [`Consumer::seek`].
    pub fn seek_to(&mut self, topic: &str, partition: i32, at: Position) {
        self.move_to(&TopicPartition::new(topic, partition), Target::Position(at));
    }

    pub(super) fn move_to(&mut self, place: &TopicPartition, target: Target) {
        if matches!(target, Target::Offset(..0)) {
            return self.refuse("seek in", place, NEGATIVE);
        }
        self.forget(place);
        let Some(assigned) = self.assigned.get_mut(place) else {
            return self.refuse("seek in", place, UNASSIGNED);
        };
        if assigned.is_id_refused && !matches!(target, Target::Rewind(_)) {
            // The target is meant for the topic that has the name now.
            let (paused, reason) = (assigned.paused, Reason::Seek);
            return self.add(place.clone(), Assigned { paused, reason, ..Assigned::new(target) });
        }
        match target {
            Target::Offset(offset) | Target::Rewind(offset) => assigned.seek(offset),
            Target::Position(at) => {
                (assigned.start, assigned.reason) = (Start::LookUp(at), Reason::Seek);
            }
        }
    }

    /// Applies [`resolve_seeks`] to the assigned partitions.
    pub(super) async fn finish_seeks(&mut self) -> Result<bool> {
        let (isolation, is_subscribed) = (self.config.isolation, self.is_subscribed());
        let resolved =
            resolve_seeks(&mut self.assigned, &self.client, isolation, is_subscribed).await;
        if !matches!(resolved, Ok(false)) {
            self.fetcher.wake();
        }
        resolved
    }

    /// Stops returning and fetching a partition's records. Those that are buffered are kept for [`Consumer::resume`]. The
    /// partition stays assigned. If it is not assigned, the next poll, commit or close fails.
    ///
    /// As in Kafka's Java client, a revocation ends the pause. Every eager rebalance revokes all partitions, and the consumer
    /// protocol revokes those of a deleted topic. To pause them again, use [`NewAssignment::pause`](crate::NewAssignment::pause).
    pub fn pause(&mut self, topic: &str, partition: i32) {
        let place = TopicPartition::new(topic, partition);
        if !self.assigned.contains_key(&place) {
            self.refuse("pause", &place, UNASSIGNED);
        }
        self.set_paused(&place, true);
    }

    /// Keeps the error of a call that has no result of its own, for the next one that has.
    fn refuse(&mut self, action: &str, place: &TopicPartition, reason: &str) {
        self.refusal.get_or_insert_with(|| refusal(action, place, reason));
    }

    /// Continues with a partition that was paused.
    pub fn resume(&mut self, topic: &str, partition: i32) {
        self.set_paused(&TopicPartition::new(topic, partition), false);
    }
}
