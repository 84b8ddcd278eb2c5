//! Compares a share group's stored state with the log, on the partition leader.
//!
//! Markers, compacted offsets and, under `read_committed`, aborted batches before the first undelivered record are no
//! backlog. After it they count, as in consumer lag, because finding them would mean reading the whole backlog. Gaps never count.
//!
//! Invariant: the log is read for at most [`READ_TIME`]. An unfinished search continues with the next measurement.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use jangbu_engine::batch::Header;
use jangbu_engine::records::{RecordAt, first_at};
use jangbu_engine::{Aborted, Entry, Offset, PartitionId};
use jangbu_panics::sync::Mutex;
use kafka_protocol::ResponseError;
use lru::LruCache;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout_at};

use super::length;
use crate::groups::share::Parked;
use crate::share::chunk::is_deliverable;
use crate::share::lazy_cache;
use crate::share::persist::start_offset;
use crate::share::store::source_of;
use jangbu_base::config::kafka::share::{OffsetReset, ShareSettings};
use jangbu_base::protocol::proto::share::{Backlog, Measure, Range, State};
use jangbu_broker::Broker;
use jangbu_replication::partition::{Error, Partition};

const READ_TIME: Duration = Duration::from_millis(700);
const READ_BYTES: usize = 16 << 10;
/// Reads at the same time. Each holds at least one batch.
const READS_MAX: usize = 8;
/// The pause while the object store is read.
const REMOTE_PAUSE: Duration = Duration::from_millis(50);
const SEARCHES_MAX: NonZeroUsize = NonZeroUsize::new(16_384).expect("it is not zero");
/// A record that was found is read again after this time, in case compaction has removed it.
const FOUND_FOR: Duration = Duration::from_secs(300);

/// A search for the first record at or after an offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Search {
    partition: PartitionId,
    epoch: i32,
    from: i64,
    read_committed: bool,
}

/// How far a search has come.
#[derive(Debug, Clone, Copy)]
struct Position {
    offset: i64,
    /// Set if there is a record at `offset`.
    timestamp: Option<i64>,
}

/// Measures backlogs in the partitions that this node leads.
#[derive(Debug)]
pub(in crate::share) struct Measurer {
    broker: Arc<Broker>,
    reads: Semaphore,
    /// Spares a group that stands still a read from the disk or the object store at every scrape.
    searches: Mutex<LruCache<Search, (Position, Instant)>>,
}

impl Measurer {
    pub(in crate::share) fn new(broker: Arc<Broker>) -> Self {
        let searches = lazy_cache(SEARCHES_MAX);
        Self { broker, reads: Semaphore::new(READS_MAX), searches: Mutex::new(searches) }
    }

    pub(in crate::share) async fn run(&self, measure: Measure) -> Backlog {
        let key = measure.key.unwrap_or_default();
        let replica = source_of(&self.broker, &key).and_then(|id| self.broker.replicas.get(id));
        let failed = |error: ResponseError| Backlog {
            error_code: error.code().into(),
            ..Backlog::default()
        };
        let Some(partition) = replica.filter(|replica| replica.leads()) else {
            return failed(ResponseError::NotLeaderOrFollower);
        };
        let ShareSettings { read_committed, offset_reset, .. } =
            self.broker.controller.image().share_settings(&key.group);
        let (bounds, deadline) = (partition.bounds(), Instant::now() + READ_TIME);
        let (log_start, end) = (bounds.log_start.0, bounds.high_watermark.0);
        let state = match measure.state {
            Some(state) => state,
            // The start depends on the time of the first fetch.
            None if offset_reset == OffsetReset::Latest => {
                return Backlog { start: -1, ..Backlog::default() };
            }
            None => match timeout_at(deadline, start_offset(&partition, offset_reset, end)).await {
                Ok(Some(next)) => State { next, ..State::default() },
                _ => return failed(ResponseError::OffsetNotAvailable),
            },
        };
        let gaps = self.broker.gaps_of(partition.id());
        let find = |from: i64| {
            let (epoch, from) = (partition.epoch(), gaps.skip(from.max(log_start)));
            let search = Search { partition: partition.id(), epoch, from, read_committed };
            self.find(&partition, search, end, deadline)
        };
        let (first, count) = unfinished(&state, log_start, end);
        let undelivered = find(state.next).await;
        let oldest = match first {
            Some(first) => find(first).await,
            None => undelivered,
        };
        Backlog {
            error_code: 0,
            start: first.unwrap_or(state.next.max(log_start)),
            lag: count.saturating_add(gaps.count(undelivered.offset..end)),
            oldest_ms: oldest.timestamp.filter(|timestamp| *timestamp >= 0),
            parked: Parked::count_in(&state.parked, log_start),
        }
    }

    async fn find(
        &self,
        partition: &Partition,
        search: Search,
        end: i64,
        deadline: Instant,
    ) -> Position {
        let known = self.searches.lock().get(&search).copied();
        let mut position = match known {
            Some((position, at)) if at.elapsed() < FOUND_FOR => position,
            Some((position, _)) => Position { timestamp: None, ..position },
            None => Position { offset: search.from, timestamp: None },
        };
        while position.timestamp.is_none() && position.offset < end && Instant::now() < deadline {
            let from = Offset(position.offset);
            // The records of an open transaction count until it is aborted.
            let is_open = search.read_committed && from >= partition.last_stable();
            let step = Box::pin(self.step(partition, from, search.read_committed && !is_open));
            match timeout_at(deadline, step).await {
                Ok(Ok(Some(next))) => {
                    position = next;
                    if !is_open {
                        self.searches.lock().put(search, (position, Instant::now()));
                    }
                }
                Ok(Err(Error::Remote(_))) => sleep(REMOTE_PAUSE).await,
                _ => break,
            }
        }
        position
    }

    /// Reads a few batches. `None` if there are none.
    async fn step(
        &self,
        partition: &Partition,
        from: Offset,
        skips_aborted: bool,
    ) -> Result<Option<Position>, Error> {
        let _turn = self.reads.acquire().await;
        let (batches, mut aborted) = if skips_aborted {
            partition.read_committed(from, READ_BYTES).await?
        } else {
            (partition.read(from, READ_BYTES).await?, Vec::new())
        };
        aborted.sort_unstable_by_key(|txn| (txn.producer_id, txn.marker));
        if let Some(record) = batches.iter().find_map(|batch| first_record(batch, from, &aborted)) {
            return Ok(Some(Position {
                offset: record.offset.0,
                timestamp: Some(record.timestamp),
            }));
        }
        let next = batches.last().map(Entry::next_offset).filter(|next| *next > from);
        Ok(next.map(|next| Position { offset: next.0, timestamp: None }))
    }
}

/// The first record of `batch` at or after `from` that a consumer would get.
fn first_record(batch: &Entry, from: Offset, aborted: &[Aborted]) -> Option<RecordAt> {
    let header = Header::parse_stored(&batch.payload).ok()?;
    if !is_deliverable(&header, aborted) {
        return None;
    }
    // A batch that is too large to scan still counts, unless compaction may have removed its last records.
    let is_whole = i64::from(header.record_count) == i64::from(header.offset_count());
    let estimate = RecordAt { offset: from.max(batch.base_offset), timestamp: batch.max_timestamp };
    first_at(&batch.payload, i64::MIN, from).or(is_whole.then_some(estimate))
}

/// The first unfinished offset and the number of them. Of those outside the log, only dead letters count.
fn unfinished(state: &State, log_start: i64, end: i64) -> (Option<i64>, i64) {
    let clipped = state.unfinished.iter().map(|range| match range.archiving {
        Some(_) => *range,
        None => {
            Range { first: range.first.max(log_start), last: range.last.min(end - 1), ..*range }
        }
    });
    let first = clipped.clone().find(|range| length(range) > 0).map(|range| range.first);
    (first, clipped.map(|range| length(&range)).fold(0, i64::saturating_add))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_outside_the_log_are_no_backlog_unless_they_are_dead_letters() {
        let range = |first, last, archiving| Range { first, last, archiving, ..Range::default() };
        let ranges = vec![range(2, 4, None), range(6, 6, Some(0)), range(10, 19, None)];
        let state = State { next: 30, unfinished: ranges, ..State::default() };
        assert_eq!(unfinished(&state, 0, 30), (Some(2), 14));
        assert_eq!(unfinished(&state, 4, 15), (Some(4), 7));
        assert_eq!(unfinished(&state, 30, 30), (Some(6), 1));
    }
}
