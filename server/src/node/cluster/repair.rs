//! Connects the repair of log entries to a node that may still be starting.

use std::sync::Arc;

use super::Cluster;
use jangbu_base::platform::spawn_blocking;
use jangbu_base::protocol::proto::peer::{IdentifyEntry, ReadCompacted, ReadEntries, ReadLogEnds};
use jangbu_base::resources::disk::Disk;
use jangbu_broker::Broker;
use jangbu_broker::tasks::conflicts;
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

    pub(super) fn read_log_ends_for(self: &Arc<Self>, incoming: Incoming, request: ReadLogEnds) {
        let from = incoming.from;
        self.spawn(incoming, async move |cluster| {
            let (_turn, serving) = (cluster.donations.acquire().await, Arc::clone(&cluster));
            let read = spawn_blocking(move || serving.serve_log_ends(from, &request)).await;
            let read = read.map_err(|error| error.to_string())?;
            read.map(Response::LogEndsRead).map_err(|error| error.to_string())
        });
    }

    pub(super) fn identify_entry(self: &Arc<Self>, incoming: Incoming, request: IdentifyEntry) {
        self.spawn(incoming, async move |cluster| {
            let _turn = cluster.donations.acquire().await;
            conflicts::identify(&*cluster.broker()?, request).await.map(Response::EntryIdentified)
        });
    }

    /// Serves compacted batches to a node that repairs its log.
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
