//! Carries the result of a queued append to its futures.
//!
//! Invariants:
//! - Each append is completed exactly once.
//! - The synced ends of its logs move before it completes, so its caller can read it.
//! - A failure reaches the future, or else the next flush or close.
//! - An append that writes nothing completes after the appends that were accepted before it, on which its result depends.

use std::ops::Range;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::task::{Context, Poll, Waker};

use jangbu_panics::sync::Mutex;
use smallvec::SmallVec;

use super::error::{Error, Result};
use super::tail::Tail;
use crate::ids::Index;
use crate::state::completion::SyncListener;

/// The first offset of an append in each of its logs, in the order of their ids.
pub(super) type Starts = SmallVec<[u64; 2]>;
/// The logs of an append in that order, each with the offsets that it takes there.
pub(super) type Placed = SmallVec<[(Arc<Tail>, Range<u64>); 1]>;

pub(super) fn starts(placed: &Placed) -> Starts {
    placed.iter().map(|(_, offsets)| offsets.start).collect()
}

/// What a job and the futures of its appends share.
#[derive(Debug, Default)]
struct Slot {
    result: Option<Result<Starts>>,
    /// One for each future that has had to wait.
    wakers: Vec<Option<Waker>>,
    /// The size of the appends whose futures were dropped while it was queued.
    abandoned_bytes: usize,
    has_left_queue: bool,
    /// Whether a future was dropped before there was a result.
    is_abandoned: bool,
}

/// What is left of the appends whose futures were dropped.
#[derive(Debug, Default)]
pub(super) struct Abandoned {
    queued_bytes: AtomicUsize,
    /// The first failure that has not been reported.
    failure: Mutex<Option<Error>>,
}

impl Abandoned {
    pub(super) fn queued_bytes(&self) -> usize {
        self.queued_bytes.load(Ordering::Relaxed)
    }

    /// Fails once if an append has failed whose future was dropped.
    pub(super) fn report(&self) -> Result<()> {
        let failure = self.failure.lock().take();
        failure.map_or(Ok(()), |cause| Err(Error::Unawaited(Box::new(cause))))
    }

    fn note(&self, result: &Result<Starts>) {
        if let Err(error) = result {
            self.failure.lock().get_or_insert_with(|| error.clone());
        }
    }
}

/// Completes the futures of a job with the first result that it gets, if need be by being dropped.
#[derive(Debug)]
pub(super) struct Completion {
    slot: Arc<Mutex<Slot>>,
    abandoned: Arc<Abandoned>,
    /// Set before the engine gets the job.
    pub(super) placed: OnceLock<Placed>,
    /// Later jobs that write nothing, with their results. They count as queued until they complete.
    followers: Mutex<Vec<(Arc<Self>, Result<Starts>)>>,
    /// A flush waits until this is dropped.
    _pending: mpsc::Sender<()>,
}

impl Completion {
    pub(super) fn new(abandoned: &Arc<Abandoned>, pending: mpsc::Sender<()>) -> Arc<Self> {
        let (slot, placed, followers) = Default::default();
        let abandoned = Arc::clone(abandoned);
        Arc::new(Self { slot, abandoned, placed, followers, _pending: pending })
    }

    /// The future of an append that takes `bytes` in the queue, and follows `preceding` records of the same job.
    pub(super) fn outcome(&self, preceding: u64, bytes: usize) -> Outcome {
        let (slot, abandoned) = (Arc::clone(&self.slot), Some(Arc::clone(&self.abandoned)));
        Outcome { slot, preceding, waker: None, bytes, abandoned }
    }

    /// Stops counting the job against the bound of the queue.
    pub(super) fn leave_queue(&self) {
        self.release(&mut self.slot.lock());
    }

    fn release(&self, slot: &mut Slot) {
        slot.has_left_queue = true;
        if let bytes @ 1.. = std::mem::take(&mut slot.abandoned_bytes) {
            self.abandoned.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
    }

    pub(super) fn complete(&self, result: impl FnOnce() -> Result<Starts>) {
        let mut slot = self.slot.lock();
        self.release(&mut slot);
        let is_abandoned = std::mem::take(&mut slot.is_abandoned);
        let result = slot.result.get_or_insert_with(result);
        if is_abandoned {
            self.abandoned.note(result);
        }
        let wakers = std::mem::take(&mut slot.wakers);
        drop(slot);
        wakers.into_iter().flatten().for_each(Waker::wake);
    }

    /// Completes with `result` once `earlier` is synced, or with the failure of `earlier`.
    pub(super) fn complete_after(self: Arc<Self>, earlier: Option<&Self>, result: Result<Starts>) {
        match earlier {
            Some(earlier) => earlier.followers.lock().push((self, result)),
            None => self.complete(|| result),
        }
    }
}

impl SyncListener for Completion {
    fn synced(self: Arc<Self>, _last: Index, result: crate::error::Result<()>) {
        let placed = self.placed.get().expect("it is set before the append");
        if result.is_ok() {
            let written = placed.iter().filter(|(_, offsets)| !offsets.is_empty());
            Tail::advance(written.map(|(tail, offsets)| (&**tail, offsets.end)));
        }
        self.complete(|| result.map(|()| starts(placed)).map_err(Error::of));
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        self.complete(|| Err(Error::Io("the store has stopped during an append".to_owned())));
        let followers = std::mem::take(&mut *self.followers.lock());
        for (follower, result) in followers {
            let failure = self.slot.lock().result.clone().and_then(Result::err);
            follower.complete(|| failure.map_or(result, Err));
        }
    }
}

/// The future of a queued append.
#[derive(Debug)]
pub(super) struct Outcome {
    slot: Arc<Mutex<Slot>>,
    /// The records of earlier appends that share its batch.
    preceding: u64,
    /// Its place among the slot's wakers.
    waker: Option<usize>,
    /// What it takes in the queue.
    bytes: usize,
    /// `None` once it has returned its result.
    abandoned: Option<Arc<Abandoned>>,
}

impl Outcome {
    /// For an append that is not queued.
    pub(super) fn ready(abandoned: &Arc<Abandoned>, result: Result<Starts>) -> Self {
        let slot = Slot { result: Some(result), has_left_queue: true, ..Slot::default() };
        let (slot, abandoned) = (Arc::new(Mutex::new(slot)), Some(Arc::clone(abandoned)));
        Self { slot, preceding: 0, waker: None, bytes: 0, abandoned }
    }
}

impl Future for Outcome {
    type Output = Result<Starts>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<Starts>> {
        let (this, waker) = (self.get_mut(), context.waker().clone());
        let mut slot = this.slot.lock();
        if let Some(mut result) = slot.result.clone() {
            this.abandoned = None;
            result.iter_mut().flatten().for_each(|start| *start += this.preceding);
            return Poll::Ready(result);
        }
        let place = *this.waker.get_or_insert_with(|| {
            slot.wakers.push(None);
            slot.wakers.len() - 1
        });
        // Dropping a waker can run any code.
        let _replaced = slot.wakers[place].replace(waker);
        drop(slot);
        Poll::Pending
    }
}

impl Drop for Outcome {
    fn drop(&mut self) {
        let Some(abandoned) = &self.abandoned else { return };
        let mut slot = self.slot.lock();
        if !slot.has_left_queue {
            slot.abandoned_bytes += self.bytes;
            abandoned.queued_bytes.fetch_add(self.bytes, Ordering::Relaxed);
        }
        match &slot.result {
            Some(result) => abandoned.note(result),
            None => slot.is_abandoned = true,
        }
        let _waker = self.waker.and_then(|place| slot.wakers.get_mut(place)?.take());
        drop(slot);
    }
}
