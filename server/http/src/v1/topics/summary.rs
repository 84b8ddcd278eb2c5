//! Topics and partitions as the API shows them: this node's metadata, with figures from the leaders.

use std::collections::BTreeSet;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Serialize;
use utoipa::ToSchema;

use super::offsets::{self, Usage};
use crate::v1::cluster::liveness::down_brokers;
use crate::v1::context::Context;
use jangbu_base::protocol::link_status::mirror_state;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Broker;
use jangbu_broker::topics::is_internal;
use jangbu_controller::{Topic, TopicPartition};

/// A topic with the totals of its partitions.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct TopicSummary {
    name: String,
    /// The topic id in Kafka's notation.
    id: String,
    internal: bool,
    partitions: usize,
    replication_factor: usize,
    /// Null without DescribeConfigs on the topic.
    #[schema(required)]
    cleanup_policy: Option<String>,
    /// The size of one replica of each partition. Null without Describe on the cluster, or if a leader is unavailable.
    #[schema(required)]
    pub(super) size_bytes: Option<u64>,
    /// The size of its remote tier, which `size_bytes` does not include. Null in the same cases.
    #[schema(required)]
    remote_bytes: Option<u64>,
    /// End offsets minus start offsets and gaps, which includes compacted records and transaction markers. Null if a
    /// leader is unavailable.
    #[schema(required)]
    pub(super) records: Option<u64>,
    /// The offsets that open transactions hide from `read_committed` readers, in the available partitions.
    unstable_records: u64,
    offline_partitions: usize,
    under_replicated_partitions: usize,
    /// Whether keys can be looked up. False without Read or DescribeConfigs on the topic.
    key_index: bool,
    /// Null unless it is a read-only mirror. A promoted topic is none.
    #[schema(required)]
    mirror: Option<TopicMirror>,
}

/// How a topic follows a topic of another cluster.
#[derive(Debug, Serialize, ToSchema)]
struct TopicMirror {
    /// The cluster link. Null without Describe on the cluster.
    #[schema(required)]
    link: Option<String>,
    /// `mirroring`, `paused`, `adopting`, `failed` or `promoting`.
    state: &'static str,
}

/// One partition. Offsets and size are null while it has no available leader.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct PartitionSummary {
    partition: i32,
    #[schema(required)]
    leader: Option<i32>,
    replicas: Vec<i32>,
    /// The replicas once a reassignment in progress has finished. Null without one.
    #[schema(required)]
    target_replicas: Option<Vec<i32>>,
    in_sync: Vec<i32>,
    offline: Vec<i32>,
    #[schema(required)]
    start_offset: Option<i64>,
    /// The high watermark.
    #[schema(required)]
    end_offset: Option<i64>,
    /// Where the first open transaction begins, or else the high watermark.
    #[schema(required)]
    last_stable_offset: Option<i64>,
    /// The size of the leader's replica. Null without Describe on the cluster.
    #[schema(required)]
    size_bytes: Option<u64>,
    /// The size of its remote tier, likewise.
    #[schema(required)]
    remote_bytes: Option<u64>,
}

/// The summaries of `topics`, in the same order, and warnings.
pub(super) async fn topics(
    context: &Context,
    topics: &[Arc<Topic>],
) -> (Vec<TopicSummary>, Vec<String>) {
    let placements = topics.iter().flat_map(|topic| &topic.partitions);
    let groups: Vec<_> = placements.map(|placed| Some(placed.group)).collect();
    let found = offsets::usage(context, &groups).await;
    let down = down_brokers(&context.broker);
    let (mut summaries, mut rest) = (Vec::with_capacity(topics.len()), found.values.as_slice());
    for topic in topics {
        let (usage, later) = rest.split_at(topic.partitions.len());
        summaries.push(summarize(context, &down, topic, usage));
        rest = later;
    }
    (summaries, found.warnings)
}

/// The summaries of the numbered partitions, in the same order, and warnings.
pub(super) async fn partitions(
    context: &Context,
    partitions: &[(i32, &TopicPartition)],
) -> (Vec<PartitionSummary>, Vec<String>) {
    let groups: Vec<_> = partitions.iter().map(|(_, placed)| Some(placed.group)).collect();
    let found = offsets::usage(context, &groups).await;
    let down = down_brokers(&context.broker);
    let summaries = (partitions.iter().zip(found.values))
        .map(|((index, placed), usage)| partition(&context.broker, &down, *index, placed, usage));
    (summaries.collect(), found.warnings)
}

fn summarize(
    context: &Context,
    down: &BTreeSet<i32>,
    topic: &Topic,
    usage: &[Option<Usage>],
) -> TopicSummary {
    let (mut offline_partitions, mut under_replicated_partitions) = (0, 0);
    for (index, placed) in (0..).zip(&topic.partitions) {
        let state = partition(&context.broker, down, index, placed, None);
        offline_partitions += usize::from(state.leader.is_none());
        under_replicated_partitions += usize::from(state.in_sync.len() < placed.brokers.len());
    }
    let allows = |operation| context.access.allows(operation, Resource::Topic(&topic.name));
    let shows_configs = allows(Operation::DescribeConfigs);
    let policy = match (topic.settings.compact, topic.settings.deletes_old_records) {
        (true, true) => "compact,delete",
        (true, false) => "compact",
        (false, true) => "delete",
        (false, false) => "",
    };
    let counts = topic.partitions.iter().zip(usage).map(|(placed, usage)| {
        let (gaps, (bounds, _)) = (context.broker.gaps(placed), (*usage)?);
        Some([bounds.start, bounds.stable].map(|from| gaps.records(from..bounds.end)))
    });
    let counts: Vec<_> = counts.collect();
    TopicSummary {
        name: topic.name.clone(),
        id: topic_id(topic.id),
        internal: is_internal(&topic.name),
        partitions: topic.partitions.len(),
        replication_factor: topic.partitions.first().map_or(0, |placed| placed.heading().len()),
        cleanup_policy: shows_configs.then(|| policy.to_owned()),
        size_bytes: usage.iter().map(|usage| usage.and_then(|(_, size)| size)).sum(),
        remote_bytes: usage.iter().map(|usage| usage.and_then(|(it, _)| it.remote_bytes)).sum(),
        records: counts.iter().map(|counts| counts.map(|[retained, _]| retained)).sum(),
        unstable_records: counts.iter().flatten().map(|[_, unstable]| unstable).sum(),
        offline_partitions,
        under_replicated_partitions,
        key_index: topic.settings.keyed() && (shows_configs || allows(Operation::Read)),
        mirror: mirror(context, topic),
    }
}

fn mirror(context: &Context, topic: &Topic) -> Option<TopicMirror> {
    let mirror = topic.mirror.as_ref().filter(|_| topic.is_mirror())?;
    let image = context.broker.controller.image();
    let is_paused = image.links.get(&mirror.link).is_some_and(|link| link.is_paused);
    let shows_link = context.access.allows(Operation::Describe, Resource::Cluster);
    Some(TopicMirror {
        link: shows_link.then(|| mirror.link.clone()),
        state: mirror_state(mirror.state(), is_paused),
    })
}

fn partition(
    broker: &Broker,
    down: &BTreeSet<i32>,
    index: i32,
    placed: &TopicPartition,
    usage: Option<Usage>,
) -> PartitionSummary {
    let replicas = broker.replicas_of(placed);
    let is_offline = |id: &i32| down.contains(id) || replicas.offline.contains(id);
    let leader = broker.leader_of(placed.group).map(|leader| leader.broker);
    PartitionSummary {
        partition: index,
        leader: leader.filter(|id| !down.contains(id)),
        in_sync: replicas.in_sync.iter().copied().filter(|id| !down.contains(id)).collect(),
        offline: replicas.all.iter().copied().filter(is_offline).collect(),
        replicas: replicas.all.clone(),
        target_replicas: placed.is_moving().then(|| placed.heading().to_vec()),
        start_offset: usage.map(|(bounds, _)| bounds.start),
        last_stable_offset: usage.map(|(bounds, _)| bounds.stable),
        end_offset: usage.map(|(bounds, _)| bounds.end),
        size_bytes: usage.and_then(|(_, size)| size),
        remote_bytes: usage.and_then(|(bounds, _)| bounds.remote_bytes),
    }
}

/// A topic's id as Kafka prints it.
pub(in crate::v1) fn topic_id(id: uuid::Uuid) -> String {
    URL_SAFE_NO_PAD.encode(id.as_bytes())
}
