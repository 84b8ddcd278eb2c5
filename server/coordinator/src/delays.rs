//! Gathers the facts for the lag in seconds of the groups that this node coordinates. The metrics and both ports use it.
//!
//! Invariants:
//! - Only a partition with lag is read, once for each position, and at most [`POSITIONS_MAX`] in a lookup.
//! - Nothing in a report depends on a topic that its caller may not describe.
//!
//! Not here: the rules (`server/diagnostics/src/lag.rs`), finding the next record (`share/backlog/measure.rs`).

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use futures_util::future::{BoxFuture, join_all};
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_boxed::boxed;
use jangbu_broker::access::Access;
use jangbu_broker::now_ms;
use jangbu_controller::Topic;
use jangbu_diagnostics::lag::{Delay, Facts, GroupLag, Next};
use jangbu_engine::PartitionId;
use jangbu_replication::retention;
use kafka_protocol::ResponseError;

use crate::Coordinators;
use crate::groups::{Overview, TopicOffsets};
use crate::share::backlog::Backlog;

/// Those that have waited longest come first, so the largest lag of a group is known even if others are not.
const POSITIONS_MAX: usize = 10_000;

type Logs = HashMap<PartitionId, Range<i64>>;

/// The next records of some consumer groups.
pub struct Measured<'a> {
    coordinators: &'a Coordinators,
    logs: &'a Logs,
    next: HashMap<(PartitionId, Option<i64>), Next>,
}

fn retention_ms(topic: &Topic, now_ms: i64) -> Option<u64> {
    let before = retention::limits(&topic.retention_at(now_ms), now_ms)?.expired_before_ms?;
    Some(now_ms.abs_diff(before))
}

impl Measured<'_> {
    /// The delay of a measured group in each partition of one topic, in order.
    pub fn delays(
        &self,
        group: &str,
        members: usize,
        offsets: &TopicOffsets,
    ) -> impl Iterator<Item = Delay> {
        let (groups, now_ms) = (&self.coordinators.groups, now_ms());
        let retention_ms = retention_ms(&offsets.topic, now_ms);
        let lags = offsets.lags(groups.broker(), self.logs);
        (0..).zip(lags).map(move |(partition, (place, lag))| {
            let start = self.logs.get(&place.id).map(|log| log.start);
            let deleted = place.offset.zip(start).filter(|(offset, start)| offset < start);
            let next = self.next.get(&(place.id, place.offset)).copied().unwrap_or_default();
            let facts = Facts {
                topic: &offsets.topic.name,
                partition,
                has_members: members > 0,
                committed_ms: place.committed_ms,
                deleted: deleted.map(|(offset, start)| {
                    (offset, groups.broker().gaps_of(place.id).count(offset..start))
                }),
                waiting_since_ms: groups.waits.since(group, place),
                retention_ms,
                next: if lag == Some(0) { Next::None } else { next },
            };
            Delay::new(&facts, now_ms)
        })
    }
}

impl Coordinators {
    /// Asks the leaders for the next record of consumer groups, each of which comes with its offsets in a topic.
    pub fn measure<'a>(
        &'a self,
        offsets: Vec<(&str, &TopicOffsets)>,
        logs: &'a Logs,
    ) -> BoxFuture<'a, Measured<'a>> {
        let mut wanted = BTreeMap::new();
        for (group, offsets) in offsets {
            for (index, (place, lag)) in (0..).zip(offsets.lags(self.groups.broker(), logs)) {
                if lag.is_some_and(|lag| lag > 0) {
                    let since = self.groups.waits.since(group, place).unwrap_or(i64::MAX);
                    wanted.insert((since, place.id, place.offset), (offsets.topic.id, index));
                    if wanted.len() > POSITIONS_MAX {
                        wanted.pop_last();
                    }
                }
            }
        }
        let distinct: BTreeMap<_, _> =
            wanted.into_iter().map(|((_, id, offset), at)| ((id, offset), at)).collect();
        let mut lookups = Vec::new();
        for ((id, offset), (topic, index)) in distinct {
            let next = self.shares.store.next_record((topic, index), id, offset.unwrap_or(0));
            lookups.push(async move { ((id, offset), next.await) });
        }
        Box::pin(async move {
            Measured {
                coordinators: self,
                logs,
                next: join_all(lookups).await.into_iter().collect(),
            }
        })
    }

    /// The delay of a share group in one partition.
    pub fn share_delay(&self, group: &str, members: usize, backlog: &Backlog) -> Delay {
        let now_ms = now_ms();
        let facts = Facts {
            topic: &backlog.topic.name,
            partition: backlog.index,
            has_members: members > 0,
            waiting_since_ms: self.groups.waits.since(group, backlog.place()),
            retention_ms: retention_ms(&backlog.topic, now_ms),
            next: backlog.next,
            ..Facts::default()
        };
        Delay::new(&facts, now_ms)
    }

    /// The lag of one group of any type, with its partitions. Needs Describe on the group.
    ///
    /// # Errors
    /// `GROUP_AUTHORIZATION_FAILED`, `GROUP_ID_NOT_FOUND`, and those of the shard.
    #[boxed]
    pub async fn group_lag(&self, access: &Access, id: &str) -> Result<GroupLag, ResponseError> {
        access.check(Operation::Describe, Resource::Group(id))?;
        match self.groups.describe(id).await {
            Ok(group) => {
                let lags = self.consumer_lags(access, vec![group.overview], true).await;
                lags.into_iter().next().ok_or(ResponseError::GroupIdNotFound)
            }
            Err(ResponseError::GroupIdNotFound) => {
                let members = self.groups.describe_share(id)?.members.len();
                let backlogs = self.shares.store.backlogs_of(id).await?;
                Ok(self.share_lag(access, id, members, backlogs))
            }
            Err(code) => Err(code),
        }
    }

    /// The lag of each coordinated group that the caller may describe, without its partitions.
    #[boxed]
    pub async fn group_lags(&self, access: &Access) -> Vec<GroupLag> {
        let is_allowed = |id: &str| access.allows(Operation::Describe, Resource::Group(id));
        let shared = self.groups.share_groups(is_allowed);
        let (mut lags, mut backlogs) = tokio::join!(
            self.consumer_lags(access, self.groups.overviews(is_allowed).0, false),
            self.shares.store.backlogs(shared.iter().map(|group| group.id.clone()).collect())
        );
        for group in shared {
            let backlogs = backlogs.remove(&group.id).unwrap_or_default();
            let lag = self.share_lag(access, &group.id, group.members.len(), backlogs);
            lags.push(GroupLag { partitions: Vec::new(), ..lag });
        }
        lags
    }

    async fn consumer_lags(
        &self,
        access: &Access,
        mut groups: Vec<Overview>,
        with_partitions: bool,
    ) -> Vec<GroupLag> {
        for group in &mut groups {
            group.topics.retain(|offsets| may_describe(access, &offsets.topic));
        }
        let (broker, offsets) = (self.groups.broker(), Overview::offsets(&groups));
        let partitions = offsets.iter().flat_map(|(_, offsets)| offsets.partitions()).collect();
        let logs = broker.reported_ranges(&partitions).await;
        let measured = self.measure(offsets, &logs).await;
        let report = |group: &Overview| {
            let mut partitions = Vec::new();
            for offsets in &group.topics {
                let delays = (0..).zip(measured.delays(&group.id, group.members, offsets));
                partitions.extend(delays.map(|(at, it)| (offsets.topic.name.clone(), at, it)));
            }
            let lag = total(group.topics.iter().map(|offsets| offsets.lag(broker, &logs)));
            let report = report(&group.id, lag, partitions);
            if with_partitions { report } else { GroupLag { partitions: Vec::new(), ..report } }
        };
        groups.iter().map(report).collect()
    }

    fn share_lag(
        &self,
        access: &Access,
        id: &str,
        members: usize,
        mut backlogs: Vec<Backlog>,
    ) -> GroupLag {
        backlogs.retain(|one| may_describe(access, &one.topic));
        let row =
            |one: &Backlog| (one.topic.name.clone(), one.index, self.share_delay(id, members, one));
        report(id, total(backlogs.iter().map(|one| one.lag)), backlogs.iter().map(row).collect())
    }
}

fn report(group: &str, lag: Option<i64>, partitions: Vec<(String, i32, Delay)>) -> GroupLag {
    let delay = Delay::worst(partitions.iter().map(|(.., delay)| delay.clone()));
    GroupLag { group: group.to_owned(), lag, delay, partitions }
}

fn may_describe(access: &Access, topic: &Topic) -> bool {
    access.allows(Operation::Describe, Resource::Topic(&topic.name))
}

/// The sum of some lags; `None` if there is none, or if one is unknown.
pub fn total(lags: impl Iterator<Item = Option<i64>>) -> Option<i64> {
    lags.reduce(|sum, lag| Some(sum?.saturating_add(lag?))).flatten()
}
