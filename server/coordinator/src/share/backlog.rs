//! What the share groups coordinated here have left to do: start offset, lag and oldest record of each partition.
//!
//! The coordinator sends each stored state to the partition leader, which compares it with the log (`backlog/measure.rs`).
//! So no consumer has to run, and no window is loaded.
//!
//! Invariant: a lookup waits at most [`TIMEOUT`] for leaders.

pub(super) mod measure;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use jangbu_boxed::boxed;
use jangbu_engine::PartitionId;
use kafka_protocol::ResponseError;
use tokio::time::timeout;
use uuid::Uuid;

use super::store::{Store, key_of, source_of};
use crate::groups::Place;
use crate::groups::share::Parked;
use crate::outbox::Route;
use jangbu_base::protocol::proto::share::{self as proto, Measure, Range, State};
use jangbu_controller::Topic;
use jangbu_diagnostics::lag::Next;

/// How long a leader may take to respond.
pub(super) const TIMEOUT: Duration = Duration::from_millis(1500);

/// A share group's position in one partition.
#[derive(Debug, Clone)]
pub struct Backlog {
    pub topic: Arc<Topic>,
    pub index: i32,
    pub id: PartitionId,
    /// Every record below it is finished. -1 before the first fetch, under `latest` or if the leader did not respond.
    pub start: i64,
    pub leader_epoch: i32,
    /// Unfinished records, and the offsets from the first undelivered record on. `None` if the leader did not respond.
    pub lag: Option<i64>,
    /// The first unfinished record.
    pub next: Next,
    /// Records that wait to be written to the dead-letter topic.
    pub dead_letters: i64,
    /// Offsets that were deleted before the group finished them.
    pub overtaken: u64,
    /// Records that failed without a dead-letter topic, and that a redrive can return.
    pub parked: u64,
}

impl Backlog {
    /// The age of the first unfinished record: 0 if there is none, `None` if it is unknown.
    pub fn age_ms(&self, now_ms: i64) -> Option<i64> {
        match self.next {
            Next::Unknown => None,
            Next::None => Some(0),
            Next::Record { timestamp_ms, .. } => Some(now_ms.saturating_sub(timestamp_ms?).max(0)),
        }
    }

    pub(crate) fn place(&self) -> Place {
        Place { id: self.id, offset: Some(self.start), committed_ms: None }
    }
}

fn next_of(found: &proto::Backlog) -> Next {
    let &proto::Backlog { oldest_ms: timestamp_ms, is_unstable, is_near_size_limit, .. } = found;
    match found.oldest_offset.or(timestamp_ms.and(Some(found.start))) {
        Some(offset) => Next::Record { offset, timestamp_ms, is_unstable, is_near_size_limit },
        None if found.lag == 0 => Next::None,
        None => Next::Unknown,
    }
}

/// Splits the backlogs of one group by topic.
pub fn by_topic(backlogs: &[Backlog]) -> impl Iterator<Item = (&Arc<Topic>, &[Backlog])> {
    backlogs.chunk_by(|a, b| a.topic.id == b.topic.id).map(|some| (&some[0].topic, some))
}

type States = Vec<(Uuid, i32, Option<State>)>;

impl Store {
    /// One group's backlogs by topic name and partition, with every acknowledgement that was confirmed before the call.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`, and those of the shard.
    #[boxed]
    pub async fn backlogs_of(&self, group: &str) -> Result<Vec<Backlog>, ResponseError> {
        self.groups.shard(group)?.linearize().await?;
        Ok(self.measure_group(group, self.states(group)?).await)
    }

    /// The backlogs of those of `groups` that are share groups and coordinated here.
    #[boxed]
    pub async fn backlogs(&self, groups: Vec<String>) -> BTreeMap<String, Vec<Backlog>> {
        let measured = groups.into_iter().map(|group| async move {
            let backlogs = self.measure_group(&group, self.states(&group).ok()?).await;
            Some((group, backlogs))
        });
        join_all(measured).await.into_iter().flatten().collect()
    }

    /// A group's stored states, an empty one for each partition that it will consume from the log start, and `None` where
    /// `share.auto.offset.reset` will decide.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`, and those of the shard.
    pub fn states(&self, group: &str) -> Result<States, ResponseError> {
        let unstarted = self.groups.share_unstarted(group).into_iter();
        let mut states: BTreeMap<_, _> =
            unstarted.map(|it| ((it.topic, it.index), it.is_added.then(State::default))).collect();
        for (topic, index, state) in self.groups.share_states(group)? {
            states.insert((topic, index), Some(state));
        }
        Ok(states.into_iter().map(|((topic, index), state)| (topic, index, state)).collect())
    }

    async fn measure_group(&self, group: &str, states: States) -> Vec<Backlog> {
        let measured =
            states.into_iter().map(|(id, index, state)| self.measure(group, id, index, state));
        let mut backlogs: Vec<_> = join_all(measured).await.into_iter().flatten().collect();
        backlogs.sort_by(|a, b| (&a.topic.name, a.index).cmp(&(&b.topic.name, b.index)));
        backlogs
    }

    /// `None` if the partition no longer exists.
    async fn measure(
        &self,
        group: &str,
        topic: Uuid,
        index: i32,
        known: Option<State>,
    ) -> Option<Backlog> {
        let (key, unknown) = (key_of(group, topic, index), State { next: -1, ..State::default() });
        let state = known.as_ref().unwrap_or(&unknown);
        let archiving = state.unfinished.iter().filter(|range| range.archiving.is_some());
        let stored = Backlog {
            topic: self.broker.topic_by_id(topic)?,
            index,
            id: source_of(&self.broker, &key)?,
            start: state.unfinished.first().map_or(state.next, |range| range.first),
            leader_epoch: state.leader_epoch.max(0),
            lag: None,
            next: Next::Unknown,
            dead_letters: archiving.map(length).fold(0, i64::saturating_add),
            overtaken: state.overtaken,
            parked: Parked::count_in(&state.parked, 0),
        };
        let measure = Measure { key: Some(key), state: known, is_consumer_group: false };
        Some(match self.ask_leader(stored.id, measure).await {
            Some(found @ proto::Backlog { start, lag, parked, .. }) => {
                Backlog { start, lag: Some(lag), next: next_of(&found), parked, ..stored }
            }
            None => stored,
        })
    }

    /// The first record that a consumer at `offset` of a topic's partition gets.
    pub(crate) async fn next_record(
        &self,
        (topic, index): (Uuid, i32),
        id: PartitionId,
        offset: i64,
    ) -> Next {
        let (key, state) = (key_of("", topic, index), State { next: offset, ..State::default() });
        let measure = Measure { key: Some(key), state: Some(state), is_consumer_group: true };
        self.ask_leader(id, measure).await.map_or(Next::Unknown, |found| next_of(&found))
    }

    async fn ask_leader(&self, id: PartitionId, measure: Measure) -> Option<proto::Backlog> {
        let leader = self.broker.leader_of(id)?.broker;
        let found = if leader == self.broker.id() {
            Box::pin(self.measurer.run(measure)).await
        } else {
            timeout(TIMEOUT, self.measures.send(Route::to(leader), measure)).await.ok()??
        };
        (found.error_code == 0).then_some(found)
    }
}

fn length(range: &Range) -> i64 {
    range.last.saturating_sub(range.first).saturating_add(1).max(0)
}
