//! What the workloads of a run share: random draws, phases, tasks and the oracles of records.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::{Rc, Weak};
use std::time::Duration;

use rand::distr::uniform::SampleUniform;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use tokio::sync::SetOnce;
use tokio::task::JoinHandle;

use super::actor::Goal;
use crate::client::Partition;
use crate::client::records::Value;
use crate::context::{Context, Failure, NodeInfo, Phase, Summary};
use crate::oracle::Checked;
use crate::oracle::log::Log;
use crate::oracle::offsets::Offsets;
use crate::oracle::quorums::Group;
use crate::oracle::transactions::Transactions;

/// Separates the draws of the workloads from those of the world.
const SALT: u64 = u64::from_be_bytes(*b"workload");

pub(super) struct Run {
    pub context: Context,
    pub summary: RefCell<Summary>,
    pub transactions: RefCell<Transactions>,
    /// Shared with every successor.
    pub offsets: Rc<RefCell<Offsets>>,
    /// The replicas of the partitions that were never reassigned.
    pub assignments: RefCell<BTreeMap<Group, BTreeSet<i32>>>,
    logs: RefCell<BTreeMap<Partition, Log>>,
    goals: RefCell<Vec<Weak<Goal>>>,
    tasks: RefCell<Vec<JoinHandle<()>>>,
    failure: Rc<SetOnce<Failure>>,
    random: RefCell<StdRng>,
    last_id: Cell<u32>,
}

impl Run {
    pub(super) fn new(context: Context) -> Self {
        Self {
            random: StdRng::seed_from_u64(context.seed ^ SALT).into(),
            context,
            summary: RefCell::default(),
            transactions: RefCell::default(),
            offsets: Rc::default(),
            assignments: RefCell::default(),
            logs: RefCell::default(),
            goals: RefCell::default(),
            tasks: RefCell::default(),
            failure: Rc::default(),
            last_id: Cell::default(),
        }
    }

    /// A run on a cluster that replaces this one, with its first `nodes` addresses and with empty oracles except that of offsets.
    pub(super) fn successor(&self, nodes: usize) -> Self {
        let context = Context { nodes: self.context.nodes[..nodes].into(), ..self.context.clone() };
        let random = StdRng::seed_from_u64(self.draw(0..u64::MAX)).into();
        Self {
            random,
            last_id: self.last_id.clone(),
            offsets: Rc::clone(&self.offsets),
            ..Self::new(context)
        }
    }

    pub(super) fn draw<T: SampleUniform + PartialOrd>(&self, range: Range<T>) -> T {
        self.random.borrow_mut().random_range(range)
    }

    pub(super) fn chance(&self, percent: u32) -> bool {
        self.draw(0..100) < percent
    }

    pub(super) async fn pause(&self, range_ms: Range<u64>) {
        tokio::time::sleep(Duration::from_millis(self.draw(range_ms))).await;
    }

    /// All nodes, in random order.
    pub(super) fn nodes(&self) -> Vec<NodeInfo> {
        let mut nodes = self.context.nodes.to_vec();
        nodes.shuffle(&mut *self.random.borrow_mut());
        nodes
    }

    /// Three or five random nodes.
    pub(super) fn draw_replicas(&self) -> Vec<i32> {
        let count = if self.context.nodes.len() >= 5 && self.chance(40) { 5 } else { 3 };
        self.nodes().iter().take(count).map(|node| node.id).collect()
    }

    pub(super) fn unique_id(&self) -> u32 {
        self.last_id.update(|id| id + 1);
        self.last_id.get()
    }

    pub(super) fn count(&self, operation: &'static str) {
        *self.summary.borrow_mut().entry(operation).or_default() += 1;
    }

    pub(super) fn phase(&self) -> Phase {
        self.context.phase.borrow().clone()
    }

    pub(super) fn is_healed(&self) -> bool {
        self.phase() == Phase::Healed
    }

    pub(super) async fn until(&self, reached: impl Fn(&Phase) -> bool) {
        self.context
            .phase
            .clone()
            .wait_for(reached)
            .await
            .expect("the world outlives the workload");
    }

    /// Waits for the liveness phase and returns its core, which is every node once the cluster is healed.
    pub(super) async fn core(&self) -> BTreeSet<i32> {
        self.until(|phase| !matches!(phase, Phase::Setup | Phase::Faults)).await;
        match self.phase() {
            Phase::Liveness { core } => core,
            _ => self.context.nodes.iter().map(|node| node.id).collect(),
        }
    }

    pub(super) fn log(&self, partition: &Partition) -> RefMut<'_, Log> {
        RefMut::map(self.logs.borrow_mut(), |logs| {
            logs.entry(partition.clone()).or_insert_with(|| Log::new(partition.clone()))
        })
    }

    /// A record that is about to be sent, and that has a writer of its own.
    pub(super) fn single_record(&self, partition: &Partition) -> Value {
        let value = Value { writer: self.unique_id(), number: 0 };
        self.log(partition).send(value);
        value
    }

    /// Leaves the partition out of the audit.
    pub(super) fn forget(&self, partition: &Partition) {
        self.logs.borrow_mut().remove(partition);
    }

    pub(super) fn partitions(&self) -> Vec<Partition> {
        self.logs.borrow().keys().cloned().collect()
    }

    pub(super) fn watch(&self, goal: &Rc<Goal>) {
        self.goals.borrow_mut().push(Rc::downgrade(goal));
    }

    /// The goals of the actors that exist.
    pub(super) fn goals(&self) -> Vec<Rc<Goal>> {
        self.goals.borrow().iter().filter_map(Weak::upgrade).collect()
    }

    /// Starts a task whose failure ends the run.
    pub(super) fn spawn(&self, task: impl Future<Output = Checked> + 'static) {
        let first = Rc::clone(&self.failure);
        self.tasks.borrow_mut().push(tokio::task::spawn_local(async move {
            if let Err(failure) = task.await {
                first.set(failure).ok();
                // `join` must not let the run pass.
                std::future::pending::<()>().await;
            }
        }));
    }

    pub(super) async fn failure(&self) -> Failure {
        self.failure.wait().await.clone()
    }

    /// Waits until every task has succeeded.
    pub(super) async fn join(&self) {
        let next = || self.tasks.borrow_mut().pop();
        while let Some(task) = next() {
            task.await.expect("workloads do not panic");
        }
    }
}
