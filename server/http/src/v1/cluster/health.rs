//! `/cluster/health`: the verdict of `jangbu cluster health`.
//!
//! Not here: the rules. They are in the client crate, and the binary passes them in as `Config::health_evaluator`.

use std::collections::BTreeMap;
use std::time::Duration;

use prost::Message;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::v1::context::{Context, require};
use crate::v1::error::ApiError;
use crate::v1::extract::Json;
use jangbu_base::platform::spawn_blocking;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::survey::{Observer, hide_denied_groups};

/// How long a request waits for one of the node's concurrent surveys to end.
const TURN_TIMEOUT: Duration = Duration::from_secs(5);

/// The result of all health checks.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(super) struct Health {
    /// The most serious status of any check.
    status: HealthStatus,
    /// Whether no check is `warning` or `critical`.
    healthy: bool,
    checks: Vec<HealthCheck>,
}

/// How serious a finding is, in ascending order.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum HealthStatus {
    Ok,
    Unknown,
    Notice,
    Warning,
    Critical,
}

/// The result of one check.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
struct HealthCheck {
    name: String,
    status: HealthStatus,
    /// The most serious first. Empty if the check passed, or if an earlier check says why this one is `unknown` too.
    findings: Vec<HealthFinding>,
}

/// One kind of problem, with everything that it affects.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
struct HealthFinding {
    status: HealthStatus,
    #[serde(serialize_with = "crate::v1::advice::plain")]
    reason: String,
    #[schema(required)]
    #[serde(serialize_with = "crate::v1::advice::plain")]
    remedy: Option<String>,
    /// The brokers that cause it.
    brokers: Vec<i32>,
    /// Includes the partitions of internal topics.
    partition_count: usize,
    /// Five affected partitions as `topic-number`, internal ones last.
    partitions: Vec<String>,
}

/// Checks the health of the cluster.
///
/// Needs Describe on the cluster. The response is 200 whatever the verdict.
#[utoipa::path(get, path = "/cluster/health", operation_id = "get_health", tag = "cluster",
    responses((status = 200, description = "The verdict", body = Health)))]
pub(super) async fn get_health(context: Context) -> Result<Json<Health>, ApiError> {
    require(&context.access, Operation::Describe, Resource::Cluster)?;
    let broker = &*context.broker;
    let view = broker.views.iter().find(|view| view.is_primary);
    let (Some(evaluate), Some(view)) = (context.services.settings.health_evaluator, view) else {
        return Ok(Json(Health {
            status: HealthStatus::Unknown,
            healthy: true,
            checks: Vec::new(),
        }));
    };
    let turn = tokio::time::timeout(TURN_TIMEOUT, broker.surveys.turns.acquire()).await;
    let _turn = turn.map_err(|_| ApiError::busy("too many health checks are running; retry"))?;
    let observer = Observer {
        peers: &broker.peers,
        controller: Some(&broker.controller),
        broker: Some(broker),
        addresses: BTreeMap::new(),
        view,
    };
    let snapshot = hide_denied_groups(observer.survey().await, &context.access);
    let verdict = spawn_blocking(move || {
        let json = evaluate(&snapshot.encode_to_vec())?;
        serde_json::from_str::<Health>(&json).map_err(|error| error.to_string())
    });
    let verdict = verdict.await.unwrap_or_else(|error| Err(error.to_string()));
    verdict.map(Json).map_err(|why| ApiError::internal(format!("the health check failed: {why}")))
}
