//! `/topics`: lists, describes, creates, grows, trims and deletes topics.
//!
//! Not here: validation and audit events, which the Kafka port shares (`server/broker/src/topics/`); configs (`configs.rs`).

pub(crate) mod contents;
pub(super) mod guard;
pub(crate) mod offsets;
mod summary;
pub(crate) mod trim;

pub(super) use self::summary::topic_id;

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::http::StatusCode;
use kafka_protocol::ResponseError;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use self::summary::{PartitionSummary, TopicSummary};
use super::context::{Context, catch_up, require};
use super::error::{ApiError, RecordLoss};
use super::extract::{Json, Path, Query};
use super::page::{Page, Paging, matches};
use super::{expected, typed};
use crate::Shared;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Broker;
use jangbu_broker::topics::creation::{self, Spec};
use jangbu_broker::topics::growth::{self, Growth};
use jangbu_broker::topics::quota::MutationQuota;
use jangbu_broker::topics::{Refusal, deletion, factor, is_internal, wait_until_ready};
use jangbu_controller::Topic;

pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::default()
        .routes(routes!(list_topics, create_topic))
        .routes(routes!(get_topic, delete_topic))
        .routes(routes!(list_partitions, add_partitions))
        .routes(routes!(trim::trim_topic))
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct TopicQuery {
    /// Only topics whose name contains this, ignoring case.
    q: Option<String>,
    /// Ties are ordered by name, and unknown values count as the smallest.
    #[serde(default)]
    #[param(inline, required = false)]
    sort: TopicSort,
    #[serde(default)]
    #[param(inline, required = false)]
    order: TopicOrder,
    /// Whether to include internal topics.
    #[serde(default)]
    #[param(required = false)]
    internal: bool,
}

#[derive(Debug, Clone, Copy, Default, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum TopicSort {
    #[default]
    Name,
    Partitions,
    Size,
    Records,
}

#[derive(Debug, Clone, Copy, Default, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum TopicOrder {
    #[default]
    Asc,
    Desc,
}

impl TopicOrder {
    /// Stable in both directions.
    fn sort<T, K: Ord>(self, items: &mut [T], key: impl Fn(&T) -> K) {
        match self {
            Self::Asc => items.sort_by_key(key),
            Self::Desc => items.sort_by_key(|item| std::cmp::Reverse(key(item))),
        }
    }
}

/// A topic to create. Omitted fields take the broker's defaults.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewTopic {
    #[schema(pattern = "^[a-zA-Z0-9._-]{1,249}$")]
    name: String,
    #[schema(minimum = 1, maximum = 10000)]
    partitions: Option<i32>,
    #[schema(minimum = 1, maximum = 32767)]
    replication_factor: Option<i16>,
    /// Durations and sizes may have a unit, as in `7d` and `1GiB`.
    configs: Option<BTreeMap<String, String>>,
}

/// A topic's new number of partitions, including the existing ones.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct PartitionCount {
    #[schema(minimum = 2, maximum = 10000)]
    count: i32,
    /// Grow a compacted or key-indexed topic although that strands its records.
    #[serde(default)]
    accept_loss: bool,
    /// Only validate the change and report its losses.
    #[serde(default)]
    dry_run: bool,
    /// Refuse the change unless the topic has this id.
    expected_topic_id: Option<String>,
    /// Refuse the change unless the topic has this many partitions.
    expected_count: Option<usize>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct Deletion {
    /// Refuse the deletion unless the topic has this id.
    expected_topic_id: Option<String>,
}

/// A topic after it has grown, or as it is after a dry run.
#[derive(Debug, Serialize, ToSchema)]
struct GrownTopic {
    #[serde(flatten)]
    topic: TopicSummary,
    /// Only after a dry run: the records that would be stranded.
    #[serde(skip_serializing_if = "Option::is_none")]
    losses: Option<Vec<RecordLoss>>,
}

/// Lists the topics that the caller may describe.
#[utoipa::path(get, path = "/topics", operation_id = "list_topics", tag = "topics",
    params(TopicQuery, Paging),
    responses((status = 200, description = "The topics", body = Page<TopicSummary>)))]
async fn list_topics(
    context: Context,
    Query(query): Query<TopicQuery>,
    Query(paging): Query<Paging>,
) -> Result<Json<Page<TopicSummary>>, ApiError> {
    let mut topics = visible(&context);
    topics.retain(|topic| {
        (query.internal || !is_internal(&topic.name)) && matches(query.q.as_deref(), &topic.name)
    });
    match (query.sort, query.order) {
        (TopicSort::Name, TopicOrder::Asc) => {}
        (TopicSort::Name, TopicOrder::Desc) => topics.reverse(),
        (TopicSort::Partitions, order) => order.sort(&mut topics, |topic| topic.partitions.len()),
        (sort @ (TopicSort::Size | TopicSort::Records), order) => {
            let (mut all, warnings) = summary::topics(&context, &topics).await;
            let is_size = matches!(sort, TopicSort::Size);
            order.sort(&mut all, |topic| if is_size { topic.size_bytes } else { topic.records });
            return Ok(Json(paging.page(all, warnings)?));
        }
    }
    // The order is known from the metadata, so only the page is measured.
    let Page { items, total, next_cursor, .. } = paging.page(topics, Vec::new())?;
    let (items, warnings) = summary::topics(&context, &items).await;
    Ok(Json(Page { items, total, next_cursor, warnings }))
}

/// Creates a topic and waits for its leaders.
///
/// Needs Create on the topic or on the cluster.
#[utoipa::path(post, path = "/topics", operation_id = "create_topic", tag = "topics",
    request_body = NewTopic,
    responses((status = 201, description = "The new topic", body = TopicSummary)))]
async fn create_topic(
    context: Context,
    Json(mut new): Json<NewTopic>,
) -> Result<(StatusCode, Json<TopicSummary>), ApiError> {
    let (broker, access) = (&context.broker, &context.access);
    if let Some(configs) = &mut new.configs {
        typed::remove_units(configs, |value| Some(value))?;
    }
    let configs = new.configs.iter().flatten();
    let spec = Spec {
        name: &new.name,
        partitions: new.partitions,
        replication_factor: new.replication_factor,
        assignments: Vec::new(),
        configs: configs.map(|(name, value)| (name.as_str(), Some(value.as_str()))).collect(),
    };
    creation::authorize(access, spec.name)?;
    require_quorum(broker).await?;
    factor::wait_for_registrations(broker, spec.wanted_factor(broker)).await;
    let mut quota = context.mutation_quota();
    let created = creation::create(broker, access, &spec, false, &mut quota).await;
    let created = created.map_err(|refusal| refused(refusal, &quota))?;
    wait_until_ready(broker, created.id).await;
    let topic = broker.topic_by_id(created.id).ok_or_else(|| missing(spec.name))?;
    Ok((StatusCode::CREATED, summarize(&context, topic).await?))
}

/// Describes a topic.
///
/// Needs Describe on the topic.
#[utoipa::path(get, path = "/topics/{topic}", operation_id = "get_topic", tag = "topics",
    params(("topic" = String, Path)),
    responses((status = 200, description = "The topic", body = TopicSummary)))]
async fn get_topic(
    context: Context,
    Path(name): Path<String>,
) -> Result<Json<TopicSummary>, ApiError> {
    let topic = described(&context, &name).await?;
    summarize(&context, topic).await
}

/// Deletes a topic with all its records.
///
/// Needs Delete on the topic or on the cluster.
#[utoipa::path(delete, path = "/topics/{topic}", operation_id = "delete_topic", tag = "topics",
    params(("topic" = String, Path), Deletion),
    responses((status = 204, description = "The topic is deleted")))]
async fn delete_topic(
    context: Context,
    Path(name): Path<String>,
    Query(Deletion { expected_topic_id }): Query<Deletion>,
) -> Result<StatusCode, ApiError> {
    let (broker, access) = (&context.broker, &context.access);
    deletion::authorize(access, Operation::Delete, &name)?;
    require_quorum(broker).await?;
    let topic = deletion::find(broker, access, &name)?.ok_or_else(|| missing(&name))?;
    expected::check_topic(expected_topic_id.as_deref(), &topic)?;
    let mut quota = context.mutation_quota();
    let deleted = deletion::delete(broker, access, &topic, &mut quota).await;
    deleted.map_err(|refusal| refused(refusal, &quota))?;
    Ok(StatusCode::NO_CONTENT)
}

/// Lists a topic's partitions with their leaders, replicas and offsets.
///
/// Needs Describe on the topic.
#[utoipa::path(get, path = "/topics/{topic}/partitions", operation_id = "list_partitions", tag = "topics",
    params(("topic" = String, Path), Paging),
    responses((status = 200, description = "The partitions", body = Page<PartitionSummary>)))]
async fn list_partitions(
    context: Context,
    Path(name): Path<String>,
    Query(paging): Query<Paging>,
) -> Result<Json<Page<PartitionSummary>>, ApiError> {
    let topic = described(&context, &name).await?;
    let numbered: Vec<_> = (0..).zip(&topic.partitions).collect();
    let Page { items, total, next_cursor, .. } = paging.page(numbered, Vec::new())?;
    let (items, warnings) = summary::partitions(&context, &items).await;
    Ok(Json(Page { items, total, next_cursor, warnings }))
}

/// Adds partitions to a topic, which changes the partition of existing keys.
///
/// Needs Alter on the topic. A compacted or key-indexed topic with records needs `accept_loss`.
#[utoipa::path(post, path = "/topics/{topic}/partitions", operation_id = "add_partitions", tag = "topics",
    params(("topic" = String, Path)), request_body = PartitionCount,
    responses((status = 200, description = "The topic", body = GrownTopic)))]
async fn add_partitions(
    context: Context,
    Path(name): Path<String>,
    Json(wanted): Json<PartitionCount>,
) -> Result<Json<GrownTopic>, ApiError> {
    let (broker, access) = (&context.broker, &context.access);
    require(access, Operation::Alter, Resource::Topic(&name))?;
    require_quorum(broker).await?;
    let seen = expected::topic(broker, &name, wanted.expected_topic_id.as_deref())?;
    if let Some(count) = seen.as_ref().map(|topic| topic.partitions.len()) {
        let what = || format!("the partition count of topic {name} is now {count}");
        expected::check(wanted.expected_count, count, what)?;
    }
    let growth = Growth { name: &name, count: wanted.count, assignments: None, seen };
    let mut quota = context.mutation_quota();
    let validated = growth::add_partitions(broker, access, &growth, true, &mut quota).await;
    validated.map_err(|refusal| refused(refusal, &quota))?;
    let changes = guard::of_topic(&context, &name, &BTreeMap::new(), true);
    let losses = guard::check(&context, changes, wanted.accept_loss, wanted.dry_run).await?;
    if losses.is_none() {
        let added = growth::add_partitions(broker, access, &growth, false, &mut quota).await;
        added.map_err(|refusal| refused(refusal, &quota))?;
    }
    let topic = broker.topic(&name).ok_or_else(|| missing(&name))?;
    let Json(topic) = summarize(&context, topic).await?;
    Ok(Json(GrownTopic { topic, losses }))
}

fn refused(refusal: Refusal, quota: &MutationQuota<'_>) -> ApiError {
    ApiError::from(refusal).retry_in(quota.pause())
}

async fn summarize(context: &Context, topic: Arc<Topic>) -> Result<Json<TopicSummary>, ApiError> {
    let (mut summaries, _) = summary::topics(context, std::slice::from_ref(&topic)).await;
    summaries.pop().map(Json).ok_or_else(|| missing(&topic.name))
}

/// The topics that the caller may describe, by name.
pub(super) fn visible(context: &Context) -> Vec<Arc<Topic>> {
    let mut topics: Vec<_> = context.broker.controller.image().topics().cloned().collect();
    topics.retain(|topic| context.access.allows(Operation::Describe, Resource::Topic(&topic.name)));
    topics
}

/// The topic of this name, for a caller with Describe on it.
///
/// # Errors
/// 403 whether or not it exists; otherwise 404.
pub(crate) async fn described(context: &Context, name: &str) -> Result<Arc<Topic>, ApiError> {
    require(&context.access, Operation::Describe, Resource::Topic(name))?;
    existing(&context.broker, name).await
}

/// The topic of this name, also if another node has only just created it. The caller authorizes.
///
/// # Errors
/// 404.
pub(super) async fn existing(broker: &Broker, name: &str) -> Result<Arc<Topic>, ApiError> {
    if broker.topic(name).is_none() {
        catch_up(broker).await;
    }
    broker.topic(name).ok_or_else(|| missing(name))
}

/// Brings the metadata up to date before a change.
///
/// # Errors
/// 503 if no controller confirms it, in which case nothing has been changed.
pub(super) async fn require_quorum(broker: &Broker) -> Result<(), ApiError> {
    broker.controller.linearize().await.map_err(|_| {
        ApiError::unavailable("no controller is available; check the cluster's health and retry")
    })
}

fn missing(name: &str) -> ApiError {
    ApiError::kafka(ResponseError::UnknownTopicOrPartition, format!("topic {name} does not exist"))
}
