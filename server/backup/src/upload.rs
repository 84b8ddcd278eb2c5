//! Extends the chains of the partitions that this node leads.
//!
//! A round waits only for what its point needs (`round.rs`). Seals, merges and new bases are chosen by `plan.rs`, run in the
//! background (`jobs.rs`), and enter a chain once they are complete.
//!
//! Invariants:
//! - Every round starts from the committed chain, so losing a reply, a commit or this state costs only repeated uploads.
//! - A returned chain reaches every extent that the partition has replicated or may yet replicate.

pub(crate) mod chain;
mod damage;
mod ends;
mod erasure;
mod jobs;
mod led;
mod objects;
mod plan;
mod priority;
mod round;
mod sizing;
mod source;
mod tracked;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use jangbu_base::config::memory::Sizes;
use jangbu_boxed::boxed;
use jangbu_broker::Broker;
use jangbu_engine::{Offset, PartitionId};
use jangbu_panics::sync::Mutex;
use jangbu_remote::Store;
use jangbu_remote::proto::{Chain, ObjectId};
use jangbu_replication::partition;

use self::objects::Objects;
use self::plan::{Limits, Planner};
use self::priority::Schedule;
use self::round::Round;
use self::tracked::Tracked;

/// Where a round has cut one partition.
#[derive(Debug, Clone)]
pub struct Target {
    pub id: PartitionId,
    /// The committed chain, if the catalog has one.
    pub chain: Option<Chain>,
    pub end: Offset,
    /// The last stable offset, read before `end`.
    pub stable: Offset,
}

/// What became of a [`Target`].
#[derive(Debug, Clone)]
pub struct Outcome {
    pub id: PartitionId,
    /// `None` if it is unchanged.
    pub chain: Option<Chain>,
    /// Whether the chain matches the log and reaches the partition's replicated extents.
    pub is_checked: bool,
    /// Whether it also holds exactly the log from the pinned start to the cut.
    pub is_exact: bool,
    pub error: Option<String>,
}

/// Why a range was not uploaded.
#[derive(Debug, Clone, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Store(#[from] jangbu_remote::Error),
    /// The next round starts from the log as it is then.
    #[error("records were deleted or compacted during their upload")]
    Overtaken,
    #[error("{0}")]
    Local(String),
}

impl From<partition::Error> for Failure {
    fn from(error: partition::Error) -> Self {
        Self::Local(error.to_string())
    }
}

impl From<jangbu_engine::Error> for Failure {
    fn from(error: jangbu_engine::Error) -> Self {
        Self::Local(error.to_string())
    }
}

/// The uploads of one node.
pub struct Uploader {
    broker: Arc<Broker>,
    limits: Limits,
    objects: Arc<Objects>,
    /// Locked for a whole round.
    planner: tokio::sync::Mutex<Planner>,
    schedule: Mutex<Schedule>,
    /// That of the last round.
    birth: AtomicU64,
    /// The pinned log starts.
    pins: Mutex<BTreeMap<PartitionId, Offset>>,
    /// One entry for each partition that is led here.
    tracked: Mutex<BTreeMap<PartitionId, Arc<Mutex<Tracked>>>>,
}

impl Uploader {
    pub fn new(broker: Arc<Broker>, store: Store) -> Self {
        let limits = Limits::new(Sizes::of(&broker.config).memory, broker.config.erase_deadline_ms);
        Self {
            broker,
            limits,
            objects: Arc::new(Objects::new(store, limits.segment_bytes)),
            planner: tokio::sync::Mutex::new(Planner::new(limits)),
            schedule: Mutex::default(),
            birth: AtomicU64::new(0),
            pins: Mutex::default(),
            tracked: Mutex::default(),
        }
    }

    /// Notes the log starts for the next upload, and holds retention back for at most `duration`. Replaces earlier pins.
    pub fn pin(&self, ids: &[PartitionId], duration: Duration) {
        self.release();
        let is_down = self.objects.store().is_down();
        let partitions = ids.iter().filter_map(|id| self.broker.replicas.get(*id));
        let pins = partitions.filter(|partition| partition.leads()).map(|partition| {
            if !is_down {
                partition.holds.pin(duration);
            }
            (partition.id(), partition.bounds().log_start)
        });
        *self.pins.lock() = pins.collect();
    }

    /// Ends all pins.
    pub fn release(&self) {
        let pins = std::mem::take(&mut *self.pins.lock());
        for partition in pins.keys().filter_map(|id| self.broker.replicas.get(*id)) {
            partition.holds.unpin();
        }
    }

    /// Extends the chains to their cuts, and returns the outcomes in the same order. New objects are born at `birth`.
    ///
    /// None is begun after `budget`, except the first; those in flight are awaited. Cancelling is safe.
    #[boxed]
    pub async fn upload(&self, birth: u64, targets: Vec<Target>, budget: Duration) -> Vec<Outcome> {
        let mut planner = self.planner.lock().await;
        if self.birth.swap(birth, Ordering::Relaxed) > birth {
            // The store has been emptied, with the objects of all jobs.
            self.tracked.lock().clear();
        }
        self.forget_others();
        let interval = Duration::from_millis(self.broker.config.backup_interval_ms);
        let priority = self.schedule.lock().begin(interval, budget);
        let round = Round::new(self, birth, budget, priority);
        let outcomes = Box::pin(round.run(targets, &mut planner)).await;
        self.schedule.lock().end();
        outcomes
    }

    /// The lowest birth of the objects that a later round may add to a chain.
    pub fn oldest_birth(&self) -> Option<u64> {
        self.forget_others();
        self.tracked.lock().values().filter_map(|one| Some(one.lock().job.as_ref()?.birth)).min()
    }

    /// Abandons the uploads that the catalog no longer accepts.
    pub fn set_floor(&self, floor: u64) {
        for tracked in self.tracked.lock().values() {
            tracked.lock().job.take_if(|job| job.birth < floor);
        }
    }

    /// Tells a leader its committed chain.
    pub fn committed(&self, id: PartitionId, chain: &Chain) {
        let tracked = self.tracked.lock().get(&id).cloned();
        let Some((tracked, partition)) = tracked.zip(self.broker.replicas.get(id)) else { return };
        let is_tiered = (self.broker.controller.image().partition(id))
            .is_some_and(|(topic, _)| topic.extra.tiering.enabled);
        tracked.lock().offer(&partition, chain, is_tiered);
    }

    /// Tells a replica where its committed chain ends. Its cleaner stays below that for `fresh_for`.
    pub fn uploaded(&self, id: PartitionId, end: Offset, fresh_for: Duration) {
        if let Some(partition) = self.broker.replicas.get(id) {
            partition.holds.set_uploaded(end, fresh_for);
        }
    }

    /// Has the next round replace these damaged or missing objects, as far as the local logs have their records.
    /// With `gives_up`, placeholders replace the other records.
    pub fn damaged(&self, objects: &[ObjectId], gives_up: bool) {
        self.objects.damage.add(objects, gives_up);
    }

    /// Forgets the partitions whose leadership has changed, and cancels their jobs.
    fn forget_others(&self) {
        self.tracked.lock().retain(|id, tracked| {
            let epoch = tracked.lock().epoch;
            self.broker.replicas.get(*id).is_some_and(|one| one.check_leader(epoch).is_ok())
        });
    }
}
