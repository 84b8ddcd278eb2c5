//! A time that was stored under a wrong clock neither stops a timer nor ends it early.

use std::time::Duration;

use fail::FailScenario;
use jangbu_engine::{CleanRules, Engine, NewEntry, Offset, Options, ReclaimRules, clock};
use kafka_protocol::records::Compression;

use crate::fixture::{append, batch, batch_entry, log, open, small};
use crate::keyed;

const HOUR_MS: i64 = 3_600_000;
const YEAR_MS: i64 = 8_760 * HOUR_MS;
const HOUR: Duration = Duration::from_secs(3_600);

/// Calls `write` while the wall clock is off by `error_ms`, and then corrects the clock.
fn with_error(engine: &Engine, error_ms: i64, write: impl FnOnce()) {
    let step = |by_ms| {
        clock::step(by_ms);
        while !engine.has_clock_stepped() {}
        engine.save_clock_history().unwrap();
    };
    step(error_ms);
    write();
    step(-error_ms);
}

/// Runs `test` for a clock that was ahead and one that was behind, with and without a restart after the correction.
fn each_error(test: impl Fn(&Engine, i64, &dyn Fn() -> Engine)) {
    let _scenario = FailScenario::setup();
    for (error_ms, restarts) in
        [YEAR_MS, -YEAR_MS].into_iter().flat_map(|ms| [(ms, false), (ms, true)])
    {
        let dir = tempfile::tempdir().unwrap();
        let start = || open(dir.path(), Options { bucket_age_max: HOUR, ..small() });
        let engine = start();
        let resume = || {
            if !restarts {
                return engine.clone();
            }
            engine.close().unwrap();
            start()
        };
        test(&engine, error_ms, &resume);
    }
}

fn reclaim(engine: &Engine, erase_deadline: Duration) {
    let (room, last_stable) = (&|| u64::MAX, &|_| Offset(i64::MAX));
    let rules = ReclaimRules { pressed: false, erase_deadline, room, last_stable };
    while engine.reclaim(&rules).unwrap() {}
}

#[test]
fn a_batch_without_a_timestamp_is_retained_for_its_time() {
    each_error(|engine, error_ms, resume| {
        let untimed = NewEntry { payload: batch(1, 10, -1, 0), ..batch_entry(0, 1, 1, 0) };
        with_error(engine, error_ms, || append(&log(engine, 1), vec![untimed]));
        let log = log(&resume(), 1);
        let start = || log.start_by_time(clock::now_ms() - HOUR_MS, Offset(1)).unwrap();
        assert_eq!(start(), None, "{error_ms}");
        clock::advance(2 * HOUR);
        assert_eq!(start(), Some(Offset(1)), "{error_ms}");
    });
}

/// Cleans log 1, and returns whether it still has a tombstone.
fn keeps_tombstone(engine: &Engine) -> bool {
    let (log, kept) = (log(engine, 1), [].into());
    let (until, now_ms) = (Offset(2), clock::now_ms());
    let rules =
        CleanRules { until, now_ms, delete_retention_ms: HOUR_MS, kept, bytes_max: 1 << 20 };
    while !log.clean(&rules).unwrap().is_finished {}
    let records = keyed::records_of(&keyed::read_all(&log, 0, 1 << 20));
    records.iter().any(|record| record.value.is_none())
}

#[test]
fn a_tombstone_is_retained_for_its_time() {
    each_error(|engine, error_ms, resume| {
        let records = [(vec![1], None), (vec![2], Some(vec![2]))];
        log(engine, 1).set_keyed(true).unwrap();
        let payload = keyed::batch(&records, 1, Compression::None);
        append(&log(engine, 1), vec![keyed::entry(0, 1, payload)]);
        with_error(engine, error_ms, || assert!(keeps_tombstone(engine)));
        let engine = resume();
        assert!(keeps_tombstone(&engine), "{error_ms}");
        clock::advance(2 * HOUR);
        assert!(!keeps_tombstone(&engine), "{error_ms}");
    });
}

#[test]
fn a_bucket_rolls_at_its_age() {
    each_error(|engine, error_ms, resume| {
        let write = |engine: &Engine, index| {
            reclaim(engine, Duration::MAX);
            append(&log(engine, 1), vec![batch_entry(index, 1, 1, 10)]);
            engine.stats().buckets
        };
        with_error(engine, error_ms, || assert_eq!(write(engine, 0), 1));
        let engine = resume();
        assert_eq!(write(&engine, 1), 1, "{error_ms}");
        // A small bucket without a retention time stays open for 30 days.
        clock::advance(31 * 24 * HOUR);
        assert_eq!(write(&engine, 2), 2, "{error_ms}");
    });
}

#[test]
fn erasure_keeps_its_deadline_and_claims_nothing_of_the_future() {
    each_error(|engine, error_ms, resume| {
        with_error(engine, error_ms, || reclaim(engine, Duration::ZERO));
        let (engine, corrected_ms) = (resume(), clock::now_ms().cast_unsigned());
        reclaim(&engine, HOUR);
        let erased_ms = engine.disk_usage().erased_before_ms;
        assert!(
            (corrected_ms..=clock::now_ms().cast_unsigned()).contains(&erased_ms),
            "{error_ms}"
        );
    });
}
