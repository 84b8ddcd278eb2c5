//! Writes the records of a batch, uncompressed. Nothing is allocated but the output.
//!
//! Not here: the batch header (`batch.rs`), compression (`codec.rs`).

use bytes::BufMut;

use super::{Head, RecordHeader};
use crate::varint::{emit, to_zigzag, zigzag_bytes};

/// The encoded headers of a record that has none.
pub const NO_HEADERS: &[u8] = &[0];

/// A record to write, without its headers.
#[derive(Debug, Clone, Copy)]
pub struct NewRecord<'a> {
    /// Its timestamp and offset deltas.
    pub head: Head,
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// Its value; `None` is a tombstone.
    pub value: Option<&'a [u8]>,
}

impl NewRecord<'_> {
    /// Appends the record with these headers.
    #[inline]
    pub fn put<'h>(
        &self,
        out: &mut impl BufMut,
        headers: impl ExactSizeIterator<Item = RecordHeader<'h>> + Clone,
    ) {
        let sizes =
            headers.clone().map(|(name, value)| field_bytes(Some(name)) + field_bytes(value));
        let mut writer = Writer::new(out);
        writer.record(self, zigzag_bytes(signed(headers.len())) + sizes.sum::<usize>());
        writer.headers(headers);
    }

    /// Appends the record with headers that [`put_headers`] has encoded.
    #[inline]
    pub fn put_encoded(&self, out: &mut impl BufMut, headers: &[u8]) {
        let mut writer = Writer::new(out);
        writer.record(self, headers.len());
        writer.flush();
        out.put_slice(headers);
    }

    /// How many bytes [`Self::put_encoded`] appends.
    #[inline]
    pub fn encoded_bytes(&self, headers: &[u8]) -> usize {
        let length = self.length(headers.len());
        zigzag_bytes(signed(length)) + length
    }

    /// The bytes after the length field.
    #[inline]
    fn length(&self, headers_bytes: usize) -> usize {
        let deltas = zigzag_bytes(self.head.timestamp_delta) + zigzag_bytes(self.head.offset_delta);
        1 + deltas + field_bytes(self.key) + field_bytes(self.value) + headers_bytes
    }
}

/// Appends the number of headers, then their names and values.
pub fn put_headers<'h>(
    out: &mut impl BufMut,
    headers: impl ExactSizeIterator<Item = RecordHeader<'h>>,
) {
    Writer::new(out).headers(headers);
}

/// Gathers consecutive varints on the stack, and appends them in one call.
struct Writer<'a, B> {
    out: &'a mut B,
    /// The longest run is five varints and three single bytes.
    pending: [u8; 56],
    len: usize,
}

impl<'a, B: BufMut> Writer<'a, B> {
    #[inline]
    fn new(out: &'a mut B) -> Self {
        Self { out, pending: [0; _], len: 0 }
    }

    #[inline]
    fn record(&mut self, record: &NewRecord<'_>, headers_bytes: usize) {
        self.varint(signed(record.length(headers_bytes)));
        // The attributes, which are unused.
        self.varint(0);
        self.varint(record.head.timestamp_delta);
        self.varint(record.head.offset_delta);
        self.field(record.key);
        self.field(record.value);
    }

    #[inline]
    fn headers<'h>(&mut self, headers: impl ExactSizeIterator<Item = RecordHeader<'h>>) {
        self.varint(signed(headers.len()));
        for (name, value) in headers {
            self.field(Some(name));
            self.field(value);
        }
        self.flush();
    }

    #[inline]
    fn field(&mut self, field: Option<&[u8]>) {
        self.varint(field.map_or(-1, |bytes| signed(bytes.len())));
        if let Some(bytes) = field {
            self.flush();
            self.out.put_slice(bytes);
        }
    }

    #[inline]
    fn varint(&mut self, value: i64) {
        emit(to_zigzag(value), |byte| {
            self.pending[self.len] = byte;
            self.len += 1;
        });
    }

    #[inline]
    fn flush(&mut self) {
        self.out.put_slice(&self.pending[..self.len]);
        self.len = 0;
    }
}

#[inline]
fn field_bytes(field: Option<&[u8]>) -> usize {
    field.map_or(1, |bytes| zigzag_bytes(signed(bytes.len())) + bytes.len())
}

#[inline]
fn signed(length: usize) -> i64 {
    i64::try_from(length).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::{any, prop_assert_eq, proptest};

    use super::*;
    use crate::records::Record;

    proptest! {
        #[test]
        fn a_record_round_trips_with_either_form_of_headers(
            timestamp_delta: i64,
            offset_delta: i64,
            key: Option<Vec<u8>>,
            value: Option<Vec<u8>>,
            headers in vec(any::<(Vec<u8>, Option<Vec<u8>>)>(), 0..4),
        ) {
            let head = Head { timestamp_delta, offset_delta };
            let new = NewRecord { head, key: key.as_deref(), value: value.as_deref() };
            let headers = headers.iter().map(|(name, value)| (&name[..], value.as_deref()));
            let (mut direct, mut encoded, mut staged) = (Vec::new(), Vec::new(), Vec::new());
            new.put(&mut direct, headers.clone());
            put_headers(&mut encoded, headers.clone());
            new.put_encoded(&mut staged, &encoded);
            prop_assert_eq!(&direct, &staged);
            prop_assert_eq!(direct.len(), new.encoded_bytes(&encoded));

            let (read, rest) = Record::first(&direct).unwrap();
            prop_assert_eq!((read.head, read.key, read.value, rest.len()), (head, new.key, new.value, 0));
            prop_assert_eq!(read.map_headers(|header| header), Ok((headers.collect(), &[][..])));
        }
    }
}
