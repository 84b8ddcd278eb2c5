//! Registry requests from the node's own process, which acts as a super user and needs no port.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Weak;

use bytes::Bytes;
use jangbu_links::in_process::{Halves, InProcess, Reply};
use serde_json::json;

use super::routes::{self, Route};
use crate::status::Status;
use jangbu_base::security::principal::{Caller, Principal};
use jangbu_boxed::boxed;
use jangbu_coordinator::schemas::{Code, Error, Request};

/// The status and body of the response to a request for a URL under `/registry`.
#[boxed]
pub async fn call_registry(node: &Status, method: &str, url: &str, body: Bytes) -> (u16, Bytes) {
    call(node, (method, url, body), false).await
}

/// The registry as a cluster link writes to it: its registrations are imports.
pub struct LinkRegistry(pub Weak<Status>);

impl InProcess for LinkRegistry {
    fn connect(&self) -> Reply<'_, io::Result<Halves>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }

    fn verify_password<'a>(&'a self, _: &'a str, _: &'a str) -> Reply<'a, Option<bool>> {
        Box::pin(async { None })
    }

    fn registry<'a>(
        &'a self,
        method: &'a str,
        url: &'a str,
        body: Bytes,
    ) -> Reply<'a, (u16, Bytes)> {
        Box::pin(async move {
            let Some(node) = self.0.upgrade() else { return (503, Bytes::new()) };
            call(&node, (method, url, body), true).await
        })
    }
}

async fn call(node: &Status, request: (&str, &str, Bytes), is_link: bool) -> (u16, Bytes) {
    match respond(node, request, is_link).await {
        Ok(body) => (200, body),
        Err(error) => {
            let body = json!({"error_code": error.code, "message": error.message});
            (super::status(&error).as_u16(), body.to_string().into())
        }
    }
}

async fn respond(
    node: &Status,
    (method, url, body): (&str, &str, Bytes),
    is_link: bool,
) -> Result<Bytes, Error> {
    let (Ok(method), Ok(url)) = (method.parse(), url.parse()) else {
        return Err(Code::BadRequest.error("invalid method or URL"));
    };
    let (Some(broker), Some(coordinators)) = (node.broker(), node.coordinators()) else {
        return Err(Code::NoLeader.error("the node is not running"));
    };
    let caller = Caller { principal: Principal::node(), host: Ipv4Addr::LOCALHOST.into() };
    match routes::route(&method, &url, &body)? {
        Route::Call(mut request) => {
            if let Request::Register { candidate, .. } = &mut *request {
                candidate.is_copy = is_link;
            }
            coordinators.schemas.call_as(&broker.access(&caller), *request).await
        }
        Route::ClusterId => Ok(super::cluster_id(broker).into()),
        Route::Constant(text) => Ok(text.into()),
    }
}
