//! What the handlers of group APIs share: finding the groups' shard, waiting for what comes later, strings.

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;
use tokio::sync::oneshot;

use crate::api::kafka::call::Call;
use crate::broker::Broker;
use crate::coordinator::groups::effects::Reply;
use crate::coordinator::groups::{Caller, Shard};

/// The shard of a group whose name may not be empty.
///
/// # Errors
/// `INVALID_GROUP_ID`, `COORDINATOR_NOT_AVAILABLE`, `NOT_COORDINATOR`.
pub(super) fn shard(call: &Call, group: &str) -> Result<Shard, ResponseError> {
    if group.is_empty() {
        return Err(ResponseError::InvalidGroupId);
    }
    call.groups().shard(group)
}

/// What a request that waits is answered.
///
/// # Errors
/// `NOT_COORDINATOR` when this node ceases to coordinate, or stops.
pub(super) async fn reply(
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
pub(super) async fn stored(
    broker: &Broker,
    waits: oneshot::Receiver<Reply>,
) -> Result<(), ResponseError> {
    match reply(broker, waits).await? {
        Reply::Stored(result) => result,
        Reply::Joined(_) | Reply::Synced(_) | Reply::Heard(_) => {
            Err(ResponseError::UnknownServerError)
        }
    }
}

/// Who calls, as a request says it.
pub(super) fn caller(member: &StrBytes, instance: Option<&StrBytes>, generation: i32) -> Caller {
    Caller {
        member_id: member.to_string(),
        instance: instance.map(ToString::to_string),
        generation,
    }
}

/// The number of an error, 0 for none.
pub(super) fn code(result: Result<(), ResponseError>) -> i16 {
    result.err().map_or(0, |code| code.code())
}

/// A string of an answer.
pub(super) fn text(text: impl Into<String>) -> StrBytes {
    StrBytes::from_string(text.into())
}
