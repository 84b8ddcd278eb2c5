//! Registry requests from the node's own process, which acts as a super user and needs no port.

use std::net::Ipv4Addr;

use bytes::Bytes;
use serde_json::json;

use super::routes::{self, Route};
use crate::status::Status;
use jangbu_base::security::principal::{Caller, Principal};
use jangbu_boxed::boxed;
use jangbu_coordinator::schemas::{Code, Error};

/// The status and body of the response to a request for a URL under `/registry`.
#[boxed]
pub async fn call_registry(node: &Status, method: &str, url: &str, body: Bytes) -> (u16, Bytes) {
    match respond(node, method, url, body).await {
        Ok(body) => (200, body),
        Err(error) => {
            let body = json!({"error_code": error.code, "message": error.message});
            (super::status(&error).as_u16(), body.to_string().into())
        }
    }
}

async fn respond(node: &Status, method: &str, url: &str, body: Bytes) -> Result<Bytes, Error> {
    let (Ok(method), Ok(url)) = (method.parse(), url.parse()) else {
        return Err(Code::BadRequest.error("invalid method or URL"));
    };
    let (Some(broker), Some(coordinators)) = (node.broker(), node.coordinators()) else {
        return Err(Code::NoLeader.error("the node is not running"));
    };
    let caller = Caller { principal: Principal::node(), host: Ipv4Addr::LOCALHOST.into() };
    match routes::route(&method, &url, &body)? {
        Route::Call(request) => {
            coordinators.schemas.call_as(&broker.access(&caller), *request).await
        }
        Route::ClusterId => Ok(super::cluster_id(broker).into()),
        Route::Constant(text) => Ok(text.into()),
    }
}
