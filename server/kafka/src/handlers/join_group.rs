//! JoinGroup (11), versions 0 to 9: responds when the group's rebalance has gathered its members.
//!
//! Version 4 gives somebody new an id first (KIP-394), version 5 brings static members (KIP-345), version 9 tells a leader
//! that it has nothing to assign (KIP-814).

use kafka_protocol::ResponseError;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::groups::{reply, shard, text};
use crate::call::Call;
use jangbu_broker::Broker;
use jangbu_coordinator::groups::effects::{Joined, Reply};
use jangbu_coordinator::groups::{Join, Kept, Limits, Protocol};

/// The metadata of all of a member's protocols is kept in memory, up to the size of this many records.
const RECORDS_MAX: usize = 4;
/// Members are compared by their protocols. Clients have a handful of them.
const PROTOCOLS_MAX: usize = 100;
/// Ids and names are kept, too, and become part of records.
const NAME_BYTES_MAX: usize = 1 << 10;
/// Somebody new is told its id first from this version on.
const VERSION_ID_REQUIRED: i16 = 4;
/// The protocol that the members have agreed on may be null from this version on, and its type is told.
const VERSION_PROTOCOL_TYPE: i16 = 7;
/// A leader may be told not to assign.
const VERSION_SKIPS_ASSIGNMENT: i16 = 9;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: JoinGroupRequest,
) -> JoinGroupResponse {
    let member_id = request.member_id.to_string();
    let joined = join(broker, call, request).await;
    build_response(call.version, joined.unwrap_or_else(|code| Joined::refused(&member_id, code)))
}

async fn join(
    broker: &Broker,
    call: &Call,
    request: JoinGroupRequest,
) -> Result<Joined, ResponseError> {
    let shard = shard(call, request.group_id.as_str())?;
    call.groups().check_writable(&request.group_id)?;
    let ask = read(call, request, &call.groups().limits(), &call.groups().kept)?;
    let waits = shard.ask(|shard| {
        let (token, table, now, limits) = (shard.token, shard.table, shard.now, shard.limits);
        shard.machine.join(ask, token, table, now, limits, shard.fx);
        Ok(())
    })?;
    match reply(broker, waits).await? {
        Reply::Joined(joined) => Ok(joined),
        Reply::Synced(_) | Reply::Stored(_) | Reply::Heard(_) | Reply::Streams(_) => {
            Err(ResponseError::UnknownServerError)
        }
    }
}

/// Reads and checks what the request says by itself.
fn read(
    call: &Call,
    request: JoinGroupRequest,
    limits: &Limits,
    kept: &Kept,
) -> Result<Join, ResponseError> {
    let (shortest, longest) = limits.session_timeout_ms;
    if !(shortest..=longest).contains(&request.session_timeout_ms) {
        return Err(ResponseError::InvalidSessionTimeout);
    }
    let sizes = request.protocols.iter().map(|p| p.name.len() + p.metadata.len());
    let bytes_max = call.groups().record_bytes_max();
    if sizes.clone().max() > Some(bytes_max) || sizes.sum::<usize>() > RECORDS_MAX * bytes_max {
        return Err(ResponseError::UnknownServerError);
    }
    let client_bytes = call.client_id.as_ref().map_or(0, |id| id.len());
    if client_bytes > NAME_BYTES_MAX || !is_moderate(&request) {
        return Err(ResponseError::InvalidRequest);
    }
    let client_id = call.client_id.as_ref().map(ToString::to_string).unwrap_or_default();
    let instance = request.group_instance_id.as_ref().map(ToString::to_string);
    let prefix = instance.as_deref().unwrap_or(&client_id);
    let protocol = |p: kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol| {
        Ok(Protocol { name: p.name.to_string(), metadata: kept.copy(&p.metadata)? })
    };
    // Version 0 has no rebalance time-out: it is the session's.
    let rebalance_timeout_ms = match request.rebalance_timeout_ms {
        -1 => request.session_timeout_ms,
        given => given.max(0),
    };
    Ok(Join {
        group: request.group_id.to_string(),
        member_id: request.member_id.to_string(),
        new_id: format!("{prefix}-{}", Uuid::new_v4()),
        instance,
        client_id,
        client_host: call.client_host.to_string(),
        session_timeout_ms: request.session_timeout_ms,
        rebalance_timeout_ms,
        protocol_type: request.protocol_type.to_string(),
        protocols: request.protocols.into_iter().map(protocol).collect::<Result<_, _>>()?,
        requires_id: call.version >= VERSION_ID_REQUIRED,
        skips_assignment: call.version >= VERSION_SKIPS_ASSIGNMENT,
    })
}

/// Whether it names no more than is kept of a member.
fn is_moderate(request: &JoinGroupRequest) -> bool {
    let names = request.protocols.iter().map(|protocol| &protocol.name);
    let mut all = names.chain(&request.group_instance_id).chain([&request.protocol_type]);
    request.protocols.len() <= PROTOCOLS_MAX
        && all.all(|name| name.len() <= NAME_BYTES_MAX)
        // What it is told itself: one of those, and a UUID.
        && request.member_id.len() <= NAME_BYTES_MAX + 37
}

fn build_response(version: i16, joined: Joined) -> JoinGroupResponse {
    let member = |member: jangbu_coordinator::groups::effects::JoinedMember| {
        JoinGroupResponseMember::default()
            .with_member_id(text(member.id))
            .with_group_instance_id(member.instance.map(text))
            .with_metadata(member.metadata)
    };
    let protocol = match joined.protocol {
        None if version < VERSION_PROTOCOL_TYPE => Some(StrBytes::default()),
        protocol => protocol.map(text),
    };
    let response = JoinGroupResponse::default()
        .with_error_code(joined.code.map_or(0, |code| code.code()))
        .with_generation_id(joined.generation)
        .with_protocol_name(protocol)
        .with_leader(text(joined.leader))
        .with_member_id(text(joined.member_id))
        .with_members(joined.members.into_iter().map(member).collect());
    let response = match version {
        VERSION_SKIPS_ASSIGNMENT.. => response.with_skip_assignment(joined.skip_assignment),
        _ => response,
    };
    match version {
        VERSION_PROTOCOL_TYPE.. => response.with_protocol_type(joined.protocol_type.map(text)),
        _ => response,
    }
}
