//! The embedded store, through its public API alone.

mod atomic;
mod backup;
mod model;
mod reading;
mod released;
mod upkeep;

use std::collections::BTreeMap;
use std::path::Path;
use std::pin::Pin;
use std::sync::{Arc, Mutex, mpsc};
use std::task::{Context, Poll, Wake, Waker};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use jangbu_engine::embedded::{
    BATCH_BYTES_MAX, Error, Log, LogOptions, NewRecord, Record, Store, StoreOptions,
};
use proptest::prelude::{Rng, RngExt};

use crate::damage::{directory, files, rng, seeds};
use crate::fixture::{open, small};

const FOREVER: Duration = Duration::MAX;

fn values(log: &Log, from: u64) -> Vec<(u64, String)> {
    let text =
        |record: Record| (record.offset(), String::from_utf8(record.value().to_vec()).unwrap());
    log.read(from).map(|record| text(record.unwrap())).collect()
}

fn small_store(dir: &Path) -> Store {
    Store::open_with(dir, StoreOptions::new().memory_bytes(16 << 20)).unwrap()
}

/// For the work of the store's own threads.
fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !holds() {
        assert!(Instant::now() < deadline, "{what}");
        thread::sleep(Duration::from_millis(20));
    }
}

/// An executor that has nothing but a thread.
fn block_on<F: Future>(future: F) -> F::Output {
    struct Unpark(thread::Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let (mut future, waker) =
        (std::pin::pin!(future), Waker::from(Arc::new(Unpark(thread::current()))));
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}

fn assert_verifies(dir: &Path) {
    let report = jangbu_engine::inspect::Store::open(dir).unwrap().verify(|_, _| ()).unwrap();
    assert_eq!(report.problems, []);
}

fn record_bytes(dir: &Path) -> u64 {
    use std::os::unix::fs::MetadataExt;
    let files = ["store", "payloads"]
        .into_iter()
        .flat_map(|name| std::fs::read_dir(dir.join(name)))
        .flatten()
        .flatten();
    let files = files.filter(|file| file.path().extension().is_none_or(|it| it == "sst"));
    files.filter_map(|file| file.metadata().ok()).map(|file| file.blocks() * 512).sum()
}

#[test]
fn records_names_and_options_are_there_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let (store, options) =
        (Store::open(&dir).unwrap(), LogOptions::new().retention_bytes(1 << 30).compressed(false));
    let log = store.log_with("장부/../a b", options).unwrap();
    assert_eq!(log.append("one"), Ok(0));
    assert_eq!(log.append_batch([b"two".to_vec(), Vec::new()]), Ok(1..3));
    assert_eq!(log.append_batch(Vec::<String>::new()), Ok(3..3));
    store.log("empty").unwrap();
    drop((store, log));
    let store = Store::open(&dir).unwrap();
    assert_eq!(store.logs(), ["empty", "장부/../a b"]);
    let log = store.log("장부/../a b").unwrap();
    assert_eq!((log.options(), log.start(), log.end()), (options, 0, 3));
    assert_eq!(values(&log, 1), [(1, "two".to_owned()), (2, String::new())]);
    assert!(!log.read(2).next().unwrap().unwrap().is_tombstone());
    assert_eq!(log.append(String::from("four")), Ok(3));
    store.close().unwrap();
    let inspected = jangbu_engine::inspect::Store::open(dir.path()).unwrap();
    assert_eq!(
        Vec::from_iter(inspected.log_names().unwrap().into_values()),
        ["장부/../a b", "empty"]
    );
    assert_eq!(inspected.verify(|_, _| ()).unwrap().problems, []);
}

#[test]
fn concurrent_appends_get_distinct_offsets_and_a_follower_sees_each_once() {
    let dir = tempfile::tempdir().unwrap();
    let log = Store::open(&dir).unwrap().log("shared").unwrap();
    let write = |writer: u64| {
        let log = log.clone();
        let append = move |number| format!("{writer}.{number}");
        thread::spawn(move || {
            Vec::from_iter((0..50).map(append).map(|value| (log.append(&value).unwrap(), value)))
        })
    };
    let writers: Vec<_> = (0..8).map(write).collect();
    let (mut records, mut followed) = (log.read(0), Vec::new());
    while records.position() < 400 && log.wait(records.position(), FOREVER).unwrap() {
        followed.extend(records.by_ref().map(|record| record.unwrap().offset()));
    }
    assert_eq!(followed, Vec::from_iter(0..400));
    let mut written: Vec<_> =
        writers.into_iter().flat_map(|writer| writer.join().unwrap()).collect();
    written.sort();
    assert_eq!(values(&log, 0), written);
    assert_eq!(log.wait(400, Duration::from_millis(1)), Ok(false));
}

#[test]
fn appends_keep_their_order_even_if_their_futures_are_dropped_or_outlive_the_store() {
    let dir = tempfile::tempdir().unwrap();
    let log = Store::open(&dir).unwrap().log("queue").unwrap();
    (0..500).for_each(|number| drop(log.append_async([number.to_string()])));
    let last = log.append_async(["500"]);
    drop(log);
    assert_eq!(last.wait(), Ok(500..501));
    let log = Store::open(&dir).unwrap().log("queue").unwrap();
    assert_eq!(
        values(&log, 0),
        Vec::from_iter((0..=500).map(|number| (number, number.to_string())))
    );
}

#[test]
fn a_flush_or_close_waits_for_dropped_appends_and_reports_their_failure_once() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir).unwrap();
    let log = store.log_with("table", LogOptions::new().compacted(true)).unwrap();
    (0..500).for_each(|key| drop(log.append_async([NewRecord::keyed(key.to_string(), "v")])));
    assert!(log.append("seen, without a key").is_err());
    assert_eq!((store.flush(), log.end()), (Ok(()), 500));
    for end in [Store::flush, Store::close] {
        drop(log.append_async(["unseen, without a key"]));
        let Err(Error::Unawaited(cause)) = end(&store) else { panic!("not reported") };
        assert!(matches!(*cause, Error::Invalid(_)));
        assert_eq!(end(&store), Ok(()));
    }
}

#[test]
fn a_dropped_append_is_reported_only_if_its_log_was_deleted_before_it() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir).unwrap();
    let log = store.log("events").unwrap();
    (0..500).for_each(|_| drop(log.append_async(["before"])));
    assert_eq!((store.delete("events"), store.flush()), (Ok(true), Ok(())));
    drop(log.append_async(["after"]));
    assert_eq!(store.flush(), Err(Error::Unawaited(Box::new(Error::Deleted))));
}

#[test]
fn appends_that_share_a_batch_keep_their_own_offsets_keys_and_timestamps() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir).unwrap();
    let logs = ["a", "b"].map(|name| store.log(name).unwrap());
    let at = |number: u64| SystemTime::UNIX_EPOCH + Duration::from_millis(number * 7919 % 1000);
    let record = |number: u64| match number % 3 {
        0 => NewRecord::new(number.to_string()).at(at(number)),
        1 => NewRecord::keyed(number.to_string(), "v").at(at(number)),
        _ => NewRecord::tombstone((number - 1).to_string()).at(at(number)),
    };
    let append = |pair: u64| {
        logs.each_ref().map(|log| log.append_async([2 * pair, 2 * pair + 1].map(record)))
    };
    for (appends, pair) in Vec::from_iter((0..4000).map(append)).into_iter().zip(0..) {
        assert!(appends.into_iter().all(|append| append.wait() == Ok(2 * pair..2 * pair + 2)));
    }
    for log in &logs {
        let is_right = |(found, number): (Result<Record, Error>, u64)| {
            let found = found.unwrap();
            (found.offset(), found.timestamp(), found.key().is_none(), found.is_tombstone())
                == (number, at(number), number % 3 == 0, number % 3 == 2)
        };
        assert_eq!(log.read(0).zip(0..).map(is_right).filter(|is_right| *is_right).count(), 8000);
        assert_eq!(["4000", "7999"].map(|key| log.get(key).unwrap().is_some()), [false, true]);
        assert_eq!(log.offset_at(at(321)), Ok(321), "the first with the highest timestamp");
    }
    store.close().unwrap();
    let report =
        jangbu_engine::inspect::Store::open(dir.path()).unwrap().verify(|_, _| ()).unwrap();
    assert!(report.problems.is_empty() && report.entries < 8000, "{report:?}");
}

#[test]
fn a_time_finds_the_first_record_at_or_after_it_within_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let log = Store::open(&dir).unwrap().log("timed").unwrap();
    let at = |ms| SystemTime::UNIX_EPOCH + Duration::from_millis(ms);
    assert_eq!(log.offset_at(at(5)), Ok(0));
    for times in [[30, 10, 20], [25, 40, 50]] {
        log.append_batch(times.map(|ms| NewRecord::new("").at(at(ms)))).unwrap();
    }
    assert_eq!([0, 30, 31, 50, 51].map(|ms| log.offset_at(at(ms)).unwrap()), [0, 0, 4, 5, 6]);
    assert_eq!(log.read(1).next().unwrap().unwrap().timestamp(), at(10));
    log.trim(1).unwrap();
    assert_eq!([0, 15, 30].map(|ms| log.offset_at(at(ms)).unwrap()), [1, 2, 4]);
}

#[test]
fn any_log_has_the_latest_value_of_a_key() {
    let dir = tempfile::tempdir().unwrap();
    let log = Store::open(&dir).unwrap().log("mixed").unwrap();
    log.append("no key").unwrap();
    assert_eq!(log.get("a"), Ok(None));
    let large = vec![7; 100_000];
    log.append_batch([
        NewRecord::keyed("a", "1"),
        NewRecord::keyed("b", &large),
        NewRecord::keyed("a", "2"),
    ])
    .unwrap();
    assert_eq!(log.get("a").unwrap().unwrap().value(), b"2");
    assert_eq!(log.get("b").unwrap().unwrap().value(), large);
    log.append(NewRecord::tombstone("a")).unwrap();
    log.trim(3).unwrap();
    assert_eq!((log.get("a"), log.get("b")), (Ok(None), Ok(None)));
    assert!(log.read(4).next().unwrap().unwrap().is_tombstone());
}

#[test]
fn offsets_outside_the_log_are_errors_that_end_the_iterator() {
    let dir = tempfile::tempdir().unwrap();
    let log = Store::open(&dir).unwrap().log("short").unwrap();
    log.append_batch(["a", "b", "c"]).unwrap();
    log.trim(1).and_then(|()| log.trim(0)).unwrap();
    for offset in [0, 4, u64::MAX] {
        assert_eq!(
            Vec::from_iter(log.read(offset)),
            [Err(Error::OutOfRange { offset, start: 1, end: 3 })]
        );
    }
    assert_eq!(log.trim(4), Err(Error::OutOfRange { offset: 4, start: 1, end: 3 }));
    log.trim(3).unwrap();
    drop(log);
    let log = Store::open(&dir).unwrap().log("short").unwrap();
    assert_eq!((log.start(), log.read(3).count(), log.append("d")), (3, 0, Ok(3)));
}

#[test]
fn deleting_and_closing_end_the_waits_and_fail_the_handles() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir).unwrap();
    let logs = ["deleted", "closed"].map(|name| store.log(name).unwrap());
    logs[0].append(NewRecord::keyed("key", "old")).unwrap();
    let waits = logs.clone().map(|log| thread::spawn(move || log.wait(1, FOREVER)));
    assert_eq!((store.delete("deleted"), store.delete("deleted")), (Ok(true), Ok(false)));
    let again = store.log("deleted").unwrap();
    assert_eq!((again.get("key"), again.append("new")), (Ok(None), Ok(0)));
    let errors = |log: &Log| {
        [
            log.append("x").err(),
            log.get("key").err(),
            log.read(0).next().unwrap().err(),
            log.trim(0).err(),
        ]
    };
    assert_eq!(errors(&logs[0]), [const { Some(Error::Deleted) }; 4]);
    store.close().and_then(|()| store.close()).unwrap();
    assert_eq!(errors(&logs[1]), [const { Some(Error::Closed) }; 4]);
    assert_eq!(store.log("closed").err(), Some(Error::Closed));
    assert_eq!(waits.map(|wait| wait.join().unwrap()), [Err(Error::Deleted), Err(Error::Closed)]);
    assert_eq!(
        values(&Store::open(&dir).unwrap().log("deleted").unwrap(), 0),
        [(0, "new".to_owned())]
    );
}

#[test]
fn mistakes_are_refused_and_change_nothing() {
    let (dir, broker) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let is_invalid = |error: Option<Error>, part: &str| matches!(error, Some(Error::Invalid(text)) if text.contains(part));
    assert!(is_invalid(
        Store::open_with(&dir, StoreOptions::new().memory_bytes(256)).err(),
        "16 MiB"
    ));
    assert_eq!(std::fs::read_dir(&dir).unwrap().count(), 0);
    std::fs::write(dir.path().join("notes.txt"), "").unwrap();
    assert!(is_invalid(Store::open(&dir).err(), "notes.txt"));
    assert_eq!(std::fs::read_dir(&dir).unwrap().count(), 1);
    std::fs::rename(dir.path().join("notes.txt"), dir.path().join(".gitkeep")).unwrap();
    std::fs::create_dir(dir.path().join("lost+found")).unwrap();
    let store = Store::open(&dir).unwrap();
    assert_eq!(Store::open(&dir).err(), Some(Error::Locked(dir.path().to_owned())));
    open(broker.path(), small()).close().unwrap();
    assert_eq!(Store::open(&broker).err(), Some(Error::BrokerDirectory(broker.path().to_owned())));
    for name in ["", "a\nb", &"x".repeat(256)] {
        assert!(is_invalid(store.log(name).err(), "log name"));
    }
    assert!(is_invalid(
        store.log_with("a", LogOptions::new().retention_time(Duration::ZERO)).err(),
        "retention_time"
    ));
    assert!(is_invalid(
        store.log_with("a", LogOptions::new().retention_bytes(0)).err(),
        "retention_bytes"
    ));
    let log = store.log_with("table", LogOptions::new().compacted(true)).unwrap();
    assert!(is_invalid(
        log.append_batch([NewRecord::keyed("a", "1"), "2".into()]).err(),
        "needs a key"
    ));
    assert!(is_invalid(
        log.append(NewRecord::keyed("a", vec![0; BATCH_BYTES_MAX])).err(),
        "64 MiB"
    ));
    let early = SystemTime::UNIX_EPOCH - Duration::from_secs(1);
    assert!(is_invalid(log.append(NewRecord::keyed("a", "1").at(early)).err(), "1970"));
    assert_eq!((store.logs(), log.end()), (vec!["table".to_owned()], 0));
}

#[test]
fn below_the_reserve_only_appends_fail() {
    let dir = tempfile::tempdir().unwrap();
    Store::open(&dir).unwrap().log("full").unwrap().append_batch(["a", "b"]).unwrap();
    let store = Store::open_with(&dir, StoreOptions::new().disk_reserve_bytes(1 << 60)).unwrap();
    let log = store.log("full").unwrap();
    assert!(matches!(log.append("c"), Err(Error::DiskFull(_))));
    log.trim(1).unwrap();
    assert_eq!(values(&log, 1), [(1, "b".to_owned())]);
    assert_eq!(store.delete("full"), Ok(true));
}

#[test]
fn the_last_handle_may_be_dropped_by_a_waker() {
    struct Task(Mutex<Option<(Log, mpsc::Sender<()>)>>);
    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.lock().unwrap().take();
        }
    }
    let dir = tempfile::tempdir().unwrap();
    let (log, (sender, dropped)) =
        (Store::open(&dir).unwrap().log("task").unwrap(), mpsc::channel());
    let (mut wait, task) = (log.wait_async(0), Arc::new(Task(Mutex::default())));
    let waker = Waker::from(Arc::clone(&task));
    assert!(Pin::new(&mut wait).poll(&mut Context::from_waker(&waker)).is_pending());
    let mut held = task.0.lock().unwrap();
    let append = log.append_async(["last"]);
    *held = Some((log, sender));
    drop(held);
    assert_eq!((dropped.recv().ok(), append.wait()), (None, Ok(0..1)));
    eventually("the store closes", || Store::open(&dir).is_ok());
}

#[test]
fn retention_runs_by_itself_and_frees_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let store = small_store(dir.path());
    let timed = store
        .log_with("timed", LogOptions::new().retention_time(Duration::from_secs(3600)))
        .unwrap();
    timed.append(NewRecord::new("old").at(SystemTime::now() - Duration::from_secs(7200))).unwrap();
    timed.append("new").unwrap();
    let (sized, mut value) = (
        store.log_with("sized", LogOptions::new().retention_bytes(8 << 20)).unwrap(),
        vec![0; 1 << 20],
    );
    rng(0).fill_bytes(&mut value);
    (0..300).for_each(|_| _ = sized.append(&value).unwrap());
    eventually("the log starts move", || (timed.start(), sized.start()) == (1, 292));
    eventually("the space comes back", || record_bytes(dir.path()) < 150 << 20);
    assert!(sized.read(292).map(|record| record.unwrap().value() == value).eq([true; 8]));
}

#[test]
fn options_that_would_delete_records_must_accept_the_loss() {
    let dir = tempfile::tempdir().unwrap();
    let hours = |count: u64| Duration::from_secs(count * 3600);
    let old = NewRecord::keyed("a", "1").at(SystemTime::now() - hours(2));
    let records = [old, NewRecord::keyed("b", "1"), NewRecord::keyed("b", "2")];
    small_store(dir.path()).log("events").unwrap().append_batch(records).unwrap();
    let (store, all) = (small_store(dir.path()), LogOptions::new());
    let log = store.log("events").unwrap();
    for (options, count) in
        [(all.retention_time(hours(1)), 1), (all.compacted(true), 1), (all.retention_bytes(1), 3)]
    {
        assert_eq!(log.would_delete(options), count);
        let error = store.log_with("events", options).unwrap_err();
        assert!(matches!(error, Error::WouldDelete { records, .. } if records == count), "{error}");
        assert_eq!(log.options(), all);
    }
    store.log_with("events", all.retention_time(hours(3)).retention_bytes(1 << 20)).unwrap();
    store.log_with("events", all.compacted(true).accept_loss(true)).unwrap();
    assert_eq!(log.options(), all.compacted(true));
}

#[test]
fn records_that_shrink_are_compressed_unless_their_log_forbids_it() {
    let stored = [true, false].map(|is_compressed| {
        let dir = tempfile::tempdir().unwrap();
        let store = small_store(dir.path());
        let log = store.log_with("text", LogOptions::new().compressed(is_compressed)).unwrap();
        for number in 0..40 {
            log.append_batch(
                (0..2000).map(|at| format!("record {number}.{at} of a log that holds plain text")),
            )
            .unwrap();
        }
        store.flush().unwrap();
        if is_compressed {
            eventually("it is compressed", || record_bytes(dir.path()) < 2 << 20);
        }
        assert_eq!(log.read(0).map(Result::unwrap).count(), 80_000);
        record_bytes(dir.path())
    });
    assert!(stored[1] > 4_000_000, "{stored:?}");
}

#[test]
fn a_compacted_log_shrinks_by_itself_and_always_agrees_with_a_map() {
    for seed in seeds() {
        let (dir, mut rng, mut model) = (tempfile::tempdir().unwrap(), rng(seed), BTreeMap::new());
        let options = LogOptions::new().compacted(true).tombstone_retention(Duration::ZERO);
        for _restart in 0..2 {
            let log = small_store(dir.path()).log_with("table", options).unwrap();
            let mut rounds = 0;
            eventually("superseded records go", || {
                let key = rng.random_range(0..20_u8).to_string();
                let value = rng
                    .random_bool(0.8)
                    .then(|| format!("{rounds:0>width$}", width = rng.random_range(0..2000)));
                let record = value
                    .as_ref()
                    .map_or(NewRecord::tombstone(&key), |value| NewRecord::keyed(&key, value));
                log.append_batch(vec![record; 10]).unwrap();
                model.insert(key, value.map(String::into_bytes));
                for (key, value) in &model {
                    assert_eq!(
                        log.get(key).unwrap().map(|it| it.value().to_vec()),
                        *value,
                        "seed {seed}"
                    );
                }
                let (mut replayed, mut count) = (BTreeMap::new(), 0);
                for record in log.read(0).map(Result::unwrap) {
                    let key = String::from_utf8(record.key().unwrap().to_vec()).unwrap();
                    replayed.insert(key, (!record.is_tombstone()).then(|| record.value().to_vec()));
                    count += 1;
                }
                assert!(
                    model.iter().all(|(key, value)| replayed.get(key).unwrap_or(&None) == value),
                    "seed {seed}"
                );
                rounds += 1;
                rounds > 10 && count < 5 * rounds
            });
        }
        assert_eq!(
            jangbu_engine::inspect::Store::open(dir.path())
                .unwrap()
                .verify(|_, _| ())
                .unwrap()
                .problems,
            []
        );
    }
}

#[test]
fn after_a_repair_lost_records_are_gaps_and_no_offset_is_used_twice() {
    let value = |offset: u64| format!("<{offset:04}>{}", ".".repeat(1000));
    for harm in ["an SST file", "the journal", "the journal's end"] {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir).unwrap();
        let log = store.log_with("harmed", LogOptions::new().compressed(false)).unwrap();
        (0..300).for_each(|offset| _ = log.append(value(offset)).unwrap());
        if harm == "an SST file" {
            store.flush().unwrap();
        }
        store.close().unwrap();
        for (path, mut bytes) in crate::damage::files(dir.path()) {
            let Some(at) = bytes.windows(6).position(|found| found == b"<0100>") else { continue };
            match harm {
                "the journal's end" => bytes.truncate(at),
                _ => bytes[at..][..8].fill(0),
            }
            std::fs::write(dir.path().join(path), bytes).unwrap();
        }
        let read = |store: Store| store.log("harmed")?.read(0).collect::<Result<Vec<_>, _>>();
        let refused = Store::open(&dir).and_then(read);
        assert!(
            matches!(&refused, Err(Error::Damaged(text)) if text.contains("inspect repair")),
            "{harm}"
        );
        assert!(harm != "an SST file" || format!("{refused:?}").contains("damaged at offset"));
        jangbu_engine::inspect::repair(dir.path()).unwrap();
        Store::open_with(&dir, StoreOptions::new().accept_loss(true)).unwrap();
        let store = Store::open(&dir).unwrap();
        let (log, records) = (store.log("harmed").unwrap(), read(store.clone()).unwrap());
        assert!((100..300).contains(&records.len()), "{harm}: {}", records.len());
        assert!(
            records.iter().all(|record| record.value() == value(record.offset()).as_bytes()),
            "{harm}"
        );
        let offset = log.append(NewRecord::keyed("key", "new")).unwrap();
        assert!(offset >= 300 && log.get("key").unwrap().unwrap().offset() == offset, "{harm}");
        store.close().unwrap();
        let problems = jangbu_engine::inspect::Store::open(dir.path())
            .unwrap()
            .verify(|_, _| ())
            .unwrap()
            .problems;
        assert_eq!(problems, [], "{harm}");
    }
}

#[test]
fn options_that_a_damaged_journal_brings_back_delete_nothing() {
    for is_repaired in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let limited = LogOptions::new().retention_bytes(1).compacted(true);
        let store = Store::open(&dir).unwrap();
        store.log_with("events", limited).unwrap();
        store.log("other").unwrap().append("<mark>").unwrap();
        store.log_with("events", LogOptions::new()).unwrap();
        store.close().unwrap();
        for (path, mut bytes) in crate::damage::files(dir.path()) {
            let Some(at) = bytes.windows(6).position(|found| found == b"<mark>") else { continue };
            bytes.truncate(at);
            std::fs::write(dir.path().join(path), bytes).unwrap();
        }
        if is_repaired {
            jangbu_engine::inspect::repair(dir.path()).unwrap();
        }
        let open = || Store::open_with(&dir, StoreOptions::new().accept_loss(true)).unwrap();
        drop(open());
        assert_eq!(open().log("events").unwrap().options(), LogOptions::new(), "{is_repaired}");
        open().log_with("events", limited).unwrap();
        assert_eq!(open().log("events").unwrap().options(), limited, "{is_repaired}");
    }
}

#[test]
fn keys_are_found_and_compacted_after_a_repair_has_dropped_their_index() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir).unwrap();
    for name in ["plain", "compacted"] {
        let records = ["old", "new"].map(|value| NewRecord::keyed("key", value));
        store.log(name).unwrap().append_batch(records).unwrap();
    }
    store.flush().and_then(|()| store.close()).unwrap();
    let current = std::fs::read_to_string(dir.path().join("store/CURRENT")).unwrap();
    std::fs::remove_file(dir.path().join("store").join(current.trim())).unwrap();
    jangbu_engine::inspect::repair(dir.path()).unwrap();
    let store = Store::open_with(&dir, StoreOptions::new().accept_loss(true)).unwrap();
    assert_eq!(store.log("plain").unwrap().get("key").unwrap().unwrap().value(), b"new");
    let options = LogOptions::new().compacted(true).accept_loss(true);
    let log = store.log_with("compacted", options).unwrap();
    eventually("it is compacted", || values(&log, 0) == [(1, "new".to_owned())]);
}

#[test]
fn a_store_stops_when_its_directory_is_deleted_or_replaced() {
    for is_replaced in [false, true] {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join("store");
        let store = small_store(&dir);
        let log = store.log("events").unwrap();
        log.append("first").unwrap();
        if is_replaced {
            small_store(&home.path().join("other")).close().unwrap();
            std::fs::rename(dir.join("store"), home.path().join("moved")).unwrap();
            std::fs::rename(home.path().join("other/store"), dir.join("store")).unwrap();
        } else {
            eventually("it is deleted", || std::fs::remove_dir_all(&dir).is_ok());
        }
        eventually("appends fail", || log.append("lost").is_err());
        assert!(matches!(store.close(), Err(Error::Io(_))));
    }
}

#[test]
fn a_store_stays_in_its_directory_when_a_symbolic_link_is_switched() {
    let home = tempfile::tempdir().unwrap();
    let [first, second, link] = ["first", "second", "link"].map(|name| home.path().join(name));
    for dir in [&first, &second] {
        small_store(dir).close().unwrap();
    }
    std::os::unix::fs::symlink(&first, &link).unwrap();
    let store = small_store(&link);
    std::fs::remove_file(&link).unwrap();
    std::os::unix::fs::symlink(&second, &link).unwrap();
    let value = "x".repeat(60_000);
    store.log("events").unwrap().append(value.clone()).unwrap();
    store.close().unwrap();
    assert_eq!(values(&small_store(&first).log("events").unwrap(), 0), [(0, value)]);
}

#[test]
fn closing_a_store_leaves_the_backup_that_has_replaced_it_intact() {
    for is_unpacked in [false, true] {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join("store");
        for value in ["first", "second"] {
            small_store(&dir).log("events").unwrap().append(value).unwrap();
        }
        let backup = files(&dir);
        let store = small_store(&dir);
        let log = store.log("events").unwrap();
        log.append("later").unwrap();
        if is_unpacked {
            let other = home.path().join("other");
            std::fs::write(&other, &backup[Path::new("jangbu-watermark")]).unwrap();
            std::fs::rename(other, dir.join("jangbu-watermark")).unwrap();
        } else {
            std::fs::rename(dir.join("store"), home.path().join("moved")).unwrap();
        }
        eventually("appends fail", || log.append("lost").is_err());
        eventually("it is gone", || !dir.exists() || std::fs::remove_dir_all(&dir).is_ok());
        std::fs::rename(directory(&backup).keep(), &dir).unwrap();
        assert!(matches!(store.close(), Err(Error::Io(_))));
        assert!(files(&dir) == backup, "the closing has changed the backup");
        let copy = directory(&backup);
        let restored = small_store(copy.path()).log("events").unwrap();
        assert_eq!(values(&restored, 0), [(0, "first".to_owned()), (1, "second".to_owned())]);
    }
}

#[test]
fn a_copy_of_hard_links_and_its_original_keep_their_own_records() {
    let home = tempfile::tempdir().unwrap();
    let dirs = ["store", "copy", "backup"].map(|name| home.path().join(name));
    let mut random = rng(1);
    // One record for the journal, and one for a payload file.
    let mut write = |store: &Store, written: &mut Vec<Vec<u8>>| {
        for bytes in [10, 200_000] {
            let mut value = vec![0; bytes];
            random.fill_bytes(&mut value);
            store.log("events").unwrap().append(value.clone()).unwrap();
            written.push(value);
        }
    };
    let mut first = Vec::new();
    write(&small_store(&dirs[0]), &mut first);
    assert_eq!(std::fs::read_dir(dirs[0].join("payloads")).unwrap().count(), 1);
    for copy in &dirs[1..] {
        let linked = std::process::Command::new("cp").arg("-al").args([&dirs[0], copy]).status();
        assert!(linked.unwrap().success());
    }
    let mut expected = vec![first; 3];
    let stores = [small_store(&dirs[0]), small_store(&dirs[1])];
    for side in [0, 1, 0, 1, 1, 0] {
        write(&stores[side], &mut expected[side]);
    }
    drop(stores);
    for (dir, expected) in dirs.iter().zip(expected) {
        let log = small_store(dir).log("events").unwrap();
        let found = log.read(0).map(|record| record.unwrap().value().to_vec());
        assert!(found.eq(expected), "{}", dir.display());
    }
}

#[test]
fn a_deleted_lock_file_admits_no_second_writer() {
    let home = tempfile::tempdir().unwrap();
    let [dir, alias] = ["store", "alias"].map(|name| home.path().join(name));
    let store = small_store(&dir);
    std::fs::remove_file(dir.join("store/LOCK")).unwrap();
    // Within a process, RocksDB also remembers the path.
    std::os::unix::fs::symlink(&dir, &alias).unwrap();
    let repaired = jangbu_engine::inspect::repair(&alias);
    assert!(matches!(repaired, Err(jangbu_engine::Error::Locked { .. })), "{repaired:?}");
    assert!(matches!(Store::open(&alias), Err(Error::Locked(_))));
    store.close().unwrap();
    small_store(&alias);
}

#[test]
fn accepting_a_loss_gives_up_all_of_a_compacted_batch() {
    let dir = tempfile::tempdir().unwrap();
    let store = small_store(dir.path());
    let log = store.log_with("table", LogOptions::new().compacted(true).compressed(false)).unwrap();
    let keys = ["a", "b", "c", "d"];
    log.append_batch(keys.map(|key| NewRecord::keyed(key, "<lost>"))).unwrap();
    log.append(NewRecord::keyed("a", "<lost>")).unwrap();
    eventually("it is compacted", || values(&log, 0).len() == keys.len());
    store.flush().unwrap();
    store.close().unwrap();
    for file in std::fs::read_dir(dir.path().join("store")).unwrap() {
        let path = file.unwrap().path();
        let has = |text| String::from_utf8_lossy(&std::fs::read(&path).unwrap()).contains(text);
        // A file's properties name its column family.
        if path.extension() == Some("sst".as_ref()) && has("compacted") && has("<lost>") {
            std::fs::write(path, "").unwrap();
        }
    }
    jangbu_engine::inspect::repair(dir.path()).unwrap();
    let store = Store::open_with(&dir, StoreOptions::new().accept_loss(true)).unwrap();
    let log = store.log("table").unwrap();
    let later = log.append(NewRecord::keyed("e", "later")).unwrap();
    assert_eq!(values(&log, 0), [(later, "later".to_owned())]);
}
