//! The HTTP port: `/healthz` (the process lives), `/readyz` (it can serve), `/metrics` (Prometheus),
//! keys (`keys.rs`), the schema registry (`registry.rs`), the JSON API (`v1.rs`), the REST Proxy API
//! (`proxy.rs`), the Iceberg catalog (`iceberg.rs`) and the console (`console.rs`), for a bounded number of clients (`clients.rs`).
//!
//! `routes.rs` lists the routes with their access rules, which `guard.rs` enforces.

#![allow(
    missing_docs,
    missing_debug_implementations,
    rustdoc::private_intra_doc_links,
    reason = "internal to the server"
)]

mod authenticate;
mod body;
mod clients;
mod connections;
mod console;
mod credentials;
mod guard;
mod handshake;
mod iceberg;
mod keys;
mod metrics;
mod origin;
mod prefix;
mod proxy;
mod registry;
pub mod relay;
mod routes;
pub mod status;
mod upload;
pub mod v1;

use std::sync::Arc;

use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use self::clients::{Clients, Source};
use self::origin::Origins;
pub use self::registry::local::{LinkRegistry, call_registry};
pub use self::registry::offline as registry_checks;
use self::upload::Uploads;
use crate::status::Status;
use jangbu_base::platform::net::TcpListener;
use jangbu_boxed::boxed;
use jangbu_broker::survey;

/// Administrative changes that run at the same time; further ones wait. It exceeds the connection limit, so that only changes
/// whose clients have left can reach it, and slow bodies cannot.
const CHANGES_MAX: usize = 1024;

#[derive(Debug, Clone)]
struct Shared {
    status: Arc<Status>,
    draining: CancellationToken,
    uploads: Uploads,
    origins: Arc<Origins>,
    changes: Arc<Semaphore>,
}

/// Serves until the node drains, also while it is not ready yet. `names` are its advertised addresses, and `request_bytes` is its
/// memory for requests.
#[boxed]
pub async fn run(
    status: Arc<Status>,
    listener: TcpListener,
    registry_listener: Option<TcpListener>,
    mut names: Vec<String>,
    request_bytes: usize,
    draining: CancellationToken,
) {
    let has_registry_port = registry_listener.is_some();
    let clients = Clients::new(listener, registry_listener, Arc::clone(status.security()));
    names.extend_from_slice(&status.services().settings.http_allowed_hosts);
    let shared = Shared {
        origins: Arc::new(Origins::new(&names, status.security().config.http_tls)),
        status,
        draining: draining.clone(),
        uploads: Uploads::new(request_bytes),
        changes: Arc::new(Semaphore::new(CHANGES_MAX)),
    };
    let routes = routes::router(shared);
    let routes = if has_registry_port { registry::root::around(routes) } else { routes };
    let routes = routes.layer(axum::middleware::from_fn(guard::contain_panic));
    let routes = routes.into_make_service_with_connect_info::<Source>();
    let serving = axum::serve(clients, routes).with_graceful_shutdown(draining.cancelled_owned());
    if let Err(error) = serving.await {
        jangbu_log::error!(%error, "the HTTP server failed");
    }
}

async fn readyz(State(shared): State<Shared>) -> (StatusCode, String) {
    let unavailable = |text| (StatusCode::SERVICE_UNAVAILABLE, text);
    let stops = shared.status.broker().is_some_and(|broker| broker.is_stopping());
    if stops || shared.draining.is_cancelled() {
        return unavailable("draining\n".to_owned());
    }
    if let Some(advice) =
        shared.status.broker().and_then(|broker| broker.controller.lost_majority())
    {
        return unavailable(format!("{advice}\n"));
    }
    let advice = shared.status.broker().and_then(|broker| broker.recovery_advice());
    let advice = advice.map(|advice| advice + "\n").unwrap_or_default();
    match shared.status.waiting() {
        Some(what) => unavailable(format!("waiting for {what}\n{advice}")),
        None => {
            // It serves all the same.
            let warnings = shared.status.broker().map(|broker| broker.compaction.warnings());
            (StatusCode::OK, format!("ready\n{advice}{}", warnings.unwrap_or_default()))
        }
    }
}

/// As [`readyz`], but only once all the node's replicas have started and caught up.
async fn readyz_replicas(State(shared): State<Shared>) -> (StatusCode, String) {
    let ready = readyz(State(shared.clone())).await;
    if ready.0.is_success() && !shared.status.has_all_replicas() {
        return (StatusCode::SERVICE_UNAVAILABLE, "waiting for its replicas to start\n".to_owned());
    }
    if ready.0.is_success()
        && let Some(broker) = shared.status.broker()
        && let Some(what) = survey::catching_up(broker).await
    {
        return (StatusCode::SERVICE_UNAVAILABLE, format!("waiting for {what}\n"));
    }
    ready
}

async fn show_metrics(State(shared): State<Shared>) -> impl IntoResponse {
    let content_type = [(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")];
    let Some(broker) = shared.status.broker().cloned() else {
        return (StatusCode::SERVICE_UNAVAILABLE, content_type, String::new());
    };
    match metrics::scrape(broker, shared.status.coordinators()).await {
        Ok(page) => (StatusCode::OK, content_type, page),
        Err(error) => {
            jangbu_log::error!(%error, "failed to collect metrics");
            (StatusCode::INTERNAL_SERVER_ERROR, content_type, String::new())
        }
    }
}
