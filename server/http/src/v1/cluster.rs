//! `/cluster`, `/brokers`, `/quotas` and `/reassignments`: the cluster as a whole.
//!
//! Every read here responds without a metadata quorum, from what this node and its reachable peers know.

mod backup;
mod balance;
pub mod brokers;
mod health;
pub(super) mod links;
pub(super) mod liveness;
mod quotas;
pub(crate) mod reassignments;
mod restores;
pub(crate) mod series;
mod verification;

use serde::Serialize;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use self::liveness::{controller_id, down_brokers};
use super::context::Context;
use super::extract::Json;
use super::topics::visible;
use crate::Shared;
use jangbu_broker::topics::is_internal;

pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::default()
        .routes(routes!(get_cluster))
        .routes(routes!(health::get_health))
        .routes(routes!(balance::get_balance))
        .routes(routes!(backup::get_backup))
        .routes(routes!(restores::list_points, restores::write_point))
        .routes(routes!(restores::list_point_topics))
        .routes(routes!(restores::list_restores, restores::restore_topic))
        .routes(routes!(restores::cancel_restore))
        .routes(routes!(
            verification::get_verification,
            verification::start_verification,
            verification::cancel_verification
        ))
        .routes(routes!(links::get_links, links::create_link))
        .routes(routes!(links::change_link, links::delete_link))
        .routes(routes!(quotas::list_quotas, quotas::alter_quotas))
        .routes(routes!(series::get_metrics))
        .routes(routes!(brokers::list_brokers))
        .routes(routes!(brokers::get_broker))
        .routes(routes!(reassignments::list_reassignments))
        .routes(routes!(reassignments::reassign_partition, reassignments::cancel_reassignment))
}

/// The cluster as the responding node sees it.
#[derive(Debug, Serialize, ToSchema)]
struct Cluster {
    cluster_id: String,
    /// The responding node.
    node_id: i32,
    /// Null while no controller is known.
    #[schema(required)]
    controller_id: Option<i32>,
    /// The release of the responding node.
    version: String,
    metadata_version: u32,
    brokers: usize,
    live_brokers: usize,
    /// The topics that the caller may describe, without internal ones.
    topics: usize,
    /// The partitions of those topics.
    partitions: usize,
    /// The partitions of the internal topics that the caller may describe.
    internal_partitions: usize,
}

/// Describes the cluster.
#[utoipa::path(get, path = "/cluster", operation_id = "get_cluster", tag = "cluster",
    responses((status = 200, description = "The cluster", body = Cluster)))]
async fn get_cluster(context: Context) -> Json<Cluster> {
    let broker = &context.broker;
    let (internal, topics): (Vec<_>, Vec<_>) =
        visible(&context).into_iter().partition(|topic| is_internal(&topic.name));
    let down = down_brokers(broker);
    let controller_id = controller_id(broker, &down);
    let image = broker.controller.image();
    Json(Cluster {
        cluster_id: image.cluster_id.clone(),
        node_id: broker.id(),
        controller_id,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        metadata_version: image.metadata_version,
        brokers: image.brokers.len(),
        live_brokers: image.brokers.keys().filter(|id| !down.contains(id)).count(),
        topics: topics.len(),
        partitions: topics.iter().map(|topic| topic.partitions.len()).sum(),
        internal_partitions: internal.iter().map(|topic| topic.partitions.len()).sum(),
    })
}
