//! The disk space that a batch may take. Every byte counts twice: in the write-ahead log and in an SST file.

use crate::encoding::batch::{HEADER_BYTES, Header};
use crate::encoding::records::codec;

/// The key, header and index rows of a Raft entry.
const ENTRY_BYTES: u64 = 128;
/// A key index row without the record's key and inline value, and the most that those add (`engine/FORMAT.md`).
const ROW_BYTES: u64 = 48;
const ROW_CONTENT_BYTES_MAX: u64 = 2 * 1024 + 32 + 256;
/// A compressed batch is measured only if its upper bound exceeds this part of the available space.
const AVAILABLE_PARTS: u64 = 256;

/// Space per byte that a compaction step reads.
pub const CLEANING_FACTOR: u64 = 2;
/// Space per byte that an indexing step reads. Rows can be many times a compressed batch.
pub const INDEXING_FACTOR: u64 = 64;

/// The cost of a batch in its stored form, with its key index rows if the topic is `keyed`.
pub(super) fn of_batch(batch: &[u8], keyed: bool, available: impl FnOnce() -> u64) -> u64 {
    let rows = if keyed { row_bytes(batch, available()) } else { 0 };
    2 * (ENTRY_BYTES + batch.len() as u64 + rows)
}

fn row_bytes(batch: &[u8], available: u64) -> u64 {
    let (Ok(header), Some(body)) = (Header::parse_prefix(batch), batch.get(HEADER_BYTES..)) else {
        return 0;
    };
    let count = u64::try_from(header.record_count).unwrap_or(0);
    let bound = (count * ROW_CONTENT_BYTES_MAX).min(codec::DECOMPRESSED_BYTES_MAX);
    let content = match header.codec() {
        // The header has the original size, also if the batch is compressed at rest.
        0 => bound.min(header.batch_bytes as u64),
        _ if bound <= available / AVAILABLE_PARTS => bound,
        number => codec::decompress_within(number, body, bound.min(available))
            .map_or(bound, |records| records.len() as u64),
    };
    count * ROW_BYTES + content
}
