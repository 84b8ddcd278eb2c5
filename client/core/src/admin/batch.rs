//! Admin calls for many topics or groups at a time.
//!
//! Each returns one result per item, in the items' order. Only the items that failed with a retriable error are sent again.

use std::time::Instant;

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::{
    CreatePartitionsRequest, DeleteTopicsRequest, DescribeConfigsRequest,
    IncrementalAlterConfigsRequest, ListConfigResourcesRequest,
};

use super::configs::{GROUP, entry};
use crate::client::{create_request, millis, topic_name};
use crate::cluster::Scope;
use crate::connection::{Api, Call};
use crate::error::About;
use crate::{
    Client, ConfigChange, ConfigEntry, ConfigResource, Error, ErrorCode, NewTopic, Result,
};

/// Items in one request.
const ITEMS_MAX: usize = 100;
/// Partitions that one request creates, unless a single topic has more. Kafka writes at most 10,000 records for a request.
const PARTITIONS_MAX: usize = 1000;

/// Whether a change is made or only checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Execution {
    /// The broker makes it.
    Apply,
    /// The broker reports whether it would accept it.
    ValidateOnly,
}

impl Client {
    /// Creates topics. Unlike [`Client::create_topic`], it does not wait for their leaders.
    ///
    /// # Errors
    /// Those of the connection. Each topic has its own result, which is also `TopicAlreadyExists` after a lost response.
    pub async fn create_topics(
        &self,
        topics: &[NewTopic],
        execution: Execution,
    ) -> Result<Vec<Result<()>>> {
        let request = |topics: &[&NewTopic]| {
            create_request(topics, self.cluster().config.request_timeout)
                .with_validate_only(execution == Execution::ValidateOnly)
        };
        let size = batch_size(topics.iter().filter_map(|topic| topic.partitions).max());
        self.batch_by(size, topics, request, |response, topic| {
            let result = response.topics.iter().find(|it| it.name.as_str() == topic.name)?;
            let about = || About::of("create topic", &topic.name, None);
            Some(Error::check(result.error_code, result.error_message.as_deref(), about))
        })
        .await
    }

    /// Raises the partition count of each topic to the given total, without waiting for leaders.
    ///
    /// # Errors
    /// Those of the connection. Each topic has its own result.
    pub async fn grow_topics(
        &self,
        totals: &[(String, i32)],
        execution: Execution,
    ) -> Result<Vec<Result<()>>> {
        let request = |totals: &[&(String, i32)]| {
            let topics = totals.iter().map(|(name, total)| {
                CreatePartitionsTopic::default()
                    .with_name(topic_name(name))
                    .with_count(*total)
                    .with_assignments(None)
            });
            CreatePartitionsRequest::default()
                .with_topics(topics.collect())
                .with_timeout_ms(millis(self.cluster().config.request_timeout))
                .with_validate_only(execution == Execution::ValidateOnly)
        };
        let size = batch_size(totals.iter().map(|(_, total)| *total).max());
        self.batch_by(size, totals, request, |response, (name, _)| {
            let result = response.results.iter().find(|it| it.name.as_str() == name)?;
            let about = || About::of("add partitions to", name, None);
            Some(Error::check(result.error_code, result.error_message.as_deref(), about))
        })
        .await
    }

    /// Deletes topics and their records. One that does not exist is not an error.
    ///
    /// # Errors
    /// Those of the connection. Each topic has its own result.
    pub async fn delete_topics(&self, names: &[String]) -> Result<Vec<Result<()>>> {
        let request = |names: &[&String]| {
            DeleteTopicsRequest::default()
                .with_topic_names(names.iter().map(|name| topic_name(name)).collect())
                .with_timeout_ms(millis(self.cluster().config.request_timeout))
        };
        self.batch(names, request, |response, name| {
            let wanted = Some(topic_name(name));
            let result = response.responses.iter().find(|it| it.name == wanted)?;
            if [0, ErrorCode::UnknownTopicOrPartition.code()].contains(&result.error_code) {
                self.cluster().forget(name);
                return Some(Ok(()));
            }
            let about = || About::of("delete topic", name, None);
            Some(Error::check(result.error_code, result.error_message.as_deref(), about))
        })
        .await
    }

    /// As [`Client::configs`], for resources other than single brokers.
    ///
    /// # Errors
    /// Those of the connection. Each resource has its own result.
    pub async fn configs_of(
        &self,
        resources: &[ConfigResource],
    ) -> Result<Vec<Result<Vec<ConfigEntry>>>> {
        let request = |resources: &[&ConfigResource]| {
            let resources = resources.iter().map(|of| of.on_wire()).map(|(kind, name)| {
                DescribeConfigsResource::default()
                    .with_resource_type(kind)
                    .with_resource_name(name)
                    .with_configuration_keys(None)
            });
            DescribeConfigsRequest::default().with_resources(resources.collect())
        };
        self.batch(resources, request, |response, of| {
            let ((kind, name), mut results) = (of.on_wire(), response.results.iter());
            let result = results.find(|it| it.resource_type == kind && it.resource_name == name)?;
            let checked = of.check(result.error_code, result.error_message.as_deref());
            Some(checked.map(|()| result.configs.iter().map(|it| entry(of, it.clone())).collect()))
        })
        .await
    }

    /// As [`Client::alter_configs`], for resources other than single brokers.
    ///
    /// # Errors
    /// Those of the connection. Each resource has its own result.
    pub async fn alter_configs_of(
        &self,
        changes: &[(ConfigResource, Vec<ConfigChange>)],
        execution: Execution,
    ) -> Result<Vec<Result<()>>> {
        let request = |changes: &[&(ConfigResource, Vec<ConfigChange>)]| {
            let resources = changes.iter().map(|(of, changes)| {
                let (kind, name) = of.on_wire();
                AlterConfigsResource::default()
                    .with_resource_type(kind)
                    .with_resource_name(name)
                    .with_configs(changes.iter().map(ConfigChange::on_wire).collect())
            });
            IncrementalAlterConfigsRequest::default()
                .with_resources(resources.collect())
                .with_validate_only(execution == Execution::ValidateOnly)
        };
        self.batch(changes, request, |response, (of, _)| {
            let ((kind, name), mut results) = (of.on_wire(), response.responses.iter());
            let result = results.find(|it| it.resource_type == kind && it.resource_name == name)?;
            Some(of.check(result.error_code, result.error_message.as_deref()))
        })
        .await
    }

    /// The groups that have configs of their own (KIP-1142).
    ///
    /// # Errors
    /// [`Error::Unsupported`] before Kafka 4.1, the broker's reason if it refuses, and those of the connection.
    pub async fn configured_groups(&self) -> Result<Vec<String>> {
        let request = ListConfigResourcesRequest::default().with_resource_types(vec![GROUP]);
        let about = || "list group configs";
        self.retry(about, async || {
            let connection = self.cluster().controller().await?;
            if connection.version::<ListConfigResourcesRequest>()? < 1 {
                return Err(connection.unsupported(ListConfigResourcesRequest::NAME));
            }
            let response = connection.call(&request).await?;
            Error::check(response.error_code, None, about)?;
            Ok(response.config_resources.iter().map(|it| it.resource_name.to_string()).collect())
        })
        .await
    }

    /// Sends `items` to the controller. `read` finds an item's result in a response, whose order Kafka does not keep.
    pub(super) async fn batch<I, T, R: Call + Clone>(
        &self,
        items: &[I],
        request: impl Fn(&[&I]) -> R,
        read: impl Fn(&R::Response, &I) -> Option<Result<T>>,
    ) -> Result<Vec<Result<T>>> {
        self.batch_by(ITEMS_MAX, items, request, read).await
    }

    /// Fails once no item has completed for the request timeout, so that a mutation quota only slows it down.
    async fn batch_by<I, T, R: Call + Clone>(
        &self,
        size: usize,
        items: &[I],
        request: impl Fn(&[&I]) -> R,
        read: impl Fn(&R::Response, &I) -> Option<Result<T>>,
    ) -> Result<Vec<Result<T>>> {
        let (cluster, config) = (self.cluster(), &self.cluster().config);
        let mut results: Vec<Option<Result<T>>> = items.iter().map(|_| None).collect();
        let (mut progressed, mut failures) = (Instant::now(), 0);
        loop {
            let pending: Vec<_> =
                (0..items.len()).filter(|at| results[*at].is_none()).take(size).collect();
            if pending.is_empty() {
                return Ok(results.into_iter().flatten().collect());
            }
            let request = request(&pending.iter().map(|at| &items[*at]).collect::<Vec<_>>());
            let call = async || cluster.controller().await?.call(&request).await;
            let response = self.retry(|| R::NAME, call).await?;
            let mut retriable = None;
            for at in pending {
                match read(&response, &items[at]) {
                    None => return Err(Error::malformed("a response", "a result is missing")),
                    Some(Err(error)) if error.is_retriable() => retriable = Some(error),
                    done => (results[at], progressed, failures) = (done, Instant::now(), 0),
                }
            }
            let Some(error) = retriable else { continue };
            let is_throttled = error.code() == Some(ErrorCode::ThrottlingQuotaExceeded);
            // The first refusal only announces the throttle, which the next request waits for.
            if progressed.elapsed() >= config.request_timeout && !(is_throttled && failures < 3) {
                return Err(error);
            }
            failures += 1;
            tokio::time::sleep(config.backoff(failures)).await;
            self.retry(|| "metadata", || cluster.refresh(Scope::All)).await?;
        }
    }
}

/// Topics per request, if the largest has this many partitions.
fn batch_size(partitions: Option<i32>) -> usize {
    let partitions = partitions.and_then(|count| usize::try_from(count).ok()).unwrap_or(1);
    (PARTITIONS_MAX / partitions.max(1)).clamp(1, ITEMS_MAX)
}
