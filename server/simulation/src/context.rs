//! The interface between the simulated world and the workload.

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use jangbu_remote::points::PointId;
use tokio::sync::{mpsc, watch};

use crate::store::ObjectStore;
use crate::world::Operation;

/// A node, as an operator knows it.
#[derive(Clone, Debug)]
pub(crate) struct NodeInfo {
    pub id: i32,
    pub kafka: SocketAddr,
    pub http: SocketAddr,
    pub rack: Option<String>,
}

/// The stages of a run, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Every node serves, and there are no faults. Ends with [`Context::setup_done`].
    Setup,
    /// Faults come and go.
    Faults,
    /// The nodes of `core` run and reach each other; all other faults are permanent. Ends with [`Context::liveness_done`].
    Liveness { core: BTreeSet<i32> },
    /// Every fault is healed. Ends when the workload returns.
    Healed,
}

/// A moment at which a fault is likely to expose a bug.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Hint {
    /// This node is about to get, or has just got, a role such as the first leadership of a partition.
    Node(i32),
    /// A metadata change is about to be sent to this node.
    MetadataChange(i32),
}

/// What the workload tells the world.
#[derive(Debug)]
pub(crate) enum Signal {
    SetupDone,
    LivenessDone,
    Hint(Hint),
    Restore(Restore),
    Restart,
    Operate(Operation),
}

/// A cluster to build from a backup.
#[derive(Clone, Debug)]
pub(crate) struct Restore {
    /// Of the store, which the new cluster uses too.
    pub url: String,
    pub cluster_id: String,
    pub point: PointId,
    pub nodes: usize,
    pub allows_gaps: bool,
    /// What the first node passes to the others.
    pub plan: Arc<OnceLock<String>>,
}

/// A violated property.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    /// The property's name, such as `liveness/produce`.
    pub check: &'static str,
    pub detail: String,
}

impl Failure {
    pub(crate) fn new(check: &'static str, detail: impl Into<String>) -> Self {
        Self { check, detail: detail.into() }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.check, self.detail)
    }
}

/// Counts of completed operations, by name.
pub(crate) type Summary = std::collections::BTreeMap<&'static str, u64>;

/// The workload's view of a run.
#[derive(Clone, Debug)]
pub(crate) struct Context {
    pub seed: u64,
    /// Ordered by id, from 1.
    pub nodes: Arc<[NodeInfo]>,
    /// The round trip time between nodes without faults.
    pub round_trip: Duration,
    /// The nodes whose disks an incident loses or turns back.
    pub forgetful: BTreeSet<i32>,
    pub has_clock_jumps: bool,
    /// Empty unless the seed has a backup.
    pub store: ObjectStore,
    pub phase: watch::Receiver<Phase>,
    pub signals: mpsc::Sender<Signal>,
}

impl Context {
    /// Lets the faults begin.
    pub(crate) fn setup_done(&self) {
        self.signal(Signal::SetupDone);
    }

    /// Lets the world heal.
    pub(crate) fn liveness_done(&self) {
        self.signal(Signal::LivenessDone);
    }

    /// Suggests a fault. The world follows some hints, and only during [`Phase::Faults`].
    pub(crate) fn hint(&self, hint: Hint) {
        self.signal(Signal::Hint(hint));
    }

    /// Destroys the cluster, and restores another on the first of its addresses.
    pub(crate) fn restore(&self, restore: Restore) {
        self.signal(Signal::Restore(restore));
    }

    /// Kills every process and starts it again.
    pub(crate) fn restart(&self) {
        self.signal(Signal::Restart);
    }

    /// Takes effect before the next millisecond.
    pub(crate) fn operate(&self, operation: Operation) {
        self.signal(Signal::Operate(operation));
    }

    fn signal(&self, signal: Signal) {
        self.signals.try_send(signal).expect("the world drains signals on every tick");
    }
}
