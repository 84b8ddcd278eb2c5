//! `/api/v1`: the JSON API for records and administration, which is all that the console uses besides `/registry`.
//!
//! Each area declares its handlers once, and both the router and the OpenAPI document are built from that.
//!
//! Invariant: the guard only authenticates; each handler requires the ACLs of the corresponding Kafka API.

mod advice;
pub mod cluster;
pub mod configs;
pub(crate) mod context;
mod conversions;
mod coordinators;
pub mod error;
mod expected;
pub(crate) mod extract;
pub mod groups;
pub(crate) mod load;
mod openapi;
pub(crate) mod page;
pub(crate) mod parameters;
pub(crate) mod produce;
pub(crate) mod records;
pub mod security;
pub(crate) mod session;
pub(crate) mod tables;
pub mod topics;
pub mod transactions;
mod typed;

use std::sync::Arc;

use tokio_util::task::TaskTracker;
use utoipa_axum::router::OpenApiRouter;

use self::context::{Context, Services};
pub use self::records::erasure;
use super::Shared;
use jangbu_base::platform;
use jangbu_broker::Broker;
use jangbu_coordinator::Coordinators;

/// What all paths begin with.
pub(super) const PREFIX: &str = "/api/v1";

/// The routes that need an authenticated caller.
pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::default()
        .merge(cluster::routes())
        .merge(configs::routes())
        .merge(groups::routes())
        .merge(load::routes())
        .merge(produce::routes())
        .merge(records::routes())
        .merge(security::routes())
        .merge(tables::routes())
        .merge(topics::routes())
        .merge(transactions::routes())
}

/// The routes that a caller needs before it has logged in.
pub(super) fn public_routes() -> OpenApiRouter<Shared> {
    session::routes().merge(openapi::routes())
}

/// Starts the API's background tasks, which end when the broker drains.
pub fn spawn_tasks(
    broker: &Arc<Broker>,
    coordinators: &Arc<Coordinators>,
    services: &Arc<Services>,
    tasks: &TaskTracker,
) {
    let context = Context::anonymous(broker, coordinators, services);
    produce::dead_letters::install(context.clone());
    tasks.spawn(platform::task(session::publish::retry(context)));
    if services.settings.no_http_api {
        return;
    }
    let (node, state) = (Arc::clone(broker), Arc::clone(services));
    tasks.spawn(platform::task(async move {
        jangbu_broker::throughput::run(&node, &state.throughput).await
    }));
    let sampled = Arc::clone(coordinators);
    tasks.spawn(platform::task(
        async move { sampled.groups.sample_lag(&sampled.shares.store).await },
    ));
}
