//! Runs `jangbu key delete` inside the node, with its caller's permissions.
//!
//! That command is a client, which the server must not know. The binary installs it, and it reaches the brokers through a [`Tunnel`].

use std::sync::OnceLock;
use std::time::Duration;

use kafka_protocol::ResponseError;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use utoipa::{IntoParams, ToSchema};

use super::params::{self, KeyParams};
use crate::relay::tunnel::Tunnel;
use crate::v1::context::{Context, require};
use crate::v1::error::ApiError;
use crate::v1::extract::{Json, Path, Query};
use crate::v1::groups::redrive::Running;
use crate::v1::topics::{require_quorum, topic_id};
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_controller::Topic;
use jangbu_schemas::key_forms::Form;

/// Searches that a process runs at the same time.
const RUNS_MAX: usize = 4;
/// How long the topic is searched, and then again its dead letters.
const SEARCH_TIME: Duration = Duration::from_secs(10);

/// The arguments of `jangbu key delete`.
#[derive(Debug)]
pub struct Job {
    pub topic: String,
    /// As the client prints it. Nothing is written to a topic with another id.
    pub topic_id: String,
    pub forms: Vec<Form>,
    pub dry_run: bool,
    pub search_time: Duration,
}

/// The result has the `partitions` and the `erasure` that the command prints with `--json`.
pub type Eraser = fn(Tunnel, Job) -> Running;

static ERASER: OnceLock<Eraser> = OnceLock::new();
static TURNS: Semaphore = Semaphore::const_new(RUNS_MAX);

/// Lets the nodes of this process delete keys. Only the first call counts.
pub fn install(eraser: Eraser) {
    ERASER.get_or_init(|| eraser);
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Expected {
    /// Refuses with 409 if the topic has another id, because it was deleted and created again.
    topic_id: Option<String>,
}

/// The deletion of a key, and what remains of its values.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct KeyDeletion {
    topic_id: String,
    /// The partitions that have a value of the key, and so get a tombstone.
    partitions: Vec<i32>,
    erasure: Erasure,
}

/// By when the values are gone if the key is deleted now, and the configs stay as they are.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
struct Erasure {
    /// From what consumers can read.
    log: ErasureDeadline,
    disks: ErasureDeadline,
    /// From tiered storage; null if the topic is not tiered.
    #[schema(required)]
    tier: Option<ErasureDeadline>,
    backups: ErasureDeadline,
    /// The deletion does not reach these.
    copies: Vec<KeyCopy>,
    notes: Vec<String>,
    /// Where else the values may be.
    unchecked: Vec<String>,
}

/// By when a place has no value of the key.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
struct ErasureDeadline {
    state: ErasureState,
    /// Unix milliseconds; null unless the state is `by`.
    #[schema(required)]
    by_ms: Option<i64>,
    reason: String,
}

/// `none` means that there is no such place.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum ErasureState {
    By,
    Never,
    Unknown,
    None,
}

/// Another place that has values of the key, or may have.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
struct KeyCopy {
    /// `dead_letters`, `mirror`, `link_source`, `conflict` or `table`.
    kind: String,
    /// The topic, the link's host, the source's brokers, or the conflict's id.
    name: String,
    /// Null if they cannot be counted from here.
    #[schema(required)]
    records: Option<u64>,
    description: String,
    disks: ErasureDeadline,
    backups: ErasureDeadline,
    remedy: String,
}

/// Preview the deletion of a key
///
/// Says by when its values would be gone from disks and backups, and what has copies, also if it is deleted already. Needs Read
/// on the topic. What the caller may not see is reported as unknown or unchecked.
#[utoipa::path(get, path = "/topics/{topic}/erasure", operation_id = "preview_key_deletion", tag = "records",
    params(("topic" = String, Path), KeyParams),
    responses((status = 200, description = "What a deletion would do", body = KeyDeletion)))]
pub(super) async fn preview_key_deletion(
    context: Context,
    Path(name): Path<String>,
    Query(key): Query<KeyParams>,
) -> Result<Json<KeyDeletion>, ApiError> {
    let topic = params::readable(&context, &name).await?;
    run(&context, &topic, key, true).await.map(Json)
}

/// Delete a key
///
/// Writes a tombstone to every partition that has a value of the key, in any form that a search finds, and gives 404 if none has. Needs Read and Write on the topic.
#[utoipa::path(delete, path = "/topics/{topic}/key", operation_id = "delete_key", tag = "records",
    params(("topic" = String, Path), KeyParams, Expected),
    responses((status = 200, description = "The tombstones are written", body = KeyDeletion)))]
pub(super) async fn delete_key(
    context: Context,
    Path(name): Path<String>,
    Query(key): Query<KeyParams>,
    Query(expected): Query<Expected>,
) -> Result<Json<KeyDeletion>, ApiError> {
    require(&context.access, Operation::Write, Resource::Topic(&name))?;
    if expected.topic_id.is_some() {
        require_quorum(&context.broker).await?;
    }
    let topic = params::readable(&context, &name).await?;
    if expected.topic_id.is_some_and(|id| id != topic_id(topic.id)) {
        let text = format!("topic '{name}' was deleted and created again; look the key up anew");
        return Err(ApiError::conflict(text));
    }
    let deletion = run(&context, &topic, key, false).await?;
    if deletion.partitions.is_empty() {
        return Err(ApiError::not_found(format!(
            "the key has no value in any partition of '{name}'"
        )));
    }
    // The key is personal data, which the audit log would keep.
    context.access.changed("delete_key", &name, &format!("partitions={:?}", deletion.partitions));
    Ok(Json(deletion))
}

async fn run(
    context: &Context,
    topic: &Topic,
    key: KeyParams,
    dry_run: bool,
) -> Result<KeyDeletion, ApiError> {
    #[derive(Deserialize)]
    struct Outcome {
        partitions: Vec<i32>,
        erasure: Erasure,
    }

    let forms = key.forms(context).await?;
    if forms.is_empty() {
        return Err(ApiError::invalid("key or key_base64 is required"));
    }
    let embedded = || ApiError::conflict("deleting a key needs a node that runs as `jangbu serve`");
    let eraser = ERASER.get().ok_or_else(embedded)?;
    let busy = |_| ApiError::busy(format!("this node already searches for {RUNS_MAX} keys; retry"));
    let _turn = TURNS.try_acquire().map_err(busy)?;
    let job = Job {
        topic: topic.name.clone(),
        topic_id: topic.id.to_string(),
        forms,
        dry_run,
        search_time: SEARCH_TIME,
    };
    let outcome = eraser(Tunnel(context.clone()), job).await.map_err(|(code, message)| {
        match ResponseError::try_from_code(code) {
            Some(code) => ApiError::kafka(code, message),
            None => ApiError::conflict(message),
        }
    })?;
    let Outcome { partitions, erasure } =
        serde_json::from_value(outcome).map_err(|error| ApiError::internal(error.to_string()))?;
    Ok(KeyDeletion { topic_id: topic_id(topic.id), partitions, erasure })
}
