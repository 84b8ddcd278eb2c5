//! `/brokers`: each broker's state, load and disk.
//!
//! As with DescribeCluster, listing needs no ACL. Disk figures need Describe on the cluster, as with DescribeLogDirs.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::liveness::{controller_id, down_brokers, registered};
use crate::relay::Operation;
use crate::v1::context::{Context, require};
use crate::v1::error::ApiError;
use crate::v1::extract::{Json, Path, Query};
use crate::v1::page::{Page, Paging};
use crate::v1::topics::visible;
use jangbu_base::security::acl::Operation::Describe;
use jangbu_base::security::acl::Resource;
use jangbu_broker::usage::{TopicSize, largest};

const TIMEOUT: Duration = Duration::from_secs(2);

/// One broker. Disk figures are null without Describe on the cluster, or if the broker does not respond.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct BrokerSummary {
    id: i32,
    /// The advertised address of its primary Kafka listener.
    address: String,
    #[schema(required)]
    rack: Option<String>,
    state: BrokerState,
    is_controller: bool,
    /// Its replicas of topics that the caller may describe, including internal ones.
    replicas: usize,
    /// How many of those it leads.
    leaders: usize,
    #[schema(required)]
    disk_total_bytes: Option<u64>,
    #[schema(required)]
    disk_free_bytes: Option<u64>,
    /// What all its replicas take, after compression at rest.
    #[schema(required)]
    data_bytes: Option<u64>,
    #[schema(required)]
    space: Option<BrokerSpace>,
}

/// What occupies a broker's disk.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
struct BrokerSpace {
    /// The retained records as stored, with entry headers and key indexes.
    retained_bytes: u64,
    /// Space that deleted, expired and compacted records still occupy.
    reclaimable_bytes: u64,
    /// Space that the broker may use beyond 1.25 times the retained bytes.
    allowance_bytes: u64,
    /// Space freed since the broker started.
    reclaimed_bytes: u64,
    /// Retained bytes that were copied to free it.
    relocated_bytes: u64,
    /// Writes refused for lack of space since the broker started.
    refused_writes: u64,
    /// The configured time within which deleted records are erased.
    erase_deadline_ms: u64,
    /// Records deleted before this Unix time are in no file.
    #[schema(required)]
    erased_before_ms: Option<u64>,
    /// Whether that time is further back than the deadline.
    erasure_overdue: bool,
    /// The five largest topics that the caller may describe; null if measuring took too long.
    #[schema(required)]
    largest_topics: Option<Vec<TopicSpace>>,
}

/// The replicas of one topic on one broker.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
struct TopicSpace {
    name: String,
    /// After compression at rest.
    retained_bytes: u64,
}

/// A broker that is both down and draining is `down`.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum BrokerState {
    Up,
    Down,
    Draining,
}

/// Lists the brokers, including those that are down.
#[utoipa::path(get, path = "/brokers", operation_id = "list_brokers", tag = "cluster",
    params(Paging),
    responses((status = 200, description = "The brokers", body = Page<BrokerSummary>)))]
pub(super) async fn list_brokers(
    context: Context,
    Query(paging): Query<Paging>,
) -> Result<Json<Page<BrokerSummary>>, ApiError> {
    let (disks, warnings) = match context.access.allows(Describe, Resource::Cluster) {
        true => context.call_all(ReadDisk {}, TIMEOUT).await,
        false => (Vec::new(), Vec::new()),
    };
    let brokers = context.broker.controller.image().brokers.values().cloned().collect();
    let summaries = summarize(&context, brokers, &disks.into_iter().collect());
    Ok(Json(paging.page(summaries, warnings)?))
}

/// Describes a broker.
#[utoipa::path(get, path = "/brokers/{id}", operation_id = "get_broker", tag = "cluster",
    params(("id" = i32, Path)),
    responses((status = 200, description = "The broker", body = BrokerSummary)))]
pub(super) async fn get_broker(
    context: Context,
    Path(id): Path<i32>,
) -> Result<Json<BrokerSummary>, ApiError> {
    let broker = registered(&context.broker, id)?;
    let mut disks = BTreeMap::new();
    if context.access.allows(Describe, Resource::Cluster) {
        let response = context.call(id, ReadDisk {}, Bytes::new(), TIMEOUT).await;
        disks.extend(response.ok().map(|(disk, _)| (id, disk)));
    }
    Ok(Json(summarize(&context, vec![broker], &disks).remove(0)))
}

fn summarize(
    context: &Context,
    brokers: Vec<jangbu_controller::Broker>,
    disks: &BTreeMap<i32, DiskUsage>,
) -> Vec<BrokerSummary> {
    let (mut replicas, mut leaders) =
        (BTreeMap::<i32, usize>::new(), BTreeMap::<i32, usize>::new());
    for placed in visible(context).iter().flat_map(|topic| &topic.partitions) {
        for id in &placed.brokers {
            *replicas.entry(*id).or_default() += 1;
        }
        if let Some(leader) = context.broker.leader_of(placed.group) {
            *leaders.entry(leader.broker).or_default() += 1;
        }
    }
    let down = down_brokers(&context.broker);
    leaders.retain(|id, _| !down.contains(id));
    let controller = controller_id(&context.broker, &down);
    let summary = |broker: jangbu_controller::Broker| {
        let jangbu_controller::Broker { id, host, port, rack, draining, .. } = broker;
        let disk = disks.get(&id);
        BrokerSummary {
            id,
            address: match host.contains(':') {
                true => format!("[{host}]:{port}"),
                false => format!("{host}:{port}"),
            },
            rack: Some(rack).filter(|rack| !rack.is_empty()),
            state: match (down.contains(&id), draining) {
                (true, _) => BrokerState::Down,
                (false, true) => BrokerState::Draining,
                (false, false) => BrokerState::Up,
            },
            is_controller: controller == Some(id),
            replicas: replicas.get(&id).copied().unwrap_or(0),
            leaders: leaders.get(&id).copied().unwrap_or(0),
            disk_total_bytes: disk.map(|disk| disk.total_bytes).filter(|bytes| *bytes > 0),
            disk_free_bytes: disk.filter(|disk| disk.total_bytes > 0).map(|disk| disk.free_bytes),
            data_bytes: disk.and_then(|disk| disk.data_bytes),
            space: disk.and_then(|disk| disk.space.clone()),
        }
    };
    brokers.into_iter().map(summary).collect()
}

/// Asks a broker for its disk usage.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ReadDisk {}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct DiskUsage {
    total_bytes: u64,
    free_bytes: u64,
    data_bytes: Option<u64>,
    space: Option<BrokerSpace>,
}

impl Operation for ReadDisk {
    const NAME: &'static str = "read_disk";
    type Output = DiskUsage;

    async fn run(self, context: Context, _: Bytes) -> Result<(DiskUsage, Bytes), ApiError> {
        require(&context.access, Describe, Resource::Cluster)?;
        let broker = &context.broker;
        let sizes = broker.topic_sizes().await;
        let usage = DiskUsage {
            total_bytes: broker.disk.total_bytes(),
            free_bytes: broker.disk.free_bytes(),
            data_bytes: sizes.as_ref().map(|all| all.iter().map(|size| size.stored_bytes).sum()),
            space: describe_space(&context, sizes),
        };
        Ok((usage, Bytes::new()))
    }
}

fn describe_space(context: &Context, sizes: Option<Vec<TopicSize>>) -> Option<BrokerSpace> {
    let space = context.broker.known_space(sizes.as_deref())?;
    let largest_topics = sizes.map(|mut sizes| {
        sizes.retain(|size| context.access.allows(Describe, Resource::Topic(&size.topic.name)));
        largest(sizes).map(|(name, retained_bytes)| TopicSpace { name, retained_bytes }).collect()
    });
    Some(BrokerSpace {
        retained_bytes: space.retained_bytes,
        reclaimable_bytes: space.reclaimable_bytes,
        allowance_bytes: space.allowance_bytes,
        reclaimed_bytes: space.reclaimed_bytes,
        relocated_bytes: space.relocated_bytes,
        refused_writes: space.refused_writes,
        erase_deadline_ms: space.erase_deadline_ms,
        erased_before_ms: Some(space.erased_before_ms).filter(|ms| *ms > 0),
        erasure_overdue: space.erasure_overdue,
        largest_topics,
    })
}
