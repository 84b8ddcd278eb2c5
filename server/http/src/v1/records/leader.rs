//! The operation that a leader runs for its partitions in one round of a read.
//!
//! Invariants:
//! - A round is bounded in time and in the bytes that it returns, and makes progress unless it reports why not.
//! - A caller that has exceeded its fetch quota gets no records, over whichever connection or node it asks.
//! - A scan that has more to do rests as compaction does, so that producers come first.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

use super::cursor::{Direction, Span};
use super::merge::{Merge, Rank};
use super::params::Selection;
use super::reader::{Opened, Reached, Reader};
use super::step::{Rendered, Sink, Tally};
use crate::relay::Operation;
use crate::v1::context::Context;
use crate::v1::error::ApiError;
use jangbu_broker::tasks::compaction::pace;

/// After this time a page is returned as far as it has come.
const PAGE_TIME: Duration = Duration::from_secs(2);
/// Partitions of a page whose remote records are loaded at the same time.
const WARMED_MAX: usize = 8;
/// After this time a scan reports its progress.
const ROUND_TIME: Duration = Duration::from_millis(150);
/// A scan returns once it has this much JSON.
const ROUND_BYTES: usize = 512 << 10;
/// How long a tail waits for a commit before it is renewed.
pub(super) const WAIT: Duration = Duration::from_secs(10);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReadRecords {
    pub(super) topic_id: Uuid,
    pub(super) selection: Selection,
    /// A scan begins with the first.
    pub(super) spans: Vec<Span>,
    pub(super) mode: Mode,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) enum Mode {
    /// Only resolves the positions.
    Locate,
    /// The first records of the merged partitions.
    Page { direction: Direction, limit: usize },
    /// The next matches of any partition; with `waits`, once there is something to read.
    Scan { budget: Budget, waits: bool },
}

/// What a scan may still use.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Budget {
    pub(super) matches: u64,
    pub(super) bytes: u64,
}

/// The result of a round. The payload has the JSON of the records, back to back.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Round {
    /// Partition, offset, timestamp and the length of the JSON.
    records: Vec<(i32, i64, i64, usize)>,
    pub(super) reached: Vec<Reached>,
    pub(super) failures: Vec<(i32, String)>,
    pub(super) cutoff: Option<Rank>,
    pub(super) tally: Tally,
    /// How long the caller's quota makes it wait.
    pub(super) pause: Duration,
}

impl Round {
    pub(super) fn records(&self, mut payload: Bytes) -> Vec<Rendered> {
        let split = |&(partition, offset, timestamp, length): &(i32, i64, i64, usize)| {
            let json = payload.split_to(length.min(payload.len()));
            Rendered { partition, offset, timestamp, json }
        };
        self.records.iter().map(split).collect()
    }
}

/// The matches of one round of a scan.
#[derive(Debug, Default)]
struct Matches {
    records: Vec<Rendered>,
    bytes: usize,
    count_max: u64,
}

impl Matches {
    fn has_capacity(&self) -> bool {
        self.bytes < ROUND_BYTES && (self.records.len() as u64) < self.count_max
    }
}

impl Sink for Matches {
    fn admits(&mut self, _: i32, _: i64, _: i64) -> bool {
        self.has_capacity()
    }

    fn push(&mut self, record: Rendered) {
        self.bytes += record.json.len();
        self.records.push(record);
    }
}

impl Operation for ReadRecords {
    const NAME: &'static str = "read_records";
    type Output = Round;

    async fn run(self, context: Context, _: Bytes) -> Result<(Round, Bytes), ApiError> {
        let (direction, expected) = match self.mode {
            Mode::Page { direction, limit } => (direction, limit / self.spans.len().max(1) + 2),
            Mode::Locate | Mode::Scan { .. } => (Direction::Forward, usize::MAX),
        };
        let mut reader = Reader::new(context, self.topic_id, self.selection, direction).await?;
        let mut opened = reader.open(&self.spans, expected).await;
        let mut pause = reader.throttle();
        let (records, cutoff) = match self.mode {
            Mode::Page { .. } if !pause.is_zero() => return Err(ApiError::throttled(pause)),
            Mode::Page { direction, limit } => {
                let merge =
                    page(&mut reader, &mut opened, Merge::new(direction, limit, None)).await?;
                let cutoff = merge.cutoff();
                (merge.into_records(), cutoff)
            }
            Mode::Scan { budget, waits } if pause.is_zero() => {
                if waits && reader.failures.is_empty() && reader.tally.warnings.is_empty() {
                    wait_for_commit(&reader, &mut opened).await;
                }
                (scan(&mut reader, &mut opened, budget).await?, None)
            }
            Mode::Locate | Mode::Scan { .. } => (Vec::new(), None),
        };
        if reader.tally.fetched_bytes > 0 {
            pause = reader.charge(reader.tally.fetched_bytes);
        }
        let mut payload = BytesMut::with_capacity(records.iter().map(|one| one.json.len()).sum());
        let records = records.into_iter().map(|Rendered { partition, offset, timestamp, json }| {
            payload.extend_from_slice(&json);
            (partition, offset, timestamp, json.len())
        });
        let records = records.collect();
        reader.count_sent(payload.len());
        let reached = opened.iter().map(|opened| opened.reached).collect();
        let Reader { failures, tally, .. } = reader;
        Ok((Round { records, reached, failures, cutoff, tally, pause }, payload.freeze()))
    }
}

async fn page(
    reader: &mut Reader,
    all: &mut [Opened],
    mut merge: Merge,
) -> Result<Merge, ApiError> {
    let (deadline, mut has_moved, mut is_late) = (Instant::now() + PAGE_TIME, false, false);
    for at in 0..all.len() {
        if at % WARMED_MAX == 0 && !is_late {
            reader.warm(&all[at..all.len().min(at + WARMED_MAX)]).await;
        }
        let opened = &mut all[at];
        let mut has_more = reader.left(opened).is_some();
        while has_more && !is_late {
            let before = opened.reached.next;
            has_more = reader.step(opened, &mut merge, usize::MAX).await?;
            has_moved |= opened.reached.next != before;
            is_late = has_moved && Instant::now() >= deadline;
        }
    }
    if is_late {
        let warning = "the page ran out of time; older or newer records may follow on the next one";
        reader.tally.warn(warning.to_owned());
    }
    for Opened { reached, .. } in all {
        reached.next = merge.position(reached.partition, reached.next);
    }
    Ok(merge)
}

/// Waits until a partition has something to read or has lost its leadership, for at most [`WAIT`].
async fn wait_for_commit(reader: &Reader, all: &mut [Opened]) {
    let (deadline, notify) = (Instant::now() + WAIT, Arc::new(Notify::new()));
    let _watching: Vec<_> = all.iter().map(|opened| opened.replica.watch(&notify)).collect();
    loop {
        let mut is_ready = false;
        for Opened { replica, reached, .. } in &mut *all {
            reached.end = reader.isolation.end(replica).0;
            is_ready |= reached.next < reached.end || !replica.leads();
        }
        let woken = timeout_at(deadline, notify.notified());
        let draining = &reader.context.broker.draining;
        if is_ready || !matches!(draining.run_until_cancelled(woken).await, Some(Ok(()))) {
            return;
        }
    }
}

/// Reads a chunk of each partition in turn, so that a busy one does not starve the others.
async fn scan(
    reader: &mut Reader,
    all: &mut [Opened],
    budget: Budget,
) -> Result<Vec<Rendered>, ApiError> {
    let mut matches = Matches { count_max: budget.matches, ..Matches::default() };
    let mut pending: VecDeque<&mut Opened> =
        all.iter_mut().filter(|opened| reader.left(opened).is_some()).collect();
    let broker = Arc::clone(&reader.context.broker);
    let (work, burst) = (pace::Work::begin(&broker.engine), reader.burst_bytes());
    let mut has_moved = false;
    while let Some(opened) = pending.pop_front() {
        let Tally { bytes, fetched_bytes, .. } = reader.tally;
        let left = usize::try_from(budget.bytes.saturating_sub(bytes)).unwrap_or(usize::MAX);
        let left = left.min(burst.saturating_sub(fetched_bytes));
        // A step that only fetched schemas does not count: the next round would fetch them again.
        if has_moved && (left == 0 || !matches.has_capacity() || work.took() >= ROUND_TIME) {
            work.rest(0, Duration::ZERO, || f64::MAX).await;
            pace::wait_for_appends(&broker.engine).await;
            break;
        }
        let has_more = reader.step(opened, &mut matches, left.max(1)).await?;
        has_moved |= opened.reached.next != opened.reached.from;
        if has_more {
            pending.push_back(opened);
        }
    }
    Ok(matches.records)
}
