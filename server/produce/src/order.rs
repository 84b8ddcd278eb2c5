//! Keeps the batches that one connection sends to a partition in order, across retriable errors.
//!
//! A client that pipelines requests has sent later batches before it learns that one was refused. Storing those would
//! put them ahead of the retry, and nothing in a batch without a sequence number tells it from a retry. So a retriable
//! error fences the partition on that connection. The fence ends with the connection, after which the client resends
//! everything in order, or when no earlier request can be on its way any more.
//!
//! Invariants:
//! - At most [`FENCES_MAX`] fences, and one [`Lane`] for each partition with a batch in flight.
//! - The batches of a partition are finished in the order in which they were begun.
//!
//! Not here: appending (`append.rs`), when fences are lifted (`server/kafka/src/connection.rs`).

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use jangbu_panics::sync::Mutex;
use tokio::sync::Notify;
use uuid::Uuid;

use jangbu_base::platform::hash::{FastMap, fingerprint};
use jangbu_replication::partition::Round;

/// With more fenced partitions the connection is closed.
const FENCES_MAX: usize = 4096;
/// A connection without batches in flight keeps space for this many.
const CAPACITY_KEPT: usize = 100;

/// A partition as a request names it; it need not exist. A collision costs the connection a reconnect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Target(u64);

impl Target {
    pub fn new(name: &str, id: Uuid, index: i32) -> Self {
        Self(fingerprint((name, id.as_u128(), index)))
    }
}

/// The batches of one partition that are proposed and not finished.
#[derive(Debug)]
struct Lane {
    count: usize,
    /// In which the newest one was last proposed.
    round: Round,
    /// Whether the batch before the oldest one has failed.
    has_failed: bool,
}

/// The produce state of one connection.
#[derive(Debug, Default)]
pub struct ProduceOrder {
    state: Mutex<State>,
    changed: Notify,
    pipelined: AtomicBool,
    closing: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    lanes: FastMap<Target, Lane>,
    fenced: BTreeSet<Target>,
    /// Whether somebody waits for a lane to change.
    is_watched: bool,
}

impl ProduceOrder {
    /// The round of the newest batch in flight for `target`, and whether `target` is fenced.
    pub(crate) fn before(&self, target: Target) -> (Option<Round>, bool) {
        let state = self.state.lock();
        (state.lanes.get(&target).map(|lane| lane.round), state.fenced.contains(&target))
    }

    /// Records a proposed batch. [`ProduceOrder::finish`] must follow.
    pub(crate) fn begin(&self, target: Target, round: Round) {
        let mut state = self.state.lock();
        let lane = state.lanes.entry(target).or_insert(Lane { count: 0, round, has_failed: false });
        (lane.count, lane.round) = (lane.count + 1, round);
    }

    /// Whether the oldest batch in flight follows one that has failed.
    pub(crate) fn follows_failure(&self, target: Target) -> bool {
        self.state.lock().lanes.get(&target).is_some_and(|lane| lane.has_failed)
    }

    /// Records that the oldest batch in flight was proposed again.
    pub(crate) fn repeat(&self, target: Target, round: Round) {
        self.change(target, |lane| lane.round = if lane.count == 1 { round } else { lane.round });
    }

    /// Records the result of the oldest batch in flight. One that the client will retry must be fenced first.
    pub(crate) fn finish(&self, target: Target, is_stored: bool) {
        self.change(target, |lane| (lane.count, lane.has_failed) = (lane.count - 1, !is_stored));
    }

    fn change(&self, target: Target, change: impl FnOnce(&mut Lane)) {
        let mut state = self.state.lock();
        let lane = state.lanes.get_mut(&target).expect("a batch in flight has a lane");
        change(lane);
        if lane.count == 0 {
            state.lanes.remove(&target);
        }
        if state.lanes.is_empty() {
            state.lanes.shrink_to(CAPACITY_KEPT);
        }
        if std::mem::take(&mut state.is_watched) {
            drop(state);
            self.changed.notify_waiters();
        }
    }

    /// Waits until the newest batch for `target` is finished, or proposed again in another round than `round`.
    pub(crate) async fn left(&self, target: Target, round: Round) {
        loop {
            // Registered before the check, so that no notification is missed.
            let changed = self.changed.notified();
            {
                let mut state = self.state.lock();
                if state.lanes.get(&target).is_none_or(|lane| lane.round != round) {
                    return;
                }
                state.is_watched = true;
            }
            changed.await;
        }
    }

    /// Records that a batch for `target` got an error that clients retry.
    pub fn fence(&self, target: Target) {
        let mut state = self.state.lock();
        if state.fenced.len() < FENCES_MAX {
            state.fenced.insert(target);
        } else {
            self.close();
        }
    }

    /// Whether any partition is fenced.
    pub fn has_fences(&self) -> bool {
        !self.state.lock().fenced.is_empty()
    }

    /// The client has seen every error before it sends anything more.
    pub fn lift_fences(&self) {
        self.state.lock().fenced = BTreeSet::new();
    }

    /// The client has sent a request before an earlier Produce request got a response, or must be assumed to.
    pub fn set_pipelined(&self) {
        self.pipelined.store(true, Ordering::Relaxed);
    }

    /// Whether it has ever done so.
    pub fn is_pipelined(&self) -> bool {
        self.pipelined.load(Ordering::Relaxed)
    }

    /// Has the connection respond to what it has taken in, and close.
    pub fn close(&self) {
        self.closing.store(true, Ordering::Relaxed);
    }

    /// Whether it must.
    pub fn is_closing(&self) -> bool {
        self.closing.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_with_too_many_fences_is_closed() {
        let order = ProduceOrder::default();
        let mut targets = (0..).map(|index| Target::new("t", Uuid::nil(), index));
        targets.by_ref().take(FENCES_MAX).for_each(|target| order.fence(target));
        assert!(!order.is_closing());
        order.fence(targets.next().unwrap());
        assert!(order.is_closing());
        assert_eq!(order.state.lock().fenced.len(), FENCES_MAX);
    }
}
