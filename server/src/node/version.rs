//! Brings the metadata of a starting node to a version that this release serves.
//!
//! Invariants:
//! - A node serves, and raises its storage format, only once it has applied [`version::OLDEST`]. Until then, the release that
//!   wrote its data directory can still open it.
//! - That version is committed only while no broker of an earlier release runs, and never with `--hold-version`.
//!
//! Not here: finalizing an upgrade from the previous release (`server/controller/src/version.rs`).

use std::path::Path;
use std::time::Duration;

use jangbu_base::platform::spawn_blocking;
use jangbu_base::protocol::version::{self, PREVIOUS_RELEASE};
use jangbu_controller::{Controller, recovery};
use jangbu_engine::inspect::Store;

use super::error::Error;
use super::opened::Opened;

/// How often a node checks again who leads and who is connected.
const CHECK_EVERY: Duration = Duration::from_millis(100);

/// Refuses `--hold-version` for a data directory whose metadata is too old to be held. Modifies nothing.
///
/// A directory that cannot be read without recovery passes; [`upgrade`] checks again.
pub(super) async fn check_held(dir: &Path) -> Result<(), Error> {
    let dir = dir.to_owned();
    let stored = spawn_blocking(move || recovery::stored_version(&Store::open(&dir).ok()?));
    match stored.await.map_err(|error| Error::Start(error.to_string()))? {
        Some(found) if found < version::OLDEST => Err(cannot_hold(found)),
        _ => Ok(()),
    }
}

/// Refuses metadata that may contain commands this release would skip.
pub(super) fn check_supported(controller: &Controller) -> Result<(), Error> {
    let found = controller.image().metadata_version;
    if found <= version::CURRENT {
        return Ok(());
    }
    Err(Error::Start(format!(
        "the cluster uses metadata version {found}, but this release supports up to {}; \
         install a newer release",
        version::CURRENT
    )))
}

/// What to do, if this node's metadata is from a cluster that cannot be upgraded one broker at a time.
///
/// # Errors
/// The same advice, if a broker runs a release that this one cannot connect to. A node that went on waiting would finalize the
/// upgrade with the next one that is upgraded.
pub(super) fn advice(opened: &Opened, controller: &Controller) -> Result<Option<String>, Error> {
    match (too_old(controller), opened.cluster.peers.obsolete_member()) {
        (Some(found), Some(node)) => Err(beside_older(node, found)),
        (found, _) => Ok(found.map(remedy)),
    }
}

/// Waits for [`version::OLDEST`], which the controller commits, and then raises the storage format. The node must have caught
/// up with the metadata.
pub(super) async fn upgrade(opened: &Opened, controller: &Controller) -> Result<(), Error> {
    while let Some(found) = too_old(controller) {
        if opened.cluster.own().holds_version {
            return Err(cannot_hold(found));
        }
        if let Some(node) = older_peer(opened) {
            return Err(beside_older(node, found));
        }
        if controller.leads() {
            opened.retried(controller.set_version(version::OLDEST).await)?;
        } else {
            opened.status.wait_for("the controller to raise the metadata version".to_owned());
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }
    let engine = opened.engine.clone();
    let raised = spawn_blocking(move || engine.raise_format()).await;
    Ok(raised.map_err(|error| Error::Start(error.to_string()))??)
}

/// The metadata version, if it is below the oldest that this release serves. A node without metadata has none.
fn too_old(controller: &Controller) -> Option<u32> {
    let image = controller.image();
    let is_too_old = !image.cluster_id.is_empty() && image.metadata_version < version::OLDEST;
    is_too_old.then_some(image.metadata_version)
}

fn older_peer(opened: &Opened) -> Option<i32> {
    let states = opened.cluster.peers.states().borrow().clone();
    let previous = states.iter().find(|(_, peer)| peer.alive && peer.version < version::CURRENT);
    previous.map(|(id, _)| *id).or(opened.cluster.peers.obsolete_member())
}

fn remedy(found: u32) -> String {
    format!(
        "the cluster has metadata version {found}, but this release needs {}: either stop every \
         broker and start them on this release without --hold-version, or start this one on its \
         former release, upgrade the cluster to {PREVIOUS_RELEASE} and run `jangbu cluster finalize`",
        version::OLDEST
    )
}

fn beside_older(node: i32, found: u32) -> Error {
    Error::Start(format!("node {node} runs an earlier release; {}", remedy(found)))
}

fn cannot_hold(found: u32) -> Error {
    Error::Start(format!("--hold-version cannot be used; {}", remedy(found)))
}
