//! A transaction marker: the control batch that ends a producer's transaction in one partition.
//!
//! ```text
//! batch header | one record, key: version i16, type i16 (0 abort, 1 commit) | value: version i16, coordinator epoch i32
//! ```
//! Source: Kafka's message format, "Control Batches"; KIP-98.

use bytes::{BufMut, Bytes};

use super::{CONTROL, HEADER_BYTES, Header, TRANSACTIONAL, rewrite};
use crate::records;

const VERSION: i16 = 0;
const ABORT: i16 = 0;
const COMMIT: i16 = 1;

const KEY_BYTES: u8 = 4;
const VALUE_BYTES: u8 = 6;
/// Key, value, and one byte each for the attributes, two deltas, two lengths and the header count.
const RECORD_BYTES: u8 = KEY_BYTES + VALUE_BYTES + 6;

/// The outcome of a producer's transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Marker {
    /// The producer whose transaction ends.
    pub producer_id: i64,
    /// Its epoch from here on.
    pub producer_epoch: i16,
    /// The epoch of the transaction coordinator that decided.
    pub coordinator_epoch: i32,
    /// Commit, or else abort.
    pub is_commit: bool,
}

impl Marker {
    /// Parses one whole batch; `None` unless it is a commit or abort marker. Does not check the CRC. As in Kafka, later versions
    /// of the key and value are read by their known fields.
    #[must_use]
    pub fn parse(batch: &[u8]) -> Option<Self> {
        let header = Header::parse_stored(batch).ok()?;
        if !header.is_control() || header.codec() != 0 || header.record_count != 1 {
            return None;
        }
        let record = records::each(batch.get(HEADER_BYTES..)?, 1).next()??;
        let is_commit = match i16::from_be_bytes(versioned(record.key?)?) {
            ABORT => false,
            COMMIT => true,
            _ => return None,
        };
        Some(Self {
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            coordinator_epoch: i32::from_be_bytes(versioned(record.value?)?),
            is_commit,
        })
    }

    /// The control batch, 78 bytes, with `timestamp` in ms. Appending stamps its base offset and leader epoch.
    #[must_use]
    pub fn encode(&self, timestamp: i64) -> Bytes {
        let mut batch = Vec::with_capacity(HEADER_BYTES + 1 + usize::from(RECORD_BYTES));
        let Self { producer_id, producer_epoch, .. } = *self;
        let header =
            Header { leader_epoch: 0, producer_id, producer_epoch, ..Header::new(1, timestamp) };
        batch.put_slice(&header.encode());
        // A small length is doubled as a zigzag varint.
        batch.put_slice(&[2 * RECORD_BYTES, 0, 0, 0, 2 * KEY_BYTES]);
        batch.put_i16(VERSION);
        batch.put_i16(if self.is_commit { COMMIT } else { ABORT });
        batch.put_u8(2 * VALUE_BYTES);
        batch.put_i16(VERSION);
        batch.put_i32(self.coordinator_epoch);
        batch.put_u8(0);
        rewrite(&mut batch, TRANSACTIONAL | CONTROL, timestamp);
        batch.into()
    }
}

/// The field after the version of a key or value.
fn versioned<const N: usize>(bytes: &[u8]) -> Option<[u8; N]> {
    let (version, rest) = bytes.split_first_chunk::<2>()?;
    rest.first_chunk().copied().filter(|_| i16::from_be_bytes(*version) >= VERSION)
}

#[cfg(test)]
mod tests {
    use kafka_protocol::records::RecordBatchDecoder;
    use proptest::prelude::*;

    use super::*;

    const MARKER: Marker =
        Marker { producer_id: 9, producer_epoch: 3, coordinator_epoch: 258, is_commit: true };

    #[test]
    fn another_decoder_reads_a_marker_as_a_control_record() {
        let mut batch = MARKER.encode(1234);
        assert_eq!(batch.len(), 78);
        let records = RecordBatchDecoder::decode(&mut batch).unwrap().records;
        let [record] = records.as_slice() else { panic!("{records:?}") };
        assert!(record.control && record.transactional);
        assert_eq!((record.producer_id, record.producer_epoch, record.timestamp), (9, 3, 1234));
        assert_eq!(record.key.as_deref(), Some(&[0, 0, 0, 1][..]));
        assert_eq!(record.value.as_deref(), Some(&[0, 0, 0, 0, 1, 2][..]));
    }

    #[test]
    fn data_batches_and_other_control_types_are_not_markers() {
        let batch = MARKER.encode(0);
        let (mut data, mut leader_change) = (batch.to_vec(), batch.to_vec());
        rewrite(&mut data, TRANSACTIONAL, 0);
        leader_change[HEADER_BYTES + 8] = 2;
        for other in [&data[..], &leader_change[..], &batch[..HEADER_BYTES]] {
            assert_eq!(Marker::parse(other), None);
        }
    }

    proptest! {
        #[test]
        fn markers_round_trip_and_damage_never_panics(
            producer_id: i64, producer_epoch: i16, coordinator_epoch: i32, is_commit: bool,
            at in 0_usize..78, byte: u8,
        ) {
            let marker = Marker { producer_id, producer_epoch, coordinator_epoch, is_commit };
            let mut batch = marker.encode(5).to_vec();
            prop_assert!(crate::batch::verify(&batch).is_ok());
            prop_assert_eq!(Marker::parse(&batch), Some(marker));
            batch[at] = byte;
            let _ = Marker::parse(&batch);
        }
    }
}
