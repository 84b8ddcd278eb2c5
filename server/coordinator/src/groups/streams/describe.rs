//! Who has which tasks: for interactive queries, and for StreamsGroupDescribe.

use jangbu_wire::messages::{
    self, DescribedGroup, DescribedSubtopology, DescribedTopology, EndpointToPartitions,
    Subtopology, TopicInfo, TopicPartition,
};

use super::tasks::{self, Tasks};
use super::{ASSIGNOR, Group, Member, Role};
use crate::groups::Now;

/// Spreads neighbouring times over all endpoint epochs.
const SCATTER: u64 = 0x9e37_79b9_7f4a_7c15;

impl Group {
    pub(super) fn endpoints_changed(&mut self) {
        if self.own.endpoints.take().is_some() {
            self.own.endpoint_epoch = self.own.endpoint_epoch.checked_add(1).unwrap_or(1);
        }
    }

    /// The endpoint epoch, and the endpoints unless the member `knows` them.
    pub(super) fn endpoints_since(
        &mut self,
        knows: i32,
        now: Now,
    ) -> (i32, Option<Vec<EndpointToPartitions>>) {
        if self.own.endpoint_epoch == 0 {
            // It is not stored, so it must differ from whatever an earlier coordinator has sent.
            let scattered = now.wall_ms.cast_unsigned().wrapping_mul(SCATTER) >> 34;
            self.own.endpoint_epoch = i32::try_from(scattered).unwrap_or_default() + 1;
        }
        if self.own.endpoints.is_none() {
            let endpoints = self.members.values().filter_map(|member| {
                Some(EndpointToPartitions {
                    user_endpoint: member.says.user_endpoint.clone()?,
                    active_partitions: self.partitions_of(member, Role::Active),
                    standby_partitions: self.partitions_of(member, Role::Standby),
                })
            });
            self.own.endpoints = Some(endpoints.collect());
        }
        let epoch = self.own.endpoint_epoch;
        (epoch, self.own.endpoints.as_ref().filter(|_| knows != epoch).cloned())
    }

    /// The input partitions of a member's tasks.
    pub(in crate::groups) fn partitions_of(
        &self,
        member: &Member,
        role: Role,
    ) -> Vec<TopicPartition> {
        let mut all = Vec::new();
        for (key, tasks) in member.current.assigned.iter().filter(|(key, _)| key.role == role) {
            let shape = self.own.derived.shapes.get(&key.subtopology);
            for (topic, count) in shape.into_iter().flat_map(|shape| &shape.inputs) {
                let partitions: Vec<_> = tasks.range(..count).map(|(task, _)| *task).collect();
                if !partitions.is_empty() {
                    all.push(TopicPartition { topic: topic.clone(), partitions });
                }
            }
        }
        all
    }

    /// The group as StreamsGroupDescribe returns it.
    pub fn describe(&self) -> DescribedGroup {
        let topology = self.topology().map(|topology| DescribedTopology {
            epoch: topology.epoch,
            subtopologies: topology
                .subtopologies
                .iter()
                .map(|it| Some(self.subtopology(it)))
                .collect(),
        });
        DescribedGroup {
            group_id: self.id.clone(),
            group_state: self.state_name().to_owned(),
            group_epoch: self.epoch,
            assignment_epoch: self.target_epoch,
            topology,
            members: self.members.values().map(|member| self.member(member)).collect(),
            assignor_name: Some(ASSIGNOR.to_owned()),
            ..DescribedGroup::default()
        }
    }

    /// Internal topics have their derived partition counts once the group is ready.
    fn subtopology(&self, it: &Subtopology) -> DescribedSubtopology {
        let shape = self.own.derived.shapes.get(it.subtopology_id.as_str());
        let sorted = |names: &[String]| {
            let mut names = names.to_vec();
            names.sort_unstable();
            names
        };
        let counted = |topics: &[TopicInfo], count: &dyn Fn(usize) -> Option<i32>| {
            let mut topics = topics.to_vec();
            for (index, topic) in topics.iter_mut().enumerate() {
                topic.partitions = count(index).unwrap_or(topic.partitions);
            }
            topics.sort_by(|a, b| a.name.cmp(&b.name));
            topics
        };
        let input = |index: usize| Some(shape?.inputs.get(it.source_topics.len() + index)?.1);
        DescribedSubtopology {
            subtopology_id: it.subtopology_id.clone(),
            source_topics: sorted(&it.source_topics),
            repartition_sink_topics: sorted(&it.repartition_sink_topics),
            state_changelog_topics: counted(&it.state_changelog_topics, &|_| Some(shape?.tasks)),
            repartition_source_topics: counted(&it.repartition_source_topics, &input),
        }
    }

    fn member(&self, member: &Member) -> messages::Member {
        let (says, offsets) = (member.says.clone(), self.own.offsets.get(&member.id));
        let lists = |all: &Tasks| messages::Assignment {
            active_tasks: tasks::list(all, Role::Active),
            standby_tasks: tasks::list(all, Role::Standby),
            warmup_tasks: Vec::new(),
        };
        messages::Member {
            member_id: member.id.clone(),
            member_epoch: member.current.epoch,
            instance_id: says.instance_id,
            rack_id: says.rack_id,
            client_id: says.client_id,
            client_host: says.client_host,
            topology_epoch: says.topology_epoch,
            process_id: says.process_id,
            user_endpoint: says.user_endpoint,
            client_tags: says.client_tags,
            task_offsets: offsets.map(|it| it.current.clone()).unwrap_or_default(),
            task_end_offsets: offsets.map(|it| it.end.clone()).unwrap_or_default(),
            assignment: lists(&member.assignment()),
            target_assignment: self.targets.get(&member.id).map(lists).unwrap_or_default(),
            is_classic: false,
        }
    }
}
