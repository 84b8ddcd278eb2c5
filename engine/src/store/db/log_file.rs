//! RocksDB's log format, which WAL files and the MANIFEST share. Source: `db/log_format.h`.
//!
//! ```text
//! fragment: masked crc32c u32 | length u16 | type u8 | file number u32, if recyclable | bytes
//! ```
//! Integers are little-endian. No fragment crosses a block boundary.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

const BLOCK_BYTES: usize = 32 << 10;
const HEADER_BYTES: usize = 7;
const FULL: u8 = 1;
const FIRST: u8 = 2;
const MIDDLE: u8 = 3;
const LAST: u8 = 4;

/// Passes every intact record to `each`, and skips damage and the earlier contents of a recycled file.
pub(crate) fn read(path: &Path, mut each: impl FnMut(&[u8])) -> io::Result<()> {
    let number = path.file_stem().and_then(|stem| stem.to_str()?.parse().ok()).unwrap_or(0);
    let (file, mut block, mut record) = (File::open(path)?, Vec::new(), None::<Vec<u8>>);
    while (&file).take(BLOCK_BYTES as u64).read_to_end(&mut block)? > 0 {
        let mut rest = block.as_slice();
        while let Some((kind, bytes)) = fragment(&mut rest, number) {
            if matches!(kind, FULL | FIRST) {
                record = Some(Vec::new());
            }
            if let Some(record) = &mut record {
                record.extend_from_slice(bytes);
            }
            if let Some(record) = record.take_if(|_| matches!(kind, FULL | LAST)) {
                each(&record);
            }
        }
        // A record that continues fills its block.
        if !rest.is_empty() {
            record = None;
        }
        block.clear();
    }
    Ok(())
}

fn fragment<'a>(rest: &mut &'a [u8], number: u64) -> Option<(u8, &'a [u8])> {
    let [crc @ .., low, high, kind] = *rest.first_chunk::<HEADER_BYTES>()?;
    let number = number.to_le_bytes();
    let (kind, number) = if kind > LAST { (kind - LAST, &number[..4]) } else { (kind, &[][..]) };
    let end = HEADER_BYTES + number.len() + usize::from(u16::from_le_bytes([low, high]));
    let covered = rest.get(HEADER_BYTES - 1..end).filter(|covered| checksum(covered) == crc)?;
    let bytes = covered[1..].strip_prefix(number)?;
    *rest = &rest[end..];
    Some((kind, bytes))
}

/// Appends a record to the contents of a MANIFEST.
pub(crate) fn append(file: &mut Vec<u8>, mut record: &[u8]) {
    let mut kinds = (FIRST, FULL);
    while !record.is_empty() {
        if BLOCK_BYTES - file.len() % BLOCK_BYTES < HEADER_BYTES {
            file.resize(file.len().next_multiple_of(BLOCK_BYTES), 0);
        }
        let room = BLOCK_BYTES - file.len() % BLOCK_BYTES - HEADER_BYTES;
        let bytes;
        (bytes, record) = record.split_at(record.len().min(room));
        let covered = [&[if record.is_empty() { kinds.1 } else { kinds.0 }], bytes].concat();
        file.extend(checksum(&covered));
        file.extend(&bytes.len().to_le_bytes()[..2]);
        file.extend(covered);
        kinds = (MIDDLE, LAST);
    }
}

fn checksum(bytes: &[u8]) -> [u8; 4] {
    crc32c::crc32c(bytes).rotate_right(15).wrapping_add(0xa282_ead8).to_le_bytes()
}

/// Takes one of RocksDB's variable-length integers.
pub(crate) fn varint(rest: &mut &[u8]) -> Option<u64> {
    let last = rest.iter().take(10).position(|byte| *byte < 0x80)?;
    let bytes = rest.split_off(..last + 1)?;
    Some(bytes.iter().rev().fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)))
}

/// Takes bytes that follow their length.
pub(crate) fn prefixed<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(varint(rest)?).ok()?;
    rest.split_off(..length)
}
