//! RocksDB's log format, which WAL files and the MANIFEST share. Source: `db/log_format.h`.
//!
//! ```text
//! fragment: masked crc32c u32 | length u16 | type u8 | file number u32, if recyclable | bytes
//! ```
//! Integers are little-endian. No fragment crosses a block boundary.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use jangbu_wire::varint::unsigned_varint;

use crate::store::format;
use crate::store::read_error::is_file_damage;

/// A reader skips zeros up to the end of a block.
pub(crate) const BLOCK_BYTES: usize = 32 << 10;
const PAGE_BYTES: usize = 4 << 10;
const HEADER_BYTES: usize = 7;
pub(crate) const RECYCLABLE_HEADER_BYTES: usize = 11;
const FULL: u8 = 1;
const FIRST: u8 = 2;
const MIDDLE: u8 = 3;
const LAST: u8 = 4;
const MASK: u32 = 0xa282_ead8;
/// Of CRC-32C, reflected.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// A record, or what is left of one.
#[derive(Debug, Default)]
pub(crate) struct Record {
    pub(crate) bytes: Vec<u8>,
    /// Whether it has all its fragments, and they match their checksums.
    pub(crate) is_whole: bool,
    /// Whether it was found by a search behind damage. It could then be part of another record's payload.
    pub(crate) is_searched: bool,
    /// The position and the right value of each byte in which a single flipped bit was corrected.
    pub(crate) corrections: Vec<(u64, u8)>,
    /// How many of its first bytes are known to be where they were written.
    placed_bytes: usize,
    /// Whether the next fragment would continue those.
    is_placed: bool,
}

impl Record {
    /// Its start, for as long as no byte is missing or comes from elsewhere. These bytes may still be damaged.
    pub(crate) fn in_place(&self) -> &[u8] {
        &self.bytes[..self.placed_bytes]
    }

    fn extend(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
        if self.is_placed {
            self.placed_bytes = self.bytes.len();
        }
    }
}

/// The path of the WAL file with this number.
pub(crate) fn wal_path(store: &Path, number: u64) -> PathBuf {
    store.join(format!("{number:06}.log"))
}

/// The inverse of [`wal_path`]; `None` for any other file.
pub(crate) fn wal_number(path: &Path) -> Option<u64> {
    path.file_name()?.to_str()?.strip_suffix(".log")?.parse().ok()
}

/// The number of a WAL file, as its fragments have it; `None` for a MANIFEST.
pub(crate) fn number(path: &Path) -> Option<[u8; 4]> {
    wal_number(path)?.to_le_bytes().first_chunk().copied()
}

/// Passes on all records, intact or not. Pages that cannot be read count as zeros. Fails at an intact fragment of an unknown type.
pub(crate) fn scan(path: &Path, each: impl FnMut(Record)) -> io::Result<()> {
    let file = match File::open(path) {
        Err(error) if is_file_damage(&error) => return Ok(()),
        opened => opened?,
    };
    let mut scan = Scan { number: number(path), record: Record::default(), each };
    let (size, mut block) = (file.metadata()?.len(), vec![0; BLOCK_BYTES]);
    for start in (0..size).step_by(BLOCK_BYTES) {
        block.truncate(usize::try_from(size - start).unwrap_or(BLOCK_BYTES));
        if file.read_exact_at(&mut block, start).is_err() {
            for (page, at) in block.chunks_mut(PAGE_BYTES).zip((start..).step_by(PAGE_BYTES)) {
                match file.read_exact_at(page, at) {
                    Err(error) if is_file_damage(&error) => page.fill(0),
                    read => read?,
                }
            }
        }
        scan.block(&mut block, start)?;
    }
    scan.end_record(false);
    Ok(())
}

/// Whether RocksDB would meet a fragment of a recyclable type in this MANIFEST. It tests the type before the checksum, and then
/// reads that fragment again forever (`Reader::ReadPhysicalRecord`).
pub(super) fn has_recyclable(manifest: &[u8]) -> bool {
    manifest.chunks(BLOCK_BYTES).any(|mut rest| {
        while let Some((_, bytes)) = fragment(rest, None) {
            rest = &rest[HEADER_BYTES + bytes.len()..];
        }
        matches!(rest.get(HEADER_BYTES - 1), Some(5..=8 | 11 | 131))
    })
}

/// The first record of a WAL file, if it is intact and has exactly `bytes`.
pub(super) fn first_record(path: &Path, bytes: usize) -> Option<Vec<u8>> {
    let mut start = vec![0; RECYCLABLE_HEADER_BYTES + bytes];
    File::open(path).ok()?.read_exact_at(&mut start, 0).ok()?;
    let (kind, record) = fragment(&start, number(path))?;
    (kind == FULL && record.len() == bytes).then(|| record.to_vec())
}

struct Scan<F> {
    number: Option<[u8; 4]>,
    record: Record,
    each: F,
}

impl<F: FnMut(Record)> Scan<F> {
    fn block(&mut self, block: &mut [u8], start: u64) -> io::Result<()> {
        let (number, mut at, mut is_searched, mut correction) = (self.number, 0, false, None);
        while block.len() - at >= header_bytes(number) {
            let rest = &mut block[at..];
            if let Some((kind, bytes)) = fragment(rest, number) {
                if matches!(kind, FULL | FIRST) {
                    self.end_record(false);
                    (self.record.is_whole, self.record.is_placed) = (true, !is_searched);
                }
                self.record.extend(bytes);
                self.record.is_searched |= is_searched;
                self.record.corrections.extend(correction.take());
                if matches!(kind, FULL | LAST) {
                    self.end_record(true);
                }
                at += header_bytes(number) + bytes.len();
            } else if let Some(kind) = unknown_type(rest, number, start + at as u64 == 0)
                && !is_searched
            {
                return Err(format::unknown(format_args!("log record type {kind}")));
            } else if let Some(byte) = correct(rest, number) {
                correction = Some((start + (at + byte) as u64, rest[byte]));
            } else {
                let is_own = |header: &[u8]| number.is_some_and(|it| header.ends_with(&it));
                let mut headers = rest.windows(RECYCLABLE_HEADER_BYTES).enumerate();
                let has_header = headers.next().is_some_and(|(_, header)| is_own(header));
                let next = headers
                    .find(|(at, header)| is_own(header) && fragment(&rest[*at..], number).is_some())
                    .map_or(rest.len(), |(at, _)| at);
                // Up to the next intact fragment, those that kept their header follow each other.
                let stated = stated_end(rest, number).filter(|end| has_header && *end <= next);
                let next = stated.unwrap_or(next);
                let kind = rest[HEADER_BYTES - 1].wrapping_sub(LAST);
                if has_header && matches!(kind, FULL | FIRST) {
                    self.end_record(false);
                    self.record.is_placed = !is_searched;
                }
                if let Some(bytes) = rest.get(RECYCLABLE_HEADER_BYTES..next).filter(|_| has_header)
                {
                    self.record.extend(bytes);
                }
                is_searched |= stated.is_none();
                self.record.is_placed &= !is_searched;
                (self.record.is_whole, at) = (false, at + next);
            }
        }
        Ok(())
    }

    fn end_record(&mut self, has_end: bool) {
        let record = std::mem::take(&mut self.record);
        // A MANIFEST has empty records.
        if !record.bytes.is_empty() || !record.corrections.is_empty() {
            (self.each)(Record { is_whole: record.is_whole && has_end, ..record });
        }
    }
}

fn header_bytes(number: Option<[u8; 4]>) -> usize {
    if number.is_some() { RECYCLABLE_HEADER_BYTES } else { HEADER_BYTES }
}

fn stated_end(rest: &[u8], number: Option<[u8; 4]>) -> Option<usize> {
    Some(header_bytes(number) + usize::from(u16::from_le_bytes(*rest.get(4..)?.first_chunk()?)))
}

/// Whether a WAL file has a fragment of its own, intact or not, behind the one that ends at `end`.
pub(super) fn continues(path: &Path, end: u64) -> io::Result<bool> {
    let mut header = [0; RECYCLABLE_HEADER_BYTES];
    let next_block = end.next_multiple_of(BLOCK_BYTES as u64);
    let at = if next_block - end < header.len() as u64 { next_block } else { end };
    match File::open(path)?.read_exact_at(&mut header, at) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
        read => read.map(|()| number(path).is_some_and(|number| header.ends_with(&number))),
    }
}

/// The type and the contents of the intact fragment at the start of `rest`.
fn fragment(rest: &[u8], number: Option<[u8; 4]>) -> Option<(u8, &[u8])> {
    let covered = rest.get(HEADER_BYTES - 1..stated_end(rest, number)?)?;
    let (kind, bytes) = match number {
        Some(number) => (covered[0].checked_sub(LAST)?, covered[1..].strip_prefix(&number)?),
        None => (covered[0], &covered[1..]),
    };
    ((FULL..=LAST).contains(&kind) && rest.starts_with(&checksum(covered))).then_some((kind, bytes))
}

/// The type of the fragment at the start of `rest`, if that is intact and of none of the types 1 to 8. In a WAL file it must have the
/// file's number or be the first, because anything can follow the last record of a recycled file.
fn unknown_type(rest: &[u8], number: Option<[u8; 4]>, is_first: bool) -> Option<u8> {
    let kind = rest.get(HEADER_BYTES - 1).copied().filter(|kind| *kind > 2 * LAST)?;
    let is_intact = |number| {
        let covered = stated_end(rest, number).and_then(|end| rest.get(HEADER_BYTES - 1..end));
        covered.is_some_and(|covered| rest.starts_with(&checksum(covered)))
    };
    let is_own = number.is_none_or(|number| rest[HEADER_BYTES..].starts_with(&number));
    ((is_own && is_intact(number)) || (is_first && is_intact(None))).then_some(kind)
}

/// Flips the one bit that makes the fragment at the start of `rest` intact, and returns the position of its byte. Up to the size
/// of a block, CRC-32C tells all single-bit errors from each other and from all double-bit errors.
fn correct(rest: &mut [u8], number: Option<[u8; 4]>) -> Option<usize> {
    let is_own = number.is_none_or(|number| rest[HEADER_BYTES..].starts_with(&number));
    let in_contents = if is_own { flipped_bit(rest, number) } else { None };
    for bit in in_contents.into_iter().chain(0..8 * header_bytes(number)) {
        rest[bit / 8] ^= 1 << (bit % 8);
        if fragment(rest, number).is_some() {
            return Some(bit / 8);
        }
        rest[bit / 8] ^= 1 << (bit % 8);
    }
    None
}

/// A CRC is linear: a flipped bit changes it by a value that depends only on the bit's distance from the end.
fn flipped_bit(rest: &[u8], number: Option<[u8; 4]>) -> Option<usize> {
    let end = stated_end(rest, number)?;
    let stored = u32::from_le_bytes(*rest.first_chunk()?).wrapping_sub(MASK).rotate_left(15);
    let (syndrome, mut change) = (stored ^ crc32c::crc32c(rest.get(HEADER_BYTES - 1..end)?), 1);
    (8 * header_bytes(number)..8 * end).rev().find(|_| {
        change = (change >> 1) ^ ((change & 1) * POLYNOMIAL);
        change == syndrome
    })
}

/// Writes [`Record::corrections`] to their file; durable on return.
pub(crate) fn patch(path: &Path, corrections: &[(u64, u8)]) -> io::Result<()> {
    let file = File::options().write(true).open(path)?;
    corrections.iter().try_for_each(|(at, byte)| file.write_all_at(&[*byte], *at))?;
    file.sync_all()
}

/// Appends a record to the contents of the file with this [`number`].
pub(crate) fn append(file: &mut Vec<u8>, number: Option<[u8; 4]>, mut record: &[u8]) {
    let mut kinds = (FIRST, FULL);
    while !record.is_empty() {
        if BLOCK_BYTES - file.len() % BLOCK_BYTES < header_bytes(number) {
            file.resize(file.len().next_multiple_of(BLOCK_BYTES), 0);
        }
        let free_bytes = BLOCK_BYTES - file.len() % BLOCK_BYTES - header_bytes(number);
        let bytes;
        (bytes, record) = record.split_at(record.len().min(free_bytes));
        let kind = if record.is_empty() { kinds.1 } else { kinds.0 } + number.map_or(0, |_| LAST);
        let covered = [&[kind], number.as_slice().as_flattened(), bytes].concat();
        file.extend(checksum(&covered));
        file.extend(&bytes.len().to_le_bytes()[..2]);
        file.extend(covered);
        kinds = (MIDDLE, LAST);
    }
}

/// Fills in the header of a fragment of the WAL file with this number, whose contents are in place.
pub(crate) fn seal(fragment: &mut [u8], number: u64, is_first: bool, is_last: bool) {
    let length = (fragment.len() - RECYCLABLE_HEADER_BYTES).to_le_bytes();
    fragment[4..6].copy_from_slice(&length[..2]);
    fragment[6] =
        LAST + [[MIDDLE, LAST], [FIRST, FULL]][usize::from(is_first)][usize::from(is_last)];
    fragment[HEADER_BYTES..RECYCLABLE_HEADER_BYTES].copy_from_slice(&number.to_le_bytes()[..4]);
    let crc = checksum(&fragment[HEADER_BYTES - 1..]);
    fragment[..4].copy_from_slice(&crc);
}

fn checksum(bytes: &[u8]) -> [u8; 4] {
    crc32c::crc32c(bytes).rotate_right(15).wrapping_add(MASK).to_le_bytes()
}

/// Takes one of RocksDB's variable-length integers.
pub(crate) fn varint(rest: &mut &[u8]) -> Option<u64> {
    let (value, after) = unsigned_varint(rest, 10)?;
    *rest = after;
    Some(value)
}

/// Takes bytes that follow their length.
pub(crate) fn prefixed<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(varint(rest)?).ok()?;
    rest.split_off(..length)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Scans a file with an intact record if `follows`, and then a fragment of type `kind`.
    fn scan_with(name: &str, follows: bool, kind: u8, number: &[u8]) -> io::Result<()> {
        let dir = tempfile::tempdir().unwrap();
        let (path, mut bytes) = (dir.path().join(name), Vec::new());
        if follows {
            append(&mut bytes, super::number(&path), b"record");
        }
        let covered = [&[kind], number, b"contents"].concat();
        bytes.extend([&checksum(&covered)[..], &[8, 0], &covered].concat());
        std::fs::write(&path, bytes).unwrap();
        scan(&path, drop)
    }

    #[test]
    fn an_intact_record_of_an_unknown_type_is_not_taken_for_damage() {
        let (own, other) = (7_u32.to_le_bytes(), 3_u32.to_le_bytes());
        for (name, follows, kind, number) in [
            ("MANIFEST-000007", true, 9, &[][..]),
            ("000007.log", false, 9, &[]),
            ("000007.log", true, 131, &own),
        ] {
            let error = scan_with(name, follows, kind, number).unwrap_err();
            assert!(format::is_unknown(&error), "{name} {kind}: {error}");
        }
        for old_contents in [&[][..], &other] {
            scan_with("000007.log", true, 131, old_contents).unwrap();
        }
    }
}
