//! Offsets and sizes of partitions anywhere in the cluster, with one request to each leader.
//!
//! Invariants:
//! - Leaders authorize: offsets need Describe on the topic, and sizes Describe on the cluster.
//! - Start and end offsets come from the leader's memory, without a Raft round, so an idle partition stays idle.
//! - A leader that fails or is late costs only its own partitions, and a warning.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use jangbu_engine::PartitionId;
use serde::{Deserialize, Serialize};

use crate::relay::Operation;
use crate::v1::context::Context;
use crate::v1::error::ApiError;
use jangbu_base::security::acl::{self, Resource};
use jangbu_broker::isolation::Isolation;
use jangbu_broker::offsets::look_up;
use jangbu_replication::partition::{Error, Partition};

const BOUNDS_TIMEOUT: Duration = Duration::from_secs(2);
/// A lookup by time may read the disk.
const TIMES_TIMEOUT: Duration = Duration::from_secs(10);
/// Partitions in one request to a leader.
const PARTITIONS_MAX: usize = 16_384;
/// Lookups by time that one request runs at once.
const LOOKUPS_MAX: usize = 32;

/// One value for each requested partition, in the same order.
#[derive(Debug)]
pub(crate) struct Found<T> {
    /// `None` if the partition does not exist, may not be described or has no reachable leader.
    pub(crate) values: Vec<Option<T>>,
    pub(crate) warnings: Vec<String>,
}

/// The offsets between which a partition can be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Bounds {
    pub(crate) start: i64,
    /// The high watermark.
    pub(crate) end: i64,
    /// The last stable offset.
    pub(crate) stable: i64,
    /// The size of the remote tier, if sizes were requested and the leader's release reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) remote_bytes: Option<u64>,
}

/// A partition's bounds, and its size in bytes if that was requested and is known.
pub(crate) type Usage = (Bounds, Option<u64>);

/// The start and end offsets of `partitions`.
pub(crate) async fn bounds<S: AsRef<str> + Sync>(
    context: &Context,
    partitions: &[(S, i32)],
) -> Found<Bounds> {
    let groups = groups_of(context, partitions);
    let operation = |groups| ReadBounds { groups, with_sizes: false };
    let Found { values, warnings } = ask_leaders(context, &groups, operation, BOUNDS_TIMEOUT).await;
    Found { values: values.into_iter().map(|usage| Some(usage?.0)).collect(), warnings }
}

/// The offset of the first record at or after `timestamp_ms` in each partition, or its end offset if there is none.
/// Fails with the first reason for which a lookup has failed.
pub(crate) async fn at_time<S: AsRef<str> + Sync>(
    context: &Context,
    partitions: &[(S, i32)],
    timestamp_ms: i64,
) -> Result<Vec<Option<i64>>, ApiError> {
    let groups = groups_of(context, partitions);
    let operation = |groups| FindTimes { groups, timestamp_ms };
    let Found { values, warnings } = ask_leaders(context, &groups, operation, TIMES_TIMEOUT).await;
    warnings.into_iter().next().map_or(Ok(values), |first| Err(ApiError::unavailable(first)))
}

/// The bounds and sizes of `groups`.
pub(super) async fn usage(context: &Context, groups: &[Option<PartitionId>]) -> Found<Usage> {
    let operation = |groups| ReadBounds { groups, with_sizes: true };
    ask_leaders(context, groups, operation, BOUNDS_TIMEOUT).await
}

/// Leaders are asked by group id, which a recreated topic does not reuse.
fn groups_of<S: AsRef<str>>(
    context: &Context,
    partitions: &[(S, i32)],
) -> Vec<Option<PartitionId>> {
    let image = context.broker.controller.image();
    let group = |(name, index): &(S, i32)| {
        let topic = image.topic(name.as_ref())?;
        let placed = topic.partition(*index)?;
        may_describe(context, &topic.name).then_some(placed.group)
    };
    partitions.iter().map(group).collect()
}

fn may_describe(context: &Context, topic: &str) -> bool {
    context.access.allows(acl::Operation::Describe, Resource::Topic(topic))
}

pub(super) async fn ask_leaders<T: Send, O: Operation<Output = Vec<Option<T>>>>(
    context: &Context,
    groups: &[Option<PartitionId>],
    operation: impl Fn(Vec<u32>) -> O + Send,
    timeout: Duration,
) -> Found<T> {
    let mut by_leader: BTreeMap<i32, Vec<(usize, u32)>> = BTreeMap::new();
    for (at, group) in groups.iter().enumerate() {
        let Some(group) = group else { continue };
        if let Some(leader) = context.broker.leader_of(*group) {
            by_leader.entry(leader.broker).or_default().push((at, group.0));
        }
    }
    let (mut asked, mut calls) = (Vec::new(), Vec::new());
    for (leader, led) in &by_leader {
        for chunk in led.chunks(PARTITIONS_MAX) {
            let (positions, ids): (Vec<usize>, Vec<u32>) = chunk.iter().copied().unzip();
            asked.push((*leader, positions));
            calls.push(context.call(*leader, operation(ids), Bytes::new(), timeout));
        }
    }
    let responses = join_all(calls).await;
    let mut values: Vec<Option<T>> = groups.iter().map(|_| None).collect();
    let mut warnings = Vec::new();
    for ((leader, positions), response) in asked.into_iter().zip(responses) {
        match response {
            Ok((found, _)) => {
                positions.into_iter().zip(found).for_each(|(at, value)| values[at] = value);
            }
            Err(error) => warnings.push(format!("no offsets from broker {leader}: {error}")),
        }
    }
    match groups.iter().flatten().count() - values.iter().flatten().count() {
        0 => {}
        1 => warnings.push("1 partition has no available leader".to_owned()),
        count => warnings.push(format!("{count} partitions have no available leader")),
    }
    Found { values, warnings }
}

/// For each group its replica, if this node leads it and the caller may describe its topic.
pub(super) fn led_here(context: &Context, groups: &[u32]) -> Vec<Option<Arc<Partition>>> {
    let broker = &context.broker;
    let is_allowed = |group| {
        context.access.is_unrestricted()
            || (broker.controller.image().partition(group))
                .is_some_and(|(topic, _)| may_describe(context, &topic.name))
    };
    let led = |id: &u32| {
        let replica = broker.replicas.get(PartitionId(*id))?;
        (replica.leads() && broker.hears_majority(&replica) && is_allowed(PartitionId(*id)))
            .then_some(replica)
    };
    groups.iter().take(PARTITIONS_MAX).map(led).collect()
}

/// Asks a leader for the bounds of its partitions.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ReadBounds {
    groups: Vec<u32>,
    with_sizes: bool,
}

impl Operation for ReadBounds {
    const NAME: &'static str = "read_bounds";
    type Output = Vec<Option<Usage>>;

    async fn run(self, context: Context, _: Bytes) -> Result<(Self::Output, Bytes), ApiError> {
        let replicas = led_here(&context, &self.groups);
        let mut sizes = Vec::new();
        if self.with_sizes && context.access.allows(acl::Operation::Describe, Resource::Cluster) {
            sizes = context.broker.sizer.measure(replicas.clone()).await.unwrap_or_default();
        }
        let usage = |(at, replica): (usize, Option<Arc<Partition>>)| {
            let replica = replica?;
            let bounds = replica.bounds();
            // Read last, so that an append in between does not look like an open transaction.
            let stable = replica.last_stable().0.min(bounds.high_watermark.0);
            let (start, end) = (bounds.log_start.0, bounds.high_watermark.0);
            let size = sizes.get(at).copied().flatten();
            let remote_bytes = size.map(|_| replica.remote_bytes());
            Some((Bounds { start, end, stable, remote_bytes }, size.map(|size| size.log_bytes)))
        };
        Ok((replicas.into_iter().enumerate().map(usage).collect(), Bytes::new()))
    }
}

/// Asks a leader for the offsets of a timestamp.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct FindTimes {
    groups: Vec<u32>,
    timestamp_ms: i64,
}

impl Operation for FindTimes {
    const NAME: &'static str = "find_times";
    type Output = Vec<Option<i64>>;

    async fn run(self, context: Context, _: Bytes) -> Result<(Self::Output, Bytes), ApiError> {
        // Negative timestamps have special meanings in a lookup.
        let timestamp_ms = self.timestamp_ms.max(0);
        let replicas = led_here(&context, &self.groups).into_iter();
        let lookups: Vec<_> = replicas.map(|replica| find_time(replica, timestamp_ms)).collect();
        Ok((stream::iter(lookups).buffered(LOOKUPS_MAX).try_collect().await?, Bytes::new()))
    }
}

pub(super) async fn find_time(
    replica: Option<Arc<Partition>>,
    timestamp_ms: i64,
) -> Result<Option<i64>, ApiError> {
    let Some(replica) = replica else { return Ok(None) };
    // Read first, so that a record appended during the lookup is not skipped.
    let end = replica.bounds().high_watermark.0;
    match look_up(&replica, timestamp_ms, Isolation::ReadUncommitted).await {
        Ok(found) => Ok(Some(if found.offset < 0 { end } else { found.offset })),
        Err(error @ (Error::Remote(_) | Error::Log(_))) => {
            Err(ApiError::unavailable(error.to_string()))
        }
        Err(_) => Ok(None),
    }
}
