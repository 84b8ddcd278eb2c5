//! ManageBackup (10003), version 0, a jangbu extension: the jobs of `jangbu backup` and `jangbu topic restore`.
//!
//! Not here: their authorization and their work (`server/backup/src/admin.rs`).

use std::sync::Arc;

use prost::Message;

use crate::call::{Call, Refused, Responding};
use jangbu_base::protocol::proto::admin::{BackupRequest, BackupResponse};
use jangbu_broker::Broker;

/// A job keeps its request, which holds at most two topic names.
const REQUEST_BYTES_MAX: usize = 64 << 10;

/// # Errors
/// [`Refused`] if the body is malformed.
pub(crate) async fn handle(_: Arc<Broker>, call: Call) -> Result<Responding, Refused> {
    if call.body.len() > REQUEST_BYTES_MAX {
        return Err(call.malformed("the request is too large"));
    }
    let request =
        BackupRequest::decode(call.body.clone()).map_err(|error| call.malformed(error))?;
    let response = call.backups().manage(call.access(), request).await;
    let response = response.unwrap_or_else(|refusal| BackupResponse {
        error_code: refusal.code.code().into(),
        error_message: Some(refusal.message).filter(|message| !message.is_empty()),
        ..BackupResponse::default()
    });
    Ok(Responding::Now(Some(call.respond_raw([response.encode_to_vec().into()], call.version)?)))
}
