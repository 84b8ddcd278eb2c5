//! An actor is a client that must make progress for as long as it exists.

use std::cell::Cell;
use std::rc::Rc;

use tokio::time::Instant;

use super::run::Run;
use crate::client::{Client, Partition, Trail};
use crate::oracle::quorums::Group;

/// What the liveness checks know about an actor.
pub(super) struct Goal {
    /// The check that fails without progress: `liveness/` and the name of the operation.
    pub check: &'static str,
    /// Progress is required only if all of these have a majority in the core.
    pub groups: Vec<Group>,
    /// If set, progress is required only if this node is in the core.
    pub node: Cell<Option<i32>>,
    /// When the latest successful operation began.
    pub success_began: Cell<Option<Instant>>,
    /// When it ended, or else when the actor was created.
    pub waiting_since: Cell<Instant>,
    pub trail: Trail,
}

pub(super) struct Actor {
    pub run: Rc<Run>,
    pub client: Client,
    goal: Rc<Goal>,
}

impl Actor {
    /// An actor that depends on the metadata group and the partitions in `needs`.
    pub(super) fn new<'a>(
        run: &Rc<Run>,
        check: &'static str,
        name: String,
        needs: impl IntoIterator<Item = &'a Partition>,
    ) -> Self {
        let goal = Rc::new(Goal {
            check,
            groups: needs
                .into_iter()
                .cloned()
                .map(Group::Partition)
                .chain([Group::Metadata])
                .collect(),
            node: Cell::default(),
            success_began: Cell::default(),
            waiting_since: Instant::now().into(),
            trail: Trail::new(name),
        });
        run.watch(&goal);
        let bootstrap = run.nodes().iter().map(|node| node.kafka).collect();
        Self { run: Rc::clone(run), client: Client::new(bootstrap, goal.trail.clone()), goal }
    }

    /// Declares that the actor sends everything to one node.
    pub(super) fn through(self, node: i32) -> Self {
        self.goal.node.set(Some(node));
        self
    }

    /// Waits for the liveness phase, and replaces the client with one that has no cached routes and bootstraps from the core.
    pub(super) async fn restart_in_core(&mut self) {
        let core = self.run.core().await;
        let nodes = self.run.nodes().into_iter().filter(|node| core.contains(&node.id));
        self.client = Client::new(nodes.map(|node| node.kafka).collect(), self.goal.trail.clone());
    }

    /// Reports the success of an operation that started at `began`.
    pub(super) fn completed(&self, began: Instant) {
        self.goal.success_began.set(Some(began));
        self.goal.waiting_since.set(Instant::now());
        self.run.count(self.goal.check.trim_start_matches("liveness/"));
    }
}
