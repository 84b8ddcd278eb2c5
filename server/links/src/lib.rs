//! Cluster links: this cluster fetches another one's topics as a consumer, and stores them with the same offsets.
//!
//! The metadata says what should happen, and every node does its part: a partition's leader copies it (`copier.rs`), a group's
//! coordinator its positions, and the controller the rest (`follow.rs`). So nothing depends on the node that an operator contacts.
//!
//! Not here: the rules of the log (`server/replication/src/partition/mirror.rs`).

#![allow(
    missing_docs,
    missing_debug_implementations,
    rustdoc::private_intra_doc_links,
    reason = "internal to the server"
)]

mod admin;
mod batches;
mod checkpoint;
mod copier;
mod fences;
mod fetcher;
mod follow;
mod layout;
mod leaders;
mod peer;
mod progress;
pub mod registry;
mod runner;
pub mod source;
mod status;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use jangbu_base::platform;
use jangbu_broker::Broker;
use jangbu_broker::survey::LinkSummaries;
use jangbu_coordinator::Coordinators;
use jangbu_panics::sync::Mutex;
use tokio::time::Instant;
use tokio_util::sync::DropGuard;
use tokio_util::task::TaskTracker;

pub use admin::LinkId;
pub use admin::decode_request;
pub use jangbu_client_core::in_process;
use runner::Runner;

/// The links of one node.
pub struct Links {
    node: Node,
    /// By name. Dropping a guard stops its runner's tasks.
    runners: Mutex<BTreeMap<String, (Arc<Runner>, DropGuard)>>,
}

/// What links use of their node.
#[derive(Clone)]
struct Node {
    broker: Arc<Broker>,
    coordinators: Arc<Coordinators>,
    /// Serves this cluster's registry, whose routes are in the layer above.
    registry: Arc<dyn in_process::InProcess>,
    tasks: TaskTracker,
    started: Instant,
}

impl std::fmt::Debug for Links {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Links").finish_non_exhaustive()
    }
}

impl Links {
    /// Runs the links of the metadata as tasks of `tasks`, until the node drains.
    pub fn start(
        broker: &Arc<Broker>,
        coordinators: &Arc<Coordinators>,
        registry: Arc<dyn in_process::InProcess>,
        tasks: &TaskTracker,
    ) -> Arc<Self> {
        let (broker, coordinators) = (Arc::clone(broker), Arc::clone(coordinators));
        let node =
            Node { broker, coordinators, registry, tasks: tasks.clone(), started: Instant::now() };
        let links = Arc::new(Self { node, runners: Mutex::default() });
        let summaries: Weak<Self> = Arc::downgrade(&links);
        links.node.broker.surveys.links.get_or_init(|| summaries as Weak<dyn LinkSummaries>);
        let running = Arc::clone(&links);
        tasks.spawn(platform::task(async move {
            let both = async { tokio::join!(running.follow_metadata(), fences::run(&running)) };
            running.node.broker.draining.run_until_cancelled(both).await;
            running.runners.lock().clear();
        }));
        links
    }

    async fn follow_metadata(&self) {
        let mut changes = self.node.broker.controller.changes();
        loop {
            self.runners();
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// A runner for each link of the metadata. One whose definition has changed is replaced.
    fn runners(&self) -> Vec<Arc<Runner>> {
        let mut runners = self.runners.lock();
        let defined: BTreeMap<_, _> = (self.node.broker.controller.image().links.iter())
            .filter(|(_, link)| !link.is_reversed)
            .map(|(name, link)| (name.clone(), runner::Definition::of(name, link)))
            .collect();
        runners.retain(|name, (runner, _)| defined.get(name) == Some(&runner.link));
        for (name, link) in defined {
            runners.entry(name).or_insert_with(|| Runner::start(self.node.clone(), link));
        }
        runners.values().map(|(runner, _)| Arc::clone(runner)).collect()
    }

    fn runner(&self, name: &str) -> Option<Arc<Runner>> {
        self.runners().into_iter().find(|runner| runner.link.name == name)
    }
}
