//! SyncGroup (14), versions 0 to 5: responds when the leader's assignment is stored.

use std::collections::HashMap;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{SyncGroupRequest, SyncGroupResponse};

use super::groups::{caller, reply, shard, text};
use crate::call::Call;
use jangbu_broker::Broker;
use jangbu_coordinator::groups::effects::{Reply, Synced};
use jangbu_coordinator::groups::{Kept, Sync};

/// The protocol is told from this version on.
const VERSION_PROTOCOL: i16 = 5;

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: SyncGroupRequest,
) -> SyncGroupResponse {
    let synced = sync(broker, call, request).await.unwrap_or_else(|code| {
        Synced::refused(match code {
            // Java's consumer knows no such response here, and joins again after this one. So does Kafka.
            ResponseError::CoordinatorLoadInProgress => ResponseError::RebalanceInProgress,
            code => code,
        })
    });
    let response = SyncGroupResponse::default()
        .with_error_code(synced.code.map_or(0, |code| code.code()))
        .with_assignment(synced.assignment);
    match call.version {
        VERSION_PROTOCOL.. => response
            .with_protocol_type(synced.protocol_type.map(text))
            .with_protocol_name(synced.protocol.map(text)),
        _ => response,
    }
}

fn read(request: &SyncGroupRequest, kept: &Kept) -> Result<Sync, ResponseError> {
    let instance = request.group_instance_id.as_ref();
    let given = request.assignments.iter();
    let given = given.map(|a| Ok((a.member_id.to_string(), kept.copy(&a.assignment)?)));
    Ok(Sync {
        group: request.group_id.to_string(),
        caller: caller(&request.member_id, instance, request.generation_id),
        protocol_type: request.protocol_type.as_ref().map(ToString::to_string),
        protocol: request.protocol_name.as_ref().map(ToString::to_string),
        assignments: given.collect::<Result<HashMap<String, Bytes>, _>>()?,
    })
}

async fn sync(
    broker: &Broker,
    call: &Call,
    request: SyncGroupRequest,
) -> Result<Synced, ResponseError> {
    let shard = shard(call, request.group_id.as_str())?;
    let tells_protocol = request.protocol_type.is_some() && request.protocol_name.is_some();
    if call.version >= VERSION_PROTOCOL && !tells_protocol {
        return Err(ResponseError::InconsistentGroupProtocol);
    }
    let ask = read(&request, &call.groups().kept)?;
    drop(request); // Its buffer, while this waits.
    let waits = shard.ask(|shard| {
        let (token, table, now, limits) = (shard.token, shard.table, shard.now, shard.limits);
        shard.machine.sync(ask, token, table, now, limits, shard.fx);
        Ok(())
    })?;
    match reply(broker, waits).await? {
        Reply::Synced(synced) => Ok(synced),
        Reply::Joined(_) | Reply::Stored(_) | Reply::Heard(_) | Reply::Streams(_) => {
            Err(ResponseError::UnknownServerError)
        }
    }
}
