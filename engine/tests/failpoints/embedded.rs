//! The embedded store on a disk that hangs or fails.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, SystemTime};

use fail::FailScenario;
use jangbu_engine::embedded::{Error, NewRecord, Store, StoreOptions};

fn poll<F: Future + Unpin>(future: &mut F) -> Poll<F::Output> {
    Pin::new(future).poll(&mut Context::from_waker(Waker::noop()))
}

#[test]
fn nothing_is_seen_before_its_sync() {
    let _scenario = FailScenario::setup();
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir).unwrap();
    let log = store.log("slow").unwrap();
    log.append(NewRecord::keyed("key", "old").at(SystemTime::UNIX_EPOCH)).unwrap();
    // So that the lookup has no rows to wait for.
    store.flush().unwrap();
    fail::cfg("engine-sync-before", "pause").unwrap();
    let (mut append, mut wait) =
        (log.append_async([NewRecord::keyed("key", "new")]), log.wait_async(1));
    while store.stats().queued_bytes == 0 {
        std::thread::yield_now();
    }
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
