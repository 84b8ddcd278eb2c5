//! What a bucket holds, as the writer counts it and a sweep measures it: the `m` row.
//!
//! The *weight* of entries is their size before compression at rest plus a constant for each. It follows from a log's positions and
//! indexes without I/O, and no batch is stored larger than its weight. So the weight that a bucket has lost bounds its dead bytes.

use super::record::{self, RECORD_HEADER_BYTES};
use super::rows::{join, words};

/// What an SST file adds to a value, with its prefix-compressed key.
const ROW_OVERHEAD: u64 = 16;
/// The bits of the last word below `saving_bytes`.
const FLAG_BITS: u32 = 16;

/// The weight of `entries` entries whose batches have `batch_bytes` before compression at rest.
pub(crate) fn weight(entries: u64, batch_bytes: u64) -> u64 {
    batch_bytes + entries * (RECORD_HEADER_BYTES as u64 + ROW_OVERHEAD)
}

/// `value * part / whole`, at most `value`.
pub(crate) fn share(value: u64, part: u64, whole: u64) -> u64 {
    let share = (u128::from(value) * u128::from(part)).checked_div(u128::from(whole));
    share.and_then(|share| u64::try_from(share).ok()).map_or(value, |share| share.min(value))
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct UsageRow {
    /// The weight of the entries that were written, or that the last sweep found.
    pub(crate) weight: u64,
    /// Their stored size: before block compression as the writer counts it, and after it once the bucket is swept.
    pub(crate) stored_bytes: u64,
    /// All rows written to the column family, dead or not.
    pub(crate) row_bytes: u64,
    /// The batches inside those rows; `u64::MAX` if unknown.
    pub(crate) inline_bytes: u64,
    /// An estimate of what compression saves of the batches that were written uncompressed, whether or not it has yet.
    pub(crate) saving_bytes: u64,
    pub(crate) is_swept: bool,
    /// Whether the bucket may hold records that `weight` does not cover: dead ones, or a frame's copy of other buckets' rows.
    pub(crate) has_residue: bool,
    /// Whether one of its files is damaged, so that it must be emptied and dropped.
    pub(crate) is_damaged: bool,
}

impl UsageRow {
    /// For a bucket that has no row.
    pub(crate) fn unknown(row_bytes: u64) -> Self {
        Self { row_bytes, inline_bytes: u64::MAX, has_residue: true, ..Self::default() }
    }

    pub(crate) fn is_unknown(&self) -> bool {
        self.inline_bytes == u64::MAX && !self.is_swept
    }

    /// Counts the stored size of an entry, given its value in the column family.
    pub(crate) fn add_row(&mut self, value: &[u8]) {
        let row_bytes = value.len() as u64 + ROW_OVERHEAD;
        self.row_bytes += row_bytes;
        self.stored_bytes += row_bytes;
        match record::body(value) {
            record::Body::External(pointer) => self.stored_bytes += pointer.bytes as u64,
            record::Body::Inline(_) if !record::is_batch(value) => {}
            record::Body::Inline(batch) => self.inline_bytes += batch.len() as u64,
        }
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.weight += other.weight;
        self.stored_bytes += other.stored_bytes;
        self.row_bytes += other.row_bytes;
        self.inline_bytes = self.inline_bytes.saturating_add(other.inline_bytes);
        self.has_residue |= other.has_residue;
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let flags = u64::from(self.is_swept)
            | u64::from(self.has_residue) << 1
            | u64::from(self.is_damaged) << 2
            | self.saving_bytes << FLAG_BITS;
        join([self.weight, self.stored_bytes, self.row_bytes, self.inline_bytes, flags])
    }

    pub(crate) fn decode(value: &[u8]) -> Option<Self> {
        let [weight, stored_bytes, row_bytes, inline_bytes, flags] = words(value)?;
        let (is_swept, has_residue) = (flags & 1 != 0, flags & 2 != 0);
        Some(Self {
            weight,
            stored_bytes,
            row_bytes,
            inline_bytes,
            saving_bytes: flags >> FLAG_BITS,
            is_swept,
            has_residue,
            is_damaged: flags & 4 != 0,
        })
    }
}
