//! `/cluster/links`: the state and lag of cluster links. It never waits for a source.

use axum::extract::State;
use serde::Serialize;
use utoipa::ToSchema;

use crate::Shared;
use crate::v1::context::{Context, require, starting};
use crate::v1::error::ApiError;
use crate::v1::extract::Json;
use jangbu_base::protocol::link_status::{Lag, link_state, topic_problem, topic_state};
use jangbu_base::protocol::proto::links::Status;
use jangbu_base::security::acl::{Operation, Resource};

/// The cluster's links.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct ClusterLinks {
    links: Vec<ClusterLink>,
}

/// A link, according to the nodes that respond.
#[derive(Debug, Serialize, ToSchema)]
struct ClusterLink {
    name: String,
    /// The bootstrap brokers of the source.
    source: String,
    /// `mirroring`, `paused`, `promoting` or `promoted`.
    state: &'static str,
    /// Over the topics that are neither failed nor promoted; null while the end of a partition is unknown.
    #[schema(required)]
    lag_records: Option<u64>,
    /// Of the partition that is furthest behind.
    lag_ms: u64,
    /// What currently cannot be copied, and why.
    problems: Vec<String>,
    topics: Vec<MirrorTopic>,
}

/// A topic of a link.
#[derive(Debug, Serialize, ToSchema)]
struct MirrorTopic {
    name: String,
    /// As for the link, or `adopting` or `failed`.
    state: &'static str,
    partitions: usize,
    #[schema(required)]
    lag_records: Option<u64>,
    lag_ms: u64,
    /// Why it has failed, or what keeps it from following its source.
    #[schema(required)]
    problem: Option<String>,
}

/// Lists the cluster links.
///
/// Needs Describe on the cluster.
#[utoipa::path(get, path = "/cluster/links", operation_id = "get_links", tag = "cluster",
    responses((status = 200, description = "The links", body = ClusterLinks)))]
pub(super) async fn get_links(
    State(shared): State<Shared>,
    context: Context,
) -> Result<Json<ClusterLinks>, ApiError> {
    require(&context.access, Operation::Describe, Resource::Cluster)?;
    let links = shared.status.links().ok_or_else(|| starting(&shared.status))?;
    Ok(Json(ClusterLinks { links: links.statuses().await.iter().map(describe).collect() }))
}

fn describe(link: &Status) -> ClusterLink {
    let topics = link.topics.iter().map(|topic| {
        let Lag { records, ms } = Lag::of(&topic.partitions);
        MirrorTopic {
            name: topic.name.clone(),
            state: topic_state(link, topic),
            partitions: topic.partitions.len(),
            lag_records: records,
            lag_ms: ms,
            problem: topic_problem(topic),
        }
    });
    let Lag { records, ms } = Lag::of_link(link);
    ClusterLink {
        name: link.name.clone(),
        source: link.spec.as_ref().map(|spec| spec.source.clone()).unwrap_or_default(),
        state: link_state(link),
        lag_records: records,
        lag_ms: ms,
        problems: link.problems.clone(),
        topics: topics.collect(),
    }
}
