//! Decodes the records of a stored batch, without copying their keys, values or headers.

use std::borrow::Cow;

use bytes::Bytes;

use super::error::{Error, Result};
use super::record::Record;
use crate::encoding::batch::{HEADER_BYTES, Header};
use crate::encoding::entry::Entry;
use crate::encoding::records::{self, codec};

/// A batch whose records can be visited in any order, by their position in its body.
#[derive(Debug)]
pub(super) struct Decoded {
    header: Header,
    body: Bytes,
    /// The offset after the batch.
    pub(super) end: u64,
}

/// A record within a [`Decoded`].
#[derive(Debug, Clone, Copy)]
pub(super) struct Found<'a> {
    pub(super) offset: u64,
    pub(super) position: usize,
    pub(super) raw: records::Record<'a>,
}

impl Found<'_> {
    pub(super) fn next_position(&self) -> usize {
        self.position + self.raw.bytes.len()
    }
}

fn malformed(batch: crate::ids::Offset) -> Error {
    Error::Damaged(format!("the batch at offset {batch} is malformed"))
}

impl Decoded {
    pub(super) fn of(batch: &Entry) -> Result<Self> {
        let header =
            Header::parse_stored(&batch.payload).map_err(|_| malformed(batch.base_offset))?;
        let body = codec::decompress(header.codec(), &batch.payload[HEADER_BYTES..]);
        let body = match body.map_err(|_| malformed(batch.base_offset))? {
            // It stands for offsets that a repair has skipped.
            _ if header.is_control() => Bytes::new(),
            Cow::Borrowed(_) => batch.payload.slice(HEADER_BYTES..),
            Cow::Owned(plain) => plain.into(),
        };
        Ok(Self { header, body, end: batch.next_offset().0.unsigned_abs() })
    }

    /// The record that begins at `position`; `None` after the last.
    pub(super) fn at(&self, position: usize) -> Result<Option<Found<'_>>> {
        let rest @ [_, ..] = &self.body[position..] else { return Ok(None) };
        let base = self.header.base_offset;
        let (raw, _) = records::Record::first(rest).map_err(|_| malformed(base))?;
        let offset = base.0.saturating_add(raw.head.offset_delta).unsigned_abs();
        Ok(Some(Found { offset, position, raw }))
    }

    /// All records, in order. An error ends them.
    pub(super) fn each(&self) -> impl Iterator<Item = Result<Found<'_>>> {
        std::iter::successors(self.at(0).transpose(), |last| {
            self.at(last.as_ref().ok()?.next_position()).transpose()
        })
    }

    pub(super) fn record(&self, &Found { offset, raw, .. }: &Found<'_>) -> Result<Record> {
        let share = |field: &[u8]| self.body.slice_ref(field);
        let headers = raw.map_headers(|(name, value)| (share(name), value.map(share)));
        let (headers, _) = headers.map_err(|_| malformed(self.header.base_offset))?;
        let timestamp_ms = self.header.base_timestamp.saturating_add(raw.head.timestamp_delta);
        let (key, value) = (raw.key.map(share), raw.value.map(share));
        Ok(Record { offset, timestamp_ms, key, value, headers })
    }
}
