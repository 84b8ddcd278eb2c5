//! Waits for the reply to a request that a shard has accepted.

use kafka_protocol::ResponseError;
use tokio::sync::oneshot;

use super::effects::Reply;
use jangbu_boxed::boxed;
use jangbu_broker::Broker;

/// The response to a request that waits.
///
/// # Errors
/// `NOT_COORDINATOR` when this node ceases to coordinate, or stops.
#[boxed]
pub async fn reply(
    broker: &Broker,
    waits: oneshot::Receiver<Reply>,
) -> Result<Reply, ResponseError> {
    let clients = broker.clients();
    tokio::select! {
        biased;
        reply = waits => reply.map_err(|_| ResponseError::NotCoordinator),
        () = clients.cancelled() => Err(ResponseError::NotCoordinator),
    }
}

/// Waits until something is stored.
///
/// # Errors
/// Why it is not.
#[boxed]
pub async fn stored(broker: &Broker, waits: oneshot::Receiver<Reply>) -> Result<(), ResponseError> {
    match reply(broker, waits).await? {
        Reply::Stored(result) => result,
        _ => Err(ResponseError::UnknownServerError),
    }
}
