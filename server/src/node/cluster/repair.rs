//! Connects the repair of log entries to a node that may still be starting.

use std::sync::Arc;

use super::Cluster;
use jangbu_base::protocol::proto::peer::{ReadCompacted, ReadEntries};
use jangbu_base::resources::disk::Disk;
use jangbu_broker::Broker;
use jangbu_broker::tasks::repair::{self, Context, Host};
use jangbu_controller::Controller;
use jangbu_replication::peer::{Incoming, Response};

impl Cluster {
    /// What the repair task runs on.
    pub(crate) fn repair(self: &Arc<Self>, disk: &Arc<Disk>) -> Context {
        Context {
            engine: self.directory.engine.clone(),
            peers: self.peers.clone(),
            network: self.network.clone(),
            disk: Arc::clone(disk),
            host: Arc::clone(self) as _,
        }
    }

    /// Serves entries to a node that repairs its log.
    pub(super) fn read_entries(self: &Arc<Self>, incoming: Incoming, request: ReadEntries) {
        self.spawn(incoming, async move |cluster| {
            let _turn = cluster.donations.acquire().await;
            let engine = cluster.directory.engine.clone();
            repair::serve(engine, &cluster.network, request).await.map(Response::EntriesRead)
        });
    }

    /// The same for compacted batches.
    pub(super) fn read_compacted(self: &Arc<Self>, incoming: Incoming, request: ReadCompacted) {
        self.spawn(incoming, async move |cluster| {
            let _turn = cluster.donations.acquire().await;
            repair::compacted::serve(cluster.broker()?, request).await.map(Response::CompactedRead)
        });
    }
}

impl Host for Cluster {
    fn node_ids(&self) -> Vec<i32> {
        self.nodes.lock().keys().copied().collect()
    }

    fn running_controller(&self) -> Option<Arc<Controller>> {
        self.controller().cloned()
    }

    fn running_broker(&self) -> Option<Arc<Broker>> {
        self.broker().ok()
    }
}
