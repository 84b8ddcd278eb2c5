//! Iterates over the records of a log.

use std::borrow::Cow;

use bytes::Bytes;

use super::error::{Error, Result};
use super::log::Log;
use super::record::Record;
use crate::encoding::batch::{HEADER_BYTES, Header};
use crate::encoding::entry::Entry;
use crate::encoding::records::{self, codec};
use crate::ids::Offset;

/// The first read is small, for a caller that wants one record. Each further one is [`GROWTH`] times larger.
const FIRST_READ_BYTES: usize = 4 << 10;
const READ_BYTES_MAX: usize = 1 << 20;
const GROWTH: usize = 16;

/// The iterator of [`Log::read`].
///
/// It returns `None` at the end of the log, and goes on if it is called again after more was synced. After an error it only returns
/// `None`, so a loop that follows the log must end or start a new one. It holds about 1 MiB, or one append if that is larger.
///
/// ```
/// # use std::time::Duration;
/// # let dir = tempfile::tempdir()?;
/// # let log = jangbu_engine::embedded::Store::open(&dir)?.log("events")?;
/// # log.append("first")?;
/// // Follows the log until it has been quiet for 10 ms.
/// let mut records = log.read(log.start());
/// while log.wait(records.position(), Duration::from_millis(10))? {
///     for record in &mut records {
///         println!("{:?}", record?.value());
///     }
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
#[must_use = "it reads nothing unless it is iterated"]
pub struct Records {
    log: Log,
    position: u64,
    read_bytes: usize,
    batches: std::vec::IntoIter<Entry>,
    current: Option<Current>,
    has_failed: bool,
}

/// The batch that is being decoded.
#[derive(Debug)]
struct Current {
    header: Header,
    body: Bytes,
    decoded_bytes: usize,
    end: u64,
}

impl Current {
    fn of(batch: &Entry) -> Option<Self> {
        let header = Header::parse_stored(&batch.payload).ok()?;
        let body = match codec::decompress(header.codec(), &batch.payload[HEADER_BYTES..]).ok()? {
            // It stands for offsets that a repair has skipped.
            _ if header.is_control() => Bytes::new(),
            Cow::Borrowed(_) => batch.payload.slice(HEADER_BYTES..),
            Cow::Owned(plain) => plain.into(),
        };
        Some(Self { header, body, decoded_bytes: 0, end: batch.next_offset().0.unsigned_abs() })
    }

    /// The next record from the offset `from` on.
    fn next(&mut self, from: u64) -> std::result::Result<Option<Record>, records::Malformed> {
        while self.decoded_bytes < self.body.len() {
            let (record, _) = records::Record::first(&self.body[self.decoded_bytes..])?;
            self.decoded_bytes += record.bytes.len();
            let offset =
                self.header.base_offset.0.saturating_add(record.head.offset_delta).unsigned_abs();
            if offset >= from {
                let [key, value] =
                    [record.key, record.value].map(|field| Some(self.body.slice_ref(field?)));
                let timestamp_ms =
                    self.header.base_timestamp.saturating_add(record.head.timestamp_delta);
                return Ok(Some(Record { offset, timestamp_ms, key, value }));
            }
        }
        Ok(None)
    }
}

impl Records {
    pub(super) fn new(log: Log, position: u64) -> Self {
        let batches = Vec::new().into_iter();
        Self {
            log,
            position,
            read_bytes: FIRST_READ_BYTES,
            batches,
            current: None,
            has_failed: false,
        }
    }

    /// The offset from which it continues. Keep it to resume later.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.position
    }

    fn advance(&mut self) -> Result<Option<Record>> {
        let malformed = |at| Error::Damaged(format!("the record at offset {at} is malformed"));
        loop {
            if let Some(current) = &mut self.current {
                if let Some(record) =
                    current.next(self.position).map_err(|_| malformed(self.position))?
                {
                    self.position = record.offset + 1;
                    return Ok(Some(record));
                }
                self.position = self.position.max(current.end);
                self.current = None;
            }
            match self.batches.next() {
                Some(batch) => {
                    self.current =
                        Some(Current::of(&batch).ok_or_else(|| malformed(self.position))?)
                }
                None if self.fetch()? => {}
                None => return Ok(None),
            }
        }
    }

    /// Returns whether there are more batches.
    fn fetch(&mut self) -> Result<bool> {
        let (open, end) = (&self.log.open, self.log.open.end());
        let Some(from) = i64::try_from(self.position).ok().map(Offset).filter(|from| *from <= end)
        else {
            let (start, end) = (self.log.start(), end.0.unsigned_abs());
            return Err(Error::OutOfRange { offset: self.position, start, end });
        };
        let read = open.partition.read(from, end, self.read_bytes);
        let batches = read.map_err(|error| open.error_at(Some(self.position), error))?;
        self.read_bytes = (self.read_bytes * GROWTH).min(READ_BYTES_MAX);
        if batches.is_empty() {
            // Compaction has removed whatever lay between.
            self.position = end.0.unsigned_abs();
        }
        self.batches = batches.into_iter();
        Ok(self.batches.len() > 0)
    }
}

impl Iterator for Records {
    type Item = Result<Record>;

    fn next(&mut self) -> Option<Result<Record>> {
        if self.has_failed {
            return None;
        }
        self.advance().inspect_err(|_| self.has_failed = true).transpose()
    }
}
