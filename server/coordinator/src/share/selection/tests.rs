//! A fetch crosses a gap in the offsets in one step, whatever its size.

use bytes::Bytes;
use jangbu_base::protocol::proto::share::State;
use jangbu_engine::{EntryKind, Index, Offset, Term};

use super::*;
use crate::share::window::{Acknowledgement, Rules};

const AFTER: i64 = 1 << 50;

fn window(next: i64) -> Window {
    let rules = Rules {
        lock_ms: 10,
        delivery_limit: 5,
        locks_max: 100,
        may_renew: true,
        backoff_ms: 0,
        backoff_max_ms: 0,
        has_dead_letters: false,
        may_park: true,
    };
    Window::load(&State { next, ..State::default() }, AFTER + 3, rules, 1)
}

/// Has a record at each offset, unless `payload` has a header that says otherwise.
fn batch(base_offset: i64, record_count: u32, payload: Bytes) -> Entry {
    Entry {
        index: Index(1),
        term: Term(1),
        kind: EntryKind::Batch,
        base_offset: Offset(base_offset),
        record_count,
        max_timestamp: 0,
        payload,
    }
}

/// A batch without records that takes `count` offsets, as compaction leaves it.
fn empty_batch(base_offset: i64, count: i32) -> Entry {
    let mut header = vec![0; jangbu_wire::batch::HEADER_BYTES];
    header[..8].copy_from_slice(&base_offset.to_be_bytes());
    header[8..12].copy_from_slice(&49_i32.to_be_bytes());
    header[16] = 2;
    header[23..27].copy_from_slice(&(count - 1).to_be_bytes());
    header[43..57].fill(0xff);
    batch(base_offset, count.unsigned_abs(), header.into())
}

/// The ranges that a fetch acquires if its read returns `batches`.
fn fetch(window: &mut Window, batches: Vec<Entry>) -> Vec<(i64, i64)> {
    let from = window.available(0..i64::MAX).unwrap().0.start;
    let wanted = Wanted {
        records_max: 50,
        batch_size: 50,
        is_strict: false,
        bytes_max: 1 << 20,
        is_first: true,
    };
    let mut selection = Selection::new(wanted, Holder { claim: 1, member: "a".into() });
    selection.take(window, &Chunk::new(from, batches, Vec::new()), 1, |_| true);
    selection.ranges.iter().map(|range| (range.first, range.last)).collect()
}

#[test]
fn records_in_flight_before_a_gap_stay_locked_and_the_gap_takes_no_state() {
    let mut window = window(0);
    assert_eq!(fetch(&mut window, vec![batch(0, 3, Bytes::new())]), [(0, 2)]);
    assert!(fetch(&mut window, vec![empty_batch(3, i32::MAX)]).is_empty());
    assert_eq!(fetch(&mut window, vec![batch(AFTER, 3, Bytes::new())]), [(AFTER, AFTER + 2)]);
    assert_eq!((window.held_by("a"), window.state().unfinished.len()), (6, 2));

    // A client reports the gap between its records.
    let batches = [(0, 2, &[1_u8]), (3, AFTER - 1, &[0]), (AFTER, AFTER + 2, &[1])];
    let batches = batches.map(|(first, last, types)| Acknowledgement { first, last, types });
    window.acknowledge("a", &batches, 1).unwrap();
    assert!(window.is_drained(AFTER + 3));
}

#[test]
fn a_start_offset_inside_a_gap_reads_the_next_record() {
    for covering in [None, Some(empty_batch(3, i32::MAX))] {
        let mut window = window(1 << 30);
        let batches = covering.into_iter().chain([batch(AFTER, 3, Bytes::new())]).collect();
        assert_eq!(fetch(&mut window, batches), [(AFTER, AFTER + 2)]);
    }
}
