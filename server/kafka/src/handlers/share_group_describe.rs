//! ShareGroupDescribe (77), version 1: share groups, their members and assignments.
//!
//! Needs Describe on the group and on every topic that is assigned to a member.

use std::collections::BTreeSet;

use kafka_protocol::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_protocol::messages::{
    GroupId, ShareGroupDescribeRequest, ShareGroupDescribeResponse, TopicName,
};

use super::groups::{shard, text};
use super::topics::each_once;
use crate::call::Call;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Broker;
use jangbu_broker::error_codes::denial_message;
use jangbu_coordinator::groups::consumer::Refusal;
use jangbu_coordinator::groups::{SHARE_ASSIGNOR, ShareMember};

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    let operations = request.include_authorized_operations;
    let groups = each_once(request.group_ids, GroupId::clone).into_iter().map(|(group, _)| {
        let described = match describe(broker, call, &group) {
            Ok(described) if operations => described
                .with_authorized_operations(call.access().operations(Resource::Group(&group))),
            Ok(described) => described,
            Err(refusal) => DescribedGroup::default()
                .with_error_code(refusal.code.code())
                .with_error_message(Some(text(refusal.message))),
        };
        described.with_group_id(group)
    });
    ShareGroupDescribeResponse::default().with_groups(groups.collect())
}

fn describe(broker: &Broker, call: &Call, id: &str) -> Result<DescribedGroup, Refusal> {
    let denied = |code| Refusal::new(code, denial_message(code));
    call.access().check(Operation::Describe, Resource::Group(id)).map_err(denied)?;
    let group = shard(call, id)?
        .act(|ask| ask.machine.share(id).map(|group| group.describe(ask.machine.catalog())))??;
    let assigned = group.members.iter().flat_map(|it| it.member.assignment.keys());
    for topic in assigned.collect::<BTreeSet<_>>() {
        call.access().check(Operation::Describe, Resource::Topic(topic)).map_err(denied)?;
    }
    Ok(DescribedGroup::default()
        .with_group_state(text(group.state))
        .with_group_epoch(group.epoch)
        .with_assignment_epoch(group.epoch)
        .with_assignor_name(text(SHARE_ASSIGNOR))
        .with_members(group.members.into_iter().map(|it| member(broker, it)).collect()))
}

fn member(broker: &Broker, ShareMember { member, epoch, rack, topics }: ShareMember) -> Member {
    let assigned = member.assignment.into_iter().filter_map(|(name, partitions)| {
        let topic = TopicPartitions::default().with_topic_id(broker.topic(&name)?.id);
        Some(
            topic
                .with_topic_name(TopicName(text(name)))
                .with_partitions(Vec::from_iter(partitions)),
        )
    });
    Member::default()
        .with_member_id(text(member.id))
        .with_rack_id(rack.map(text))
        .with_member_epoch(epoch)
        .with_client_id(text(member.client_id))
        .with_client_host(text(member.host))
        .with_subscribed_topic_names(topics.into_iter().map(text).map(TopicName).collect())
        .with_assignment(Assignment::default().with_topic_partitions(assigned.collect()))
}
