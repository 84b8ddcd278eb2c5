//! Reads and time lookups over both tiers.
//!
//! Invariants:
//! - One read returns batches of one tier, without a gap. Remote ones come with the aborted transactions of their segments.
//! - A read never waits for the store, and an offset of the remote tier is never out of range.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jangbu_base::protocol::proto::remote::Extent;
use jangbu_engine::batch::HEADER_BYTES;
use jangbu_engine::{Aborted, Entry, Offset};
use jangbu_remote::section::BLOCK_BYTES;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::cache::{Need, Unavailable};
use super::view::{View, size, within};
use crate::partition::{Error, Partition, Waiting};

/// How long [`Partition::across_loads`] waits: shorter than the timeouts of relayed requests.
const PATIENCE: Duration = Duration::from_secs(5);
/// How often it repeats the read, which keeps its miss queued.
const POLL: Duration = Duration::from_millis(250);
/// A read that is smaller than this is copied, so that a response does not pin a whole block for it.
const SHARED_BYTES_MIN: usize = 256 << 10;
/// The most blocks that read-ahead gets with one request.
const RUN_BLOCKS_MAX: usize = 8;

type Batches = (Vec<Entry>, Vec<Aborted>);

/// A remote read in progress.
struct Read {
    next: i64,
    until: i64,
    bytes: usize,
    bytes_max: usize,
    /// Only then is the rest of a block kept for the next read.
    is_scanning: bool,
    batches: Vec<Entry>,
    aborted: Vec<Aborted>,
}

impl Read {
    /// Takes what fits of `segment`. `Some` once the read is complete.
    fn gather(&mut self, view: &View<'_>, segment: &Extent) -> Result<Option<()>, Unavailable> {
        let index = view.index(segment)?;
        for (number, block) in index.blocks.iter().enumerate().skip(index.find(self.next)) {
            if block.start >= segment.end.min(view.local_start) {
                break;
            }
            let (from, batches) = (self.next, view.block(segment, &index, number)?);
            let is_whole = within(&batches, from, segment.end).iter().all(|batch| self.take(batch));
            let overlaps = |txn: &&Aborted| txn.first.0 < self.next && txn.marker.0 >= from;
            self.aborted.extend(index.aborted.iter().filter(overlaps).copied());
            if is_whole || !self.is_scanning {
                view.consume(segment, number);
            }
            if !is_whole {
                return Ok(Some(()));
            }
        }
        Ok(None)
    }

    fn take(&mut self, batch: &Entry) -> bool {
        let (bytes, end) = (batch.payload.len(), batch.next_offset().0);
        if end > self.until || (self.bytes > 0 && self.bytes + bytes > self.bytes_max) {
            return false;
        }
        // Compaction may have emptied it before the topic was tiered. The last one lets consumers reach the end.
        if bytes > HEADER_BYTES || end == self.until {
            self.bytes += bytes;
            self.batches.push(batch.clone());
        }
        self.next = end;
        true
    }

    fn finish(mut self) -> Batches {
        if self.bytes < SHARED_BYTES_MIN {
            for batch in &mut self.batches {
                batch.payload = Bytes::copy_from_slice(&batch.payload);
            }
        }
        self.aborted.sort_unstable_by_key(|txn| (txn.marker, txn.first));
        self.aborted.dedup_by_key(|txn| txn.marker);
        (self.batches, self.aborted)
    }
}

impl Partition {
    /// Reads from the tier that holds `from`. `local` reads the disk from an offset on.
    pub(in crate::partition) async fn read_either<F: Future<Output = Result<Batches, Error>>>(
        &self,
        mut from: Offset,
        until: Offset,
        bytes_max: usize,
        local: impl Fn(Offset) -> F,
    ) -> Result<Batches, Error> {
        loop {
            if !self.is_remote(from) {
                let read = local(from).await;
                // Local retention may have overtaken the read.
                if !self.is_remote(from) {
                    return read;
                }
            }
            if let Some(view) = self.remote_view().filter(|view| view.tier.start <= from.0) {
                let local_start = Offset(view.local_start);
                match self.read_remote(view, from, until, bytes_max)? {
                    Some(read) => return Ok(read),
                    None => from = from.max(local_start),
                }
            }
        }
    }

    /// `None` if compaction has left no record up to the local start.
    fn read_remote(
        &self,
        view: View<'_>,
        Offset(from): Offset,
        Offset(until): Offset,
        bytes_max: usize,
    ) -> Result<Option<Batches>, Unavailable> {
        let (batches, aborted) = (Vec::new(), Vec::new());
        let is_scanning = self.progress.tier.streams.lock().is_scanning(from);
        let mut read =
            Read { next: from, until, bytes: 0, bytes_max, is_scanning, batches, aborted };
        let mut gather = |segment: &Extent| read.gather(&view, segment);
        let result = view.search(&view.tier.extents, from, &|_| true, &mut gather);
        let has_batches = read.bytes > 0;
        match result {
            Ok(None) if !has_batches => return view.check_contiguous(from).map(|()| None),
            Err(error @ Unavailable::Failed(_)) if !has_batches => return Err(error),
            _ => {}
        }
        let depth = self.progress.tier.streams.lock().note(from, has_batches.then_some(read.next));
        self.read_remote_ahead(&View { need: Need::Ahead, ..view }, read.next, depth);
        match result {
            Err(error) if !has_batches => Err(error),
            _ => Ok(Some(read.finish())),
        }
    }

    /// Loads about `depth` blocks from `from` on, and the indexes for as many again.
    fn read_remote_ahead(&self, view: &View<'_>, from: i64, depth: usize) {
        let (cache, depth) = (&self.disk.remote.blocks, depth.min(self.disk.remote.depth_max()));
        // Looking up blocks would also protect them from eviction, while their reader waits for memory.
        if depth == 0 || cache.is_contended() {
            return;
        }
        let (mut blocks, mut bytes) = (0, 0_usize);
        let run_bytes = (RUN_BLOCKS_MAX.min(depth) * BLOCK_BYTES).min(cache.capacity / 12);
        let mut visit = |segment: &Extent| {
            if let Ok(index) = view.index(segment) {
                let largest = index
                    .blocks
                    .iter()
                    .map(|block| size(block.bytes))
                    .fold(BLOCK_BYTES, usize::max);
                let run = (run_bytes / largest).max(1);
                let end = index.blocks.partition_point(|block| block.start < view.local_start);
                let mut first = index.find(from);
                while first < end {
                    // Aligned, so that the window advances by whole runs.
                    let next = (first + 1).next_multiple_of(run).min(end);
                    let sizes = index.blocks[first..next].iter().map(|block| size(block.bytes));
                    bytes = sizes.fold(bytes, usize::saturating_add);
                    if blocks < depth && bytes <= cache.capacity / 4 * 3 {
                        view.read_ahead(segment, &index, first..next);
                    }
                    (blocks, first) = (blocks + next - first, next);
                }
            } else {
                blocks += size(segment.bytes >> 20) + 1;
                bytes = bytes.saturating_add(size(segment.bytes));
            }
            Ok((blocks >= 2 * depth).then_some(()))
        };
        // The read that needs these blocks meets any error again.
        let _ = view.search(&view.tier.extents, from, &|_| true, &mut visit);
    }

    /// The first batch of the remote tier from `from` on that has a record at `timestamp` or later.
    pub(in crate::partition) async fn find_remote_timestamp(
        &self,
        timestamp: i64,
        from: Offset,
    ) -> Result<Option<Entry>, Error> {
        self.search_remote(|view| view.find_timestamp(timestamp, from.0)).await
    }

    /// The first batch with the largest timestamp of the remote tier, if that reaches `floor`.
    pub(in crate::partition) async fn find_remote_max_timestamp(
        &self,
        floor: i64,
    ) -> Result<Option<Entry>, Error> {
        match self.search_remote(|view| view.max_timestamp(&view.tier.extents, floor)).await? {
            Some(max) => self.find_remote_timestamp(max, Offset(0)).await,
            None => Ok(None),
        }
    }

    pub(super) async fn search_remote<T>(
        &self,
        search: impl Fn(&View<'_>) -> Result<Option<T>, Unavailable>,
    ) -> Result<Option<T>, Error> {
        let attempt = || self.remote_view().map_or(Ok(None), |view| search(&view));
        self.across_loads(|| std::future::ready(attempt().map_err(Error::Remote))).await
    }

    /// Repeats `read` while its records are being loaded from the store, for at most [`PATIENCE`].
    pub(in crate::partition) async fn across_loads<T, F: Future<Output = Result<T, Error>>>(
        &self,
        read: impl Fn() -> F,
    ) -> Result<T, Error> {
        let deadline = Instant::now() + PATIENCE;
        let mut waiting: Option<(Waiting, Arc<Notify>)> = None;
        loop {
            match read().await {
                Err(Error::Remote(Unavailable::Loading)) if Instant::now() < deadline => {}
                result => return result,
            }
            if let Some((_, notify)) = &waiting {
                let _ = tokio::time::timeout(POLL, notify.notified()).await;
            } else {
                // The load may have ended before this, so the read is repeated first.
                let notify = Arc::default();
                waiting = Some((Waiting::new(Arc::clone(&self.progress), &notify), notify));
            }
        }
    }
}
