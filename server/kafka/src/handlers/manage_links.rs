//! ManageLinks (10005), version 0, a jangbu extension: the requests of `jangbu link`.
//!
//! Not here: their authorization and their work (`server/links/src/admin.rs`).

use std::sync::Arc;

use prost::Message;

use crate::call::{Call, Refused, Responding};
use jangbu_base::protocol::proto::links::Response;
use jangbu_broker::Broker;

/// # Errors
/// [`Refused`] if the body is malformed.
pub(crate) async fn handle(_: Arc<Broker>, call: Call) -> Result<Responding, Refused> {
    let request =
        jangbu_links::decode_request(&call.body).map_err(|error| call.malformed(error))?;
    let response = call.links().manage(call.access(), request).await;
    let response = response.unwrap_or_else(|refusal| Response {
        error_code: refusal.code.code().into(),
        error_message: Some(refusal.message).filter(|message| !message.is_empty()),
        ..Response::default()
    });
    Ok(Responding::Now(Some(call.respond_raw([response.encode_to_vec().into()], call.version)?)))
}
