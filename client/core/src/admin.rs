//! The brokers of a cluster, and moving partitions between them.
//!
//! Not here: which moves are good ones (`jangbu cluster` plans them); configs (`admin/configs.rs`), groups
//! (`admin/groups.rs`), what they have committed (`admin/offsets.rs`), a topic's partitions (`admin/partitions.rs`),
//! transactions (`admin/transactions.rs`, `admin/producers.rs`), ACLs (`admin/acls.rs`) and users (`admin/users.rs`).

pub(crate) mod acls;
pub(crate) mod backup;
pub(crate) mod batch;
pub(crate) mod configs;
mod diagnose;
pub(crate) mod groups;
mod login;
pub(crate) mod offsets;
mod partitions;
pub(crate) mod producers;
pub(crate) mod quotas;
#[cfg(feature = "share")]
pub(crate) mod share;
mod streams;
pub(crate) mod transactions;
mod upgrade;
#[cfg(feature = "sasl")]
pub(crate) mod users;

use std::sync::Arc;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::list_partition_reassignments_response::OngoingPartitionReassignment;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, DescribeClusterRequest, DescribeQuorumRequest,
    ElectLeadersRequest, IncrementalAlterConfigsRequest, ListPartitionReassignmentsRequest,
    UnregisterBrokerRequest,
};
use kafka_protocol::protocol::{Request, StrBytes};

use crate::api::GET_KEYS;
use crate::client::{millis, topic_name};
use crate::cluster::{BrokerId, Scope};
use crate::connection::Connection;
use crate::error::About;
use crate::{Client, Error, ErrorCode, Result, Topic, TopicPartition};

/// A broker as the cluster describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Broker {
    /// Its number.
    pub id: BrokerId,
    /// `host:port` for clients.
    pub address: String,
    /// Its rack, if it has one.
    pub rack: Option<String>,
    /// Whether it responds to its cluster. A dead one is listed only by clusters that tell of them.
    pub alive: bool,
    /// Whether it is being emptied: it gets no new replicas.
    pub draining: bool,
}

/// The brokers of a cluster, and who leads the metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterDescription {
    /// The id of the cluster.
    pub cluster_id: String,
    /// The broker that leads the metadata; none while there is no such, and of Kafka without ZooKeeper, which does not tell.
    pub controller: Option<BrokerId>,
    /// The brokers, by id.
    pub brokers: Vec<Broker>,
}

/// A partition that is to live on other brokers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    /// The topic.
    pub topic: String,
    /// The partition's number.
    pub partition: i32,
    /// Its brokers in the end, the preferred leader first; `None` cancels a move under way.
    pub to: Option<Vec<BrokerId>>,
}

/// A move under way.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Moving {
    /// The topic.
    pub topic: String,
    /// The partition's number.
    pub partition: i32,
    /// Its brokers in the end, the preferred leader first.
    pub to: Vec<BrokerId>,
    /// Brokers that are being added.
    pub adding: Vec<BrokerId>,
    /// Brokers that leave.
    pub removing: Vec<BrokerId>,
}

/// A jangbu broker's own tagged field of a broker that is being emptied.
const TAG_DRAINING: i32 = 27_234;
/// Kafka's `ConfigResource.Type` of a broker, and the operation that gives a config a value.
const RESOURCE_BROKER: i8 = 4;
const SET: i8 = 0;

/// Whether the controller that a broker names leads the metadata. Kafka without ZooKeeper, which alone has DescribeQuorum beside
/// jangbu, names any broker, a different one each time (KIP-590).
fn tells_controller(connection: &Connection) -> bool {
    connection.lists(GET_KEYS) || !connection.lists(DescribeQuorumRequest::KEY)
}

fn move_of(topic: &str, partition: i32) -> About {
    About::of("reassignment of", topic, Some(partition))
}

fn by_topic(moves: &[Move]) -> Vec<ReassignableTopic> {
    let mut topics: Vec<ReassignableTopic> = Vec::new();
    for wanted in moves {
        let replicas = wanted.to.as_ref();
        let replicas = replicas.map(|to| to.iter().map(|broker| broker.0.into()).collect());
        let partition = ReassignablePartition::default()
            .with_partition_index(wanted.partition)
            .with_replicas(replicas);
        match topics.iter_mut().find(|topic| *topic.name == *wanted.topic) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(
                ReassignableTopic::default()
                    .with_name(topic_name(&wanted.topic))
                    .with_partitions(vec![partition]),
            ),
        }
    }
    topics
}

/// The replicas that a move ends with: all but those that leave.
fn target(partition: &OngoingPartitionReassignment) -> Vec<BrokerId> {
    let leaves = |broker| partition.removing_replicas.contains(broker);
    let stay = partition.replicas.iter().filter(|broker| !leaves(broker));
    stay.map(|broker| BrokerId(broker.0)).collect()
}

/// The broker that a request goes to.
#[derive(Clone, Copy)]
enum Asked {
    Any,
    Controller,
}

impl Client {
    /// The brokers of the cluster, also those that are dead.
    ///
    /// # Errors
    /// Those of the connection.
    pub async fn describe_cluster(&self) -> Result<ClusterDescription> {
        self.describe_cluster_at(Asked::Any).await
    }

    /// The brokers as the controller has them. Another broker may not yet show what [`Client::set_draining`] has changed.
    ///
    /// # Errors
    /// Those of the connection.
    pub async fn describe_cluster_at_controller(&self) -> Result<ClusterDescription> {
        self.describe_cluster_at(Asked::Controller).await
    }

    async fn describe_cluster_at(&self, asked: Asked) -> Result<ClusterDescription> {
        let all = DescribeClusterRequest::default().with_include_fenced_brokers(true);
        let about = || "describe cluster";
        let (response, is_told) = self
            .retry(about, async || {
                let connection = match asked {
                    Asked::Any => self.cluster().any().await?,
                    Asked::Controller => self.cluster().controller().await?,
                };
                // Older brokers tell only of those that are alive.
                let tells_all = connection.version::<DescribeClusterRequest>()? >= 2;
                let request =
                    if tells_all { all.clone() } else { DescribeClusterRequest::default() };
                Ok((connection.call(&request).await?, tells_controller(&connection)))
            })
            .await?;
        Error::check(response.error_code, response.error_message.as_deref(), about)?;
        let mut brokers: Vec<Broker> = response
            .brokers
            .iter()
            .map(|broker| Broker {
                id: BrokerId(broker.broker_id.0),
                address: format!("{}:{}", broker.host, broker.port),
                rack: broker.rack.as_ref().map(ToString::to_string),
                alive: !broker.is_fenced,
                draining: broker.unknown_tagged_fields.contains_key(&TAG_DRAINING),
            })
            .collect();
        brokers.sort_by_key(|broker| broker.id);
        Ok(ClusterDescription {
            cluster_id: response.cluster_id.to_string(),
            controller: Some(BrokerId(response.controller_id.0)).filter(|id| is_told && id.0 >= 0),
            brokers,
        })
    }

    /// Whether the cluster is jangbu, and not another broker of the Kafka protocol.
    ///
    /// # Errors
    /// Those of the connection.
    pub async fn is_jangbu(&self) -> Result<bool> {
        let about = || "describe cluster";
        self.retry(about, async || Ok(self.cluster().any().await?.lists(GET_KEYS))).await
    }

    /// Begins to move partitions, or cancels moves. They go on by themselves; [`Client::moving`] tells how far.
    ///
    /// # Errors
    /// [`Error::Broker`] for the first move that is refused; others may have begun.
    pub async fn move_partitions(&self, moves: &[Move]) -> Result<()> {
        self.submit_moves(moves, true, &[]).await.map(drop)
    }

    /// As [`Client::move_partitions`], for moves that were planned earlier. Returns those that no longer apply: the partition
    /// is gone, has no move to cancel, or has another replication factor while `may_change_factor` is false. The last
    /// needs KIP-860, which Kafka has from 4.1.
    ///
    /// # Errors
    /// [`Error::Broker`] for the first move that is refused for another reason; others may have begun.
    pub async fn try_move_partitions(
        &self,
        moves: &[Move],
        may_change_factor: bool,
    ) -> Result<Vec<TopicPartition>> {
        let outdated = [
            ErrorCode::UnknownTopicOrPartition,
            ErrorCode::InvalidReplicationFactor,
            ErrorCode::NoReassignmentInProgress,
            ErrorCode::ReassignmentInProgress,
        ];
        self.submit_moves(moves, may_change_factor, &outdated).await
    }

    /// Returns the partitions that were refused with one of the `tolerated` codes.
    async fn submit_moves(
        &self,
        moves: &[Move],
        may_change_factor: bool,
        tolerated: &[ErrorCode],
    ) -> Result<Vec<TopicPartition>> {
        let about = || match moves {
            [one] => move_of(&one.topic, one.partition),
            _ => "reassign partitions".into(),
        };
        self.retry(about, async || {
            let connection = self.cluster().controller().await?;
            let has_guard = connection.version::<AlterPartitionReassignmentsRequest>()? >= 1;
            let request = AlterPartitionReassignmentsRequest::default()
                .with_timeout_ms(millis(self.cluster().config.request_timeout))
                .with_allow_replication_factor_change(may_change_factor || !has_guard)
                .with_topics(by_topic(moves));
            let response = connection.call(&request).await?;
            Error::check(response.error_code, response.error_message.as_deref(), about)?;
            let mut refused = Vec::new();
            for topic in &response.responses {
                for partition in &topic.partitions {
                    let (code, number) = (partition.error_code, partition.partition_index);
                    if ErrorCode::try_from_code(code).is_some_and(|it| tolerated.contains(&it)) {
                        refused.push(TopicPartition::new(topic.name.to_string(), number));
                    } else {
                        let message = partition.error_message.as_deref();
                        Error::check(code, message, || move_of(&topic.name, number))?;
                    }
                }
            }
            Ok(refused)
        })
        .await
    }

    /// One topic as the controller has it; `None` if it does not exist.
    ///
    /// # Errors
    /// [`Error::Broker`] if the caller may not describe it, and those of the connection.
    pub async fn topic_at_controller(&self, name: &str) -> Result<Option<Arc<Topic>>> {
        let cluster = self.cluster();
        let refresh = async || {
            let connection = cluster.controller().await?;
            match cluster.refresh_from(&connection, Scope::Existing(name)).await {
                Err(Error::UnknownTopic { .. }) => Ok(None),
                refreshed => refreshed.map(|()| cluster.cached(name)),
            }
        };
        self.retry(|| About::of("metadata of", name, None), refresh).await
    }

    /// The moves under way, by topic and partition.
    ///
    /// # Errors
    /// Those of the connection.
    pub async fn moving(&self) -> Result<Vec<Moving>> {
        let request = ListPartitionReassignmentsRequest::default()
            .with_timeout_ms(millis(self.cluster().config.request_timeout))
            .with_topics(None);
        let about = || "list reassignments";
        let response = self
            .retry(about, async || {
                let response = self.cluster().controller().await?.call(&request).await?;
                Error::check(response.error_code, response.error_message.as_deref(), about)?;
                Ok(response)
            })
            .await?;
        let ids = |brokers: &[kafka_protocol::messages::BrokerId]| {
            brokers.iter().map(|broker| BrokerId(broker.0)).collect()
        };
        let of_topic = response.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| Moving {
                topic: topic.name.to_string(),
                partition: partition.partition_index,
                to: target(partition),
                adding: ids(&partition.adding_replicas),
                removing: ids(&partition.removing_replicas),
            })
        });
        Ok(of_topic.collect())
    }

    /// Gives every partition back to its preferred leader, where that is alive and in sync.
    ///
    /// # Errors
    /// Those of the connection.
    pub async fn elect_preferred_leaders(&self) -> Result<()> {
        let request = ElectLeadersRequest::default()
            .with_topic_partitions(None)
            .with_timeout_ms(millis(self.cluster().config.request_timeout));
        let about = || "elect preferred leaders";
        self.retry(about, async || {
            let response = self.cluster().controller().await?.call(&request).await?;
            Error::check(response.error_code, None, about)
        })
        .await
    }

    /// Marks a broker as being emptied, or not any more: its config `jangbu.draining`. It gets no new replicas then and hands
    /// over what it leads; what it holds stays until it is moved.
    ///
    /// # Errors
    /// [`Error::Unsupported`] of a broker that is not jangbu; [`Error::Broker`] with the reason.
    pub async fn set_draining(&self, broker: BrokerId, draining: bool) -> Result<()> {
        let config = AlterableConfig::default()
            .with_name(StrBytes::from_static_str("jangbu.draining"))
            .with_config_operation(SET)
            .with_value(Some(StrBytes::from_string(draining.to_string())));
        let resource = AlterConfigsResource::default()
            .with_resource_type(RESOURCE_BROKER)
            .with_resource_name(StrBytes::from_string(broker.0.to_string()))
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let about = || format!("broker {}", broker.0);
        self.retry(about, async || {
            let connection = self.cluster().controller().await?;
            if !connection.lists(GET_KEYS) {
                // Kafka would take the config and do nothing.
                return Err(connection.unsupported("jangbu.draining"));
            }
            let response = connection.call(&request).await?;
            response.responses.iter().try_for_each(|resource| {
                Error::check(resource.error_code, resource.error_message.as_deref(), about)
            })
        })
        .await
    }

    /// Takes a broker that holds nothing and is stopped out of the cluster. Its number is not used again.
    ///
    /// # Errors
    /// [`Error::Broker`] with the reason.
    pub async fn remove_broker(&self, broker: BrokerId) -> Result<()> {
        let request = UnregisterBrokerRequest::default().with_broker_id(broker.0.into());
        let about = || format!("remove broker {}", broker.0);
        self.retry(about, async || {
            let response = self.cluster().controller().await?.call(&request).await?;
            Error::check(response.error_code, response.error_message.as_deref(), about)
        })
        .await
    }
}
