//! StreamsGroupHeartbeat (88), versions 0 and 1: joining, staying in and leaving a streams group (KIP-1071).

use std::sync::Arc;

use crate::call::{Call, Refused, Responding};
use jangbu_broker::Broker;
use jangbu_coordinator::groups::streams::StreamsBeat;
use jangbu_wire::messages::StreamsGroupHeartbeatResponse;

/// # Errors
/// [`Refused`] when the request does not decode.
pub(crate) async fn handle(_broker: Arc<Broker>, call: Call) -> Result<Responding, Refused> {
    let beat = StreamsBeat {
        request: call.decode_message()?,
        version: call.version,
        client_id: call.client().to_owned(),
        client_host: call.client_host.to_string(),
    };
    let response = call.groups().streams_heartbeat(call.access(), beat).await;
    call.respond_message(&response.unwrap_or_else(|refusal| StreamsGroupHeartbeatResponse {
        error_code: refusal.code.code(),
        error_message: Some(refusal.message),
        status: Some(Vec::new()),
        ..StreamsGroupHeartbeatResponse::default()
    }))
}
