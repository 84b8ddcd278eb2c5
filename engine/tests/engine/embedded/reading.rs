//! Headers, ranges, reverse reads, lookups, streams, and the identity of a log.

use std::pin::Pin;
use std::task::{Context, Waker};
use std::thread;

use futures_core::Stream;
use jangbu_engine::embedded::{Error, LogId, LogOptions, NewRecord, Record, Store, StoreOptions};

use super::{block_on, small_store};

fn offsets(records: impl Iterator<Item = Result<Record, Error>>) -> Vec<u64> {
    records.map(|record| record.unwrap().offset()).collect()
}

#[test]
fn headers_come_back_from_every_read_also_after_compaction() {
    let dir = tempfile::tempdir().unwrap();
    let open =
        || small_store(dir.path()).log_with("table", LogOptions::new().compacted(true)).unwrap();
    let (log, large) = (open(), "x".repeat(1000));
    let record = |key: u64| {
        let trace = if key.is_multiple_of(2) { "small" } else { &large };
        let record = NewRecord::keyed(key.to_string(), "v").header("type", "a").header("", "");
        record.header(String::from("trace"), trace).header("type", key.to_string())
    };
    // Many of these share a batch.
    let appends: Vec<_> = (0..200).map(|key| log.append_async([record(key % 100)])).collect();
    assert!(appends.into_iter().all(|append| append.wait().is_ok()));
    let check = |log: jangbu_engine::embedded::Log| {
        let found =
            log.read(0).chain(log.range(..).rev()).chain(log.scan("")).chain(log.history("7"));
        for record in found.map(Result::unwrap).chain(log.get("8").unwrap()) {
            let trace = if record.offset().is_multiple_of(2) { "small" } else { &large };
            let key = record.key().unwrap();
            let expected =
                [("type", &b"a"[..]), ("", b""), ("trace", trace.as_bytes()), ("type", key)];
            assert!(record.headers().eq(expected));
            assert_eq!((record.header("type"), record.header("other")), (Some(key), None));
        }
        log.read(0).count()
    };
    check(log);
    assert_eq!(check(open()), 100);
}

#[test]
fn a_loop_may_append_to_the_log_that_it_reads() {
    let dir = tempfile::tempdir().unwrap();
    let log = small_store(dir.path()).log("echo").unwrap();
    log.append_batch(["a", "b"]).unwrap();
    let mut records = log.read(0);
    for expected in [[0, 1], [2, 3]] {
        let echoed = records.by_ref().take(10).inspect(|_| _ = log.append("echo").unwrap());
        assert_eq!(offsets(echoed), expected);
    }
    let mut range = log.range(4..);
    assert_eq!(
        offsets(range.by_ref().take(10).inspect(|_| _ = log.append("echo").unwrap())),
        [4, 5]
    );
    assert_eq!(range.next(), None);
}

#[test]
fn a_range_is_read_from_both_ends_and_fails_outside_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let log = small_store(dir.path()).log("events").unwrap();
    assert_eq!(log.last(), Ok(None));
    (0..3).for_each(|_| _ = log.append_batch(["v"; 3]).unwrap());
    let (mut early, mut early_back) = (log.range(..), log.range(..));
    log.trim(2).unwrap();
    assert_eq!((offsets(early.by_ref()).len(), offsets(early_back.by_ref().rev()).len()), (7, 7));
    assert_eq!(offsets(log.range(..=4)), [2, 3, 4]);
    assert_eq!(offsets(log.range(7..99).rev()), [8, 7]);
    assert_eq!((log.range(9..).count(), log.range(..1).rev().count()), (0, 0));
    let mut both = log.range(3..7);
    let taken = [
        both.next_back(),
        both.next(),
        both.next_back(),
        both.next(),
        both.next_back(),
        both.next(),
    ];
    assert_eq!(offsets(taken.into_iter().flatten()), [6, 3, 5, 4]);
    let outside = |offset| Err(Error::OutOfRange { offset, start: 2, end: 9 });
    assert_eq!(Vec::from_iter(log.range(1..4)), [outside(1)]);
    assert_eq!(Vec::from_iter(log.range(1..4).rev().skip(2)), [outside(1)]);
    assert_eq!(Vec::from_iter(log.range(10..).rev()), [outside(10)]);
    log.trim(9).unwrap();
    assert_eq!(log.last(), Ok(None));
}

#[test]
fn a_reverse_read_crosses_records_of_any_size_and_compacted_gaps() {
    let dir = tempfile::tempdir().unwrap();
    let store = small_store(dir.path());
    let log = store.log("table").unwrap();
    let unique = |bytes: usize| NewRecord::keyed(log.end().to_string(), vec![7; bytes]);
    for bytes in [10, 2 << 20, 600_000, 600_000, 600_000, 10] {
        log.append(unique(bytes)).unwrap();
    }
    (0..20).for_each(|_| _ = log.append_batch(vec![NewRecord::keyed("same", "v"); 1000]).unwrap());
    log.append(unique(10)).unwrap();
    assert!(offsets(log.range(..).rev()).into_iter().eq((0..=20_006).rev()));
    store.log_with("table", LogOptions::new().compacted(true).accept_loss(true)).unwrap();
    let kept = [20_006, 20_005, 5, 4, 3, 2, 1, 0];
    super::eventually("it is compacted", || log.read(0).count() == kept.len());
    assert_eq!(offsets(log.range(..).rev()), kept);
    assert_eq!(offsets(log.range(4..10_000).rev()), [5, 4]);
}

#[test]
fn a_history_and_a_scan_span_pages() {
    let dir = tempfile::tempdir().unwrap();
    let log = small_store(dir.path()).log("events").unwrap();
    assert_eq!((log.history("key").count(), log.scan("").count()), (0, 0));
    let record = |at: u64| {
        NewRecord::keyed(
            ["order".to_owned(), format!("user/{at:04}")][usize::from(at % 2 == 1)].clone(),
            "v",
        )
    };
    log.append_batch((0..6000).map(record)).unwrap();
    // Whole pages of the scan have no live key.
    log.append_batch((0..4000).map(|at| NewRecord::tombstone(format!("user/{at:04}")))).unwrap();
    assert!(offsets(log.history("order")).into_iter().eq((0..3000).rev().map(|at| 2 * at)));
    assert!(offsets(log.scan("user/")).into_iter().eq((4001..6000).step_by(2)));
    assert_eq!(
        Vec::from_iter(log.history("user/0001").map(|it| it.unwrap().is_tombstone())),
        [true, false]
    );
}

#[test]
fn a_stream_reads_the_disk_follows_the_tail_and_ends_with_the_store() {
    fn is_stream(_: &(impl Stream<Item = Result<Record, Error>> + Send + Unpin)) {}
    let dir = tempfile::tempdir().unwrap();
    small_store(dir.path()).log("events").unwrap().append_batch(["old"; 100]).unwrap();
    let store = small_store(dir.path());
    let log = store.log("events").unwrap();
    let mut stream = log.follow(50);
    is_stream(&stream);
    let take = |stream: &mut jangbu_engine::embedded::Follow, count| {
        offsets((0..count).map_while(|_| block_on(stream.next())))
    };
    assert_eq!(take(&mut stream, 50), Vec::from_iter(50..100));
    assert!(Pin::new(&mut stream).poll_next(&mut Context::from_waker(Waker::noop())).is_pending());
    thread::scope(|scope| {
        scope.spawn(|| (0..100).for_each(|_| _ = log.append("new").unwrap()));
        assert_eq!(take(&mut stream, 100), Vec::from_iter(100..200));
    });
    block_on(log.trim_async(10)).unwrap();
    for offset in [9, 201, u64::MAX] {
        assert_eq!(
            block_on(log.follow(offset).next()),
            Some(Err(Error::OutOfRange { offset, start: 10, end: 200 }))
        );
    }
    store.close().unwrap();
    assert_eq!([(); 2].map(|()| block_on(stream.next())), [Some(Err(Error::Closed)), None]);
    assert_eq!(stream.position(), 200);
}

#[test]
fn an_async_lookup_finds_the_version_and_fails_after_the_close() {
    let dir = tempfile::tempdir().unwrap();
    let store = small_store(dir.path());
    let log = store.log("table").unwrap();
    log.append_batch(["1", "2"].map(|value| NewRecord::keyed("key", value))).unwrap();
    (0..1000).for_each(|_| drop(log.get_async("cancelled")));
    assert_eq!(block_on(log.get_async("key")).unwrap().unwrap().version(), 1);
    let queued: Vec<_> = (0..1000).map(|_| log.get_async("other")).collect();
    store.close().unwrap();
    assert!(queued.into_iter().all(|task| matches!(block_on(task), Ok(None) | Err(Error::Closed))));
    assert_eq!(block_on(log.get_async("key")), Err(Error::Closed));
}

#[test]
fn an_id_survives_a_restart_and_tells_a_log_from_its_successors() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("store");
    let id = || small_store(&dir).log("events").unwrap().id();
    let first = id();
    assert_eq!(
        (id(), first.to_string().parse(), LogId::from_bytes(first.to_bytes())),
        (first, Ok(first), first)
    );
    small_store(&dir).delete("events").unwrap();
    let recreated = id();
    std::fs::remove_dir_all(&dir).unwrap();
    assert_eq!(std::collections::BTreeSet::from([first, recreated, id()]).len(), 3);
    assert!(
        ["", &format!("+{}", "0".repeat(31)), &"0".repeat(33)]
            .iter()
            .all(|it| it.parse::<LogId>().is_err())
    );
}

#[test]
fn a_log_is_opened_without_being_created_and_states_its_size_and_options() {
    let dir = tempfile::tempdir().unwrap();
    let hour = std::time::Duration::from_hours(1);
    let options = LogOptions::new().retention_time(hour).compaction_lag(2 * hour);
    small_store(dir.path()).log_with("events", options).unwrap().append(&[0; 10_000]).unwrap();
    let store = Store::open_with(&dir, StoreOptions::new().erase_deadline(hour)).unwrap();
    assert!(store.existing_log("evnets").unwrap().is_none() && store.logs() == ["events"]);
    let log = store.existing_log("events").unwrap().unwrap();
    let found = log.options();
    assert_eq!((found.get_retention_time(), found.get_retention_bytes()), (Some(hour), None));
    assert_eq!(
        (found.get_compaction_lag(), store.options().get_erase_deadline()),
        (2 * hour, hour)
    );
    assert!(
        (10_000..10_100).contains(&log.size_bytes().unwrap()) && store.size_bytes().unwrap() > 0
    );
    log.trim(1).unwrap();
    assert_eq!(log.size_bytes(), Ok(0));
}

#[test]
fn a_reader_returns_the_record_that_its_thread_has_waited_for() {
    let dir = tempfile::tempdir().unwrap();
    let log = super::small_store(dir.path()).log("events").unwrap();
    let mut records = log.read(0);
    for offset in 0..3 {
        log.append("x").unwrap();
        assert!(log.wait(records.position(), super::FOREVER).unwrap());
        assert_eq!(records.next().unwrap().unwrap().offset(), offset);
    }
}
