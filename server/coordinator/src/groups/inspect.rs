//! Copies of the groups that this node coordinates, in one form for all types but share groups.
//!
//! Invariant: a copy names only existing topics, and no offset that was committed for an earlier topic of the same name.
//!
//! Not here: authorization, which is up to the caller.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;

use jangbu_boxed::boxed;
use jangbu_engine::PartitionId;
use kafka_protocol::ResponseError;

use super::consumer::group::Group as ConsumerGroup;
use super::consumer::kind::Kind;
use super::consumer::member::Member as ConsumerMember;
use super::embedded::Assigned;
use super::group::{CONSUMER, Group};
use super::shard::Ask;
use super::streams::{self, Role, Streams};
use super::{Committed, Coordinator, Member, Place};
use jangbu_broker::Broker;
use jangbu_controller::Topic;

/// The protocol of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupType {
    Classic,
    Consumer,
    Share,
    Streams,
}

/// A group without the details of its members.
#[derive(Debug)]
pub struct Overview {
    pub id: String,
    /// Kafka's name of the state.
    pub state: &'static str,
    pub kind: GroupType,
    pub members: usize,
    /// The topics that it consumes or has offsets for, by name.
    pub topics: Vec<TopicOffsets>,
}

/// A group with its members.
#[derive(Debug)]
pub struct Description {
    pub overview: Overview,
    pub assignor: Option<String>,
    pub members: Vec<MemberDescription>,
}

/// A member of a group of either protocol.
#[derive(Debug)]
pub struct MemberDescription {
    pub id: String,
    pub instance: Option<String>,
    pub client_id: String,
    pub host: String,
    /// Empty for a member that is no consumer, such as a Connect worker.
    pub assignment: BTreeMap<String, BTreeSet<i32>>,
    /// In a streams group: the active and the standby tasks, named as in Kafka Streams.
    pub tasks: Option<[Vec<String>; 2]>,
}

/// The committed offsets of one group in one topic.
#[derive(Debug)]
pub struct TopicOffsets {
    pub topic: Arc<Topic>,
    /// In the order of the partitions.
    pub committed: Vec<PartitionOffset>,
}

/// One committed offset, which is not negative.
#[derive(Debug, Clone, Copy)]
pub struct PartitionOffset {
    pub index: i32,
    pub id: PartitionId,
    pub offset: i64,
    /// `None` in a share group.
    pub committed_ms: Option<i64>,
}

impl Overview {
    /// The offsets of each of `groups` in each of its topics, with the group's id.
    pub fn offsets(groups: &[Self]) -> Vec<(&str, &TopicOffsets)> {
        let all = groups.iter().flat_map(|group| group.topics.iter().map(|it| (&*group.id, it)));
        all.collect()
    }
}

impl TopicOffsets {
    /// The partitions whose ranges [`Self::lag`] needs: all of the topic.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> {
        self.topic.partitions.iter().map(|placed| placed.group)
    }

    /// The lag in each partition of the topic, with or without a committed offset; `None` where `logs` lacks the partition.
    pub fn lags(
        &self,
        broker: &Broker,
        logs: &HashMap<PartitionId, Range<i64>>,
    ) -> impl Iterator<Item = (Place, Option<i64>)> {
        (0_i32..).zip(&self.topic.partitions).map(move |(index, placed)| {
            let found = self.committed.binary_search_by_key(&index, |one| one.index);
            let found = found.ok().map(|at| self.committed[at]);
            let (offset, committed_ms) = found.map(|it| (it.offset, it.committed_ms)).unzip();
            let place = Place { id: placed.group, offset, committed_ms: committed_ms.flatten() };
            let lag = |log| jangbu_wire::lag::remaining(offset, log, &broker.gaps(placed));
            (place, logs.get(&placed.group).map(lag))
        })
    }

    /// The sum of [`Self::lags`]; `None` if one is unknown.
    pub fn lag(&self, broker: &Broker, logs: &HashMap<PartitionId, Range<i64>>) -> Option<i64> {
        self.lags(broker, logs).try_fold(0_i64, |sum, (_, lag)| Some(sum.saturating_add(lag?)))
    }
}

impl Coordinator {
    /// The groups whose id `is_wanted` selects, and the number of shards that this node coordinates.
    pub fn overviews(&self, is_wanted: impl Fn(&str) -> bool) -> (Vec<Overview>, usize) {
        let (broker, mut groups, mut coordinated) = (self.broker(), Vec::new(), 0);
        for shard in self.shards() {
            let read = shard.act(|ask| {
                let wanted = ask.machine.iter().filter(|group| is_wanted(&group.id));
                groups.extend(wanted.map(|group| classic(broker, &ask, group)));
                let wanted = ask.machine.consumers().filter(|group| is_wanted(&group.id));
                groups.extend(wanted.map(|group| consumer(broker, &ask, group)));
                let wanted = ask.machine.streams().filter(|group| is_wanted(&group.id));
                groups.extend(wanted.map(|group| streams(broker, &ask, group)));
            });
            coordinated += usize::from(read.is_ok());
        }
        (groups, coordinated)
    }

    /// One group, with every commit that was acknowledged before the call.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND`, and those of the shard.
    #[boxed]
    pub async fn describe(&self, id: &str) -> Result<Description, ResponseError> {
        let (broker, shard) = (self.broker(), self.named_shard(id)?);
        shard.linearize().await?;
        shard.act(|ask| {
            if let Some(group) = ask.machine.consumer(id) {
                let members = group.members.values().map(|member| consumer_member(&ask, member));
                return Ok(Description {
                    overview: consumer(broker, &ask, group),
                    assignor: Some(group.assignor_name(&ask.limits.consumer).to_owned()),
                    members: members.collect(),
                });
            }
            if let Some(group) = ask.machine.streams.get(id) {
                let members = group.members.values().map(|it| streams_member(group, it));
                return Ok(Description {
                    overview: streams(broker, &ask, group),
                    assignor: Some(streams::ASSIGNOR.to_owned()),
                    members: members.collect(),
                });
            }
            let group = ask.machine.get(id).ok_or(ResponseError::GroupIdNotFound)?;
            let members = group.members.values().map(|member| classic_member(group, member));
            Ok(Description {
                overview: classic(broker, &ask, group),
                assignor: group.protocol.clone().filter(|protocol| !protocol.is_empty()),
                members: members.collect(),
            })
        })?
    }
}

fn classic(broker: &Broker, ask: &Ask<'_>, group: &Group) -> Overview {
    Overview {
        id: group.id.clone(),
        state: group.state.name(),
        kind: GroupType::Classic,
        members: group.members.len(),
        topics: topics(broker, ask, &group.id),
    }
}

fn consumer(broker: &Broker, ask: &Ask<'_>, group: &ConsumerGroup) -> Overview {
    Overview {
        id: group.id.clone(),
        state: group.state().name(),
        kind: GroupType::Consumer,
        members: group.members.len(),
        topics: topics(broker, ask, &group.id),
    }
}

fn streams(broker: &Broker, ask: &Ask<'_>, group: &streams::Group) -> Overview {
    Overview {
        id: group.id.clone(),
        state: group.state_name(),
        kind: GroupType::Streams,
        members: group.members.len(),
        topics: topics(broker, ask, &group.id),
    }
}

/// The topics that the members of a group consume.
pub(super) fn consumed<'a>(ask: &'a Ask<'_>, id: &str) -> BTreeSet<&'a str> {
    if let Some(group) = ask.machine.consumer(id) {
        let assigned = group.members.values().flat_map(|member| member.current.assigned.keys());
        let ids = assigned.chain(group.targets.values().flat_map(BTreeMap::keys));
        return ids.filter_map(|id| ask.machine.catalog().name(*id)).collect();
    }
    if let Some(group) = ask.machine.streams.get(id) {
        return Streams::reads(group);
    }
    let subscribed = ask.machine.get(id).and_then(|group| group.subscribed.as_ref());
    subscribed.into_iter().flatten().map(String::as_str).collect()
}

/// The offsets of a group in the topics that it consumes or has committed for.
pub(super) fn topics(broker: &Broker, ask: &Ask<'_>, group: &str) -> Vec<TopicOffsets> {
    let offsets = ask.table.get(group).map(|stored| stored.offsets.topics());
    let consumed = consumed(ask, group);
    let mut names = consumed.clone();
    names.extend(offsets.into_iter().flat_map(BTreeMap::keys).map(String::as_str));
    let resolve = |name: &str| {
        let topic = broker.topic(name)?;
        let stored = offsets.and_then(|offsets| offsets.get(name)).into_iter().flatten();
        let committed: Vec<_> =
            stored.filter_map(|(index, committed)| current(&topic, *index, committed)).collect();
        let is_used = !committed.is_empty() || consumed.contains(name);
        is_used.then_some(TopicOffsets { topic, committed })
    };
    names.into_iter().filter_map(resolve).collect()
}

fn current(topic: &Topic, index: i32, committed: &Committed) -> Option<PartitionOffset> {
    let placed = topic.partition(index)?;
    let offset = committed.offset;
    let is_current = committed.is_of(topic.id) && offset >= 0;
    let committed_ms = Some(committed.committed_ms).filter(|ms| *ms > 0);
    is_current.then_some(PartitionOffset { index, id: placed.group, offset, committed_ms })
}

fn classic_member(group: &Group, member: &Member) -> MemberDescription {
    let is_consumer = group.protocol_type.as_deref() == Some(CONSUMER);
    let assigned = if is_consumer { Assigned::decode(&member.assignment) } else { None };
    MemberDescription {
        id: member.id.clone(),
        instance: member.instance.clone(),
        client_id: member.client_id.clone(),
        host: member.client_host.clone(),
        assignment: assigned.unwrap_or_default().partitions,
        tasks: None,
    }
}

fn consumer_member(ask: &Ask<'_>, member: &ConsumerMember) -> MemberDescription {
    let named = member.assignment().into_iter().filter_map(|(id, partitions)| {
        Some((ask.machine.catalog().name(id)?.to_owned(), partitions))
    });
    MemberDescription {
        id: member.id.clone(),
        instance: member.says.instance.clone(),
        client_id: member.says.client_id.clone(),
        host: member.says.client_host.clone(),
        assignment: named.collect(),
        tasks: None,
    }
}

fn streams_member(group: &streams::Group, member: &streams::Member) -> MemberDescription {
    let mut assignment = BTreeMap::<_, BTreeSet<_>>::new();
    for read in group.partitions_of(member, Role::Active) {
        assignment.entry(read.topic).or_default().extend(read.partitions);
    }
    let names = |role| {
        let tasks = member.current.assigned.iter().filter(|(key, _)| key.role == role);
        let tasks = tasks.flat_map(|(key, parts)| parts.keys().map(move |part| (key, part)));
        tasks.map(|(key, partition)| format!("{}_{partition}", key.subtopology)).collect()
    };
    MemberDescription {
        id: member.id.clone(),
        instance: member.says.instance_id.clone(),
        client_id: member.says.client_id.clone(),
        host: member.says.client_host.clone(),
        assignment,
        tasks: Some([Role::Active, Role::Standby].map(names)),
    }
}
