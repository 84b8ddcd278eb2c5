//! Builds a view from Kafka's own APIs, for brokers without DescribeHealth.
//!
//! A broker's metadata is stale without a quorum, so the client also connects to every broker to see which ones respond.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{
    BrokerId, DescribeClusterRequest, DescribeConfigsRequest, DescribeQuorumRequest,
    MetadataRequest, MetadataResponse, describe_quorum_request,
};
use kafka_protocol::protocol::StrBytes;
use tokio::time::timeout;

use super::view::{Source, View};
use super::wire::{Node, Partition, Snapshot, State, Topic};
use crate::client::topic_name;
use crate::cluster::format_address;
use crate::connection::Connection;
use crate::{Config, Error, ErrorCode, Result, Security};

/// How long a broker may take to accept a connection, and the quorum to describe itself.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Brokers that are probed at the same time.
const PROBES_MAX: usize = 64;
/// Kafka's controller writes continuously, so a voter is in sync if it was caught up this recently.
const CAUGHT_UP_MS: i64 = 2_000;
/// Kafka's `ConfigResource.Type` of a topic.
const RESOURCE_TOPIC: i8 = 2;
const MIN_INSYNC: &str = "min.insync.replicas";

/// # Errors
/// Those of `connection`, which leads to `address`.
pub(super) async fn observe(
    connection: &Connection,
    address: &str,
    config: &Config,
    security: &Security,
) -> Result<View> {
    let all = MetadataRequest::default().with_topics(None).with_allow_auto_topic_creation(false);
    let metadata = connection.call(&all).await?;
    let min_insync = min_insync(connection, &metadata).await?;
    let mut nodes = nodes(connection, &metadata).await?;
    let (quorum, ()) = tokio::join!(quorum(connection), probe(&mut nodes, config, security));
    let source = if connection.version::<DescribeQuorumRequest>().is_ok() {
        Source::Kafka
    } else {
        Source::ZooKeeper
    };
    let own = nodes.values().find(|node| node.address == address);
    let mut snapshot = Snapshot {
        node: own.map_or(-1, |node| node.id),
        topics: topics(&metadata, &min_insync, &nodes),
        nodes: nodes.into_values().collect(),
        ..Snapshot::default()
    };
    if source == Source::ZooKeeper {
        snapshot.controller = Some(metadata.controller_id.0);
    } else if let Some(quorum) = quorum {
        add_quorum(&mut snapshot, &quorum);
    }
    Ok(View::new(snapshot, source))
}

/// Every broker that is registered or holds a replica. Those that the metadata lists as alive count as running.
async fn nodes(
    connection: &Connection,
    metadata: &MetadataResponse,
) -> Result<BTreeMap<i32, Node>> {
    let mut nodes = BTreeMap::new();
    let mut add = |id: BrokerId, address, state: State| {
        nodes.insert(id.0, Node { id: id.0, address, state: state.into(), ..Node::default() });
    };
    let partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
    for id in partitions.flat_map(|partition| &partition.replica_nodes) {
        add(*id, String::new(), State::Down);
    }
    for broker in &metadata.brokers {
        add(broker.node_id, format_address(&broker.host, broker.port), State::Running);
    }
    if connection.version::<DescribeClusterRequest>().is_ok_and(|version| version >= 2) {
        let request = DescribeClusterRequest::default().with_include_fenced_brokers(true);
        for broker in connection.call(&request).await?.brokers {
            let state = if broker.is_fenced { State::Down } else { State::Running };
            add(broker.broker_id, format_address(&broker.host, broker.port), state);
        }
    }
    Ok(nodes)
}

/// Marks the brokers that do not respond as down.
async fn probe(nodes: &mut BTreeMap<i32, Node>, config: &Config, security: &Security) {
    let config = config.clone().with_connect_timeout(TIMEOUT);
    let mut probes = Vec::new();
    for node in nodes.values_mut().filter(|node| node.state() == State::Running) {
        probes.push(probe_one(node, &config, security));
    }
    stream::iter(probes).buffer_unordered(PROBES_MAX).collect().await
}

async fn probe_one(node: &mut Node, config: &Config, security: &Security) {
    if Connection::open(&node.address, config, security).await.is_err() {
        node.set_state(State::Down);
    }
}

/// `None` if no leader describes the quorum in time.
async fn quorum(connection: &Connection) -> Option<PartitionData> {
    let topic = describe_quorum_request::TopicData::default()
        .with_topic_name(topic_name("__cluster_metadata"))
        .with_partitions(vec![describe_quorum_request::PartitionData::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
    let response = timeout(TIMEOUT, connection.call(&request)).await.ok()?.ok()?;
    let partition = response.topics.into_iter().next()?.partitions.into_iter().next()?;
    (partition.error_code == 0 && partition.leader_id.0 >= 0).then_some(partition)
}

fn add_quorum(snapshot: &mut Snapshot, quorum: &PartitionData) {
    let voters = &quorum.current_voters;
    let now = voters.iter().map(|voter| voter.last_caught_up_timestamp).max().unwrap_or(-1);
    let is_in_sync = |voter: &&ReplicaState| {
        let at = voter.last_caught_up_timestamp;
        voter.log_end_offset >= quorum.high_watermark
            || (at >= 0 && now.saturating_sub(at) <= CAUGHT_UP_MS)
    };
    snapshot.controller = Some(quorum.leader_id.0);
    snapshot.voters = voters.iter().map(|voter| voter.replica_id.0).collect();
    snapshot.voters_in_sync = voters.iter().filter(is_in_sync).map(|v| v.replica_id.0).collect();
}

/// `min.insync.replicas` by topic.
async fn min_insync(
    connection: &Connection,
    metadata: &MetadataResponse,
) -> Result<HashMap<String, u32>> {
    let resources = metadata.topics.iter().filter_map(|topic| topic.name.as_ref()).map(|name| {
        DescribeConfigsResource::default()
            .with_resource_type(RESOURCE_TOPIC)
            .with_resource_name(name.0.clone())
            .with_configuration_keys(Some(vec![StrBytes::from_static_str(MIN_INSYNC)]))
    });
    let request = DescribeConfigsRequest::default().with_resources(resources.collect());
    let mut values = HashMap::new();
    for result in connection.call(&request).await?.results {
        let name = result.resource_name.to_string();
        if result.error_code == ErrorCode::UnknownTopicOrPartition.code() {
            continue; // Deleted meanwhile.
        }
        let about = || format!("configs of topic {name}");
        Error::check(result.error_code, result.error_message.as_deref(), about)?;
        let config = result.configs.iter().find(|config| config.name.as_str() == MIN_INSYNC);
        let value = config.and_then(|config| config.value.as_deref()?.parse::<u32>().ok());
        values.insert(name, value.unwrap_or(1));
    }
    Ok(values)
}

fn topics(
    metadata: &MetadataResponse,
    min_insync: &HashMap<String, u32>,
    nodes: &BTreeMap<i32, Node>,
) -> Vec<Topic> {
    let ids = |brokers: &[BrokerId]| -> Vec<i32> { brokers.iter().map(|id| id.0).collect() };
    let runs = |id: &i32| nodes.get(id).is_some_and(|node| node.state() == State::Running);
    let partition = |listed: &MetadataResponsePartition| Partition {
        replicas: ids(&listed.replica_nodes),
        leader: Some(listed.leader_id.0).filter(|id| *id >= 0),
        in_sync: ids(&listed.isr_nodes),
        // An offline replica on a running broker is corrupt, or its log directory has failed.
        corrupt: ids(&listed.offline_replicas).into_iter().filter(runs).collect(),
        ..Partition::default()
    };
    let topics = metadata.topics.iter().filter_map(|topic| {
        let name = topic.name.as_ref()?.to_string();
        let mut listed: Vec<_> = topic.partitions.iter().collect();
        listed.sort_by_key(|partition| partition.partition_index);
        Some(Topic {
            min_insync_replicas: min_insync.get(&name).copied().unwrap_or(1),
            partitions: listed.into_iter().map(partition).collect(),
            name,
        })
    });
    topics.collect()
}
