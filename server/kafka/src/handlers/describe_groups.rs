//! DescribeGroups (15), versions 0 to 6: a classic group's state and members. Groups of other types do not exist here,
//! as in Kafka: tools ask ConsumerGroupDescribe first. Needs Describe on the group.

use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse, GroupId};

use super::groups::text;
use super::topics::each_once;
use crate::call::Call;
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::Broker;
use jangbu_coordinator::groups::group::{Group, State};

/// A group that does not exist is an error from this version on, and not a dead group (KIP-1043).
const VERSION_NOT_FOUND: i16 = 6;

pub(crate) async fn handle(
    _broker: &Broker,
    call: &Call,
    request: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    let operations = request.include_authorized_operations;
    let describe = |group: GroupId| {
        let mut described = describe(call, group.as_str());
        if operations && described.error_code == 0 {
            described.authorized_operations = call.access().operations(Resource::Group(&group));
        }
        described.with_group_id(group)
    };
    let groups = each_once(request.groups, GroupId::clone).into_iter();
    DescribeGroupsResponse::default()
        .with_groups(groups.map(|(group, _)| describe(group)).collect())
}

fn describe(call: &Call, group: &str) -> DescribedGroup {
    let version = call.version;
    let allowed = call.access().check(Operation::Describe, Resource::Group(group));
    let described = allowed.and_then(|()| call.groups().shard(group)).and_then(|shard| {
        shard.act(|ask| {
            ask.machine.get(group).map(entry).ok_or_else(|| ask.machine.not_found(group, "classic"))
        })
    });
    match described {
        Ok(Ok(entry)) => entry,
        Ok(Err(_)) if version < VERSION_NOT_FOUND => {
            DescribedGroup::default().with_group_state(text("Dead"))
        }
        Ok(Err(refusal)) => DescribedGroup::default()
            .with_error_code(refusal.code.code())
            .with_error_message(Some(text(refusal.message)))
            .with_group_state(text("Dead")),
        Err(refused) => DescribedGroup::default().with_error_code(refused.code()),
    }
}

fn entry(group: &Group) -> DescribedGroup {
    // Before the members have agreed on a protocol there is nothing that holds for all of them.
    let stable = group.state == State::Stable;
    let protocol = group.protocol.as_deref().filter(|_| stable);
    let member = |member: &jangbu_coordinator::groups::Member| {
        let described = DescribedGroupMember::default()
            .with_member_id(text(member.id.as_str()))
            .with_group_instance_id(member.instance.as_deref().map(text))
            .with_client_id(text(member.client_id.as_str()))
            .with_client_host(text(member.client_host.as_str()))
            .with_member_assignment(member.assignment.clone());
        match protocol {
            Some(protocol) => described.with_member_metadata(member.metadata(protocol)),
            None => described,
        }
    };
    DescribedGroup::default()
        .with_group_state(text(group.state.name()))
        .with_protocol_type(text(group.protocol_type.as_deref().unwrap_or_default()))
        .with_protocol_data(text(protocol.unwrap_or_default()))
        .with_members(group.members.values().map(member).collect())
}
