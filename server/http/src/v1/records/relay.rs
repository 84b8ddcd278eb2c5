//! Asks the leaders of a cursor's partitions, each once, and repeats it briefly for partitions that change leaders.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::cursor::{Cursor, Span};
use super::leader::{Mode, ReadRecords, Round};
use super::params::Selection;
use super::step::Rendered;
use crate::v1::context::Context;
use crate::v1::error::{ApiError, Kind};
use jangbu_broker::Broker;
use jangbu_controller::Topic;

/// How long a leader may take for a round, besides waiting for commits.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a request waits for a partition to get a leader.
const PATIENCE: Duration = Duration::from_millis(1500);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Partitions that a message names.
const NAMED_MAX: usize = 16;
pub(super) const NO_LEADER: &str = "there is no leader";

/// Spans by the broker that leads their partition; under `None` those without a leader.
pub(super) fn by_leader(
    broker: &Broker,
    topic: &Topic,
    spans: &[Span],
) -> BTreeMap<Option<i32>, Vec<Span>> {
    let mut groups: BTreeMap<_, Vec<Span>> = BTreeMap::new();
    for span in spans.iter().filter(|span| !span.is_finished()) {
        let placed = topic.partition(span.partition);
        let leader = placed.and_then(|placed| broker.leader_of(placed.group));
        groups.entry(leader.map(|leader| leader.broker)).or_default().push(*span);
    }
    groups
}

pub(super) async fn call(
    context: &Context,
    leader: i32,
    operation: ReadRecords,
    timeout: Duration,
) -> Result<(Round, Vec<Rendered>), ApiError> {
    let (round, payload) = context.call(leader, operation, Bytes::new(), timeout).await?;
    let records = round.records(payload);
    Ok((round, records))
}

/// Says that `partitions` cannot be read, with the reason of the first; `None` if there are none.
pub(super) fn unavailable(partitions: &BTreeMap<i32, String>) -> Option<String> {
    let reason = partitions.values().next()?;
    let named: Vec<_> = partitions.keys().take(NAMED_MAX).map(i32::to_string).collect();
    let subject = match (partitions.len(), named.join(", ")) {
        (1, list) => format!("partition {list} is"),
        (..=NAMED_MAX, list) => format!("partitions {list} are"),
        (count, list) => format!("partitions {list} and {} more are", count - NAMED_MAX),
    };
    Some(format!("{subject} unavailable: {reason}"))
}

/// What the leaders have returned.
#[derive(Debug, Default)]
pub(super) struct Gathered {
    /// No partition is in two of them.
    pub(super) rounds: Vec<(Round, Vec<Rendered>)>,
    /// Partitions that were not read, or not completely, with the reason.
    pub(super) failures: BTreeMap<i32, String>,
    /// A leader's refusal because of a quota.
    throttled: Option<ApiError>,
}

impl Gathered {
    /// # Errors
    /// 503, or 429 for a quota, if every partition has failed.
    pub(super) fn require_any(&self) -> Result<(), ApiError> {
        let mut reached = self.rounds.iter().flat_map(|(round, _)| &round.reached);
        let any = reached.any(|one| !self.failures.contains_key(&one.partition))
            || self.rounds.iter().any(|(_, records)| !records.is_empty());
        match unavailable(&self.failures).filter(|_| !any) {
            Some(message) => {
                Err(self.throttled.clone().unwrap_or_else(|| ApiError::unavailable(message)))
            }
            None => Ok(()),
        }
    }
}

/// Runs one round in `mode` for every partition of `cursor`.
///
/// # Errors
/// The first that is not retriable.
pub(super) async fn gather(
    context: &Context,
    topic: &Topic,
    cursor: &Cursor,
    selection: &Selection,
    mode: Mode,
) -> Result<Gathered, ApiError> {
    let (deadline, mut gathered) = (Instant::now() + PATIENCE, Gathered::default());
    let mut pending = cursor.spans.clone();
    loop {
        let groups = by_leader(&context.broker, topic, &pending);
        let mut calls = Vec::new();
        for (leader, spans) in groups.clone() {
            let operation =
                ReadRecords { topic_id: topic.id, selection: selection.clone(), spans, mode };
            calls.push(async move {
                let leader = leader.ok_or_else(|| ApiError::unavailable(NO_LEADER))?;
                call(context, leader, operation, CALL_TIMEOUT).await
            });
        }
        let outcomes = join_all(calls).await;
        pending.clear();
        for (spans, outcome) in groups.into_values().zip(outcomes) {
            match outcome {
                Ok((round, records)) => {
                    let read: BTreeSet<i32> =
                        round.reached.iter().map(|one| one.partition).collect();
                    gathered.failures.retain(|partition, _| !read.contains(partition));
                    gathered.failures.extend(round.failures.iter().cloned());
                    pending.extend(spans.iter().filter(|span| !read.contains(&span.partition)));
                    gathered.rounds.push((round, records));
                }
                Err(error) if error.is_retriable() => {
                    gathered
                        .failures
                        .extend(spans.iter().map(|s| (s.partition, error.to_string())));
                    pending.extend(spans);
                    if error.kind() == Kind::TooManyRequests {
                        gathered.throttled = Some(error);
                    }
                }
                Err(error) => return Err(error),
            }
        }
        if pending.is_empty() || Instant::now() >= deadline {
            return Ok(gathered);
        }
        sleep(RETRY_DELAY).await;
    }
}
