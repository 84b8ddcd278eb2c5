//! Sequence and epoch rules of producer state, and its replay.

use std::collections::HashMap;

use proptest::prelude::{Strategy, any, prop_assert_eq, proptest};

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
        let sequences = known.get(id).map(|known| known.sequences);
        let last = sequences.filter(|known| known.epoch == *epoch).and_then(|known| known.last());
        let header = header(id, *epoch, last.map_or(0, |last| last + 1));
        assert!(sequences.is_none_or(|known| known.check(&header) == Ok(None)));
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
        let stored = checkpoint::encode(&state, &Default::default());
        let (mut state, _) = checkpoint::decode(&stored, Arc::default()).unwrap();
        apply(&mut state, &log[from..]);
        prop_assert_eq!(state, whole);
    }

    #[test]
    fn what_was_recorded_is_a_duplicate(wishes in wishes()) {
        let log = log(&wishes);
        let mut state = Producers::default();
        for (header, offset) in &log {
            state.record(header, *offset);
            prop_assert_eq!(state.duplicate(header).map(|seen| seen.offset), Some(*offset));
        }
    }
}

#[test]
fn a_producer_takes_four_cache_lines_with_its_id() {
    assert!(size_of::<(i64, Entry)>() <= 256);
}
