//! Keeps the batches that one connection sends to a partition in order, across retriable errors.
//!
//! A client that pipelines requests has sent later batches before it learns that one was refused. Storing those would
//! put them ahead of the retry, and nothing in a batch without a sequence number tells it from a retry. So a retriable
//! error fences the partition on that connection. The fence ends with the connection, after which the client resends
//! everything in order, or when no earlier request can be on its way any more.
//!
//! Invariant: at most [`FENCES_MAX`] fences, and one [`InFlight`] for each partition of an unanswered request.
//!
//! Not here: appending (`append.rs`), when fences are lifted (`server/kafka/src/connection.rs`).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use jangbu_panics::sync::Mutex;
use tokio::sync::Notify;
use uuid::Uuid;

use jangbu_base::platform::hash::{FastMap, fingerprint};
use jangbu_replication::partition::Round;

/// With more fenced partitions the connection is closed.
const FENCES_MAX: usize = 4096;
/// A connection without batches in flight keeps room for this many.
const CAPACITY_KEPT: usize = 100;

/// A partition as a request names it; it need not exist. A collision costs the connection a reconnect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Target(u64);

impl Target {
    pub fn new(name: &str, id: Uuid, index: i32) -> Self {
        Self(fingerprint((name, id.as_u128(), index)))
    }
}

/// A batch that was proposed and is not answered yet.
#[derive(Debug)]
pub struct InFlight {
    stage: Mutex<Stage>,
    changed: Notify,
}

/// How far a batch has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// It was last proposed in this round.
    Proposed(Round),
    Stored,
    Failed,
}

impl InFlight {
    pub fn stage(&self) -> Stage {
        *self.stage.lock()
    }

    pub(crate) fn set_stage(&self, stage: Stage) {
        *self.stage.lock() = stage;
        self.changed.notify_waiters();
    }

    /// Waits until it is answered, or proposed again in another round than `round`.
    pub async fn left(&self, round: Round) {
        loop {
            // Registered before the check, so that no notification is missed.
            let changed = self.changed.notified();
            if self.stage() != Stage::Proposed(round) {
                return;
            }
            changed.await;
        }
    }
}

/// The produce state of one connection.
#[derive(Debug, Default)]
pub struct ProduceOrder {
    state: Mutex<State>,
    pipelined: AtomicBool,
    closing: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    last: FastMap<Target, Arc<InFlight>>,
    fenced: BTreeSet<Target>,
}

impl ProduceOrder {
    /// The newest unanswered batch for `target`, and whether `target` is fenced.
    pub fn before(&self, target: Target) -> (Option<Arc<InFlight>>, bool) {
        let state = self.state.lock();
        (state.last.get(&target).cloned(), state.fenced.contains(&target))
    }

    /// Records a proposed batch. [`ProduceOrder::finish`] must follow.
    pub fn begin(&self, target: Target, round: Round) -> Arc<InFlight> {
        let stage = Mutex::new(Stage::Proposed(round));
        let batch = Arc::new(InFlight { stage, changed: Notify::new() });
        self.state.lock().last.insert(target, Arc::clone(&batch));
        batch
    }

    /// Records the result of a proposed batch. One that the client will retry must be fenced first.
    pub fn finish(&self, target: Target, batch: &Arc<InFlight>, stored: bool) {
        let mut state = self.state.lock();
        if state.last.get(&target).is_some_and(|last| Arc::ptr_eq(last, batch)) {
            state.last.remove(&target);
        }
        if state.last.is_empty() {
            state.last.shrink_to(CAPACITY_KEPT);
        }
        drop(state);
        batch.set_stage(if stored { Stage::Stored } else { Stage::Failed });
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

    /// The client has sent a request before an earlier Produce request was answered, or must be assumed to.
    pub fn set_pipelined(&self) {
        self.pipelined.store(true, Ordering::Relaxed);
    }

    /// Whether it has ever done so.
    pub fn is_pipelined(&self) -> bool {
        self.pipelined.load(Ordering::Relaxed)
    }

    /// Has the connection answer what it has taken in, and close.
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
