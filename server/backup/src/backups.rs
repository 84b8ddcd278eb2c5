//! A node's backup service. Without an object store it only tells other nodes so.

use std::sync::Arc;
use std::time::Duration;

use jangbu_base::platform;
use jangbu_base::protocol::proto::backup::request::Kind;
use jangbu_base::protocol::proto::backup::{Damage, Finished, Status};
use jangbu_base::protocol::version;
use jangbu_boxed::boxed;
use jangbu_broker::Broker;
use jangbu_coordinator::{Coordinators, transactions};
use jangbu_panics::sync::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio_util::task::TaskTracker;

use crate::admin::Jobs;
use crate::rounds::member::Member;
use crate::rounds::{STEP_TIMEOUT, leader};
use crate::status;
use crate::upload::Uploader;

/// Callers that wait for the next round.
pub(crate) const REQUESTS_MAX: usize = 256;

pub struct Backups {
    pub(crate) broker: Arc<Broker>,
    pub(crate) transactions: Arc<transactions::Coordinator>,
    pub(crate) uploader: Option<Arc<Uploader>>,
    pub(crate) jobs: Jobs,
    pub(crate) member: Mutex<Member>,
    pub(crate) status: Mutex<Status>,
    pub(crate) requests: mpsc::Sender<oneshot::Sender<Finished>>,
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
            member: Mutex::default(),
            status: Mutex::new(store.as_ref().map(|_| status::load(broker)).unwrap_or_default()),
            requests,
        });
        if let Some(store) = store {
            let backups = Arc::clone(&backups);
            let rounds = async move { leader::run(&backups, &store, requested).await };
            tasks.spawn(platform::task(broker.draining.clone().run_until_cancelled_owned(rounds)));
        }
        backups
    }

    /// Tells every node that responds about damaged objects, which the next round replaces.
    #[boxed]
    pub async fn report_damage(&self, damage: Damage) {
        self.call_all(0, &self.nodes(), Kind::Damage(damage), STEP_TIMEOUT).await;
    }

    pub(crate) fn uploader(&self) -> Result<&Arc<Uploader>, String> {
        self.uploader.as_ref().ok_or_else(|| no_store(self.broker.id()))
    }

    pub(crate) fn interval(&self) -> Duration {
        Duration::from_millis(self.broker.object_store.backup_interval_ms)
    }

    pub(crate) fn check_version(&self) -> Result<(), String> {
        let needed = version::OBJECT_STORE;
        match self.broker.controller.image().metadata_version {
            current if current < needed => Err(format!(
                "backups need metadata version {needed}, but the cluster has {current}; \
                 start every broker with this release and finalize the upgrade"
            )),
            _ => Ok(()),
        }
    }
}

pub(crate) fn no_store(node: i32) -> String {
    format!("node {node} has no object store; start every node with the same --object-store")
}
