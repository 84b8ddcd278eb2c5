//! A marker states the first sequence number that replay needs, which shows a missing segment. It starts each segment, and ends
//! each checkpoint. To RocksDB it is an empty write batch.
//!
//! ```text
//! sequence u64, little-endian | count u32 = 0 | 3 (log data) | length 8 | needed u64
//! ```

pub(crate) const BYTES: usize = 22;
const MIDDLE: [u8; 6] = [0, 0, 0, 0, 3, 8];

pub(super) fn encode(sequence: u64, needed: u64) -> Vec<u8> {
    [&sequence.to_le_bytes()[..], &MIDDLE, &needed.to_be_bytes()].concat()
}

/// The sequence number that `record` states as needed, if it is a marker.
pub(crate) fn decode(record: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(record.get(8..)?.strip_prefix(&MIDDLE)?.try_into().ok()?))
}
