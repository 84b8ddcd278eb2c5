//! The partitions that a consumer fetches from one broker, and its fetch session there (KIP-227). No I/O.
//!
//! A full request has epoch 0. If its response has an id, the next ones list only changes, in epochs 1, 2 and so on.
//! After any failure, the next request is a full one again.
//!
//! Invariants:
//! - In an open session, the broker holds `wanted`, except for the partitions in `held`.
//! - Nothing changes between [`Session::request`] and its outcome.
//! - A partition that is new to the consumer gets a response, even if the broker has reported the same offsets before.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use uuid::Uuid;

use super::request::Asked;
use crate::TopicPartition;
use crate::client::topic_name;
use crate::cluster::NO_EPOCH;

/// Fewer partitions are fetched without a session: it would save little, and a broker has only 1,000 by default.
const PARTITIONS_MIN: usize = 8;
pub(super) const NO_SESSION: i32 = 0;
/// The epoch of a full request that opens a session, and of one that does not. Both close the session that they name.
const EPOCH_INITIAL: i32 = 0;
const EPOCH_FINAL: i32 = -1;
/// The first versions with the epoch of the last fetched record, and with topic ids instead of names.
const VERSION_LAST_EPOCH: i16 = 12;
pub(super) const VERSION_TOPIC_IDS: i16 = 13;

/// How partitions are written in a request. A session keeps one format.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Format {
    pub(super) version: i16,
    pub(super) has_leader_epochs: bool,
    pub(super) partition_bytes_max: i32,
}

#[derive(Debug, Default)]
pub(super) struct Session {
    wanted: BTreeMap<TopicPartition, Asked>,
    /// The name of each topic id in `wanted`, also the nil one, and its partition count.
    topics: HashMap<Uuid, (Arc<str>, usize)>,
    /// What the broker holds of the partitions that have been set since the last request.
    held: BTreeMap<TopicPartition, Option<Asked>>,
    id: i32,
    /// Of the next request, or of the one in flight. A session is open while it is positive.
    epoch: i32,
    format: Format,
    /// Where a full request begins. Brokers fill a response in order, and only in a session do they rotate it themselves.
    first: Option<TopicPartition>,
}

/// The request that closes a session.
pub(super) fn closing(id: i32) -> FetchRequest {
    FetchRequest::default().with_session_id(id).with_session_epoch(EPOCH_FINAL)
}

impl Session {
    /// The session that the broker may still have, or [`NO_SESSION`].
    pub(super) fn id(&self) -> i32 {
        self.id
    }

    pub(super) fn len(&self) -> usize {
        self.wanted.len()
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = &Asked> + Clone {
        self.wanted.values()
    }

    pub(super) fn has_topic_ids(&self) -> bool {
        !self.topics.contains_key(&Uuid::nil())
    }

    pub(super) fn is_incremental(&self) -> bool {
        self.epoch > EPOCH_INITIAL
    }

    /// Adds, changes or removes a partition.
    pub(super) fn set(&mut self, place: TopicPartition, asked: Option<Asked>) {
        let new_id = asked.as_ref().map(|asked| asked.topic_id);
        let old = match asked {
            Some(asked) => self.wanted.insert(place.clone(), asked),
            None => self.wanted.remove(&place),
        };
        let old_id = old.as_ref().map(|old| old.topic_id);
        if old_id != new_id {
            self.recount(&place.topic, old_id, new_id);
        }
        if self.is_incremental() {
            let held = match self.held.entry(place) {
                Entry::Occupied(held) => held,
                Entry::Vacant(vacant) => vacant.insert_entry(old),
            };
            if held.get().is_none() && new_id.is_none() {
                held.remove();
            }
        }
    }

    /// Moves a partition from one topic id to another.
    fn recount(&mut self, name: &Arc<str>, old: Option<Uuid>, new: Option<Uuid>) {
        if let Some(id) = new {
            self.topics.entry(id).or_insert_with(|| (Arc::clone(name), 0)).1 += 1;
        }
        if let Some(id) = old
            && let Some((_, count)) = self.topics.get_mut(&id)
        {
            *count -= 1;
            if *count == 0 {
                self.topics.remove(&id);
            }
        }
    }

    /// The partitions and the session fields of the next request.
    pub(super) fn request(&mut self, format: Format) -> FetchRequest {
        let continues = self.is_incremental() && format == self.format;
        self.format = format;
        let request = continues.then(|| self.incremental()).flatten().unwrap_or_else(|| {
            let is_worthwhile = self.wanted.len() >= PARTITIONS_MIN;
            self.epoch = if is_worthwhile { EPOCH_INITIAL } else { EPOCH_FINAL };
            self.full()
        });
        self.held.clear();
        request.with_session_id(self.id).with_session_epoch(self.epoch)
    }

    fn full(&self) -> FetchRequest {
        let is_before = |it: &&Asked| self.first.as_ref().is_some_and(|first| it.place < *first);
        let mut all: Vec<_> = self.wanted.values().collect();
        let before = all.partition_point(is_before);
        all.rotate_left(before);
        FetchRequest::default().with_topics(topics(&all, self.format))
    }

    /// `None` if the broker holds an earlier assignment of a partition, which one request cannot both forget and add.
    fn incremental(&self) -> Option<FetchRequest> {
        let (mut changed, mut removed) = (Vec::new(), Vec::new());
        for (place, held) in &self.held {
            match (self.wanted.get(place), held) {
                (Some(new), Some(old)) if new.is_new || new.topic_id != old.topic_id => {
                    return None;
                }
                (Some(new), Some(old)) if new.position() == old.position() => {}
                (Some(new), _) => changed.push(new),
                (None, old) => removed.extend(old),
            }
        }
        let request = FetchRequest::default().with_topics(topics(&changed, self.format));
        Some(request.with_forgotten_topics_data(forgotten(&removed)))
    }

    /// Notes a response without a top-level error.
    pub(super) fn accepted(&mut self, id: i32) {
        // Kafka's response to a throttled request has no id, even if the session still exists.
        if id == NO_SESSION || self.epoch == EPOCH_FINAL {
            self.id = if self.is_incremental() { self.id } else { NO_SESSION };
            return self.reset();
        }
        (self.id, self.epoch) = (id, self.epoch.checked_add(1).unwrap_or(1));
    }

    /// Makes the next request a full one, because it is not known what the broker holds.
    pub(super) fn reset(&mut self) {
        self.epoch = EPOCH_INITIAL;
        self.held.clear();
    }

    /// Begins the next full request with a partition that the response limit has left out.
    pub(super) fn begin_with(&mut self, place: &TopicPartition) {
        self.first = Some(place.clone());
    }

    /// The name of a topic in a response, which has either the name or the id.
    pub(super) fn name(&self, name: &str, id: Uuid) -> Option<Arc<str>> {
        match self.format.version >= VERSION_TOPIC_IDS {
            true => self.topics.get(&id).map(|(name, _)| Arc::clone(name)),
            false => Some(Arc::from(name)),
        }
    }

    /// What the last request has asked of a partition, without the fields that its format lacks.
    pub(super) fn sent(&self, place: &TopicPartition) -> Option<Asked> {
        let mut asked = self.wanted.get(place)?.clone();
        if self.format.version < VERSION_TOPIC_IDS {
            asked.topic_id = Uuid::nil();
        }
        if !self.format.has_leader_epochs {
            asked.leader_epoch = NO_EPOCH;
        }
        Some(asked)
    }
}

/// Runs of one topic. A topic can have two, so that the order is kept.
fn runs<'a>(all: &'a [&'a Asked]) -> impl Iterator<Item = &'a [&'a Asked]> {
    all.chunk_by(|one, next| one.topic_id == next.topic_id && one.place.topic == next.place.topic)
}

fn topics(all: &[&Asked], format: Format) -> Vec<FetchTopic> {
    let partition = |asked: &&Asked| {
        let has_last_epoch = format.version >= VERSION_LAST_EPOCH;
        let leader_epoch = if format.has_leader_epochs { asked.leader_epoch } else { NO_EPOCH };
        FetchPartition::default()
            .with_partition(asked.place.partition)
            .with_current_leader_epoch(leader_epoch)
            .with_last_fetched_epoch(if has_last_epoch { asked.last_epoch } else { NO_EPOCH })
            .with_fetch_offset(asked.offset)
            .with_partition_max_bytes(format.partition_bytes_max)
    };
    let topic = |run: &[&Asked]| {
        FetchTopic::default()
            .with_topic(topic_name(&run[0].place.topic))
            .with_topic_id(run[0].topic_id)
            .with_partitions(run.iter().map(partition).collect())
    };
    runs(all).map(topic).collect()
}

fn forgotten(all: &[&Asked]) -> Vec<ForgottenTopic> {
    let topic = |run: &[&Asked]| {
        ForgottenTopic::default()
            .with_topic(topic_name(&run[0].place.topic))
            .with_topic_id(run[0].topic_id)
            .with_partitions(run.iter().map(|asked| asked.place.partition).collect())
    };
    runs(all).map(topic).collect()
}
