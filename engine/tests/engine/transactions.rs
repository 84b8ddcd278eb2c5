//! Markers and the aborted-transaction index. Compaction and key lookups are in `transactions/cleaning.rs`, and all of it together
//! in `transactions/model.rs`.

mod cleaning;
mod model;
mod repair;

use std::path::Path;

use jangbu_engine::at_rest::Compressor;
use jangbu_engine::batch::{self, HEADER_BYTES};
use jangbu_engine::inspect::{Report, Store};
use jangbu_engine::{
    Aborted, Engine, Error, Index, LogId, Offset, Options, PartitionId, PartitionLog, PayloadPart,
    Term,
};

use crate::fixture::{append, batch_entry, drop_dead, durable, log, open, small};
use crate::keyed::entry;
use crate::replica::{Replica, marker};

/// A transaction of one record, aborted at an odd offset.
fn aborted(marker: i64) -> Aborted {
    let (first, stable) = (Offset(marker - 1), Offset(marker + 1));
    Aborted { producer_id: marker % 7, first, marker: Offset(marker), stable }
}

fn all_aborted(from: i64, until: i64) -> Vec<Aborted> {
    (from / 2..until / 2).map(|number| aborted(2 * number + 1)).collect()
}

/// A log of two batches, each of which stands for `count` aborted transactions.
fn filled(engine: &Engine, count: u32) -> PartitionLog {
    let log = log(engine, 1);
    append(&log, (0..2).map(|index| batch_entry(index, 1, 2 * count, 10)).collect());
    for number in 0..2 * i64::from(count) {
        log.wait_for_queue();
        log.add_aborted(aborted(2 * number + 1)).unwrap();
    }
    engine.set_node_value("barrier", b"").unwrap();
    log
}

fn verify(engine: &Engine, dir: &Path) -> Report {
    engine.close().unwrap();
    Store::open(dir).unwrap().verify(|_, _| ()).unwrap()
}

/// The markers below `end` that have a row in the stopped store.
fn stored(engine: &Engine, dir: &Path, end: i64) -> Vec<i64> {
    engine.close().unwrap();
    let store = Store::open(dir).unwrap();
    (0..end).filter(|at| store.aborted_at(PartitionId(1), Offset(*at)).unwrap().is_some()).collect()
}

#[test]
fn reads_of_headers_return_control_batches_whole() {
    let mut large = marker(1, true).to_vec();
    large.resize(100_000, 0);
    batch::rewrite(&mut large, 0x30, 1);
    assert_eq!(Compressor::default().compress(&large, 1), None);
    for cache_bytes_max in [0, 1 << 20] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), Options { cache_bytes_max, ..small() });
        let log = log(&engine, 1);
        let (data, large) = (batch_entry(0, 1, 1, 100_000), entry(2, 1, large.clone().into()));
        append(&log, vec![data, entry(1, 1, marker(1, false)), large]);
        let heads = log.entries(Index(0), Index(3), usize::MAX, PayloadPart::Header).unwrap();
        let sizes: Vec<_> = heads.iter().map(|head| head.payload.len()).collect();
        assert_eq!(sizes, [HEADER_BYTES, 78, 100_000]);
    }
}

#[test]
fn a_read_gets_the_transactions_that_overlap_it_also_after_a_restart() {
    let mut replica = Replica::new();
    replica.put(Some(1), 0, 0);
    replica.put(Some(2), 0, 0);
    replica.end(2, false);
    replica.put(Some(2), 0, 0);
    replica.end(1, false);
    replica.end(2, false);
    for _ in 0..2 {
        let log = replica.log();
        let found = |from, until| -> Vec<_> {
            let rows = log.aborted(Offset(from), Offset(until)).unwrap();
            rows.iter().map(|row| (row.first.0, row.marker.0)).collect()
        };
        assert_eq!(found(0, 1), [(0, 4)]);
        assert_eq!(found(2, 3), [(1, 2), (0, 4)]);
        assert_eq!(found(3, 4), [(0, 4), (3, 5)]);
        assert_eq!(found(5, 6), [(3, 5)]);
        assert_eq!(log.aborted_cached(Offset(6), Offset(9)), Some(Vec::new()));
        replica.restart();
    }
    assert_eq!(replica.log().aborted_cached(Offset(5), Offset(6)), None);
    assert_eq!(log(&replica.engine, 2).aborted_cached(Offset(0), Offset(9)), Some(Vec::new()));
}

#[test]
fn of_a_million_aborted_transactions_only_the_newest_are_in_memory() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), small());
    let (log, end) = (filled(&engine, 500_000), 2_000_000);
    let cached = |from| log.aborted_cached(Offset(from), Offset(end));
    assert_eq!(cached(end - 200), Some(all_aborted(end - 200, end)));
    assert_eq!(cached(end - 1000), None);
    for (from, until) in [(0, 10), (1_000_000, 1_000_100), (end - 1000, end)] {
        assert_eq!(log.aborted(Offset(from), Offset(until)).unwrap(), all_aborted(from, until));
    }
    // A background sync releases the bytes that it covers, and may do so after the barrier has returned.
    engine.close().unwrap();
    assert_eq!(engine.stats().queued_bytes, 0);
}

#[test]
fn a_scan_ends_at_the_first_row_whose_stable_offset_has_passed_the_read() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), small());
    let log = filled(&engine, 1000);
    // It contradicts the rows before it, so it shows whether they end the scan.
    let long = Aborted { first: Offset(0), ..aborted(501) };
    log.add_aborted(long).unwrap();
    engine.set_node_value("barrier", b"").unwrap();
    assert_eq!(log.aborted(Offset(0), Offset(4)).unwrap(), all_aborted(0, 4));
    assert_eq!(log.aborted(Offset(500), Offset(502)).unwrap(), [long]);
}

#[test]
fn replay_may_add_rows_again_and_invalid_rows_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), small());
    filled(&engine, 5);
    engine.close().unwrap();
    let log = log(&open(dir.path(), small()), 1);
    for row in [all_aborted(10, 20), all_aborted(0, 20)].concat() {
        log.add_aborted(row).unwrap();
        assert_eq!(log.aborted(Offset(0), Offset(20)).unwrap(), all_aborted(0, 20));
    }
    for row in [aborted(21), aborted(-1), Aborted { first: Offset(9), ..aborted(5) }] {
        assert!(matches!(log.add_aborted(row), Err(Error::InvalidAppend { .. })), "{row:?}");
    }
}

#[test]
fn a_completion_adds_a_row_while_the_queue_is_full() {
    let dir = tempfile::tempdir().unwrap();
    let log = log(&open(dir.path(), Options { queue_bytes_max: 1, ..small() }), 1);
    let adding = log.clone();
    let added = durable(|done| {
        let add = move |_: jangbu_engine::Result<()>| {
            let added = all_aborted(0, 20).into_iter().try_for_each(|row| adding.add_aborted(row));
            // As the last handle, it would close RocksDB on this thread while the process exits.
            drop(adding);
            done(added);
        };
        log.append(vec![batch_entry(0, 1, 20, 10)], Box::new(add))
    });
    added.unwrap();
    assert_eq!(log.aborted_cached(Offset(0), Offset(20)), Some(all_aborted(0, 20)));
}

#[test]
fn rows_are_pruned_once_their_markers_are_below_the_log_start() {
    for start in [7, 1501] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), small());
        let log = filled(&engine, 500);
        log.set_log_start(Offset(start)).unwrap();
        assert_eq!(log.aborted_floor(), Offset(start));
        let left = all_aborted(start, 2000);
        assert_eq!(log.aborted(Offset(0), Offset(2000)).unwrap(), left);
        drop_dead(&engine);
        assert_eq!(log.aborted(Offset(0), Offset(2000)).unwrap(), left);
        let markers: Vec<_> = left.iter().map(|row| row.marker.0).collect();
        assert_eq!(stored(&engine, dir.path(), 2000), markers);
    }
}

#[test]
fn truncation_reset_and_deletion_remove_their_rows() {
    let boundary = LogId { term: Term(2), index: Index(9) };
    for (change, left) in [("truncate", 1000), ("reset", 0), ("delete", 0)] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), small());
        let old = filled(&engine, 500);
        match change {
            "truncate" => old.truncate_after(Some(Index(0))).unwrap(),
            "reset" => durable(|done| old.reset(boundary, Offset(0), done)).unwrap(),
            _ => engine.delete(old.id()).unwrap(),
        }
        let found = log(&engine, 1).aborted(Offset(0), Offset(2000)).unwrap();
        assert_eq!(found, all_aborted(0, left), "{change}");
        assert_eq!(stored(&engine, dir.path(), 2000).len(), found.len(), "{change}");
    }
}

#[test]
fn verification_reports_a_row_without_its_abort_marker() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), small());
    let log = log(&engine, 1);
    let ends = [(1, marker(1, false)), (3, marker(3, true))];
    for (offset, end) in ends {
        append(&log, vec![batch_entry(offset - 1, 1, 1, 10), entry(offset, 1, end)]);
        log.add_aborted(aborted(offset.cast_signed())).unwrap();
    }
    let problems = verify(&engine, dir.path()).problems;
    let [problem] = problems.as_slice() else { panic!("{problems:?}") };
    assert!(problem.what.contains("2 rows, but only 1 match"), "{problem:?}");
}
