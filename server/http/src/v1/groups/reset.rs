//! Previews and applies a reset of a group's committed offsets, or of a share group's start offsets.
//!
//! Invariants:
//! - A reset commits every partition of its scope or none, and each target is within its partition's offset range.
//! - The coordinator checks that the group has no members in the same step as it accepts the commit.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kafka_protocol::ResponseError;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{authorize, detail, failure, revision, share};
use crate::relay::Operation;
use crate::v1::context::{Context, catch_up, require};
use crate::v1::coordinators::{self, Coordinated};
use crate::v1::error::ApiError;
use crate::v1::extract::{Json, Path};
use crate::v1::topics::{described, offsets};
use crate::v1::typed::IntegerOrText;
use jangbu_base::security::acl::{self, Resource};
use jangbu_broker::topics::{OFFSETS_TOPIC, mirror};
use jangbu_coordinator::groups::find_or_create;

/// Where a group's offsets are to go.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct OffsetReset {
    to: ResetTarget,
    /// The offset, the time, or the number of records to shift by. Not for `earliest` and `latest`.
    value: Option<IntegerOrText>,
    /// All partitions of this topic. Without it, every partition that has a committed offset.
    topic: Option<String>,
    /// Only these partitions of `topic`.
    #[schema(min_items = 1)]
    partitions: Option<Vec<i32>>,
    /// Only for `offsets`, in place of the other fields. This applies exactly what a preview has shown.
    #[schema(min_items = 1)]
    offsets: Option<Vec<NewOffset>>,
    /// Refuse the reset unless the group has this `revision`.
    expected_revision: Option<String>,
}

/// The offset to commit for one partition.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewOffset {
    topic: String,
    partition: i32,
    #[schema(minimum = 0)]
    offset: i64,
}

/// How the new offsets are chosen.
#[derive(Debug, Clone, Copy, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ResetTarget {
    Earliest,
    Latest,
    Offset,
    Timestamp,
    Shift,
    Offsets,
}

/// What a reset does.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct OffsetChanges {
    /// False for a preview.
    applied: bool,
    changes: Vec<OffsetChange>,
    /// That of the group before the reset; absent for a new group.
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<String>,
}

/// The change to one partition.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct OffsetChange {
    topic: String,
    partition: i32,
    /// The committed offset before the reset.
    #[schema(required)]
    current: Option<i64>,
    target: i64,
    end_offset: i64,
    /// The records that it skips, or rewinds if negative. Null without a committed offset.
    #[schema(required)]
    shift: Option<i64>,
    /// The lag after the reset.
    lag: i64,
}

/// A validated target.
#[derive(Debug)]
enum Target {
    Offset(i64),
    Timestamp(i64),
    Shift(i64),
    /// By topic and partition.
    Each(BTreeMap<(String, i32), i64>),
}

/// Preview an offset reset.
///
/// Changes nothing, and also works while the group has members. Needs Describe on the group and on the topics.
#[utoipa::path(
    post,
    path = "/groups/{group}/offsets/preview",
    operation_id = "preview_offsets",
    tag = "groups",
    params(("group" = String, Path, description = "The group id")),
    request_body = OffsetReset,
    responses((status = 200, description = "What a reset would do", body = OffsetChanges))
)]
pub(super) async fn preview_offsets(
    context: Context,
    Path(group): Path<String>,
    Json(reset): Json<OffsetReset>,
) -> Result<Json<OffsetChanges>, ApiError> {
    plan(&context, &group, &reset).await.map(Json)
}

/// Reset a group's offsets.
///
/// Needs Read on the group and on the topics. A group with members gives 409. With `topic` or `offsets`, a missing group is created
/// as a consumer group. A share group also loses its delivery counts, and gives 409 while dead letters wait.
#[utoipa::path(
    post,
    path = "/groups/{group}/offsets/reset",
    operation_id = "reset_offsets",
    tag = "groups",
    params(("group" = String, Path, description = "The group id")),
    request_body = OffsetReset,
    responses((status = 200, description = "The offsets are committed", body = OffsetChanges))
)]
pub(super) async fn reset_offsets(
    context: Context,
    Path(group): Path<String>,
    Json(reset): Json<OffsetReset>,
) -> Result<Json<OffsetChanges>, ApiError> {
    authorize(&context.access, acl::Operation::Read, &group)?;
    mirror::check_group(&context.broker, &group)?;
    let planned = plan(&context, &group, &reset).await?;
    let mut offsets = Vec::with_capacity(planned.changes.len());
    for OffsetChange { topic, partition, target, .. } in &planned.changes {
        require(&context.access, acl::Operation::Read, Resource::Topic(topic))?;
        offsets.push((topic.clone(), *partition, *target));
    }
    find_or_create(&context.broker).await?;
    match reset.expected_revision {
        None => coordinators::call(&context, CommitOffsets { group, offsets }).await?,
        Some(revision) => {
            let commit = CommitOffsets { group, offsets };
            coordinators::call(&context, CommitOffsetsIf { commit, revision }).await?;
        }
    }
    Ok(Json(OffsetChanges { applied: true, ..planned }))
}

async fn plan(
    context: &Context,
    group: &str,
    reset: &OffsetReset,
) -> Result<OffsetChanges, ApiError> {
    let target = reset.target()?;
    let names_scope = reset.topic.is_some() || reset.offsets.is_some();
    let is_missing = |error: &ApiError| error.kafka_error() == Some(ResponseError::GroupIdNotFound);
    let (rows, revision) = match detail::describe(context, group).await {
        Ok(group) => (group.offsets, group.revision),
        Err(error) if is_missing(&error) && names_scope => (Vec::new(), None),
        Err(error) => return Err(error),
    };
    let committed: BTreeMap<(String, i32), i64> = rows
        .into_iter()
        .filter_map(|row| Some(((row.topic, row.partition), row.committed?)))
        .collect();
    let scope = match (&reset.topic, &target) {
        (_, Target::Each(offsets)) => existing(context, offsets.keys()).await?,
        (Some(topic), _) => partitions_of(context, topic, reset.partitions.as_deref()).await?,
        _ if committed.is_empty() => {
            return Err(ApiError::conflict("the group has no committed offsets; name a topic"));
        }
        _ => committed.keys().cloned().collect(),
    };
    // Looked up first, so that the bounds cover what was found.
    let at_time = match target {
        Target::Timestamp(time_ms) => offsets::at_time(context, &scope, time_ms).await?,
        _ => vec![None; scope.len()],
    };
    let bounds = offsets::bounds(context, &scope).await.values;
    let mut changes = Vec::with_capacity(scope.len());
    for ((key, bounds), at_time) in scope.into_iter().zip(bounds).zip(at_time) {
        let current = committed.get(&key).copied();
        let name = || format!("partition {} of topic '{}'", key.1, key.0);
        let no_leader =
            || ApiError::unavailable(format!("the leader of {} did not respond", name()));
        let bounds = bounds.ok_or_else(no_leader)?;
        let topic = context.broker.topic(&key.0);
        let placed = topic.as_ref().and_then(|topic| topic.partition(key.1));
        let gaps = placed.map(|placed| context.broker.gaps(placed)).unwrap_or_default();
        let wanted = match (&target, current) {
            (Target::Offset(offset), _) => *offset,
            (Target::Each(offsets), _) => offsets[&key],
            (Target::Timestamp(_), _) => at_time.ok_or_else(no_leader)?,
            (Target::Shift(records), Some(current)) => gaps.shift(current, *records),
            (Target::Shift(_), None) => {
                return Err(ApiError::conflict(format!("{} has no offset to shift", name())));
            }
        };
        let target = wanted.min(bounds.end).max(bounds.start);
        let (topic, partition) = key;
        let shift = current.map(|from| gaps.count(from..target) - gaps.count(target..from));
        let (end_offset, lag) = (bounds.end, gaps.count(target..bounds.end));
        changes.push(OffsetChange { topic, partition, current, target, end_offset, shift, lag });
    }
    Ok(OffsetChanges { applied: false, changes, revision })
}

/// The sorted `partitions`, once each is known to exist.
async fn existing(
    context: &Context,
    partitions: impl Iterator<Item = &(String, i32)>,
) -> Result<Vec<(String, i32)>, ApiError> {
    let partitions: Vec<_> = partitions.cloned().collect();
    for topic in partitions.chunk_by(|a, b| a.0 == b.0) {
        let indexes: Vec<i32> = topic.iter().map(|(_, index)| *index).collect();
        partitions_of(context, &topic[0].0, Some(&indexes)).await?;
    }
    Ok(partitions)
}

/// The `chosen` partitions of a topic, or all of them, in order and each once.
async fn partitions_of(
    context: &Context,
    name: &str,
    chosen: Option<&[i32]>,
) -> Result<Vec<(String, i32)>, ApiError> {
    let topic = described(context, name).await?;
    let all = 0..i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    if let Some(unknown) = chosen.into_iter().flatten().find(|index| !all.contains(*index)) {
        return Err(ApiError::not_found(format!("topic '{name}' has no partition {unknown}")));
    }
    let indexes: BTreeSet<i32> = match chosen {
        Some(chosen) => chosen.iter().copied().collect(),
        None => all.collect(),
    };
    Ok(indexes.into_iter().map(|index| (name.to_owned(), index)).collect())
}

impl OffsetReset {
    fn target(&self) -> Result<Target, ApiError> {
        use ResetTarget::{Earliest, Latest, Offset, Offsets, Shift, Timestamp};
        let value = match (self.to, &self.value) {
            (_, None) => None,
            (_, Some(IntegerOrText::Number(number))) => Some(*number),
            (Timestamp, Some(time)) => Some(time.time_ms()?),
            (_, Some(_)) => return Err(ApiError::invalid("only a timestamp can be given as text")),
        };
        let message = match (self.to, value, self.partitions.as_deref()) {
            (Offsets, None, None) if self.topic.is_none() => return self.each(),
            (Offsets, ..) => "offsets cannot be combined with value, topic or partitions",
            _ if self.offsets.is_some() => r#"offsets needs "to": "offsets""#,
            (.., Some([])) => "partitions must not be empty",
            (.., Some(_)) if self.topic.is_none() => "partitions needs a topic",
            (Earliest | Latest, Some(_), _) => "earliest and latest take no value",
            (Offset | Timestamp | Shift, None, _) => "offset, timestamp and shift need a value",
            (Offset | Timestamp, Some(..0), _) => "an offset or timestamp must not be negative",
            (Earliest, None, _) => return Ok(Target::Offset(0)),
            (Latest, None, _) => return Ok(Target::Offset(i64::MAX)),
            (Offset, Some(offset), _) => return Ok(Target::Offset(offset)),
            (Timestamp, Some(time_ms), _) => return Ok(Target::Timestamp(time_ms)),
            (Shift, Some(records), _) => return Ok(Target::Shift(records)),
        };
        Err(ApiError::invalid(message))
    }

    fn each(&self) -> Result<Target, ApiError> {
        let given = self.offsets.as_deref().unwrap_or_default();
        let entries = given.iter().map(|one| ((one.topic.clone(), one.partition), one.offset));
        let offsets: BTreeMap<_, _> = entries.collect();
        let message = if given.is_empty() {
            "offsets must not be empty"
        } else if offsets.len() < given.len() {
            "offsets names a partition twice"
        } else if offsets.values().any(|offset| *offset < 0) {
            "an offset must not be negative"
        } else {
            return Ok(Target::Each(offsets));
        };
        Err(ApiError::invalid(message))
    }
}

/// Commits offsets, by topic and partition, on the coordinator of a group without members.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct CommitOffsets {
    group: String,
    offsets: Vec<(String, i32, i64)>,
}

impl Coordinated for CommitOffsets {
    const TOPIC: &'static str = OFFSETS_TOPIC;
    const IS_IDEMPOTENT: bool = true;

    fn key(&self) -> &str {
        &self.group
    }
}

impl Operation for CommitOffsets {
    const NAME: &'static str = "commit_offsets";
    type Output = ();

    async fn run(self, context: Context, _: Bytes) -> Result<((), Bytes), ApiError> {
        let Self { group, offsets } = self;
        if offsets.iter().any(|(topic, ..)| context.broker.topic(topic).is_none()) {
            catch_up(&context.broker).await;
        }
        let groups = &context.coordinators.groups;
        if groups.describe_share(&group).is_ok() {
            share::reset(&context, &group, offsets).await?;
        } else {
            let reset = groups.reset(&context.access, &group, offsets).await;
            reset.map_err(|code| failure(code, &group))?;
        }
        Ok(((), Bytes::new()))
    }
}

/// As [`CommitOffsets`], if the group has this revision. A repetition would be refused, so there is none.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct CommitOffsetsIf {
    commit: CommitOffsets,
    revision: String,
}

impl Coordinated for CommitOffsetsIf {
    const TOPIC: &'static str = OFFSETS_TOPIC;
    const IS_IDEMPOTENT: bool = false;

    fn key(&self) -> &str {
        self.commit.key()
    }
}

impl Operation for CommitOffsetsIf {
    const NAME: &'static str = "commit_offsets_if";
    type Output = ();

    async fn run(self, context: Context, payload: Bytes) -> Result<((), Bytes), ApiError> {
        revision::check(&context, acl::Operation::Read, self.key(), Some(&self.revision)).await?;
        self.commit.run(context, payload).await
    }
}
