//! Decides whether a node salvages a damaged store by itself, and removes the quarantined files once the node is whole again.
//!
//! Not here: the salvage (`jangbu_engine::inspect`), resuming its logs (`consensus/recovery/repaired.rs`), renewing its replicas.

use std::sync::Arc;
use std::time::Duration;

use jangbu_engine::inspect;

use crate::node::error::Error;
use jangbu_base::config::{Config, Role, parse_nodes};
use jangbu_base::platform::spawn_blocking;
use jangbu_broker::Broker;

const CHECK_EVERY: Duration = Duration::from_secs(5);

/// Whether the data directory is that of a node with peers. The flags count only if the directory no longer says.
pub(super) fn has_peers(config: &Config) -> Result<bool, Error> {
    let (dir, role) = (&config.data, config.role()?);
    let is_configured = matches!(role, Role::Joiner(_)) || role.nodes().len() > 1;
    Ok(match inspect::identity_value(dir, "cluster.nodes") {
        Some(nodes) => parse_nodes(&String::from_utf8_lossy(&nodes)).is_ok_and(|all| all.len() > 1),
        None => is_configured && inspect::identity_value(dir, "node.id").is_none(),
    })
}

/// Runs until the quarantine is removed, if there is one, or the node drains.
pub(super) async fn release_quarantine(broker: Arc<Broker>) {
    while broker.engine.has_quarantine() {
        tokio::select! {
            () = broker.draining.cancelled() => return,
            () = tokio::time::sleep(CHECK_EVERY) => {}
        }
        if !is_whole(&broker) {
            continue;
        }
        let engine = broker.engine.clone();
        match spawn_blocking(move || engine.release_quarantine()).await {
            Ok(Ok(())) => {
                jangbu_log::info!("the node is whole again; removed the quarantined files")
            }
            Ok(Err(error)) => jangbu_log::warn!(%error, "cannot remove the quarantined files"),
            Err(_) => return,
        }
    }
}

/// Whether every replica runs, has caught up and can read all of its log.
fn is_whole(broker: &Broker) -> bool {
    broker.engine.damaged().is_empty()
        && broker.replicas.fenced_count() == 0
        && broker.controller.image().renewals_of(broker.id()) == 0
}
