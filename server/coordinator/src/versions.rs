//! Refuses features that the cluster's metadata version does not allow yet.

use std::time::Duration;

use jangbu_boxed::boxed;
use jangbu_broker::Broker;
use kafka_protocol::ResponseError;
use tokio::time::timeout;

/// The metadata version of a new cluster rises a moment after its last broker connects.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Checks that the metadata version is `needed` for `features`, and waits briefly if it is about to be.
///
/// # Errors
/// `UNSUPPORTED_VERSION` while an upgrade is unfinished or held; `COORDINATOR_NOT_AVAILABLE` if only the controller is late.
#[boxed]
pub async fn require(
    broker: &Broker,
    needed: u32,
    features: &str,
) -> Result<(), (ResponseError, String)> {
    let is_enabled = || broker.controller.image().metadata_version >= needed;
    if is_enabled() {
        return Ok(());
    }
    let mut changes = broker.controller.changes();
    let raised = async { while !is_enabled() && changes.changed().await.is_ok() {} };
    let is_held = broker.peers.version_holder().is_some();
    if !is_held && timeout(TIMEOUT, raised).await.is_ok() && is_enabled() {
        return Ok(());
    }
    Err(match broker.lacking(needed) {
        Some(id) => (
            ResponseError::UnsupportedVersion,
            format!(
                "{features} need metadata version {needed}, but broker {id} is down, holds the version or runs an \
                 older release; upgrade every broker, then run `jangbu cluster finalize`"
            ),
        ),
        None => (
            ResponseError::CoordinatorNotAvailable,
            format!("{features} need metadata version {needed}, which is not in effect yet"),
        ),
    })
}
