//! `POST /groups/{group}/redrive`: runs `jangbu group redrive` inside the node, with its caller's permissions.
//!
//! That command is a client, which the server must not know. The binary installs it, and it reaches the brokers through a [`Tunnel`].

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use kafka_protocol::ResponseError;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::Semaphore;
use utoipa::ToSchema;

pub use crate::relay::tunnel::Tunnel;
use crate::v1::context::Context;
use crate::v1::error::ApiError;
use crate::v1::extract::{Json, Path};

/// Redrives that a node runs at the same time.
const RUNS_MAX: usize = 2;
/// After this long a run commits what it has sent, and responds.
const RUN_TIME: Duration = Duration::from_secs(20);

/// Runs a redrive for a group until it is done or the flag is set. The result is what the command prints with `--json`.
pub type Redriver = fn(Tunnel, String, Redrive, Arc<AtomicBool>) -> Running;
/// A failure has a Kafka error code, or 0, and a message.
pub type Running = BoxFuture<'static, Result<Value, (i16, String)>>;

static REDRIVER: OnceLock<Redriver> = OnceLock::new();

/// Lets the nodes of this process run redrives. Only the first call counts.
pub fn install(redriver: Redriver) {
    REDRIVER.get_or_init(|| redriver);
}

pub(in crate::v1) struct Turns(Semaphore);

impl Default for Turns {
    fn default() -> Self {
        Self(Semaphore::new(RUNS_MAX))
    }
}

/// The options of `jangbu group redrive`.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Redrive {
    /// The dead-letter topic; by default the group's. If it is set, parked records stay.
    pub from: Option<String>,
    /// Stops after this many records.
    #[schema(minimum = 1)]
    pub limit: Option<u64>,
    /// Delivers the original records to this group alone, instead of appending them for every group.
    #[serde(default)]
    pub only_group: bool,
    /// Counts, and changes nothing.
    #[serde(default)]
    pub dry_run: bool,
    /// The `scope` of a dry run. Records that have failed since then stay, and the run is refused if any of its own are gone.
    pub expected_scope: Option<String>,
}

/// What a redrive did.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(super) struct Redriven {
    /// Null if the group has none.
    #[schema(required)]
    dead_letter_topic: Option<String>,
    redriven: u64,
    /// Those of `redriven` that were parked. Only this group receives them.
    #[serde(default)]
    parked: u64,
    /// Those of `redriven` that had not failed, but lay between parked records that were too many to keep apart.
    #[serde(default)]
    finished: u64,
    partitions: Vec<RedrivenPartition>,
    duplicates: u64,
    /// Records that are not dead letters of this group.
    other_records: u64,
    /// Letters that were skipped because their source is gone.
    source_gone: u64,
    /// Letters that were skipped because they differ from their original, or name a topic that the group does not read.
    #[serde(default)]
    forged: u64,
    /// Records that were sent although their original is gone, or the group's topics could not be checked.
    #[serde(default)]
    unverified: u64,
    /// Names the records that were waiting, for `expected_scope`.
    scope: String,
    /// False if the run ended after 20 s. Another one continues from there.
    #[serde(default)]
    complete: bool,
}

/// The records that went to one partition.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
struct RedrivenPartition {
    topic: String,
    partition: i32,
    records: u64,
}

/// Send a share group's parked records and dead letters back.
///
/// Needs the ACLs of `jangbu group redrive`, and shares its progress.
#[utoipa::path(post, path = "/groups/{group}/redrive", operation_id = "redrive", tag = "groups",
    params(("group" = String, Path, description = "The group id")), request_body = Redrive,
    responses((status = 200, description = "The result", body = Redriven)))]
pub(super) async fn redrive(
    context: Context,
    Path(group): Path<String>,
    Json(options): Json<Redrive>,
) -> Result<Json<Redriven>, ApiError> {
    let embedded = || ApiError::conflict("a redrive needs a node that runs as `jangbu serve`");
    let redriver = REDRIVER.get().ok_or_else(embedded)?;
    if options.limit == Some(0) {
        return Err(ApiError::invalid("limit must be at least 1"));
    }
    let busy = |_| ApiError::busy(format!("this node already runs {RUNS_MAX} redrives; retry"));
    let _turn = context.services.redrives.0.try_acquire().map_err(busy)?;
    let (is_dry_run, detail) = (options.dry_run, format!("only_group={}", options.only_group));
    let stopped = Arc::new(AtomicBool::new(false));
    let mut running =
        redriver(Tunnel(context.clone()), group.clone(), options, Arc::clone(&stopped));
    let time_is_up = context.broker.draining.run_until_cancelled(tokio::time::sleep(RUN_TIME));
    let result = tokio::select! {
        result = &mut running => result,
        _ = time_is_up => {
            stopped.store(true, Ordering::Relaxed);
            running.await
        }
    };
    let result = result.map_err(|(code, message)| match ResponseError::try_from_code(code) {
        Some(code) => ApiError::kafka(code, message),
        None => ApiError::conflict(message),
    });
    // A run that fails may have committed some records, unless it was denied.
    if !is_dry_run && !result.as_ref().is_err_and(|error| error.status() == 403) {
        let records = result.as_ref().map_or(&Value::Null, |summary| &summary["redriven"]);
        context.access.changed("redrive", &group, &format!("{detail}, records={records}"));
    }
    let summary =
        serde_json::from_value(result?).map_err(|it| ApiError::internal(it.to_string()))?;
    Ok(Json(Redriven { complete: !stopped.load(Ordering::Relaxed), ..summary }))
}
