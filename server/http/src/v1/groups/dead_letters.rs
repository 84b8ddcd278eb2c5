//! `GET /groups/{group}/dead-letters`: where a share group's dead letters go, and why some cannot be written.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::authorize;
use crate::relay::Operation;
use crate::v1::context::{Context, require};
use crate::v1::error::ApiError;
use crate::v1::extract::{Json, Path};
use jangbu_base::protocol::proto::health::BlockedLetters;
use jangbu_base::security::acl::Operation::{Describe, DescribeConfigs};
use jangbu_base::security::acl::Resource;

const TIMEOUT: Duration = Duration::from_secs(2);
const TOPIC_CONFIG: &str = "errors.deadletterqueue.topic.name";
const WITHHELD: &str = "the reasons why letters wait need Describe on the cluster";

/// The dead letters of a share group.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct DeadLetters {
    /// Null if the group has none, and so parks the records that fail.
    #[schema(required)]
    topic: Option<String>,
    obstacles: Vec<Obstacle>,
    /// Why `obstacles` may be incomplete.
    warnings: Vec<String>,
}

/// Why dead letters wait.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Obstacle {
    records: u64,
    reason: String,
    remedy: String,
}

/// Describe a share group's dead letters.
///
/// Needs DescribeConfigs on the group. The obstacles need Describe on the cluster, as the health report does.
#[utoipa::path(get, path = "/groups/{group}/dead-letters", operation_id = "describe_dead_letters", tag = "groups",
    params(("group" = String, Path, description = "The group id")),
    responses((status = 200, description = "The dead letters", body = DeadLetters)))]
pub(super) async fn describe_dead_letters(
    context: Context,
    Path(group): Path<String>,
) -> Result<Json<DeadLetters>, ApiError> {
    authorize(&context.access, DescribeConfigs, &group)?;
    let topic = context.broker.controller.image().set_for_group(&group).remove(TOPIC_CONFIG);
    let topic = topic.filter(|name| !name.is_empty());
    let (reports, warnings) = match context.access.allows(Describe, Resource::Cluster) {
        _ if topic.is_none() => (Vec::new(), Vec::new()),
        true => context.call_all(ReadObstacles { group }, TIMEOUT).await,
        false => (Vec::new(), vec![WITHHELD.to_owned()]),
    };
    let mut obstacles: Vec<Obstacle> = Vec::new();
    for obstacle in reports.into_iter().flat_map(|(_, found)| found) {
        match obstacles.iter_mut().find(|other| other.remedy == obstacle.remedy) {
            Some(same) => same.records += obstacle.records,
            None => obstacles.push(obstacle),
        }
    }
    Ok(Json(DeadLetters { topic, obstacles, warnings }))
}

/// Asks a broker which of a group's letters it fails to write.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ReadObstacles {
    group: String,
}

impl Operation for ReadObstacles {
    const NAME: &'static str = "read_dead_letter_obstacles";
    type Output = Vec<Obstacle>;

    async fn run(self, context: Context, _: Bytes) -> Result<(Self::Output, Bytes), ApiError> {
        require(&context.access, Describe, Resource::Cluster)?;
        let causes = context.broker.surveys.blocked_letters.causes(Some(&self.group));
        let obstacle = |BlockedLetters { count, reason, remedy, .. }| Obstacle {
            records: count,
            reason,
            remedy,
        };
        Ok((causes.into_iter().map(obstacle).collect(), Bytes::new()))
    }
}
