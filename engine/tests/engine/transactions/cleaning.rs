//! Single cases of key lookups and compaction with transactions.

use jangbu_engine::{CleanRules, Error, Index, Offset};
use kafka_protocol::records::Compression;

use crate::fixture::{append, drop_dead};
use crate::keyed::entry;
use crate::replica::{RETENTION_MS, Replica, header, marker};

/// The base offset and record count of each data batch.
fn data(replica: &Replica) -> Vec<(i64, i32)> {
    let headers = replica.batches().into_iter().map(|batch| header(&batch));
    headers.filter(|at| !at.is_control()).map(|at| (at.base_offset.0, at.record_count)).collect()
}

#[test]
fn a_record_enters_the_key_index_only_once_it_is_committed_and_stable() {
    let mut replica = Replica::new();
    replica.put(None, 0, 1);
    replica.put(Some(1), 0, 2);
    replica.put(Some(2), 0, 3);
    replica.end(2, true);
    replica.put(Some(2), 0, 4);
    replica.end(2, false);
    let newest =
        |replica: &Replica| replica.log().get(&[0], replica.end_offset()).unwrap().unwrap();
    replica.index();
    assert_eq!((replica.cursor(), newest(&replica).offset), (Offset(1), Offset(0)));
    replica.end(1, false);
    replica.restart();
    assert_eq!(replica.cursor(), Offset(1));
    assert_eq!(replica.get(0), Some(3));
    assert_eq!(replica.restart().keys, 2, "no cursor row, and none of an aborted record");
    assert_eq!((replica.cursor(), newest(&replica).offset), (Offset(7), Offset(2)));
}

#[test]
fn without_transactions_the_cursor_costs_no_write() {
    let mut replica = Replica::new();
    replica.put(None, 0, 1);
    let syncs = replica.engine.stats().syncs;
    assert_eq!((replica.cursor(), replica.get(0)), (Offset(1), Some(1)));
    assert_eq!(replica.engine.stats().syncs, syncs);
    assert_eq!(replica.restart().keys, 1);
}

#[test]
fn an_aborted_write_does_not_displace_a_committed_one() {
    let mut replica = Replica::new();
    for (value, is_commit) in [(1, true), (2, true), (3, false)] {
        replica.put(Some(1), 0, value);
        replica.end(1, is_commit);
    }
    replica.put(None, 9, 9);
    replica.clean_after(0);
    let before = replica.restart().keys;
    replica.compact_keys();
    let neighbors = 8;
    assert_eq!(replica.restart().keys - neighbors, before - 1, "only the oldest row is dropped");
    assert_eq!(replica.get(0), Some(2));
    assert_eq!(data(&replica), [(2, 1), (4, 0), (6, 1)]);
}

#[test]
fn the_cleaner_stops_at_a_batch_that_is_not_indexed() {
    let mut replica = Replica::new();
    replica.put(None, 0, 1);
    replica.put(Some(1), 0, 2);
    replica.end(1, true);
    replica.put(None, 1, 1);
    while !replica.log().clean(&replica.rules()).unwrap().is_finished {}
    assert_eq!(replica.log().settled().unwrap().next_offset, Offset(1));
    assert_eq!(data(&replica), [(0, 1), (1, 1), (3, 1)]);
    replica.clean_after(0);
    assert_eq!(data(&replica), [(1, 1), (3, 1)]);
}

#[test]
fn an_aborted_record_goes_even_if_it_is_named_as_the_last() {
    let mut replica = Replica::new();
    replica.put(Some(1), 0, 1);
    replica.end(1, false);
    replica.index();
    let rules = CleanRules { until: Offset(1), kept: [Offset(0)].into(), ..replica.rules() };
    while !replica.log().clean_keeping_last_record(&rules).unwrap().is_finished {}
    assert_eq!(data(&replica), [(0, 0)]);
    replica.restart();
}

#[test]
fn a_marker_goes_a_retention_time_after_the_last_batch_of_its_transaction() {
    for is_transferred in [false, true] {
        let mut replica = Replica::new();
        replica.put(Some(1), 0, 1);
        replica.put(Some(1), 1, 1);
        let marker = replica.end(1, true);
        replica.last_batches.clear();
        for key in [2, 0] {
            replica.put(None, key, 2);
            replica.clean_after(10 * RETENTION_MS);
            assert_eq!((replica.markers(), replica.horizon_ms()), (vec![marker], i64::MAX));
        }
        if is_transferred {
            replica.transfer();
        }
        replica.put(None, 1, 2);
        replica.clean_after(0);
        assert_eq!(replica.horizon_ms(), replica.now_ms + RETENTION_MS);
        replica.restart();
        replica.clean_after(RETENTION_MS - 1);
        assert_eq!(replica.markers(), [marker]);
        replica.clean_after(1);
        assert_eq!((replica.markers(), replica.horizon_ms()), (Vec::new(), i64::MAX));
        replica.restart();
    }
}

#[test]
fn the_last_batch_of_a_producer_holds_its_marker_and_the_last_of_the_log_stays() {
    let mut replica = Replica::new();
    replica.put(Some(1), 0, 1);
    let held = replica.end(1, false);
    let last = replica.end(2, true);
    replica.clean_after(0);
    replica.clean_after(10 * RETENTION_MS);
    assert_eq!((data(&replica), replica.markers()), (vec![(0, 0)], vec![held, last]));
    replica.last_batches.clear();
    replica.clean_after(0);
    assert_eq!(replica.horizon_ms(), replica.now_ms + RETENTION_MS, "not hidden by the last one");
    replica.clean_after(RETENTION_MS);
    assert_eq!((data(&replica), replica.markers()), (Vec::new(), vec![last]));
    replica.put(None, 0, 1);
    replica.clean_after(0);
    assert_eq!(replica.markers(), []);
    replica.restart();
}

#[test]
fn a_marker_goes_after_the_log_start_has_passed_its_transaction() {
    let mut replica = Replica::new();
    replica.put(Some(1), 0, 1);
    replica.put(Some(2), 1, 1);
    replica.end(1, true);
    let needed = replica.end(2, true);
    replica.put(None, 2, 1);
    replica.clean_after(0);
    replica.log().set_log_start(Offset(1)).unwrap();
    drop_dead(&replica.engine);
    assert!(replica.horizon_ms() <= replica.now_ms);
    replica.clean_after(0);
    replica.clean_after(RETENTION_MS);
    assert_eq!(replica.markers(), [needed]);
    replica.restart();
}

#[test]
fn an_index_built_later_leaves_out_aborted_and_open_transactions() {
    let mut replica = Replica::new();
    replica.log().set_keyed(false).unwrap();
    for (value, is_commit) in [(1, true), (2, false)] {
        replica.put(Some(1), 0, value);
        replica.end(1, is_commit);
    }
    replica.put(Some(1), 0, 3);
    replica.log().set_keyed(true).unwrap();
    let early = replica.log().index_committed(Offset(4), Offset(5), 1000);
    assert!(matches!(early, Err(Error::NotKeyed(_))));
    assert_eq!(replica.cursor(), Offset(0));
    assert_eq!(replica.get(0), Some(1));
    replica.restart();
    replica.end(1, true);
    assert_eq!(replica.get(0), Some(3));
    replica.restart();
}

#[test]
fn a_transaction_in_the_place_of_truncated_entries_is_indexed() {
    let mut replica = Replica::new();
    replica.put(Some(1), 0, 1);
    replica.end(1, true);
    (0..5).for_each(|value| replica.put(None, 1, value));
    replica.put(Some(2), 0, 2);
    replica.index();
    replica.log().truncate_after(Some(Index(1))).unwrap();
    replica.open.clear();
    replica.put(Some(3), 0, 3);
    replica.end(3, true);
    replica.restart();
    assert_eq!((replica.get(0), replica.get(1)), (Some(3), None));
    replica.restart();
}

#[test]
fn a_step_that_indexes_compressed_batches_is_bounded_by_the_size_of_their_rows() {
    let mut replica = Replica::new();
    for value in 0..10 {
        replica.write(Some(1), &vec![(vec![0], Some(vec![value; 200])); 500], Compression::Lz4);
    }
    replica.end(1, true);
    let bytes: usize = replica.batches().iter().map(|batch| batch.payload.len()).sum();
    let (stable, end) = (replica.stable(), replica.transactional_end);
    let cursor = replica.log().index_committed(stable, end, bytes as u64).unwrap();
    assert!(Offset(0) < cursor && cursor < end, "{cursor} after {bytes} bytes");
    replica.restart();
    assert_eq!(replica.get(0), Some(9));
}

/// Appends markers of empty transactions to a log whose indexes equal its offsets.
fn append_markers(replica: &Replica, count: u64) {
    let start = replica.end_offset().0.unsigned_abs();
    append(
        &replica.log(),
        (start..start + count).map(|at| entry(at, 1, marker(9, true))).collect(),
    );
}

/// Cleans in steps that no byte limit ends, and returns their number.
fn steps(replica: &Replica) -> usize {
    let rules = CleanRules { bytes_max: 1 << 30, ..replica.rules() };
    let mut steps = 1;
    while !replica.log().clean(&rules).unwrap().is_finished {
        steps += 1;
    }
    steps
}

#[test]
fn a_sweep_skips_unexpired_markers_but_no_mark_that_is_written_among_them() {
    let mut replica = Replica::new();
    let marked = |replica: &Replica| replica.log().cleanliness(Offset(0)).unwrap().marked;
    append_markers(&replica, 10_000);
    replica.put(Some(1), 0, 1);
    append_markers(&replica, 5000);
    let released = replica.end(1, true);
    replica.last_batches.clear();
    append_markers(&replica, 5000);
    replica.put(None, 1, 1);
    replica.index();
    steps(&replica);
    assert_eq!((steps(&replica), marked(&replica)), (1, 20_000));
    replica.restart();
    assert_eq!([steps(&replica), steps(&replica)], [3, 1]);

    let horizon_ms = replica.now_ms + RETENTION_MS;
    replica.now_ms += 1;
    replica.put(None, 0, 2);
    steps(&replica);
    assert_eq!(data(&replica), [(20_002, 1), (20_003, 1)]);
    assert_eq!((marked(&replica), replica.horizon_ms()), (20_001, horizon_ms));
    assert_eq!((steps(&replica), marked(&replica)), (1, 20_001));

    replica.now_ms = horizon_ms;
    steps(&replica);
    assert_eq!((replica.markers(), replica.horizon_ms()), (vec![released], horizon_ms + 1));
    replica.restart();
}
