//! Share groups (KIP-932) on the partition leader: the share partitions that are open on this node.
//!
//! A share partition (`partition.rs`) is one group's view of one partition, for one leader epoch. Fetches acquire records
//! (`acquire.rs`) from its window (`window.rs`). Its task stores the window at the group's coordinator (`persist.rs`,
//! `store.rs`), ends locks and closes it when it is unused (`upkeep.rs`). Idle ones are also evicted for others (`dormant.rs`).
//! A record that fails becomes a dead letter (`dead_letters.rs`) or is parked, until a redrive (`requeue.rs`).
//! A member holds nothing beside a last delivery (`isolation.rs`).
//!
//! Not here: members and stored state (`groups`), share sessions (the handlers).

mod acquire;
pub mod backlog;
mod chunk;
pub mod dead_letters;
mod dormant;
mod isolation;
mod partition;
mod persist;
mod requeue;
mod selection;
mod stats;
pub mod store;
mod upkeep;
mod window;

use std::collections::BTreeMap;
use std::hash::Hash;
use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use jangbu_base::config::memory::Sizes;
use jangbu_base::platform;
use jangbu_base::protocol::proto::share::Key;
use jangbu_boxed::boxed;
use jangbu_broker::error_codes::partition_code;
use jangbu_broker::{Broker, Lookup};
use jangbu_panics::sync::{Mutex, RwLock};
use jangbu_replication::partition::Partition;
use kafka_protocol::ResponseError;
use lru::LruCache;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tokio_util::task::TaskTracker;
use uuid::Uuid;

use crate::groups;
pub use acquire::{Claim, Delivery};
use dead_letters::DeadLetters;
use dormant::Dormant;
use partition::Demand;
pub use partition::{SharePartition, Ticket, Waiter};
pub use selection::{Acquired, Wanted};
pub use stats::Stats;
use store::Store;
pub use window::{Acknowledgement, Unparked};

/// One share partition may be open for this much of the node's memory.
const MEMORY_PER_PARTITION: usize = 32 << 10;
/// Windows may take this part of the node's memory, and so may the batches that are kept between fetches.
const MEMORY_PART: usize = 16;
/// How long a new session waits for the newest group configs. Short, since the controller may have failed with the old leader.
const CONFIG_WAIT: Duration = Duration::from_millis(50);

/// Topic id, partition and group.
type Name = (Uuid, i32, String);

/// The share partitions of a node.
pub struct Deliveries {
    pub store: Arc<Store>,
    pub dead_letters: DeadLetters,
    broker: Arc<Broker>,
    /// Each is owned by its task.
    open: RwLock<BTreeMap<Name, Weak<SharePartition>>>,
    open_max: usize,
    /// Locked after `open`.
    dormant: Mutex<Dormant>,
    /// Locked before `open`.
    blocks: isolation::Blocks,
    /// Whether reaching `open_max` has been logged.
    was_full: AtomicBool,
    window_bytes: AtomicUsize,
    window_bytes_max: usize,
    /// One permit for each byte that is kept between fetches.
    chunk_bytes: Arc<Semaphore>,
    /// Random in the upper half and counting in the lower, so that a coordinator can tell a late load of this node.
    next_owner: AtomicU64,
    /// When the latest sync with the controller began. Held during one, so that share partitions share it.
    metadata_synced: tokio::sync::Mutex<Instant>,
    totals: Mutex<Stats>,
    tasks: TaskTracker,
}

impl std::fmt::Debug for Deliveries {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Deliveries").finish_non_exhaustive()
    }
}

impl Deliveries {
    pub(crate) fn new(
        broker: &Arc<Broker>,
        groups: &Arc<groups::Coordinator>,
        sizes: &Sizes,
    ) -> Self {
        let open_max = sizes.memory / MEMORY_PER_PARTITION;
        Self {
            store: Store::new(Arc::clone(broker), Arc::clone(groups)),
            dead_letters: DeadLetters::new(Arc::clone(broker)),
            broker: Arc::clone(broker),
            open: RwLock::default(),
            open_max,
            dormant: Mutex::new(Dormant::new(open_max)),
            blocks: isolation::Blocks::default(),
            was_full: AtomicBool::new(false),
            window_bytes: AtomicUsize::new(0),
            window_bytes_max: sizes.memory / MEMORY_PART,
            chunk_bytes: Arc::new(Semaphore::new(sizes.memory / MEMORY_PART)),
            next_owner: AtomicU64::new((Uuid::new_v4().as_u64_pair().1 << 32) + 1),
            metadata_synced: tokio::sync::Mutex::new(Instant::now()),
            totals: Mutex::default(),
            tasks: TaskTracker::new(),
        }
    }

    /// Runs until the node drains and every share partition has closed.
    pub(crate) async fn run(self: &Arc<Self>) {
        self.store.run(self).await;
        self.tasks.close();
        self.tasks.wait().await;
    }

    /// The share partition for a fetch. With `verify`, it delivers nothing until the coordinator has confirmed that the
    /// group's offsets were not reset. If the coordinator is slow, the result has no records yet, and wakes its waiters later.
    ///
    /// # Errors
    /// If this node does not lead the partition, or has too many share partitions with work to do.
    #[boxed]
    pub async fn open(
        self: &Arc<Self>,
        group: &str,
        topic: Uuid,
        partition: i32,
        verify: bool,
    ) -> Result<Arc<SharePartition>, ResponseError> {
        let (share, is_new) =
            self.find_or_start((topic, partition, group.to_owned()), Demand::Fetch)?;
        if verify || is_new {
            tokio::join!(share.verify(), share.sync_configs(CONFIG_WAIT)).0?;
        }
        Ok(share)
    }

    /// Whether a share partition was evicted, and still has no records. A fetch need not open it then.
    pub fn is_dormant(&self, group: &str, topic: Uuid, partition: i32) -> bool {
        let name = (topic, partition, group.to_owned());
        let is_open = self.open.read().contains_key(&name);
        !is_open
            && self.led(topic, partition).is_ok_and(|log| self.dormant.lock().holds(&name, &log))
    }

    /// The share partition for an acknowledgement.
    ///
    /// # Errors
    /// If this node does not lead the partition; INVALID_RECORD_STATE if it is not open, so that nothing is acquired.
    pub fn get(
        &self,
        group: &str,
        topic: Uuid,
        partition: i32,
    ) -> Result<Arc<SharePartition>, ResponseError> {
        self.led(topic, partition)?;
        self.find(&(topic, partition, group.to_owned())).ok_or(ResponseError::InvalidRecordState)
    }

    /// Opens a share partition so that it writes its dead letters and follows its log start.
    pub fn resume(self: &Arc<Self>, key: Key) {
        if let Ok(topic) = Uuid::from_slice(&key.topic_id) {
            // The coordinator asks again.
            let _ = self.find_or_start((topic, key.partition, key.group), Demand::Upkeep);
        }
    }

    /// Visits the open share partitions, with their counts since they were opened.
    pub fn each(&self, mut visit: impl FnMut(&Key, Stats)) {
        let open: Vec<_> = self.open.read().values().filter_map(Weak::upgrade).collect();
        for share in open {
            visit(&share.key, share.stats());
        }
    }

    /// The counts since the node started.
    pub fn totals(&self) -> Stats {
        let mut totals = *self.totals.lock();
        self.each(|_, stats| {
            totals.acquired += stats.acquired;
            totals.archiving += stats.archiving;
        });
        totals
    }

    fn led(&self, topic: Uuid, partition: i32) -> Result<Arc<Partition>, ResponseError> {
        let topic = self.broker.topic_by_id(topic).ok_or(ResponseError::UnknownTopicId)?;
        match self.broker.partition(&topic, partition) {
            Lookup::Here(log) if self.broker.hears_majority(&log) => {
                log.check_leader(-1).map_err(|error| partition_code(&error))?;
                Ok(log)
            }
            Lookup::Here(_) | Lookup::Elsewhere => Err(ResponseError::NotLeaderOrFollower),
            Lookup::Fenced => Err(ResponseError::KafkaStorageError),
            Lookup::Unknown => Err(ResponseError::UnknownTopicOrPartition),
        }
    }

    fn find(&self, name: &Name) -> Option<Arc<SharePartition>> {
        let share = self.open.read().get(name)?.upgrade()?;
        share.follow_metadata();
        Some(share)
    }

    /// Also returns whether it is new.
    fn find_or_start(
        self: &Arc<Self>,
        name: Name,
        demand: Demand,
    ) -> Result<(Arc<SharePartition>, bool), ResponseError> {
        let log = self.led(name.0, name.1)?;
        if let Some(share) = self.find(&name).filter(|share| share.touch(demand)) {
            return Ok((share, false));
        }
        let share = Arc::new(SharePartition::new(self, &name, log, demand));
        let mut open = self.open.write();
        match open.get(&name).and_then(Weak::upgrade) {
            Some(other) if other.touch(demand) => return Ok((other, false)),
            None if open.len() >= self.open_max && !self.dormant.lock().take_from(&mut open) => {
                if !self.was_full.swap(true, Ordering::Relaxed) {
                    jangbu_log::warn!(
                        limit = self.open_max,
                        "too many share partitions are open; raise --memory"
                    );
                }
                // Clients retry after this error.
                return Err(ResponseError::KafkaStorageError);
            }
            _ => open.insert(name.clone(), Arc::downgrade(&share)),
        };
        self.dormant.lock().forget(&name);
        drop(open);
        self.tasks.spawn(platform::task(Arc::clone(self).serve(name, Arc::clone(&share))));
        Ok((share, true))
    }

    async fn serve(self: Arc<Self>, name: Name, share: Arc<SharePartition>) {
        let error = tokio::select! {
            biased;
            error = share.persist() => error,
            error = share.keep_up() => error,
            () = self.broker.draining.cancelled() => ResponseError::NotLeaderOrFollower,
        };
        share.close(error);
        self.dead_letters.forget(&share.key);
        let mut open = self.open.write();
        if open.get(&name).is_some_and(|listed| listed.as_ptr() == Arc::as_ptr(&share)) {
            open.remove(&name);
        }
    }
}

/// Unlike `LruCache::new`, this allocates nothing on a node without share groups.
fn lazy_cache<K: Hash + Eq, V>(capacity: NonZeroUsize) -> LruCache<K, V> {
    let mut cache = LruCache::unbounded();
    cache.resize(capacity);
    cache
}
