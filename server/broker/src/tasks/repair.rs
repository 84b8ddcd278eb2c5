//! Repairs faulty entries and compacted batches from the other replicas, for partitions and the metadata log alike.
//!
//! ```text
//! fault → read again → ask each replica → write the copies → judge what is left → retry, ever more slowly
//! ```
//!
//! The task starts before the metadata group, which may be waiting for it. It has no timer while there is no fault.
//!
//! Not here: who waits for it (`server/replication/src/repair.rs`), shared SST files (`shared_files.rs`).

mod attempt;
pub mod compacted;
mod donor;
mod remedy;
mod verdict;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use jangbu_boxed::boxed;
use jangbu_engine::{Engine, Faults, PartitionId, PartitionLog};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

pub use self::donor::serve;
use crate::Broker;
use jangbu_base::platform::spawn_blocking;
use jangbu_base::resources::disk::Disk;
use jangbu_controller::{Controller, METADATA};
use jangbu_replication::consensus::Network;
use jangbu_replication::peer::{PeerState, Peers};

/// Logs that are repaired at the same time. Each holds one response in memory.
const PARALLEL_MAX: usize = 4;
/// The pause between two attempts is half the time without progress, within these bounds.
const RETRY_MIN: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(30);
/// Between two listings of the faults, per faulty log. One bad file can affect thousands.
const REFRESH_PAUSE: Duration = Duration::from_micros(100);

/// The parts of a node that appear while it starts.
pub trait Host: Send + Sync {
    /// All known nodes.
    fn node_ids(&self) -> Vec<i32>;
    fn running_controller(&self) -> Option<Arc<Controller>>;
    fn running_broker(&self) -> Option<Arc<Broker>>;
}

/// What the task works with.
pub struct Context {
    pub engine: Engine,
    pub peers: Peers,
    pub network: Network,
    pub disk: Arc<Disk>,
    pub host: Arc<dyn Host>,
}

/// The last attempt on a log. The next one is due at once if its faults or its donors change.
struct Schedule {
    faults: Faults,
    donors: Vec<(i32, Option<PeerState>)>,
    unchanged_since: Instant,
    due: Instant,
    is_running: bool,
}

impl Context {
    /// Runs until the node drains.
    #[boxed]
    pub async fn run(self, draining: CancellationToken) {
        let repairs = Arc::clone(&self.network.repairs);
        self.engine.on_fault(Arc::new(move || repairs.notify()));
        draining.run_until_cancelled(self.schedule()).await;
    }

    async fn schedule(&self) {
        let repairs = &self.network.repairs;
        let (mut changes, mut running) = (repairs.changes(), FuturesUnordered::new());
        let mut logs = BTreeMap::<PartitionId, Schedule>::new();
        let (mut queue, mut has_faults, mut refresh_at) = (Vec::new(), false, Instant::now());
        loop {
            changes.mark_unchanged();
            let now = Instant::now();
            if now >= refresh_at {
                has_faults = self.refresh(&mut logs, now);
                refresh_at = now + REFRESH_PAUSE * u32::try_from(logs.len()).unwrap_or(u32::MAX);
                let due = logs.iter().filter(|(_, log)| !log.is_running && log.due <= now);
                queue = due.map(|(id, log)| (*id, log.due)).collect();
                queue.sort_by_key(|(id, due)| (*id == METADATA, Reverse(*due)));
            }
            while running.len() < PARALLEL_MAX
                && let Some((id, _)) = queue.pop()
                && let Some(log) = logs.get_mut(&id)
            {
                let stalled = now - log.unchanged_since;
                (log.is_running, log.due) = (true, now + (stalled / 2).clamp(RETRY_MIN, RETRY_MAX));
                let donors = log.donors.iter().map(|(node, _)| *node).collect();
                running.push(self.repair(id, donors, stalled));
            }
            tokio::select! {
                biased;
                Some(id) = running.next() => {
                    logs.entry(id).and_modify(|log| log.is_running = false);
                }
                _ = changes.changed() => {}
                () = sleep(RETRY_MIN), if has_faults || now < refresh_at => {}
            }
        }
    }

    /// Brings the schedule up to date. Returns whether there is any fault.
    fn refresh(&self, logs: &mut BTreeMap<PartitionId, Schedule>, now: Instant) -> bool {
        let all = BTreeMap::from_iter(self.engine.faults());
        self.network.repairs.retain(&all);
        let (has_faults, retries) = (!all.is_empty(), self.network.repairs.take_retries());
        let states = self.peers.states().borrow().clone();
        let mut idle: BTreeMap<_, _> = logs.extract_if(.., |_, log| !log.is_running).collect();
        for (id, faults) in all {
            let Some(donors) = self.donors(id) else { continue };
            let donors: Vec<_> = donors.iter().map(|id| (*id, states.get(id).copied())).collect();
            let same = idle.remove(&id).filter(|log| log.faults == faults && log.donors == donors);
            let new =
                Schedule { faults, donors, unchanged_since: now, due: now, is_running: false };
            let log = logs.entry(id).or_insert(same.unwrap_or(new));
            if retries.contains(&id) {
                log.due = now;
            }
        }
        has_faults
    }

    /// The other nodes with a replica of the log; `None` while they are unknown.
    fn donors(&self, id: PartitionId) -> Option<Vec<i32>> {
        let controller = self.host.running_controller();
        let mut nodes = match id {
            METADATA if controller.is_none() && !self.network.repairs.is_held(id) => return None,
            METADATA => self.host.node_ids(),
            _ => controller?.image().placement(id)?.members().map(|(node, _)| node).collect(),
        };
        let own = self.peers.identity().node;
        nodes.retain(|node| *node != own);
        Some(nodes)
    }

    async fn repair(&self, id: PartitionId, donors: Vec<i32>, stalled: Duration) -> PartitionId {
        let engine = self.engine.clone();
        let repairing = async {
            if let Some(log) = blocking(move || log_of(&engine, id)).await? {
                if !log.faults().entries.is_empty() {
                    let left = attempt::run(self, &log, &donors).await?;
                    remedy::apply(self, &log, &left, stalled).await;
                }
                if !log.faults().compacted.is_empty() {
                    compacted::run(self, &log, &donors).await?;
                }
            }
            jangbu_engine::Result::Ok(())
        };
        if let Err(error) = repairing.await {
            jangbu_log::warn!(%error, log = %id, "failed to repair corrupt entries; will retry");
        }
        id
    }
}

/// The local log, whichever replica it belongs to. May block.
///
/// # Errors
/// If it does not open.
pub fn log_of(engine: &Engine, id: PartitionId) -> jangbu_engine::Result<Option<PartitionLog>> {
    engine.replica(id).map_or(Ok(None), |replica| engine.existing_log(id, replica))
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> jangbu_engine::Result<T> + Send + 'static,
) -> jangbu_engine::Result<T> {
    spawn_blocking(work).await.unwrap_or(Err(jangbu_engine::Error::Closed))
}
