//! Compares a share group's stored state, or a consumer group's position, with the log, on the partition leader.
//!
//! Markers, compacted offsets and, under `read_committed`, aborted batches before the first undelivered record are no backlog.
//! If that record is transactional, neither are those in the next [`COUNTED_BYTES`]. Later ones count, as in consumer lag, because
//! finding them would mean reading the whole backlog. Gaps never count.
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
use jangbu_broker::{Broker, now_ms};
use jangbu_diagnostics::lag::expiry_threshold;
use jangbu_replication::partition::{Error, Partition};
use jangbu_replication::retention::{self, Limits};

const READ_TIME: Duration = Duration::from_millis(700);
const READ_BYTES: usize = 16 << 10;
/// How much of a transactional backlog is read to count its records.
const COUNTED_BYTES: usize = 1 << 20;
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
    is_transactional: bool,
}

impl Position {
    fn before(offset: i64) -> Self {
        Self { offset, timestamp: None, is_transactional: false }
    }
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
        let read_committed = read_committed || measure.is_consumer_group;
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
        let mut lag = count.saturating_add(gaps.count(undelivered.offset..end));
        if undelivered.is_transactional && !measure.is_consumer_group {
            let counting = self.undeliverable(&partition, undelivered.offset..end, read_committed);
            lag -= timeout_at(deadline, Box::pin(counting)).await.ok().flatten().unwrap_or(0);
        }
        let (start, stable) =
            (first.unwrap_or(state.next.max(log_start)), partition.last_stable().0);
        let oldest_offset = oldest.timestamp.map(|_| oldest.offset);
        let size_limit = timeout_at(deadline, self.size_limit(&partition, oldest_offset)).await;
        Backlog {
            error_code: 0,
            start,
            lag,
            oldest_ms: oldest.timestamp.filter(|timestamp| *timestamp >= 0),
            parked: Parked::count_in(&state.parked, log_start),
            oldest_offset,
            // A group that has passed the last stable offset does not wait for it.
            is_unstable: read_committed && (start..=oldest.offset).contains(&stable),
            is_near_size_limit: size_limit.ok().flatten().is_some_and(|it| oldest.offset < it.0),
        }
    }

    /// If there is a record to lose: the offset below which `retention.bytes` will soon delete records.
    async fn size_limit(&self, partition: &Partition, record: Option<i64>) -> Option<Offset> {
        let now_ms = record.map(|_| now_ms())?;
        let settings =
            self.broker.controller.image().partition(partition.id())?.0.retention_at(now_ms);
        let kept_bytes = retention::limits(&settings, now_ms)?.kept_bytes?;
        let kept_bytes = Some(expiry_threshold(kept_bytes));
        let (limits, gaps) =
            (Limits { expired_before_ms: None, kept_bytes }, self.broker.gaps_of(partition.id()));
        let _turn = self.reads.acquire().await;
        partition.expired_records(limits, 0, &gaps).await.ok()?
    }

    /// The number of `offsets` that hold a marker or an aborted record, as far as one read reaches.
    async fn undeliverable(
        &self,
        partition: &Partition,
        offsets: std::ops::Range<i64>,
        skips_aborted: bool,
    ) -> Option<i64> {
        let read = self.read(partition, Offset(offsets.start), COUNTED_BYTES, skips_aborted);
        let (batches, aborted) = read.await.ok()?;
        let headers = batches.iter().filter_map(|it| Header::parse_stored(&it.payload).ok());
        let skipped = headers.filter(|header| {
            offsets.contains(&header.base_offset.0) && !is_deliverable(header, &aborted)
        });
        Some(skipped.map(|header| i64::from(header.offset_count())).sum())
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
            Some((position, _)) => Position::before(position.offset),
            None => Position::before(search.from),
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
        let (batches, aborted) = self.read(partition, from, READ_BYTES, skips_aborted).await?;
        let record = batches.iter().find_map(|batch| first_record(batch, from, &aborted));
        let next = batches.last().map(Entry::next_offset).filter(|next| *next > from);
        Ok(record.or(next.map(|next| Position::before(next.0))))
    }

    /// Batches, and the transactions among them that are to be skipped.
    async fn read(
        &self,
        partition: &Partition,
        from: Offset,
        bytes: usize,
        skips_aborted: bool,
    ) -> Result<(Vec<Entry>, Vec<Aborted>), Error> {
        let _turn = self.reads.acquire().await;
        let (batches, mut aborted) = if skips_aborted {
            partition.read_committed(from, bytes).await?
        } else {
            (partition.read(from, bytes).await?, Vec::new())
        };
        aborted.sort_unstable_by_key(|txn| (txn.producer_id, txn.marker));
        Ok((batches, aborted))
    }
}

/// The first record of `batch` at or after `from` that a consumer would get.
fn first_record(batch: &Entry, from: Offset, aborted: &[Aborted]) -> Option<Position> {
    let header = Header::parse_stored(&batch.payload).ok()?;
    if !is_deliverable(&header, aborted) {
        return None;
    }
    // A batch that is too large to scan still counts, unless compaction may have removed its last records.
    let is_whole = i64::from(header.record_count) == i64::from(header.offset_count());
    let estimate = RecordAt { offset: from.max(batch.base_offset), timestamp: batch.max_timestamp };
    let record = first_at(&batch.payload, i64::MIN, from).or(is_whole.then_some(estimate))?;
    let (offset, timestamp) = (record.offset.0, Some(record.timestamp));
    Some(Position { offset, timestamp, is_transactional: header.is_transactional() })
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
