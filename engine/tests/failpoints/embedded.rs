//! The embedded store on a disk that hangs or fails.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant, SystemTime};

use fail::FailScenario;
use jangbu_engine::clock;
use jangbu_engine::embedded::{
    Condition, Conflict, Error, Log, LogOptions, NewRecord, Store, StoreOptions,
};

fn poll<F: Future + Unpin>(future: &mut F) -> Poll<F::Output> {
    Pin::new(future).poll(&mut Context::from_waker(Waker::noop()))
}

/// Waits until the engine has accepted this many bytes for `log`, synced or not. Returns whether it has.
pub(crate) fn accepts(log: &Log, bytes: u64) -> bool {
    let deadline = Instant::now() + Duration::from_secs(30);
    while log.size_bytes().unwrap() < bytes {
        if Instant::now() >= deadline {
            return false;
        }
        std::thread::yield_now();
    }
    true
}

#[test]
fn nothing_is_seen_before_its_sync() {
    let _scenario = FailScenario::setup();
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir).unwrap();
    let log = store.log("slow").unwrap();
    log.append(NewRecord::keyed("key", "old").at(SystemTime::UNIX_EPOCH)).unwrap();
    let bytes = log.size_bytes().unwrap();
    fail::cfg("engine-sync-before", "pause").unwrap();
    let (mut append, mut wait) =
        (log.append_async([NewRecord::keyed("key", "new")]), log.wait_async(1));
    assert!(accepts(&log, bytes + 1));
    let seen = (
        log.end(),
        log.read(0).count(),
        log.offset_at(SystemTime::UNIX_EPOCH + Duration::from_secs(1)),
    );
    let (found, waited) = (log.get("key"), log.wait(1, Duration::from_millis(50)));
    let are_pending = poll(&mut append).is_pending() && poll(&mut wait).is_pending();
    fail::remove("engine-sync-before");
    assert_eq!((seen, waited, are_pending), ((1, 1, Ok(1)), Ok(false), true));
    assert_eq!(found.unwrap().unwrap().value(), b"old");
    assert_eq!((append.wait(), poll(&mut wait)), (Ok(1..2), Poll::Ready(Ok(()))));
    assert_eq!(log.get("key").unwrap().unwrap().value(), b"new");
}

#[test]
fn appends_never_block_their_caller_and_those_without_a_future_are_bounded() {
    let _scenario = FailScenario::setup();
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open_with(&dir, StoreOptions::new().memory_bytes(16 << 20)).unwrap();
    let (log, value) = (store.log("slow").unwrap(), vec![0; 1 << 20]);
    fail::cfg("engine-write-before", "pause").unwrap();
    // Far more than the engine's queue holds.
    let held: Vec<_> = (0..20).map(|_| log.append_async([&value])).collect();
    let refused = (20..200)
        .find(|_| poll(&mut log.append_async([&value])) == Poll::Ready(Err(Error::Overloaded)));
    fail::remove("engine-write-before");
    assert_eq!(refused, Some(84));
    assert!(held.into_iter().zip(0..).all(|(append, at)| append.wait() == Ok(at..at + 1)));
    assert_eq!((log.wait(83, Duration::MAX), log.append("more")), (Ok(true), Ok(84)));
}

#[test]
fn a_failed_sync_fails_everything_with_its_cause_until_the_store_is_opened_again() {
    let _scenario = FailScenario::setup();
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir).unwrap();
    let log = store.log("failing").unwrap();
    log.append("synced").unwrap();
    fail::cfg("engine-sync-before", "return").unwrap();
    let failed = log.append("unknown").err();
    fail::remove("engine-sync-before");
    let later = [
        log.wait(1, Duration::MAX).err(),
        log.append("later").err(),
        store.log("other").err(),
        store.close().err(),
    ];
    for error in later.into_iter().chain([failed]) {
        assert!(matches!(&error, Some(Error::Io(text)) if text.contains("syncing")), "{error:?}");
    }
    let log = Store::open(&dir).unwrap().log("failing").unwrap();
    assert_eq!(log.read(0).next().unwrap().unwrap().value(), b"synced");
    log.append("again").unwrap();
}

#[test]
fn conditions_see_unsynced_appends_and_wait_for_no_sync() {
    let _scenario = FailScenario::setup();
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir).unwrap();
    let log = store.log("counters").unwrap();
    log.append(NewRecord::keyed("key", "v")).unwrap();
    let (bytes, syncs) = (log.size_bytes().unwrap(), store.stats().syncs);
    fail::cfg("engine-sync-before", "pause").unwrap();
    let update = |version| {
        log.append_if_async(Condition::version("key", version), [NewRecord::keyed("key", "v")])
    };
    let updates: Vec<_> = (0..100).map(update).collect();
    let are_accepted = accepts(&log, 101 * bytes);
    fail::remove("engine-sync-before");
    assert!(are_accepted, "a condition has waited for a sync");
    assert!(updates.into_iter().zip(1..).all(|(update, at)| update.wait() == Ok(at..at + 1)));
    assert!(store.stats().syncs - syncs <= 4);
}

#[test]
fn a_conflict_is_reported_only_once_its_cause_is_synced() {
    for is_lost in [false, true] {
        let _scenario = FailScenario::setup();
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir).unwrap();
        let [log, other] = ["events", "other"].map(|name| store.log(name).unwrap());
        fail::cfg("engine-sync-before", "pause").unwrap();
        let [winner, mut loser] = [(); 2].map(|()| log.append_if_async(Condition::end(0), ["v"]));
        // Appends are handled in order.
        let later = other.append_async(["v"]);
        let is_pending = accepts(&other, 1) && poll(&mut loser).is_pending();
        if is_lost {
            fail::cfg("engine-sync-after", "return").unwrap();
        }
        fail::remove("engine-sync-before");
        assert!(is_pending);
        let conflict = Conflict::End { log: "events".to_owned(), expected: 0, actual: 1 };
        match loser.wait() {
            Err(Error::Io(_)) if is_lost => {}
            result => assert_eq!((result, log.end()), (Err(Error::Conflict(conflict)), 1)),
        }
        assert_eq!([winner, later].map(|append| append.wait().is_err()), [is_lost; 2]);
    }
}

#[test]
fn a_backup_that_fails_or_is_cut_off_at_any_file_does_not_open() {
    let _scenario = FailScenario::setup();
    let home = tempfile::tempdir().unwrap();
    let [dir, backup] = ["store", "backup"].map(|name| home.path().join(name));
    let store = Store::open(&dir).unwrap();
    let log = store.log("events").unwrap();
    log.append("flushed").and_then(|_| store.flush()).and_then(|()| log.append("logged")).unwrap();
    let is_refused = |dir: &std::path::Path| matches!(Store::open(dir), Err(Error::Damaged(text)) if text.contains("incomplete backup"));
    let failures = (0..50).take_while(|files| {
        fail::cfg("engine-backup-before-file", &format!("{files}*off->return")).unwrap();
        let Err(error) = store.backup(&backup) else { return false };
        assert!(matches!(error, Error::Io(_)) && is_refused(&backup), "{error}");
        assert_eq!(std::fs::read_dir(&backup).unwrap().count(), 1, "the space is free again");
        true
    });
    assert!((5..50).contains(&failures.count()));
    assert_eq!(Store::open(&backup).unwrap().log("events").unwrap().end(), 2);

    let (running, (sender, seen)) = (home.path().join("running"), std::sync::mpsc::channel());
    let watched = running.clone();
    fail::cfg_callback("engine-backup-before-file", move || {
        sender.send(is_refused(&watched)).unwrap()
    })
    .unwrap();
    store.backup(&running).unwrap();
    let seen: Vec<_> = seen.try_iter().collect();
    assert!(seen.len() >= 5 && seen.iter().all(|is_refused| *is_refused), "{seen:?}");
}

#[test]
fn a_backup_has_what_is_only_in_the_journal_and_does_not_open_without_it() {
    let _scenario = FailScenario::setup();
    let home = tempfile::tempdir().unwrap();
    let store = Store::open(home.path().join("store")).unwrap();
    let log = store.log("events").unwrap();
    let append = move || _ = log.append("<last>").unwrap();
    fail::cfg_callback("engine-checkpoint-before-release", append).unwrap();
    let [intact, cut] = ["intact", "cut"].map(|name| home.path().join(name));
    let backed_up = store.backup(&intact).and_then(|()| store.backup(&cut));
    fail::remove("engine-checkpoint-before-release");
    backed_up.unwrap();
    assert_eq!(Store::open(&intact).unwrap().log("events").unwrap().end(), 1);
    let segment = crate::fixture::segments(&cut).pop().unwrap();
    let bytes = std::fs::read(&segment).unwrap();
    let end = bytes.windows(6).position(|found| found == b"<last>").unwrap();
    std::fs::write(segment, &bytes[..end]).unwrap();
    assert!(matches!(Store::open(&cut), Err(Error::Damaged(_))));
}

#[test]
fn a_backup_keeps_the_files_that_the_store_replaces_meanwhile() {
    let _scenario = FailScenario::setup();
    let home = tempfile::tempdir().unwrap();
    let store = Store::open(home.path().join("store")).unwrap();
    let log = store.log("table").unwrap();
    let write = {
        let (store, log) = (store.clone(), log.clone());
        move || log.append(NewRecord::keyed("key", "v")).and_then(|_| store.flush()).unwrap()
    };
    write();
    let files = std::sync::Arc::new(std::sync::atomic::AtomicUsize::new(0));
    // Once the journal's one segment is copied, enough flushes for RocksDB to compact the files that are not.
    let churn = move || {
        if files.fetch_add(1, std::sync::atomic::Ordering::Relaxed) == 1 {
            (0..20).for_each(|_| write());
        }
    };
    fail::cfg_callback("engine-backup-before-file", churn).unwrap();
    let backed_up = store.backup(home.path().join("backup"));
    // First, or a failure would close the store under the lock of the fail points.
    fail::remove("engine-backup-before-file");
    backed_up.unwrap();
    let copy = Store::open(home.path().join("backup")).unwrap().log("table").unwrap();
    assert_eq!((log.end(), copy.end(), copy.get("key").unwrap().unwrap().version()), (21, 1, 0));
}

#[test]
fn a_program_that_runs_briefly_never_sees_an_expired_record() {
    let _scenario = FailScenario::setup();
    let dir = tempfile::tempdir().unwrap();
    let options = LogOptions::new().retention_time(Duration::from_hours(1));
    for run in 0..12 {
        let log = Store::open(&dir).unwrap().log_with("sessions", options).unwrap();
        assert_eq!((log.range(..).count(), log.get("key"), log.start()), (0, Ok(None), run));
        log.append_if(Condition::absent("key"), [NewRecord::keyed("key", "v")]).unwrap();
        drop(log);
        clock::advance(Duration::from_secs(3601));
    }
    let longer = options.retention_time(Duration::from_hours(2));
    let log = Store::open(&dir).unwrap().log_with("sessions", longer).unwrap();
    assert_eq!(log.range(..).count(), 1, "the new retention applies");
}

#[test]
fn a_program_that_runs_briefly_erases_deleted_records_by_its_deadline() {
    let _scenario = FailScenario::setup();
    let dir = tempfile::tempdir().unwrap();
    let open = |hours| {
        let options = StoreOptions::new().erase_deadline(Duration::from_hours(hours));
        Store::open_with(&dir, options).unwrap()
    };
    let is_stored = |text: &str| {
        let files = std::fs::read_dir(dir.path().join("store")).unwrap().flatten();
        let mut contents = files.filter_map(|file| std::fs::read(file.path()).ok());
        contents.any(|bytes| bytes.windows(text.len()).any(|found| found == text.as_bytes()))
    };
    let (store, plain) = (open(24), LogOptions::new().compressed(false));
    let [trimmed, deleted] = ["trimmed", "deleted"].map(|it| store.log_with(it, plain).unwrap());
    let table = store.log_with("table", plain.compacted(true)).unwrap();
    trimmed.append_batch(["<Trimmed>", "<Kept>"]).and_then(|_| trimmed.trim(1)).unwrap();
    deleted
        .append("<Deleted>")
        .and_then(|_| store.flush())
        .and_then(|()| store.delete("deleted"))
        .unwrap();
    table
        .append_batch([NewRecord::keyed("key", "<Replaced>"), NewRecord::tombstone("key")])
        .unwrap();
    store.flush().and_then(|()| store.close()).unwrap();
    clock::advance(Duration::from_hours(2));
    let secrets = ["<Trimmed>", "<Deleted>", "<Replaced>"];
    open(24).close().unwrap();
    assert_eq!(secrets.map(is_stored), [true; 3]);
    open(1).close().unwrap();
    assert_eq!(secrets.map(is_stored), [false; 3]);
    assert_eq!(open(1).log("trimmed").unwrap().last().unwrap().unwrap().value(), b"<Kept>");
}
