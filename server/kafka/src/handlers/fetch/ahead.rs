//! What the next request is likely to get, read from the disk while this response is on its way.
//!
//! A client that catches up asks again for the same partitions, where the response before has ended. So the pieces that
//! would fill the next response are read: in the order of this request, or, when a session keeps the order, what was
//! not served first.
//!
//! Not here: what bounds the pieces over all clients (`server/replication/src/partition/prefetch.rs`).

use jangbu_engine::Offset;

use super::read::{Read, Records};
use super::source::Source;

/// A response with fewer bytes than this comes from near the ends of the logs.
const CATCHING_UP_BYTES_MIN: usize = 256 << 10;
/// Read ahead of one partition at a time, at most.
const PIECE_BYTES_MAX: usize = 4 << 20;
/// The least that memory is set aside for.
const PIECE_BYTES_MIN: usize = 16 << 10;
/// How far one fetch looks ahead, cached batches included.
const WINDOW_BYTES: usize = 24 << 20;
/// Few partitions are read in larger pieces than they are asked for: so much for all of them.
const FEW_BYTES: usize = 8 << 20;

/// Begins to read what follows `read`, as long as there is memory. `rotates`: what was served comes last in the next request.
pub(super) fn read_ahead(read: &Read, sources: &[Source<'_>], rotates: bool) {
    if read.bytes < CATCHING_UP_BYTES_MIN {
        return;
    }
    let ready = sources.iter().enumerate().filter(|(_, source)| source.is_ready());
    let mut next: Vec<_> =
        ready.map(|(at, source)| (source, read.of(at).and_then(Records::end))).collect();
    let served =
        next.iter().filter_map(|(source, end)| Some((*end)?.0 - source.fetch.fetch_offset));
    let record_bytes = read.bytes / usize::try_from(served.sum::<i64>()).unwrap_or(1).max(1) + 1;
    let few = FEW_BYTES / next.len().max(1);
    if rotates {
        next.sort_by_key(|(_, end)| end.is_some());
    }
    let mut left = WINDOW_BYTES;
    for (source, end) in next {
        let from = end.unwrap_or(Offset(source.fetch.fetch_offset));
        let Some(partition) = source.partition().filter(|_| from < source.end()) else { continue };
        // One batch at least is read, and memory must be set aside for it.
        let bytes_max = source.bytes_max().max(few).min(PIECE_BYTES_MAX).max(read.largest_batch);
        let enough = bytes_max - source.bytes_max().min(bytes_max) / 2;
        // Memory is set aside for what there can be.
        let records = usize::try_from(source.end().0 - from.0).unwrap_or(usize::MAX);
        let lag = records.saturating_mul(record_bytes).saturating_add(PIECE_BYTES_MIN);
        let bytes_max = bytes_max.min(lag.saturating_add(lag / 4));
        if left == 0 || !partition.prefetch(from, enough, bytes_max) {
            return;
        }
        left = left.saturating_sub(bytes_max);
    }
}
