//! `/brokers`: each broker's state, load and disk.
//!
//! As with DescribeCluster, listing needs no ACL. Disk figures need Describe on the cluster, as with DescribeLogDirs.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::liveness::{controller_id, down_brokers, registered};
use crate::api::http::relay::Operation;
use crate::api::http::v1::context::{Context, require};
use crate::api::http::v1::error::ApiError;
use crate::api::http::v1::extract::{Json, Path, Query};
use crate::api::http::v1::page::{Page, Paging};
use crate::api::http::v1::topics::visible;
use crate::controller;
use crate::security::acl::Operation::Describe;
use crate::security::acl::Resource;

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
    brokers: Vec<controller::Broker>,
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
    let summary = |broker: controller::Broker| {
        let controller::Broker { id, host, port, rack, draining, .. } = broker;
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
            disk_total_bytes: disk.map(|disk| disk.total_bytes),
            disk_free_bytes: disk.map(|disk| disk.free_bytes),
            data_bytes: disk.and_then(|disk| disk.data_bytes),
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
}

impl Operation for ReadDisk {
    const NAME: &'static str = "read_disk";
    type Output = DiskUsage;

    async fn run(self, context: Context, _: Bytes) -> Result<(DiskUsage, Bytes), ApiError> {
        require(&context.access, Describe, Resource::Cluster)?;
        let broker = &context.broker;
        let groups: Vec<_> = broker.controller.image().placements().map(|p| p.group).collect();
        let replicas = groups.into_iter().map(|group| broker.replicas.get(group)).collect();
        let sizes = context.services.sizer.measure(replicas).await;
        let usage = DiskUsage {
            total_bytes: broker.disk.total_bytes(),
            free_bytes: broker.disk.free_bytes(),
            data_bytes: sizes
                .map(|sizes| sizes.iter().flatten().map(|size| size.stored_bytes).sum()),
        };
        Ok((usage, Bytes::new()))
    }
}
