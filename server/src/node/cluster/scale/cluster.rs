//! The nodes of the scale test, stepped together. Node 1 is the controller and the only voter. Each other node is connected to it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::future::try_join_all;

use super::node::Node;
use super::{Result, Size, ensure};
use jangbu_controller::{Broker, Controller, NewTopic, candidates, place, replica_id};
use jangbu_coordinator::groups::catalogs::Catalogs;

pub(super) const FACTOR: usize = 3;
const CONTROLLER: i32 = 1;

pub(super) struct Cluster {
    dir: PathBuf,
    size: Size,
    nodes: BTreeMap<i32, Node>,
    /// The controller's node also stands for a group coordinator.
    catalogs: Catalogs,
}

impl Cluster {
    pub(super) async fn form(dir: &Path, size: Size) -> Result<Self> {
        let (dir, catalogs) = (dir.to_owned(), Catalogs::new(false));
        let mut cluster = Self { dir, size, nodes: BTreeMap::new(), catalogs };
        for id in 1..=size.nodes {
            cluster.join(id).await?;
        }
        cluster.settle().await?;
        Ok(cluster)
    }

    async fn join(&mut self, id: i32) -> Result<()> {
        self.nodes.insert(id, Node::start(id, &self.dir.join(id.to_string())).await?);
        let (first, node) = (&self.nodes[&CONTROLLER], &self.nodes[&id]);
        if id == CONTROLLER {
            first.controller.bootstrap(&[replica_id(id)]).await?;
            first.controller.set_version(jangbu_base::protocol::version::CURRENT).await?;
        } else {
            first.connect(self.nodes.values()).await?;
            node.connect([first].into_iter()).await?;
        }
        let rack = (id % self.size.racks).to_string();
        let broker = Broker { id, rack, peer: node.address.clone(), ..Broker::default() };
        first.controller.register_broker(&broker).await?;
        // With no peer reported as alive, the others stay learners.
        Ok(first.controller.level_members(&BTreeMap::new(), &BTreeSet::new()).await?)
    }

    pub(super) fn controller(&self) -> Arc<Controller> {
        Arc::clone(&self.nodes[&CONTROLLER].controller)
    }

    /// A node's replica of the metadata.
    pub(super) fn replica(&self, id: i32) -> &Controller {
        &self.nodes[&id].controller
    }

    pub(super) fn visits(&self) -> usize {
        self.nodes.values().map(|node| node.controller.image().visits.get()).sum()
    }

    pub(super) async fn create(&self, name: &str, count: usize) -> Result<()> {
        let controller = self.controller();
        ensure(controller.image().colliding_topic(name).is_none(), "the topic exists")?;
        let partitions = place(&candidates(&controller.image()), &[], FACTOR, count);
        let topic = NewTopic { name: name.to_owned(), partitions, configs: BTreeMap::new() };
        controller.create_topic(topic).await?;
        Ok(())
    }

    /// Lets every node apply the log and react to it, until that causes no further change.
    pub(super) async fn settle(&mut self) -> Result<()> {
        let controller = self.controller();
        loop {
            let applied = controller.applied_index();
            for node in self.nodes.values() {
                node.wait_for(applied).await?;
            }
            self.catalogs.of(&controller.image());
            try_join_all(self.nodes.values_mut().map(Node::reconcile)).await?;
            try_join_all(self.nodes.values().map(Node::finish_moves)).await?;
            if controller.applied_index() == applied {
                return Ok(());
            }
        }
    }

    pub(super) async fn stop(&mut self, is_stopped: impl Fn(i32) -> bool) {
        for (id, node) in std::mem::take(&mut self.nodes) {
            if is_stopped(id) {
                node.stop().await;
            } else {
                self.nodes.insert(id, node);
            }
        }
    }

    /// Stops nodes, marks them as dead, and has the others take over their leaderships.
    pub(super) async fn lose(&mut self, lost: &BTreeSet<i32>) -> Result<()> {
        self.stop(|id| lost.contains(&id)).await;
        for id in lost {
            self.controller().set_liveness(*id, true).await?;
        }
        self.settle().await?;
        try_join_all(self.nodes.values().map(|node| node.elect(node.logs.keys()))).await?;
        self.settle().await
    }

    /// Checks by a full scan that every partition is on running nodes in different racks, and that the deltas have given
    /// each node exactly its replicas. Returns the fewest and the most replicas on a node.
    pub(super) fn verify(&self) -> Result<(usize, usize)> {
        let image = self.replica(CONTROLLER).image();
        for placed in image.placements() {
            let racks: BTreeSet<_> = placed.brokers.iter().map(|id| id % self.size.racks).collect();
            let is_stored = placed.members().all(|(id, replica)| {
                self.nodes.get(&id).and_then(|node| node.logs.get(&placed.group))
                    == Some(&replica.epoch())
            });
            if placed.is_moving() || racks.len() != FACTOR || !is_stored {
                return Err(format!("a partition is not healed: {placed:?}").into());
            }
        }
        let held = || self.nodes.values().map(|node| node.logs.len());
        ensure(
            held().sum::<usize>() == FACTOR * image.placements().count(),
            "a node keeps an unassigned replica",
        )?;
        ensure(
            self.catalogs.of(&image) == Catalogs::new(false).of(&image),
            "the catalog differs from the image",
        )?;
        Ok((held().min().unwrap_or(0), held().max().unwrap_or(0)))
    }

    /// Grows the metadata until its log is purged and its snapshot needs several chunks, then adds a node.
    pub(super) async fn join_by_snapshot(&mut self) -> Result<()> {
        let (controller, id) = (self.controller(), self.size.nodes + 1);
        self.stop(|id| !controller.is_voter(id)).await;
        for number in 0..64 {
            let configs = [("padding".to_owned(), "x".repeat(1 << 20))].into();
            controller.set_group_configs(format!("{number}"), BTreeMap::new(), configs).await?;
            controller.trim_log().await?;
            if number > 1 && self.nodes[&CONTROLLER].is_purged() {
                break;
            }
        }
        self.join(id).await?;
        self.settle().await?;
        ensure(self.nodes[&id].is_purged(), "the new node received no snapshot")?;
        let (sent, received) = (controller.image(), self.replica(id).image());
        let is_equal = sent.placements().eq(received.placements())
            && candidates(&sent) == candidates(&received)
            && sent.group_configs() == received.group_configs();
        ensure(is_equal, "the snapshot differs from the image")
    }
}
