//! Key lookups stay correct while RocksDB compacts the key index.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::encoding::compaction::{CleanRules, row};
use crate::encoding::entry::{EntryKind, NewEntry};
use crate::encoding::keys::{self, Tag};
use crate::encoding::records::{Head, NO_HEADERS, NewRecord};
use crate::encoding::rows::{self, Truncated};
use crate::encoding::samples;
use crate::ids::{Index, Offset, PartitionId, Term};
use crate::log::logs::Engine;
use crate::log::{PartitionLog, wait};
use crate::maintenance::rules::cleaning::{Policy, is_due};
use crate::options::{Options, RetentionClass};
use crate::store::starts::Bounds;

const ID: PartitionId = PartitionId(3);
const KEYS: Range<i32> = 0..10;

fn open(dir: &std::path::Path) -> (Engine, PartitionLog) {
    let engine = Engine::open(dir, Options::default(), Arc::new(|_| ())).expect("it opens");
    let log = engine.log(ID, RetentionClass::from_retention_ms(-1)).expect("it opens");
    (engine, log)
}

/// Appends a batch for each round, which is its index, too.
fn append(log: &PartitionLog, rounds: Range<i32>, keys: &Range<i32>) {
    for round in rounds {
        let (index, payload) = (Index(u64::from(round.unsigned_abs())), batch(round, keys));
        let entry = NewEntry { index, term: Term(1), kind: EntryKind::Batch, payload };
        wait(|done| log.append(vec![entry], done)).expect("it is appended");
    }
}

fn known(log: &PartitionLog) -> Bounds {
    log.handle.core.starts.bounds.read()[&ID]
}

#[test]
fn what_was_truncated_is_known_after_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let (engine, log) = open(dir.path());
    log.set_keyed(true).expect("it gets an index");
    append(&log, 0..9, &KEYS);
    for last in [6, 4] {
        log.truncate_after(Some(Index(last))).expect("it is truncated");
    }
    let truncated = Truncated { from: Offset(50), until: Offset(90) };
    assert_eq!(known(&log).truncated, truncated);
    engine.close().expect("it closes");
    let (_engine, log) = open(dir.path());
    assert_eq!(known(&log), Bounds { truncated, ..Bounds::default() });
}

#[test]
fn of_a_key_index_of_format_3_everything_may_have_been_truncated() {
    let dir = tempfile::tempdir().expect("a directory");
    let (engine, log) = open(dir.path());
    log.set_keyed(true).expect("it gets an index");
    append(&log, 0..9, &KEYS);
    {
        let db = log.handle.core.read().expect("it is open");
        let mut row = rows::compaction(&log.partition.live().expect("it is there").compaction);
        row[0] = 1;
        row.truncate(1 + 14 * 8);
        let mut batch = rocksdb::WriteBatch::default();
        batch.put_cf(&db.meta(), keys::one(Tag::Compaction, ID), row);
        db.write(batch).expect("it is written");
    }
    engine.close().expect("it closes");
    for _ in 0..2 {
        let (engine, log) = open(dir.path());
        assert!([0, 50, 90, 1000].iter().all(|at| known(&log).truncated.holds(Offset(*at))));
        // The row is written anew, and what was not known stays so.
        log.set_keyed(false).expect("it loses its index");
        log.set_keyed(true).expect("it gets an index");
        engine.close().expect("it closes");
    }
}

#[test]
fn a_log_that_is_created_again_has_no_rows_in_common_with_the_one_before() {
    let dir = tempfile::tempdir().expect("a directory");
    let (engine, log) = open(dir.path());
    let area = |log: &PartitionLog| {
        log.set_keyed(true).expect("it gets an index");
        log.partition.live().expect("it is there").area(ID)
    };
    let before = area(&log);
    engine.delete(ID).expect("it is deleted");
    let log = engine.log(ID, RetentionClass::from_retention_ms(-1)).expect("it opens");
    assert!(before.number < area(&log).number);
}

/// A batch with a record of each key.
fn batch(round: i32, keys: &Range<i32>) -> Bytes {
    let (mut body, value) = (Vec::new(), round.to_be_bytes());
    for (offset_delta, key) in (0..).zip(keys.clone().map(i32::to_be_bytes)) {
        let head = Head { timestamp_delta: 0, offset_delta };
        NewRecord { head, key: Some(&key), value: Some(&value) }.put_encoded(&mut body, NO_HEADERS);
    }
    samples::batch(keys.end - keys.start, round.into(), &body).into()
}

/// Compacts the key index, or the files with anything between two keys.
fn compact(log: &PartitionLog, between: Option<(Vec<u8>, Vec<u8>)>) {
    let db = log.handle.core.read().expect("it is open");
    let (start, end) = between.unzip();
    db.raw().compact_range_cf(&db.keys(), start, end);
}

fn count_rows(log: &PartitionLog) -> usize {
    let db = log.handle.core.read().expect("it is open");
    let area = log.partition.live().expect("it is there").area(ID);
    let (start, end) = row::all_rows(area);
    let mut rows = db.key_rows(end);
    rows.seek(start);
    std::iter::from_fn(|| rows.valid().then(|| rows.next())).count()
}

fn clean(log: &PartitionLog, until: i64) {
    let (now_ms, delete_retention_ms, kept, bytes_max) = (0, 0, [].into(), 1 << 20);
    let until = Offset(until);
    let rules = CleanRules { until, now_ms, delete_retention_ms, kept, bytes_max };
    while !log.clean(&rules).expect("it is cleaned").is_finished {}
}

/// The round of the newest record of each key.
fn newest(log: &PartitionLog) -> Vec<Option<i32>> {
    let end = log.state().end_offset;
    let get = |key: i32| log.get(&key.to_be_bytes(), end).expect("it is read");
    let round = |value: Bytes| i32::from_be_bytes(value.as_ref().try_into().expect("a round"));
    KEYS.map(|key| get(key)?.value.map(round)).collect()
}

#[test]
fn rows_of_records_that_went_stay_until_compaction_and_no_longer() {
    let dir = tempfile::tempdir().expect("a directory");
    let (engine, log) = open(dir.path());
    log.set_keyed(true).expect("it gets an index");
    append(&log, 0..20, &KEYS);
    clean(&log, 200);
    engine.flush().expect("it takes a checkpoint");
    assert_eq!(count_rows(&log), 200, "nobody deletes them");
    compact(&log, None);
    assert_eq!(count_rows(&log), 10, "one for each key");
    assert_eq!(newest(&log), [Some(19); 10]);
}

#[test]
fn a_refreshed_log_with_more_keys_than_a_survey_remembers_is_cleaned_across_a_restart() {
    let dir = tempfile::tempdir().expect("a directory");
    let (engine, log, rules) = refreshed(dir.path());
    let until = rules.until;
    while log.cleanliness(until).unwrap().marked == 0 {
        assert!(!log.clean(&rules).unwrap().is_finished);
    }
    assert_eq!(
        log.partition.live().unwrap().compaction.compacted_end,
        Offset(3000),
        "marked before compacting"
    );
    engine.close().expect("it closes");
    let (_engine, log) = open(dir.path());
    clean(&log, 6000);
    let batches = log.read(Offset(0), until, 1 << 20).unwrap();
    assert_eq!(batches.iter().map(|batch| batch.base_offset).collect::<Vec<_>>(), [Offset(3000)]);
    assert_eq!(log.cleanliness(until).unwrap().marked, 0);
    assert_eq!(newest(&log), [Some(1); 10]);
}

/// A log whose 3,000 compacted records are all superseded by a second batch, and rules that clean both.
fn refreshed(dir: &std::path::Path) -> (Engine, PartitionLog, CleanRules) {
    let (engine, log) = open(dir);
    log.set_keyed(true).expect("it gets an index");
    append(&log, 0..1, &(0..3000));
    clean(&log, 3000);
    append(&log, 1..2, &(0..3000));
    let (until, kept, bytes_max) = (Offset(6000), [].into(), 1 << 20);
    (engine, log, CleanRules { until, now_ms: 0, delete_retention_ms: 0, kept, bytes_max })
}

#[test]
fn records_for_which_others_are_marked_cannot_be_truncated() {
    let dir = tempfile::tempdir().expect("a directory");
    let (engine, log, rules) = refreshed(dir.path());
    while log.cleanliness(rules.until).unwrap().marked == 0 {
        log.clean(&rules).unwrap();
    }
    append(&log, 2..3, &KEYS);
    engine.close().expect("it closes");
    let (_engine, log) = open(dir.path());
    assert!(log.truncate_after(Some(Index(0))).is_err());
    log.truncate_after(Some(Index(1))).expect("it lies beyond the bound");
    clean(&log, 6000);
    assert_eq!(newest(&log), [Some(1); 10]);
}

#[test]
fn a_pass_that_is_interrupted_after_any_write_stays_due() {
    let policy = Policy {
        min_cleanable_dirty_ratio: 1.0,
        max_compaction_lag_ms: i64::MAX,
        delete_retention_ms: 0,
    };
    let dir = tempfile::tempdir().expect("a directory");
    let (mut engine, mut log, rules) = refreshed(dir.path());
    let is_due =
        |log: &PartitionLog| is_due(&log.cleanliness(rules.until).unwrap(), &policy, 0, None);
    let (mut removed, mut restarts) = (0, 0);
    loop {
        let step = log.clean(&rules).unwrap();
        removed += step.removed;
        if step.is_finished {
            break;
        }
        if step.written_bytes > 0 {
            engine.close().expect("it closes");
            (engine, log) = open(dir.path());
            restarts += 1;
        }
        assert!(log.cleanliness(rules.until).unwrap().marked == 0 || is_due(&log));
    }
    assert!(restarts > 0);
    assert_eq!(removed, 3000);
    assert!(!is_due(&log));
}

#[test]
fn the_bound_of_a_pass_outlasts_the_key_index() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_engine, log, rules) = refreshed(dir.path());
    while log.cleanliness(rules.until).unwrap().marked == 0 {
        log.clean(&rules).unwrap();
    }
    log.set_keyed(false).expect("it loses its index");
    assert!(log.truncate_after(Some(Index(0))).is_err());
}

#[test]
fn a_survey_of_truncated_records_removes_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_engine, log, rules) = refreshed(dir.path());
    log.clean(&rules).unwrap();
    log.truncate_after(Some(Index(0))).expect("nothing is marked yet");
    append(&log, 1..2, &(3000..6000));
    loop {
        let step = log.clean(&rules).unwrap();
        assert_eq!(step.removed, 0);
        if step.is_finished {
            break;
        }
    }
}

#[test]
fn a_compaction_without_the_deletions_of_truncated_rows_takes_no_others_for_them() {
    let dir = tempfile::tempdir().expect("a directory");
    let (_engine, log) = open(dir.path());
    log.set_keyed(true).expect("it gets an index");
    append(&log, 0..2, &(0..11));
    append(&log, 2..3, &KEYS);
    compact(&log, None);
    log.truncate_after(Some(Index(1))).expect("it is truncated");
    append(&log, 2..4, &(100..110));
    clean(&log, 42);
    // A checkpoint would do this, but also flush the deletions.
    log.handle.core.starts.pass(ID, Offset(42));
    assert_eq!(count_rows(&log), 42, "of two rounds of each");
    // A key that lies in the file with the first rows, and not in the memtable with all that came later.
    let area = log.partition.live().expect("it is there").area(ID);
    let rows = row::rows_of(area, &10_i32.to_be_bytes());
    compact(&log, Some((rows.clone(), keys::behind(rows))));
    assert_eq!(count_rows(&log), 31, "the older ones of the first keys are gone");
    assert_eq!(newest(&log), [Some(1); 10]);
}

#[test]
fn a_deleted_key_does_not_return_when_the_journal_is_replayed() {
    let (dir, crashed) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (_engine, log) = open(dir.path());
    log.set_keyed(true).unwrap();
    append(&log, 0..1, &(0..1));
    let (mut body, head) = (Vec::new(), Head { timestamp_delta: 0, offset_delta: 0 });
    NewRecord { head, key: Some(&[0; 4]), value: None }.put_encoded(&mut body, NO_HEADERS);
    let payload = samples::batch(1, 1, &body).into();
    let tombstone = NewEntry { index: Index(1), term: Term(1), kind: EntryKind::Batch, payload };
    wait(|done| log.append(vec![tombstone], done)).unwrap();
    append(&log, 2..3, &(1..2));
    for now_ms in [0, 10] {
        let (until, kept, bytes_max) = (Offset(3), [].into(), 1 << 20);
        let rules = CleanRules { until, now_ms, delete_retention_ms: 5, kept, bytes_max };
        while !log.clean(&rules).unwrap().is_finished {}
        if now_ms == 0 {
            compact(&log, None);
        }
    }
    log.barrier().unwrap();
    assert_eq!(count_rows(&log), 1, "the tombstone has expired");
    let mut copy = std::process::Command::new("cp");
    assert!(
        copy.arg("-a").arg(dir.path().join(".")).arg(crashed.path()).status().unwrap().success()
    );
    let (_engine, log) = open(crashed.path());
    assert_eq!(newest(&log)[..2], [None, Some(2)]);
}
