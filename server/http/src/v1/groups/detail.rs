//! `GET /groups/{group}`: members, the offset and lag of each partition, and the trend of the lag.
//!
//! Invariant: nothing in the response depends on a topic that the caller may not describe, except whether members are withheld.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::slice;

use bytes::Bytes;
use jangbu_engine::{Gaps, PartitionId};
use kafka_protocol::ResponseError;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{
    GroupProtocol, UNKNOWN_LAG, authorize, failure, may_describe, require_coordinators, share,
};
use crate::relay::Operation;
use crate::v1::context::Context;
use crate::v1::coordinators::{self, Coordinated};
use crate::v1::error::ApiError;
use crate::v1::extract::{Json, Path};
use jangbu_base::security::acl;
use jangbu_broker::access::Access;
use jangbu_broker::now_ms;
use jangbu_broker::topics::OFFSETS_TOPIC;
use jangbu_coordinator::delays::total;
use jangbu_coordinator::groups::{
    Description, GroupType, MemberDescription, Overview, TopicOffsets,
};
use jangbu_coordinator::share::backlog::Backlog;
use jangbu_diagnostics::lag::Delay;

const MEMBERS_WITHHELD: &str =
    "members are not shown: that needs Describe on every topic that is assigned to them";

/// A consumer, share or streams group.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Group {
    id: String,
    /// Kafka's name of the state, such as `Stable` or `Empty`.
    state: String,
    protocol: GroupProtocol,
    #[schema(required)]
    assignor: Option<String>,
    /// The id of the coordinating broker.
    coordinator: i32,
    /// The cluster link that mirrors it, which makes it read-only.
    #[schema(required)]
    link: Option<String>,
    /// The sum over `offsets`; null if there is none, or if a leader did not respond.
    #[schema(required)]
    lag: Option<i64>,
    /// That of the worst partition, with the latest commit.
    #[serde(flatten)]
    delay: Delay,
    members: Vec<Member>,
    /// Changes with the committed offsets; for `expected_revision`. Absent while the coordinator runs the previous release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) revision: Option<String>,
    /// All partitions of the topics that it consumes or has committed offsets for, by topic and number. In a share group, only
    /// those that are assigned or have a start offset.
    pub(super) offsets: Vec<GroupOffset>,
    /// The total lag every 15 s for up to 15 minutes, oldest first. A new coordinator starts without samples.
    trend: Vec<LagSample>,
    /// Why a part is missing.
    warnings: Vec<String>,
}

/// A member of a group.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Member {
    id: String,
    /// The `group.instance.id` of a static member.
    #[schema(required)]
    instance_id: Option<String>,
    client_id: String,
    host: String,
    /// In a streams group, the input partitions of its active tasks.
    assignment: Vec<TopicPartitions>,
    /// Only in a streams group: the tasks that it runs, such as `0_3`.
    #[serde(skip_serializing_if = "Option::is_none")]
    active_tasks: Option<Vec<String>>,
    /// Only in a streams group: the tasks whose state it keeps a copy of.
    #[serde(skip_serializing_if = "Option::is_none")]
    standby_tasks: Option<Vec<String>>,
}

/// Some partitions of one topic.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct TopicPartitions {
    pub(crate) topic: String,
    pub(crate) partitions: Vec<i32>,
}

/// A group's position in one partition.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct GroupOffset {
    pub(super) topic: String,
    pub(super) partition: i32,
    /// In a share group the start offset, below which every record is finished.
    #[schema(required)]
    pub(super) committed: Option<i64>,
    /// The high watermark; null if the leader did not respond.
    #[schema(required)]
    end_offset: Option<i64>,
    /// The retained records from `committed` on, or all of them without one.
    /// In a share group the backlog: records that are undelivered, unacknowledged or waiting for the dead-letter topic.
    #[schema(required)]
    lag: Option<i64>,
    #[serde(flatten)]
    delay: Delay,
    /// Only in a share group: the age of the first record of the backlog, by its timestamp. 0 without one, absent if unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    oldest_age_ms: Option<i64>,
    /// Only in a share group: records that are not yet written to the dead-letter topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    waiting_dead_letters: Option<i64>,
    /// Only in a share group: records that failed without a dead-letter topic, and that a redrive can return.
    #[serde(skip_serializing_if = "Option::is_none")]
    parked_records: Option<u64>,
    /// Only in a share group: offsets that were deleted before the group finished them.
    #[serde(skip_serializing_if = "Option::is_none")]
    overtaken_records: Option<u64>,
    /// The member that the partition is assigned to. Null in a share group, where there can be several.
    #[schema(required)]
    member_id: Option<String>,
    /// The lag at each time of the group's `trend`. Empty without samples, and in a group of more than 1,000 partitions.
    trend: Vec<Option<i64>>,
}

/// A group's total lag at one time.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct LagSample {
    time_ms: i64,
    lag: i64,
}

/// Describe a group.
///
/// Needs Describe on the group. Topics without Describe are left out.
#[utoipa::path(
    get,
    path = "/groups/{group}",
    operation_id = "describe_group",
    tag = "groups",
    params(("group" = String, Path, description = "The group id")),
    responses((status = 200, description = "The group", body = Group))
)]
pub(super) async fn describe_group(
    context: Context,
    Path(group): Path<String>,
) -> Result<Json<Group>, ApiError> {
    describe(&context, &group).await.map(Json)
}

/// Asks the group's coordinator.
pub(super) async fn describe(context: &Context, group: &str) -> Result<Group, ApiError> {
    authorize(&context.access, acl::Operation::Describe, group)?;
    require_coordinators(context, group).await?;
    coordinators::call(context, DescribeGroup { group: group.to_owned() }).await
}

/// Describes a group on its coordinator.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct DescribeGroup {
    group: String,
}

impl Coordinated for DescribeGroup {
    const TOPIC: &'static str = OFFSETS_TOPIC;
    const IS_IDEMPOTENT: bool = true;

    fn key(&self) -> &str {
        &self.group
    }
}

impl Operation for DescribeGroup {
    const NAME: &'static str = "describe_group";
    type Output = Group;

    async fn run(self, context: Context, _: Bytes) -> Result<(Group, Bytes), ApiError> {
        let (id, groups) = (self.group, &context.coordinators.groups);
        authorize(&context.access, acl::Operation::Describe, &id)?;
        let found = match groups.describe(&id).await {
            Ok(group) => Ok((GroupProtocol::of(&group.overview), (group, Vec::new()))),
            Err(ResponseError::GroupIdNotFound) => {
                share::describe(&context, &id).await.map(|found| (GroupProtocol::Share, found))
            }
            Err(code) => Err(code),
        };
        let (protocol, (mut description, backlogs)) = found.map_err(|code| failure(code, &id))?;
        let backlogs: HashMap<_, _> = backlogs.into_iter().map(|one| (one.id, one)).collect();
        let revision = Some(super::revision::of(&description.overview));
        let mut warnings = Vec::from_iter(hide_denied(&context.access, &mut description));
        let Description { overview, assignor, members } = description;
        let is_share = overview.kind == GroupType::Share;
        let mut rows = rows(&overview.topics, &members);
        rows.retain(|(_, row)| !is_share || row.committed.is_some() || row.member_id.is_some());
        let partitions: BTreeSet<PartitionId> = rows.iter().map(|(id, _)| *id).collect();
        let logs = context.broker.reported_ranges(&partitions).await;
        let is_unknown = |id: &PartitionId| {
            !logs.contains_key(id) || backlogs.get(id).is_some_and(|one| one.lag.is_none())
        };
        if partitions.iter().any(is_unknown) {
            warnings.push(UNKNOWN_LAG.to_owned());
        }
        let mut delays = delays(&context, &overview, &logs, &backlogs).await;
        let topics = overview.topics.iter().map(|offsets| offsets.topic.id);
        let mut trend = groups.trends.of(&id, topics);
        let complete = |(id, row): (PartitionId, GroupOffset)| {
            let trend = trend.partitions.remove(&id).unwrap_or_default();
            let delay = delays.remove(&id).unwrap_or_default();
            let row = GroupOffset {
                trend,
                delay,
                ..row.with_log(logs.get(&id), &context.broker.gaps_of(id))
            };
            match protocol {
                GroupProtocol::Share => row.with_backlog(backlogs.get(&id)),
                _ => row,
            }
        };
        let offsets: Vec<_> = rows.into_iter().map(complete).collect();
        let counted = offsets.iter().filter(|row| !is_share || row.committed.is_some());
        let lag = total(counted.clone().map(|row| row.lag));
        let delay = Delay::worst(counted.map(|row| row.delay.clone()));
        let samples = trend.totals.into_iter().map(|(time_ms, lag)| LagSample { time_ms, lag });
        let group = Group {
            link: context.broker.controller.image().group_link(&id).map(str::to_owned),
            id,
            state: overview.state.to_owned(),
            protocol,
            assignor,
            revision,
            coordinator: context.broker.id(),
            lag,
            delay,
            members: members.into_iter().map(Member::from).collect(),
            offsets,
            trend: samples.collect(),
            warnings,
        };
        Ok((group, Bytes::new()))
    }
}

/// The delay of a group in each partition.
async fn delays(
    context: &Context,
    group: &Overview,
    logs: &HashMap<PartitionId, Range<i64>>,
    backlogs: &HashMap<PartitionId, Backlog>,
) -> HashMap<PartitionId, Delay> {
    let (coordinators, Overview { id, members, .. }) = (&context.coordinators, group);
    if group.kind == GroupType::Share {
        let delay = |one: &Backlog| (one.id, coordinators.share_delay(id, *members, one));
        return backlogs.values().map(delay).collect();
    }
    let measured = coordinators.measure(Overview::offsets(slice::from_ref(group)), logs).await;
    let topics = group.topics.iter();
    topics.flat_map(|it| it.partitions().zip(measured.delays(id, *members, it))).collect()
}

/// Removes the topics that the caller may not describe. Returns a warning if the members had to go too, because
/// ConsumerGroupDescribe would refuse them.
fn hide_denied(access: &Access, group: &mut Description) -> Option<String> {
    group.overview.topics.retain(|offsets| may_describe(access, &offsets.topic.name));
    let mut is_denied = false;
    for member in &mut group.members {
        let assigned = member.assignment.len();
        member.assignment.retain(|topic, _| may_describe(access, topic));
        is_denied |= member.assignment.len() < assigned;
    }
    if group.overview.kind == GroupType::Classic || !is_denied {
        return None;
    }
    group.members.clear();
    Some(MEMBERS_WITHHELD.to_owned())
}

/// One row, without its end offset and trend, for each partition of `topics`.
fn rows(topics: &[TopicOffsets], members: &[MemberDescription]) -> Vec<(PartitionId, GroupOffset)> {
    let mut owners: HashMap<&str, BTreeMap<i32, &str>> = HashMap::new();
    for member in members {
        for (topic, partitions) in &member.assignment {
            let owned = partitions.iter().map(|partition| (*partition, member.id.as_str()));
            owners.entry(topic.as_str()).or_default().extend(owned);
        }
    }
    let mut rows = Vec::new();
    for TopicOffsets { topic, committed } in topics {
        let owners = owners.remove(topic.name.as_str()).unwrap_or_default();
        let offsets: BTreeMap<_, _> = committed.iter().map(|one| (one.index, one.offset)).collect();
        for (partition, placed) in (0..).zip(&topic.partitions) {
            let (committed, owner) = (offsets.get(&partition).copied(), owners.get(&partition));
            let row = GroupOffset {
                topic: topic.name.clone(),
                partition,
                committed,
                end_offset: None,
                lag: None,
                delay: Delay::default(),
                oldest_age_ms: None,
                waiting_dead_letters: None,
                parked_records: None,
                overtaken_records: None,
                member_id: owner.map(|id| (*id).to_owned()),
                trend: Vec::new(),
            };
            rows.push((placed.group, row));
        }
    }
    rows
}

impl GroupOffset {
    fn with_log(self, log: Option<&Range<i64>>, gaps: &Gaps) -> Self {
        let lag = log.map(|log| jangbu_wire::lag::remaining(self.committed, log, gaps));
        Self { end_offset: log.map(|log| log.end), lag, ..self }
    }

    fn with_backlog(self, backlog: Option<&Backlog>) -> Self {
        Self {
            lag: backlog.and_then(|backlog| backlog.lag),
            oldest_age_ms: backlog.and_then(|backlog| backlog.age_ms(now_ms())),
            waiting_dead_letters: Some(backlog.map_or(0, |backlog| backlog.dead_letters)),
            parked_records: Some(backlog.map_or(0, |backlog| backlog.parked)),
            overtaken_records: Some(backlog.map_or(0, |backlog| backlog.overtaken)),
            member_id: None,
            ..self
        }
    }
}

impl From<MemberDescription> for Member {
    fn from(member: MemberDescription) -> Self {
        let assignment = member.assignment.into_iter().map(|(topic, partitions)| TopicPartitions {
            topic,
            partitions: partitions.into_iter().collect(),
        });
        let (active_tasks, standby_tasks) = member.tasks.map(<(_, _)>::from).unzip();
        Self {
            active_tasks,
            standby_tasks,
            id: member.id,
            instance_id: member.instance,
            client_id: member.client_id,
            // Kafka reports an address as Java prints it.
            host: member.host.trim_start_matches('/').to_owned(),
            assignment: assignment.collect(),
        }
    }
}
