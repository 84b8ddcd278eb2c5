//! A record: what applications send and receive.

use std::sync::Arc;

use bytes::Bytes;

/// The wall clock, as a record's timestamp.
pub(crate) fn now_ms() -> i64 {
    let since = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

/// One message, before it has a place in a log.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Record {
    /// Records of one key go to one partition, in order. `None` spreads over all partitions.
    pub key: Option<Bytes>,
    /// The payload. `None` is a tombstone: a compacted topic then forgets the key.
    pub value: Option<Bytes>,
    /// Names and values beside the payload, in order; a name may occur twice.
    pub headers: Vec<Header>,
    /// Milliseconds since 1970 (UTC). `None` lets the producer take the current time.
    pub timestamp_ms: Option<i64>,
}

impl Record {
    /// A record without a key, which may go to any partition.
    ///
    /// ```
    /// use jangbu_client::Record;
    ///
    /// assert_eq!(Record::from_value("hello").key, None);
    /// let order = Record::from_value("paid").with_key("order-7").with_header("source", "web");
    /// assert_eq!(order.key.unwrap(), "order-7");
    /// ```
    pub fn from_value(value: impl Into<Bytes>) -> Self {
        Self { value: Some(value.into()), ..Self::default() }
    }

    /// A record without a value, which deletes `key` from a compacted topic.
    pub fn tombstone(key: impl Into<Bytes>) -> Self {
        Self::default().with_key(key)
    }

    /// Sets the key.
    #[must_use]
    pub fn with_key(mut self, key: impl Into<Bytes>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Appends a header.
    #[must_use]
    pub fn with_header(mut self, name: impl Into<String>, value: impl Into<Bytes>) -> Self {
        self.headers.push(Header { name: name.into(), value: Some(value.into()) });
        self
    }

    /// The value of the last header with this name. `None` also if that value is null.
    pub fn header(&self, name: &str) -> Option<&Bytes> {
        self.headers.iter().rfind(|header| header.name == name)?.value.as_ref()
    }

    /// A record with an optional key. For a literal `None`, use [`Record::from_value`].
    pub fn new(key: Option<impl Into<Bytes>>, value: impl Into<Bytes>) -> Self {
        Self { key: key.map(Into::into), value: Some(value.into()), ..Self::default() }
    }
}

/// A name and a value beside a record's payload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header {
    /// The name.
    pub name: String,
    /// The value; Kafka allows none.
    pub value: Option<Bytes>,
}

/// A record read from a log, with its place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Received {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: i32,
    /// The offset in the partition.
    pub offset: i64,
    /// The record; its timestamp is always set.
    pub record: Record,
}
