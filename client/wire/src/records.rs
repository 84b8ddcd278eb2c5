//! Looks into the records of a batch: at each when it is checked or entered into an index, for the first at or after a
//! timestamp.
//!
//! The bytes come from a client and stored ones only had their frame checked, so every length is doubted and
//! what a batch may decompress to is bounded.

pub mod codec;
mod decompress;
mod encode;
mod inflate;
mod scan;

use std::ops::ControlFlow;

use crate::Offset;
use crate::batch::{HEADER_BYTES, Header};
pub use crate::varint::{unsigned_varint, zigzag_varint};
pub use encode::{NO_HEADERS, NewRecord, put_headers};
pub use scan::{Outline, SCANNED_BYTES_MAX, ScanError, renumber, scan};

/// Offset and timestamp of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordAt {
    /// Its offset.
    pub offset: Offset,
    /// Its timestamp, ms.
    pub timestamp: i64,
}

/// The first record of `batch`, from `from` on, whose timestamp is at least `timestamp`; `None` when there is none or
/// the records cannot be read.
pub fn first_at(batch: &[u8], timestamp: i64, from: Offset) -> Option<RecordAt> {
    let header = Header::parse_stored(batch).ok()?;
    if header.is_log_append_time() {
        // Every record of the batch has the time at which it was appended.
        let at = header.max_timestamp;
        let offset = header.base_offset.max(from);
        return (at >= timestamp).then_some(RecordAt { offset, timestamp: at });
    }
    let mut found = None;
    let visit = |_, Outline { head, .. }| {
        let at = header.base_timestamp.saturating_add(head.timestamp_delta);
        let offset = Offset(header.base_offset.0.saturating_add(head.offset_delta));
        if at < timestamp || offset < from {
            return ControlFlow::Continue(());
        }
        found = Some(RecordAt { offset, timestamp: at });
        ControlFlow::Break(())
    };
    let body = batch.get(HEADER_BYTES..)?;
    scan(header.codec(), body, header.record_count, SCANNED_BYTES_MAX, visit).ok()?;
    found
}

/// What a record begins with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Head {
    /// Milliseconds after the batch's base timestamp.
    pub timestamp_delta: i64,
    /// The record's number in the batch.
    pub offset_delta: i64,
}

/// Walks the plain records of a batch and shows the head of each with its number: `count` of them, and no byte over, in none of
/// them either.
///
/// # Errors
/// What does not fit, as a sentence for the client.
pub fn walk(mut body: &[u8], count: i32, mut show: impl FnMut(i32, Head)) -> Result<(), String> {
    for index in 0..count {
        // Record lengths are 32 bits wide.
        let (length, rest) = zigzag_varint(body, 5)
            .ok_or_else(|| format!("record {index} has an invalid length field"))?;
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        let (record, rest) = rest.split_at_checked(length).ok_or_else(|| {
            format!("record {index} declares {length} bytes, but only {} remain", rest.len())
        })?;
        let (head, _) = head(record)
            .ok()
            .filter(|(_, rest)| is_filled(rest))
            .ok_or_else(|| format!("record {index} is malformed"))?;
        show(index, head);
        body = rest;
    }
    if body.is_empty() {
        Ok(())
    } else {
        Err(format!("{} trailing bytes after the last record", body.len()))
    }
}

/// One record of a batch, as it stands there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Record<'a> {
    /// What it begins with.
    pub head: Head,
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// Its value; `None` is a tombstone.
    pub value: Option<&'a [u8]>,
    /// The number of its headers, and then they, encoded.
    pub headers: &'a [u8],
    /// The whole record with its length.
    pub bytes: &'a [u8],
}

impl<'a> Record<'a> {
    /// The first record of `body`, and what follows it. Its headers are not checked.
    ///
    /// # Errors
    /// [`Malformed`].
    #[inline]
    pub fn first(body: &'a [u8]) -> Result<(Self, &'a [u8]), Malformed> {
        let (record, rest) = field(body)?;
        let (head, at) = head(record.ok_or(Malformed::NegativeLength)?)?;
        let (key, at) = field(at)?;
        let (value, headers) = field(at)?;
        let bytes = &body[..body.len() - rest.len()];
        Ok((Self { head, key, value, headers, bytes }, rest))
    }

    /// Its headers, each converted by `convert`, and the bytes after them, of which a valid record has none.
    ///
    /// # Errors
    /// [`Malformed`].
    #[inline]
    pub fn map_headers<T>(
        &self,
        mut convert: impl FnMut(RecordHeader<'a>) -> T,
    ) -> Result<(Vec<T>, &'a [u8]), Malformed> {
        let (claimed, mut rest) = varint(self.headers, 5)?;
        // A header takes two bytes at least.
        let count = usize::try_from(claimed).ok().filter(|count| *count <= rest.len() / 2);
        let count = count.ok_or(Malformed::HeaderCount(claimed, rest.len()))?;
        let mut headers = Vec::with_capacity(count);
        for _ in 0..count {
            let (header, after) = header(rest)?;
            headers.push(convert(header));
            rest = after;
        }
        Ok((headers, rest))
    }
}

/// Why bytes are not a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Malformed {
    /// The bytes end inside a varint.
    #[error("truncated varint")]
    TruncatedVarint,
    /// A varint exceeds this many bytes.
    #[error("varint is longer than {0} bytes")]
    LongVarint(usize),
    /// The record's length is -1.
    #[error("negative record length")]
    NegativeLength,
    /// The record's length is 0.
    #[error("empty record")]
    Empty,
    /// A length does not fit the remaining bytes.
    #[error("invalid field length {0} with {1} bytes remaining")]
    FieldLength(i64, usize),
    /// The header count does not fit the remaining bytes.
    #[error("invalid header count {0} with {1} bytes remaining")]
    HeaderCount(i64, usize),
    /// A header has no name.
    #[error("null header name")]
    NullHeaderName,
}

/// [`nullable`], with the reason for a failure.
#[inline]
fn field(bytes: &[u8]) -> Result<(Option<&[u8]>, &[u8]), Malformed> {
    nullable(bytes).ok_or_else(|| invalid_field(bytes))
}

#[cold]
fn invalid_field(bytes: &[u8]) -> Malformed {
    match varint(bytes, 5) {
        Ok((claimed, rest)) => Malformed::FieldLength(claimed, rest.len()),
        Err(malformed) => malformed,
    }
}

#[inline]
fn header(bytes: &[u8]) -> Result<(RecordHeader<'_>, &[u8]), Malformed> {
    let (name, rest) = field(bytes)?;
    let name = name.ok_or(Malformed::NullHeaderName)?;
    let (value, rest) = field(rest)?;
    Ok(((name, value), rest))
}

/// Bytes behind their length, which is -1 for none.
#[inline(always)]
fn nullable(bytes: &[u8]) -> Option<(Option<&[u8]>, &[u8])> {
    let (length, rest) = zigzag_varint(bytes, 5)?;
    if length == -1 {
        return Some((None, rest));
    }
    let (value, rest) = rest.split_at_checked(usize::try_from(length).ok()?)?;
    Some((Some(value), rest))
}

/// The plain records of a batch, one after the other: `count` of them and no byte over; `None` where they are torn,
/// which ends them.
#[inline]
pub fn each(body: &[u8], count: i32) -> impl Iterator<Item = Option<Record<'_>>> {
    let (mut rest, mut left, mut torn) = (body, count, false);
    std::iter::from_fn(move || {
        if torn || (left <= 0 && rest.is_empty()) {
            return None;
        }
        let found = if left > 0 { Record::first(rest).ok() } else { None };
        torn = found.is_none();
        let (record, behind) = match found {
            Some(found) => found,
            None => return Some(None),
        };
        rest = behind;
        left -= 1;
        Some(Some(record))
    })
}

/// Whether the records of a batch are numbered in order, within it. Clients write the numbers.
#[derive(Debug)]
pub struct Numbers {
    next: i64,
    last: i64,
}

/// Of the records of a batch that are yet to be looked at.
#[inline]
pub fn numbers(header: &Header) -> Numbers {
    Numbers { next: 0, last: i64::from(header.last_offset_delta) }
}

impl Numbers {
    /// Whether this can be the next record.
    #[inline]
    pub fn fits(&mut self, head: &Head) -> bool {
        let fits = (self.next..=self.last).contains(&head.offset_delta);
        self.next = head.offset_delta.saturating_add(1);
        fits
    }
}

/// The name and the value of a header.
pub type RecordHeader<'a> = (&'a [u8], Option<&'a [u8]>);

/// The headers of [`Record::headers`], names and values; `None` when they are torn.
#[must_use]
pub fn headers(encoded: &[u8]) -> Option<Vec<RecordHeader<'_>>> {
    let (count, mut rest) = zigzag_varint(encoded, 5)?;
    let mut found = Vec::new();
    for _ in 0..count {
        let (header, at) = header(rest).ok()?;
        found.push(header);
        rest = at;
    }
    rest.is_empty().then_some(found)
}

/// The value of the last header called `name` in [`Record::headers`]; `None` if there is none or it is null.
#[inline]
#[must_use]
pub fn last_header<'a>(encoded: &'a [u8], name: &[u8]) -> Option<&'a [u8]> {
    let (count, mut rest) = zigzag_varint(encoded, 5)?;
    let mut found = None;
    for _ in 0..count {
        let (each, at) = nullable(rest)?;
        let (value, at) = nullable(at)?;
        if each == Some(name) {
            found = value;
        }
        rest = at;
    }
    found
}

/// The head of a record behind its length, and what follows it.
#[inline]
fn head(record: &[u8]) -> Result<(Head, &[u8]), Malformed> {
    let (timestamp_delta, rest) = varint(record.get(1..).ok_or(Malformed::Empty)?, 10)?;
    let (offset_delta, rest) = varint(rest, 10)?;
    Ok((Head { timestamp_delta, offset_delta }, rest))
}

/// Whether a key, a value and headers are all that follows the head of a record.
fn is_filled(rest: &[u8]) -> bool {
    let behind = || {
        let (_key, rest) = nullable(rest)?;
        let (_value, rest) = nullable(rest)?;
        let (count, mut rest) = zigzag_varint(rest, 5)?;
        for _ in 0..usize::try_from(count).ok()? {
            (_, rest) = header(rest).ok()?;
        }
        Some(rest)
    };
    behind().is_some_and(<[u8]>::is_empty)
}

#[inline]
fn varint(bytes: &[u8], bytes_max: usize) -> Result<(i64, &[u8]), Malformed> {
    match zigzag_varint(bytes, bytes_max) {
        Some(found) => Ok(found),
        None if bytes.len() < bytes_max => Err(Malformed::TruncatedVarint),
        None => Err(Malformed::LongVarint(bytes_max)),
    }
}

#[cfg(test)]
mod tests {
    use bytes::{Bytes, BytesMut};
    use kafka_protocol::records::{
        Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
    };
    use proptest::prelude::*;

    use super::*;

    /// A batch of records, each with its timestamp, key and value.
    fn batch_of(
        records: impl Iterator<Item = (i64, Option<Bytes>, Bytes)>,
        compression: Compression,
    ) -> BytesMut {
        let record = |(i, (timestamp, key, value)): (i32, _)| Record {
            transactional: false,
            control: false,
            delete_horizon: false,
            partition_leader_epoch: 0,
            producer_id: -1,
            producer_epoch: -1,
            timestamp_type: TimestampType::Creation,
            offset: i64::from(i),
            sequence: i - 1,
            timestamp,
            key,
            value: Some(value),
            headers: kafka_protocol::indexmap::IndexMap::new(),
        };
        let records: Vec<Record> = (0..).zip(records).map(record).collect();
        let options = RecordEncodeOptions { version: 2, compression };
        let mut bytes = BytesMut::new();
        RecordBatchEncoder::encode(&mut bytes, &records, &options).unwrap();
        bytes
    }

    fn batch(compression: Compression) -> BytesMut {
        let record = |i: i64| (1_000_000 + 10 * i, None, Bytes::from(vec![b'v'; 100]));
        batch_of((0..500).map(record), compression)
    }

    #[test]
    fn the_record_is_found_under_every_codec() {
        for compression in [
            Compression::None,
            Compression::Gzip,
            Compression::Snappy,
            Compression::Lz4,
            Compression::Zstd,
        ] {
            let batch = batch(compression);
            let found = first_at(&batch, 1_000_015, Offset(0)).expect("a record");
            assert_eq!((found.offset.0, found.timestamp), (2, 1_000_020), "{compression:?}");
            assert_eq!(first_at(&batch, 0, Offset(0)).map(|r| r.offset.0), Some(0));
            assert_eq!(first_at(&batch, 2_000_000, Offset(0)), None);
        }
    }

    #[test]
    fn records_of_a_batch_stamped_by_the_broker_have_its_time() {
        let mut batch = batch(Compression::Gzip);
        let attributes = crate::batch::with_log_append_time(1, true);
        crate::batch::rewrite(&mut batch, attributes, 5_000_000);
        let found = first_at(&batch, 4_000_000, Offset(0)).expect("a record");
        assert_eq!((found.offset.0, found.timestamp), (0, 5_000_000));
        assert_eq!(first_at(&batch, 5_000_001, Offset(0)), None);
    }

    #[test]
    fn records_must_fill_the_batch_exactly() {
        let two = [0x0c, 0, 0x02, 0x00, 1, 1, 0, 0x0e, 0, 0x04, 0x02, 1, 0x02, 9, 0];
        let mut heads = Vec::new();
        walk(&two, 2, |index, head| heads.push((index, head.timestamp_delta, head.offset_delta)))
            .unwrap();
        assert_eq!(heads, [(0, 1, 0), (1, 2, 1)]);
        assert!(walk(&two, 1, |_, _| ()).is_err(), "bytes over");
        assert!(walk(&two, 3, |_, _| ()).is_err(), "a record missing");
        assert!(walk(&[0x06, 7], 1, |_, _| ()).is_err(), "a length beyond the end");
        assert!(walk(&[0x01, 7], 1, |_, _| ()).is_err(), "a negative length");
        assert!(walk(&[0x02, 7], 1, |_, _| ()).is_err(), "no space for a head");
    }

    #[test]
    fn a_record_is_filled_by_key_value_and_headers() {
        let record = |inside: &[u8]| {
            let length = u8::try_from(2 * (inside.len() + 3)).unwrap();
            walk(&[&[length, 0, 0, 0], inside].concat(), 1, |_, _| ())
        };
        record(&[0x02, b'k', 0x02, b'v', 0x04, 0x02, b'h', 1, 0x02, b'i', 0x02, b'j']).unwrap();
        for (inside, what) in [
            (&[0x08, b'k', 1, 0][..], "a key beyond the end"),
            (&[1], "no value"),
            (&[1, 1], "no headers"),
            (&[1, 1, 0, 7], "a byte over"),
            (&[1, 1, 9], "fewer than no headers"),
            (&[1, 1, 2, 1, 1], "a header without a name"),
            (&[1, 1, 4, 0, 1], "a header missing"),
        ] {
            assert!(record(inside).is_err(), "{what}");
        }
    }

    #[test]
    fn varints_are_read_whole() {
        assert_eq!(varint(&[0x01], 10), Ok((-1, &[][..])));
        let min = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01];
        assert_eq!(varint(&min, 10), Ok((i64::MIN, &[][..])));
        assert_eq!(varint(&[0x80; 11], 10), Err(Malformed::LongVarint(10)));
    }

    #[test]
    fn a_malformed_record_has_a_reason() {
        for (bytes, reason) in [
            (&[0x80][..], "truncated varint"),
            (&[1], "negative record length"),
            (&[0], "empty record"),
            (&[8, 0, 0, 0, 6], "invalid field length 3 with 0 bytes remaining"),
            (&[12, 0, 0, 0, 1, 1, 4], "invalid header count 2 with 0 bytes remaining"),
            (&[16, 0, 0, 0, 1, 1, 2, 1, 1], "null header name"),
        ] {
            let read =
                super::Record::first(bytes).and_then(|(record, _)| record.map_headers(|_| ()));
            assert_eq!(read.unwrap_err().to_string(), reason);
        }
    }

    proptest! {
        #[test]
        fn damaged_batches_never_panic(
            codec in 0_usize..5,
            damage in proptest::collection::vec((HEADER_BYTES..400, any::<u8>()), 1..8),
        ) {
            let codecs = [
                Compression::None,
                Compression::Gzip,
                Compression::Snappy,
                Compression::Lz4,
                Compression::Zstd,
            ];
            let mut bytes = batch(codecs[codec]);
            let length = bytes.len();
            for (at, byte) in damage {
                bytes[at % length] = byte;
            }
            let _ = first_at(&bytes, 1_000_100, Offset(0));
        }
    }
}
