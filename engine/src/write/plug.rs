//! Defers wake-ups until a burst of work is over, as plugging does in the Linux block layer.
//!
//! Appends within one [`hold`] wake a log thread once, and so share a sync. The log threads call the completions of a sync within
//! one hold too, so a task that runs in [`around`] is woken once and finds all its results.
//!
//! Invariant: a wake-up is deferred no longer than the outermost hold on its thread, even if that panics.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};

/// Further wake-ups of one hold are not deferred.
const DEFERRED_MAX: usize = 1024;
/// How many of the latest wakers are searched for a duplicate.
const COMPARED_MAX: usize = 16;

thread_local! {
    static IS_HELD: Cell<bool> = const { Cell::new(false) };
    static DEFERRED: RefCell<Vec<Waker>> = const { RefCell::new(Vec::new()) };
}

/// Runs `work`, and then the wake-ups that it has deferred. `work` must not block until one of its own appends completes.
pub fn hold<T>(work: impl FnOnce() -> T) -> T {
    let _hold = Hold { is_nested: IS_HELD.replace(true) };
    work()
}

/// Runs each poll of `task` in a [`hold`]. When something wakes `task` from within a hold, that wake-up is deferred too.
pub fn around<F: Future>(mut task: Pin<&mut F>) -> impl Future<Output = F::Output> {
    let mut wakers: Option<(Waker, Waker)> = None;
    poll_fn(move |context| {
        let current = context.waker();
        wakers.take_if(|(outer, _)| !outer.will_wake(current));
        let (_, deferring) = wakers
            .get_or_insert_with(|| (current.clone(), Arc::new(Deferring(current.clone())).into()));
        hold(|| task.as_mut().poll(&mut Context::from_waker(deferring)))
    })
}

/// Wakes `waker` at the end of the current hold, or at once if there is none.
pub(crate) fn wake(waker: &Waker) {
    let defer = |deferred: &mut Vec<Waker>| {
        let has_capacity = deferred.len() < DEFERRED_MAX;
        if has_capacity && !deferred.iter().rev().take(COMPARED_MAX).any(|it| it.will_wake(waker)) {
            deferred.push(waker.clone());
        }
        has_capacity
    };
    if !(IS_HELD.get() && DEFERRED.with_borrow_mut(defer)) {
        waker.wake_by_ref();
    }
}

struct Hold {
    is_nested: bool,
}

impl Drop for Hold {
    fn drop(&mut self) {
        if self.is_nested {
            return;
        }
        IS_HELD.set(false);
        // Fails only while the thread's locals are being destroyed.
        let take = |all: &RefCell<Vec<Waker>>| {
            let is_empty = all.borrow().is_empty();
            (!is_empty).then(|| all.take())
        };
        let Ok(Some(mut deferred)) = DEFERRED.try_with(take) else { return };
        deferred.drain(..).for_each(Waker::wake);
        DEFERRED.set(deferred);
    }
}

struct Deferring(Waker);

impl Wake for Deferring {
    fn wake(self: Arc<Self>) {
        wake(&self.0);
    }

    fn wake_by_ref(self: &Arc<Self>) {
        wake(&self.0);
    }
}
