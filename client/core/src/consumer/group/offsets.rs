//! OffsetCommit and OffsetFetch, with their retries.
//!
//! Not here: the order of commits (`committer.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use futures_util::future::BoxFuture;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{OffsetCommitRequest, OffsetFetchRequest};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::committer::{Committer, Entries, Entry, Failures, Identity};
use super::recreated::{of_recreated_topics, refresh_topics, refusal};
use crate::client::topic_name;
use crate::deadline::after;
use crate::error::About;
use crate::{Error, ErrorCode, Result, TopicPartition};

/// OffsetFetch can ask for commits that no open transaction may take back from this version on (KIP-447).
const VERSION_STABLE: i16 = 7;
/// OffsetCommit names topics by id from this version on.
const VERSION_TOPIC_IDS: i16 = 10;

/// Committed offsets, each with its leader epoch.
pub(super) type Commits = BTreeMap<TopicPartition, (i64, i32)>;

/// The attempts of a commit within which a member learns of a generation that has begun.
const JOIN_ATTEMPTS: u32 = 4;

impl Committer {
    /// Commits until each partition has succeeded, is refused for good, or the request timeout has passed.
    pub(super) async fn send(&self, mut entries: Entries) -> Failures {
        let read = entries.iter().filter_map(|(place, it)| Some((place, it.offset, it.topic?)));
        let (cluster, group) = (&self.coordinator.cluster, &self.coordinator.group);
        let mut failures = of_recreated_topics(cluster, group, read.collect()).await;
        entries.retain(|place, _| !failures.contains_key(place));
        let deadline = after(Instant::now(), cluster.config.request_timeout);
        for attempt in 1.. {
            let identity = self.admit(&mut entries, &mut failures);
            let errors = self.commit_once(&entries, identity).await;
            let is_unknown =
                |error: &Error| error.code() == Some(ErrorCode::UnknownTopicOrPartition);
            let unknown = errors.iter().filter(|(_, error)| is_unknown(error));
            let unknown = unknown.map(|(place, _)| Arc::clone(&place.topic)).collect();
            // Unless the metadata agrees that a partition does not exist, the coordinator may only lag.
            let is_current = refresh_topics(cluster, unknown).await;
            let mut again = Failures::new();
            for (place, error) in errors {
                let entry = entries.get(&place).filter(|_| is_unknown(&error));
                if let Some(recreated) =
                    entry.and_then(|it| refusal(cluster, group, (&place, it.offset), it.topic?))
                {
                    failures.insert(place, recreated);
                } else if !(is_transient(&error) || self.awaits_generation(&error, attempt))
                    || (is_unknown(&error) && is_current && self.is_gone(&place))
                {
                    failures.insert(place, error);
                } else {
                    again.insert(place, error);
                }
            }
            let Some(error) = again.values().next() else { break };
            if !self.back_off(error, attempt, deadline).await {
                failures.extend(again);
                break;
            }
            entries.retain(|place, _| again.contains_key(place));
        }
        failures
    }

    /// Whether a commit fell between two generations of a cooperative member, whose join ends by itself. It still owns the
    /// partitions in the next one, because a revocation waits for commits.
    fn awaits_generation(&self, error: &Error, attempt: u32) -> bool {
        match error.code() {
            Some(ErrorCode::RebalanceInProgress) => self.is_cooperative,
            Some(ErrorCode::IllegalGeneration) => self.is_cooperative && attempt <= JOIN_ATTEMPTS,
            _ => false,
        }
    }

    fn is_gone(&self, place: &TopicPartition) -> bool {
        let topic = self.coordinator.cluster.cached(&place.topic);
        topic.is_none_or(|topic| topic.partitions.iter().all(|it| it.number != place.partition))
    }

    /// The id of the topic that an entry was read from, or else of today's topic of its name.
    fn topic_id(&self, place: &TopicPartition, entry: &Entry) -> Option<Uuid> {
        let cached = || self.coordinator.cluster.cached(&place.topic).map(|topic| topic.id);
        entry.topic.map(|seen| seen.id).or_else(cached).filter(|id| !id.is_nil())
    }

    /// Commits by topic id if anything was read. An entry without an id then gets a request of its own, by name.
    async fn commit_once(&self, entries: &Entries, identity: Identity) -> Failures {
        let was_read = entries.values().any(|entry| entry.topic.is_some());
        let (mut by_id, mut by_name) = (Vec::new(), Vec::new());
        for (place, entry) in entries {
            match self.topic_id(place, entry).filter(|_| was_read) {
                Some(id) => by_id.push((place, id)),
                None => by_name.push((place, Uuid::nil())),
            }
        }
        let mut failures = Failures::new();
        for part in [by_id, by_name].into_iter().filter(|part| !part.is_empty()) {
            failures.extend(self.commit_part(entries, &part, identity.clone()).await);
        }
        failures
    }

    /// Sends one request for `part` of the entries, whose topic ids are either all known or all nil.
    async fn commit_part(
        &self,
        entries: &Entries,
        part: &[(&TopicPartition, Uuid)],
        identity: Identity,
    ) -> Failures {
        let mut topics: Vec<OffsetCommitRequestTopic> = Vec::new();
        for &(place, id) in part {
            let entry = &entries[place];
            let partition = OffsetCommitRequestPartition::default()
                .with_partition_index(place.partition)
                .with_committed_offset(entry.offset)
                .with_committed_leader_epoch(entry.epoch)
                .with_committed_metadata(Some(StrBytes::default()));
            let last = topics.last_mut();
            match last.filter(|last| last.name.as_str() == &*place.topic && last.topic_id == id) {
                Some(last) => last.partitions.push(partition),
                None => topics.push(
                    OffsetCommitRequestTopic::default()
                        .with_name(topic_name(&place.topic))
                        .with_topic_id(id)
                        .with_partitions(vec![partition]),
                ),
            }
        }
        let request = OffsetCommitRequest::default()
            .with_group_id(self.coordinator.group_id())
            .with_member_id(StrBytes::from_string(identity.member))
            .with_group_instance_id(identity.instance.map(StrBytes::from_string))
            .with_generation_id_or_member_epoch(identity.generation)
            .with_topics(topics);
        let newer = part.iter().all(|(_, id)| !id.is_nil()).then_some(VERSION_TOPIC_IDS);
        let response = match self.coordinator.call_preferring(&request, newer).await {
            Ok(response) => response,
            Err(error) => {
                let places = part.iter().map(|(place, _)| *place);
                let about = About::all("commit offsets for", places.clone());
                let error = error.asking(|| about.group(&self.coordinator.group));
                return places.map(|place| (place.clone(), error.clone())).collect();
            }
        };
        let mut failures = Failures::new();
        for topic in &response.topics {
            for result in topic.partitions.iter().filter(|result| result.error_code != 0) {
                let by_id = |id: Uuid| request.topics.iter().find(|asked| asked.topic_id == id);
                let asked = Some(topic.topic_id).filter(|id| !id.is_nil()).and_then(by_id);
                let name = asked.map_or(&topic.name, |asked| &asked.name);
                let place = TopicPartition::new(name.as_str(), result.partition_index);
                let offset = entries.get(&place).map(|entry| entry.offset);
                // A deleted topic has the same error in every version.
                let code = match result.error_code == ErrorCode::UnknownTopicId.code() {
                    true => ErrorCode::UnknownTopicOrPartition.code(),
                    false => result.error_code,
                };
                let at = (&*place.topic, place.partition);
                let checked = self.coordinator.check_place(code, "commit offsets for", at, offset);
                failures.extend(checked.err().map(|error| (place, error)));
            }
        }
        failures
    }

    /// The group's committed offsets; partitions without one are left out. Waits for offsets that are pending in a transaction.
    ///
    /// # Errors
    /// As [`Committer::commit`].
    pub async fn committed(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, i64>> {
        let commits = self.fetch_commits(partitions, true).await?;
        Ok(commits.into_iter().map(|(place, (offset, _))| (place, offset)).collect())
    }

    /// Those at which a new assignment starts, with their leader epochs.
    pub(super) fn commits<'a>(
        &'a self,
        partitions: &'a [TopicPartition],
    ) -> BoxFuture<'a, Result<Commits>> {
        self.fetch_commits(partitions, !self.defers_stability())
    }

    /// Only with `is_stable` does it wait for offsets that are pending in a transaction.
    pub(super) fn fetch_commits<'a>(
        &'a self,
        partitions: &'a [TopicPartition],
        is_stable: bool,
    ) -> BoxFuture<'a, Result<Commits>> {
        Box::pin(async move {
            if partitions.is_empty() {
                return Ok(Commits::new());
            }
            let deadline = after(Instant::now(), self.coordinator.cluster.config.request_timeout);
            let mut attempt = 0;
            loop {
                attempt += 1;
                let error = match self.commits_once(partitions, is_stable).await {
                    Err(error) if is_transient(&error) => error,
                    done => return done,
                };
                if !self.back_off(&error, attempt, deadline).await {
                    return Err(error);
                }
            }
        })
    }

    async fn commits_once(
        &self,
        partitions: &[TopicPartition],
        is_stable: bool,
    ) -> Result<Commits> {
        let mut by_topic: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for place in partitions {
            by_topic.entry(&place.topic).or_default().push(place.partition);
        }
        let topics = by_topic.into_iter().map(|(topic, partitions)| {
            let name = topic_name(topic);
            OffsetFetchRequestTopic::default().with_name(name).with_partition_indexes(partitions)
        });
        let request = OffsetFetchRequest::default()
            .with_group_id(self.coordinator.group_id())
            .with_topics(Some(topics.collect()));
        let what = "fetch committed offsets for";
        let about = || About::all(what, partitions.iter()).group(&self.coordinator.group);
        let request =
            |version: i16| request.with_require_stable(is_stable && version >= VERSION_STABLE);
        let response = self.coordinator.call_by_version(request).await;
        let response = response.map_err(|error| error.asking(about))?;
        self.coordinator.check(response.error_code, "fetch committed offsets")?;
        let mut found = Commits::new();
        for topic in &response.topics {
            for one in &topic.partitions {
                let place = (&**topic.name, one.partition_index);
                self.coordinator.check_place(one.error_code, what, place, None)?;
                if one.committed_offset >= 0 {
                    let commit = (one.committed_offset, one.committed_leader_epoch);
                    found.insert(TopicPartition::new(place.0, place.1), commit);
                }
            }
        }
        Ok(found)
    }

    /// Waits before the next attempt. False if that would pass the deadline.
    async fn back_off(&self, error: &Error, attempt: u32, deadline: Instant) -> bool {
        self.coordinator.doubt(error);
        let pause = self.coordinator.cluster.config.backoff(attempt);
        let has_time = after(Instant::now(), pause) < deadline;
        if has_time {
            tokio::time::sleep(pause).await;
        }
        has_time
    }
}

/// Whether a retry can help. It does after a stale epoch, which the next heartbeat updates, but not between two generations.
fn is_transient(error: &Error) -> bool {
    match error.code() {
        Some(ErrorCode::StaleMemberEpoch) => true,
        Some(ErrorCode::RebalanceInProgress) => false,
        _ => error.is_retriable(),
    }
}
