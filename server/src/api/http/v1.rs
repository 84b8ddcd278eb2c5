//! `/api/v1`: the JSON API for records and administration, which is all that the console uses besides `/registry`.
//!
//! Each area declares its handlers once, and both the router and the OpenAPI document are built from that.
//!
//! Invariant: the guard only authenticates; each handler requires the ACLs of the corresponding Kafka API.

pub(crate) mod cluster;
pub(crate) mod configs;
pub(crate) mod context;
mod coordinators;
pub(crate) mod error;
pub(crate) mod extract;
pub(crate) mod groups;
mod openapi;
pub(crate) mod page;
pub(crate) mod parameters;
pub(crate) mod produce;
pub(crate) mod records;
pub(crate) mod security;
pub(crate) mod session;
pub(crate) mod topics;
pub(crate) mod transactions;

use std::sync::Arc;

use tokio_util::task::TaskTracker;
use utoipa_axum::router::OpenApiRouter;

use self::context::Services;
use super::Shared;
use crate::broker::Broker;
use crate::coordinator::Coordinators;

/// What all paths begin with.
pub(super) const PREFIX: &str = "/api/v1";

/// The routes that need an authenticated caller.
pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::default()
        .merge(cluster::routes())
        .merge(configs::routes())
        .merge(groups::routes())
        .merge(produce::routes())
        .merge(records::routes())
        .merge(security::routes())
        .merge(topics::routes())
        .merge(transactions::routes())
}

/// The routes that a caller needs before it has logged in.
pub(super) fn public_routes() -> OpenApiRouter<Shared> {
    session::routes().merge(openapi::routes())
}

/// Starts the API's background tasks, which end when the broker drains.
pub(crate) fn spawn_tasks(
    broker: &Arc<Broker>,
    coordinators: &Arc<Coordinators>,
    services: &Arc<Services>,
    tasks: &TaskTracker,
) {
    if services.settings.no_http_api {
        return;
    }
    let (node, state) = (Arc::clone(broker), Arc::clone(services));
    tasks.spawn(async move { crate::broker::throughput::run(&node, &state.throughput).await });
    let sampled = Arc::clone(coordinators);
    tasks.spawn(async move { sampled.groups.sample_lag().await });
}
