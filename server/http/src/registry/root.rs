//! The port of `--registry-listen`, for clients that drop the path of a registry URL.
//!
//! Its requests get the prefix `/registry` and then take the way of all others, so they reach nothing else and pass the same
//! guard. `clients.rs` gives both ports one TLS configuration and one connection limit.

use std::sync::atomic::Ordering;

use axum::Router;
use axum::extract::{ConnectInfo, Request};
use axum::http::StatusCode;
use axum::middleware::map_request;

use crate::clients::Source;

pub(crate) fn around(routes: Router) -> Router {
    Router::new().fallback_service(routes).layer(map_request(add_prefix))
}

async fn add_prefix(
    ConnectInfo(source): ConnectInfo<Source>,
    mut request: Request,
) -> Result<Request, StatusCode> {
    if source.0.is_for_registry.load(Ordering::Relaxed) {
        let target = request.uri().path_and_query().map_or("/", |target| target.as_str());
        *request.uri_mut() =
            format!("/registry{target}").parse().map_err(|_| StatusCode::URI_TOO_LONG)?;
    }
    Ok(request)
}
