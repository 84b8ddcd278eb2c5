//! The machine of one node: starts, steps and ends its process, and times its disk.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use jangbu_engine::{PartitionId, Stepper};
use jangbu_server::recover::Recovery;
use jangbu_server::simulation::{self, ReplicaState};
use jangbu_server::{Config, Node, restore};
use tokio::sync::oneshot;

use super::disk::Disk;
use super::host::SimulatedHost;
use super::runtime::Runtime;
use crate::context::{Failure, Restore};
use crate::timeline::{self, Source};
use crate::{network, system};

/// A supervisor kills a process that takes longer to shut down.
pub(super) const SHUTDOWN_MS_MAX: u64 = 10_000;
/// How long a node may try to start from a stale disk before it gets its current one back.
const STALE_MS_MAX: u64 = 5000;
/// How long a relaxed append waits for its sync.
const RELAXED_MS: u64 = 50;

thread_local! {
    static SERVING: RefCell<BTreeMap<i32, Weak<Node>>> = RefCell::default();
    static ENGINES: RefCell<BTreeMap<i32, Arc<Stepper>>> = RefCell::default();
}

fn serving(node: i32) -> Option<Rc<Node>> {
    SERVING.with_borrow(|serving| serving.get(&node)?.upgrade())
}

/// The replicas of a node, that of the metadata group first. Empty unless it serves.
pub(crate) fn replicas(node: i32) -> Vec<ReplicaState> {
    serving(node).map(|node| simulation::replicas(&node)).unwrap_or_default()
}

/// The bytes of appends that `node` holds for `peer`.
pub(crate) fn queued_bytes(node: i32, peer: i32) -> usize {
    serving(node).map_or(0, |node| simulation::queued_bytes(&node, peer))
}

/// See [`simulation::applied_entries`].
pub(crate) fn applied_entries(node: i32, log: u32) -> Option<Vec<Bytes>> {
    simulation::applied_entries(&*serving(node)?, log)
}

/// Whether a process runs on the host, serving or not.
pub(crate) fn has_process(host: i32) -> bool {
    ENGINES.with_borrow(|engines| engines.contains_key(&host))
}

/// Whether a power cut would take entries from this log that the node has confirmed.
pub(crate) fn has_unsynced(node: i32, log: u32) -> bool {
    ENGINES.with_borrow(|all| all.get(&node).is_some_and(|it| it.has_unsynced(PartitionId(log))))
}

/// What happens to the process. Of several, the last in this order applies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Power {
    #[default]
    Running,
    Paused,
    /// By a graceful shutdown.
    Stopped,
    Killed,
    /// With its host.
    Crashed,
}

/// The sum of a machine's faults.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Condition {
    pub power: Power,
    /// Added to every sync.
    pub sync_delay_ms: u64,
    pub is_full: bool,
    /// How far the wall clock is ahead.
    pub skew_ms: i64,
}

struct Process {
    runtime: Runtime<Result<(), Failure>>,
    host: Arc<SimulatedHost>,
    stop: Option<oneshot::Sender<()>>,
    kill_at_ms: u64,
    sync: Option<DiskSync>,
    /// When the relaxed appends that have completed are synced.
    sync_due_ms: Option<u64>,
}

#[derive(Clone, Copy)]
struct DiskSync {
    /// On a healthy disk.
    end_ms: u64,
    /// Whether the commands were written when it began. Otherwise a crash loses them.
    is_written: bool,
}

/// What follows when the process exits with an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Exit {
    /// The run fails.
    Forbidden,
    /// The process is not started again.
    Allowed,
    Taken,
}

pub(super) struct Machine {
    pub id: i32,
    /// Its replica of the metadata group, when it was last seen serving.
    pub metadata: Option<ReplicaState>,
    pub disk: Disk,
    pub exit: Exit,
    pub settings: Config,
    /// Whether `jangbu cluster recover` precedes the next start.
    pub recovers: bool,
    /// Each process runs it before the node.
    restore: Option<Restore>,
    condition: Condition,
    process: Option<Process>,
}

impl Machine {
    pub(super) fn new(id: i32, settings: Config, restore: Option<Restore>) -> Self {
        let disk = Disk::new(settings.data.clone());
        Self {
            id,
            disk,
            exit: Exit::Forbidden,
            metadata: None,
            settings,
            recovers: false,
            restore,
            condition: Condition::default(),
            process: None,
        }
    }

    /// Updates [`Machine::metadata`].
    pub(super) fn observe(&mut self) {
        let serving = replicas(self.id).into_iter().next();
        self.disk.has_served |= serving.is_some();
        self.metadata = serving.or(self.metadata.take());
    }

    pub(super) fn set_condition(&mut self, condition: Condition) {
        self.observe();
        self.condition = condition;
        let Some(process) = &mut self.process else { return };
        process.host.is_full.store(condition.is_full, Ordering::Relaxed);
        match condition.power {
            Power::Running | Power::Paused => {}
            Power::Stopped => {
                if process.stop.take().is_some() {
                    process.kill_at_ms = system::now_ms() + SHUTDOWN_MS_MAX;
                }
            }
            Power::Killed => self.kill(),
            Power::Crashed => {
                network::with(|network| network.power_off(self.id));
                process.host.engine.cut_power();
                self.kill();
            }
        }
    }

    /// Runs the current millisecond.
    pub(super) fn step(&mut self, now: u64, has_input: bool) -> Result<(), Failure> {
        let Condition { power, sync_delay_ms, .. } = self.condition;
        if self.process.is_none() && power == Power::Running && self.exit != Exit::Taken {
            self.start();
        }
        let Some(process) = self.process.as_mut().filter(|_| power != Power::Paused) else {
            return Ok(());
        };
        let sync = process.sync.take_if(|sync| sync.end_ms.saturating_add(sync_delay_ms) <= now);
        if !has_input && sync.is_none() && !process.runtime.is_due(now) {
            return Ok(());
        }
        let entered = Entered::new(&process.host, self.condition.skew_ms);
        if let Some(sync) = sync {
            process.finish_sync(sync)?;
        }
        let has_exited = match process.runtime.step() {
            Some(Err(failure)) if self.exit == Exit::Allowed => {
                tracing::info!("exited: {}", failure.detail);
                self.exit = Exit::Taken;
                true
            }
            ended => ended.transpose()?.is_some(),
        };
        process.begin_sync(now);
        drop(entered);
        if has_exited || now >= process.kill_at_ms {
            tracing::info!(gracefully = has_exited, "node {} has ended", self.id);
            self.kill();
        }
        Ok(())
    }

    fn start(&mut self) {
        tracing::info!("node {} starts", self.id);
        self.disk.prepare().expect("the data directory is writable");
        let is_stale = self.disk.is_stale;
        let kill_at_ms = if is_stale { system::now_ms() + STALE_MS_MAX } else { u64::MAX };
        let is_full = self.condition.is_full.into();
        let host = Arc::new(SimulatedHost { id: self.id, is_full, ..SimulatedHost::default() });
        ENGINES.with_borrow_mut(|engines| engines.insert(self.id, Arc::clone(&host.engine)));
        let (stop, stopped) = oneshot::channel();
        let _entered = Entered::new(&host, self.condition.skew_ms);
        let (id, settings, pending) = (self.id, self.settings.clone(), self.restore.clone());
        let recovers = std::mem::take(&mut self.recovers);
        let runtime = Runtime::start(Box::pin(async move {
            if recovers {
                let recovered = Recovery::plan(&settings.data, &[])
                    .and_then(|plan| plan.map(Recovery::apply).transpose());
                recovered
                    .map_err(|error| Failure::new("node/recover", format!("node {id}: {error}")))?;
            }
            if let Some(wanted) = pending {
                let failed = |error| Failure::new("restore/failed", format!("node {id}: {error}"));
                run_restore(&wanted, &settings).await.map_err(failed)?;
            }
            serve(id, settings, is_stale, stopped).await
        }));
        let (stop, sync, sync_due_ms) = (Some(stop), None, None);
        self.process = Some(Process { runtime, host, stop, kill_at_ms, sync, sync_due_ms });
    }

    /// Removes the machine with its disk.
    pub(super) fn destroy(mut self) {
        self.set_condition(Condition { power: Power::Crashed, ..Condition::default() });
        std::fs::remove_dir_all(&self.settings.data).expect("the data directory is writable");
    }

    pub(super) fn kill(&mut self) {
        let Some(Process { runtime, host, .. }) = self.process.take() else { return };
        let _entered = Entered::new(&host, self.condition.skew_ms);
        timeline::set_source(Source::Killed);
        ENGINES.with_borrow_mut(|engines| engines.remove(&self.id));
        network::with(|network| network.close_all(self.id));
        host.engine.crash();
        runtime.kill();
    }
}

impl Process {
    fn begin_sync(&mut self, now: u64) {
        if self.sync.is_some() {
            return;
        }
        let has_unsynced = self.host.engine.complete_relaxed();
        self.sync_due_ms = has_unsynced.then(|| self.sync_due_ms.unwrap_or(now + RELAXED_MS));
        if self.host.engine.begin_sync(self.sync_due_ms.is_some_and(|due| due <= now)) {
            self.sync_due_ms = None;
            let is_written = rand::random();
            if is_written {
                self.host.engine.write();
            }
            self.sync = Some(DiskSync { end_ms: now + rand::random_range(1..=4), is_written });
        }
    }

    fn finish_sync(&self, sync: DiskSync) -> Result<(), Failure> {
        let SimulatedHost { id, engine, synced, .. } = &*self.host;
        if !sync.is_written {
            engine.write();
        }
        synced.notify_waiters();
        engine
            .finish_sync()
            .map_err(|error| Failure::new("node/engine", format!("node {id}: {error}")))
    }
}

/// As `jangbu restore`. The first node chooses the plan.
async fn run_restore(wanted: &Restore, settings: &Config) -> Result<(), restore::Error> {
    while settings.node != Some(1) && wanted.plan.get().is_none() {
        tokio::time::sleep(std::time::Duration::from_millis(1)).await;
    }
    let mut request = restore::Request::new(settings.clone(), settings.clone());
    request.source = Some(wanted.cluster_id.clone());
    request.manifest = Some(wanted.point.manifest);
    request.plan = wanted.plan.get().cloned();
    let prepared = match wanted.allows_gaps {
        true => restore::Restore::prepare_with_gaps(request, &|_, _| {}).await,
        false => restore::Restore::prepare(request).await,
    };
    let prepared = match prepared {
        // An earlier process has finished it.
        Err(restore::Error::NotEmpty(_)) => return Ok(()),
        prepared => prepared?,
    };
    wanted.plan.get_or_init(|| prepared.summary.plan.clone());
    prepared.run().await.map(drop)
}

/// The `main` of a node's process.
async fn serve(
    id: i32,
    settings: Config,
    is_stale: bool,
    mut stop: oneshot::Receiver<()>,
) -> Result<(), Failure> {
    let started = Node::start(settings, async { drop((&mut stop).await) }).await;
    match &started {
        Ok(Some(_)) if is_stale => {
            return Err(Failure::new(
                "safety/stale-disk",
                format!("node {id} serves from its old disk"),
            ));
        }
        Err(error) if is_stale => {
            tracing::info!("refused: {error}");
            return Ok(());
        }
        _ => {}
    }
    let started =
        started.map_err(|error| Failure::new("node/start", format!("node {id}: {error}")));
    let Some(node) = started?.map(Rc::new) else { return Ok(()) };
    SERVING.with_borrow_mut(|serving| serving.insert(id, Rc::downgrade(&node)));
    tracing::info!("serving");
    tokio::select! {
        // As in `jangbu serve`, a salvage or a rejoin is a shutdown and a new start.
        () = node.failed() => if !node.needs_restart() {
            return Err(Failure::new("node/exit", format!("node {id} has failed")));
        },
        _ = stop => {}
    }
    Rc::into_inner(node).expect("other references are weak").shutdown().await;
    Ok(())
}

/// While it lives, the thread runs on a node's machine.
struct Entered;

impl Entered {
    fn new(host: &Arc<SimulatedHost>, skew_ms: i64) -> Self {
        simulation::enter(Some(Arc::clone(host) as _));
        Stepper::enter(Some(Arc::clone(&host.engine)));
        system::set_skew_ms(skew_ms);
        timeline::set_source(Source::Node(host.id));
        Self
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        simulation::enter(None);
        Stepper::enter(None);
        system::set_skew_ms(0);
        timeline::set_source(Source::World);
    }
}
