//! LeaveGroup (13), versions 0 to 5: one member, or several from version 3 on (KIP-345).

use kafka_protocol::ResponseError;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::{LeaveGroupRequest, LeaveGroupResponse};

use super::groups::{code, shard};
use crate::call::Call;
use jangbu_broker::Broker;

/// Several members may leave together.
const VERSION_BATCH: i16 = 3;

pub(crate) async fn handle(
    _broker: &Broker,
    call: &Call,
    request: LeaveGroupRequest,
) -> LeaveGroupResponse {
    let members = match call.version {
        VERSION_BATCH.. => request.members,
        _ => vec![MemberIdentity::default().with_member_id(request.member_id)],
    };
    let results = match leave(call, request.group_id.as_str(), &members) {
        Ok(results) => results,
        // Kafka tells this of each member.
        Err(ResponseError::UnknownMemberId) => {
            members.iter().map(|_| Err(ResponseError::UnknownMemberId)).collect()
        }
        Err(refused) => return LeaveGroupResponse::default().with_error_code(refused.code()),
    };
    if call.version < VERSION_BATCH {
        let alone = results.into_iter().next().unwrap_or(Ok(()));
        return LeaveGroupResponse::default().with_error_code(code(alone));
    }
    let member_response = |(member, result): (MemberIdentity, Result<(), ResponseError>)| {
        MemberResponse::default()
            .with_member_id(member.member_id)
            .with_group_instance_id(member.group_instance_id)
            .with_error_code(code(result))
    };
    LeaveGroupResponse::default()
        .with_members(members.into_iter().zip(results).map(member_response).collect())
}

fn leave(
    call: &Call,
    group: &str,
    members: &[MemberIdentity],
) -> Result<Vec<Result<(), ResponseError>>, ResponseError> {
    let who: Vec<(String, Option<String>)> = members
        .iter()
        .map(|m| (m.member_id.to_string(), m.group_instance_id.as_ref().map(ToString::to_string)))
        .collect();
    let results = shard(call, group)?
        .act(|ask| ask.machine.leave(group, &who, ask.table, ask.now, ask.limits, ask.fx))??;
    // Only an admin client names a member without its id.
    for ((member, instance), result) in who.iter().zip(&results) {
        if let (true, Some(instance), Ok(())) = (member.is_empty(), instance, result) {
            call.access().changed("remove_member", group, &format!("instance={instance}"));
        }
    }
    Ok(results)
}
