//! Records as an application gives and gets them, and their encoding as a Kafka record batch.

use std::borrow::Cow;
use std::time::{Duration, SystemTime};

use bytes::Bytes;

use super::error::{Error, Result};
use crate::clock;
use crate::encoding::batch::{HEADER_BYTES, Header};
use crate::encoding::compaction::KeyRecord;
use crate::encoding::records::{self, Head, NO_HEADERS};

/// The most that the records of one append may take, over all its logs and with about ten bytes of overhead each.
pub const BATCH_BYTES_MAX: usize = 64 << 20;

/// A key, a value or the value of a header: a `String`, a `Vec<u8>`, or a reference to anything that holds bytes.
#[derive(Debug, Clone)]
pub struct Field<'a>(Cow<'a, [u8]>);

impl<'a, T: AsRef<[u8]> + ?Sized> From<&'a T> for Field<'a> {
    fn from(bytes: &'a T) -> Self {
        Self(Cow::Borrowed(bytes.as_ref()))
    }
}

impl From<Vec<u8>> for Field<'_> {
    fn from(bytes: Vec<u8>) -> Self {
        Self(Cow::Owned(bytes))
    }
}

impl From<String> for Field<'_> {
    fn from(text: String) -> Self {
        text.into_bytes().into()
    }
}

/// A record to append. Anything that converts to a [`Field`] is also a record with just that value.
#[derive(Debug, Clone)]
#[must_use]
pub struct NewRecord<'a> {
    key: Option<Field<'a>>,
    value: Option<Field<'a>>,
    timestamp: Option<SystemTime>,
    headers: Vec<(Cow<'a, str>, Field<'a>)>,
}

impl<'a> NewRecord<'a> {
    /// A record without a key.
    pub fn new(value: impl Into<Field<'a>>) -> Self {
        Self { key: None, value: Some(value.into()), timestamp: None, headers: Vec::new() }
    }

    /// A record that [`Log::get`](super::Log::get) finds by its key.
    pub fn keyed(key: impl Into<Field<'a>>, value: impl Into<Field<'a>>) -> Self {
        Self { key: Some(key.into()), ..Self::new(value) }
    }

    /// A record that says that `key` has no value any more.
    pub fn tombstone(key: impl Into<Field<'a>>) -> Self {
        Self { key: Some(key.into()), value: None, timestamp: None, headers: Vec::new() }
    }

    /// Sets its timestamp, which is otherwise the time of the append. It is stored in whole milliseconds, and retention goes by it.
    pub fn at(self, timestamp: SystemTime) -> Self {
        Self { timestamp: Some(timestamp), ..self }
    }

    /// Adds a header. Headers keep their order, and a name may repeat.
    pub fn header(mut self, name: impl Into<Cow<'a, str>>, value: impl Into<Field<'a>>) -> Self {
        self.headers.push((name.into(), value.into()));
        self
    }

    /// Its headers as a batch holds them, in `buffer` if there are any.
    fn encode_headers<'b>(&self, buffer: &'b mut Vec<u8>) -> &'b [u8] {
        if self.headers.is_empty() {
            return NO_HEADERS;
        }
        buffer.clear();
        let headers = self.headers.iter().map(|(name, value)| (name.as_bytes(), Some(&*value.0)));
        records::put_headers(buffer, headers);
        buffer
    }
}

impl<'a, T: Into<Field<'a>>> From<T> for NewRecord<'a> {
    fn from(value: T) -> Self {
        Self::new(value)
    }
}

/// A stored record. It shares its memory with the records that were appended together with it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub(super) offset: u64,
    pub(super) timestamp_ms: i64,
    pub(super) key: Option<Bytes>,
    pub(super) value: Option<Bytes>,
    pub(super) headers: Vec<(Bytes, Option<Bytes>)>,
}

impl Record {
    pub(super) fn of(KeyRecord { key, offset, timestamp, value, headers }: KeyRecord) -> Self {
        let offset = offset.0.unsigned_abs();
        Self { offset, timestamp_ms: timestamp, key: Some(key), value, headers }
    }

    /// Its position in the log.
    #[must_use]
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// The version that it gives its key, for [`Condition::version`](super::Condition::version). This is its offset.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.offset
    }

    /// Its timestamp.
    #[must_use]
    pub fn timestamp(&self) -> SystemTime {
        let since = Duration::from_millis(self.timestamp_ms.max(0).unsigned_abs());
        SystemTime::UNIX_EPOCH + since
    }

    /// Its key, if it has one.
    #[must_use]
    pub fn key(&self) -> Option<&[u8]> {
        self.key.as_deref()
    }

    /// Its value, which is empty for a tombstone.
    #[must_use]
    pub fn value(&self) -> &[u8] {
        self.value.as_deref().unwrap_or_default()
    }

    /// Whether it deletes its key.
    #[must_use]
    pub fn is_tombstone(&self) -> bool {
        self.value.is_none()
    }

    /// The names and values of its headers, in order.
    pub fn headers(&self) -> impl DoubleEndedIterator<Item = (&str, &[u8])> + ExactSizeIterator {
        // An embedded store writes neither names that are not UTF-8 nor null values.
        self.headers.iter().map(|(name, value)| {
            (str::from_utf8(name).unwrap_or_default(), value.as_deref().unwrap_or_default())
        })
    }

    /// The value of its last header with this name.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&[u8]> {
        self.headers().rfind(|(found, _)| *found == name).map(|(_, value)| value)
    }
}

/// `None` before 1970.
pub(super) fn unix_ms(time: SystemTime) -> Option<i64> {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).ok()?;
    Some(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
}

pub(super) fn too_large() -> Error {
    Error::Invalid("the records of one append exceed 64 MiB; split them".to_owned())
}

/// Records of one log that are stored together.
#[derive(Debug)]
pub(super) struct Encoded {
    /// Begins with space for the header, unless it is empty.
    bytes: Vec<u8>,
    header: Header,
    pub(super) keyed_count: u32,
}

impl Encoded {
    pub(super) fn encode<'a>(all: impl Iterator<Item = NewRecord<'a>>) -> Result<Self> {
        let (now_ms, expected) = (clock::now_ms(), all.size_hint().0);
        let mut batch = Self { bytes: Vec::new(), header: Header::new(0, now_ms), keyed_count: 0 };
        let mut buffer = Vec::new();
        for record in all {
            let timestamp = record.timestamp.map_or(Some(now_ms), unix_ms).ok_or_else(|| {
                Error::Invalid("a record's timestamp must not be before 1970".to_owned())
            })?;
            if batch.count() == 0 {
                (batch.header.base_timestamp, batch.header.max_timestamp) = (timestamp, timestamp);
            }
            let [key, value] =
                [&record.key, &record.value].map(|field| field.as_ref().map(|it| &*it.0));
            let next = records::NewRecord { head: batch.next_head(timestamp), key, value };
            let headers = record.encode_headers(&mut buffer);
            let size = next.encoded_bytes(headers);
            if batch.bytes.len().max(HEADER_BYTES) + size > BATCH_BYTES_MAX {
                return Err(too_large());
            }
            if batch.count() == 0 {
                let likely = (size + 4).saturating_mul(expected).min(1 << 20).max(size);
                batch.bytes.reserve(HEADER_BYTES + likely);
                batch.bytes.resize(HEADER_BYTES, 0);
            }
            batch.put(&next, headers);
        }
        Ok(batch)
    }

    pub(super) fn count(&self) -> u32 {
        self.header.record_count.unsigned_abs()
    }

    pub(super) fn size(&self) -> usize {
        self.bytes.len()
    }

    fn next_head(&self, timestamp: i64) -> Head {
        let timestamp_delta = timestamp - self.header.base_timestamp;
        Head { timestamp_delta, offset_delta: self.header.record_count.into() }
    }

    fn put(&mut self, record: &records::NewRecord<'_>, headers: &[u8]) {
        record.put_encoded(&mut self.bytes, headers);
        let header = &mut self.header;
        let timestamp = header.base_timestamp + record.head.timestamp_delta;
        header.max_timestamp = header.max_timestamp.max(timestamp);
        header.last_offset_delta = header.record_count;
        header.record_count += 1;
        self.keyed_count += u32::from(record.key.is_some());
    }

    /// Adds the records of `other`.
    pub(super) fn extend(&mut self, other: Self) {
        if self.count() == 0 {
            *self = other;
            return;
        }
        let body = other.bytes.get(HEADER_BYTES..).unwrap_or_default();
        for record in records::each(body, other.header.record_count) {
            let records::Record { head, key, value, headers, .. } =
                record.expect("it was encoded here");
            let head = self.next_head(other.header.base_timestamp + head.timestamp_delta);
            self.put(&records::NewRecord { head, key, value }, headers);
        }
    }

    pub(super) fn seal(mut self) -> Bytes {
        if let Some((start, body)) = self.bytes.split_first_chunk_mut() {
            *start = self.header.seal(body);
        }
        self.bytes.into()
    }
}
