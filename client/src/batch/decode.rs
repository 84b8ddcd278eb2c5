//! Reads record batches. See the layout in the parent module.
//!
//! Errors are reasons in words; the consumer adds topic, partition and offset.

use bytes::{Buf, Bytes};

use super::{
    ABORT, CONTROL, CRC_START, HEADER_BYTES, LOG_APPEND_TIME, MAGIC, PREFIX_BYTES, TRANSACTIONAL,
};
use crate::{Compression, Header, Record};

type Reason = String;

/// The shortest possible record: its length and six fields of one byte.
const RECORD_BYTES_MIN: usize = 7;

/// A batch whose CRC was right.
#[derive(Debug)]
pub(crate) struct Batch {
    /// The offset of its first record when it was written; compaction may have taken that record.
    pub(crate) base_offset: i64,
    /// The offset after its last record.
    pub(crate) end_offset: i64,
    /// The epoch of the leader that wrote it; -1 if that is not known.
    pub(crate) leader_epoch: i32,
    attributes: i16,
    first_timestamp: i64,
    max_timestamp: i64,
    count: i32,
    /// Who wrote it; -1 if it did not say.
    pub(crate) producer_id: i64,
    /// Whether its transaction was aborted, as far as that was looked at: it has no records then.
    pub(crate) aborted: bool,
    /// All of it, as it is in the log.
    pub(crate) bytes: Bytes,
}

/// Takes the next batch off `from`, or `None` if what is left is no whole batch: brokers cut the
/// last one off at the byte limit.
pub(crate) fn next_batch(from: &mut Bytes) -> Result<Option<Batch>, Reason> {
    let Some(prefix) = from.get(..PREFIX_BYTES) else { return Ok(None) };
    let mut length_field = &prefix[8..];
    let claimed = length_field.get_i32();
    let bytes = usize::try_from(claimed)
        .ok()
        .and_then(|after_prefix| after_prefix.checked_add(PREFIX_BYTES))
        .filter(|bytes| *bytes >= HEADER_BYTES)
        .ok_or_else(|| format!("invalid batch length {claimed}"))?;
    if from.len() < bytes {
        return Ok(None);
    }
    Batch::parse(from.split_to(bytes)).map(Some)
}

impl Batch {
    /// Reads the header of `bytes`, which are one batch by its own length, and checks the CRC.
    fn parse(bytes: Bytes) -> Result<Self, Reason> {
        let magic = bytes[16];
        if magic != MAGIC {
            return Err(format!(
                "unsupported message format {magic}; only format {MAGIC} is supported"
            ));
        }
        let mut header = &bytes[..HEADER_BYTES];
        let base_offset = header.get_i64();
        header.advance(4);
        let leader_epoch = header.get_i32();
        header.advance(1);
        let crc = header.get_u32();
        let actual = crc32c::crc32c(&bytes[CRC_START..]);
        if crc != actual {
            return Err(format!("CRC mismatch: computed {actual:08x}, stored {crc:08x}"));
        }
        let attributes = header.get_i16();
        let last_delta = header.get_i32();
        let first_timestamp = header.get_i64();
        let max_timestamp = header.get_i64();
        let producer_id = header.get_i64();
        header.advance(2 + 4);
        let count = header.get_i32();
        let end_offset = base_offset
            .checked_add(i64::from(last_delta))
            .and_then(|last| last.checked_add(1))
            .filter(|end| base_offset >= 0 && last_delta >= 0 && *end > base_offset)
            .ok_or_else(|| format!("invalid batch offsets: base offset {base_offset}, last offset delta {last_delta}"))?;
        Ok(Self {
            base_offset,
            end_offset,
            leader_epoch,
            attributes,
            first_timestamp,
            max_timestamp,
            count,
            producer_id,
            aborted: false,
            bytes,
        })
    }

    /// Hands its records with their offsets to `take`; none if it holds transaction markers or was aborted. After an error some may have
    /// been taken.
    pub(crate) fn each(&self, mut take: impl FnMut(i64, Record)) -> Result<(), Reason> {
        if self.is_control() || self.aborted {
            return Ok(());
        }
        let codec = Compression::from_attributes(self.attributes).ok_or_else(|| {
            format!("unknown compression codec in attributes {:#x}", self.attributes)
        })?;
        let plain = codec.decompress(self.bytes.slice(HEADER_BYTES..))?;
        let count = usize::try_from(self.count)
            .ok()
            .filter(|count| *count <= plain.len() / RECORD_BYTES_MIN)
            .ok_or_else(|| {
                format!("invalid record count {} for {} bytes of records", self.count, plain.len())
            })?;
        let mut rest = &plain[..];
        for _ in 0..count {
            let (offset, record) = self.record(&plain, &mut rest)?;
            take(offset, record);
        }
        if !rest.is_empty() {
            return Err(format!("{} trailing bytes after {count} records", rest.len()));
        }
        Ok(())
    }

    /// Whether it holds transaction markers instead of records.
    pub(crate) fn is_control(&self) -> bool {
        self.attributes & CONTROL != 0
    }

    /// Whether it belongs to a transaction.
    pub(crate) fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL != 0
    }

    /// Whether it holds the marker with which a transaction was aborted.
    pub(crate) fn is_abort_marker(&self) -> bool {
        if !self.is_control() {
            return false;
        }
        let plain = self.bytes.slice(HEADER_BYTES..);
        let key = self.record(&plain, &mut &plain[..]).ok().and_then(|(_, marker)| marker.key);
        key.is_some_and(|key| key.get(2..4) == Some(ABORT))
    }

    /// How its records are compressed, if that is known.
    pub(crate) fn compression(&self) -> Option<Compression> {
        Compression::from_attributes(self.attributes)
    }

    /// How many records its header tells of.
    pub(crate) fn count(&self) -> i32 {
        self.count
    }

    /// Takes the next record off `from`, which is a part of `plain`. Its key and values are slices of that.
    fn record(&self, plain: &Bytes, from: &mut &[u8]) -> Result<(i64, Record), Reason> {
        let mut body = field(from)?.ok_or("negative record length")?;
        body = body.get(1..).ok_or("empty record")?;
        let timestamp_delta = varint(&mut body)?;
        let offset_delta = varint(&mut body)?;
        let offset = self.base_offset.checked_add(offset_delta);
        let offset = offset
            .filter(|offset| (self.base_offset..self.end_offset).contains(offset))
            .ok_or_else(|| {
            format!(
                "offset delta {offset_delta} is outside the batch at offset {}",
                self.base_offset
            )
        })?;
        let key = field(&mut body)?.map(|key| plain.slice_ref(key));
        let value = field(&mut body)?.map(|value| plain.slice_ref(value));
        let headers = headers(plain, &mut body)?;
        if !body.is_empty() {
            return Err(format!("{} trailing bytes in the record at offset {offset}", body.len()));
        }
        let timestamp_ms = Some(self.timestamp(timestamp_delta));
        Ok((offset, Record { key, value, headers, timestamp_ms }))
    }

    fn timestamp(&self, delta: i64) -> i64 {
        if self.attributes & LOG_APPEND_TIME != 0 {
            self.max_timestamp
        } else {
            self.first_timestamp.wrapping_add(delta)
        }
    }
}

fn headers(plain: &Bytes, from: &mut &[u8]) -> Result<Vec<Header>, Reason> {
    let claimed = varint(from)?;
    // A header takes two bytes at least.
    let count = usize::try_from(claimed).ok().filter(|count| *count <= from.len() / 2);
    let count = count.ok_or_else(|| {
        format!("invalid header count {claimed} with {} bytes remaining", from.len())
    })?;
    let mut headers = Vec::with_capacity(count);
    for _ in 0..count {
        let name = field(from)?.ok_or("null header name")?;
        let name = String::from_utf8_lossy(name).into_owned();
        let value = field(from)?.map(|value| plain.slice_ref(value));
        headers.push(Header { name, value });
    }
    Ok(headers)
}

/// A length and that many bytes; a length of -1 means that there is no value.
fn field<'a>(from: &mut &'a [u8]) -> Result<Option<&'a [u8]>, Reason> {
    let claimed = varint(from)?;
    if claimed == -1 {
        return Ok(None);
    }
    let found = usize::try_from(claimed).ok().and_then(|bytes| from.split_at_checked(bytes));
    let (found, rest) = found.ok_or_else(|| {
        format!("invalid field length {claimed} with {} bytes remaining", from.len())
    })?;
    *from = rest;
    Ok(Some(found))
}

/// A zigzag varint, most of which have one byte.
#[inline]
fn varint(from: &mut &[u8]) -> Result<i64, Reason> {
    match from.split_first() {
        Some((byte, rest)) if byte & 0x80 == 0 => {
            *from = rest;
            Ok(i64::from(byte >> 1) ^ -i64::from(byte & 1))
        }
        _ => long_varint(from),
    }
}

/// One of at most ten bytes.
fn long_varint(from: &mut &[u8]) -> Result<i64, Reason> {
    let mut value = 0_u64;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = from.split_first().ok_or("truncated varint")?;
        *from = rest;
        value |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok((value >> 1).cast_signed() ^ -(value & 1).cast_signed());
        }
    }
    Err("varint is longer than 10 bytes".into())
}
