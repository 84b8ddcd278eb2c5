//! Verifies the block checksums of an SST file without RocksDB, whose reads are served from its caches when possible.
//!
//! ```text
//! data blocks | filter, index, range deletions, properties | metaindex | footer (53 bytes)
//! block:  contents | compression type u8 | checksum u32
//! footer: checksum type u8 | marker u32 | checksum u32 | salt u32 | metaindex size u32 | padding | version u32 | magic u64
//! ```
//!
//! Invariant: only a wrong checksum is `InvalidData`. Intact bytes that do not parse are `Unsupported`, never damage.
//!
//! Source: `table/format.cc` of RocksDB, format versions 6 and 7. `db/options.rs` pins the options that this relies on.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::store::db::log_file::varint;
use crate::store::direct_io::open_uncached;
use crate::store::format;

const FOOTER_BYTES: u64 = 53;
const TRAILER_BYTES: u64 = 5;
const MAGIC: u64 = 0x88e2_41b7_85f4_cff7;
const XXH3: u8 = 4;
const LZ4: u8 = 4;
/// Direct reads are aligned to this in the file and in memory.
const ALIGN: usize = 4096;
/// The largest index that is decompressed.
const INDEX_BYTES_MAX: i32 = 256 << 20;

/// A block with its trailer, as a range of the file.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Extent {
    pub(crate) start: u64,
    pub(crate) end: u64,
}

/// A data block. Its keys are at most `last_key`, and at least `first_key` where the index has that.
#[derive(Debug)]
pub(crate) struct Block {
    pub(crate) extent: Extent,
    pub(crate) first_key: Option<Vec<u8>>,
    pub(crate) last_key: Vec<u8>,
}

/// The data blocks of a file, in order.
#[derive(Debug)]
pub(crate) struct Layout {
    pub(crate) salt: u32,
    pub(crate) blocks: Vec<Block>,
}

/// An SST file that is read past the page cache.
pub(crate) struct Reader {
    file: File,
    size: u64,
    buffer: Vec<u8>,
}

impl Reader {
    pub(crate) fn open(path: &Path, size: u64) -> io::Result<Self> {
        Ok(Self { file: open_uncached(path)?, size, buffer: Vec::new() })
    }

    pub(crate) fn read(&mut self, Extent { start, end }: Extent) -> io::Result<&[u8]> {
        if start > end || end > self.size {
            return Err(unsupported());
        }
        let from = start - start % ALIGN as u64;
        let length = |to: u64| usize::try_from(to - from).map_err(|_| unsupported());
        let (skipped, wanted) = (length(start)?, length(end)?);
        let padded = wanted.next_multiple_of(ALIGN);
        self.buffer.resize(self.buffer.len().max(padded + ALIGN), 0);
        let shift = self.buffer.as_ptr().addr().wrapping_neg() % ALIGN;
        let buffer = &mut self.buffer[shift..shift + padded];
        let mut filled = 0;
        while filled < wanted {
            let read = self.file.read_at(&mut buffer[filled..], from + filled as u64)?;
            filled += read;
            if filled < wanted && (read == 0 || !read.is_multiple_of(512)) {
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the file is truncated"));
            }
        }
        Ok(&buffer[skipped..wanted])
    }

    /// The verified and decompressed contents of a block.
    fn contents(&mut self, extent: Extent, salt: u32) -> io::Result<Vec<u8>> {
        contents(self.read(extent)?, extent.start, salt)
    }

    /// Where the properties block is.
    pub(crate) fn properties(&mut self) -> io::Result<Extent> {
        let (salt, metaindex) = self.footer()?;
        let metaindex = self.contents(metaindex, salt)?;
        let mut blocks = named_blocks(&metaindex).into_iter().flatten();
        Ok(blocks.find(|(name, _)| name == b"rocksdb.properties").ok_or_else(unsupported)?.1)
    }

    /// The id of the file's column family, and its lowest sequence number.
    pub(crate) fn origin(&mut self) -> io::Result<(u64, u64)> {
        let ((salt, _), properties) = (self.footer()?, self.properties()?);
        let (contents, mut family, mut first) = (self.contents(properties, salt)?, None, None);
        for_each_entry(&contents, |name, value| match name {
            b"rocksdb.column.family.id" => family = varint(&mut &contents[value]),
            b"rocksdb.key.smallest.seqno" => first = varint(&mut &contents[value]),
            _ => {}
        });
        family.zip(first).ok_or_else(unsupported)
    }

    /// Verifies everything but the data blocks, and lists those. The index of a bucket has `first_keys`.
    pub(crate) fn layout(&mut self, first_keys: bool) -> io::Result<Layout> {
        let (salt, metaindex) = self.footer()?;
        let metaindex = self.contents(metaindex, salt)?;
        let mut blocks = None;
        for (name, extent) in named_blocks(&metaindex).ok_or_else(unsupported)? {
            if name == b"rocksdb.index" {
                blocks = data_blocks(&self.contents(extent, salt)?, first_keys);
            } else {
                verify(self.read(extent)?, extent.start, salt)?;
            }
        }
        Ok(Layout { salt, blocks: blocks.ok_or_else(unsupported)? })
    }

    /// The salt of the file's checksums, and where its metaindex is.
    pub(crate) fn footer(&mut self) -> io::Result<(u32, Extent)> {
        let start = self.size.checked_sub(FOOTER_BYTES).ok_or(io::ErrorKind::UnexpectedEof)?;
        let mut footer = self.read(Extent { start, end: self.size })?.to_vec();
        let field = |at: usize| footer[at..].first_chunk().copied().map_or(0, u32::from_le_bytes);
        let (stored, salt, metaindex_bytes, version) = (field(5), field(9), field(13), field(41));
        footer[5..9].fill(0);
        let is_known = footer[0] == XXH3 && (6..=7).contains(&version);
        if checksum(&footer, start, salt) != Some(stored) {
            // One flipped bit can change the version or the checksum type, but not the marker as well.
            let is_foreign = footer.ends_with(&MAGIC.to_le_bytes())
                && (1..6).contains(&version)
                && footer[1..5] != [0x3e, 0, 0x7a, 0];
            return Err(if is_foreign { unsupported() } else { mismatch(start) });
        }
        let metaindex = start.checked_sub(u64::from(metaindex_bytes) + TRAILER_BYTES);
        let metaindex = metaindex.filter(|_| is_known).ok_or_else(unsupported)?;
        Ok((salt, Extent { start: metaindex, end: start }))
    }
}

/// The verified and decompressed contents of a block that was read at `offset`.
pub(crate) fn contents(block: &[u8], offset: u64, salt: u32) -> io::Result<Vec<u8>> {
    match verify(block, offset, salt)? {
        (contents, 0) => Ok(contents.to_vec()),
        (mut contents, LZ4) => {
            let size = varint(&mut contents).and_then(|size| i32::try_from(size).ok());
            let size = size.filter(|size| *size <= INDEX_BYTES_MAX).ok_or_else(unsupported)?;
            lz4::block::decompress(contents, Some(size)).map_err(|_| unsupported())
        }
        _ => Err(unsupported()),
    }
}

/// Sets the checksum of a block that will be written at `offset`.
pub(crate) fn seal(block: &mut [u8], offset: u64, salt: u32) {
    if let Some((covered, stored)) = block.split_last_chunk_mut() {
        *stored = checksum(covered, offset, salt).unwrap_or(0).to_le_bytes();
    }
}

/// Verifies a whole file on the disk. The index of a bucket has `first_keys`.
pub(crate) fn verify_file(path: &Path, size: u64, first_keys: bool) -> io::Result<()> {
    const READ_BYTES: u64 = 512 << 10;
    let mut reader = Reader::open(path, size)?;
    let layout = reader.layout(first_keys)?;
    let part = |block: &Block| block.extent.start / READ_BYTES;
    for run in layout.blocks.chunk_by(|a, b| part(a) == part(b)) {
        let (start, end) = (run[0].extent.start, run[run.len() - 1].extent.end);
        let mut rest = reader.read(Extent { start, end })?;
        for Block { extent, .. } in run {
            let length = usize::try_from(extent.end - extent.start).unwrap_or(usize::MAX);
            verify(rest.split_off(..length).unwrap_or_default(), extent.start, layout.salt)?;
        }
    }
    Ok(())
}

/// Checks a block with its trailer, read at `offset`; returns its contents and compression type.
pub(crate) fn verify(block: &[u8], offset: u64, salt: u32) -> io::Result<(&[u8], u8)> {
    let (covered, stored) = block.split_last_chunk::<4>().ok_or_else(unsupported)?;
    let (compression, contents) = covered.split_last().ok_or_else(unsupported)?;
    if checksum(covered, offset, salt).ok_or_else(unsupported)? != u32::from_le_bytes(*stored) {
        return Err(mismatch(offset));
    }
    Ok((contents, *compression))
}

/// The salt with which a block that was read at `offset` would be intact.
pub(crate) fn salt(block: &[u8], offset: u64) -> Option<u32> {
    let (covered, stored) = block.split_last_chunk()?;
    Some(u32::from_le_bytes(*stored).wrapping_sub(checksum(covered, offset, 0)?) ^ place(offset))
}

#[allow(clippy::cast_possible_truncation, reason = "the format keeps the lower 32 bits")]
fn place(offset: u64) -> u32 {
    (offset as u32).wrapping_add((offset >> 32) as u32)
}

#[allow(clippy::cast_possible_truncation, reason = "the format keeps the lower 32 bits")]
fn checksum(bytes: &[u8], offset: u64, salt: u32) -> Option<u32> {
    let (last, rest) = bytes.split_last()?;
    let hash =
        twox_hash::XxHash3_64::oneshot(rest) as u32 ^ u32::from(*last).wrapping_mul(0x6b90_83d9);
    Some(hash.wrapping_add(if salt == 0 { 0 } else { salt ^ place(offset) }))
}

/// The entries of a block, without the restart points that follow them.
pub(crate) fn entries(contents: &[u8]) -> Option<&[u8]> {
    let (rest, restarts) = contents.split_last_chunk::<4>()?;
    // The upper four bits are flags.
    let restarts = usize::try_from(u32::from_le_bytes(*restarts) & 0x0fff_ffff).ok()?;
    rest.get(..rest.len().checked_sub(restarts.checked_mul(4)?)?)
}

/// Passes each key of a block, and where its value is, to `each`.
pub(crate) fn for_each_entry(
    contents: &[u8],
    mut each: impl FnMut(&[u8], Range<usize>),
) -> Option<()> {
    let has_restarts = !contents.ends_with(&[0; 4]);
    let entries = if has_restarts { entries(contents)? } else { &[] };
    let (mut rest, mut key) = (entries, Vec::new());
    while !rest.is_empty() {
        let mut number = || usize::try_from(varint(&mut rest)?).ok();
        let (shared, unshared, value_bytes) = (number()?, number()?, number()?);
        key.truncate(shared);
        key.extend(rest.split_off(..unshared)?);
        let start = entries.len() - rest.len();
        rest.split_off(..value_bytes)?;
        each(&key, start..start + value_bytes);
    }
    Some(())
}

/// The blocks that a metaindex lists. Every entry is a restart point, so keys share no prefix.
fn named_blocks(metaindex: &[u8]) -> Option<Vec<(&[u8], Extent)>> {
    let (mut rest, mut found) = (entries(metaindex)?, Vec::new());
    while !rest.is_empty() {
        varint(&mut rest).filter(|shared| *shared == 0)?;
        let (key_bytes, value_bytes) = (varint(&mut rest)?, varint(&mut rest)?);
        let name = take(&mut rest, key_bytes)?;
        found.push((name, extent(&mut take(&mut rest, value_bytes)?)?));
    }
    Some(found)
}

/// The blocks that an index lists, which must be contiguous. Its entries have no value length.
fn data_blocks(index: &[u8], first_keys: bool) -> Option<Vec<Block>> {
    let (mut rest, mut found, mut end) = (entries(index)?, Vec::new(), 0);
    while !rest.is_empty() {
        varint(&mut rest).filter(|shared| *shared == 0)?;
        let last_key = prefixed(&mut rest)?;
        let extent = extent(&mut rest).filter(|extent| extent.start == end)?;
        let first_key = if first_keys { Some(prefixed(&mut rest)?) } else { None };
        end = extent.end;
        found.push(Block { extent, first_key, last_key });
    }
    Some(found)
}

fn extent(rest: &mut &[u8]) -> Option<Extent> {
    let (start, bytes) = (varint(rest)?, varint(rest)?);
    Some(Extent { start, end: start.checked_add(bytes)?.checked_add(TRAILER_BYTES)? })
}

fn prefixed(rest: &mut &[u8]) -> Option<Vec<u8>> {
    let bytes = varint(rest)?;
    take(rest, bytes).map(<[u8]>::to_vec)
}

fn take<'a>(rest: &mut &'a [u8], bytes: u64) -> Option<&'a [u8]> {
    rest.split_off(..usize::try_from(bytes).ok()?)
}

fn mismatch(offset: u64) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("checksum mismatch at byte {offset}"))
}

fn unsupported() -> io::Error {
    format::unknown("SST file layout")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, proptest};

    use super::*;

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(mut bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            let _ = verify(&bytes, 0, 1);
            bytes.extend([0; 4]);
            let _ = (named_blocks(&bytes), data_blocks(&bytes, true), data_blocks(&bytes, false));
        }
    }
}
