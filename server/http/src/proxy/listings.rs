//! The `GET` routes of the REST Proxy API, with the ACLs of Metadata, DescribeConfigs and ListOffsets.

use std::sync::Arc;

use axum::response::Response;
use serde_json::{Map, Value, json};

use super::error::{Code, Error};
use super::respond;
use crate::v1::context::{Context, require};
use crate::v1::error::ApiError;
use crate::v1::extract::Path;
use crate::v1::topics::described;
use crate::v1::topics::offsets::bounds;
use jangbu_base::config::kafka::{Ask, describe_topic};
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Broker;
use jangbu_broker::topics::is_internal;
use jangbu_controller::{Topic, TopicPartition};

/// An extractor whose rejection is reported in this API's format.
type Extracted<T> = Result<T, ApiError>;

pub(crate) async fn brokers(context: Extracted<Context>) -> Result<Response, Error> {
    let ids: Vec<i32> = context?.broker.listed_brokers().iter().map(|broker| broker.id).collect();
    Ok(respond(&json!({"brokers": ids})))
}

pub(crate) async fn topics(context: Extracted<Context>) -> Result<Response, Error> {
    let Context { broker, access, .. } = &context?;
    let mut names: Vec<String> =
        broker.controller.image().topics().map(|topic| topic.name.clone()).collect();
    names.retain(|name| {
        !is_internal(name) && access.allows(Operation::Describe, Resource::Topic(name))
    });
    names.sort_unstable();
    Ok(respond(&names.into()))
}

pub(crate) async fn topic(
    context: Extracted<Context>,
    path: Extracted<Path<String>>,
) -> Result<Response, Error> {
    let (context, Path(name)) = (context?, path?);
    let topic = described(&context, &name).await?;
    require(&context.access, Operation::DescribeConfigs, Resource::Topic(&name))?;
    let ask = Ask { keys: None, synonyms: false, documentation: false };
    let rows =
        describe_topic(&topic.configs, context.broker.controller.image().own_configs(), &ask);
    let configs: Map<String, Value> =
        rows.into_iter().map(|row| (row.name.to_string(), json!(row.value))).collect();
    let partitions = describe_all(&context.broker, &topic);
    Ok(respond(&json!({"name": name, "configs": configs, "partitions": partitions})))
}

pub(crate) async fn partitions(
    context: Extracted<Context>,
    path: Extracted<Path<String>>,
) -> Result<Response, Error> {
    let context = context?;
    let topic = described(&context, &path?.0).await?;
    Ok(respond(&describe_all(&context.broker, &topic)))
}

pub(crate) async fn partition(
    context: Extracted<Context>,
    path: Extracted<Path<(String, String)>>,
) -> Result<Response, Error> {
    let context = context?;
    let (topic, index, at) = find_partition(&context, path?).await?;
    Ok(respond(&describe(&context.broker, index, &topic.partitions[at])))
}

pub(crate) async fn offsets(
    context: Extracted<Context>,
    path: Extracted<Path<(String, String)>>,
) -> Result<Response, Error> {
    let context = context?;
    let (topic, index, _) = find_partition(&context, path?).await?;
    let found = bounds(&context, &[(topic.name.as_str(), index)]).await;
    let found = found.values.into_iter().flatten().next();
    let found =
        found.ok_or_else(|| Code::LeaderNotAvailable.error("the partition has no leader"))?;
    Ok(respond(&json!({"beginning_offset": found.start, "end_offset": found.end})))
}

pub(super) fn partition_number(text: &str) -> Result<i32, Error> {
    text.parse().map_err(|_| Code::PartitionNotFound.error(format!("'{text}' is not a partition")))
}

/// The topic, the partition's number, and that number as a valid index.
async fn find_partition(
    context: &Context,
    Path((name, number)): Path<(String, String)>,
) -> Result<(Arc<Topic>, i32, usize), Error> {
    let topic = described(context, &name).await?;
    let index = partition_number(&number)?;
    match usize::try_from(index) {
        Ok(at) if at < topic.partitions.len() => Ok((topic, index, at)),
        _ => Err(Code::PartitionNotFound.error(format!("topic '{name}' has no partition {index}"))),
    }
}

fn describe_all(broker: &Broker, topic: &Topic) -> Value {
    (0..).zip(&topic.partitions).map(|(index, placed)| describe(broker, index, placed)).collect()
}

fn describe(broker: &Broker, index: i32, placed: &TopicPartition) -> Value {
    let leader = broker.leader_of(placed.group).map_or(-1, |leader| leader.broker);
    let placed = broker.replicas_of(placed);
    let replica = |id: &i32| json!({"broker": id, "leader": *id == leader, "in_sync": placed.in_sync.contains(id)});
    let replicas: Vec<Value> = placed.all.iter().map(replica).collect();
    json!({"partition": index, "leader": leader, "replicas": replicas})
}
