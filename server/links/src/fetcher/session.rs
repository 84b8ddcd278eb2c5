//! The client's side of an incremental fetch session (KIP-227). Pure.
//!
//! A request costs time in proportion to the partitions that changed, unless the source grants no session.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::{FetchRequest, FetchResponse, TopicName};
use uuid::Uuid;

use super::{Fetched, Target, Want};

/// A partition may fill this much of a response, or its share if that is more.
const PARTITION_BYTES_MIN: i32 = 1 << 20;

pub(super) type Key = (TopicName, i32);

#[derive(Debug)]
struct Member {
    id: Uuid,
    ticket: u64,
    /// The high watermark and the log start that the source last reported.
    bounds: Option<(i64, i64)>,
}

#[derive(Debug, Default)]
pub(super) struct Session {
    /// 0 without a session.
    id: i32,
    /// 0 if the next request begins a new one.
    epoch: i32,
    members: BTreeMap<Key, Member>,
    names: BTreeMap<Uuid, TopicName>,
    /// Members that are due a reply even if the response omits them.
    new: BTreeSet<Key>,
    /// Without a session, the partition that comes first moves on, so that none starves.
    turn: usize,
}

impl Session {
    pub(super) fn has_new(&self) -> bool {
        !self.new.is_empty()
    }

    pub(super) fn request(
        &mut self,
        wants: &BTreeMap<Key, Want>,
        changed: BTreeSet<Key>,
        bytes_max: i32,
    ) -> FetchRequest {
        let (mut listed, mut forgotten) = (Vec::new(), Vec::new());
        for key in changed {
            match wants.get(&key) {
                Some(want) => {
                    self.admit(key, want);
                    listed.push(want);
                }
                None => {
                    self.new.remove(&key);
                    forgotten.extend(self.members.remove(&key).map(|member| (key, member.id)));
                }
            }
        }
        if self.epoch == 0 {
            (listed, forgotten, self.turn) = (wants.values().collect(), Vec::new(), self.turn + 1);
            let first = self.turn.checked_rem(listed.len()).unwrap_or(0);
            listed.rotate_left(first);
        }
        let share = bytes_max / i32::try_from(listed.len().max(1)).unwrap_or(i32::MAX);
        let topics = listed.chunk_by(|one, other| {
            (one.target.id, &one.target.name) == (other.target.id, &other.target.name)
        });
        let forgotten = forgotten
            .chunk_by(|one, other| (one.1, &one.0.0) == (other.1, &other.0.0))
            .map(|same| {
                ForgottenTopic::default()
                    .with_topic(same[0].0.0.clone())
                    .with_topic_id(same[0].1)
                    .with_partitions(same.iter().map(|((_, index), _)| *index).collect())
            });
        FetchRequest::default()
            .with_min_bytes(1)
            .with_max_bytes(bytes_max)
            .with_session_id(self.id)
            .with_session_epoch(self.epoch)
            .with_topics(topics.map(|same| topic(same, share.max(PARTITION_BYTES_MIN))).collect())
            .with_forgotten_topics_data(forgotten.collect())
    }

    fn admit(&mut self, key: Key, want: &Want) {
        let (Target { id, name, .. }, ticket) = (&want.target, want.ticket);
        let known = self.members.get(&key).filter(|member| member.id == *id);
        let bounds = known.and_then(|member| member.bounds);
        if known.is_none() {
            self.names.insert(*id, name.clone());
        }
        if want.is_first {
            self.new.insert(key.clone());
        }
        let replaced = self.members.insert(key, Member { id: *id, ticket, bounds });
        // The source would keep the deleted topic's partition beside it, and its errors would look like the new one's.
        if replaced.is_some_and(|member| member.id != *id) {
            self.epoch = 0;
        }
    }

    /// The replies that a response gives, each with the ticket that it is for.
    pub(super) fn read(&mut self, response: FetchResponse) -> Vec<(Key, u64, Fetched)> {
        self.id = response.session_id;
        self.epoch = if self.id == 0 { 0 } else { self.epoch.checked_add(1).unwrap_or(1) };
        let mut replies = Vec::new();
        for topic in response.responses {
            let by_id = self.names.get(&topic.topic_id).filter(|_| topic.topic.is_empty());
            let name = by_id.unwrap_or(&topic.topic).clone();
            for it in topic.partitions {
                let key = (name.clone(), it.partition_index);
                let Some(member) = self.members.get_mut(&key) else { continue };
                let (records, error_code) = (it.records.unwrap_or_default(), it.error_code);
                let (high_watermark, log_start) = (it.high_watermark, it.log_start_offset);
                let bounds = (error_code == 0).then_some((high_watermark, log_start));
                let has_moved = std::mem::replace(&mut member.bounds, bounds) != bounds;
                if self.new.remove(&key) || has_moved || error_code != 0 || !records.is_empty() {
                    let fetched = Fetched {
                        error_code,
                        records,
                        high_watermark,
                        log_start,
                        ..Fetched::default()
                    };
                    replies.push((key, member.ticket, fetched));
                }
            }
        }
        self.new.retain(|key| {
            let known = self.members.get(key).and_then(|it| Some((it.ticket, it.bounds?)));
            replies.extend(known.map(|(ticket, (high_watermark, log_start))| {
                (key.clone(), ticket, Fetched { high_watermark, log_start, ..Fetched::default() })
            }));
            known.is_none()
        });
        replies
    }
}

/// `wants` are of one topic.
fn topic(wants: &[&Want], bytes_max: i32) -> FetchTopic {
    let partitions = wants.iter().map(|want| {
        FetchPartition::default()
            .with_partition(want.target.index)
            .with_current_leader_epoch(want.target.leader_epoch)
            .with_fetch_offset(want.offset)
            .with_partition_max_bytes(bytes_max)
    });
    let Target { name, id, .. } = &wants[0].target;
    FetchTopic::default()
        .with_topic(name.clone())
        .with_topic_id(*id)
        .with_partitions(partitions.collect())
}
