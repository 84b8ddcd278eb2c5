//! Diagnose (10007), version 0, a jangbu extension: the lag in seconds of this node's groups, the status of its tables, or a sample of its load.
//!
//! The request and the response are the JSON of `server/diagnostics/src/lib.rs`.

use std::sync::Arc;

use jangbu_broker::topics::Refusal;
use jangbu_broker::{Broker, load, tables};
use jangbu_diagnostics::{Failure, Request, Response};
use serde::Serialize;

use crate::call::{Call, Refused, Responding};

/// Holds the longest group id.
const REQUEST_BYTES_MAX: usize = 256 << 10;

/// # Errors
/// [`Refused`] if the body is malformed.
pub(crate) async fn handle(broker: Arc<Broker>, call: Call) -> Result<Responding, Refused> {
    if call.body.len() > REQUEST_BYTES_MAX {
        return Err(call.malformed("the request is too large"));
    }
    let (access, coordinators) = (call.access(), call.coordinators());
    let body = match serde_json::from_slice(&call.body).map_err(|error| call.malformed(error))? {
        Request::Group(id) => {
            encode(coordinators.group_lag(access, &id).await.map_err(|code| Refusal::new(code, "")))
        }
        Request::Groups => encode(Ok(coordinators.group_lags(access).await)),
        Request::Load(sampling) => encode(load::sample(&broker, access, sampling).await),
        Request::Tables => encode(Ok(tables::report(&broker, access))),
    };
    let body = body.map_err(|error| call.unencodable(error))?;
    Ok(Responding::Now(Some(call.respond_raw([body.into()], call.version)?)))
}

fn encode<T: Serialize>(result: Result<T, Refusal>) -> serde_json::Result<Vec<u8>> {
    let response: Response<T> =
        result.map_err(|refusal| Failure { code: refusal.code.code(), message: refusal.message });
    serde_json::to_vec(&response)
}
