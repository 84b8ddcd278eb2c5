//! The partitions this node runs, kept level with the metadata.
//!
//! Invariants:
//! - A partition runs here while the image says that this broker may be a member of its group, as that replica.
//! - A log is deleted only after the metadata group has confirmed, through a majority, that no topic
//!   places it here, or when the image places a later replica here: then the earlier one has left the group. A renewed
//!   replica keeps the log (`replicas/renewal.rs`).
//! - A group gets its first members only while nobody has ever led it, and none of its replicas has moved.
//!
//! Not here: elections, and moving replicas (`health.rs`).

pub mod delta;
mod losses;
mod queue;
mod renewal;
mod seeding;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use jangbu_boxed::boxed;
use jangbu_engine::rules::succession;
use jangbu_engine::{Engine, KeyIndex, PartitionId, PartitionLog};
use jangbu_panics::sync::RwLock;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;

use self::delta::{Delta, Tracker, Wanted};
pub(crate) use self::queue::Waiter;
use crate::now_ms;
use crate::tasks::repair::log_of;
use jangbu_base::config::kafka::PAYLOAD_FILES;
use jangbu_base::config::memory::Sizes;
use jangbu_base::platform::hash::FastMap;
use jangbu_base::platform::{self, spawn_blocking};
use jangbu_base::resources::disk::Disk;
use jangbu_base::resources::journal::Cursor;
use jangbu_base::resources::metrics::Metrics;
use jangbu_controller::{Controller, TopicPartition, replica_id};
use jangbu_replication::consensus::{self, Network, ReplicaId, force, repaired};
use jangbu_replication::partition::{
    DiskReads, Partition, Quick, Readers, RemoteReads, Shared, Terms,
};
use jangbu_replication::producers::MemoryBudget;

/// Partitions started or stopped at the same time.
const PARALLEL_MAX: usize = 64;
/// How long a start waits for the only replica of a partition to elect itself, in order to quiesce it.
const SOLE_ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

/// The partitions of this node.
#[derive(Debug)]
pub struct Replicas {
    broker: i32,
    engine: Engine,
    controller: Arc<Controller>,
    running: RwLock<FastMap<PartitionId, Arc<Partition>>>,
    /// What belongs here and cannot run, because what is stored of it is damaged.
    fenced: RwLock<FastMap<PartitionId, ReplicaId>>,
    /// The partitions whose topic has a key index.
    keyed: RwLock<BTreeSet<PartitionId>>,
    tracker: tokio::sync::Mutex<Tracker>,
    renewals: jangbu_panics::sync::Mutex<renewal::Renewals>,
    losses: jangbu_panics::sync::Mutex<losses::Losses>,
    queue: jangbu_panics::sync::Mutex<queue::Queue>,
    shared: Shared,
    version: watch::Sender<u64>,
}

impl Replicas {
    /// Runs nothing yet.
    ///
    /// # Errors
    /// When the system gives no threads.
    pub fn new(
        engine: Engine,
        volume: Arc<Disk>,
        controller: Arc<Controller>,
        metrics: Arc<Metrics>,
        network: Network,
        remote: Arc<RemoteReads>,
        sizes: &Sizes,
    ) -> io::Result<Self> {
        let cores = jangbu_base::platform::cores();
        let disk = DiskReads {
            reads: Arc::new(Semaphore::new(4 * cores)),
            readers: Arc::new(Readers::new(4 * cores)?),
            loads: Arc::default(),
            prefetch_bytes_max: sizes.prefetch(cores),
            quick: Arc::new(Quick::new(cores)),
            remote,
        };
        let producers =
            Arc::new(MemoryBudget::new(sizes.producers, engine.directory().to_owned(), volume));
        Ok(Self {
            losses: jangbu_panics::sync::Mutex::new(losses::Losses::load(&engine)),
            broker: controller.broker(),
            engine,
            controller,
            running: RwLock::default(),
            fenced: RwLock::default(),
            keyed: RwLock::default(),
            tracker: tokio::sync::Mutex::default(),
            renewals: jangbu_panics::sync::Mutex::default(),
            queue: jangbu_panics::sync::Mutex::default(),
            shared: Shared { disk, metrics, network, producers, terms: Arc::default() },
            version: watch::Sender::new(0),
        })
    }

    /// The partition, if it runs here.
    pub fn get(&self, id: PartitionId) -> Option<Arc<Partition>> {
        self.running.read().get(&id).cloned()
    }

    /// Changes when partitions were started or stopped.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }

    /// Changes when a leader, here or elsewhere, begins to serve a partition that runs here.
    pub fn terms(&self) -> &Terms {
        &self.shared.terms
    }

    /// The memory and the file for producer state.
    pub fn producers(&self) -> &MemoryBudget {
        &self.shared.producers
    }

    /// The way to the other replicas of the partitions.
    pub fn network(&self) -> &Network {
        &self.shared.network
    }

    /// Their reads of the remote tier.
    pub fn remote(&self) -> &Arc<RemoteReads> {
        &self.shared.disk.remote
    }

    /// The partitions that run here.
    pub fn all(&self) -> Vec<Arc<Partition>> {
        self.running.read().values().cloned().collect()
    }

    /// The partitions that have started or entered a new term since `cursor`; all of them for a new cursor.
    pub(crate) fn with_new_terms(&self, cursor: &mut Cursor) -> Vec<Arc<Partition>> {
        self.terms().since(cursor).map_or_else(|| self.all(), |ids| self.among(&ids))
    }

    /// The running partitions whose topic has a key index.
    pub fn keyed(&self) -> Vec<Arc<Partition>> {
        self.among(&self.keyed.read())
    }

    fn among(&self, ids: &BTreeSet<PartitionId>) -> Vec<Arc<Partition>> {
        let running = self.running.read();
        ids.iter().filter_map(|id| running.get(id).cloned()).collect()
    }

    /// How many partitions run here.
    pub fn count(&self) -> usize {
        self.running.read().len()
    }

    /// Whether the partition belongs here and cannot run.
    pub fn is_fenced(&self, id: PartitionId) -> bool {
        self.fenced.read().contains_key(&id)
    }

    /// The partitions that are fenced, as which replicas.
    pub fn fenced(&self) -> Vec<(PartitionId, ReplicaId)> {
        self.fenced.read().iter().map(|(id, replica)| (*id, *replica)).collect()
    }

    /// How many partitions are fenced.
    pub fn fenced_count(&self) -> usize {
        self.fenced.read().len()
    }

    /// Starts what the image wants here and is not running, stops and deletes what it does not want. A partition
    /// that cannot be started is fenced until the next start of the node; the others go on. False when something is
    /// left to do that must wait until the metadata group responds.
    ///
    /// # Errors
    /// The first partition that could not be deleted, with the reason. The node cannot go on.
    #[boxed]
    pub async fn reconcile(self: &Arc<Self>) -> Result<bool, String> {
        self.configure_engine();
        let mut tracker = self.tracker.lock().await;
        let is_hurried = self.has_deferred();
        tracker.unsettle(self.queue.lock().release());
        let Delta { mut wanted, leftovers, mut deferred } =
            tracker.delta(&self.controller, &self.engine, is_hurried).await;
        if self.controller.is_replaced() {
            return Err(format!(
                "another data directory has replaced that of node {}",
                self.broker
            ));
        }
        for id in &leftovers.unplaced {
            self.delete(*id).await?;
        }
        for wanted in leftovers.replaced.iter().filter_map(|id| wanted.get(id)) {
            self.replace(wanted).await?;
        }
        for id in &leftovers.unknown {
            jangbu_log::debug!(partition = %id, "the local metadata is older than the replica; deferring its start");
        }
        self.stop_below_term_floor(&wanted).await;
        deferred.extend(self.follow_settings(&wanted).await);
        let is_settled = |id: &PartitionId| {
            self.get(*id).is_some() || self.is_fenced(*id) || leftovers.unknown.contains(id)
        };
        wanted.retain(|id, _| !is_settled(id) && !self.queue.lock().contains(*id));
        let missing: Vec<_> = wanted.keys().copied().collect();
        self.start_missing(wanted).await?;
        let (started, failed): (Vec<_>, Vec<_>) = missing.into_iter().partition(is_settled);
        if !(started.is_empty() && leftovers.unplaced.is_empty() && leftovers.replaced.is_empty()) {
            self.version.send_modify(|version| *version += 1);
        }
        deferred.extend(failed);
        let done = deferred.is_empty();
        tracker.settle(deferred);
        Ok(done)
    }

    fn configure_engine(&self) {
        let image = self.controller.image();
        let is_wanted = image.own_configs().boolean(PAYLOAD_FILES).unwrap_or(true);
        self.engine.set_payload_files(is_wanted);
    }

    /// In the order of their ids: neighbours share blocks on disk, so that what one start reads serves the next.
    async fn start_missing(
        self: &Arc<Self>,
        missing: BTreeMap<PartitionId, Wanted>,
    ) -> Result<(), String> {
        self.open_logs(missing.keys().copied()).await;
        let (mut tasks, is_prompt) = (JoinSet::new(), Arc::new(AtomicBool::new(true)));
        for wanted in missing.into_values() {
            if tasks.len() >= PARALLEL_MAX {
                joined(tasks.join_next().await)?;
            }
            let (replicas, is_prompt) = (Arc::clone(self), Arc::clone(&is_prompt));
            tasks.spawn(platform::task(async move {
                let placed = &wanted.partition;
                let sole = (placed.brokers == [replicas.broker]).then_some(placed.group);
                replicas.start_or_fence(wanted).await?;
                if let Some(partition) = sole.and_then(|id| replicas.get(id)) {
                    quiesce(&partition, &is_prompt).await;
                }
                Ok(())
            }));
        }
        while !tasks.is_empty() {
            joined(tasks.join_next().await)?;
        }
        Ok(())
    }

    /// Reads stored logs on a blocking thread. An error shows again when the replica starts.
    async fn open_logs(&self, ids: impl Iterator<Item = PartitionId>) {
        let engine = self.engine.clone();
        let ids: Vec<_> = ids.filter(|id| engine.is_unopened(*id)).collect();
        if !ids.is_empty() {
            let open = move || ids.into_iter().for_each(|id| drop(log_of(&engine, id)));
            let _ = spawn_blocking(open).await;
        }
    }

    /// A term can be raised only at the start of a replica.
    async fn stop_below_term_floor(&self, wanted: &BTreeMap<PartitionId, Wanted>) {
        for (id, wanted) in wanted {
            if self.get(*id).is_some_and(|running| running.is_below_term(wanted.term_floor)) {
                self.stop(*id).await;
            }
        }
    }

    /// Applies the topics' settings, and returns the partitions for which that failed.
    async fn follow_settings(&self, wanted: &BTreeMap<PartitionId, Wanted>) -> Vec<PartitionId> {
        let mut failed = Vec::new();
        for (id, wanted) in wanted {
            self.classify(*id, wanted.keyed);
            let Some(partition) = self.get(*id) else { continue };
            partition.set_durability(wanted.durability);
            partition.set_compression(wanted.at_rest_level);
            partition.set_placed(wanted.partition.members().map(|(_, replica)| replica));
            if let Err(error) = partition.set_keyed(wanted.keyed).await {
                jangbu_log::debug!(%error, partition = %id, "failed to enable or disable the key index");
                failed.push(*id);
            }
        }
        failed
    }

    fn classify(&self, id: PartitionId, is_keyed: bool) {
        if is_keyed {
            self.keyed.write().insert(id);
        } else {
            self.keyed.write().remove(&id);
        }
    }

    async fn start_or_fence(&self, wanted: Wanted) -> Result<(), String> {
        let (id, replica) = (wanted.partition.group, wanted.replica);
        if let Err(error) = self.start(wanted).await {
            if self.network().repairs.is_held(id) {
                return Ok(());
            }
            if jangbu_engine::is_resource_shortage(&error) {
                jangbu_log::warn!(%error, partition = %id, "cannot start the partition yet; retrying");
                return Ok(());
            }
            jangbu_log::error!(
                %error, partition = %id,
                "the partition is offline and returns KAFKA_STORAGE_ERROR until the node \
                 restarts or it is rebuilt from another replica; other partitions are \
                 unaffected"
            );
            self.fenced.write().insert(id, replica);
        }
        // It may have entered its term before it was listed as running.
        self.terms().note(id);
        Ok(())
    }

    async fn start(&self, wanted: Wanted) -> Result<(), String> {
        let id = wanted.partition.group;
        let failed = |why: String| format!("failed to start partition {id}: {why}");
        let log = self.engine.log_of(id, wanted.class, wanted.replica.epoch());
        let log = log.map_err(|e| failed(e.to_string()))?;
        let log = self.resume_repaired(log, &wanted).await.map_err(|e| failed(e.to_string()))?;
        // Before anything can be appended: each record is entered with its batch.
        let log = keyed(log, wanted.keyed).await.map_err(|e| failed(e.to_string()))?;
        if wanted.partition.is_restarting() {
            self.restart_alone(&log, wanted.replica).await.map_err(|e| failed(e.to_string()))?;
        }
        self.resume_outdated(&log, &wanted).await.map_err(|e| failed(e.to_string()))?;
        if force::is_below(&log, wanted.term_floor) {
            let raised = force::raise_term(&log, wanted.replica, wanted.term_floor);
            raised.map_err(|e| failed(e.to_string()))?;
        }
        if let Some(members) = self.first_members(&wanted.partition) {
            let last = self.controller.image().last_term.max(wanted.term_floor);
            let begun = consensus::begin(&log, wanted.replica, &members, last).await;
            begun.map_err(|e| failed(e.to_string()))?;
        }
        self.skip_lost_offsets(&log, &wanted).await.map_err(|e| failed(e.to_string()))?;
        let partition = Partition::start(wanted.replica, log, &self.shared).await;
        let partition = partition.map_err(failed)?;
        if let Some((topic, _)) = self.controller.image().partition(id) {
            partition.set_topic(topic.first_id());
        }
        partition.set_durability(wanted.durability);
        partition.set_compression(wanted.at_rest_level);
        partition.set_placed(wanted.partition.members().map(|(_, replica)| replica));
        self.running.write().insert(id, Arc::new(partition));
        Ok(())
    }

    async fn resume_repaired(
        &self,
        log: PartitionLog,
        wanted: &Wanted,
    ) -> io::Result<PartitionLog> {
        // Unreadable node values are no reason to take a partition offline.
        if !self.engine.was_repaired().unwrap_or(false) {
            return Ok(log);
        }
        let (engine, replica) = (self.engine.clone(), wanted.replica);
        let voters = renewal::former_voters(&wanted.partition);
        // Clients wait for a leader that has reached the epoch in the metadata. Share groups fence any epoch below the last that
        // they have seen, which may not have been reported.
        let announced = self.controller.image().leader(log.id()).map(|(_, term)| term);
        let mut last_term = self.controller.image().last_term.max(announced.unwrap_or_default());
        if log.state().last.is_some() || self.first_members(&wanted.partition).is_none() {
            let known = log.state().last.map_or(last_term, |last| last.term.max(last_term));
            last_term = succession::term_after(known, succession::UNREPORTED_TERMS, now_ms());
        }
        let resume =
            move || repaired::resume_partition((&engine, &log), replica, &voters, last_term);
        spawn_blocking(resume).await?
    }

    /// The members that a partition's group begins with, unless it may have some already. A renewed replica is never one.
    fn first_members(&self, placed: &TopicPartition) -> Option<Vec<ReplicaId>> {
        let led = self.controller.image().leader(placed.group).is_some();
        (placed.is_new() && !led).then(|| placed.brokers.iter().copied().map(replica_id).collect())
    }

    async fn stop(&self, id: PartitionId) {
        self.classify(id, false);
        self.network().repairs.release(id);
        self.fenced.write().remove(&id);
        let stopped = self.running.write().remove(&id);
        if let Some(partition) = stopped {
            partition.shutdown().await;
        }
    }

    async fn delete(&self, id: PartitionId) -> Result<(), String> {
        self.stop(id).await;
        self.renewals.lock().forget(id);
        self.losses.lock().forget_log(id);
        let engine = self.engine.clone();
        let deleting = spawn_blocking(move || delete_log(&engine, id));
        let deleted = deleting.await.map_err(|e| e.to_string())?;
        deleted.map_err(|e| format!("failed to delete partition {id}: {e}"))
    }

    /// Waits at most `timeout` until each partition that runs here, or is starting, has a leader.
    #[boxed]
    pub async fn wait_for_leaders(&self, timeout: Duration) -> bool {
        drop(self.tracker.lock().await);
        let partitions: Vec<_> = self.running.read().values().cloned().collect();
        let deadline = tokio::time::Instant::now() + timeout;
        for partition in partitions {
            let left = deadline.saturating_duration_since(tokio::time::Instant::now());
            if !partition.wait_for_leader(left).await {
                return false;
            }
        }
        true
    }

    /// Stops every partition, storing their checkpoints.
    #[boxed]
    pub async fn shutdown(&self) {
        let partitions: Vec<_> = self.running.write().drain().map(|(_, p)| p).collect();
        let mut tasks = JoinSet::new();
        for partition in partitions {
            if tasks.len() >= PARALLEL_MAX {
                tasks.join_next().await;
            }
            tasks.spawn(platform::task(async move { partition.shutdown().await }));
        }
        tasks.join_all().await;
    }
}

/// Stops the Raft instance of a sole replica once it has elected itself, so that thousands of new partitions do not hold one each.
/// After one election that is not prompt, the rest quiesce by themselves.
async fn quiesce(partition: &Partition, is_prompt: &AtomicBool) {
    if !is_prompt.load(Ordering::Relaxed) {
        return;
    }
    match partition.wait_for_leader(SOLE_ELECTION_TIMEOUT).await {
        true => partition.quiesce().await,
        false => is_prompt.store(false, Ordering::Relaxed),
    }
}

/// After a repair, the metadata may have lost the log's topic, so its records are kept in a file.
fn delete_log(engine: &Engine, id: PartitionId) -> jangbu_engine::Result<()> {
    if matches!(engine.rebuilt(id), Ok(Some(_))) {
        match engine.quarantine(id) {
            Ok(file) => {
                jangbu_log::warn!(partition = %id, file = %file.display(), "quarantined the records of a repaired log that belongs to no topic")
            }
            Err(error @ jangbu_engine::Error::Corrupt { .. }) => {
                jangbu_log::error!(%error, "cannot quarantine a repaired log that belongs to no topic")
            }
            Err(error) => return Err(error),
        }
        engine.forget_rebuilt(id)?;
    }
    repaired::copy_checkpoint(engine, id, None)?;
    engine.delete(id)
}

/// The log with a key index, or without one.
async fn keyed(log: PartitionLog, keyed: bool) -> jangbu_engine::Result<PartitionLog> {
    if (log.key_index() != KeyIndex::Off) == keyed {
        return Ok(log);
    }
    let setting = spawn_blocking(move || log.set_keyed(keyed).map(|()| log));
    setting.await.unwrap_or(Err(jangbu_engine::Error::Closed))
}

fn joined(
    result: Option<Result<Result<(), String>, tokio::task::JoinError>>,
) -> Result<(), String> {
    match result {
        Some(Ok(result)) => result,
        Some(Err(error)) => Err(error.to_string()),
        None => Ok(()),
    }
}
