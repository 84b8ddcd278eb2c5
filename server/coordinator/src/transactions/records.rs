//! The records of `__transaction_state`, in Kafka's formats: `TransactionLogKey` 0 and `TransactionLogValue` 0 and 1.
//!
//! Values are written in version 1, with one tagged field that Kafka does not know and skips: the previous epoch. Kafka
//! keeps it only in memory, so there a retried InitProducerId is fenced after a failover.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};

use super::state::{Partitions, Producer, State, Transaction};
use crate::runtime::Pair;
use crate::runtime::wire::{Reader, put_compact, put_string, put_varint};

const KEY_VERSION: i16 = 0;
const VALUE_VERSION: i16 = 1;

const TAG_PREVIOUS_ID: u32 = 0;
const TAG_NEXT_ID: u32 = 1;
const TAG_TRANSACTION_VERSION: u32 = 2;
const TAG_PREVIOUS_EPOCH: u32 = 10_000;

/// The new state of a transactional id; `None` removes the id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub(super) id: Arc<str>,
    pub(super) state: Option<Arc<Transaction>>,
}

impl Record {
    pub(super) fn encode(&self) -> Pair {
        let mut key = BytesMut::with_capacity(4 + self.id.len());
        key.put_i16(KEY_VERSION);
        put_string(&mut key, &self.id);
        (key.freeze(), self.state.as_deref().map(encode_value))
    }

    /// # Errors
    /// Which part is malformed.
    pub(super) fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, &'static str> {
        let mut key = Reader(key);
        let id =
            key.i16().filter(|version| *version == KEY_VERSION).and_then(|_| key.string(false));
        let id = id.ok_or("malformed transaction key")?;
        let state = value.map(|value| decode_value(value).ok_or("malformed transaction value"));
        Ok(Self { id: id.into(), state: state.transpose()?.map(Arc::new) })
    }
}

fn encode_value(transaction: &Transaction) -> Bytes {
    let mut to = BytesMut::with_capacity(80 + transaction.partitions.stored_bytes());
    to.put_i16(VALUE_VERSION);
    to.put_i64(transaction.producer.id);
    to.put_i16(transaction.producer.epoch);
    to.put_i32(transaction.timeout_ms);
    to.put_i8(transaction.state as i8);
    let topics = transaction.partitions.topics();
    // The array is null in the state Empty.
    put_varint(&mut to, topics.len() as u64 + u64::from(transaction.state != State::Empty));
    for (topic, indexes) in topics {
        put_compact(&mut to, topic);
        put_varint(&mut to, indexes.len() as u64 + 1);
        for index in indexes {
            to.put_i32(*index);
        }
        to.put_u8(0);
    }
    to.put_i64(transaction.updated_ms);
    to.put_i64(transaction.started_ms);
    put_tags(&mut to, transaction);
    to.freeze()
}

fn put_tags(to: &mut BytesMut, transaction: &Transaction) {
    let previous_id = transaction.previous.map(|previous| previous.id.to_be_bytes());
    let next_id = transaction.next_id.map(i64::to_be_bytes);
    let version = transaction.is_v2.then_some(2_i16.to_be_bytes());
    let previous_epoch = transaction.previous.map(|previous| previous.epoch.to_be_bytes());
    let tags = [
        (TAG_PREVIOUS_ID, previous_id.as_ref().map(|bytes| &bytes[..])),
        (TAG_NEXT_ID, next_id.as_ref().map(|bytes| &bytes[..])),
        (TAG_TRANSACTION_VERSION, version.as_ref().map(|bytes| &bytes[..])),
        (TAG_PREVIOUS_EPOCH, previous_epoch.as_ref().map(|bytes| &bytes[..])),
    ];
    put_varint(to, tags.iter().filter(|(_, bytes)| bytes.is_some()).count() as u64);
    for (tag, bytes) in tags {
        let Some(bytes) = bytes else { continue };
        put_varint(to, tag.into());
        put_varint(to, bytes.len() as u64);
        to.put_slice(bytes);
    }
}

fn decode_value(value: &[u8]) -> Option<Transaction> {
    let mut from = Reader(value);
    let is_flexible = from.i16().filter(|version| (0..=VALUE_VERSION).contains(version))? >= 1;
    let producer = Producer { id: from.i64()?, epoch: from.i16()? };
    let timeout_ms = from.i32()?;
    let state = *State::ALL.get(usize::try_from(from.i8()?).ok()?)?;
    let partitions = decode_partitions(&mut from, is_flexible)?;
    let (updated_ms, started_ms) = (from.i64()?, from.i64()?);
    let (mut previous_id, mut previous_epoch, mut next_id, mut version) = (None, None, None, None);
    if is_flexible {
        from.tagged(|tag, bytes| match tag {
            TAG_PREVIOUS_ID => previous_id = Reader(bytes).i64(),
            TAG_NEXT_ID => next_id = Reader(bytes).i64(),
            TAG_TRANSACTION_VERSION => version = Reader(bytes).i16(),
            TAG_PREVIOUS_EPOCH => previous_epoch = Reader(bytes).i16(),
            _ => {}
        })?;
    }
    let is_valid = producer.id >= 0 && producer.epoch >= 0;
    is_valid.then(|| Transaction {
        producer,
        previous: previous_id.zip(previous_epoch).map(|(id, epoch)| Producer { id, epoch }),
        next_id: next_id.filter(|id| *id >= 0),
        timeout_ms,
        state,
        partitions: if state.is_open() { partitions } else { Partitions::default() },
        updated_ms,
        started_ms,
        is_v2: version.is_some_and(|version| version >= 2),
    })
}

fn decode_partitions(from: &mut Reader<'_>, is_flexible: bool) -> Option<Partitions> {
    let count = if is_flexible { i64::from(from.varint()?) - 1 } else { i64::from(from.i32()?) };
    let mut partitions = Partitions::default();
    for _ in 0..count {
        let topic = from.string(is_flexible)?;
        for _ in 0..from.count(is_flexible)? {
            partitions.extend([(topic.as_str(), from.i32()?)]);
        }
        if is_flexible {
            from.tagged(|_, _| {})?;
        }
    }
    Some(partitions)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::any;
    use proptest::proptest;
    use proptest::sample::Index;

    use super::*;

    fn ongoing() -> Transaction {
        Transaction {
            producer: Producer { id: 7, epoch: 3 },
            previous: None,
            next_id: None,
            timeout_ms: 256,
            state: State::Ongoing,
            partitions: [("t", 1)].into_iter().collect(),
            updated_ms: 9,
            started_ms: 8,
            is_v2: true,
        }
    }

    fn record(state: Option<Transaction>) -> Record {
        Record { id: "id".into(), state: state.map(Arc::new) }
    }

    const FIXED: &[u8] = b"\0\0\0\0\0\0\0\x07\0\x03\0\0\x01\0\x01";
    const TIMES: &[u8] = b"\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0\x08";

    #[test]
    fn the_bytes_follow_kafkas_message_definitions() {
        let (key, value) = record(Some(ongoing())).encode();
        assert_eq!(key, b"\0\0\0\x02id"[..]);
        let v1 = [b"\0\x01", FIXED, b"\x02\x02t\x02\0\0\0\x01\0", TIMES, b"\x01\x02\x02\0\x02"];
        assert_eq!(value.unwrap(), v1.concat());
        let v0 = [b"\0\0", FIXED, b"\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\x01", TIMES].concat();
        let expected = record(Some(Transaction { is_v2: false, ..ongoing() }));
        assert_eq!(Record::decode(&key, Some(&v0)), Ok(expected));
    }

    #[test]
    fn every_state_and_the_tombstone_survive_a_round_trip() {
        let states = State::ALL.map(|state| {
            Some(Transaction {
                state,
                previous: Some(Producer { id: 6, epoch: 32_766 }),
                next_id: Some(8),
                partitions: if state.is_open() {
                    ongoing().partitions
                } else {
                    Partitions::default()
                },
                ..ongoing()
            })
        });
        for written in states.into_iter().chain([None]).map(record) {
            let (key, value) = written.encode();
            assert_eq!(Record::decode(&key, value.as_deref()), Ok(written));
        }
    }

    #[test]
    fn a_truncated_record_is_an_error() {
        let (key, value) = record(Some(ongoing())).encode();
        let value = value.unwrap();
        assert!((0..key.len()).all(|end| Record::decode(&key[..end], None).is_err()));
        assert!((0..value.len()).all(|end| Record::decode(&key, Some(&value[..end])).is_err()));
    }

    proptest! {
        #[test]
        fn a_damaged_value_is_an_error_or_can_be_written_again(
            changes in vec((any::<Index>(), any::<u8>()), 1..4),
        ) {
            let (key, value) = record(Some(ongoing())).encode();
            let mut value = value.unwrap().to_vec();
            for (at, byte) in changes {
                *at.get_mut(&mut value) = byte;
            }
            if let Ok(read) = Record::decode(&key, Some(&value)) {
                assert_eq!(Record::decode(&key, read.encode().1.as_deref()), Ok(read));
            }
        }
    }
}
