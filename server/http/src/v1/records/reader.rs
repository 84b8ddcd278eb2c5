//! A leader's view of one read: resolves positions in its partitions, advances them by steps, and keeps the fetch quota.
//!
//! Invariant: like Fetch, it serves only partitions that this node leads and whose majority it hears.

use std::mem;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use jangbu_engine::{KeyIndex, Offset};
use jangbu_schemas::key_forms::Form;
use kafka_protocol::ResponseError;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::chunk::Chunks;
use super::cursor::{Direction, Position, Span, Times};
use super::filter::Filter;
use super::params::{IsolationLevel, Selection};
use super::payload::{Decoder, Rendering};
use super::step::{Sink, Step, Stop, Tally};
use super::workers::Lane;
use crate::v1::context::Context;
use crate::v1::conversions;
use crate::v1::error::ApiError;
use jangbu_base::resources::quotas::{Account, Kind, as_number, at_most};
use jangbu_base::security::acl::Operation;
use jangbu_broker::Lookup;
use jangbu_broker::isolation::Isolation;
use jangbu_broker::offsets::look_up;
use jangbu_controller::Topic;
use jangbu_replication::partition::Partition;

/// Partitions that are opened at a time: a lookup by time may need a Raft round.
const TOGETHER_MAX: usize = 32;
/// HTTP readers keep no count of their refusals. With this one, they and Kafka consumers of the same quota both get turns.
const ASSUMED_REFUSALS: u32 = 16;

/// How far a read has come in one partition.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Reached {
    pub(super) partition: i32,
    /// The resolved position at which it started.
    pub(super) from: i64,
    pub(super) next: i64,
    /// The log start offset.
    pub(super) start: i64,
    /// The offset after the last visible record, or the end of the span if that is lower.
    pub(super) end: i64,
}

/// A partition that is being read.
pub(super) struct Opened {
    pub(super) replica: Arc<Partition>,
    pub(super) reached: Reached,
    chunks: Chunks,
    is_indexed: bool,
    has_failed: bool,
    /// The offset for which schemas were fetched last.
    resolved: Option<i64>,
}

pub(super) struct Reader {
    pub(super) context: Context,
    pub(super) isolation: Isolation,
    pub(super) tally: Tally,
    /// Partitions that cannot be read at present, with the reason.
    pub(super) failures: Vec<(i32, String)>,
    topic: Arc<Topic>,
    direction: Direction,
    keys: Arc<[Form]>,
    times: Times,
    filter: Option<Filter>,
    rendering: Rendering,
    decoder: Decoder,
}

impl Reader {
    /// # Errors
    /// 403; 503 if this node's metadata lacks the topic.
    pub(super) async fn new(
        context: Context,
        topic_id: Uuid,
        selection: Selection,
        direction: Direction,
    ) -> Result<Self, ApiError> {
        let Context { broker, access, .. } = &context;
        let topic = match broker.authorized_topic_by_id(access, Operation::Read, topic_id) {
            Err(ResponseError::UnknownTopicId) => {
                let text = format!("broker {} does not know the topic", broker.id());
                return Err(ApiError::unavailable(text));
            }
            found => found?,
        };
        let keys = selection.key_forms();
        let filter = context.services.records.compile(selection.filter).await?;
        let isolation = match selection.isolation {
            IsolationLevel::ReadCommitted => Isolation::ReadCommitted,
            IsolationLevel::ReadUncommitted => Isolation::ReadUncommitted,
        };
        Ok(Self {
            decoder: Decoder::within(conversions::budget(&context)),
            context,
            isolation,
            tally: Tally::default(),
            failures: Vec::new(),
            topic,
            direction,
            keys,
            times: selection.times,
            filter,
            rendering: selection.rendering,
        })
    }

    /// Resolves `spans`, of each of which about `expected` records are needed.
    pub(super) async fn open(&mut self, spans: &[Span], expected: usize) -> Vec<Opened> {
        let mut all = Vec::with_capacity(spans.len());
        for spans in spans.chunks(TOGETHER_MAX) {
            let opening: Vec<_> = spans.iter().map(|span| self.open_one(*span, expected)).collect();
            for (span, opened) in spans.iter().zip(join_all(opening).await) {
                match opened {
                    Ok(opened) => {
                        self.warn_if_overtaken(span, &opened);
                        all.push(opened);
                    }
                    Err(reason) => self.failures.push((span.partition, reason)),
                }
            }
        }
        all
    }

    fn warn_if_overtaken(&mut self, span: &Span, opened: &Opened) {
        let start = opened.reached.start;
        if let (Position::Offset(from), Direction::Forward) = (span.from, self.direction)
            && from < start
            && self.context.broker.gaps_of(opened.replica.id()).count(from..start) > 0
        {
            let (partition, last) = (span.partition, start - 1);
            self.tally
                .warn(format!("offsets {from} to {last} of partition {partition} were deleted"));
        }
    }

    async fn open_one(&self, span: Span, expected: usize) -> Result<Opened, String> {
        let broker = &self.context.broker;
        let replica = match broker.partition(&self.topic, span.partition) {
            Lookup::Here(replica) if replica.leads() && broker.hears_majority(&replica) => replica,
            Lookup::Fenced => return Err("the stored data is corrupt".to_owned()),
            _ => return Err(format!("broker {} is not the leader", broker.id())),
        };
        let start = replica.bounds().log_start.0;
        let visible = start..self.isolation.end(&replica).0.max(start);
        let mut from = self.resolve(&replica, span.from, &visible).await?;
        let until = span.until.unwrap_or(Position::Latest);
        let end = self.resolve(&replica, until, &visible).await?.min(visible.end);
        let next = if self.direction == Direction::Forward {
            from = from.max(start);
            from
        } else {
            from.min(end)
        };
        // The index has only committed records.
        let is_indexed = !self.keys.is_empty()
            && self.isolation == Isolation::ReadCommitted
            && replica.key_index() == KeyIndex::Ready;
        if !self.keys.is_empty() && self.direction == Direction::Backward && !is_indexed {
            return Err("the key index is still being built".to_owned());
        }
        let keys = if is_indexed { Arc::clone(&self.keys) } else { Arc::default() };
        let gaps = broker.gaps_of(replica.id());
        Ok(Opened {
            replica,
            reached: Reached { partition: span.partition, from, next, start, end },
            chunks: Chunks::new(self.isolation, self.direction, keys, expected, gaps),
            is_indexed,
            has_failed: false,
            resolved: None,
        })
    }

    async fn resolve(
        &self,
        replica: &Partition,
        position: Position,
        visible: &Range<i64>,
    ) -> Result<i64, String> {
        match position {
            Position::Offset(offset) => Ok(offset),
            Position::Earliest => Ok(visible.start),
            Position::Latest => Ok(visible.end),
            Position::Time(time_ms) => match look_up(replica, time_ms, self.isolation).await {
                Ok(found) => Ok(if found.offset < 0 { visible.end } else { found.offset }),
                Err(error) => Err(error.to_string()),
            },
        }
    }

    /// The offsets that are left to read, unless there are none or the partition has failed.
    pub(super) fn left(&self, opened: &Opened) -> Option<Range<i64>> {
        let Reached { next, start, end, .. } = opened.reached;
        let left = if self.direction == Direction::Forward { next..end } else { start..next };
        (!left.is_empty() && !opened.has_failed).then_some(left)
    }

    /// Loads the first remote records of these partitions together, so that their steps do not wait for the store in turn.
    pub(super) async fn warm(&self, all: &[Opened]) {
        let mut loads = Vec::new();
        for opened in all {
            let (Some(left), replica) = (self.left(opened), &*opened.replica) else { continue };
            let at = Offset(if self.direction == Direction::Forward {
                left.start
            } else {
                left.end - 1
            });
            if at < replica.local_start() {
                loads.push(replica.across_repairs(move || replica.read(at, 1)));
            }
        }
        // The steps meet any error again.
        join_all(loads).await;
    }

    /// Reads one chunk of about `bytes_max` at most into `sink`. False if the partition has no more for it.
    pub(super) async fn step<S: Sink>(
        &mut self,
        opened: &mut Opened,
        sink: &mut S,
        bytes_max: usize,
    ) -> Result<bool, ApiError> {
        let Some(left) = self.left(opened) else { return Ok(false) };
        let partition = opened.reached.partition;
        let chunk = match opened.chunks.next(&opened.replica, left, bytes_max).await {
            Ok(Some(chunk)) => chunk,
            failed => {
                let overtaken = "compaction overtook the read".to_owned();
                self.failures.push((partition, failed.err().map_or(overtaken, |e| e.to_string())));
                opened.has_failed = true;
                return Ok(false);
            }
        };
        self.tally.used_index |= opened.is_indexed;
        self.tally.used_log |= !opened.is_indexed;
        let mut step = Step {
            partition,
            direction: self.direction,
            keys: Arc::clone(&self.keys),
            times: self.times,
            matcher: self.filter.as_ref().map(Filter::matcher),
            filter_needs_schemas: self.filter.as_ref().is_some_and(Filter::needs_schemas),
            rendering: self.rendering,
            resolved: opened.resolved,
            deadline: None,
            decoder: mem::take(&mut self.decoder),
            tally: mem::take(&mut self.tally),
            sink: mem::take(sink),
        };
        let lane = if self.filter.is_some() { Lane::Filtered } else { Lane::Plain };
        let work = move || (step.run(&chunk), step);
        let ((next, stop), step) = self.context.services.records.run(lane, work).await?;
        (self.decoder, self.tally, *sink) = (step.decoder, step.tally, step.sink);
        opened.reached.next = next;
        if stop == Some(Stop::NeedsSchemas) {
            self.decoder.resolve(&self.context, &self.topic.name).await;
            opened.resolved = Some(next - i64::from(self.direction == Direction::Backward));
        }
        Ok(stop != Some(Stop::Refused) && self.left(opened).is_some())
    }

    fn quota(&self) -> Option<Account<'_>> {
        let quota = self.context.broker.quota(Kind::Fetch, self.context.client())?;
        Some(quota.after_refusals(ASSUMED_REFUSALS))
    }

    /// The most that the caller's quota lets it fetch at once.
    pub(super) fn burst_bytes(&self) -> usize {
        let burst = self.quota().map(|quota| quota.allowance().unwrap_or(0.0));
        burst.and_then(|most| usize::try_from(at_most(i32::MAX, most)).ok()).unwrap_or(usize::MAX)
    }

    /// How long the caller must pause before it reads.
    pub(super) fn throttle(&self) -> Duration {
        self.quota().and_then(|quota| quota.allowance().err()).unwrap_or_default()
    }

    /// Charges the caller's fetch quota, and returns how long it must pause.
    pub(super) fn charge(&self, bytes: usize) -> Duration {
        self.quota().map_or(Duration::ZERO, |quota| quota.charge(as_number(bytes)))
    }

    /// Adds what leaves this node to the fetch metrics.
    pub(super) fn count_sent(&self, bytes: usize) {
        self.context.broker.metrics.fetched(0, bytes);
        self.topic.traffic.fetched_bytes.add(bytes as u64);
    }
}
