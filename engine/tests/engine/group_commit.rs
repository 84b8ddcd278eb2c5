//! Appends that arrive together share a sync and a wake-up.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Wake, Waker};

use jangbu_engine::{Offset, Options, plug};

use crate::fixture::{append, append_lazily, batch_entry, log, open};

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
