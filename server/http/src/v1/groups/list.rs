//! `GET /groups`: the groups of all coordinators, with their total lag.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::{GroupProtocol, UNKNOWN_LAG, may_describe, share};
use crate::relay::Operation;
use crate::v1::context::Context;
use crate::v1::coordinators::{self, Share};
use crate::v1::error::ApiError;
use crate::v1::extract::{Json, Query};
use crate::v1::page::{Page, Paging, matches};
use jangbu_base::security::acl::{self, Resource};
use jangbu_broker::access::Access;
use jangbu_broker::topics::OFFSETS_TOPIC;
use jangbu_coordinator::delays::total;
use jangbu_coordinator::groups::{Overview, ShareDescription, TopicOffsets, listable};
use jangbu_diagnostics::lag::Delay;

/// The JSON of a summary without its id, topics and findings.
const SUMMARY_BYTES: usize = 200;
/// The JSON of a finding without its topic.
const FINDING_BYTES: usize = 250;

/// A consumer group or share group in a list.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct GroupSummary {
    id: String,
    /// Kafka's name of the state, such as `Stable` or `Empty`.
    state: String,
    protocol: GroupProtocol,
    members: usize,
    /// The topics that it consumes or has committed offsets for.
    topics: Vec<String>,
    /// Over all partitions of those topics; null if there is none, or if a leader did not respond.
    #[schema(required)]
    lag: Option<i64>,
    /// That of the worst of those partitions, with the latest commit.
    #[serde(flatten)]
    delay: Delay,
    /// The id of the coordinating broker.
    coordinator: i32,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct Listing {
    /// Only groups whose id contains this, ignoring case.
    q: Option<String>,
    /// Only groups that consume this topic or have offsets for it. `lag` is then that in this topic.
    topic: Option<String>,
    /// The sort key; `name` by default. Unknown lag sorts last.
    #[param(inline)]
    sort: Option<GroupSort>,
    /// `asc` by default.
    #[param(inline)]
    order: Option<GroupOrder>,
}

#[derive(Debug, Clone, Copy, Default, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum GroupSort {
    #[default]
    Name,
    Lag,
    LagSeconds,
    Members,
}

#[derive(Debug, Clone, Copy, Default, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum GroupOrder {
    #[default]
    Asc,
    Desc,
}

/// List groups.
///
/// Lists all groups with Describe on the cluster, else those with Describe on the group. Topics and lag need Describe on the
/// group and on the topic.
#[utoipa::path(
    get,
    path = "/groups",
    operation_id = "list_groups",
    tag = "groups",
    params(Listing, Paging),
    responses((status = 200, description = "A page of groups", body = Page<GroupSummary>))
)]
pub(super) async fn list_groups(
    context: Context,
    Query(listing): Query<Listing>,
    Query(paging): Query<Paging>,
) -> Result<Json<Page<GroupSummary>>, ApiError> {
    let Listing { q, topic, sort, order } = listing;
    let operation = ListGroups { q, topic };
    let (mut groups, warnings) =
        coordinators::gather(&context, OFFSETS_TOPIC, operation, GroupSummary::id).await;
    groups.sort_by(|a, b| compare(a, b, sort.unwrap_or_default(), order.unwrap_or_default()));
    paging.page(groups, warnings).map(Json)
}

impl GroupSummary {
    fn id(&self) -> &str {
        &self.id
    }

    fn bytes(&self) -> usize {
        let topics = self.topics.iter().map(|name| name.len() + 3);
        let findings = self.delay.findings.iter().map(|it| FINDING_BYTES + it.topic.len());
        SUMMARY_BYTES + self.id.len() + topics.chain(findings).sum::<usize>()
    }
}

fn compare(a: &GroupSummary, b: &GroupSummary, sort: GroupSort, order: GroupOrder) -> Ordering {
    let directed = |ordering: Ordering| match order {
        GroupOrder::Asc => ordering,
        GroupOrder::Desc => ordering.reverse(),
    };
    match sort {
        GroupSort::Name => directed(a.id.cmp(&b.id)),
        GroupSort::Lag => a.lag.is_none().cmp(&b.lag.is_none()).then(directed(a.lag.cmp(&b.lag))),
        GroupSort::LagSeconds => match (a.delay.lag_seconds, b.delay.lag_seconds) {
            (Some(a), Some(b)) => directed(a.total_cmp(&b)),
            (a, b) => a.is_none().cmp(&b.is_none()),
        },
        GroupSort::Members => directed(a.members.cmp(&b.members)),
    }
}

/// Lists the groups that one broker coordinates.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ListGroups {
    q: Option<String>,
    topic: Option<String>,
}

impl ListGroups {
    /// The matching consumer groups, the share groups with a matching id, and the number of shards read.
    fn select(&self, context: &Context) -> (Vec<Overview>, Vec<ShareDescription>, usize) {
        let is_listable = listable(&context.access);
        let is_wanted = |id: &str| matches(self.q.as_deref(), id) && is_listable(id);
        let (mut groups, coordinated) = context.coordinators.groups.overviews(is_wanted);
        groups.retain_mut(|group| self.restrict(&context.access, group));
        (groups, context.coordinators.groups.share_groups(is_wanted), coordinated)
    }

    /// Removes the topics that the caller may not see. Returns whether the group still matches.
    fn restrict(&self, access: &Access, group: &mut Overview) -> bool {
        let has_offsets = access.allows(acl::Operation::Describe, Resource::Group(&group.id));
        group.topics.retain(|offsets| has_offsets && may_describe(access, &offsets.topic.name));
        self.topic.is_none() || group.topics.iter().any(|offsets| self.covers(offsets))
    }

    fn covers(&self, offsets: &TopicOffsets) -> bool {
        self.topic.as_ref().is_none_or(|topic| *topic == offsets.topic.name)
    }

    /// The offsets that make up a group's lag.
    fn counted<'a>(&self, group: &'a Overview) -> impl Iterator<Item = &'a TopicOffsets> {
        group.topics.iter().filter(|offsets| self.covers(offsets))
    }
}

impl Operation for ListGroups {
    const NAME: &'static str = "list_groups";
    type Output = Share<GroupSummary>;

    async fn run(self, context: Context, _: Bytes) -> Result<(Self::Output, Bytes), ApiError> {
        let (filter, caller) = (self.clone(), context.clone());
        let (groups, shared, coordinated) =
            coordinators::scan(move || filter.select(&caller)).await?;
        let partitions = groups
            .iter()
            .flat_map(|group| self.counted(group))
            .flat_map(TopicOffsets::partitions)
            .collect();
        let ids = shared.iter().map(|group| group.id.clone()).collect();
        let (logs, mut backlogs) = tokio::join!(
            context.broker.reported_ranges(&partitions),
            context.coordinators.shares.store.backlogs(ids)
        );
        let mut offsets = Overview::offsets(&groups);
        offsets.retain(|(_, offsets)| self.covers(offsets));
        let measured = context.coordinators.measure(offsets, &logs).await;
        let summary = |group: Overview, protocol, lag, delay| GroupSummary {
            state: group.state.to_owned(),
            protocol,
            members: group.members,
            topics: group.topics.iter().map(|offsets| offsets.topic.name.clone()).collect(),
            lag,
            delay,
            coordinator: context.broker.id(),
            id: group.id,
        };
        let (mut summaries, mut is_partial) = (Vec::new(), logs.len() < partitions.len());
        for group in groups {
            let lag =
                total(self.counted(&group).map(|offsets| offsets.lag(&context.broker, &logs)));
            let protocol = GroupProtocol::of(&group);
            let delays =
                self.counted(&group).flat_map(|it| measured.delays(&group.id, group.members, it));
            let delay = Delay::worst(delays);
            summaries.push(summary(group, protocol, lag, delay));
        }
        for group in shared {
            let mut backlogs = backlogs.remove(&group.id).unwrap_or_default();
            let mut group = share::overview(&context.broker, &group, &backlogs);
            if self.restrict(&context.access, &mut group) {
                let started = self.counted(&group).filter(|it| !it.committed.is_empty());
                let counted: BTreeSet<_> = started.map(|it| it.topic.id).collect();
                backlogs.retain(|one| counted.contains(&one.topic.id));
                is_partial |= backlogs.iter().any(|one| one.lag.is_none());
                let lag = total(backlogs.iter().map(|one| one.lag));
                let delay = |one| context.coordinators.share_delay(&group.id, group.members, one);
                let delay = Delay::worst(backlogs.iter().map(delay));
                summaries.push(summary(group, GroupProtocol::Share, lag, delay));
            }
        }
        summaries.sort_unstable_by(|a, b| a.id.cmp(&b.id));
        let mut part = Share::new(summaries, coordinated, GroupSummary::bytes);
        if is_partial {
            part.warn(UNKNOWN_LAG);
        }
        Ok((part, Bytes::new()))
    }
}
