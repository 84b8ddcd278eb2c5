//! A piece of the log as a share group sees it, kept briefly so that the members who share it read it once.
//!
//! Invariant: an offset that a chunk covers and that is in none of its runs has nothing to deliver. It is a marker, was
//! compacted away, or was aborted under `read_committed`. A read that fails or returns nothing covers no offset.

use std::ops::{ControlFlow, Range};
use std::sync::Arc;
use std::time::Duration;

use jangbu_base::platform::spawn_blocking;
use jangbu_broker::isolation::Isolation;
use jangbu_engine::{Aborted, Entry, Offset};
use jangbu_replication::partition::{Error, Partition};
use jangbu_wire::batch::{HEADER_BYTES, Header};
use jangbu_wire::records::{SCANNED_BYTES_MAX, scan};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::window::length;

/// How long a chunk is kept after its read.
const LIFETIME: Duration = Duration::from_secs(2);
/// The gaps of a batch with more runs than this are left for clients to report.
const BATCH_RUNS_MAX: usize = 1 << 16;

/// Consecutive records of one batch.
#[derive(Debug)]
struct Run {
    offsets: Range<i64>,
    batch: usize,
}

#[derive(Debug)]
pub(super) struct Chunk {
    pub(super) offsets: Range<i64>,
    batches: Vec<Entry>,
    runs: Vec<Run>,
    bytes: usize,
}

impl Chunk {
    /// Reads at least one batch, unless none can be read now. `recoding` bounds concurrent decompression.
    pub(super) async fn read(
        log: &Partition,
        isolation: Isolation,
        from: i64,
        bytes_max: usize,
        recoding: &Semaphore,
    ) -> Result<Self, Error> {
        let (batches, aborted) = match isolation {
            Isolation::ReadCommitted => log.read_committed(Offset(from), bytes_max).await?,
            Isolation::ReadUncommitted => (log.read(Offset(from), bytes_max).await?, Vec::new()),
        };
        let needs_decompression = |batch: &Entry| {
            Header::parse_stored(&batch.payload)
                .is_ok_and(|header| header.is_thinned() && header.codec() != 0)
        };
        if !batches.iter().any(needs_decompression) {
            return Ok(Self::new(from, batches, aborted));
        }
        let _permit = recoding.acquire().await;
        spawn_blocking(move || Self::new(from, batches, aborted)).await.map_err(|_| Error::Stopped)
    }

    pub(super) fn new(from: i64, batches: Vec<Entry>, mut aborted: Vec<Aborted>) -> Self {
        aborted.sort_unstable_by_key(|txn| (txn.producer_id, txn.marker));
        let mut runs = Vec::with_capacity(batches.len());
        for (batch, entry) in batches.iter().enumerate() {
            let present = match Header::parse_stored(&entry.payload) {
                Ok(header) if !is_deliverable(&header, &aborted) => continue,
                Ok(header) if header.is_thinned() => present_offsets(&header, entry),
                _ => None,
            };
            match present {
                Some(present) => {
                    runs.extend(present.into_iter().map(|offsets| Run { offsets, batch }))
                }
                None => {
                    runs.push(Run { offsets: entry.base_offset.0..entry.next_offset().0, batch })
                }
            }
        }
        let start = batches.first().map_or(from, |first| first.base_offset.0.min(from));
        let end = batches.last().map_or(from, |last| last.next_offset().0);
        let bytes = batches.iter().map(|batch| batch.payload.len()).sum();
        Self { offsets: start..end, batches, runs, bytes }
    }

    /// The first run of records that ends after `offset`, and its batch.
    pub(super) fn records_from(&self, offset: i64) -> Option<(Range<i64>, &Entry)> {
        let run = self.runs.get(self.runs.partition_point(|run| run.offsets.end <= offset))?;
        Some((run.offsets.clone(), &self.batches[run.batch]))
    }

    /// The bytes that were read for each record, if there is any.
    pub(super) fn record_bytes(&self) -> Option<usize> {
        let records: u64 = self.runs.iter().map(|run| length(&run.offsets)).sum();
        Some(self.bytes.checked_div(usize::try_from(records).ok()?)? + 1)
    }
}

/// `aborted` is sorted by producer and marker.
pub(super) fn is_deliverable(header: &Header, aborted: &[Aborted]) -> bool {
    let (producer, offset) = (header.producer_id, header.base_offset);
    let next = aborted
        .get(aborted.partition_point(|txn| (txn.producer_id, txn.marker) < (producer, offset)));
    let is_aborted = header.is_transactional()
        && next.is_some_and(|txn| txn.producer_id == producer && txn.first <= offset);
    header.record_count > 0 && !header.is_control() && !is_aborted
}

/// The offsets that compaction has left in a batch, if they can be told.
fn present_offsets(header: &Header, batch: &Entry) -> Option<Vec<Range<i64>>> {
    let (mut runs, mut is_usable) = (Vec::<Range<i64>>::new(), true);
    let body = batch.payload.get(HEADER_BYTES..)?;
    let scanned =
        scan(header.codec(), body, header.record_count, SCANNED_BYTES_MAX, |_, record| {
            let offset = batch.base_offset.0.saturating_add(record.head.offset_delta);
            let floor = runs.last().map_or(batch.base_offset.0, |run| run.end);
            is_usable =
                (floor..batch.next_offset().0).contains(&offset) && runs.len() < BATCH_RUNS_MAX;
            match runs.last_mut() {
                _ if !is_usable => return ControlFlow::Break(()),
                Some(run) if run.end == offset => run.end += 1,
                _ => runs.push(offset..offset + 1),
            }
            ControlFlow::Continue(())
        });
    (scanned.is_ok() && is_usable).then_some(runs)
}

#[derive(Debug)]
struct Kept {
    chunk: Chunk,
    isolation: Isolation,
    since: Instant,
    _memory: OwnedSemaphorePermit,
}

/// The latest chunk that was read for new records, and the latest for redeliveries.
#[derive(Debug, Default)]
pub(super) struct Chunks([Option<Kept>; 2]);

impl Chunks {
    pub(super) fn get(&self, offset: i64, isolation: Isolation) -> Option<&Chunk> {
        let kept = self.0.iter().flatten().filter(|kept| kept.isolation == isolation);
        kept.map(|kept| &kept.chunk).find(|chunk| chunk.offsets.contains(&offset))
    }

    /// Keeps `chunk` if `budget` has a permit for each of its bytes.
    pub(super) fn keep(
        &mut self,
        chunk: Chunk,
        isolation: Isolation,
        is_redelivery: bool,
        budget: &Arc<Semaphore>,
    ) {
        let slot = &mut self.0[usize::from(is_redelivery)];
        *slot = None;
        let bytes = chunk.bytes + size_of_val(&*chunk.batches) + size_of_val(&*chunk.runs);
        if let Ok(bytes) = u32::try_from(bytes)
            && let Ok(memory) = Arc::clone(budget).try_acquire_many_owned(bytes)
        {
            *slot = Some(Kept { chunk, isolation, since: Instant::now(), _memory: memory });
        }
    }

    pub(super) fn expire(&mut self) {
        for slot in &mut self.0 {
            slot.take_if(|kept| kept.since.elapsed() >= LIFETIME);
        }
    }
}
