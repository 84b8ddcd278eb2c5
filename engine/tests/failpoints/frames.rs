//! Failures at each step of writing, replaying and dropping payload files.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, mpsc};

use fail::FailScenario;
use jangbu_engine::inspect::Store;
use jangbu_engine::{
    Engine, Error, Index, LogId, Offset, Options, PartitionId, PartitionLog, RetentionClass, Term,
};

use crate::fixture::{PowerCut, append, batch_entry, log, open, payload_files, small, try_reclaim};

const LARGE: usize = 200_000;

fn options() -> Options {
    Options { cache_bytes_max: 0, spare_buckets: false, ..Options::default() }
}

fn open_failing(dir: &Path, options: Options) -> Result<Engine, Error> {
    Engine::open(dir, options, Arc::new(|_| ()))
}

/// The number of batches in log 1 of a store that opens and verifies.
fn batches(dir: &Path) -> usize {
    let engine = open(dir, options());
    let end = log(&engine, 1).state().end_offset;
    let count = log(&engine, 1).read(Offset(0), end, usize::MAX).unwrap().len();
    assert_eq!(count, usize::try_from(end.0).unwrap());
    drop(engine);
    assert_eq!(Store::open(dir).unwrap().verify(|_, _| ()).unwrap().problems, []);
    count
}

/// Holds back whoever reaches `point` until the sender is dropped; the receiver tells of each arrival.
fn gate(point: &str) -> (mpsc::Receiver<()>, mpsc::Sender<()>) {
    let ((arrive, arrivals), (release, released)) = (mpsc::channel(), mpsc::channel());
    let released = Mutex::new(released);
    let wait = move || {
        let _ = arrive.send(());
        let _: Result<(), _> = released.lock().unwrap().recv();
    };
    fail::cfg_callback(point, wait).unwrap();
    (arrivals, release)
}

fn send(log: &PartitionLog, index: u64, bytes: usize) -> mpsc::Receiver<Result<(), Error>> {
    let (sender, result) = mpsc::channel();
    let done = Box::new(move |result| sender.send(result).unwrap());
    log.append(vec![batch_entry(index, 1, 1, bytes)], done).unwrap();
    result
}

#[test]
fn a_failure_at_any_step_of_a_frame_latches_and_keeps_what_was_acknowledged() {
    let steps = [
        ("engine-payload-after-create", 1),
        ("engine-frame-before-write", 1),
        ("engine-frame-before-sync", 2),
        ("engine-frame-after-sync", 2),
        ("engine-write-before", 2),
        ("engine-write-after", 2),
    ];
    for (point, expected) in steps {
        let scenario = FailScenario::setup();
        let dir = tempfile::tempdir().unwrap();
        let engine = open_failing(dir.path(), options()).unwrap();
        append(&log(&engine, 1), vec![batch_entry(0, 1, 1, 10)]);
        fail::cfg(point, "return").unwrap();
        assert!(send(&log(&engine, 1), 1, LARGE).recv().unwrap().is_err(), "{point}");
        fail::remove(point);
        assert!(engine.close().is_err(), "{point}");
        assert_eq!(batches(dir.path()), expected, "{point}");
        scenario.teardown();
    }
}

#[test]
fn neither_the_caller_nor_rocksdb_learns_of_a_frame_before_its_sync() {
    let scenario = FailScenario::setup();
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    let log = log(&engine, 1);
    append(&log, vec![batch_entry(0, 1, 1, 10)]);
    let (arrivals, release) = gate("engine-frame-before-sync");
    let result = send(&log, 1, LARGE);
    arrivals.recv().unwrap();
    assert!(result.try_recv().is_err(), "acknowledged before the sync");
    assert!(log.is_cached(Offset(1)), "it must stay readable");
    let without_frames = PowerCut::keep_wal(dir.path()).keep_frames(Path::new("/nonexistent"));
    drop(release);
    result.recv().unwrap().unwrap();
    assert_eq!(batches(without_frames.path()), 1);
    scenario.teardown();
}

#[test]
fn a_frame_waits_for_the_wal_only_after_a_group_that_is_not_synced() {
    let scenario = FailScenario::setup();
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    let log = log(&engine, 1);
    append(&log, vec![batch_entry(0, 1, 1, 10)]);
    let syncs = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&syncs);
    let count = move || {
        let is_log_thread = std::thread::current().name().unwrap().starts_with("engine-log");
        counted.fetch_add(usize::from(is_log_thread), Ordering::Relaxed);
    };
    fail::cfg_callback("engine-sync-before", count).unwrap();
    (1..5).for_each(|index| append(&log, vec![batch_entry(index, 1, 1, LARGE)]));
    assert_eq!(syncs.load(Ordering::Relaxed), 0, "the frame's sync is the only one");
    let (arrivals, release) = gate("engine-sync-before");
    let changes = engine.stats().changes;
    log.save_checkpoint("lazy".into(), None).unwrap();
    while engine.stats().changes == changes {
        std::thread::yield_now();
    }
    let result = send(&log, 5, LARGE);
    arrivals.recv().unwrap();
    assert!(result.try_recv().is_err(), "replay could not reach the frame");
    drop(release);
    result.recv().unwrap().unwrap();
    drop((log, engine));
    scenario.teardown();
}

#[test]
fn a_relaxed_append_completes_between_the_write_and_the_sync_of_its_frame() {
    let scenario = FailScenario::setup();
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), options());
    let log = log(&engine, 1);
    append(&log, vec![batch_entry(0, 1, 1, 10)]);
    // Orders the switch after the completion above has returned.
    engine.set_node_value("barrier", b"").unwrap();
    log.set_relaxed(true);
    let (arrivals, release) = gate("engine-frame-before-sync");
    let result = send(&log, 1, LARGE);
    arrivals.recv().unwrap();
    result.try_recv().unwrap().unwrap();
    let killed = PowerCut::keep_wal(dir.path()).keep_frames(dir.path());
    drop(release);
    assert_eq!(batches(killed.path()), 2, "it survives a crash of the process");
    scenario.teardown();
}

#[test]
fn a_group_with_two_classes_is_replayed_as_a_whole_or_not_at_all() {
    for (point, action, expected) in
        [("engine-frame-before-write", "1*off->return", 2), ("engine-write-before", "return", 3)]
    {
        let scenario = FailScenario::setup();
        let dir = tempfile::tempdir().unwrap();
        let engine = open_failing(dir.path(), options()).unwrap();
        let hourly = RetentionClass::from_retention_ms(1);
        let logs = [log(&engine, 1), engine.log(PartitionId(2), hourly).unwrap()];
        append(&logs[1], (0..2).map(|index| batch_entry(index, 1, 1, 10)).collect());
        append(&logs[0], vec![batch_entry(0, 1, 1, 10)]);
        let (arrivals, release) = gate("engine-write-after");
        let first = send(&logs[0], 1, LARGE);
        arrivals.recv().unwrap();
        let results = logs.each_ref().map(|log| send(log, 2, LARGE));
        fail::cfg(point, action).unwrap();
        drop(release);
        assert!(results.iter().all(|result| result.recv().unwrap().is_err()));
        // It may be told of the later failure.
        let _ = first.recv().unwrap();
        fail::remove(point);
        assert!(engine.close().is_err());
        assert_eq!(batches(dir.path()), expected, "{point}");
        let other = log(&open(dir.path(), options()), 2).read(Offset(0), Offset(9), usize::MAX);
        assert_eq!(other.unwrap().len(), expected, "{point}");
        scenario.teardown();
    }
}

#[test]
fn an_interrupted_replay_is_completed_by_the_next_start() {
    let steps =
        [("engine-replay-after-frame", "1*off->return"), ("engine-reopen-before-sync", "return")];
    for (point, action) in steps {
        let scenario = FailScenario::setup();
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), options());
        append(&log(&engine, 1), vec![batch_entry(0, 1, 1, 10)]);
        let cut = PowerCut::keep_wal(dir.path());
        (1..5).for_each(|at| append(&log(&engine, 1), vec![batch_entry(at, 1, 1, LARGE)]));
        let copy = cut.keep_frames(dir.path());
        fail::cfg(point, action).unwrap();
        assert!(open_failing(copy.path(), options()).is_err(), "{point}");
        fail::remove(point);
        assert_eq!(batches(copy.path()), 5, "{point}");
        scenario.teardown();
    }
}

#[test]
fn an_interrupted_drop_leaves_no_payload_file() {
    for point in
        ["engine-drop-after-mark", "engine-drop-before-payloads", "engine-drop-after-family"]
    {
        let scenario = FailScenario::setup();
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path(), small());
        let expired = log(&engine, 2);
        append(&expired, vec![batch_entry(0, 1, 1, LARGE)]);
        append(&log(&engine, 1), vec![batch_entry(0, 1, 1, LARGE)]);
        expired.purge(LogId { term: Term(1), index: Index(0) }).unwrap();
        fail::cfg(point, "return").unwrap();
        assert!(try_reclaim(&engine, false, 0).is_err(), "{point}");
        fail::remove(point);
        engine.close().unwrap();
        assert_eq!((batches(dir.path()), payload_files(dir.path()).len()), (1, 1), "{point}");
        scenario.teardown();
    }
}

#[test]
fn an_interrupted_upgrade_of_the_format_loses_nothing_and_can_be_repeated() {
    for point in ["engine-format-before-rename", "engine-format-after-rename"] {
        let scenario = FailScenario::setup();
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("jangbu-format");
        open(dir.path(), options()).close().unwrap();
        std::fs::write(&file, "jangbu storage format 4\n").unwrap();
        let engine = open(dir.path(), options());
        append(&log(&engine, 1), vec![batch_entry(0, 1, 1, 10)]);
        fail::cfg(point, "return").unwrap();
        assert!(engine.raise_format().is_err());
        fail::remove(point);
        drop(engine);
        open(dir.path(), options()).raise_format().unwrap();
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "jangbu storage format 6\n");
        assert_eq!(batches(dir.path()), 1, "{point}");
        scenario.teardown();
    }
}
