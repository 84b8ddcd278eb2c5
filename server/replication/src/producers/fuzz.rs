//! Producer state from bytes that may be anything, and from batches with any numbers.

use jangbu_engine::batch::HEADER_BYTES;
use proptest::collection::vec;
use proptest::prelude::{Strategy, any, prop_assert, prop_assert_eq, proptest};
use proptest::sample::Index;

use prost::Message;

use jangbu_base::protocol::proto::partition as proto;

use super::sequences::sequence_after;
use super::*;

/// Of few producers, with sequences that may be anything.
fn batch() -> impl Strategy<Value = Header> {
    let sequence = proptest::prop_oneof![0..10_i32, i32::MAX - 5..=i32::MAX, any::<i32>()];
    (0..3_i64, any::<i16>(), sequence, 0..i32::MAX, any::<i64>()).prop_map(
        |(producer_id, producer_epoch, base_sequence, last_offset_delta, max_timestamp)| Header {
            base_offset: Offset(0),
            batch_bytes: HEADER_BYTES,
            leader_epoch: 0,
            crc: 0,
            attributes: 0,
            last_offset_delta,
            base_timestamp: 0,
            max_timestamp,
            producer_id,
            producer_epoch,
            base_sequence,
            record_count: last_offset_delta.saturating_add(1),
        },
    )
}

fn recorded(batches: &[Header]) -> Producers {
    let mut producers = Producers::default();
    for (batch, offset) in batches.iter().zip(0..) {
        producers.record(batch, Offset(offset));
    }
    producers
}

fn decoded(bytes: &[u8]) -> Result<Producers, String> {
    checkpoint::decode(bytes, Arc::default()).map(|(producers, _)| producers)
}

fn encoded(producers: &Producers) -> Vec<u8> {
    checkpoint::encode(producers, &proto::Checkpoint::default()).to_vec()
}

/// What is recorded is known, whatever was there before.
fn assert_sound(mut producers: Producers, batches: &[Header]) {
    let last = producers.table.iter().filter_map(|(_, it)| it.last_offset()).max();
    let last = last.unwrap_or_default().0;
    for (batch, at) in batches.iter().zip(1..) {
        let _ = producers.get(batch.producer_id).map(|producer| producer.sequences.check(batch));
        producers.record(batch, Offset(last.saturating_add(at)));
        // At the end of all offsets nothing can be told from what is applied again.
        let known = last > i64::MAX - 100 || producers.duplicate(batch).is_some();
        assert!(known, "what was recorded is known");
    }
}

#[test]
fn stored_producers_with_too_many_batches_keep_the_newest() {
    let batch = |sequence| proto::Batch {
        first_sequence: sequence,
        last_sequence: sequence,
        base_offset: i64::from(sequence),
        timestamp: 0,
    };
    let batches = (0..9).map(batch).collect();
    let producer = proto::Producer { id: 1, epoch: 0, batches, ..Default::default() };
    let stored = proto::Checkpoint { producers: vec![producer], ..Default::default() };
    let producer = decoded(&stored.encode_to_vec()).unwrap().get(1).unwrap();
    let kept: Vec<_> = producer.batches().map(|((first, _), _)| first).collect();
    assert_eq!(kept, [4, 5, 6, 7, 8]);
}

proptest! {
    #[test]
    fn arbitrary_bytes_never_panic(
        bytes in vec(any::<u8>(), 0..200), batches in vec(batch(), 0..20),
    ) {
        if let Ok(producers) = decoded(&bytes) {
            assert_sound(producers, &batches);
        }
    }

    #[test]
    fn what_is_stored_comes_back(batches in vec(batch(), 0..30)) {
        let producers = recorded(&batches);
        let rest = proto::Checkpoint { log_start: 3, position: 9, ..Default::default() };
        let bytes = checkpoint::encode(&producers, &rest);
        let stored = producers.table.iter().map(|(id, it)| checkpoint::encode_producer(id, &it));
        let whole = proto::Checkpoint { producers: stored.collect(), ..rest.clone() };
        prop_assert_eq!(bytes.to_vec(), whole.encode_to_vec());
        prop_assert_eq!(checkpoint::decode(&bytes, Arc::default()), Ok((producers, rest)));
    }

    #[test]
    fn a_changed_byte_decodes_or_fails(
        before in vec(batch(), 1..10),
        at: Index,
        byte: u8,
        cut: Index,
        after in vec(batch(), 0..20),
    ) {
        let mut bytes = encoded(&recorded(&before));
        let at = at.index(bytes.len());
        bytes[at] = byte;
        for bytes in [&bytes[..], &bytes[..cut.index(bytes.len())]] {
            if let Ok(producers) = decoded(bytes) {
                assert_sound(producers, &after);
            }
        }
    }

    #[test]
    fn a_sequence_never_leaves_its_range(first in 0..=i32::MAX, steps in 0..=i32::MAX) {
        prop_assert!(sequence_after(first, steps) >= 0);
    }
}
