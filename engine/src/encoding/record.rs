//! The value of one entry in a bucket: a fixed header, then the payload or a pointer to it.
//!
//! ```text
//! 0 format u8 | 1 kind u8 | 2 reserved u16 | 4 offset count u32 | 8 term u64 | 16 base offset i64
//! 24 max timestamp i64 | 32 crc u32 | 36 payload
//! ```
//! Format 1 holds the payload as it came, and format 2 a batch that is compressed at rest. Format 3 holds a pointer into the
//! bucket's payload file: `36 batch header | 97 position u64 | 105 stored length u32`.
//!
//! The CRC-32C covers bytes 0..32, the key, and the rest unless that is a batch, which brings its own.
//!
//! Invariant: bytes from the disk never panic here; what does not decode is a reason.

use bytes::{Bytes, BytesMut};

use crate::encoding::batch::{self, HEADER_BYTES};
use crate::encoding::entry::{Entry, EntryKind, LogId};
use crate::encoding::offset_sum::OffsetSum;
use crate::encoding::{at_rest, keys};
use crate::ids::{Index, Offset, PartitionId, Term};

/// Bytes before the payload.
pub(crate) const RECORD_HEADER_BYTES: usize = 36;

const PLAIN: u8 = 1;
const COMPRESSED: u8 = 2;
const EXTERNAL: u8 = 3;
const CRC_AT: usize = 32;
const POSITION_AT: usize = RECORD_HEADER_BYTES + HEADER_BYTES;
const LENGTH_AT: usize = POSITION_AT + 8;
const EXTERNAL_BYTES: usize = LENGTH_AT + 4;

/// Where the payload of an entry is.
#[derive(Debug)]
pub(crate) enum Body<'v> {
    /// In its value, in the stored form.
    Inline(&'v [u8]),
    External(Pointer),
}

/// A batch in the payload file of its bucket.
#[derive(Debug, Clone)]
pub(crate) struct Pointer {
    pub(crate) header: [u8; HEADER_BYTES],
    pub(crate) position: u64,
    /// The size of the stored form.
    pub(crate) bytes: usize,
}

impl Pointer {
    fn of(value: &[u8]) -> Option<Self> {
        let (header, rest) = value.get(RECORD_HEADER_BYTES..)?.split_first_chunk()?;
        let (position, bytes) = rest.split_first_chunk()?;
        let bytes = u32::from_be_bytes(bytes.try_into().ok()?) as usize;
        Some(Self { header: *header, position: u64::from_be_bytes(*position), bytes })
    }

    pub(crate) fn end(&self) -> u64 {
        self.position.saturating_add(self.bytes as u64)
    }
}

/// What the header of a stored entry says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) index: Index,
    pub(crate) term: Term,
    pub(crate) kind: EntryKind,
    pub(crate) base_offset: Offset,
    pub(crate) record_count: u32,
    pub(crate) max_timestamp: i64,
    /// Before compression at rest.
    pub(crate) payload_bytes: usize,
}

impl Head {
    /// What the batch adds to the sum of a compacted log.
    pub(crate) fn offset_sum(&self) -> OffsetSum {
        OffsetSum::of(Offset(self.next_offset().0.wrapping_sub(1)))
    }

    /// The head of an entry in memory.
    pub(crate) fn of(entry: &Entry) -> Self {
        Self {
            index: entry.index,
            term: entry.term,
            kind: entry.kind,
            base_offset: entry.base_offset,
            record_count: entry.record_count,
            max_timestamp: entry.max_timestamp,
            payload_bytes: payload_bytes(entry.kind, &entry.payload),
        }
    }

    /// Stands for an entry of which only the offset after it is known.
    pub(crate) fn ending(LogId { term, index }: LogId, base_offset: Offset) -> Self {
        let kind = EntryKind::Blank;
        Self {
            index,
            term,
            kind,
            base_offset,
            record_count: 0,
            max_timestamp: -1,
            payload_bytes: 0,
        }
    }

    /// The offset after the last one the entry takes.
    pub(crate) fn next_offset(&self) -> Offset {
        Offset(self.base_offset.0.saturating_add(i64::from(self.record_count)))
    }

    /// What the entry adds to the log's position.
    pub(crate) fn batch_bytes(&self) -> u64 {
        if self.kind == EntryKind::Batch { self.payload_bytes as u64 } else { 0 }
    }

    /// The entry with `payload`.
    pub(crate) fn entry(&self, payload: Bytes) -> Entry {
        Entry {
            index: self.index,
            term: self.term,
            kind: self.kind,
            base_offset: self.base_offset,
            record_count: self.record_count,
            max_timestamp: self.max_timestamp,
            payload,
        }
    }
}

/// The size of a payload in its stored form as readers receive it.
pub(crate) fn payload_bytes(kind: EntryKind, stored: &[u8]) -> usize {
    if kind == EntryKind::Batch { at_rest::batch_bytes(stored) } else { stored.len() }
}

/// A buffer with space for the header and a copy of `payload`.
pub(crate) fn buffer(payload: &[u8]) -> BytesMut {
    let mut value = BytesMut::with_capacity(RECORD_HEADER_BYTES + payload.len());
    value.extend_from_slice(&[0; RECORD_HEADER_BYTES]);
    value.extend_from_slice(payload);
    value
}

/// Fills in the header of `value`, made by [`buffer`], and stamps a batch.
pub(crate) fn seal(id: PartitionId, head: &Head, leader_epoch: i32, value: &mut BytesMut) {
    assert!(value.len() >= RECORD_HEADER_BYTES, "a value begins with its header");
    let (header, payload) = value.split_at_mut(RECORD_HEADER_BYTES);
    if head.kind == EntryKind::Batch {
        batch::stamp(payload, head.base_offset, leader_epoch);
    }
    let is_compressed = head.kind == EntryKind::Batch && at_rest::is_compressed(payload);
    header[0] = if is_compressed { COMPRESSED } else { PLAIN };
    header[1] = kind_byte(head.kind);
    header[4..8].copy_from_slice(&head.record_count.to_be_bytes());
    header[8..16].copy_from_slice(&head.term.0.to_be_bytes());
    header[16..24].copy_from_slice(&head.base_offset.0.to_be_bytes());
    header[24..32].copy_from_slice(&head.max_timestamp.to_be_bytes());
    let crc = checksum(id, head.index, head.kind, &header[..CRC_AT], payload);
    header[CRC_AT..].copy_from_slice(&crc.to_be_bytes());
}

/// The sealed value of an entry, given its payload in the stored form.
pub(crate) fn inline(id: PartitionId, head: &Head, stored: &[u8]) -> Bytes {
    let mut value = buffer(stored);
    seal(id, head, i32::try_from(head.term.0).unwrap_or(i32::MAX), &mut value);
    value.freeze()
}

/// The value that stands for `inline`, the sealed value of a batch, once its payload is at `position` of a payload file.
pub(crate) fn external(
    id: PartitionId,
    index: Index,
    inline: &[u8],
    position: u64,
) -> [u8; EXTERNAL_BYTES] {
    let length = u32::try_from(inline.len() - RECORD_HEADER_BYTES).unwrap_or(u32::MAX);
    let mut value = [0; EXTERNAL_BYTES];
    value[..POSITION_AT].copy_from_slice(&inline[..POSITION_AT]);
    value[0] = EXTERNAL;
    value[POSITION_AT..LENGTH_AT].copy_from_slice(&position.to_be_bytes());
    value[LENGTH_AT..].copy_from_slice(&length.to_be_bytes());
    let (header, pointer) = value.split_at_mut(RECORD_HEADER_BYTES);
    let crc = checksum(id, index, EntryKind::Batch, &header[..CRC_AT], pointer);
    header[CRC_AT..].copy_from_slice(&crc.to_be_bytes());
    value
}

/// Where the payload of a value is that [`decode`] has accepted.
pub(crate) fn body(value: &[u8]) -> Body<'_> {
    let pointer = if value.first() == Some(&EXTERNAL) { Pointer::of(value) } else { None };
    let inline = || Body::Inline(value.get(RECORD_HEADER_BYTES..).unwrap_or_default());
    pointer.map_or_else(inline, Body::External)
}

/// Decodes the header of `value`, stored under (`id`, `index`), and checks what it covers.
pub(crate) fn decode(id: PartitionId, index: Index, value: &[u8]) -> Result<Head, &'static str> {
    let (header, payload) =
        value.split_first_chunk::<RECORD_HEADER_BYTES>().ok_or("entry header (truncated)")?;
    let [format, kind, ..] = *header;
    if !(PLAIN..=EXTERNAL).contains(&format) {
        return Err("entry format");
    }
    let kind = kind_from_byte(kind).ok_or("entry kind")?;
    let stated = u32::from_be_bytes(part(header, CRC_AT));
    if checksum(id, index, kind, &header[..CRC_AT], payload) != stated {
        return Err("entry checksum");
    }
    let payload_bytes = match (format, kind) {
        (PLAIN, _) => Some(payload.len()),
        (COMPRESSED, EntryKind::Batch) => Some(at_rest::batch_bytes(payload)),
        (_, EntryKind::Batch) if value.len() == EXTERNAL_BYTES => stated_bytes(payload),
        _ => None,
    };
    let head = Head {
        index,
        term: Term(u64::from_be_bytes(part(header, 8))),
        kind,
        base_offset: Offset(i64::from_be_bytes(part(header, 16))),
        record_count: u32::from_be_bytes(part(header, 4)),
        max_timestamp: i64::from_be_bytes(part(header, 24)),
        payload_bytes: payload_bytes.ok_or("entry format")?,
    };
    if kind == EntryKind::Batch && !batch_agrees(&head, payload) {
        return Err("batch header");
    }
    Ok(head)
}

/// Whether a value that [`seal`] has filled in holds a batch.
pub(crate) fn is_batch(value: &[u8]) -> bool {
    value.get(1) == Some(&kind_byte(EntryKind::Batch))
}

/// The batch in a sealed value, in its stored form; `None` for any other kind of entry.
pub(crate) fn stored_batch(value: &[u8]) -> Option<&[u8]> {
    value.get(RECORD_HEADER_BYTES..).filter(|_| is_batch(value))
}

/// Whether a sealed value holds a batch that is compressed at rest.
pub(crate) fn is_compressed(value: &[u8]) -> bool {
    value.first() == Some(&COMPRESSED)
}

/// The bytes that compression at rest has saved in a sealed value.
pub(crate) fn saved_bytes(value: &[u8]) -> usize {
    let payload = value.get(RECORD_HEADER_BYTES..).filter(|_| is_compressed(value));
    payload.map_or(0, |payload| at_rest::batch_bytes(payload) - payload.len())
}

/// The size that the batch header at the start of `payload` states.
pub(crate) fn stated_bytes(payload: &[u8]) -> Option<usize> {
    let length = payload.first_chunk::<HEADER_BYTES>()?[8..].first_chunk()?;
    usize::try_from(i32::from_be_bytes(*length)).ok()?.checked_add(batch::LENGTH_OVERHEAD)
}

/// Whether the batch in `payload` has the length and the base offset that were written.
fn batch_agrees(head: &Head, payload: &[u8]) -> bool {
    payload.starts_with(&head.base_offset.0.to_be_bytes())
        && stated_bytes(payload) == Some(head.payload_bytes)
}

fn checksum(id: PartitionId, index: Index, kind: EntryKind, header: &[u8], payload: &[u8]) -> u32 {
    // In one piece, because a call costs more than these few bytes.
    let mut covered = [0; CRC_AT + keys::DATA_KEY_BYTES];
    covered[..CRC_AT].copy_from_slice(header);
    covered[CRC_AT..].copy_from_slice(&keys::data(id, index));
    let crc = crc32c::crc32c(&covered);
    let has_own_crc = kind == EntryKind::Batch && header.first() != Some(&EXTERNAL);
    if has_own_crc { crc } else { crc32c::crc32c_append(crc, payload) }
}

fn part<const N: usize>(header: &[u8; RECORD_HEADER_BYTES], at: usize) -> [u8; N] {
    let mut out = [0; N];
    out.copy_from_slice(&header[at..at + N]);
    out
}

fn kind_byte(kind: EntryKind) -> u8 {
    match kind {
        EntryKind::Batch => 1,
        EntryKind::Blank => 2,
        EntryKind::Membership => 3,
        EntryKind::Command => 4,
    }
}

fn kind_from_byte(byte: u8) -> Option<EntryKind> {
    match byte {
        1 => Some(EntryKind::Batch),
        2 => Some(EntryKind::Blank),
        3 => Some(EntryKind::Membership),
        4 => Some(EntryKind::Command),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert_eq, proptest};

    use super::{Head, buffer, decode, seal};
    use crate::encoding::entry::EntryKind;
    use crate::ids::{Index, Offset, PartitionId, Term};

    const ID: PartitionId = PartitionId(3);

    fn command(index: u64, payload: &[u8]) -> (Head, Vec<u8>) {
        let head = Head {
            index: Index(index),
            term: Term(4),
            kind: EntryKind::Command,
            base_offset: Offset(5),
            record_count: 0,
            max_timestamp: -1,
            payload_bytes: payload.len(),
        };
        let mut value = buffer(payload);
        seal(ID, &head, 4, &mut value);
        (head, value.to_vec())
    }

    #[test]
    fn a_value_decodes_only_under_its_own_key_and_unchanged() {
        let (head, value) = command(8, b"payload");
        assert_eq!(decode(ID, Index(8), &value), Ok(head));
        assert!(decode(ID, Index(9), &value).is_err());
        assert!(decode(PartitionId(4), Index(8), &value).is_err());
        for bit in 0..value.len() * 8 {
            let mut bad = value.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(ID, Index(8), &bad).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn a_pointer_describes_its_batch_and_is_covered_by_the_checksum() {
        let batch = crate::encoding::batch::sample(900);
        let head = Head { kind: EntryKind::Batch, record_count: 1, ..command(8, &batch).0 };
        let mut inline = buffer(&batch);
        seal(ID, &head, 4, &mut inline);
        let value = super::external(ID, Index(8), &inline, 4156);
        assert_eq!(decode(ID, Index(8), &value), Ok(head));
        let super::Body::External(pointer) = super::body(&value) else { panic!("it is inline") };
        assert_eq!((pointer.position, pointer.bytes), (4156, 900));
        for bit in 0..value.len() * 8 {
            let mut bad = value;
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(ID, Index(8), &bad).is_err(), "bit {bit}");
        }
    }

    proptest! {
        #[test]
        fn every_payload_comes_back(payload in proptest::collection::vec(any::<u8>(), 0..300)) {
            let (head, value) = command(1, &payload);
            prop_assert_eq!(decode(ID, Index(1), &value), Ok(head));
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..150)) {
            let _ = decode(ID, Index(1), &bytes);
        }
    }
}
