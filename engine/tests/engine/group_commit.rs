//! Appends that arrive together share a sync and a wake-up, and the filler ahead of the WAL's end never costs a record.

use std::fs;
use std::future::poll_fn;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Wake, Waker};

use jangbu_engine::{Engine, Offset, Options, plug};

use crate::fixture::{PowerCut, append, append_lazily, batch_entry, indexes, log, open};

struct Wakes(AtomicUsize);

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

#[test]
fn a_task_is_woken_when_the_outermost_hold_ends() {
    let wakes = Arc::new(Wakes(AtomicUsize::new(0)));
    let (outer, count) = (Waker::from(Arc::clone(&wakes)), || wakes.0.load(Ordering::Relaxed));
    let task = pin!(poll_fn(|context| Poll::Ready(context.waker().clone())));
    let polled = pin!(plug::around(task)).poll(&mut Context::from_waker(&outer));
    let Poll::Ready(waker) = polled else { panic!("the task never waits") };
    waker.wake_by_ref();
    assert_eq!(count(), 1, "without a hold");
    plug::hold(|| {
        (0..5).for_each(|_| plug::hold(|| waker.wake_by_ref()));
        assert_eq!(count(), 1);
    });
    assert_eq!(count(), 2);
}

#[test]
fn appends_that_arrive_while_a_group_completes_are_written_together() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), Options::default());
    let log = log(&engine, 1);
    append(&log, vec![batch_entry(0, 1, 1, 100)]);
    let ((completed, completions), (resume, resumed)) = (mpsc::channel(), mpsc::channel());
    let stall = Box::new(move |_| {
        completed.send(()).unwrap();
        resumed.recv().unwrap()
    });
    log.append(vec![batch_entry(1, 1, 1, 100)], stall).unwrap();
    completions.recv().unwrap();
    let before = engine.stats().changes;
    for index in 2..20 {
        append_lazily(&log, vec![batch_entry(index, 1, 1, 100)]);
        std::thread::yield_now();
    }
    resume.send(()).unwrap();
    engine.close().unwrap();
    assert_eq!(engine.stats().changes - before, 1);
}

#[test]
fn a_hold_may_append_more_than_the_queue_takes() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), Options { queue_bytes_max: 4 << 20, ..Options::default() });
    let log = log(&engine, 1);
    log.set_relaxed(true);
    plug::hold(|| {
        (0..100).for_each(|index| append_lazily(&log, vec![batch_entry(index, 1, 1, 50_000)]))
    });
    append(&log, vec![batch_entry(100, 1, 1, 100)]);
    assert_eq!(log.state().end_offset, Offset(101));
}

const COUNT: u64 = 400;

/// Syncs [`COUNT`] appends one by one, and returns the WAL file, which then ends with filler.
fn prefill(engine: &Engine, dir: &Path) -> PathBuf {
    let log = log(engine, 1);
    (0..COUNT).for_each(|index| append(&log, vec![batch_entry(index, 1, 1, 3000)]));
    let files = fs::read_dir(dir.join("store")).unwrap().map(|file| file.unwrap().path());
    let wal = files.filter(|file| file.extension().is_some_and(|it| it == "log")).max().unwrap();
    let filler = fs::read(&wal).unwrap().iter().rev().take_while(|byte| **byte == 0xff).count();
    assert!((32 << 10..=400 << 10).contains(&filler), "{filler} bytes of filler");
    wal.strip_prefix(dir).unwrap().to_owned()
}

fn assert_whole(dir: &Path) {
    let engine = open(dir, Options::default());
    let log = log(&engine, 1);
    let entries = log.read(Offset(0), log.state().end_offset, usize::MAX).unwrap();
    assert_eq!(indexes(&entries), Vec::from_iter(0..COUNT));
}

#[test]
fn a_prefilled_wal_survives_a_power_cut_and_still_shows_lost_writes() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), Options::default());
    let wal = prefill(&engine, dir.path());
    let cut = |change: fn(&mut [u8], usize)| {
        let copy = PowerCut::keep_wal(dir.path()).keep_frames(dir.path());
        let mut bytes = fs::read(copy.path().join(&wal)).unwrap();
        let end = bytes.iter().rposition(|byte| *byte != 0xff).unwrap() + 1;
        change(&mut bytes, end);
        fs::write(copy.path().join(&wal), bytes).unwrap();
        copy
    };
    assert_whole(cut(|_, _| ()).path());
    assert_whole(cut(|bytes, end| bytes[end..end + 100].fill(7)).path());
    let lost = cut(|bytes, end| bytes[end - 10_000..].fill(0xff));
    let refused = Engine::open(lost.path(), Options::default(), Arc::new(|_| ()));
    assert!(matches!(refused, Err(jangbu_engine::Error::Lost { .. })), "{refused:?}");
}

/// RocksDB does not sync the truncation of a WAL file that it closes.
#[test]
fn old_contents_may_come_back_behind_the_last_record_of_a_flushed_bucket() {
    reopen_with_wal_tail(&vec![0xff; 100_000]);
    reopen_with_wal_tail(&b"the contents of a recycled file".repeat(3000));
    reopen_with_wal_tail(b"short");
}

fn reopen_with_wal_tail(tail: &[u8]) {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), Options { bucket_bytes_max: 64 << 10, ..Options::default() });
    let log = log(&engine, 1);
    append(&log, (0..COUNT - 1).map(|index| batch_entry(index, 1, 1, 1000)).collect());
    append(&log, vec![batch_entry(COUNT - 1, 1, 1, 1000)]);
    while engine.sst_files().unwrap().is_empty() {
        std::thread::yield_now();
    }
    engine.close().unwrap();
    for file in fs::read_dir(dir.path().join("store")).unwrap().map(|file| file.unwrap().path()) {
        if file.extension().is_some_and(|it| it == "log") && file.metadata().unwrap().len() > 0 {
            fs::write(&file, [fs::read(&file).unwrap(), tail.to_vec()].concat()).unwrap();
        }
    }
    assert_whole(dir.path());
}
