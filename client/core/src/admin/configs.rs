//! Configs of topics, brokers and groups: what they are, and changing them.

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use kafka_protocol::protocol::StrBytes;

use std::sync::Arc;

use crate::cluster::{BrokerId, Scope};
use crate::connection::Connection;
use crate::error::About;
use crate::{Client, Error, ErrorCode, Result};

/// What has configs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigResource {
    /// A topic, by name.
    Topic(String),
    /// A broker.
    Broker(BrokerId),
    /// All brokers that have no value of their own.
    EveryBroker,
    /// A consumer or share group, by name. Kafka 4.0 or newer, or jangbu.
    Group(String),
}

/// Where a value comes from, as Kafka's `ConfigSource` has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConfigSource {
    /// It was set on the topic, broker or group itself.
    Own,
    /// It was set for all brokers.
    EveryBroker,
    /// The broker was started with it.
    Static,
    /// Nobody has set it.
    Default,
    /// It has another source: for a topic, the config of a single broker; or one that newer brokers know.
    Other,
}

/// A config and its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigEntry {
    /// Its name.
    pub name: String,
    /// Its value; secrets have none.
    pub value: Option<String>,
    /// Where the value comes from.
    pub source: ConfigSource,
    /// Whether it cannot be changed while the broker runs.
    pub is_read_only: bool,
}

/// A change of one config; others stay as they are (KIP-339).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigChange {
    /// Gives it a value.
    Set {
        /// Its name.
        name: String,
        /// Its value.
        value: String,
    },
    /// Takes the value away, so that the next source counts.
    Delete {
        /// Its name.
        name: String,
    },
}

/// `ConfigResource.Type`.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
pub(super) const GROUP: i8 = 32;
/// `AlterConfigOp.OpType`.
const SET: i8 = 0;
const DELETE: i8 = 1;

impl ConfigResource {
    /// Its type, and its name as the protocol has it.
    pub(super) fn on_wire(&self) -> (i8, StrBytes) {
        let (kind, name) = match self {
            Self::Topic(name) => (TOPIC, name.clone()),
            Self::Broker(broker) => (BROKER, broker.0.to_string()),
            Self::EveryBroker => (BROKER, String::new()),
            Self::Group(name) => (GROUP, name.clone()),
        };
        (kind, StrBytes::from_string(name))
    }

    fn about(&self) -> About {
        match self {
            Self::Topic(name) => About::from(format!("configs of topic {name}")).topic(name),
            Self::Broker(broker) => About::from(format!("configs of broker {}", broker.0)),
            Self::EveryBroker => About::from("cluster-wide broker configs".to_owned()),
            Self::Group(name) => About::from(format!("configs of group {name}")).group(name),
        }
    }

    /// What a broker's code means.
    pub(super) fn check(&self, code: i16, message: Option<&str>) -> Result<()> {
        match (self, ErrorCode::try_from_code(code)) {
            (Self::Topic(topic), Some(ErrorCode::UnknownTopicOrPartition)) => {
                Err(Error::UnknownTopic { topic: topic.clone() })
            }
            _ => Error::check(code, message, || self.about()),
        }
    }
}

impl ConfigChange {
    /// Gives a config a value.
    pub fn set(name: impl Into<String>, value: impl Into<String>) -> Self {
        Self::Set { name: name.into(), value: value.into() }
    }

    /// Takes a config's value away.
    pub fn delete(name: impl Into<String>) -> Self {
        Self::Delete { name: name.into() }
    }

    pub(super) fn on_wire(&self) -> AlterableConfig {
        let (name, operation, value) = match self {
            Self::Set { name, value } => (name, SET, Some(StrBytes::from_string(value.clone()))),
            Self::Delete { name } => (name, DELETE, None),
        };
        AlterableConfig::default()
            .with_name(StrBytes::from_string(name.clone()))
            .with_config_operation(operation)
            .with_value(value)
    }
}

fn source(of: &ConfigResource, code: i8) -> ConfigSource {
    match (code, of) {
        // What a topic inherits from one broker is not its own.
        (2, ConfigResource::Topic(_)) => ConfigSource::Other,
        // Topic, broker, group.
        (1 | 2 | 8, _) | (3, ConfigResource::EveryBroker) => ConfigSource::Own,
        (3, _) => ConfigSource::EveryBroker,
        (4, _) => ConfigSource::Static,
        (5, _) => ConfigSource::Default,
        _ => ConfigSource::Other,
    }
}

pub(super) fn entry(of: &ConfigResource, told: DescribeConfigsResourceResult) -> ConfigEntry {
    ConfigEntry {
        name: told.name.to_string(),
        value: told.value.map(|value| value.to_string()),
        source: source(of, told.config_source),
        is_read_only: told.read_only,
    }
}

impl Client {
    /// All configs of a topic, a broker or a group, those that nobody has set included.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], the broker's reason if it refuses, and those of the connection.
    pub async fn configs(&self, of: &ConfigResource) -> Result<Vec<ConfigEntry>> {
        let described = self.describe_configs(of, false).await?;
        Ok(described.into_iter().map(|told| entry(of, told)).collect())
    }

    /// As [`Client::configs`], each with the values that it could take, from the highest precedence to the lowest.
    ///
    /// # Errors
    /// As [`Client::configs`].
    pub async fn configs_with_synonyms(
        &self,
        of: &ConfigResource,
    ) -> Result<Vec<(ConfigEntry, Vec<ConfigEntry>)>> {
        let pair = |told: DescribeConfigsResourceResult| {
            let synonyms = told.synonyms.iter().map(|synonym| ConfigEntry {
                name: synonym.name.to_string(),
                value: synonym.value.as_ref().map(ToString::to_string),
                source: source(of, synonym.source),
                is_read_only: told.read_only,
            });
            let synonyms: Vec<_> = synonyms.collect();
            (entry(of, told), synonyms)
        };
        Ok(self.describe_configs(of, true).await?.into_iter().map(pair).collect())
    }

    async fn describe_configs(
        &self,
        of: &ConfigResource,
        with_synonyms: bool,
    ) -> Result<Vec<DescribeConfigsResourceResult>> {
        let (kind, name) = of.on_wire();
        let resource = DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(name)
            .with_configuration_keys(None);
        let request = DescribeConfigsRequest::default()
            .with_resources(vec![resource])
            .with_include_synonyms(with_synonyms);
        let ask = async || {
            let response = self.holder(of).await?.call(&request).await?;
            let unknown = ErrorCode::UnknownTopicOrPartition;
            if let ConfigResource::Topic(topic) = of
                && response.results.iter().any(|result| result.error_code == unknown.code())
                && self.cluster().refresh(Scope::Existing(topic)).await.is_ok()
            {
                // Another broker knows the topic, so this one lags and the request is retried.
                return Err(Error::refused(of.about(), unknown));
            }
            Ok(response)
        };
        let response = self.retry(|| of.about(), ask).await?;
        let mut configs = Vec::new();
        for result in response.results {
            of.check(result.error_code, result.error_message.as_deref())?;
            configs.extend(result.configs);
        }
        Ok(configs)
    }

    /// Changes configs of a topic, a broker or a group: all of them, or none.
    ///
    /// # Errors
    /// [`Error::UnknownTopic`], [`Error::Broker`] with the broker's reason, for instance when it does not know a name or
    /// refuses a value, and those of the connection.
    pub async fn alter_configs(&self, of: &ConfigResource, changes: &[ConfigChange]) -> Result<()> {
        self.send_config_changes(of, changes, false).await
    }

    /// Asks whether [`Client::alter_configs`] would succeed, and changes nothing.
    ///
    /// # Errors
    /// As [`Client::alter_configs`].
    pub async fn validate_configs(
        &self,
        of: &ConfigResource,
        changes: &[ConfigChange],
    ) -> Result<()> {
        self.send_config_changes(of, changes, true).await
    }

    async fn send_config_changes(
        &self,
        of: &ConfigResource,
        changes: &[ConfigChange],
        validate_only: bool,
    ) -> Result<()> {
        let (kind, name) = of.on_wire();
        let resource = AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(name)
            .with_configs(changes.iter().map(ConfigChange::on_wire).collect());
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(vec![resource])
            .with_validate_only(validate_only);
        let about = || of.about();
        self.retry(about, async || {
            let connection = match of {
                ConfigResource::Broker(_) => self.holder(of).await?,
                _ => self.cluster().controller().await?,
            };
            let response = connection.call(&request).await?;
            response.responses.iter().try_for_each(|resource| {
                of.check(resource.error_code, resource.error_message.as_deref())
            })
        })
        .await
    }

    /// A broker's own configs only that broker tells.
    async fn holder(&self, of: &ConfigResource) -> Result<Arc<Connection>> {
        match of {
            ConfigResource::Broker(broker) => self.cluster().connection(*broker).await,
            _ => self.cluster().any().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_for_all_brokers_is_own_only_to_all_brokers() {
        let told = || DescribeConfigsResourceResult::default().with_config_source(3);
        let of = |resource: &ConfigResource| entry(resource, told()).source;
        assert_eq!(of(&ConfigResource::EveryBroker), ConfigSource::Own);
        assert_eq!(of(&ConfigResource::Broker(BrokerId(1))), ConfigSource::EveryBroker);
        let newer = told().with_config_source(77);
        assert_eq!(entry(&ConfigResource::EveryBroker, newer).source, ConfigSource::Other);
    }

    #[test]
    fn a_missing_topic_is_told_as_one() {
        let code = ErrorCode::UnknownTopicOrPartition.code();
        let topic = ConfigResource::Topic("t".into());
        assert!(
            matches!(topic.check(code, None), Err(Error::UnknownTopic { topic }) if topic == "t")
        );
        let group = ConfigResource::Group("g".into());
        assert_eq!(group.check(code, None).unwrap_err().group(), Some("g"));
        assert!(group.check(0, None).is_ok());
    }
}
