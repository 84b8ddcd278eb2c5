//! What the cluster tells at one moment. Everything is asked anew at each look, nothing is kept.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use futures_util::stream::{self, StreamExt};
use jangbu_client::{
    BrokerId, Client, ClusterDescription, Error, GroupDescription, Isolation, Partition,
    PartitionGaps, Position, TopicPartition,
};

use super::syncs::{Endpoint, Syncs};
use crate::group::Offsets;

/// Groups that are asked about at once: a coordinator responds for one after the other, but the way there counts once.
const GROUPS_AT_ONCE: usize = 32;

/// A group and its offsets.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) described: GroupDescription,
    pub(super) offsets: Offsets,
}

/// The cluster at one moment.
#[derive(Debug)]
pub(super) struct Look {
    pub(super) at: Instant,
    pub(super) cluster: ClusterDescription,
    pub(super) topics: BTreeMap<String, Vec<Partition>>,
    /// The log start offset; a partition without a leader has none.
    pub(super) starts: BTreeMap<TopicPartition, i64>,
    /// The offset after the last record; a partition without a leader has none.
    pub(super) ends: BTreeMap<TopicPartition, i64>,
    pub(super) gaps: PartitionGaps,
    /// Bytes of all replicas on each broker that told.
    pub(super) bytes: BTreeMap<BrokerId, u64>,
    pub(super) groups: Vec<Group>,
    /// By the address that was asked.
    pub(super) syncs: Vec<(String, Result<Syncs, String>)>,
}

impl Look {
    /// Looks once.
    ///
    /// # Errors
    /// When brokers, topics, ends or the list of groups cannot be had. A group that cannot be described, for
    /// instance because it has just been deleted, is left out.
    pub(super) async fn at(client: &Client, http: &[Endpoint]) -> Result<Self, Error> {
        let cluster = client.describe_cluster().await?;
        let topics: BTreeMap<String, Vec<Partition>> = client
            .list_topics()
            .await?
            .into_iter()
            .map(|topic| (topic.name.clone(), topic.partitions.clone()))
            .collect();
        let all: Vec<TopicPartition> =
            topics.iter().flat_map(|(topic, partitions)| led(topic, partitions)).collect();
        let starts = client.offsets(&all, Position::Earliest).await?;
        let (ends, gaps) = client.ends_with_gaps(&all, Isolation::Uncommitted).await?;
        let at = Instant::now();
        let names: BTreeSet<String> = topics.keys().cloned().collect();
        let mut bytes = BTreeMap::new();
        for broker in cluster.brokers.iter().filter(|broker| broker.alive) {
            if let Ok(replicas) = client.replica_sizes(broker.id, &names).await {
                bytes.insert(broker.id, replicas.values().map(|size| size.bytes).sum());
            }
        }
        let groups = stream::iter(client.list_groups().await?)
            .map(|listed| group(client, listed.id))
            .buffered(GROUPS_AT_ONCE)
            .filter_map(std::future::ready)
            .collect()
            .await;
        let mut told = Vec::new();
        for endpoint in http {
            told.push((endpoint.name.clone(), endpoint.ask().await.map_err(|e| e.to_string())));
        }
        Ok(Self { at, cluster, topics, starts, ends, gaps, bytes, groups, syncs: told })
    }
}

/// A group, unless it cannot be described.
async fn group(client: &Client, id: String) -> Option<Group> {
    let described = client.describe_group(&id).await.ok().filter(|it| !it.is_missing())?;
    Some(Group { offsets: Offsets::of(client, &described).await.ok()?, described })
}

/// The partitions of a topic that have a leader.
fn led(topic: &str, partitions: &[Partition]) -> impl Iterator<Item = TopicPartition> {
    let name: Arc<str> = topic.into();
    let led = partitions.iter().filter(|partition| partition.leader.is_some());
    led.map(move |partition| TopicPartition::new(Arc::clone(&name), partition.number))
}
