//! Sequence and epoch rules of producer state, and its replay.

use std::collections::HashMap;

use proptest::prelude::{Strategy, any, prop_assert, prop_assert_eq, proptest};

use super::*;

fn header(producer_id: i64, producer_epoch: i16, base_sequence: i32) -> Header {
    Header {
        base_offset: Offset(0),
        batch_bytes: 61,
        leader_epoch: 0,
        crc: 0,
        attributes: 0,
        last_offset_delta: 0,
        base_timestamp: 0,
        max_timestamp: i64::from(base_sequence),
        producer_id,
        producer_epoch,
        base_sequence,
        record_count: 1,
    }
}

/// A log as leaders let it come about: what is not the next batch of its producer is not in it.
fn log(wishes: &[(i64, bool)]) -> Vec<(Header, Offset)> {
    let mut known = Producers::default();
    let mut log = Vec::new();
    let mut epochs = HashMap::new();
    for (&(id, new_epoch), offset) in wishes.iter().zip(0..) {
        let epoch: &mut i16 = epochs.entry(id).or_default();
        *epoch += i16::from(new_epoch);
        let last = known.get(id).filter(|known| known.epoch == *epoch);
        let next = last.and_then(|known| known.batches.back());
        let header = header(id, *epoch, next.map_or(0, |batch| batch.last_sequence + 1));
        assert!(known.get(id).is_none_or(|known| known.check(&header) == Ok(Verdict::Append)));
        known.record(&header, Offset(offset));
        log.push((header, Offset(offset)));
    }
    log
}

fn wishes() -> impl Strategy<Value = Vec<(i64, bool)>> {
    let wish = (0..4_i64, any::<u8>()).prop_map(|(id, dice)| (id, dice < 30));
    proptest::collection::vec(wish, 1..60)
}

fn apply(state: &mut Producers, log: &[(Header, Offset)]) {
    for (header, offset) in log {
        state.record(header, *offset);
    }
}

proptest! {
    #[test]
    fn a_state_that_is_newer_than_where_it_is_applied_from_comes_to_the_same(
        wishes in wishes(), from in any::<proptest::sample::Index>(),
        until in any::<proptest::sample::Index>(),
    ) {
        let log = log(&wishes);
        let mut whole = Producers::default();
        apply(&mut whole, &log);
        let mut state = Producers::default();
        apply(&mut state, &log[..until.index(log.len() + 1)]);
        let from = from.index(until.index(log.len() + 1) + 1);
        let mut state = Producers::decode(state.encode()).unwrap();
        apply(&mut state, &log[from..]);
        prop_assert_eq!(state, whole);
    }

    #[test]
    fn what_was_recorded_is_a_duplicate(wishes in wishes()) {
        let log = log(&wishes);
        let mut state = Producers::default();
        for (header, offset) in &log {
            state.record(header, *offset);
            let verdict = state.check_duplicate(header);
            prop_assert!(matches!(verdict, Verdict::Duplicate(seen) if seen.offset == *offset));
        }
    }
}

#[test]
#[should_panic(expected = "a producer's remembered batches are bounded")]
fn remembering_too_many_batches_panics() {
    let mut producer = Producer::new(0);
    producer.record(&header(1, 0, 0), Offset(0));
    let batch = producer.batches[0];
    producer.batches.extend([batch; BATCHES_MAX]);
    producer.record(&header(1, 0, 1), Offset(1));
}
