//! Time-based retention takes every expired batch at the start of a log, and no other.

use jangbu_engine::{Index, NewEntry, Offset, PartitionId, PartitionLog, clock, inspect};
use proptest::prelude::{ProptestConfig, prop_assert_eq, proptest};

use crate::fixture::{append, batch, batch_entry, blank_entry, log, open, small};

const NO_TIMESTAMP: i64 = -1;

/// Appends one batch of one record.
fn write(log: &PartitionLog, timestamp: i64, bytes: usize) {
    let index = log.state().last.map_or(0, |last| last.index.0 + 1);
    let payload = batch(1, bytes, timestamp, 0);
    append(log, vec![NewEntry { payload, ..batch_entry(index, 1, 1, 0) }]);
}

fn start(log: &PartitionLog, expired_before_ms: i64) -> Option<i64> {
    log.start_by_time(expired_before_ms, log.state().end_offset).unwrap().map(|offset| offset.0)
}

/// A time after everything so far, and not after anything that follows.
fn next_ms() -> i64 {
    let next = clock::now_ms() + 1;
    while clock::now_ms() < next {
        std::thread::yield_now();
    }
    next
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn the_log_starts_at_the_first_batch_that_has_not_expired(
        batches in proptest::collection::vec((0..40_i64, 0..3_usize), 1..80),
        restart_at in 0..80_i64,
    ) {
        let dir = tempfile::tempdir().unwrap();
        let mut engine = open(dir.path(), small());
        // Timestamps rise with jitter, and sizes put several batches, or one, between two rows of the sparse index.
        let timestamps: Vec<i64> = batches.iter().zip(0..).map(|(b, at)| at * 10 + b.0).collect();
        for (timestamp, (_, size)) in timestamps.iter().zip(&batches) {
            write(&log(&engine, 1), *timestamp, [10, 9_000, 140_000][*size]);
        }
        for step in 0..90 {
            if step == restart_at {
                engine.close().unwrap();
                engine = open(dir.path(), small());
            }
            let (log, cutoff) = (log(&engine, 1), step * 10);
            if let Some(offset) = start(&log, cutoff) {
                log.set_log_start(Offset(offset)).unwrap();
            }
            let expired = timestamps.iter().take_while(|timestamp| **timestamp < cutoff).count();
            prop_assert_eq!(log.state().log_start_offset.0, i64::try_from(expired).unwrap());
        }
    }
}

#[test]
fn entries_that_are_not_batches_do_not_stop_retention() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), small());
    let log = log(&engine, 1);
    write(&log, 100, 10);
    append(&log, vec![blank_entry(1, 1)]);
    write(&log, 200, 10);
    write(&log, 300, 10);
    assert_eq!(start(&log, 201), Some(2));
}

#[test]
fn a_batch_without_a_timestamp_expires_by_its_append_time() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), small());
    let before = next_ms();
    write(&log(&engine, 1), NO_TIMESTAMP, 10);
    // A restart begins a new row, as a pause of a second does.
    engine.close().unwrap();
    let engine = open(dir.path(), small());
    let between = next_ms();
    write(&log(&engine, 1), NO_TIMESTAMP, 10);
    let after = next_ms();
    engine.close().unwrap();
    let report = inspect::Store::open(dir.path()).unwrap().verify(|_, _| ()).unwrap();
    assert_eq!(report.problems, []);
    let engine = open(dir.path(), small());
    let starts = [before, between, after].map(|cutoff| start(&log(&engine, 1), cutoff));
    assert_eq!(starts, [None, Some(1), Some(2)]);
}

#[test]
fn old_timestamps_around_a_fresh_batch_without_one_do_not_expire_it() {
    for bytes in [10, 200_000] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), small());
        let (log, before) = (log(&engine, 1), next_ms());
        for timestamp in [100, 200, NO_TIMESTAMP, 300, 400] {
            write(&log, timestamp, bytes);
        }
        assert_eq!(start(&log, before), Some(2), "{bytes} bytes a batch");
        log.set_log_start(Offset(3)).unwrap();
        assert_eq!(start(&log, before), Some(5), "once it is deleted, it delays nothing");
    }
}

#[test]
fn a_batch_that_replaces_a_truncated_one_has_its_own_append_time() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), small());
    let log = log(&engine, 1);
    for timestamp in [100, 200, NO_TIMESTAMP] {
        write(&log, timestamp, 10);
    }
    log.truncate_after(Some(Index(0))).unwrap();
    let before = next_ms();
    write(&log, NO_TIMESTAMP, 10);
    assert_eq!(start(&log, before), Some(1));
}

#[test]
fn a_deleted_log_leaves_no_append_times() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), small());
    write(&log(&engine, 1), NO_TIMESTAMP, 10);
    engine.delete(PartitionId(1)).unwrap();
    engine.close().unwrap();
    let report = inspect::Store::open(dir.path()).unwrap().verify(|_, _| ()).unwrap();
    assert_eq!(report.problems, []);
}
