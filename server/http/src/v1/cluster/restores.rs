//! `/cluster/backup/points`, `topics` and `restores`: restore points, their topics, and the restore of one topic.
//!
//! Not here: authorization and audit events, which the Kafka port shares (`server/backup/src/admin.rs`).

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use uuid::Uuid;

use crate::Shared;
use crate::v1::context::{Context, catch_up, require, starting};
use crate::v1::error::ApiError;
use crate::v1::extract::{Json, Path, Query};
use crate::v1::page::{Page, Paging};
use crate::v1::topics::topic_id;
use jangbu_backup::Backups;
use jangbu_backup::topic_restore::{Inventory, Shown};
use jangbu_base::protocol::proto::admin::backup_request::Action;
use jangbu_base::protocol::proto::admin::{BackupRequest, Outcome};
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_controller::restores::id_of;

/// As for `jangbu topic restore`.
const PAUSE_RETENTION_MS: u64 = 86_400_000;

/// A consistent state of the cluster in the object store.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct RestorePoint {
    id: u64,
    time_ms: i64,
    /// False if it is known to need a lost object, or is not `complete`.
    restorable: bool,
    /// False if it lacks the end of a partition that had no leader. Its other topics can be restored.
    complete: bool,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct PointQuery {
    /// Selects the newest point at or before this time. By default, the newest point.
    time_ms: Option<i64>,
    /// Also lists the topics that only earlier points have.
    #[serde(default)]
    with_earlier: bool,
}

/// The topics of a restore point.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct PointTopics {
    /// The time of the point.
    time_ms: i64,
    /// By name, and then the newest first.
    topics: Vec<PointTopic>,
    /// False if `with_earlier` has stopped after about 2,000 points. Continue with an earlier `time_ms`.
    complete: bool,
}

/// A topic as a restore point has it.
#[derive(Debug, Serialize, ToSchema)]
struct PointTopic {
    name: String,
    /// The id that the topic had.
    id: String,
    partitions: usize,
    /// The newest of the selected points that has it, and the time of that point.
    point_id: u64,
    time_ms: i64,
    /// Whether the cluster no longer has the topic with this id.
    deleted: bool,
    /// Whether the cluster has a topic of this name now, so that a restore needs another.
    exists: bool,
}

/// A topic to restore.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewRestore {
    /// Its name in the backup.
    #[schema(pattern = "^[a-zA-Z0-9._-]{1,249}$")]
    topic: String,
    /// A name that no topic has. By default, the original one.
    #[schema(pattern = "^[a-zA-Z0-9._-]{1,249}$")]
    new_name: Option<String>,
    /// Selects the newest point at or before this time. By default, the newest point that has the topic.
    time_ms: Option<i64>,
    /// The point that the caller expects `time_ms` to select. If it is another, the request gets 409.
    point_id: Option<u64>,
    /// The id that the caller expects the topic to have in that point. If it is another, the request gets 409.
    topic_id: Option<String>,
    /// Leaves out the records whose objects are lost. The request then reads the topic's objects first.
    #[serde(default)]
    allow_gaps: bool,
    /// Leaves the groups without their positions in a topic that keeps its name.
    #[serde(default)]
    no_positions: bool,
    /// How long retention and compaction are paused; by default a day.
    pause_retention_ms: Option<u64>,
}

/// A restore that has begun.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct StartedRestore {
    /// The id of the new topic.
    id: String,
    name: String,
    /// The time of the point.
    time_ms: i64,
    /// The offsets that the topic will lack.
    gaps: Vec<String>,
}

/// The restores of topics. One that is in neither list has finished.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Restores {
    pending: Vec<PendingRestore>,
    /// The last 32, newest first.
    failed: Vec<FailedRestore>,
}

/// A topic that is being restored.
#[derive(Debug, Serialize, ToSchema)]
struct PendingRestore {
    id: String,
    name: String,
    time_ms: i64,
    done_bytes: u64,
    /// 0 until the brokers have reported.
    total_bytes: u64,
}

/// A restore that has failed or was cancelled.
#[derive(Debug, Serialize, ToSchema)]
struct FailedRestore {
    id: String,
    /// Of the new topic. It and the times are null for a failure before metadata version 14.
    #[schema(required)]
    name: Option<String>,
    /// The time of the point.
    #[schema(required)]
    time_ms: Option<i64>,
    #[schema(required)]
    started_ms: Option<i64>,
    #[serde(serialize_with = "crate::v1::advice::plain")]
    reason: String,
}

/// Lists the restore points, newest first.
///
/// Needs Alter on the cluster. Each request reads the object store, and is audited.
#[utoipa::path(get, path = "/cluster/backup/points", operation_id = "list_restore_points", tag = "cluster",
    params(Paging),
    responses((status = 200, description = "The points", body = Page<RestorePoint>)))]
pub(super) async fn list_points(
    State(shared): State<Shared>,
    context: Context,
    Query(paging): Query<Paging>,
) -> Result<Json<Page<RestorePoint>>, ApiError> {
    let listed =
        backups(&shared, &context)?.complete(&context.access, request(Action::List)).await?;
    Ok(Json(paging.page(points(&listed), Vec::new())?))
}

/// Writes a restore point with everything that has been acknowledged.
///
/// Needs Alter on the cluster.
#[utoipa::path(post, path = "/cluster/backup/points", operation_id = "write_restore_point", tag = "cluster",
    responses((status = 201, description = "The new point", body = RestorePoint)))]
pub(super) async fn write_point(
    State(shared): State<Shared>,
    context: Context,
) -> Result<(StatusCode, Json<RestorePoint>), ApiError> {
    let written =
        backups(&shared, &context)?.complete(&context.access, request(Action::Now)).await?;
    let point = points(&written).pop().ok_or_else(|| ApiError::internal("no point was written"))?;
    Ok((StatusCode::CREATED, Json(point)))
}

/// Lists the topics of a restore point.
///
/// Needs Alter on the cluster. Internal topics and those without Describe are left out. Each request reads the object store, and
/// is audited.
#[utoipa::path(get, path = "/cluster/backup/topics", operation_id = "list_restore_point_topics", tag = "cluster",
    params(PointQuery),
    responses((status = 200, description = "The topics", body = PointTopics)))]
pub(super) async fn list_point_topics(
    State(shared): State<Shared>,
    context: Context,
    Query(query): Query<PointQuery>,
) -> Result<Json<PointTopics>, ApiError> {
    let Inventory { point, topics: mut found, is_complete: complete } = backups(&shared, &context)?
        .point_topics(&context.access, query.time_ms, query.with_earlier)
        .await?;
    found.sort_unstable_by(|left, right| (&left.name, right.point).cmp(&(&right.name, left.point)));
    catch_up(&context.broker).await;
    let topics = found.into_iter().map(|topic| PointTopic {
        exists: context.broker.topic(&topic.name).is_some(),
        deleted: context.broker.topic_by_id(topic.id).is_none(),
        id: topic_id(topic.id),
        partitions: topic.partitions,
        point_id: topic.point.manifest,
        time_ms: topic.point.time_ms,
        name: topic.name,
    });
    Ok(Json(PointTopics { time_ms: point.time_ms, topics: topics.collect(), complete }))
}

/// Lists the topics that are being restored.
///
/// Needs Alter on the cluster.
#[utoipa::path(get, path = "/cluster/backup/restores", operation_id = "list_restores", tag = "cluster",
    responses((status = 200, description = "The restores", body = Restores)))]
pub(super) async fn list_restores(context: Context) -> Result<Json<Restores>, ApiError> {
    require(&context.access, Operation::Alter, Resource::Cluster)?;
    catch_up(&context.broker).await;
    let image = context.broker.controller.image();
    let pending = image.restores.pending.iter().map(|(name, restore)| PendingRestore {
        id: topic_id(id_of(restore)),
        name: name.clone(),
        time_ms: restore.time_ms,
        done_bytes: restore.progress.values().map(|of| of.done).sum(),
        total_bytes: restore.progress.values().map(|of| of.total).sum(),
    });
    let failed = image.restores.failures().rev().map(|(failed, reason)| FailedRestore {
        id: topic_id(Uuid::from_slice(&failed.id).unwrap_or_default()),
        name: Some(failed.name.clone()).filter(|name| !name.is_empty()),
        time_ms: failed.time_ms,
        started_ms: failed.started_ms,
        reason: reason.to_owned(),
    });
    Ok(Json(Restores { pending: pending.collect(), failed: failed.collect() }))
}

/// Begins to restore a topic. An existing topic is never overwritten.
///
/// Needs Alter on the cluster, Read on the original name and Create on the new one.
#[utoipa::path(post, path = "/cluster/backup/restores", operation_id = "restore_topic", tag = "cluster",
    request_body = NewRestore,
    responses((status = 202, description = "The restore has begun", body = StartedRestore)))]
pub(super) async fn restore_topic(
    State(shared): State<Shared>,
    context: Context,
    Json(new): Json<NewRestore>,
) -> Result<(StatusCode, Json<StartedRestore>), ApiError> {
    let source_id = new.topic_id.as_deref().map(parse_topic_id).transpose()?;
    let shown = Shown { point_id: new.point_id, topic_id: source_id };
    let name = new.new_name.unwrap_or_else(|| new.topic.clone());
    let request = BackupRequest {
        topic: new.topic,
        new_name: name.clone(),
        time_ms: new.time_ms,
        allows_gaps: new.allow_gaps,
        skips_positions: new.no_positions,
        pause_retention_ms: new.pause_retention_ms.unwrap_or(PAUSE_RETENTION_MS),
        ..BackupRequest::default()
    };
    let started =
        backups(&shared, &context)?.begin_restore(&context.access, request, shown).await?;
    let (id, time_ms, gaps) = (topic_id(started.id), started.time_ms, started.gaps);
    Ok((StatusCode::ACCEPTED, Json(StartedRestore { id, name, time_ms, gaps })))
}

/// Cancels the restore of a topic.
///
/// Needs Alter on the cluster, and Read and Create on the topic.
#[utoipa::path(delete, path = "/cluster/backup/restores/{topic}", operation_id = "cancel_restore", tag = "cluster",
    params(("topic" = String, Path, description = "The name of the new topic")),
    responses((status = 204, description = "The restore is cancelled")))]
pub(super) async fn cancel_restore(
    State(shared): State<Shared>,
    context: Context,
    Path(topic): Path<String>,
) -> Result<StatusCode, ApiError> {
    let request =
        BackupRequest { new_name: topic.clone(), topic, ..request(Action::CancelRestore) };
    backups(&shared, &context)?.complete(&context.access, request).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn parse_topic_id(text: &str) -> Result<Uuid, ApiError> {
    let id = URL_SAFE_NO_PAD.decode(text).ok().and_then(|bytes| Uuid::from_slice(&bytes).ok());
    id.ok_or_else(|| ApiError::invalid(format!("topic_id '{text:.64}' is not a topic id")))
}

/// Checks the ACL that all actions share, so that its denial has the usual message.
pub(super) fn backups(shared: &Shared, context: &Context) -> Result<Arc<Backups>, ApiError> {
    require(&context.access, Operation::Alter, Resource::Cluster)?;
    shared.status.backups().ok_or_else(|| starting(&shared.status))
}

fn request(action: Action) -> BackupRequest {
    BackupRequest { action: action.into(), ..BackupRequest::default() }
}

fn points(outcome: &Outcome) -> Vec<RestorePoint> {
    let point = |(id, time_ms): (&u64, &i64)| RestorePoint {
        id: *id,
        time_ms: *time_ms,
        restorable: !outcome.unrestorable.contains(id),
        complete: !outcome.incomplete.contains(id),
    };
    outcome.ids.iter().zip(&outcome.times_ms).rev().map(point).collect()
}
