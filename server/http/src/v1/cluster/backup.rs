//! `/cluster/backup`: the state of the continuous backup. It never waits for the object store.

use serde::Serialize;
use utoipa::ToSchema;

use crate::v1::context::{Context, require};
use crate::v1::error::ApiError;
use crate::v1::extract::Json;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::survey;

/// The backup as the responding node knows it.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Backup {
    /// The URL of the object store; null if backups are off.
    #[schema(required)]
    store: Option<String>,
    interval_ms: u64,
    retention_ms: u64,
    /// The age from which points are thinned to one a day; 0 if all are kept.
    keep_hourly_ms: u64,
    /// The time of the newest restore point.
    #[schema(required)]
    newest_point_ms: Option<i64>,
    /// Its age.
    #[schema(required)]
    age_ms: Option<u64>,
    /// Whether a newer point should exist by now.
    overdue: bool,
    /// Why the last attempt to write a point failed.
    #[schema(required)]
    last_error: Option<String>,
    /// Missing and damaged objects that the last verification or recent reads found.
    damaged_objects: u64,
    /// The points that need them.
    unrestorable_points: u64,
    /// When all objects of the newest point were last looked for, and a sample was read.
    #[schema(required)]
    verified_ms: Option<i64>,
    /// Whether that is overdue.
    unverified: bool,
    /// Whether another copy of the cluster writes to the store, so that this one does not.
    fenced: bool,
    /// How this node's flags differ from the cluster's policy.
    #[schema(required)]
    disagreement: Option<String>,
    /// What a shorter window or a clock step is about to delete.
    #[schema(required)]
    announcement: Option<String>,
    /// Why deleted records stay in the store for longer than the window.
    #[schema(required)]
    erasure_delay: Option<String>,
}

/// Describes the backup.
///
/// Needs Describe on the cluster.
#[utoipa::path(get, path = "/cluster/backup", operation_id = "get_backup", tag = "cluster",
    responses((status = 200, description = "The backup", body = Backup)))]
pub(super) async fn get_backup(context: Context) -> Result<Json<Backup>, ApiError> {
    require(&context.access, Operation::Describe, Resource::Cluster)?;
    let backup = survey::backup(&context.broker);
    let checks = backup.checks.unwrap_or_default();
    Ok(Json(Backup {
        store: Some(backup.store).filter(|url| !url.is_empty()),
        interval_ms: backup.interval_ms,
        retention_ms: backup.retention_ms,
        newest_point_ms: backup.newest_point_ms,
        age_ms: backup.newest_point_ms.and(Some(backup.age_ms)),
        overdue: backup.is_overdue,
        last_error: backup.last_error,
        damaged_objects: backup.damaged_objects,
        keep_hourly_ms: backup.hourly_ms,
        unrestorable_points: checks.unrestorable_points,
        verified_ms: checks.verified_ms,
        unverified: backup.is_unverified,
        fenced: backup.is_fenced,
        disagreement: backup.disagreement,
        announcement: checks.announcement,
        erasure_delay: checks.erasure_delay,
    }))
}
