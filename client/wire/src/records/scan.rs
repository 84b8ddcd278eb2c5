//! Walks the records of a batch in any codec without holding them all in memory, and renumbers them.
//!
//! A record that lies within one chunk of the stream is parsed as a slice. One that spans chunks is parsed
//! field by field, and its key, value and headers are skipped. Both ways accept the same records.
//!
//! Not here: the codecs (`inflate.rs`), what a producer may send (the server's produce path).

#[cfg(test)]
mod tests;

use std::io::{self, BufRead};
use std::ops::ControlFlow;

use super::inflate::Inflater;
use super::{Head, nullable, zigzag_varint};
use crate::varint::put_length;

/// The most that a scanned batch may decompress to, which bounds the time of a scan. Kafka's clients count
/// the uncompressed size of a batch in 32 bits.
pub const SCANNED_BYTES_MAX: u64 = 2 << 30;

/// The longest encodings of a 32-bit and of a 64-bit varint.
const INT_BYTES: usize = 5;
const LONG_BYTES: usize = 10;

/// What [`scan`] reports of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outline {
    /// Its timestamp and offset deltas.
    pub head: Head,
    /// Whether its key is not null.
    pub has_key: bool,
    /// Its size, without the length field.
    pub bytes: u64,
}

/// Why a scan failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ScanError {
    /// The records decompress to more than the limit. They may be valid.
    #[error("the records decompress to more than {0} bytes")]
    TooLarge(u64),
    /// The records do not decompress, or are not what the batch header says.
    #[error("{0}")]
    Malformed(String),
}

/// Why a record could not be read.
enum Fault {
    Stream(io::Error),
    /// The body ends before the record with this index.
    Missing(i32),
    Torn(i32),
    Trailing,
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Self {
        Self::Stream(error)
    }
}

/// Calls `visit` with the index and outline of each record in `body`, until it breaks. The body must hold
/// exactly `count` well-formed records, and decompress to at most `bytes_max` bytes.
///
/// # Errors
/// [`ScanError`]. The records before the fault have been visited.
pub fn scan(
    codec: u8,
    body: &[u8],
    count: i32,
    bytes_max: u64,
    visit: impl FnMut(i32, Outline) -> ControlFlow<()>,
) -> Result<(), ScanError> {
    let walked = match codec {
        0 => walk(body, count, visit),
        _ => Inflater::new(codec, body, bytes_max)
            .map_err(Fault::Stream)
            .and_then(|input| walk(input, count, visit)),
    };
    walked.map_err(|fault| {
        ScanError::Malformed(match fault {
            Fault::Stream(error) if error.kind() == io::ErrorKind::FileTooLarge => {
                return ScanError::TooLarge(bytes_max);
            }
            Fault::Stream(error) => format!("cannot decompress the records: {error}"),
            Fault::Missing(index) => {
                format!("the batch declares {count} records but contains {index}")
            }
            Fault::Torn(index) => format!("record {index} is malformed"),
            Fault::Trailing => format!("the batch declares {count} records but contains more data"),
        })
    })
}

fn walk(
    mut input: impl BufRead,
    count: i32,
    mut visit: impl FnMut(i32, Outline) -> ControlFlow<()>,
) -> Result<(), Fault> {
    let mut index = 0;
    while index < count {
        let chunk = input.fill_buf()?;
        if chunk.is_empty() {
            return Err(Fault::Missing(index));
        }
        let mut rest = chunk;
        while index < count
            && let Some((outline, after)) = contiguous(rest)
        {
            if visit(index, outline).is_break() {
                return Ok(());
            }
            (rest, index) = (after, index + 1);
        }
        let (used, spans) = (chunk.len() - rest.len(), !rest.is_empty());
        input.consume(used);
        if spans && index < count {
            let outline = Fields { input: &mut input, left: INT_BYTES as u64, index }.record()?;
            if visit(index, outline).is_break() {
                return Ok(());
            }
            index += 1;
        }
    }
    if input.fill_buf()?.is_empty() { Ok(()) } else { Err(Fault::Trailing) }
}

/// The first record of `chunk` and what follows it; `None` when it is incomplete or malformed.
///
/// ```text
/// length | attributes (1) | timestamp delta | offset delta | key | value | header count | { name | value }
/// ```
#[inline(always)]
fn contiguous(chunk: &[u8]) -> Option<(Outline, &[u8])> {
    let (length, rest) = zigzag_varint(chunk, INT_BYTES)?;
    let (record, after) = rest.split_at_checked(usize::try_from(length).ok()?)?;
    let (timestamp_delta, rest) = zigzag_varint(record.get(1..)?, LONG_BYTES)?;
    let (offset_delta, rest) = zigzag_varint(rest, INT_BYTES)?;
    let (key, rest) = nullable(rest)?;
    let (_value, rest) = nullable(rest)?;
    let (headers, mut rest) = zigzag_varint(rest, INT_BYTES)?;
    for _ in 0..u64::try_from(headers).ok()? {
        let (name, value) = nullable(rest)?;
        name?;
        (_, rest) = nullable(value)?;
    }
    let outline = Outline {
        head: Head { timestamp_delta, offset_delta },
        has_key: key.is_some(),
        bytes: record.len() as u64,
    };
    rest.is_empty().then_some((outline, after))
}

/// The fields of one record, read from a stream.
struct Fields<'a, R> {
    input: &'a mut R,
    /// Bytes of the record that are not read yet.
    left: u64,
    index: i32,
}

impl<R: BufRead> Fields<'_, R> {
    fn record(mut self) -> Result<Outline, Fault> {
        let bytes = self.count()?;
        self.left = bytes;
        self.skip(1)?;
        let timestamp_delta = self.varint(LONG_BYTES)?;
        let offset_delta = self.varint(INT_BYTES)?;
        let has_key = self.skip_nullable()?;
        self.skip_nullable()?;
        for _ in 0..self.count()? {
            let name_bytes = self.count()?;
            self.skip(name_bytes)?;
            self.skip_nullable()?;
        }
        if self.left != 0 {
            return Err(Fault::Torn(self.index));
        }
        Ok(Outline { head: Head { timestamp_delta, offset_delta }, has_key, bytes })
    }

    /// A length or count, which is not negative.
    fn count(&mut self) -> Result<u64, Fault> {
        u64::try_from(self.varint(INT_BYTES)?).map_err(|_| Fault::Torn(self.index))
    }

    /// Skips a length and that many bytes. Returns false for null.
    fn skip_nullable(&mut self) -> Result<bool, Fault> {
        let length = self.varint(INT_BYTES)?;
        if length != -1 {
            self.skip(u64::try_from(length).map_err(|_| Fault::Torn(self.index))?)?;
        }
        Ok(length != -1)
    }

    fn varint(&mut self, bytes_max: usize) -> Result<i64, Fault> {
        let mut encoded = [0; LONG_BYTES];
        for byte in &mut encoded[..bytes_max] {
            *byte = *self.input.fill_buf()?.first().ok_or(Fault::Torn(self.index))?;
            self.skip(1)?;
            if *byte < 0x80 {
                break;
            }
        }
        zigzag_varint(&encoded, bytes_max).map(|(value, _)| value).ok_or(Fault::Torn(self.index))
    }

    fn skip(&mut self, mut bytes: u64) -> Result<(), Fault> {
        self.left = self.left.checked_sub(bytes).ok_or(Fault::Torn(self.index))?;
        while bytes > 0 {
            let step =
                self.input.fill_buf()?.len().min(usize::try_from(bytes).unwrap_or(usize::MAX));
            if step == 0 {
                return Err(Fault::Torn(self.index));
            }
            self.input.consume(step);
            bytes -= step as u64;
        }
        Ok(())
    }
}

/// The uncompressed records in `body` with offset deltas 0, 1, 2 and so on, and otherwise unchanged. `None`
/// when they are malformed.
#[must_use]
pub fn renumber(mut body: &[u8]) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(body.len());
    let (mut delta, mut index) = (Vec::with_capacity(INT_BYTES), 0);
    while !body.is_empty() {
        let (length, rest) = zigzag_varint(body, INT_BYTES)?;
        let (record, after) = rest.split_at_checked(usize::try_from(length).ok()?)?;
        let (_, from_delta) = zigzag_varint(record.get(1..)?, LONG_BYTES)?;
        let (_, tail) = zigzag_varint(from_delta, INT_BYTES)?;
        let front = &record[..record.len() - from_delta.len()];
        delta.clear();
        put_length(&mut delta, index);
        put_length(&mut out, front.len() + delta.len() + tail.len());
        for part in [front, &delta, tail] {
            out.extend_from_slice(part);
        }
        (body, index) = (after, index + 1);
    }
    Some(out)
}
