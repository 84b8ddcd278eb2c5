//! `/tables`: the status of the Iceberg tables that the brokers keep.
//!
//! Not here: the catalog for query engines (`iceberg.rs`).

use std::time::Duration;

use bytes::Bytes;
use jangbu_broker::tables;
use jangbu_diagnostics::table::{TableStatus, merge};
use serde::{Deserialize, Serialize};
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::context::{Context, catch_up};
use super::error::ApiError;
use super::extract::{Json, Query};
use super::page::{Page, Paging};
use crate::Shared;
use crate::relay::Operation;

const TIMEOUT: Duration = Duration::from_secs(3);

pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::default().routes(routes!(list_tables))
}

/// Asks a broker for its report on the tables.
#[derive(Debug, Clone, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ReadTables {
    /// Only the table of this topic.
    topic: Option<String>,
}

/// List the Iceberg tables that the brokers keep.
///
/// Topics without Describe are left out.
#[utoipa::path(get, path = "/tables", operation_id = "list_tables", tag = "topics",
    params(ReadTables, Paging),
    responses((status = 200, description = "The tables, by topic", body = Page<TableStatus>)))]
async fn list_tables(
    context: Context,
    Query(wanted): Query<ReadTables>,
    Query(paging): Query<Paging>,
) -> Result<Json<Page<TableStatus>>, ApiError> {
    catch_up(&context.broker).await;
    // Without tables, the other brokers may be of a release that lacks the operation.
    let (reports, warnings) = if wanted.report(&context).is_empty() {
        Default::default()
    } else {
        context.call_all(wanted, TIMEOUT).await
    };
    Ok(Json(paging.page(merge(reports), warnings)?))
}

impl ReadTables {
    fn report(&self, context: &Context) -> Vec<TableStatus> {
        let mut report = tables::report(&context.broker, &context.access);
        report.retain(|table| self.topic.as_ref().is_none_or(|topic| *topic == table.topic));
        report
    }
}

impl Operation for ReadTables {
    const NAME: &'static str = "read_tables";
    type Output = Vec<TableStatus>;

    async fn run(self, context: Context, _: Bytes) -> Result<(Self::Output, Bytes), ApiError> {
        Ok((self.report(&context), Bytes::new()))
    }
}
