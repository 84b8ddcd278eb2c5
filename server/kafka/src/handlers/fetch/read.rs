//! One pass over the partitions of a fetch that have records, within the limits of the response.
//!
//! Rules that clients depend on: the batch that holds the fetch offset comes whole, and the first non-empty partition gives at
//! least one batch, whatever the limits.
//!
//! Not here: how many partitions are read at the same time (`window.rs`).

use futures_util::future::join_all;
use jangbu_engine::{Aborted, Entry, Offset};
use kafka_protocol::messages::FetchRequest;

use super::committed::ABORTED_BYTES;
use super::source::{Notice, Source};
use super::window::window;
use jangbu_base::resources::responses::Reserved;
use jangbu_broker::Broker;

/// A response holds no more than this. Clients ask for twice that, but while one response is sent the next is read.
const RESPONSE_BYTES_MAX: usize = 24 << 20;
/// A response is full when no more than this part of it is left: what is read for the partitions behind would hardly
/// fit, and be read in vain.
const FULL_PART: usize = 16;
/// It is also full when a batch as large as the largest so far would not fit, but not as long as more than this part
/// of it is left: other partitions may have smaller ones.
const LARGE_PART: usize = 4;
/// A smaller share of a response costs more for each partition than its reads save.
const SHARE_BYTES_MIN: usize = 64 << 10;

/// What one partition adds to the response.
#[derive(Debug, Default)]
pub(super) struct Records {
    pub(super) batches: Vec<Entry>,
    pub(super) aborted: Vec<Aborted>,
    /// Of the batches.
    pub(super) bytes: usize,
}

impl Records {
    pub(super) fn new(batches: Vec<Entry>, aborted: Vec<Aborted>) -> Self {
        Self { bytes: batches.iter().map(|batch| batch.payload.len()).sum(), batches, aborted }
    }

    pub(super) fn end(&self) -> Option<Offset> {
        self.batches.last().map(Entry::next_offset)
    }
}

/// What one pass has read.
#[derive(Default)]
pub(super) struct Read {
    /// By the position of their partition in the fetch, ascending. None is empty.
    pub(super) records: Vec<(usize, Records)>,
    /// Of the batches and the lists of aborted transactions.
    pub(super) bytes: usize,
    /// The bytes of the batches, and of partitions that have more than their limit allowed, that limit.
    pub(super) worth: usize,
    /// What the response could hold beyond its first batch.
    pub(super) bytes_max: usize,
    /// For `records`.
    pub(super) reserved: Reserved,
    /// A partition has something to tell that does not wait.
    pub(super) failed: bool,
    /// A partition has returned nothing because its records are being repaired or loaded.
    pub(super) is_repairing: bool,
    /// It is not what there was when the request came.
    pub(super) waited: bool,
    /// Something did not fit any more: whatever else is read would be read in vain.
    pub(super) full: bool,
    /// The largest batch found: each partition gives one at least, which may be larger than what is asked for.
    pub(super) largest_batch: usize,
}

/// How many bytes of records a response may hold now.
pub(crate) fn response_bytes_max(broker: &Broker, max_bytes: i32) -> usize {
    let most = RESPONSE_BYTES_MAX.min(broker.response_memory.share_bytes());
    usize::try_from(max_bytes).unwrap_or(0).min(most)
}

/// Reads the partitions that had records when they were last inspected, in their order, window by window.
pub(super) async fn read_all(
    broker: &Broker,
    request: &FetchRequest,
    sources: &mut [Source<'_>],
) -> Read {
    let bytes_max = response_bytes_max(broker, request.max_bytes);
    let mut read = Read { bytes_max, ..Read::default() };
    keep_in_step(sources, bytes_max - bytes_max / FULL_PART);
    let mut ready: Vec<_> =
        sources.iter_mut().enumerate().filter(|(_, source)| source.is_ready()).collect();
    let mut rest = &mut ready[..];
    while !rest.is_empty() && !read.is_full() {
        let before = read.bytes;
        let batch = match read.largest_batch {
            0 => broker.response_memory.batch_bytes(),
            largest => largest,
        };
        let limits = rest.iter().map(|(_, source)| source.bytes_max());
        let (count, asked) = window(limits, bytes_max.saturating_sub(before), batch);
        // Whoever holds memory does not wait for more.
        let reserved = match before {
            0 => Some(broker.response_memory.reserve(asked).await),
            _ => broker.response_memory.reserve_now(asked),
        };
        let Some(mut reserved) = reserved else { break };
        let now;
        (now, rest) = rest.split_at_mut(count);
        let found =
            join_all(now.iter_mut().map(|(_, source)| source.read(asked, before > 0))).await;
        for ((at, source), found) in now.iter().zip(found) {
            read.take(*at, source, found, (before + asked).saturating_sub(read.bytes));
        }
        reserved.shrink(read.bytes - before);
        read.reserved.add(reserved);
    }
    broker.response_memory.note_batch(read.largest_batch);
    read.with_notices(sources)
}

/// Gives equal shares of `bytes` to the partitions whose batches lie among each other on disk. If some filled the response, they would
/// run ahead of the others by more than the extent cache holds.
fn keep_in_step(sources: &mut [Source<'_>], bytes: usize) {
    let is_interleaved = |source: &Source<'_>| {
        source.is_ready() && source.partition().is_some_and(|it| it.is_interleaved())
    };
    let count @ 2.. = sources.iter().filter(|it| is_interleaved(it)).count() else { return };
    for source in sources.iter_mut().filter(|it| is_interleaved(it)) {
        source.share = (bytes / count).max(SHARE_BYTES_MIN);
    }
}

impl Read {
    /// Notes which partitions have failed or are being repaired.
    pub(super) fn with_notices(mut self, sources: &[Source<'_>]) -> Self {
        for notice in sources.iter().filter_map(|source| source.status.notice) {
            self.is_repairing |= notice == Notice::Repairing;
            self.failed |= notice != Notice::Repairing;
        }
        self
    }

    /// The records of the partition at this position in the fetch.
    pub(super) fn of(&self, position: usize) -> Option<&Records> {
        let found = self.records.binary_search_by_key(&position, |(at, _)| *at).ok()?;
        Some(&self.records[found].1)
    }

    fn is_full(&self) -> bool {
        let in_vain =
            self.largest_batch.min(self.bytes_max / LARGE_PART).max(self.bytes_max / FULL_PART);
        self.bytes > 0 && (self.full || self.bytes_max.saturating_sub(self.bytes) <= in_vain)
    }

    /// Adds the records of one partition, if they fit into the `left` bytes.
    fn take(&mut self, position: usize, source: &Source<'_>, found: Records, left: usize) {
        let Some(end) = found.end() else { return };
        let bytes = found.bytes + found.aborted.len() * ABORTED_BYTES;
        let sizes = found.batches.iter().map(|batch| batch.payload.len());
        self.largest_batch = sizes.fold(self.largest_batch, usize::max);
        // Beyond the first batch of the whole response the limits are strict.
        if self.bytes > 0 && (bytes > left || source.bytes_max() == 0) {
            self.full = true;
            return;
        }
        self.bytes += bytes;
        self.worth += found.bytes.max(if end < source.end() { source.bytes_max() } else { 0 });
        self.records.push((position, found));
    }
}
