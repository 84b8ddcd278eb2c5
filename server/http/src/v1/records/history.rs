//! `GET /topics/{topic}/history`: the committed records of one key, newest first, through the key index.

use axum::response::Response;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::{IntoParams, ToSchema};

use super::cursor::{Cursor, Direction, Position};
use super::params::{self, KeyParams, ViewParams};
use super::payload::RecordView;
use super::read::{Page, page, respond};
use crate::v1::context::Context;
use crate::v1::error::ApiError;
use crate::v1::extract::{Path, Query};

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct HistoryParams {
    /// The most records to return. The default is 100.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<usize>,
}

/// The records of a key.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct History {
    /// Newest first, tombstones included.
    #[schema(value_type = Vec<RecordView>)]
    records: Vec<Box<RawValue>>,
    /// Whether the key has older records.
    has_more: bool,
    /// A partition that is named here may hold newer records.
    warnings: Vec<String>,
}

/// Read the history of a key
#[utoipa::path(
    get,
    path = "/topics/{topic}/history",
    operation_id = "read_key_history",
    tag = "records",
    params(("topic" = String, Path), KeyParams, HistoryParams, ViewParams),
    responses((status = 200, description = "The records of the key", body = History)),
)]
pub(super) async fn history(
    context: Context,
    Path(name): Path<String>,
    Query(key): Query<KeyParams>,
    Query(size): Query<HistoryParams>,
    Query(view): Query<ViewParams>,
) -> Result<Response, ApiError> {
    let topic = params::readable(&context, &name).await?;
    let forms = key.forms(&context).await?;
    if forms.is_empty() {
        return Err(ApiError::invalid("key or key_base64 is required"));
    }
    let limit = params::limit("limit", size.limit)?;
    let cursor =
        Cursor { direction: Direction::Backward, ..view.cursor(&topic, Position::Latest)? };
    if !topic.settings.keyed() {
        return Err(ApiError::conflict(format!(
            "topic {name} has no key index; search for the key, or set jangbu.key.index=true"
        )));
    }
    let selection = view.selection().with_key(forms);
    let _permit = context.services.records.page_permit().await?;
    let Page { records, reached, warnings } =
        page(&context, &topic, &cursor, &selection, limit).await?;
    if records.is_empty() && reached.len() < cursor.spans.len() {
        return Err(ApiError::unavailable(format!("the key may exist: {}", warnings.join("; "))));
    }
    let has_more = reached.iter().any(|one| one.next > one.start);
    respond(&context, records, move |records| History { records, has_more, warnings }).await
}
