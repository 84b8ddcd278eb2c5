//! The requests that create, delete and read each kind of metadata.

use std::fmt;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, CreateAclsRequest, DeleteAclsRequest, DeleteTopicsRequest,
    DescribeAclsRequest, DescribeClientQuotasRequest, DescribeConfigsRequest,
    IncrementalAlterConfigsRequest,
};

use crate::client::{Client, Error, Route, text};
use crate::workload::topics;

pub(super) const CONFIGURED_TOPIC: &str = "configured";
/// Topic configs that accept [`CONFIG_VALUE`].
pub(super) const CONFIGS: [&str; 4] =
    ["retention.ms", "retention.bytes", "delete.retention.ms", "min.compaction.lag.ms"];
const CONFIG_VALUE: &str = "123456789";

// Kafka's codes for ACLs and configs.
const ANY: i8 = 1;
const TOPIC: i8 = 2;
const LITERAL: i8 = 3;
const READ: i8 = 3;
const ALLOW: i8 = 3;
const SET: i8 = 0;
const DELETE: i8 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Absent,
    Present,
}

impl State {
    pub(super) fn opposite(self) -> Self {
        if self == Self::Absent { Self::Present } else { Self::Absent }
    }
}

pub(super) enum Resource {
    Topic(String),
    /// An ACL for the topic with this name.
    Acl(String),
    /// An override on [`CONFIGURED_TOPIC`].
    Config(&'static str),
    /// The connection rate of this address.
    Quota(String),
}

impl fmt::Display for Resource {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(name) => write!(formatter, "topic {name}"),
            Self::Acl(name) => write!(formatter, "ACL {name}"),
            Self::Config(name) => write!(formatter, "config {name}"),
            Self::Quota(address) => write!(formatter, "quota of {address}"),
        }
    }
}

impl Resource {
    pub(super) async fn set(&self, client: &mut Client, state: State) -> Result<(), Error> {
        let route = &Route::Any;
        match (self, state) {
            (Self::Topic(name), State::Present) => {
                let topic = CreatableTopic::default()
                    .with_name(text(name))
                    .with_num_partitions(1)
                    .with_replication_factor(3);
                client.call(route, &topics::request(topic)).await.map(drop)
            }
            (Self::Topic(name), State::Absent) => {
                let request = DeleteTopicsRequest::default().with_topic_names(vec![text(name)]);
                client.call(route, &request).await.map(drop)
            }
            (Self::Acl(name), State::Present) => {
                client.call(route, &create_acl(name)).await.map(drop)
            }
            (Self::Acl(name), State::Absent) => {
                client.call(route, &delete_acl(name)).await.map(drop)
            }
            (Self::Quota(address), _) => {
                client.call(route, &alter_quota(address, state)).await.map(drop)
            }
            (Self::Config(name), _) => {
                client.call(route, &alter_config(name, state)).await.map(drop)
            }
        }
    }

    /// A linearizable read from one broker.
    pub(super) async fn get(&self, client: &mut Client, broker: &Route) -> Result<State, Error> {
        // Brokers may describe stale metadata, but DeleteAcls succeeds only on one that has caught up with the controller.
        client.call(broker, &delete_acl("never-created")).await?;
        let is_present = match self {
            Self::Topic(name) => match client.metadata(broker, name).await {
                Err(Error::Broker(ResponseError::UnknownTopicOrPartition)) => false,
                outcome => outcome.map(|_| true)?,
            },
            Self::Acl(name) => {
                !client.call(broker, &describe_acl(name)).await?.resources.is_empty()
            }
            Self::Quota(address) => {
                let response = client.call(broker, &DescribeClientQuotasRequest::default()).await?;
                let mut entities =
                    response.entries.iter().flatten().flat_map(|entry| &entry.entity);
                entities.any(|entity| entity.entity_name.as_deref() == Some(address.as_str()))
            }
            Self::Config(name) => {
                let response = client.call(broker, &describe_config(name)).await?;
                response.results[0].configs[0].value.as_deref() == Some(CONFIG_VALUE)
            }
        };
        Ok(if is_present { State::Present } else { State::Absent })
    }
}

fn create_acl(name: &str) -> CreateAclsRequest {
    let acl = AclCreation::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text(name))
        .with_resource_pattern_type(LITERAL)
        .with_principal(text("User:alice"))
        .with_host(text("*"))
        .with_operation(READ)
        .with_permission_type(ALLOW);
    CreateAclsRequest::default().with_creations(vec![acl])
}

fn delete_acl(name: &str) -> DeleteAclsRequest {
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(TOPIC)
        .with_resource_name_filter(Some(text(name)))
        .with_pattern_type_filter(LITERAL)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY);
    DeleteAclsRequest::default().with_filters(vec![filter])
}

fn describe_acl(name: &str) -> DescribeAclsRequest {
    DescribeAclsRequest::default()
        .with_resource_type_filter(TOPIC)
        .with_resource_name_filter(Some(text(name)))
        .with_pattern_type_filter(LITERAL)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY)
}

fn alter_quota(address: &str, state: State) -> AlterClientQuotasRequest {
    let entity =
        EntityData::default().with_entity_type(text("ip")).with_entity_name(Some(text(address)));
    let op = OpData::default()
        .with_key(text("connection_creation_rate"))
        .with_value(5.0)
        .with_remove(state == State::Absent);
    let entry = EntryData::default().with_entity(vec![entity]).with_ops(vec![op]);
    AlterClientQuotasRequest::default().with_entries(vec![entry])
}

fn alter_config(name: &str, state: State) -> IncrementalAlterConfigsRequest {
    let (operation, value) = match state {
        State::Present => (SET, Some(text(CONFIG_VALUE))),
        State::Absent => (DELETE, None),
    };
    let config = AlterableConfig::default()
        .with_name(text(name))
        .with_config_operation(operation)
        .with_value(value);
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text(CONFIGURED_TOPIC))
        .with_configs(vec![config]);
    IncrementalAlterConfigsRequest::default().with_resources(vec![resource])
}

fn describe_config(name: &str) -> DescribeConfigsRequest {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text(CONFIGURED_TOPIC))
        .with_configuration_keys(Some(vec![text(name)]));
    DescribeConfigsRequest::default().with_resources(vec![resource])
}
