//! Sections: the batches of an offset range of one partition, as they lie in a pack or a segment.
//!
//! ```text
//! object:  section | section | ... | footer
//! section: block | block | ... | index
//! block:   length u32 | batch as stored | length u32 | ...      or a zstd frame of that
//! ```
//! Invariant: an extent has the CRC of its index, and the index those of the blocks. No byte is used before its CRC matches.

mod read;
#[cfg(test)]
mod tests;
mod write;

use std::ops::Range;

use bytes::Bytes;
use jangbu_engine::batch::{self, Header, Invalid};
use jangbu_engine::{Offset, at_rest};

pub use read::{Block, SMALL_BYTES, SectionIndex, check_footer};
pub use write::{BLOCK_BYTES, BadBatch, Object, ObjectWriter, Section, SectionWriter, write_lost};

/// A larger block is never compressed, which bounds what decoding allocates.
const COMPRESSED_BYTES_MAX: usize = 2 * BLOCK_BYTES;

/// A record batch with its offset and leader epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    pub header: Header,
    /// May be compressed at rest.
    pub stored: Bytes,
}

impl Batch {
    /// Also takes a compacted batch. Does not check the batch's own CRC.
    pub fn parse(stored: Bytes) -> Result<Self, Invalid> {
        let header = if at_rest::is_compressed(&stored) {
            Header::parse_prefix(&stored)?
        } else {
            Header::parse_stored(&stored)?
        };
        Ok(Self { header, stored })
    }

    pub fn start(&self) -> i64 {
        self.header.base_offset.0
    }

    pub fn end(&self) -> i64 {
        self.header.last_offset().0.saturating_add(1)
    }
}

/// Batches without records that take `offsets`, which consumers skip.
pub fn placeholders(offsets: Range<i64>, epoch: i32) -> impl Iterator<Item = Bytes> {
    let end = offsets.end;
    offsets.step_by(i32::MAX as usize).map(move |start| {
        let mut stored = batch::placeholder(i32::try_from(end - start).unwrap_or(i32::MAX));
        batch::stamp(&mut stored, Offset(start), epoch);
        Bytes::copy_from_slice(&stored)
    })
}
