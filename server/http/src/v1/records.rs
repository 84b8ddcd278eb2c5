//! Reading records: pages, the live tail, searches and the history of a key.
//!
//! The contacted node keeps a [`cursor`] and asks each leader once per round (`relay.rs`). Leaders read, filter and render
//! (`leader.rs`), so only the records that the client gets cross the network.
//!
//! Invariant: a cursor is all the state of a read, so any node can continue it.

mod chunk;
mod cursor;
pub mod erasure;
mod events;
mod filter;
mod history;
pub(super) mod keys;
pub(crate) mod leader;
mod merge;
mod params;
mod payload;
mod read;
mod reader;
mod relay;
mod rounds;
mod search;
mod step;
mod tail;
pub(crate) mod workers;

use utoipa::OpenApi;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::Shared;

/// The data of events, to which no response schema refers.
#[derive(OpenApi)]
#[openapi(components(schemas(events::StreamWarning, search::SearchEnd, search::SearchProgress)))]
struct EventSchemas;

pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::with_openapi(EventSchemas::openapi())
        .routes(routes!(read::read))
        .routes(routes!(tail::tail))
        .routes(routes!(search::search))
        .routes(routes!(history::history))
        .routes(routes!(erasure::preview_key_deletion))
        .routes(routes!(erasure::delete_key))
}
