//! Drives a tail or a search: keeps one round in flight on each leader, and turns the results into events.
//!
//! Invariants:
//! - A partition is in at most one call, and the cursor moves only over records that have been sent. So a call can be
//!   abandoned whenever a leader changes.
//! - The caller is authorized again before each result is sent, and after each change of the metadata.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;

use super::cursor::{Cursor, Position, Span};
use super::events::Events;
use super::leader::{Budget, Mode, ReadRecords, Round, WAIT};
use super::params::{Selection, recreated};
use super::relay::{self, CALL_TIMEOUT, Gathered, NO_LEADER};
use super::step::{Rendered, Tally};
use crate::v1::context::Context;
use crate::v1::error::ApiError;
use jangbu_base::security::acl::Operation;
use jangbu_controller::Topic;
use jangbu_engine::Gaps;
use jangbu_panics::contained;

/// Up to this many partitions, every record has an id.
const EXACT_PARTITIONS_MAX: usize = 256;
/// With more, the positions in all ids of a round. An id has one for each partition.
const ID_POSITIONS_MAX: usize = 256 << 10;
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// A tail that has caught up lets commits accumulate this long, and longer for many partitions.
const LINGER: Duration = Duration::from_millis(10);
const LINGER_PER_PARTITION: Duration = Duration::from_micros(50);
/// A throttled stream asks again after this time, because the quota may have been raised.
const PAUSE_MAX: Duration = Duration::from_secs(5);

type Outcome = Result<(Round, Vec<Rendered>), ApiError>;

struct Call {
    leader: i32,
    partitions: Vec<i32>,
    task: AbortOnDropHandle<Outcome>,
}

pub(super) struct Rounds {
    pub(super) cursor: Cursor,
    /// The offset at which each partition was first resolved.
    pub(super) origins: BTreeMap<i32, i64>,
    /// When `advance` stops waiting for a leader.
    pub(super) deadline: Option<Instant>,
    context: Context,
    topic_name: String,
    selection: Selection,
    changes: watch::Receiver<u64>,
    /// Oldest first, which is the order in which results are taken.
    calls: Vec<Call>,
    /// When each broker may be asked again.
    not_before: BTreeMap<i32, Instant>,
    /// Since when a partition has been failing, and why.
    stalled: BTreeMap<i32, (Instant, String)>,
    /// By broker, the partition with which its last round began.
    turns: BTreeMap<i32, usize>,
    /// Not yet sent.
    warnings: Vec<String>,
    was_throttled: bool,
}

impl Rounds {
    /// The gaps of one of the topic's partitions.
    pub(super) fn gaps(&self, partition: i32) -> Gaps {
        let broker = &self.context.broker;
        let topic = broker.topic_by_id(self.cursor.topic_id);
        let placed = topic.as_ref().and_then(|topic| topic.partition(partition));
        placed.map_or(Gaps::NONE, |placed| broker.gaps(placed))
    }

    /// Resolves the positions of the available partitions, which fixes "latest" before the response begins.
    pub(super) async fn start(
        context: Context,
        topic: &Topic,
        cursor: Cursor,
        selection: Selection,
    ) -> Result<(Self, Gathered), ApiError> {
        let selection = Selection { times: cursor.times, ..selection };
        let changes = context.broker.controller.changes();
        let located = relay::gather(&context, topic, &cursor, &selection, Mode::Locate).await?;
        let mut rounds = Self {
            cursor,
            origins: BTreeMap::new(),
            deadline: None,
            context,
            topic_name: topic.name.clone(),
            selection,
            changes,
            calls: Vec::new(),
            not_before: BTreeMap::new(),
            stalled: BTreeMap::new(),
            turns: BTreeMap::new(),
            warnings: Vec::new(),
            was_throttled: false,
        };
        for (round, _) in &located.rounds {
            rounds.resolve(round);
        }
        Ok((rounds, located))
    }

    /// The partitions that have been failing for `time`, with the reason.
    pub(super) fn stalled_for(&self, time: Duration) -> BTreeMap<i32, String> {
        let long = self.stalled.iter().filter(|(_, (since, _))| since.elapsed() >= time);
        long.map(|(partition, (_, reason))| (*partition, reason.clone())).collect()
    }

    /// Waits for the next result and sends at most `budget.matches` of its records. Returns their number and the leader's
    /// tally; `None` if something else ended the wait.
    ///
    /// # Errors
    /// When the stream must end: the topic is gone, or the caller may no longer read it.
    pub(super) async fn advance(
        &mut self,
        events: &mut Events,
        budget: Budget,
    ) -> Result<Option<(u64, Tally)>, ApiError> {
        self.send_warnings(events).await;
        events.flush().await;
        let topic = self.authorized_topic()?;
        self.dispatch(&topic, budget);
        let (calls, is_stalled) = (&mut self.calls, !self.stalled.is_empty());
        let finished = poll_fn(|waker| {
            let ready = calls.iter_mut().enumerate().find_map(|(index, call)| {
                let Poll::Ready(joined) = Pin::new(&mut call.task).poll(waker) else { return None };
                Some((index, joined))
            });
            ready.map_or(Poll::Pending, Poll::Ready)
        });
        let deadline = self.deadline;
        let (index, joined) = tokio::select! {
            finished = finished => finished,
            Ok(()) = self.changes.changed() => return Ok(None),
            () = sleep(RETRY_DELAY), if is_stalled => return Ok(None),
            () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {
                return Ok(None);
            }
        };
        let Call { leader, partitions, .. } = self.calls.remove(index);
        self.authorized_topic()?;
        match joined.map_err(|error| ApiError::internal(format!("a scan failed: {error}")))? {
            Ok((round, mut records)) => {
                // A leader of release 0.5.0 ignores the times.
                records.retain(|record| self.cursor.times.contains(record.timestamp));
                self.schedule(leader, &round);
                self.resolve(&round);
                self.send_warnings(events).await;
                let sent = self.send(events, &round, &records, budget.matches).await;
                Ok(Some((sent, round.tally)))
            }
            Err(error) if error.is_retriable() => {
                self.not_before.insert(leader, Instant::now() + RETRY_DELAY);
                for partition in partitions {
                    self.stall(partition, error.message());
                }
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    fn authorized_topic(&mut self) -> Result<Arc<Topic>, ApiError> {
        self.context.reauthorize()?;
        let (Context { broker, access, .. }, name) = (&self.context, &self.topic_name);
        if broker.topic(name).is_none() {
            return Err(ApiError::not_found(format!("topic {name} was deleted")));
        }
        let topic = broker.authorized_topic(access, Operation::Read, name)?;
        if topic.id == self.cursor.topic_id { Ok(topic) } else { Err(recreated(name)) }
    }

    /// Makes sure that each leader has one call, for exactly its unfinished partitions.
    fn dispatch(&mut self, topic: &Topic, budget: Budget) {
        self.cursor.add_partitions(topic.partitions.len());
        let groups = relay::by_leader(&self.context.broker, topic, &self.cursor.spans);
        self.calls.retain(|call| {
            let spans = groups.get(&Some(call.leader)).map_or(&[][..], Vec::as_slice);
            spans.iter().map(|span| &span.partition).eq(&call.partitions)
        });
        for (leader, spans) in groups {
            match leader {
                None => spans.iter().for_each(|span| self.stall(span.partition, NO_LEADER)),
                Some(leader) if self.calls.iter().any(|call| call.leader == leader) => {}
                Some(leader) => self.call(leader, spans, budget),
            }
        }
    }

    fn call(&mut self, leader: i32, mut spans: Vec<Span>, budget: Budget) {
        let partitions = spans.iter().map(|span| span.partition).collect();
        // What an abandoned call has resolved would be lost, and a recovery should be noticed at once.
        let waits = spans.iter().all(|span| {
            matches!((span.from, span.until), (Position::Offset(_), None))
                && !self.stalled.contains_key(&span.partition)
        });
        let turn = self.turns.entry(leader).or_default();
        *turn = (*turn + 1) % spans.len().max(1);
        spans.rotate_left(*turn);
        let (topic_id, selection) = (self.cursor.topic_id, self.selection.clone());
        let operation =
            ReadRecords { topic_id, selection, spans, mode: Mode::Scan { budget, waits } };
        let timeout = if waits { WAIT + CALL_TIMEOUT } else { CALL_TIMEOUT };
        let (context, not_before) = (self.context.clone(), self.not_before.get(&leader).copied());
        let task = tokio::spawn(contained(async move {
            if let Some(time) = not_before.filter(|time| *time > Instant::now()) {
                sleep_until(time).await;
            }
            relay::call(&context, leader, operation, timeout).await
        }));
        self.calls.push(Call { leader, partitions, task: AbortOnDropHandle::new(task) });
    }

    fn stall(&mut self, partition: i32, reason: &str) {
        let entry =
            self.stalled.entry(partition).or_insert_with(|| (Instant::now(), String::new()));
        reason.clone_into(&mut entry.1);
    }

    /// Notes which partitions have failed, and when `leader` may be asked again.
    fn schedule(&mut self, leader: i32, round: &Round) {
        for one in &round.reached {
            if round.failures.iter().all(|(partition, _)| *partition != one.partition) {
                self.stalled.remove(&one.partition);
            }
        }
        for (partition, reason) in &round.failures {
            self.stall(*partition, reason);
        }
        if !round.pause.is_zero() && !std::mem::replace(&mut self.was_throttled, true) {
            self.warnings.push("the consumer_byte_rate quota slows this stream down".to_owned());
        }
        let delay = if round.reached.iter().any(|one| one.from < one.next && one.next < one.end) {
            Duration::ZERO
        } else if round.failures.is_empty() {
            LINGER + LINGER_PER_PARTITION * u32::try_from(round.reached.len()).unwrap_or(0)
        } else {
            RETRY_DELAY
        };
        self.not_before.insert(leader, Instant::now() + delay.max(round.pause.min(PAUSE_MAX)));
    }

    /// Replaces symbolic positions by the offsets at which `round` started.
    fn resolve(&mut self, round: &Round) {
        for one in &round.reached {
            self.origins.entry(one.partition).or_insert(one.from);
            if let Some(span) = self.cursor.span_mut(one.partition) {
                span.from = Position::Offset(one.from);
                span.until = span.until.map(|_| Position::Offset(one.end));
            }
        }
        self.warnings.extend(round.tally.warnings.iter().cloned());
    }

    pub(super) async fn send_warnings(&mut self, events: &mut Events) {
        for warning in std::mem::take(&mut self.warnings) {
            events.warn(warning).await;
        }
    }

    async fn send(
        &mut self,
        events: &mut Events,
        round: &Round,
        records: &[Rendered],
        count_max: u64,
    ) -> u64 {
        let count = usize::try_from(count_max).unwrap_or(usize::MAX).min(records.len());
        let stride = id_stride(self.cursor.spans.len(), count);
        for (index, record) in records[..count].iter().enumerate() {
            self.cursor.seek(record.partition, record.offset.saturating_add(1));
            let id = (count - 1 - index).is_multiple_of(stride).then(|| self.cursor.encode());
            events.send("record", id.as_deref(), &record.json).await;
        }
        if count == records.len() {
            for one in &round.reached {
                self.cursor.seek(one.partition, one.next);
            }
        }
        count as u64
    }
}

/// Every how many records of a round one has an id.
fn id_stride(partitions: usize, records: usize) -> usize {
    if partitions <= EXACT_PARTITIONS_MAX {
        return 1;
    }
    (partitions * records).div_ceil(ID_POSITIONS_MAX).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_left_out_only_in_large_rounds_over_many_partitions() {
        assert_eq!(id_stride(EXACT_PARTITIONS_MAX, 100_000), 1);
        assert_eq!([0, 26, 27, 5_000].map(|records| id_stride(10_000, records)), [1, 1, 2, 191]);
    }
}
