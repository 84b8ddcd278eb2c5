//! Finds the blocks of a damaged SST file, and the rows of a damaged block. No I/O.
//!
//! ```text
//! row:   shared key bytes u8 | other key bytes u8 | value bytes varint | rest of the 20-byte internal key | value
//! block: rows | position of each restart point u32 | their count u32 | trailer, or: size varint | zstd frame of that | trailer
//! ```
//!
//! Invariant: a row is never searched for, because a record may contain bytes that look like one. It starts a block, follows a row
//! whose size is proven, or is a restart point. Without an index, a block follows another or has the file's salt, which producers do
//! not know.
//!
//! Source: `table/block_based/block_builder.cc` of RocksDB.

use std::collections::BTreeSet;
use std::ops::Range;

use zstd::zstd_safe;

use super::{Key, SEARCH_BYTES};
use crate::encoding::keys::DATA_KEY_BYTES;
use crate::store::db::log_file::varint;
use crate::store::{sst, write_batch};

/// A data key with RocksDB's sequence number and value type.
const INTERNAL_KEY_BYTES: usize = DATA_KEY_BYTES + 8;
const TRAILER_BYTES: usize = 5;
/// No row starts later in its block.
const LAST_ROW_AT_MAX: usize = 1 << 20;
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

pub(super) type Each<'a> = dyn FnMut(Key, &[u8]) + 'a;

/// The key, the value and the size of what may be a row at the start of `bytes`. `key` is that of the row before it.
fn row(bytes: &[u8], mut key: Key) -> Option<(Key, &[u8], usize)> {
    let (lengths, mut rest) = bytes.split_first_chunk::<2>()?;
    let [shared, own] = lengths.map(usize::from);
    if shared + own != INTERNAL_KEY_BYTES {
        return None;
    }
    let value_bytes = usize::try_from(varint(&mut rest)?).ok()?;
    key.iter_mut().skip(shared).zip(rest.split_off(..own)?).for_each(|(to, from)| *to = *from);
    let value = rest.split_off(..value_bytes)?;
    Some((key, value, bytes.len() - rest.len()))
}

/// The zstd frame of a compressed block, and where it ends.
fn frame(block: &[u8]) -> Option<(&[u8], usize)> {
    let mut rest = block;
    varint(&mut rest).filter(|_| rest.starts_with(&ZSTD_MAGIC))?;
    let frame = rest.split_off(..zstd_safe::find_frame_compressed_size(rest).ok()?)?;
    Some((frame, block.len() - rest.len()))
}

fn decompress(frame: &[u8]) -> Option<Vec<u8>> {
    let size =
        zstd_safe::get_frame_content_size(frame).ok()?.filter(|size| *size <= SEARCH_BYTES)?;
    zstd::bulk::decompress(frame, usize::try_from(size).ok()?).ok()
}

/// Passes on the entries from `at` on for as long as their sizes are proven. Returns where that ends.
fn follow(contents: &[u8], mut at: usize, each: &mut Each<'_>) -> usize {
    let mut previous = Key::default();
    while let Some((key, value, size)) = row(&contents[at..], previous) {
        // A deletion has no value.
        if !value.is_empty() {
            if write_batch::entry(&key, value).is_none() {
                break;
            }
            each(key, value);
            if !write_batch::proves_size(&key, value) {
                break;
            }
        }
        (previous, at) = (key, at + size);
    }
    at
}

/// Passes on the entries of a block whose header CRC holds. `is_exact` says that `block` ends with the block's trailer.
/// Returns whether all rows were read in one run.
pub(super) fn entries(block: &[u8], is_exact: bool, each: &mut Each<'_>) -> bool {
    let unpacked = frame(block).and_then(|(frame, _)| decompress(frame));
    let stored = &block[..block.len().saturating_sub(if is_exact { TRAILER_BYTES } else { 0 })];
    let contents = unpacked.as_deref().unwrap_or(stored);
    let mut reached = follow(contents, 0, each);
    let is_complete = reached > 0 && contents[reached..].starts_with(&[0; 4]);
    if let Some(rows) = sst::entries(contents).filter(|_| is_exact || unpacked.is_some()) {
        let points = contents[rows.len()..contents.len() - 4].as_chunks().0;
        for at in points.iter().map(|point| u32::from_le_bytes(*point) as usize) {
            if at > reached && rows.get(at) == Some(&0) {
                reached = follow(rows, at, each);
            }
        }
    }
    is_complete
}

/// The size of what may be a block at the start of `bytes`.
fn size(bytes: &[u8]) -> Option<usize> {
    let mut end = frame(bytes).map_or(0, |(_, end)| end);
    if end == 0 && bytes.first() == Some(&0) {
        while let Some((.., size)) = row(&bytes[end..], Key::default()) {
            end = (end <= LAST_ROW_AT_MAX).then_some(end + size)?;
        }
        // The count is the first word that equals its own index: a row takes more bytes than a word.
        let words = bytes[end..].as_chunks().0.iter().take(end).map(|it| u32::from_le_bytes(*it));
        let mut words = (0..).zip(words).skip(1);
        end += 4 * (words.find(|(at, word)| *at == *word & 0x0fff_ffff)?.0 as usize + 1);
    }
    Some(end + TRAILER_BYTES).filter(|size| end > 0 && *size <= bytes.len())
}

/// A pass over a file without an index.
#[derive(Debug)]
pub(super) struct Walk {
    /// Those of the footer and of the blocks so far. A damaged block adds one that no other has.
    salts: BTreeSet<u32>,
    is_at_block: bool,
}

impl Walk {
    pub(super) fn new(salt: Option<u32>) -> Self {
        Self { salts: salt.into_iter().collect(), is_at_block: true }
    }

    /// Passes on each block of `bytes`, which were read at `offset`, with whether its end is exact. Returns the bytes that are done;
    /// unless `is_last`, the next piece starts there.
    pub(super) fn piece(
        &mut self,
        (bytes, offset): (&[u8], u64),
        is_last: bool,
        mut each: impl FnMut(Range<usize>, bool),
    ) -> usize {
        let mut at = 0;
        while at < bytes.len() {
            let block = size(&bytes[at..]).map(|size| at..at + size);
            if block.is_none() && self.is_at_block && at > 0 && !is_last {
                break;
            }
            let salt = block.clone().and_then(|it| sst::salt(&bytes[it], offset + at as u64));
            let is_exact = block.clone().zip(salt).filter(|(block, salt)| {
                self.salts.contains(salt)
                    || (self.is_at_block && entries(&bytes[block.clone()], false, &mut |_, _| ()))
            });
            if let Some((block, salt)) = is_exact {
                self.salts.insert(salt);
                (at, self.is_at_block) = (block.end, true);
                each(block, true);
                continue;
            }
            if std::mem::take(&mut self.is_at_block) {
                each(at..at + follow(&bytes[at..], 0, &mut |_, _| ()), false);
            }
            at += 1;
        }
        at
    }
}
