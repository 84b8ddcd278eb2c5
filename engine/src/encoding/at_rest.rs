//! Compression at rest: an uncompressed Kafka batch is stored and replicated with its records in a zstd frame.
//!
//! ```text
//! 0 batch header, unchanged | 61 "jbz1" | 65 stored length u32 | 69 crc u32 | 73 zstd frame
//! ```
//! The header still states the length and CRC of the original, so code that reads only headers sees no difference. A Kafka batch
//! is never shorter than its header states, so it cannot be mistaken for this form.
//!
//! [`PartitionLog::append`](crate::PartitionLog::append) takes both forms. Reads return the original, except for
//! [`PartitionLog::stored_entries`](crate::PartitionLog::stored_entries).

use std::cell::RefCell;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use bytes::Bytes;
use zstd::zstd_safe::{self, CCtx, DCtx};

use crate::encoding::batch::{self, HEADER_BYTES, Header, Invalid};

const MAGIC: [u8; 4] = *b"jbz1";
const LENGTH_AT: usize = HEADER_BYTES + 4;
const CRC_AT: usize = LENGTH_AT + 4;
const FRAME_AT: usize = CRC_AT + 4;

/// Smaller batches are not compressed: they hold a record or two, and would shrink little.
const BATCH_BYTES_MIN: usize = 512;
/// From this size on, a batch shrinks about as well by itself as together with its neighbors in an SST block.
pub const LARGE_BATCH_BYTES: usize = 8 << 10;
/// Larger batches are not compressed. This bounds the memory that a stored batch can claim.
const BATCH_BYTES_MAX: usize = 64 << 20;
/// A batch is stored compressed if that saves at least one part in this many.
const SAVING_PART: usize = 8;
/// The bytes of a batch that are tried before all of it is compressed.
pub(crate) const SAMPLE_BYTES: usize = 16 << 10;
/// Negative levels skip entropy coding, so only repetition counts.
const SAMPLE_LEVEL: i32 = -1;
/// After this many failed samples in a row, one batch in this many is sampled.
const MISSES_MAX: u32 = 16;
/// Higher levels need contexts of many megabytes, which threads do not keep.
const KEPT_LEVEL_MAX: i32 = 3;

thread_local! {
    static COMPRESSING: RefCell<CCtx<'static>> = RefCell::new(CCtx::create());
    static EXPANDING: RefCell<DCtx<'static>> = RefCell::new(DCtx::create());
}

/// Compresses the batches of one partition.
#[derive(Debug, Default)]
pub struct Compressor {
    /// Whether the last batch shrank so well that the next one needs no sample.
    is_compressible: AtomicBool,
    /// Batches since the last sample that shrank.
    misses: AtomicU32,
}

impl Compressor {
    /// Whether [`Compressor::compress`] is likely to shrink `batch`. Looks at 16 KiB at most.
    #[must_use]
    pub fn is_promising(&self, batch: &[u8]) -> bool {
        if !is_eligible(batch) {
            return false;
        }
        if self.is_compressible.load(Ordering::Relaxed) {
            return true;
        }
        let records = &batch[HEADER_BYTES..];
        let length = records.len().min(SAMPLE_BYTES);
        let sample = &records[(records.len() - length) / 2..][..length];
        let is_promising = has_repetition(sample);
        if is_promising {
            self.misses.store(0, Ordering::Relaxed);
        } else {
            self.misses.fetch_add(1, Ordering::Relaxed);
        }
        is_promising
    }

    /// Whether the next batch is not worth a sample, because so many before it have failed theirs.
    #[must_use]
    pub fn skips_next(&self) -> bool {
        let skip = |misses: u32| {
            (misses > MISSES_MAX && !misses.is_multiple_of(MISSES_MAX))
                .then(|| misses.wrapping_add(1))
        };
        skip(self.misses.load(Ordering::Relaxed))
            .inspect(|misses| self.misses.store(*misses, Ordering::Relaxed))
            .is_some()
    }

    /// The stored form of `batch` at a zstd `level`. `None` if the batch is to be stored as it is: it is already compressed, tiny,
    /// a control batch, larger than 64 MiB, or would shrink by less than an eighth.
    #[must_use]
    pub fn compress(&self, batch: &[u8], level: i32) -> Option<Bytes> {
        if !is_eligible(batch) {
            return None;
        }
        let (header, records) = batch.split_at(HEADER_BYTES);
        let mut frame = Vec::with_capacity(zstd_safe::compress_bound(records.len()));
        let is_done = compress_into(&mut frame, records, level);
        let length = FRAME_AT + frame.len();
        self.is_compressible.store(is_done && length <= batch.len() / 2, Ordering::Relaxed);
        if !is_done || !is_saving(length, batch.len()) {
            return None;
        }
        let mut stored = Vec::with_capacity(length);
        stored.extend_from_slice(header);
        stored.extend_from_slice(&MAGIC);
        stored.extend_from_slice(&u32::try_from(length).ok()?.to_be_bytes());
        stored.extend_from_slice(&[0; 4]);
        stored.extend_from_slice(&frame);
        let crc = checksum(&stored);
        stored[CRC_AT..FRAME_AT].copy_from_slice(&crc.to_be_bytes());
        Some(stored.into())
    }
}

fn is_eligible(batch: &[u8]) -> bool {
    (BATCH_BYTES_MIN..=BATCH_BYTES_MAX).contains(&batch.len()) && is_plain(batch)
}

/// Whether `stored` is a batch of records that neither its producer nor a broker has compressed.
pub(crate) fn is_plain(stored: &[u8]) -> bool {
    Header::parse(stored).is_ok_and(|header| header.codec() == 0 && !header.is_control())
}

fn has_repetition(sample: &[u8]) -> bool {
    let mut out = Vec::with_capacity(zstd_safe::compress_bound(sample.len()));
    compress_into(&mut out, sample, SAMPLE_LEVEL) && is_saving(out.len(), sample.len())
}

/// The bytes that level 1 saves of `sample`; 0 if it has too little repetition.
pub(crate) fn saving(sample: &[u8]) -> usize {
    let mut out = Vec::with_capacity(zstd_safe::compress_bound(sample.len()));
    let is_done = has_repetition(sample) && compress_into(&mut out, sample, 1);
    if is_done { sample.len().saturating_sub(out.len()) } else { 0 }
}

fn is_saving(after: usize, before: usize) -> bool {
    after <= before - before / SAVING_PART
}

/// Replaces the contents of `out`, which has the capacity for it, with a zstd frame; false if zstd fails.
fn compress_into(out: &mut Vec<u8>, bytes: &[u8], level: i32) -> bool {
    if level > KEPT_LEVEL_MAX {
        return zstd_safe::compress(out, bytes, level).is_ok();
    }
    COMPRESSING.with_borrow_mut(|context| context.compress(out, bytes, level).is_ok())
}

fn word(stored: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_be_bytes(*stored.get(at..)?.first_chunk()?))
}

/// Covers everything but itself and the two fields that are stamped in later: base offset and leader epoch.
fn checksum(stored: &[u8]) -> u32 {
    [&stored[8..12], &stored[16..CRC_AT], &stored[FRAME_AT..]]
        .into_iter()
        .fold(0, crc32c::crc32c_append)
}

/// The size of the original, if `stored` is compressed at rest.
fn original_bytes(stored: &[u8]) -> Option<usize> {
    let stated = (word(stored, 8)? as usize).checked_add(batch::LENGTH_OVERHEAD)?;
    let is_form = (FRAME_AT..stated).contains(&stored.len())
        && stated <= BATCH_BYTES_MAX
        && stored[HEADER_BYTES..LENGTH_AT] == MAGIC
        && word(stored, LENGTH_AT)? as usize == stored.len();
    is_form.then_some(stated)
}

/// Whether a batch is in the form that [`Compressor::compress`] returns.
#[must_use]
pub fn is_compressed(stored: &[u8]) -> bool {
    original_bytes(stored).is_some()
}

/// The size of a batch in either form as consumers receive it.
pub(crate) fn batch_bytes(stored: &[u8]) -> usize {
    original_bytes(stored).unwrap_or(stored.len())
}

/// As [`Header::parse_stored`], for a batch in either form. A control batch must have its record.
pub(crate) fn parse(stored: &[u8]) -> Result<Header, Invalid> {
    if is_compressed(stored) {
        Header::parse_prefix(stored)
    } else if batch::is_control(stored) {
        Header::parse(stored)
    } else {
        Header::parse_stored(stored)
    }
}

/// As [`batch::verify`], for a batch in either form, which may have fewer records than offsets. Does not decompress.
///
/// # Errors
/// [`Invalid`].
pub fn verify(stored: &[u8]) -> Result<Header, Invalid> {
    if !is_compressed(stored) {
        let header = parse(stored)?;
        return header.verify_crc(stored).map(|()| header);
    }
    let (stated, actual) = (word(stored, CRC_AT).unwrap_or(0), checksum(stored));
    if stated != actual {
        return Err(Invalid::Crc { stated, actual });
    }
    Header::parse_prefix(stored)
}

/// The original of a batch in either form.
///
/// # Errors
/// If the zstd frame is invalid, or does not hold as many bytes as the header states.
pub fn expand(stored: &Bytes) -> io::Result<Bytes> {
    let Some(length) = original_bytes(stored) else { return Ok(stored.clone()) };
    let mut batch = Vec::with_capacity(length);
    batch.extend_from_slice(&stored[..HEADER_BYTES]);
    let mut behind_header = io::Cursor::new(&mut batch);
    behind_header.set_position(HEADER_BYTES as u64);
    let invalid = |reason| io::Error::new(io::ErrorKind::InvalidData, reason);
    EXPANDING
        .with_borrow_mut(|context| context.decompress(&mut behind_header, &stored[FRAME_AT..]))
        .map_err(|code| invalid(zstd_safe::get_error_name(code)))?;
    if batch.len() != length {
        return Err(invalid("decompressed size mismatch"));
    }
    Ok(batch.into())
}

#[cfg(test)]
mod tests;
