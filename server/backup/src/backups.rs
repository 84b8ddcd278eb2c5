//! A node's backup service. Without an object store it only tells other nodes so.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use jangbu_base::history::Run;
use jangbu_base::platform;
use jangbu_base::protocol::proto::backup::request::Kind;
use jangbu_base::protocol::proto::backup::{Damage, Status};
use jangbu_boxed::boxed;
use jangbu_broker::Broker;
use jangbu_coordinator::{Coordinators, transactions};
use jangbu_panics::sync::Mutex;
use jangbu_remote::Store;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::admin::{Jobs, Verifier};
use crate::rounds::member::Member;
use crate::rounds::origin::{self, Directory};
use crate::rounds::{Failure, STEP_TIMEOUT, fence, leader};
use crate::status;
use crate::upload::Uploader;

/// Callers that wait for the next round.
pub(crate) const REQUESTS_MAX: usize = 256;

pub struct Backups {
    pub(crate) broker: Arc<Broker>,
    pub(crate) transactions: Arc<transactions::Coordinator>,
    pub(crate) uploader: Option<Arc<Uploader>>,
    pub(crate) jobs: Jobs,
    pub(crate) verifier: Verifier,
    pub(crate) member: Mutex<Member>,
    pub(crate) status: Mutex<Status>,
    pub(crate) requests: mpsc::Sender<leader::Request>,
    /// The last manifest that this node has written, since its start or before a clean stop.
    pub(crate) written: AtomicU64,
    /// What the last manifest since its start names as its writer.
    pub(crate) writer: Mutex<Option<Run>>,
    pub(crate) directory: Directory,
}

impl Backups {
    /// Runs rounds as a task of `tasks`, until the node drains.
    pub fn start(
        broker: &Arc<Broker>,
        coordinators: &Coordinators,
        tasks: &TaskTracker,
    ) -> Arc<Self> {
        let (requests, requested) = mpsc::channel(REQUESTS_MAX);
        let store = broker.store.clone();
        let backups = Arc::new(Self {
            broker: Arc::clone(broker),
            transactions: Arc::clone(&coordinators.transactions),
            uploader: store.clone().map(|store| Arc::new(Uploader::new(Arc::clone(broker), store))),
            jobs: Jobs::default(),
            verifier: Verifier::load(broker),
            member: Mutex::default(),
            status: Mutex::new(store.as_ref().map(|_| status::load(broker)).unwrap_or_default()),
            requests,
            writer: Mutex::default(),
            written: fence::take_released(broker).into(),
            directory: Directory::open(&broker.engine),
        });
        let examined = Arc::clone(&backups);
        tasks.spawn(platform::task(async move {
            examined.broker.draining.run_until_cancelled(origin::examine(&examined)).await;
        }));
        if let Some(store) = store {
            let backups = Arc::clone(&backups);
            tasks.spawn(platform::task(async move {
                let rounds = async {
                    tokio::join!(leader::run(&backups, &store, requested), backups.locate(&store))
                };
                backups.broker.draining.run_until_cancelled(rounds).await;
                fence::release(&backups).await;
            }));
        }
        backups
    }

    /// Cancelled once a copied data directory has been adopted or fenced, or has waited some seconds for that.
    pub fn origin_examined(&self) -> CancellationToken {
        self.directory.examined.clone()
    }

    /// Tells health whether the store would be lost with the data directory. The rounds report a store that fails.
    async fn locate(&self, store: &Store) {
        let is_inside = store.is_inside(&self.broker.config.data).await.unwrap_or(false);
        self.broker.backup.is_in_data_directory.store(is_inside, Ordering::Relaxed);
    }

    /// Tells every node that responds about damaged objects, which the next round replaces.
    #[boxed]
    pub async fn report_damage(&self, damage: Damage) {
        self.call_all(0, &self.nodes(), Kind::Damage(damage), STEP_TIMEOUT).await;
    }

    pub(crate) async fn linearize(&self) -> Result<(), Failure> {
        let read = self.broker.controller.linearize().await;
        read.map_err(|error| Failure::Transient(format!("cannot read the metadata: {error}")))
    }

    pub(crate) fn uploader(&self) -> Result<&Arc<Uploader>, String> {
        self.uploader.as_ref().ok_or_else(|| no_store(self.broker.id()))
    }

    pub(crate) fn interval(&self) -> Duration {
        Duration::from_millis(self.broker.config.backup_interval_ms)
    }
}

pub(crate) fn no_store(node: i32) -> String {
    format!("node {node} has no object store; start every node with the same --object-store")
}
