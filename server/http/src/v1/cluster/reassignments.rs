//! `/reassignments`: the partitions that are moving, and how much of each the new replicas have copied.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::http::StatusCode;
use bytes::Bytes;
use jangbu_engine::PartitionId;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::relay::Operation;
use crate::v1::context::{Context, require};
use crate::v1::error::ApiError;
use crate::v1::expected;
use crate::v1::extract::{Json, Path, Query};
use crate::v1::page::{Page, Paging};
use crate::v1::topics::{require_quorum, topic_id};
use jangbu_base::security::acl::Operation::{Alter, Describe};
use jangbu_base::security::acl::Resource;
use jangbu_broker::Broker;
use jangbu_broker::topics::factor;
use jangbu_broker::topics::movement::{Move, Movement, reassign};

const TIMEOUT: Duration = Duration::from_secs(2);

/// A replica's log start offset and end offset; `None` if it does not run yet.
type Extent = Option<(i64, i64)>;

/// A partition whose replicas are moving.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Reassignment {
    topic: String,
    topic_id: String,
    partition: i32,
    /// The target replicas, followed by those being removed.
    replicas: Vec<i32>,
    /// The replicas once it has finished.
    target_replicas: Vec<i32>,
    adding: Vec<i32>,
    removing: Vec<i32>,
    /// The share of the offsets that the slowest new replica has, from 0 to 1. Null if a broker does not respond.
    #[schema(required)]
    progress: Option<f64>,
}

/// Lists the reassignments in progress.
///
/// Needs Describe on the cluster.
#[utoipa::path(get, path = "/reassignments", operation_id = "list_reassignments", tag = "cluster",
    params(Paging),
    responses((status = 200, description = "The reassignments", body = Page<Reassignment>)))]
pub(super) async fn list_reassignments(
    context: Context,
    Query(paging): Query<Paging>,
) -> Result<Json<Page<Reassignment>>, ApiError> {
    require(&context.access, Describe, Resource::Cluster)?;
    let Page { items, total, next_cursor, .. } =
        paging.page(moving(&context.broker), Vec::new())?;
    let (groups, mut items): (Vec<u32>, Vec<Reassignment>) = items.into_iter().unzip();
    let (responses, warnings) = match groups.is_empty() {
        true => (Vec::new(), Vec::new()),
        false => context.call_all(ReadExtents { groups: groups.clone() }, TIMEOUT).await,
    };
    for (at, item) in items.iter_mut().enumerate() {
        let gaps = context.broker.gaps_of(PartitionId(groups[at]));
        let without_gaps = |(start, end): (i64, i64)| (gaps.count(0..start), gaps.count(0..end));
        let extents = responses
            .iter()
            .filter_map(|(id, extents)| Some((*id, extents.get(at)?.map(without_gaps))));
        item.progress = progress(&item.adding, &extents.collect());
    }
    Ok(Json(Page { items, total, next_cursor, warnings }))
}

/// Where a partition is to be.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewReplicas {
    /// Broker ids, the preferred leader first.
    replicas: Vec<i32>,
    /// Refuse the change unless the topic has this id.
    expected_topic_id: Option<String>,
    /// Refuse the change unless these are the partition's `target_replicas`, or its `replicas` if it is not moving.
    expected_replicas: Option<Vec<i32>>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Cancellation {
    /// Refuse the cancellation unless the topic has this id.
    expected_topic_id: Option<String>,
    /// Refuse the cancellation unless these are the `target_replicas`, separated by commas.
    expected_replicas: Option<String>,
}

/// The topic id and the final replicas that a request expects.
type Condition<'a> = (Option<&'a str>, Option<&'a [i32]>);

/// Begins to reassign a partition.
///
/// Needs Alter on the cluster.
#[utoipa::path(put, path = "/reassignments/{topic}/{partition}", operation_id = "reassign_partition", tag = "cluster",
    params(("topic" = String, Path), ("partition" = i32, Path)), request_body = NewReplicas,
    responses((status = 204, description = "The reassignment has begun")))]
pub(super) async fn reassign_partition(
    context: Context,
    Path((topic, partition)): Path<(String, i32)>,
    Json(new): Json<NewReplicas>,
) -> Result<StatusCode, ApiError> {
    let condition = (new.expected_topic_id.as_deref(), new.expected_replicas.as_deref());
    change(&context, &topic, partition, Some(&new.replicas), condition).await?;
    factor::log_warning(&topic, new.replicas.len());
    Ok(StatusCode::NO_CONTENT)
}

/// Cancels a reassignment. The partition returns to its former replicas.
///
/// Needs Alter on the cluster.
#[utoipa::path(delete, path = "/reassignments/{topic}/{partition}", operation_id = "cancel_reassignment", tag = "cluster",
    params(("topic" = String, Path), ("partition" = i32, Path), Cancellation),
    responses((status = 204, description = "The reassignment is cancelled")))]
pub(super) async fn cancel_reassignment(
    context: Context,
    Path((topic, partition)): Path<(String, i32)>,
    Query(query): Query<Cancellation>,
) -> Result<StatusCode, ApiError> {
    let parse = |list: &str| list.split(',').map(|id| id.trim().parse::<i32>()).collect();
    let replicas: Option<Result<Vec<i32>, _>> = query.expected_replicas.as_deref().map(parse);
    let invalid =
        |_| ApiError::invalid("expected_replicas must be broker ids, separated by commas");
    let replicas = replicas.transpose().map_err(invalid)?;
    let condition = (query.expected_topic_id.as_deref(), replicas.as_deref());
    change(&context, &topic, partition, None, condition).await.map(|()| StatusCode::NO_CONTENT)
}

async fn change(
    Context { broker, access, .. }: &Context,
    topic: &str,
    partition: i32,
    replicas: Option<&[i32]>,
    (expected_id, expected_replicas): Condition<'_>,
) -> Result<(), ApiError> {
    require(access, Alter, Resource::Cluster)?;
    require_quorum(broker).await?;
    let found = expected::topic(broker, topic, expected_id)?;
    let is_conditional = expected_id.is_some() || expected_replicas.is_some();
    let seen = found.as_ref().and_then(|it| it.partition(partition)).filter(|_| is_conditional);
    if let Some(heading) = seen.map(|placed| placed.heading()) {
        let what = || format!("partition {topic}-{partition} is now assigned to {heading:?}");
        expected::check(expected_replicas, heading, what)?;
    }
    let asked = Move { topic, index: partition, replicas, may_change_factor: true, seen };
    Ok(reassign(broker, access, asked).await?)
}

/// The moving partitions with their group ids, by topic and number.
fn moving(broker: &Broker) -> Vec<(u32, Reassignment)> {
    let mut found = Vec::new();
    for topic in broker.controller.image().topics() {
        let numbered = (0..).zip(&topic.partitions);
        for (partition, placed) in numbered.filter(|(_, placed)| placed.is_moving()) {
            let Movement { replicas, adding, removing } = Movement::of(placed);
            let item = Reassignment {
                topic: topic.name.clone(),
                topic_id: topic_id(topic.id),
                partition,
                replicas,
                target_replicas: placed.heading().to_vec(),
                adding,
                removing,
                progress: None,
            };
            found.push((placed.group.0, item));
        }
    }
    found
}

/// Compares the new replicas with the longest existing one. `extents` has the brokers that responded.
fn progress(adding: &[i32], extents: &BTreeMap<i32, Extent>) -> Option<f64> {
    let existing = extents.iter().filter(|(id, _)| !adding.contains(id));
    let (start, end) = existing.filter_map(|(_, extent)| *extent).max_by_key(|(_, end)| *end)?;
    let mut slowest = 1.0_f64;
    for id in adding {
        slowest = slowest.min(match *extents.get(id)? {
            None => 0.0,
            Some((_, copied)) if copied >= end || end <= start => 1.0,
            Some((_, copied)) => (copied - start).max(0) as f64 / (end - start) as f64,
        });
    }
    Some(slowest)
}

/// Asks a broker how far its replicas of some partitions reach.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ReadExtents {
    groups: Vec<u32>,
}

impl Operation for ReadExtents {
    const NAME: &'static str = "read_extents";
    type Output = Vec<Option<(i64, i64)>>;

    async fn run(self, context: Context, _: Bytes) -> Result<(Self::Output, Bytes), ApiError> {
        require(&context.access, Describe, Resource::Cluster)?;
        let extent = |group: u32| {
            let replica = context.broker.replicas.get(PartitionId(group))?;
            Some((replica.local_start().0, replica.end().0))
        };
        Ok((self.groups.into_iter().map(extent).collect(), Bytes::new()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_that_of_the_slowest_new_replica() {
        let extents = BTreeMap::from([
            (1, Some((100, 300))),
            (2, Some((100, 250))),
            (3, Some((100, 200))),
            (4, Some((0, 0))),
            (5, None),
        ]);
        assert_eq!(progress(&[2], &extents), Some(0.75));
        assert_eq!(progress(&[2, 3], &extents), Some(0.5));
        assert_eq!(progress(&[4], &extents), Some(0.0));
        assert_eq!(progress(&[5], &extents), Some(0.0));
        assert_eq!(progress(&[], &extents), Some(1.0));
        assert_eq!(progress(&[2, 6], &extents), None, "broker 6 did not respond");
    }

    #[test]
    fn an_empty_partition_is_copied_once_the_new_replica_runs() {
        let extents = BTreeMap::from([(1, Some((7, 7))), (2, Some((0, 0)))]);
        assert_eq!(progress(&[2], &extents), Some(1.0));
    }
}
