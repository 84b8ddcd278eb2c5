//! Moves the controller role away from a node that cannot use the store, since only the controller commits uploads.
//!
//! The role moves only from a node that fails a probe to one that passes it, so an outage of the store itself moves nothing.

use jangbu_base::protocol::proto::backup::request::Kind;
use jangbu_base::protocol::proto::backup::response::Kind as Reply;
use jangbu_base::protocol::proto::backup::{Begin, Begun};
use jangbu_remote::names;
use jangbu_remote::proto::extent;
use tokio::time::timeout;

use super::{STEP_TIMEOUT, STORE_WAIT};
use crate::{Backups, no_store};

impl Backups {
    pub(crate) async fn hand_over_if_cut_off(&self) {
        let (controller, nodes) = (&self.broker.controller, self.nodes());
        if nodes.len() < 2 || !controller.leads() {
            return;
        }
        // Without a fingerprint, it begins no round.
        let probe = Begin { manifest: self.known_status().manifest, fingerprint: Vec::new() };
        let mut able =
            self.call_all(0, &nodes, Kind::Begin(probe), STORE_WAIT + STEP_TIMEOUT).await;
        able.retain(
            |_, reply| matches!(reply, Ok(Reply::Begun(begun)) if *begun == Begun::default()),
        );
        if !able.is_empty() && !able.contains_key(&self.broker.id()) {
            jangbu_log::warn!(
                "this node cannot use the object store; handing over the controller role"
            );
            controller.hand_over(|node| able.contains_key(&node), STEP_TIMEOUT).await;
        }
    }

    /// Checks that this node's store has the newest manifest, which is at least `manifest`, and accepts a write.
    pub(super) async fn probe(&self, manifest: u64) -> Result<(), String> {
        let store = self.broker.store.as_ref().ok_or_else(|| no_store(self.broker.id()))?;
        let manifest = manifest.max(self.known_status().manifest);
        let probing = async {
            if manifest > 0 {
                store.size(&names::manifest(manifest)).await?;
            }
            // If it stays, the collector takes it for an orphan.
            let name = names::data(extent::Kind::Page, names::new_id(manifest));
            store.create(&name, "probe").await?;
            store.discard(&name).await
        };
        let probed = timeout(STORE_WAIT, probing).await.map_err(|error| error.to_string())?;
        probed.map_err(|error| error.to_string())
    }
}
