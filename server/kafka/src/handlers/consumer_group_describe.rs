//! ConsumerGroupDescribe (69), versions 0 and 1: groups of the consumer protocol, their members, what each has and shall have.
//!
//! Needs Describe on the group and on every topic that is assigned to a member, now or in the target assignment.

use std::collections::BTreeSet;

use kafka_protocol::messages::consumer_group_describe_response::{
    Assignment as ToldAssignment, DescribedGroup, Member as DescribedMember, TopicPartitions,
};
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId, TopicName,
};

use super::groups::{shard, text};
use super::topics::each_once;
use crate::call::Call;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Broker;
use jangbu_broker::error_codes::denial_message;
use jangbu_coordinator::groups::consumer::group::Group;
use jangbu_coordinator::groups::consumer::member::Member;
use jangbu_coordinator::groups::consumer::{Assignment, Catalog, Refusal};

/// A member's protocol is told from this version on.
const VERSION_MEMBER_TYPE: i16 = 1;

pub(crate) async fn handle(
    _broker: &Broker,
    call: &Call,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let operations = request.include_authorized_operations;
    let describe = |group: GroupId| {
        let described = match describe_if_allowed(call, group.as_str()) {
            Ok(described) if operations => described
                .with_authorized_operations(call.access().operations(Resource::Group(&group))),
            Ok(described) => described,
            Err(refusal) => DescribedGroup::default()
                .with_error_code(refusal.code.code())
                .with_error_message(Some(text(refusal.message))),
        };
        described.with_group_id(group)
    };
    let groups = each_once(request.group_ids, GroupId::clone).into_iter();
    ConsumerGroupDescribeResponse::default()
        .with_groups(groups.map(|(group, _)| describe(group)).collect())
}

fn describe_if_allowed(call: &Call, id: &str) -> Result<DescribedGroup, Refusal> {
    let access = call.access();
    let allowed = access.check(Operation::Describe, Resource::Group(id));
    allowed.map_err(|code| Refusal::new(code, denial_message(code)))?;
    let described = describe(call, id)?;
    let assigned = described.members.iter().flat_map(|m| [&m.assignment, &m.target_assignment]);
    let topics: BTreeSet<&str> = assigned
        .flat_map(|assignment| &assignment.topic_partitions)
        .map(|topic| topic.topic_name.as_str())
        .collect();
    for topic in topics {
        let text =
            "The group has described topic(s) that the client is not authorized to describe.";
        let allowed = access.check(Operation::Describe, Resource::Topic(topic));
        allowed.map_err(|code| Refusal::new(code, text))?;
    }
    Ok(described)
}

fn describe(call: &Call, id: &str) -> Result<DescribedGroup, Refusal> {
    let version = call.version;
    let shard = shard(call, id)?;
    shard.act(|ask| {
        let group =
            ask.machine.consumer(id).ok_or_else(|| ask.machine.not_found(id, "consumer"))?;
        let topics = ask.machine.catalog();
        let members = group.members.values().map(|m| member(group, m, topics, version));
        Ok(DescribedGroup::default()
            .with_group_state(text(group.state().name()))
            .with_group_epoch(group.epoch)
            .with_assignment_epoch(group.target_epoch)
            .with_assignor_name(text(group.assignor_name(&ask.limits.consumer)))
            .with_members(members.collect()))
    })?
}

fn member(group: &Group, member: &Member, topics: &Catalog, version: i16) -> DescribedMember {
    let says = &member.says;
    let names = says.topics.iter().map(|name| TopicName(text(name.as_str()))).collect();
    let target = group.targets.get(&member.id).cloned().unwrap_or_default();
    let described = DescribedMember::default()
        .with_member_id(text(member.id.as_str()))
        .with_instance_id(says.instance.as_deref().map(text))
        .with_rack_id(says.rack.as_deref().map(text))
        .with_member_epoch(member.current.epoch)
        .with_client_id(text(says.client_id.as_str()))
        .with_client_host(text(says.client_host.as_str()))
        .with_subscribed_topic_names(names)
        .with_subscribed_topic_regex(Some(text(says.regex.as_deref().unwrap_or_default())))
        .with_assignment(told(&member.assignment(), topics))
        .with_target_assignment(told(&target, topics));
    match version {
        VERSION_MEMBER_TYPE.. => described.with_member_type(i8::from(!member.is_classic())),
        _ => described,
    }
}

/// Partitions by topic, without topics that are no more.
fn told(assignment: &Assignment, topics: &Catalog) -> ToldAssignment {
    let topic = |(id, parts): (&uuid::Uuid, &BTreeSet<i32>)| {
        let name = topics.name(*id)?;
        Some(
            TopicPartitions::default()
                .with_topic_id(*id)
                .with_topic_name(TopicName(text(name)))
                .with_partitions(parts.iter().copied().collect()),
        )
    };
    ToldAssignment::default().with_topic_partitions(assignment.iter().filter_map(topic).collect())
}
