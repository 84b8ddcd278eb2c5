//! Reads the next bounded piece of a partition in either direction, from the log or through the key index.
//!
//! The log can only be read forwards and the index only backwards, so the other direction searches for a window of offsets
//! that fits one read. A gap is one chunk, which needs no read.
//!
//! Invariant: a chunk's range is not empty, adjoins the position, and has no visible record that the chunk lacks.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use jangbu_engine::{Aborted, Entry, Gaps, KeyRecord, Offset};
use jangbu_schemas::key_forms::Form;

use super::cursor::Direction;
use jangbu_broker::isolation::Isolation;
use jangbu_replication::partition::{Error, Partition, Wanted};

/// A read starts small, because most pages need little of each partition, and doubles.
const BYTES_MIN: usize = 32 << 10;
const BYTES_MAX: usize = 1 << 20;
/// Records of one read of the key index.
const INDEXED_MAX: usize = 512;

#[derive(Debug)]
pub(super) struct Chunk {
    /// The content may have records outside it.
    pub(super) range: Range<i64>,
    pub(super) content: Content,
}

#[derive(Debug)]
pub(super) enum Content {
    /// Oldest first, with the aborted transactions among them sorted by producer and first offset.
    Batches(Vec<Entry>, Vec<Aborted>),
    /// Newest first.
    Indexed(Vec<KeyRecord>),
}

/// How one partition is read.
#[derive(Debug)]
pub(super) struct Chunks {
    isolation: Isolation,
    direction: Direction,
    /// Empty unless the key index is used.
    keys: Arc<[Form]>,
    gaps: Gaps,
    bytes: usize,
    /// The offsets that the next read against the natural direction tries to cover.
    window: i64,
}

impl Chunks {
    /// `expected` is about how many records will be needed.
    pub(super) fn new(
        isolation: Isolation,
        direction: Direction,
        keys: Arc<[Form]>,
        expected: usize,
        gaps: Gaps,
    ) -> Self {
        let window = i64::try_from(expected).unwrap_or(i64::MAX).max(1);
        Self { isolation, direction, keys, gaps, bytes: BYTES_MIN, window }
    }

    /// The next chunk of the non-empty range `left`, of about `bytes_max` at most. `None` if compaction kept overtaking the read.
    pub(super) async fn next(
        &mut self,
        replica: &Partition,
        left: Range<i64>,
        bytes_max: usize,
    ) -> Result<Option<Chunk>, Error> {
        let left = adjoining(&self.gaps, self.direction, left);
        if self.gaps.count(left.clone()) == 0 {
            let content = Content::Batches(Vec::new(), Vec::new());
            return Ok(Some(Chunk { range: left, content }));
        }
        let bytes_max = self.bytes.min(bytes_max);
        self.bytes = (self.bytes * 2).min(BYTES_MAX);
        match (self.keys.is_empty(), self.direction) {
            (true, Direction::Forward) => self.log_forward(replica, left, bytes_max).await,
            (true, Direction::Backward) => self.log_backward(replica, left, bytes_max).await,
            (false, Direction::Backward) => {
                index_backward(replica, &self.keys, left).await.map(Some)
            }
            (false, Direction::Forward) => self.index_forward(replica, left).await.map(Some),
        }
    }

    async fn log_forward(
        &self,
        replica: &Partition,
        left: Range<i64>,
        bytes_max: usize,
    ) -> Result<Option<Chunk>, Error> {
        let from = Offset(left.start);
        let (batches, mut aborted) = match self.isolation {
            Isolation::ReadCommitted => {
                replica.across_repairs(|| replica.read_committed(from, bytes_max)).await?
            }
            Isolation::ReadUncommitted => {
                (replica.across_repairs(|| replica.read(from, bytes_max)).await?, Vec::new())
            }
        };
        aborted.sort_unstable_by_key(|txn| (txn.producer_id, txn.first));
        let end = batches.last().map_or(left.start, |last| last.next_offset().0.min(left.end));
        let chunk = Chunk { range: left.start..end, content: Content::Batches(batches, aborted) };
        Ok((end > left.start).then_some(chunk))
    }

    async fn log_backward(
        &mut self,
        replica: &Partition,
        left: Range<i64>,
        bytes_max: usize,
    ) -> Result<Option<Chunk>, Error> {
        let mut from = left.end.saturating_sub(self.window).max(left.start);
        loop {
            let Some(mut chunk) = self.log_forward(replica, from..left.end, bytes_max).await?
            else {
                return Ok(None);
            };
            let covered = chunk.range.end - from;
            if chunk.range.end < left.end {
                from = chunk.range.end.max(left.end - covered);
                continue;
            }
            self.window = covered.saturating_mul(2);
            if let Content::Batches(batches, _) = &chunk.content
                && let Some(first) = batches.first()
            {
                chunk.range.start = first.base_offset.0.clamp(left.start, from);
            }
            return Ok(Some(chunk));
        }
    }

    async fn index_forward(
        &mut self,
        replica: &Partition,
        left: Range<i64>,
    ) -> Result<Chunk, Error> {
        let mut end = left.start.saturating_add(self.window).min(left.end);
        loop {
            let chunk = index_backward(replica, &self.keys, left.start..end).await?;
            if chunk.range.start == left.start {
                self.window = (end - left.start).saturating_mul(2);
                return Ok(chunk);
            }
            end = chunk.range.start.min(left.start + (end - left.start) / 2);
        }
    }
}

/// The part of `left` from the position to the nearest edge of a gap. It is within one gap, or has none.
fn adjoining(gaps: &Gaps, direction: Direction, left: Range<i64>) -> Range<i64> {
    let edges = gaps.bounds().into_iter().filter(|edge| left.start < *edge && *edge < left.end);
    match direction {
        Direction::Forward => left.start..edges.min().unwrap_or(left.end),
        Direction::Backward => edges.max().unwrap_or(left.start)..left.end,
    }
}

/// The chunk begins where the read of some form has stopped short.
async fn index_backward(
    replica: &Partition,
    keys: &[Form],
    left: Range<i64>,
) -> Result<Chunk, Error> {
    let bytes_max = BYTES_MAX / keys.len().max(1);
    let wanted = Wanted { below: Offset(left.end), count_max: INDEXED_MAX, bytes_max };
    let (mut start, mut all) = (left.start, Vec::new());
    for form in keys {
        let key = Bytes::copy_from_slice(&form.bytes);
        let records = replica.history(key.clone(), wanted).await?;
        if let Some(oldest) = records.last().map(|record| record.offset)
            && oldest.0 > start
        {
            let older =
                replica.history(key, Wanted { below: oldest, count_max: 1, ..wanted }).await?;
            if older.first().is_some_and(|record| record.offset.0 >= start) {
                start = oldest.0.min(left.end - 1);
            }
        }
        all.extend(records);
    }
    all.sort_unstable_by_key(|record| Reverse(record.offset));
    all.dedup_by_key(|record| record.offset);
    Ok(Chunk { range: start..left.end, content: Content::Indexed(all) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chunk_ends_at_the_edge_of_a_gap() {
        const END: i64 = 1 << 40;
        let gaps = Gaps::from_bounds(&[5, END]);
        let forward = [0, 5, 9, END].map(|at| adjoining(&gaps, Direction::Forward, at..END + 3));
        assert_eq!(forward, [0..5, 5..END, 9..END, END..END + 3]);
        let backward = [END + 3, END, 9, 5].map(|at| adjoining(&gaps, Direction::Backward, 0..at));
        assert_eq!(backward, [END..END + 3, 5..END, 5..9, 0..5]);
    }
}
