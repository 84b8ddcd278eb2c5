//! Writes record batches.

use bytes::{Bytes, BytesMut};
use jangbu_wire::batch::{HEADER_BYTES, Header, TRANSACTIONAL};
use jangbu_wire::records::{Head, NewRecord};

use crate::{Compression, Record, Result};

/// Who a batch comes from, so that the broker can recognise one it already has (KIP-98).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Identity {
    /// The producer id the cluster gave out.
    pub(crate) producer_id: i64,
    /// Its epoch.
    pub(crate) epoch: i16,
}

impl Identity {
    /// The identity of a producer that is not idempotent.
    pub(crate) const NONE: Self = Self { producer_id: -1, epoch: -1 };
}

/// An upper bound for a record's size in a batch.
pub(crate) fn encoded_bytes_max(record: &Record) -> usize {
    let headers: usize = record
        .headers
        .iter()
        .map(|header| 10 + header.name.len() + header.value.as_ref().map_or(0, Bytes::len))
        .sum();
    let key = record.key.as_ref().map_or(0, Bytes::len);
    let value = record.value.as_ref().map_or(0, Bytes::len);
    // Five varints of up to 5 bytes, one timestamp of up to 10, one byte of attributes.
    36 + key + value + headers
}

/// A batch that still takes records.
#[derive(Debug)]
pub(crate) struct Builder {
    records: BytesMut,
    count: i32,
    first_timestamp: i64,
    max_timestamp: i64,
}

impl Builder {
    /// An empty batch.
    #[cfg(test)]
    pub(crate) fn new() -> Self {
        Self::within(BytesMut::new())
    }

    /// An empty batch that grows in this memory, which holds nothing.
    pub(crate) fn within(records: BytesMut) -> Self {
        Self { records, count: 0, first_timestamp: 0, max_timestamp: i64::MIN }
    }

    /// The bytes so far, header included.
    pub(crate) fn len(&self) -> usize {
        HEADER_BYTES + self.records.len()
    }

    /// How many records it holds.
    pub(crate) fn count(&self) -> i32 {
        self.count
    }

    /// Appends a record. `timestamp` is used where it has none of its own.
    pub(crate) fn push(&mut self, record: &Record, timestamp: i64) {
        let timestamp = record.timestamp_ms.unwrap_or(timestamp);
        if self.count == 0 {
            self.first_timestamp = timestamp;
        }
        let delta = timestamp.wrapping_sub(self.first_timestamp);
        self.max_timestamp = self.max_timestamp.max(timestamp);
        let head = Head { timestamp_delta: delta, offset_delta: self.count.into() };
        let headers = record.headers.iter().map(|it| (it.name.as_bytes(), it.value.as_deref()));
        NewRecord { head, key: record.key.as_deref(), value: record.value.as_deref() }
            .put(&mut self.records, headers);
        self.count += 1;
    }

    /// Closes the batch: compresses its records and fills in all but identity, sequence and CRC.
    pub(crate) fn seal(self, compression: Compression, level: Option<i32>) -> Result<Sealed> {
        self.seal_and_free(compression, level).map(|(sealed, _)| sealed)
    }

    /// The same; returns also the memory that is not needed any more.
    pub(crate) fn seal_and_free(
        self,
        compression: Compression,
        level: Option<i32>,
    ) -> Result<(Sealed, BytesMut)> {
        let (records, memory) = if compression == Compression::None {
            (self.records.freeze(), BytesMut::new())
        } else {
            (compression.compress(&self.records, level)?, self.records)
        };
        let header = Header {
            attributes: compression.attribute().into(),
            max_timestamp: self.max_timestamp,
            ..Header::new(self.count, self.first_timestamp)
        };
        Ok((Sealed { header, records, count: self.count }, memory))
    }
}

/// A closed batch that waits for its identity and sequence.
#[derive(Debug)]
pub(crate) struct Sealed {
    header: Header,
    records: Bytes,
    /// How many records it holds.
    pub(crate) count: i32,
}

impl Sealed {
    /// Its size on the wire.
    pub(crate) fn len(&self) -> usize {
        HEADER_BYTES + self.records.len()
    }

    /// The memory of its records, if nobody else looks at them.
    pub(crate) fn into_memory(self) -> Option<BytesMut> {
        self.records.try_into_mut().ok()
    }

    /// The batch of `identity`, whose first record has `sequence`. The records are not copied.
    pub(crate) fn stamp(&self, identity: Identity, sequence: i32) -> Stamped {
        let header = Header {
            producer_id: identity.producer_id,
            producer_epoch: identity.epoch,
            base_sequence: sequence,
            ..self.header
        };
        Stamped { header, records: self.records.clone() }
    }
}

/// A finished batch but for its CRC.
#[derive(Debug)]
pub(crate) struct Stamped {
    header: Header,
    records: Bytes,
}

impl Stamped {
    /// Its size on the wire.
    pub(crate) fn len(&self) -> usize {
        HEADER_BYTES + self.records.len()
    }

    /// Marks it as part of a transaction.
    pub(crate) fn set_transactional(&mut self) {
        self.header.attributes |= TRANSACTIONAL;
    }

    /// Header and records as they go on the wire.
    pub(crate) fn finish(self) -> ([u8; HEADER_BYTES], Bytes) {
        (self.header.seal(&self.records), self.records)
    }

    /// The same in one piece.
    #[cfg(test)]
    pub(crate) fn into_bytes(self) -> Bytes {
        let (header, records) = self.finish();
        [&header[..], &records].concat().into()
    }
}
