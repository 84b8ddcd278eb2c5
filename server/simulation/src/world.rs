//! One run: steps the network, the nodes and the workload through the phases, a millisecond at a time.

mod disk;
mod faults;
mod host;
mod machine;
mod nemesis;
mod operations;
mod plan;
mod runtime;

use std::sync::OnceLock;
use std::time::Duration;

use tokio::sync::{mpsc, watch};

pub(crate) use self::disk::{copies, set_aside};
pub(crate) use self::faults::Fault;
use self::machine::Machine;
pub(crate) use self::machine::{
    Power, applied_entries, has_process, has_unsynced, queued_bytes, replicas,
};
use self::nemesis::Nemesis;
pub(crate) use self::operations::{EXTRA_HOST, Operation, copy_host};
use self::runtime::Runtime;
use crate::context::{Context, Failure, Phase, Restore, Signal, Summary};
use crate::network::{self, CLIENTS, Network};
use crate::store::ObjectStore;
use crate::timeline::{self, Source};
use crate::{system, workload};

const STARTUP_MAX: Duration = Duration::from_secs(60);
/// The workload has shorter deadlines of its own.
const RUN_MS_MAX: u64 = 1_800_000;
const SIGNALS_MAX: usize = 1024;

/// The first panic. tokio catches those of tasks.
static PANIC: OnceLock<String> = OnceLock::new();

pub(crate) struct World {
    machines: Vec<Machine>,
    nemesis: Nemesis,
    store: ObjectStore,
    clients: Runtime<Result<Summary, Failure>>,
    phase: watch::Sender<Phase>,
    signals: mpsc::Receiver<Signal>,
}

impl World {
    /// Takes over this thread, which must be new. The nodes keep their data in the working directory.
    pub(crate) fn new(seed: u64) -> Self {
        system::take_over(seed);
        let report = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            PANIC.get_or_init(|| panic.to_string().replace('\n', " "));
            report(panic);
        }));
        let nemesis = Nemesis::new(seed);
        let plan = &nemesis.plan;
        tracing::info!("seed {seed}: {plan:?}");
        let store = ObjectStore::default();
        let settings = |id| plan.settings(id, plan.backup_interval_ms.map(|_| store.url_for(id)));
        let mut machines: Vec<_> =
            plan.ids().into_iter().map(|id| Machine::new(id, settings(id), None)).collect();
        nemesis.apply(&mut machines);
        let (phase, (sender, signals)) =
            (watch::Sender::new(Phase::Setup), mpsc::channel(SIGNALS_MAX));
        let context = Context {
            seed,
            nodes: plan.ids().into_iter().map(|id| plan.node(id)).collect(),
            round_trip: Duration::from_millis(plan.round_trip_ms),
            forgetful: plan.forgetful.clone(),
            has_clock_jumps: plan.has_clock_jumps(),
            store: store.clone(),
            phase: phase.subscribe(),
            signals: sender,
        };
        let clients = Runtime::start(run_clients(context));
        Self { machines, nemesis, store, clients, phase, signals }
    }

    /// Runs until the workload ends or something fails.
    pub(crate) fn run(&mut self) -> Result<Summary, Failure> {
        for now in system::now_ms()..RUN_MS_MAX {
            system::set_now_ms(now);
            let stepped = self.step(now);
            if let Some(panic) = PANIC.get() {
                return Err(Failure::new("panic", panic));
            }
            if let Some(summary) = stepped? {
                return Ok(summary);
            }
        }
        Err(Failure::new("workload/timeout", "the workload did not end"))
    }

    /// The cluster, the phase and the active faults.
    pub(crate) fn describe(&self) -> String {
        let (plan, phase) = (&self.nemesis.plan, self.phase.borrow());
        let (nodes, round_trip, faults) = (plan.nodes, plan.round_trip_ms, self.nemesis.describe());
        format!("{:?}, {nodes} nodes, round trip {round_trip} ms, faults: {faults}", *phase)
    }

    fn step(&mut self, now: u64) -> Result<Option<Summary>, Failure> {
        let receivers = network::with(Network::deliver);
        for machine in &mut self.machines {
            machine.step(now, !receivers.is_empty() && receivers.contains(&machine.id))?;
        }
        if self.clients.is_due(now) || receivers.contains(&CLIENTS) {
            timeline::set_source(Source::Clients);
            let result = self.clients.step();
            timeline::set_source(Source::World);
            if result.is_some() {
                return result.transpose();
            }
            while let Ok(signal) = self.signals.try_recv() {
                self.handle(&signal);
            }
        }
        if self.is_in_faults()
            && let Some(core) = self.nemesis.step(&mut self.machines)
        {
            self.enter(Phase::Liveness { core });
        }
        Ok(None)
    }

    fn is_in_faults(&self) -> bool {
        matches!(*self.phase.borrow(), Phase::Faults)
    }

    fn handle(&mut self, signal: &Signal) {
        match signal {
            Signal::SetupDone => {
                self.nemesis.begin();
                self.enter(Phase::Faults);
            }
            Signal::LivenessDone => {
                self.nemesis.heal(&mut self.machines, |_, _| true);
                self.enter(Phase::Healed);
            }
            Signal::Hint(hint) if self.is_in_faults() => self.nemesis.hint(*hint),
            Signal::Hint(_) => {}
            Signal::Restore(restore) => self.replace_cluster(restore),
            Signal::Operate(operation) => self.operate(operation),
            Signal::Restart => self.machines.iter_mut().for_each(Machine::kill),
        }
    }

    fn replace_cluster(&mut self, restore: &Restore) {
        self.operate(&Operation::Destroy);
        let plan = &mut self.nemesis.plan;
        (plan.nodes, plan.round_trip_ms) =
            (i32::try_from(restore.nodes).expect("there are few nodes"), 0);
        for id in plan.ids() {
            let settings = plan.settings(id, Some(restore.url.clone()));
            self.machines.push(Machine::new(id, settings, Some(restore.clone())));
        }
        self.nemesis.apply(&mut self.machines);
    }

    fn enter(&self, phase: Phase) {
        self.phase.send_replace(phase);
        tracing::info!("phase {}", self.describe());
    }

    /// Logs every node's view of every Raft group.
    pub(crate) fn log_replicas(&self) {
        let of_node = |id| replicas(id).into_iter().map(move |replica| (id, replica));
        let mut all: Vec<_> =
            self.machines.iter().flat_map(|machine| of_node(machine.id)).collect();
        all.sort_by(|a, b| a.1.partition.cmp(&b.1.partition));
        for (node, replica) in all {
            let name = replica
                .partition
                .map_or("metadata".to_owned(), |(topic, index)| format!("{topic}-{index}"));
            let (term, leader, voters) = (replica.term, replica.leader, replica.voters);
            tracing::info!(term, leader, ?voters, "{name} on node {node}:");
        }
    }
}

async fn run_clients(context: Context) -> Result<Summary, Failure> {
    let deadline = tokio::time::Instant::now() + STARTUP_MAX;
    while let Some(node) = context.nodes.iter().find(|node| replicas(node.id).is_empty()) {
        if tokio::time::Instant::now() >= deadline {
            let detail = format!("node {} does not serve after {STARTUP_MAX:?}", node.id);
            return Err(Failure::new("liveness/startup", detail));
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    workload::run(context).await
}
