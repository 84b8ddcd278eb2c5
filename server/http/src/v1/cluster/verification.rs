//! `/cluster/backup/verification`: reads every object that the restore points need, in the background.
//!
//! Not here: the work and its audit events, which `jangbu backup verify` shares (`server/backup/src/admin/verification.rs`).

use axum::extract::State;
use axum::http::StatusCode;
use serde::Serialize;
use utoipa::ToSchema;

use super::restores::backups;
use crate::Shared;
use crate::v1::context::Context;
use crate::v1::error::ApiError;
use crate::v1::extract::Json;
use jangbu_base::protocol::proto::backup as proto;

/// The verification that runs, or else the last one.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct LastVerification {
    /// Null if none of the brokers that respond has run one.
    #[schema(required)]
    verification: Option<Verification>,
}

/// A verification of all restore points.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Verification {
    state: VerificationState,
    /// The broker that reads the objects.
    broker: i32,
    started_ms: i64,
    #[schema(required)]
    ended_ms: Option<i64>,
    done_bytes: u64,
    /// 0 while it is being added up.
    total_bytes: u64,
    /// The points and objects that were read; 0 until it has a result.
    points: u64,
    objects: u64,
    /// The objects that are missing or damaged.
    damaged_objects: u64,
    /// Describes the first 20 of them.
    damaged: Vec<String>,
    /// Why it has failed.
    #[schema(required)]
    error: Option<String>,
}

/// One that has `failed` says nothing about the backup: it was cancelled, or could not read the store.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum VerificationState {
    Running,
    Intact,
    Damaged,
    Failed,
}

impl From<proto::Verification> for Verification {
    fn from(it: proto::Verification) -> Self {
        Self {
            state: match (it.ended_ms, &it.error, it.damaged_count) {
                (None, ..) => VerificationState::Running,
                (_, Some(_), _) => VerificationState::Failed,
                (.., 0) => VerificationState::Intact,
                _ => VerificationState::Damaged,
            },
            broker: it.node,
            started_ms: it.started_ms,
            ended_ms: it.ended_ms,
            done_bytes: it.done_bytes,
            total_bytes: it.total_bytes,
            points: it.points,
            objects: it.objects,
            damaged_objects: it.damaged_count,
            damaged: it.damaged,
            error: it.error,
        }
    }
}

/// Describes the verification of the backup.
///
/// Needs Alter on the cluster. The result of `jangbu backup verify` through a broker counts too.
#[utoipa::path(get, path = "/cluster/backup/verification", operation_id = "get_backup_verification", tag = "cluster",
    responses((status = 200, description = "Its progress or result", body = LastVerification)))]
pub(super) async fn get_verification(
    State(shared): State<Shared>,
    context: Context,
) -> Result<Json<LastVerification>, ApiError> {
    let verification = backups(&shared, &context)?.verification().await.map(Into::into);
    Ok(Json(LastVerification { verification }))
}

/// Begins to verify the backup.
///
/// Needs Alter on the cluster. It downloads all that the restore points need. 409 while another one runs.
#[utoipa::path(post, path = "/cluster/backup/verification", operation_id = "verify_backup", tag = "cluster",
    responses((status = 202, description = "The verification has begun", body = Verification)))]
pub(super) async fn start_verification(
    State(shared): State<Shared>,
    context: Context,
) -> Result<(StatusCode, Json<Verification>), ApiError> {
    let begun = backups(&shared, &context)?.start_verification(&context.access).await?;
    Ok((StatusCode::ACCEPTED, Json(begun.into())))
}

/// Cancels the verification of the backup.
///
/// Needs Alter on the cluster.
#[utoipa::path(delete, path = "/cluster/backup/verification", operation_id = "cancel_backup_verification", tag = "cluster",
    responses((status = 204, description = "It stops, if one was running")))]
pub(super) async fn cancel_verification(
    State(shared): State<Shared>,
    context: Context,
) -> Result<StatusCode, ApiError> {
    backups(&shared, &context)?.cancel_verification(&context.access).await?;
    Ok(StatusCode::NO_CONTENT)
}
