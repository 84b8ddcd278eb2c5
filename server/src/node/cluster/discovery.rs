//! Finds the other nodes at startup, when the addresses that this node has for them may be out of date.
//!
//! The metadata cannot help yet: reading it needs the controller, and the controller may be among the nodes that moved.
//! So every address from `--cluster`, `--join` and the data directory is asked where the nodes are now. Each request also
//! announces this node's own address (`server/replication/src/peer/routes.rs`).
//!
//! Not here: following the metadata once the node has started (`addresses.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join_all;
use tokio_util::task::AbortOnDropHandle;

use super::Cluster;
use jangbu_base::config::Role;
use jangbu_base::platform;
use jangbu_base::protocol::proto::peer::Locate;
use jangbu_controller::Controller;
use jangbu_replication::peer::{Request, Response, is_address};

/// Before each round. Most starts are over before the first one.
const PAUSE: Duration = Duration::from_millis(500);
/// For one request.
const TIMEOUT: Duration = Duration::from_secs(6);
/// Addresses asked at the same time.
const REQUESTS_MAX: usize = 16;
/// Nodes are not added from responses beyond this many.
const NODES_MAX: usize = 1024;

impl Cluster {
    /// Looks for the other nodes until the handle is dropped.
    pub(crate) fn discover(
        self: &Arc<Self>,
        controller: &Arc<Controller>,
    ) -> AbortOnDropHandle<()> {
        // `Cluster::open` has read the same value and reported any error.
        let stored = self.directory.nodes().ok().flatten().unwrap_or_default();
        self.learn(stored.clone());
        // As hints, the listed addresses outlast older ones in the metadata.
        self.learn(self.role.nodes());
        let (cluster, controller) = (Arc::clone(self), Arc::clone(controller));
        AbortOnDropHandle::new(platform::spawn(async move {
            loop {
                tokio::time::sleep(PAUSE).await;
                cluster.learn(registered(&controller));
                for seeds in cluster.seeds(&stored).chunks(REQUESTS_MAX) {
                    join_all(seeds.iter().map(|seed| cluster.locate(seed))).await;
                }
            }
        }))
    }

    /// Every address at which some node of the cluster may listen.
    fn seeds(&self, stored: &BTreeMap<i32, String>) -> Vec<String> {
        let mut seeds: BTreeSet<String> = stored.values().cloned().collect();
        seeds.extend(self.role.nodes().into_values());
        seeds.extend(self.peers.addresses().into_values());
        if let Role::Joiner(address) = &self.role {
            seeds.insert(address.clone());
        }
        seeds.remove(&self.own.peer);
        seeds.into_iter().collect()
    }

    async fn locate(&self, seed: &str) {
        match self.peers.ask(seed, Request::Locate(Locate {}), TIMEOUT).await {
            Ok(Response::Located(located)) => {
                self.is_removed.fetch_or(located.is_removed, Ordering::Relaxed);
                // The node that responds has left out the addresses that it does not dial.
                located.addresses.values().for_each(|it| self.peers.lift_former_address(it));
                self.learn(located.addresses);
            }
            Ok(_) => {}
            Err(error) => jangbu_log::debug!(seed, %error, "failed to ask for peer addresses"),
        }
    }

    /// Adds the nodes that are new, and takes the other addresses as hints.
    fn learn(&self, addresses: impl IntoIterator<Item = (i32, String)>) {
        let mut nodes = self.nodes.lock();
        let count = nodes.len();
        for (node, address) in addresses {
            if nodes.contains_key(&node) {
                self.peers.suggest(node, &address);
            } else if node >= 0 && is_address(&address) && nodes.len() < NODES_MAX {
                nodes.insert(node, address);
            }
        }
        if nodes.len() > count {
            self.peers.set_addresses(nodes.clone());
        }
    }
}

/// The peer addresses in this node's copy of the metadata.
fn registered(controller: &Controller) -> BTreeMap<i32, String> {
    controller.image().brokers.values().map(|broker| (broker.id, broker.peer.clone())).collect()
}
