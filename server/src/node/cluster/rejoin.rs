//! What an empty, salvaged or outdated node does to become a member again under its id.
//!
//! ```text
//! the controller renews its replicas → store the generation → catch up with the metadata → start the partitions
//! ```
//!
//! Invariants:
//! - No replica that may have forgotten something starts under its old epoch. After a crash the renewal is repeated.
//! - No partition is started or deleted before the local metadata includes the renewal.
//!
//! Not here: the request (`join.rs`), the controller's decision (`admit.rs`), a majority of outdated nodes (`resume.rs`).

use std::sync::Arc;
use std::time::Duration;

use super::{Cluster, METADATA_EPOCH, Standing};
use crate::node::error::Error;
use jangbu_base::config::Role;
use jangbu_broker::tasks::conflicts::displaced;
use jangbu_controller::{Controller, METADATA};

/// Epochs of the metadata replica per generation. An empty node cannot know which ones its predecessor has used.
const EPOCHS_PER_GENERATION: u32 = 1 << 12;

const PAUSE: Duration = Duration::from_millis(100);
/// How many pauses a first node waits for a former peer, which dials it twice a second.
const EXPECTING_PAUSES: u32 = 15;

impl Cluster {
    /// Joins through every node that the arguments or the data directory name.
    pub(super) async fn rejoin(self: &Arc<Self>) -> Result<Standing, Error> {
        let stored = self.directory.nodes()?.unwrap_or_default();
        let mut addresses: Vec<_> =
            self.role.nodes().into_values().chain(stored.into_values()).collect();
        if let Role::Joiner(address) = &self.role {
            addresses.push(address.clone());
        }
        addresses.sort();
        addresses.dedup();
        self.join(addresses).await
    }

    /// An empty node that names no other: rejoins if a member of a cluster calls it, and otherwise becomes a cluster of one.
    pub(super) async fn rejoin_if_expected(self: &Arc<Self>) -> Result<Standing, Error> {
        for _ in 0..EXPECTING_PAUSES {
            tokio::time::sleep(PAUSE).await;
            if let Some(address) = self.peers.expected_by() {
                jangbu_log::warn!(
                    address,
                    "the data directory is empty, but a cluster expects this node; rejoining it"
                );
                return self.join(vec![address]).await;
            }
        }
        jangbu_log::info!(
            "forming a new cluster; to return to an existing one instead, start with --join and a new data directory"
        );
        self.directory.alone(self.own.node)
    }

    /// Stores what the controller has granted. The metadata replica keeps its log, under a new epoch.
    pub(super) fn store_admission(
        &self,
        standing: &Standing,
        generation: u32,
    ) -> Result<(), Error> {
        let engine = &self.directory.engine;
        if self.directory.is_outdated()? && generation > self.peers.generation().saturating_add(1) {
            displaced::mark(engine)?;
        }
        if generation > 0 {
            let epoch = generation.checked_mul(EPOCHS_PER_GENERATION);
            let epoch =
                epoch.ok_or_else(|| Error::Start("the node has rejoined too often".to_owned()))?;
            if engine.replica(METADATA).is_some() {
                match engine.renumber(METADATA, epoch) {
                    Err(jangbu_engine::Error::Corrupt { .. }) => engine.delete(METADATA)?,
                    renumbered => renumbered?,
                }
            }
            engine.set_node_value(METADATA_EPOCH, &epoch.to_be_bytes())?;
            self.directory.set_generation(generation)?;
            self.peers.set_generation(generation);
        }
        self.directory.settle(standing)?;
        self.directory.clear_marks()
    }

    /// Waits until the metadata replica has replaced its predecessor.
    ///
    /// # Errors
    /// [`Error::Engine`].
    pub(crate) async fn renew(&self, controller: &Controller) -> Result<(), Error> {
        // Only a node without peers gets here with the mark, and it has no votes to forget.
        if self.directory.must_rejoin()? {
            self.directory.clear_marks()?;
        }
        while controller.replica().epoch() > 0 && !controller.is_renewed() && !controller.leads() {
            self.status.wait_for("the metadata replica to become a voter".to_owned());
            tokio::time::sleep(PAUSE).await;
        }
        let replicas = controller.image().renewals_of(controller.broker());
        if replicas > 0 {
            jangbu_log::info!(replicas, "renewing replicas; they vote once they have caught up");
        }
        Ok(())
    }
}
