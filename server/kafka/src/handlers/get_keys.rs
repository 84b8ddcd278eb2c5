//! GetKeys (10000), version 0, jangbu's own: what is the value of a key? Served for one partition by its leader.
//!
//! Behind Kafka's headers stand messages of `server/base/proto/get.proto`. Clients that do not know the key pass it over in
//! ApiVersions.

use std::sync::Arc;

use prost::Message;

use crate::call::{Call, Refused, Responding};
use jangbu_base::protocol::proto::get::{GetRequest, GetResponse};
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Broker;
use jangbu_broker::lookup;

/// A response below this size takes no memory of others.
const SMALL_BYTES: usize = 16 << 10;

/// Responds to a request.
///
/// # Errors
/// [`Refused`] when it does not decode.
pub(crate) async fn handle(broker: Arc<Broker>, call: Call) -> Result<Responding, Refused> {
    let request = GetRequest::decode(call.body.clone()).map_err(|e| call.malformed(e))?;
    let found = match call.access().check(Operation::Read, Resource::Topic(&request.topic)) {
        Ok(()) => lookup::respond(&broker, request).await,
        Err(code) => {
            let message = "not authorized: the request needs Read on the topic".to_owned();
            GetResponse { error: code.code().into(), message, ..GetResponse::default() }
        }
    };
    let body = found.encode_to_vec();
    let bytes = body.len();
    let response = call.respond_raw([body.into()], call.version)?.with_errors_of(&found);
    drop(found);
    if bytes < SMALL_BYTES {
        return Ok(Responding::Now(Some(response)));
    }
    let reserved = broker.response_memory.reserve(bytes).await;
    Ok(Responding::Now(Some(response.holding(reserved))))
}
