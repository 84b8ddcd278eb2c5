//! `/load`: the busiest connections and partitions, and the producers and keys of one partition.
//!
//! A request responds after its sample, which all brokers take at the same time.
//!
//! Not here: the samples and their ACLs (`server/broker/src/load.rs`).

use std::time::Duration;

use bytes::Bytes;
use jangbu_broker::load;
use jangbu_diagnostics::load::{
    ConnectionLoad, DURATION_MS_DEFAULT, KeySample, LIMIT_DEFAULT, Load, PartitionLoad,
    ProducerLoad, Sampling, Subject,
};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::context::Context;
use super::error::ApiError;
use super::extract::{Json, Path, Query};
use crate::Shared;
use crate::relay::Operation;

/// How long a broker may take after its sample, which includes reading the keys.
const REPORT_TIME: Duration = Duration::from_secs(5);

pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::default()
        .routes(routes!(sample_connections))
        .routes(routes!(sample_partitions))
        .routes(routes!(sample_partition))
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct Window {
    /// How long the brokers observe their clients.
    #[param(minimum = 100, maximum = 20000, default = 2000)]
    duration_ms: Option<u64>,
    /// The most rows in a list.
    #[param(minimum = 1, maximum = 10000, default = 20)]
    limit: Option<usize>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct ConnectionFilter {
    /// Only connections whose principal, client id, software or address contains this, ignoring case.
    q: Option<String>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct TopicFilter {
    /// Only the partitions of this topic.
    topic: Option<String>,
}

/// The busiest connections to the Kafka ports.
#[derive(Debug, Serialize, ToSchema)]
struct ConnectionSample {
    /// By their bytes per second, then by their total bytes.
    connections: Vec<ConnectionLoad>,
    /// The matching connections that were open during the sample, listed or not.
    total: usize,
    /// Those of them that were opened during the sample.
    opened: usize,
    /// Why a part is missing.
    warnings: Vec<String>,
}

/// The busiest partitions.
#[derive(Debug, Serialize, ToSchema)]
struct HotPartitions {
    /// By their bytes per second. Idle ones are left out.
    partitions: Vec<PartitionLoad>,
    /// Why a part is missing.
    warnings: Vec<String>,
}

/// The load of one partition.
#[derive(Debug, Serialize, ToSchema)]
struct PartitionSample {
    /// Null if it was idle.
    #[schema(required)]
    traffic: Option<PartitionLoad>,
    /// By their bytes per second.
    producers: Vec<ProducerLoad>,
    /// Null if its leader did not report them.
    #[schema(required)]
    keys: Option<KeySample>,
    /// Why a part is missing.
    warnings: Vec<String>,
}

/// List the busiest client connections.
///
/// Needs Describe on the cluster.
#[utoipa::path(get, path = "/load/connections", operation_id = "sample_connections", tag = "cluster",
    params(Window, ConnectionFilter),
    responses((status = 200, description = "The sample", body = ConnectionSample)))]
async fn sample_connections(
    context: Context,
    Query(window): Query<Window>,
    Query(ConnectionFilter { q }): Query<ConnectionFilter>,
) -> Result<Json<ConnectionSample>, ApiError> {
    let Load { connections, connection_count: total, opened_count: opened, warnings, .. } =
        sample(&context, window, Subject::Connections { filter: q }).await?;
    Ok(Json(ConnectionSample { connections, total, opened, warnings }))
}

/// List the busiest partitions.
///
/// Needs Describe on the cluster. Topics without Describe are left out.
#[utoipa::path(get, path = "/load/partitions", operation_id = "sample_partitions", tag = "cluster",
    params(Window, TopicFilter),
    responses((status = 200, description = "The sample", body = HotPartitions)))]
async fn sample_partitions(
    context: Context,
    Query(window): Query<Window>,
    Query(TopicFilter { topic }): Query<TopicFilter>,
) -> Result<Json<HotPartitions>, ApiError> {
    let Load { partitions, warnings, .. } =
        sample(&context, window, Subject::Partitions { topic }).await?;
    Ok(Json(HotPartitions { partitions, warnings }))
}

/// List the top producers and keys of a partition.
///
/// Needs Describe on the cluster and on the topic. The keys need Read on the topic.
#[utoipa::path(get, path = "/load/partitions/{topic}/{partition}", operation_id = "sample_partition", tag = "cluster",
    params(("topic" = String, Path, description = "The topic's name"),
        ("partition" = i32, Path, description = "The partition's number"), Window),
    responses((status = 200, description = "The sample", body = PartitionSample)))]
async fn sample_partition(
    context: Context,
    Path((topic, partition)): Path<(String, i32)>,
    Query(window): Query<Window>,
) -> Result<Json<PartitionSample>, ApiError> {
    let Load { mut partitions, producers, keys, warnings, .. } =
        sample(&context, window, Subject::Partition { topic, partition }).await?;
    Ok(Json(PartitionSample { traffic: partitions.pop(), producers, keys, warnings }))
}

async fn sample(context: &Context, window: Window, subject: Subject) -> Result<Load, ApiError> {
    let duration_ms = window.duration_ms.unwrap_or(DURATION_MS_DEFAULT);
    let limit = window.limit.unwrap_or(LIMIT_DEFAULT);
    let sampling = Sampling { subject, duration_ms, limit };
    load::check(&context.broker, &context.access, &sampling)?;
    let timeout = sampling.duration() + REPORT_TIME;
    let (reports, warnings) = context.call_all(SampleLoad(sampling), timeout).await;
    let reports = reports.into_iter().map(|(_, report)| report);
    Ok(Load::merge(reports.chain([Load { warnings, ..Load::default() }]), limit))
}

/// Asks a broker for a sample of its load.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct SampleLoad(Sampling);

impl Operation for SampleLoad {
    const NAME: &'static str = "sample_load";
    type Output = Load;

    async fn run(self, context: Context, _: Bytes) -> Result<(Load, Bytes), ApiError> {
        Ok((load::sample(&context.broker, &context.access, self.0).await?, Bytes::new()))
    }
}
