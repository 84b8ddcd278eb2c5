//! A group's offsets as a file: saving them, and a reset from one.
//!
//! Not here: the format (`server/external/src/positions.rs`), and the reset itself (`reset.rs`).

use axum::http::header;
use axum::response::{IntoResponse, Response};
use jangbu_external::positions::Positions;
use serde::{Deserialize, Serialize};
use serde_json::json;
use utoipa::ToSchema;

use super::detail;
use super::reset::{self, OffsetChanges};
use crate::v1::context::Context;
use crate::v1::error::ApiError;
use crate::v1::extract::{Json, Path};

/// A file of offsets to load.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct OffsetFile {
    /// Lines of `TOPIC,PARTITION,OFFSET`, or of `GROUP,TOPIC,PARTITION,OFFSET`, of which only this group's count.
    csv: String,
    /// Changes nothing, and also works while the group has members.
    #[serde(default)]
    dry_run: bool,
}

/// What a file does to a group.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct OffsetImport {
    /// The file's offsets, in the order of the changes. A target differs where the partition does not have that offset.
    requested: Vec<i64>,
    reset: OffsetChanges,
}

/// Save a group's offsets.
///
/// The response is the CSV of `kafka-consumer-groups --export`. Needs Describe on the group, and leaves out the topics without
/// Describe. A group without committed offsets gives 409.
#[utoipa::path(get, path = "/groups/{group}/offsets/export", operation_id = "export_offsets", tag = "groups",
    params(("group" = String, Path, description = "The group id")),
    responses((status = 200, description = "Lines of `TOPIC,PARTITION,OFFSET`", body = String, content_type = "text/csv")))]
pub(super) async fn export_offsets(
    context: Context,
    Path(group): Path<String>,
) -> Result<Response, ApiError> {
    let rows = detail::describe(&context, &group).await?.offsets.into_iter();
    let committed = rows.filter_map(|row| Some(((row.topic, row.partition), row.committed?)));
    let csv = Positions::One(committed.collect()).to_csv();
    if csv.is_empty() {
        return Err(ApiError::conflict("the group has no committed offsets"));
    }
    Ok(([(header::CONTENT_TYPE, "text/csv; charset=utf-8")], csv).into_response())
}

/// Reset a group's offsets from a file.
///
/// As `kafka-consumer-groups --from-file`. Needs the ACLs of a reset, or with `dry_run` those of a preview.
#[utoipa::path(post, path = "/groups/{group}/offsets/import", operation_id = "import_offsets", tag = "groups",
    params(("group" = String, Path, description = "The group id")), request_body = OffsetFile,
    responses((status = 200, description = "The changes", body = OffsetImport)))]
pub(super) async fn import_offsets(
    context: Context,
    Path(group): Path<String>,
    Json(file): Json<OffsetFile>,
) -> Result<Json<OffsetImport>, ApiError> {
    let offsets = Positions::parse(&file.csv).and_then(|positions| positions.of_group(&group));
    let offsets = offsets.map_err(|error| ApiError::invalid(error.to_string()))?;
    let each = offsets.iter().map(|((topic, partition), offset)| json!({ "topic": topic, "partition": partition, "offset": offset }));
    let request =
        serde_json::from_value(json!({ "to": "offsets", "offsets": Vec::from_iter(each) }));
    let request = Json(request.map_err(|error| ApiError::internal(error.to_string()))?);
    let Json(reset) = match file.dry_run {
        true => reset::preview_offsets(context, Path(group), request).await?,
        false => reset::reset_offsets(context, Path(group), request).await?,
    };
    Ok(Json(OffsetImport { requested: offsets.into_values().collect(), reset }))
}
