//! `POST /topics/{topic}/trim`: deletes the oldest records of a topic, or says what that would delete.
//!
//! Invariants:
//! - Nothing is deleted unless the leader of every chosen partition has reported its offsets.
//! - Leaders are asked by group id, so a topic that is created again meanwhile loses nothing.
//!
//! Not here: where a trim cuts (`jangbu_wire::trim`), and which topics allow one (`server/broker/src/topics/trimming.rs`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use jangbu_engine::{Offset, PartitionId};
use jangbu_wire::trim::Until;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use utoipa::ToSchema;

use super::{existing, offsets, topic_id};
use crate::relay::Operation;
use crate::v1::context::{Context, catch_up, require};
use crate::v1::error::ApiError;
use crate::v1::expected;
use crate::v1::extract::{Json, Path};
use crate::v1::groups::unread::{self, UnreadRecords};
use crate::v1::typed::IntegerOrText;
use jangbu_base::security::acl::{Operation::Delete, Resource};
use jangbu_broker::topics::trimming;
use jangbu_controller::Topic;

const TIMEOUT: Duration = Duration::from_secs(20);
/// Partitions that a leader trims at once.
const TRIMS_MAX: usize = 32;

/// Which records to delete. Give one of `before_offset`, `before_time`, `all` and `offsets`.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Trim {
    #[schema(minimum = 0)]
    before_offset: Option<i64>,
    /// Everything before the first record at or after this time.
    before_time: Option<IntegerOrText>,
    /// All current records.
    #[serde(default)]
    all: bool,
    /// An offset for each partition to trim. This applies exactly what a dry run has shown.
    #[schema(min_items = 1)]
    offsets: Option<Vec<TrimOffset>>,
    /// Only these partitions. Not with `offsets`.
    #[schema(min_items = 1)]
    partitions: Option<Vec<i32>>,
    /// Refuse the trim unless the topic has this id.
    expected_topic_id: Option<String>,
    /// Changes nothing, and also reports the groups that would miss records.
    #[serde(default)]
    dry_run: bool,
}

/// Where one partition is to start.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct TrimOffset {
    partition: i32,
    #[schema(minimum = 0)]
    before_offset: i64,
}

/// What a trim has deleted, or would delete.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Trimmed {
    topic_id: String,
    /// What `before_time` stands for.
    #[schema(required)]
    before_time_ms: Option<i64>,
    partitions: Vec<TrimmedPartition>,
    /// Only after a dry run: the groups that have yet to read some of those records.
    unread: Vec<UnreadRecords>,
    /// Why `unread` may be incomplete.
    warnings: Vec<String>,
}

/// The trim of one partition.
#[derive(Debug, Serialize, ToSchema)]
struct TrimmedPartition {
    partition: i32,
    /// The log start offset before the trim.
    start_offset: i64,
    new_start_offset: i64,
    /// The offsets between these two without gaps, which includes compacted records and transaction markers.
    records: u64,
    /// Those that are left, counted likewise.
    kept_records: u64,
}

impl Trim {
    /// How each chosen partition is cut.
    fn scope(&self, topic: &Topic) -> Result<BTreeMap<i32, Until>, ApiError> {
        let given: Vec<(i32, Until)> = match (&self.offsets, self.until()?, &self.partitions) {
            (Some(offsets), None, None) => {
                offsets.iter().map(|it| (it.partition, Until::Offset(it.before_offset))).collect()
            }
            (None, Some(until), Some(chosen)) => chosen.iter().map(|it| (*it, until)).collect(),
            (None, Some(until), None) => {
                (0..).take(topic.partitions.len()).map(|index| (index, until)).collect()
            }
            (Some(_), None, Some(_)) => {
                return Err(ApiError::invalid("offsets cannot be combined with partitions"));
            }
            _ => return Err(ambiguous()),
        };
        let scope: BTreeMap<_, _> = given.iter().copied().collect();
        if let Some(unknown) = scope.keys().find(|index| topic.partition(**index).is_none()) {
            let name = &topic.name;
            return Err(ApiError::not_found(format!("topic '{name}' has no partition {unknown}")));
        }
        let message = if given.is_empty() {
            "name at least one partition"
        } else if scope.len() < given.len() {
            "a partition is named twice"
        } else if scope.values().any(|until| matches!(until, Until::Offset(..0))) {
            "an offset must not be negative"
        } else {
            return Ok(scope);
        };
        Err(ApiError::invalid(message))
    }

    fn until(&self) -> Result<Option<Until>, ApiError> {
        match (self.before_offset, &self.before_time, self.all) {
            (Some(offset), None, false) => Ok(Some(Until::Offset(offset))),
            (None, Some(time), false) => Ok(Some(Until::Time(time.time_ms()?))),
            (None, None, all) => Ok(all.then_some(Until::End)),
            _ => Err(ambiguous()),
        }
    }
}

fn ambiguous() -> ApiError {
    ApiError::invalid("give one of before_offset, before_time, all and offsets")
}

/// Permanently deletes the oldest records of a topic.
///
/// Needs Delete on the topic. Offsets are clamped to the log. After 503 some partitions may be trimmed; repeat it with `offsets`.
#[utoipa::path(post, path = "/topics/{topic}/trim", operation_id = "trim_topic", tag = "topics",
    params(("topic" = String, Path)), request_body = Trim,
    responses((status = 200, description = "What was deleted, or would be", body = Trimmed)))]
pub(super) async fn trim_topic(
    context: Context,
    Path(name): Path<String>,
    Json(trim): Json<Trim>,
) -> Result<Json<Trimmed>, ApiError> {
    require(&context.access, Delete, Resource::Topic(&name))?;
    catch_up(&context.broker).await;
    let topic = existing(&context.broker, &name).await?;
    expected::check_topic(trim.expected_topic_id.as_deref(), &topic)?;
    trimming::check(&topic)?;
    let scope = trim.scope(&topic)?;
    let before_time_ms = scope.values().find_map(|until| until.time_ms());
    let partitions = plan(&context, &topic, scope, before_time_ms).await?;
    let cuts = partitions.iter().filter(|it| it.new_start_offset > it.start_offset);
    let cuts: BTreeMap<_, _> =
        cuts.map(|it| (it.partition, it.start_offset..it.new_start_offset)).collect();
    let (mut unread, mut warnings) = (Vec::new(), Vec::new());
    if trim.dry_run {
        (unread, warnings) = unread::find(&context, &name, cuts).await;
    } else {
        let starts = cuts.into_iter().map(|(index, cut)| (index, cut.end));
        apply(&context, &topic, starts.collect()).await?;
    }
    Ok(Json(Trimmed { topic_id: topic_id(topic.id), before_time_ms, partitions, unread, warnings }))
}

async fn plan(
    context: &Context,
    topic: &Topic,
    scope: BTreeMap<i32, Until>,
    time_ms: Option<i64>,
) -> Result<Vec<TrimmedPartition>, ApiError> {
    let places: Vec<_> = scope.keys().map(|index| (topic.name.as_str(), *index)).collect();
    // Looked up first, so that the bounds cover what was found.
    let at_time = match time_ms {
        Some(time_ms) => offsets::at_time(context, &places, time_ms).await?,
        None => vec![None; places.len()],
    };
    let bounds = offsets::bounds(context, &places).await.values;
    // Both were looked up by name.
    expected::topic(&context.broker, &topic.name, Some(&topic_id(topic.id)))?;
    let mut partitions = Vec::with_capacity(places.len());
    for (((partition, until), bounds), at_time) in scope.into_iter().zip(bounds).zip(at_time) {
        let (Some(bounds), Some(placed)) = (bounds, topic.partition(partition)) else {
            let name = &topic.name;
            let text = format!("partition {name}-{partition} has no leader; nothing was deleted");
            return Err(ApiError::unavailable(text));
        };
        let (log, gaps) = (bounds.start..bounds.end, context.broker.gaps(placed));
        let cut = until.cut(&log, at_time);
        partitions.push(TrimmedPartition {
            partition,
            start_offset: log.start,
            new_start_offset: cut,
            records: gaps.records(log.start..cut),
            kept_records: gaps.records(cut..log.end),
        });
    }
    Ok(partitions)
}

/// Moves the log start of each partition in `starts`.
async fn apply(context: &Context, topic: &Topic, starts: Vec<(i32, i64)>) -> Result<(), ApiError> {
    let group = |index: i32| topic.partition(index).map(|placed| placed.group);
    let groups: Vec<_> = starts.iter().map(|(index, _)| group(*index)).collect();
    let by_group: BTreeMap<u32, (i32, i64)> =
        starts.iter().filter_map(|start| Some((group(start.0)?.0, *start))).collect();
    let operation = |led: Vec<u32>| TrimPartitions {
        starts: led.into_iter().map(|id| (id, by_group[&id].0, by_group[&id].1)).collect(),
    };
    let done = offsets::ask_leaders(context, &groups, operation, TIMEOUT).await;
    let failed = starts.iter().zip(&done.values).filter(|(_, start)| start.is_none());
    let failed: Vec<_> = failed.map(|((index, _), _)| index.to_string()).collect();
    if failed.is_empty() {
        return Ok(());
    }
    let (reason, failed) = (done.warnings.join("; "), failed.join(", "));
    let text = format!("the trim is incomplete ({reason}); repeat it for partitions {failed}");
    Err(ApiError::unavailable(text).in_doubt())
}

/// Asks a leader to trim its partitions.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct TrimPartitions {
    /// The group id, the number and the new log start offset of each.
    starts: Vec<(u32, i32, i64)>,
}

impl Operation for TrimPartitions {
    const NAME: &'static str = "trim_partitions";
    /// The log start offset of each partition that was trimmed.
    type Output = Vec<Option<i64>>;

    async fn run(self, context: Context, _: Bytes) -> Result<(Self::Output, Bytes), ApiError> {
        let deadline = Instant::now() + TIMEOUT;
        let mut trims = Vec::with_capacity(self.starts.len());
        for (group, index, offset) in self.starts {
            let topic = topic_of(&context, PartitionId(group));
            if let Some(topic) = &topic {
                require(&context.access, Delete, Resource::Topic(&topic.name))?;
            }
            let Context { broker, access, .. } = &context;
            trims.push(async move {
                let (topic, offset) = (topic?, Some(Offset(offset)));
                let start = trimming::trim(broker, access, &topic, index, offset, deadline).await;
                start.ok().map(|start| start.0)
            });
        }
        Ok((stream::iter(trims).buffered(TRIMS_MAX).collect().await, Bytes::new()))
    }
}

fn topic_of(context: &Context, group: PartitionId) -> Option<Arc<Topic>> {
    let id = context.broker.controller.image().partition(group)?.0.id;
    context.broker.topic_by_id(id)
}
