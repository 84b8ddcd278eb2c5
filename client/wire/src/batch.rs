//! The fixed header of a Kafka record batch (magic 2): read, written, checked and stamped at fixed offsets.
//!
//! ```text
//! 0  base offset i64 | 8 batch length i32 | 12 leader epoch i32 | 16 magic i8 | 17 crc u32
//! 21 attributes i16 | 23 last offset delta i32 | 27 base timestamp i64 | 35 max timestamp i64
//! 43 producer id i64 | 51 producer epoch i16 | 53 base sequence i32 | 57 record count i32 | 61 records
//! ```
//! The CRC (CRC-32C) covers everything from `attributes` to the end, so base offset and leader
//! epoch can be stamped without recomputing it. Source: Kafka's message format, KIP-98.
//!
//! Invariant: bytes from outside never panic here; what does not parse is an error.

mod marker;

use bytes::BufMut;

use crate::Offset;
pub use marker::Marker;

/// Bytes of the fixed header.
pub const HEADER_BYTES: usize = 61;

/// Bytes before those that `batch length` counts.
pub const LENGTH_OVERHEAD: usize = 12;

/// The only batch format that is stored.
pub const MAGIC: i8 = 2;
/// The attribute bit of batches that belong to a transaction.
pub const TRANSACTIONAL: i16 = 0x10;

const MAGIC_AT: usize = 16;
const CRC_START: usize = 21;
const CODEC_MASK: i16 = 0x07;
const LOG_APPEND_TIME: i16 = 0x08;
const CONTROL: i16 = 0x20;
const DELETE_HORIZON: i16 = 0x40;

/// Why bytes are no record batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Invalid {
    /// Fewer bytes than a header has.
    #[error("batch of {0} bytes is shorter than a batch header")]
    Short(usize),
    /// A message format that is not stored.
    #[error("unsupported magic byte {0}; expected 2")]
    Magic(i8),
    /// The length in the header is not the length of the bytes.
    #[error("batch length mismatch: header says {stated} bytes, found {actual}")]
    Length {
        /// What the header says, with the bytes before the length field.
        stated: i64,
        /// What is there.
        actual: usize,
    },
    /// The record count contradicts the last offset delta.
    #[error("record count {count} does not match last offset delta {last_offset_delta}")]
    RecordCount {
        /// What the header says.
        count: i32,
        /// What the header says.
        last_offset_delta: i32,
    },
    /// The checksum does not match the bytes.
    #[error("batch checksum mismatch: stored {stated:08x}, computed {actual:08x}")]
    Crc {
        /// What the header says.
        stated: u32,
        /// What the bytes have.
        actual: u32,
    },
}

/// The fields of a batch header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    /// Offset of the first record.
    pub base_offset: Offset,
    /// Bytes of the whole batch.
    pub batch_bytes: usize,
    /// Epoch of the leader that appended it.
    pub leader_epoch: i32,
    /// CRC-32C from `attributes` to the end.
    pub crc: u32,
    /// Codec, timestamp type, transactional and control bits.
    pub attributes: i16,
    /// Offset of the last record relative to the first.
    pub last_offset_delta: i32,
    /// Timestamp of the first record, ms.
    pub base_timestamp: i64,
    /// Largest timestamp, ms.
    pub max_timestamp: i64,
    /// Producer id, -1 without idempotence.
    pub producer_id: i64,
    /// Producer epoch, -1 without idempotence.
    pub producer_epoch: i16,
    /// Sequence of the first record, -1 without idempotence.
    pub base_sequence: i32,
    /// Records in the batch.
    pub record_count: i32,
}

impl Header {
    /// The header of a new batch of `count` uncompressed records at `timestamp`, without a producer. [`Self::seal`] or
    /// [`rewrite`] supplies its length and CRC.
    #[must_use]
    pub fn new(count: i32, timestamp: i64) -> Self {
        Self {
            base_offset: Offset(0),
            batch_bytes: HEADER_BYTES,
            leader_epoch: -1,
            crc: 0,
            attributes: 0,
            last_offset_delta: count - 1,
            base_timestamp: timestamp,
            max_timestamp: timestamp,
            producer_id: -1,
            producer_epoch: -1,
            base_sequence: -1,
            record_count: count,
        }
    }

    /// The header's bytes, with every field as it is.
    ///
    /// # Panics
    /// When `batch_bytes` is not the size of a batch.
    #[must_use]
    pub fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        let mut out = &mut bytes[..];
        out.put_i64(self.base_offset.0);
        out.put_i32(length_field(self.batch_bytes));
        out.put_i32(self.leader_epoch);
        out.put_i8(MAGIC);
        out.put_u32(self.crc);
        out.put_i16(self.attributes);
        out.put_i32(self.last_offset_delta);
        out.put_i64(self.base_timestamp);
        out.put_i64(self.max_timestamp);
        out.put_i64(self.producer_id);
        out.put_i16(self.producer_epoch);
        out.put_i32(self.base_sequence);
        out.put_i32(self.record_count);
        bytes
    }

    /// The bytes to send before `body`, with the length and CRC of the two together.
    ///
    /// # Panics
    /// When `body` is longer than a batch can be.
    #[must_use]
    pub fn seal(&self, body: &[u8]) -> [u8; HEADER_BYTES] {
        let mut bytes = Self { batch_bytes: HEADER_BYTES + body.len(), ..*self }.encode();
        let crc = crc32c::crc32c_append(crc32c::crc32c(&bytes[CRC_START..]), body);
        bytes[17..CRC_START].copy_from_slice(&crc.to_be_bytes());
        bytes
    }

    /// Parses `bytes`, which must be exactly one batch. Does not check the CRC.
    ///
    /// # Errors
    /// [`Invalid`], when lengths or counts contradict each other or the bytes.
    #[inline]
    pub fn parse(bytes: &[u8]) -> Result<Self, Invalid> {
        let header = Self::parse_first(bytes)?;
        if header.batch_bytes != bytes.len() {
            let stated = i64::try_from(header.batch_bytes).unwrap_or(i64::MAX);
            return Err(Invalid::Length { stated, actual: bytes.len() });
        }
        Ok(header)
    }

    /// Parses the batch at the start of `bytes`, which may hold more after it. Does not check the CRC.
    ///
    /// # Errors
    /// [`Invalid`], when lengths or counts contradict each other or the bytes.
    #[inline]
    pub fn parse_first(bytes: &[u8]) -> Result<Self, Invalid> {
        Self::parse_fields(bytes, bytes.len())
    }

    /// As [`Self::parse_stored`], if only the beginning of the batch is at hand.
    ///
    /// # Errors
    /// [`Invalid`], when lengths or counts contradict each other.
    #[inline]
    pub fn parse_prefix(bytes: &[u8]) -> Result<Self, Invalid> {
        Self::fields(bytes, usize::MAX)?.with_stored_count()
    }

    /// Parses a stored batch, which cleaning may have left with fewer records than it takes offsets. `bytes` must be
    /// exactly one batch. Does not check the CRC.
    ///
    /// # Errors
    /// [`Invalid`], when lengths or counts contradict each other or the bytes.
    #[inline]
    pub fn parse_stored(bytes: &[u8]) -> Result<Self, Invalid> {
        let header = Self::fields(bytes, bytes.len())?;
        if header.batch_bytes != bytes.len() {
            let stated = i64::try_from(header.batch_bytes).unwrap_or(i64::MAX);
            return Err(Invalid::Length { stated, actual: bytes.len() });
        }
        header.with_stored_count()
    }

    #[inline]
    fn with_stored_count(self) -> Result<Self, Invalid> {
        let offsets = i64::from(self.last_offset_delta) + 1;
        if offsets >= 1 && (0..=offsets).contains(&i64::from(self.record_count)) {
            return Ok(self);
        }
        Err(self.miscounted())
    }

    /// Parses the batch at the start of a fetch response and checks its CRC, but not its counts. `None` if it is
    /// incomplete: brokers cut the last batch off at the byte limit.
    ///
    /// # Errors
    /// [`Invalid::Length`], [`Invalid::Magic`], [`Invalid::Crc`].
    pub fn parse_fetched(bytes: &[u8]) -> Result<Option<Self>, Invalid> {
        let Some(length) = bytes.get(8..).and_then(<[u8]>::first_chunk) else { return Ok(None) };
        if batch_bytes(i32::from_be_bytes(*length), usize::MAX)? > bytes.len() {
            return Ok(None);
        }
        let header = Self::fields(bytes, bytes.len())?;
        header.verify_crc(bytes)?;
        Ok(Some(header))
    }

    #[inline]
    fn parse_fields(bytes: &[u8], available: usize) -> Result<Self, Invalid> {
        let header = Self::fields(bytes, available)?;
        header.check_count()?;
        Ok(header)
    }

    #[inline]
    fn fields(bytes: &[u8], available: usize) -> Result<Self, Invalid> {
        let fields = bytes.first_chunk::<HEADER_BYTES>().ok_or(Invalid::Short(bytes.len()))?;
        let [magic] = field::<1>(fields, MAGIC_AT);
        let magic = i8::from_be_bytes([magic]);
        if magic != MAGIC {
            return Err(Invalid::Magic(magic));
        }
        Ok(Self {
            base_offset: Offset(i64::from_be_bytes(field(fields, 0))),
            batch_bytes: batch_bytes(i32::from_be_bytes(field(fields, 8)), available)?,
            leader_epoch: i32::from_be_bytes(field(fields, 12)),
            crc: u32::from_be_bytes(field(fields, 17)),
            attributes: i16::from_be_bytes(field(fields, CRC_START)),
            last_offset_delta: i32::from_be_bytes(field(fields, 23)),
            base_timestamp: i64::from_be_bytes(field(fields, 27)),
            max_timestamp: i64::from_be_bytes(field(fields, 35)),
            producer_id: i64::from_be_bytes(field(fields, 43)),
            producer_epoch: i16::from_be_bytes(field(fields, 51)),
            base_sequence: i32::from_be_bytes(field(fields, 53)),
            record_count: i32::from_be_bytes(field(fields, 57)),
        })
    }

    /// Checks the CRC of `batch`, the bytes this header was parsed from.
    ///
    /// # Errors
    /// [`Invalid::Crc`], [`Invalid::Short`].
    pub fn verify_crc(&self, batch: &[u8]) -> Result<(), Invalid> {
        let covered = batch.get(CRC_START..self.batch_bytes).ok_or(Invalid::Short(batch.len()))?;
        let actual = crc32c::crc32c(covered);
        if actual == self.crc { Ok(()) } else { Err(Invalid::Crc { stated: self.crc, actual }) }
    }

    /// Offsets the batch takes, at least 1.
    #[must_use]
    #[inline]
    pub fn offset_count(&self) -> u32 {
        u32::try_from(self.last_offset_delta).unwrap_or(0).saturating_add(1)
    }

    /// The codec's number: 0 none, 1 gzip, 2 snappy, 3 lz4, 4 zstd, others unknown.
    #[must_use]
    #[inline]
    pub fn codec(&self) -> u8 {
        u8::try_from(self.attributes & CODEC_MASK).unwrap_or(u8::MAX)
    }

    /// Whether the timestamp is the broker's and not the producer's.
    #[must_use]
    #[inline]
    pub fn is_log_append_time(&self) -> bool {
        self.attributes & LOG_APPEND_TIME != 0
    }

    /// Whether the batch belongs to a transaction.
    #[must_use]
    #[inline]
    pub fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL != 0
    }

    /// Whether the batch is a control batch (a transaction marker).
    #[must_use]
    #[inline]
    pub fn is_control(&self) -> bool {
        self.attributes & CONTROL != 0
    }

    /// Whether the batch only takes offsets: a [`placeholder`] or a [`gap`].
    #[must_use]
    #[inline]
    pub fn is_placeholder(&self) -> bool {
        (self.record_count, self.batch_bytes, self.attributes, self.producer_id)
            == (0, HEADER_BYTES, 0, -1)
            && self.last_offset_delta >= 0
    }

    /// Whether the batch is a [`gap`].
    #[must_use]
    pub fn is_gap(&self) -> bool {
        self.is_placeholder() && self.max_timestamp == GAP_TIMESTAMP
    }

    /// Whether compaction has left the batch with fewer records than offsets. A placeholder does not count.
    #[must_use]
    #[inline]
    pub fn is_thinned(&self) -> bool {
        self.record_count <= self.last_offset_delta && !self.is_placeholder()
    }

    /// Whether no cleaner has rewritten the batch, so that every copy of it has the same CRC.
    #[must_use]
    pub fn is_original(&self) -> bool {
        self.check_count().is_ok() && self.attributes & DELETE_HORIZON == 0
    }

    /// Whether the batch belongs to a transaction and is not its marker.
    #[inline]
    pub fn is_transactional_data(&self) -> bool {
        self.is_transactional() && !self.is_control()
    }

    /// The offset of the last record, even if compaction has removed it.
    #[inline]
    pub fn last_offset(&self) -> Offset {
        Offset(self.base_offset.0.saturating_add(i64::from(self.last_offset_delta)))
    }

    #[inline]
    fn check_count(&self) -> Result<(), Invalid> {
        let agrees = self.record_count >= 1
            && i64::from(self.record_count) == i64::from(self.last_offset_delta) + 1;
        if agrees {
            return Ok(());
        }
        Err(self.miscounted())
    }

    #[inline]
    fn miscounted(&self) -> Invalid {
        let (count, last_offset_delta) = (self.record_count, self.last_offset_delta);
        Invalid::RecordCount { count, last_offset_delta }
    }
}

/// Parses one whole batch and checks its CRC.
///
/// # Errors
/// [`Invalid`].
pub fn verify(bytes: &[u8]) -> Result<Header, Invalid> {
    let header = Header::parse(bytes)?;
    header.verify_crc(bytes)?;
    Ok(header)
}

/// How many bytes of `batch` applying it needs: all of a control batch, whose type is in its record, and the header of any other.
#[must_use]
#[inline]
pub fn head_bytes(batch: &[u8]) -> usize {
    if is_control(batch) { batch.len() } else { batch.len().min(HEADER_BYTES) }
}

/// Whether `batch`, in either stored form, is a control batch.
#[inline]
pub fn is_control(batch: &[u8]) -> bool {
    attributes(batch) & CONTROL != 0
}

/// Whether `batch`, in either stored form, is the data or the marker of a transaction.
#[inline]
pub fn is_transactional(batch: &[u8]) -> bool {
    attributes(batch) & (TRANSACTIONAL | CONTROL) != 0
}

#[inline]
fn attributes(batch: &[u8]) -> i16 {
    batch.first_chunk().map_or(0, |fields| i16::from_be_bytes(field(fields, CRC_START)))
}

/// Writes base offset and leader epoch into a batch. The CRC does not cover them.
///
/// # Panics
/// When `batch` is shorter than a header: the caller has parsed it.
#[inline]
pub fn stamp(batch: &mut [u8], base_offset: Offset, leader_epoch: i32) {
    assert!(batch.len() >= HEADER_BYTES, "only a parsed batch is stamped");
    batch[0..8].copy_from_slice(&base_offset.0.to_be_bytes());
    batch[12..16].copy_from_slice(&leader_epoch.to_be_bytes());
}

/// The attributes with another codec's number.
#[must_use]
#[inline]
pub fn with_codec(attributes: i16, codec: u8) -> i16 {
    (attributes & !CODEC_MASK) | (i16::from(codec) & CODEC_MASK)
}

/// The attributes with the timestamp type set: the broker's (true) or the producer's.
#[must_use]
#[inline]
pub fn with_log_append_time(attributes: i16, set: bool) -> i16 {
    if set { attributes | LOG_APPEND_TIME } else { attributes & !LOG_APPEND_TIME }
}

/// Writes attributes and largest timestamp into a batch, and the length and CRC that it then has; the CRC
/// is returned too.
///
/// # Panics
/// When `batch` is shorter than a header, or longer than a length can say: the caller has parsed it.
pub fn rewrite(batch: &mut [u8], attributes: i16, max_timestamp: i64) -> u32 {
    assert!(batch.len() >= HEADER_BYTES, "only a parsed batch is rewritten");
    let length = length_field(batch.len());
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    batch[CRC_START..CRC_START + 2].copy_from_slice(&attributes.to_be_bytes());
    batch[35..43].copy_from_slice(&max_timestamp.to_be_bytes());
    update_crc(batch)
}

/// Makes a batch end `delta` offsets after its base offset, and updates its CRC.
///
/// # Panics
/// When `batch` is shorter than a header.
pub fn set_last_offset_delta(batch: &mut [u8], delta: i32) {
    batch[23..27].copy_from_slice(&delta.to_be_bytes());
    update_crc(batch);
}

fn update_crc(batch: &mut [u8]) -> u32 {
    let crc = crc32c::crc32c(&batch[CRC_START..]);
    batch[17..CRC_START].copy_from_slice(&crc.to_be_bytes());
    crc
}

/// The batch with `header` and only the records in `body`, of which there are `count`, packed already: same offsets, same
/// producer, the largest timestamp that is left.
///
/// # Panics
/// As [`rewrite`].
pub fn with_records(batch: &[u8], count: i32, max_timestamp: i64, body: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(HEADER_BYTES + body.len());
    out.extend_from_slice(&batch[..HEADER_BYTES]);
    out.extend_from_slice(body);
    out[57..61].copy_from_slice(&count.to_be_bytes());
    let attributes = i16::from_be_bytes([batch[CRC_START], batch[CRC_START + 1]]);
    // As Kafka writes it: nothing is packed, and nobody must unpack it.
    let attributes = if count == 0 { with_codec(attributes, 0) } else { attributes };
    rewrite(&mut out, attributes, max_timestamp);
    out
}

/// A batch without records or a producer that takes `offsets`. Consumers pass it as they do a batch that compaction has emptied.
pub fn placeholder(offsets: i32) -> [u8; HEADER_BYTES] {
    Header { leader_epoch: 0, record_count: 0, ..Header::new(offsets, 0) }.seal(&[])
}

/// The timestamp by which a [`gap`] differs from a [`placeholder`].
pub const GAP_TIMESTAMP: i64 = 1;

/// Like a [`placeholder`], for offsets that were skipped, or at which a mirror's source has no records. It stands for no loss.
pub fn gap(offsets: i32) -> [u8; HEADER_BYTES] {
    Header { leader_epoch: 0, record_count: 0, ..Header::new(offsets, GAP_TIMESTAMP) }.seal(&[])
}

/// Whether `batch` is exactly one [`placeholder`], which stands for records that were given up as lost.
#[inline]
pub fn is_placeholder(batch: &[u8]) -> bool {
    batch.len() == HEADER_BYTES
        && Header::parse_stored(batch)
            .is_ok_and(|header| header.is_placeholder() && header.max_timestamp != GAP_TIMESTAMP)
}

/// A valid batch of one record, `bytes` long, for measurements; what the record holds is nobody's business.
///
/// # Panics
/// When `bytes` is smaller than a header, or larger than a batch can be.
#[must_use]
pub fn sample(bytes: usize) -> Vec<u8> {
    assert!(bytes >= HEADER_BYTES, "a batch has a header");
    let mut batch: Vec<u8> = (0..bytes).map(|at| at.to_le_bytes()[0]).collect();
    batch[..HEADER_BYTES].fill(0);
    batch[MAGIC_AT] = MAGIC.to_le_bytes()[0];
    batch[57..61].copy_from_slice(&1_i32.to_be_bytes());
    rewrite(&mut batch, 0, 0);
    batch
}

fn length_field(batch_bytes: usize) -> i32 {
    i32::try_from(batch_bytes - LENGTH_OVERHEAD).expect("a batch has a 32-bit length")
}

#[inline]
fn field<const N: usize>(fields: &[u8; HEADER_BYTES], at: usize) -> [u8; N] {
    let mut out = [0; N];
    out.copy_from_slice(&fields[at..at + N]);
    out
}

/// The whole length of a batch that states `length`, of which `available` bytes are there.
#[inline]
fn batch_bytes(length: i32, available: usize) -> Result<usize, Invalid> {
    let stated = i64::from(length) + 12;
    match usize::try_from(stated) {
        Ok(bytes) if bytes >= HEADER_BYTES && bytes <= available => Ok(bytes),
        _ => Err(Invalid::Length { stated, actual: available }),
    }
}

#[cfg(test)]
mod tests;
