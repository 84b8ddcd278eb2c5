//! DeleteGroups (42), versions 0 to 2: groups without members, with their offsets. Needs Delete on the group.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};

use super::groups::{code, shard, stored};
use crate::api::kafka::call::Call;
use crate::broker::Broker;
use crate::security::acl::{Operation, Resource};

pub(crate) async fn handle(
    broker: &Broker,
    call: &Call,
    request: DeleteGroupsRequest,
) -> DeleteGroupsResponse {
    let mut results = Vec::with_capacity(request.groups_names.len());
    for group in request.groups_names {
        let deleted = delete(broker, call, group.as_str()).await;
        let result = DeletableGroupResult::default().with_error_code(code(deleted));
        results.push(result.with_group_id(group));
    }
    DeleteGroupsResponse::default().with_results(results)
}

async fn delete(broker: &Broker, call: &Call, group: &str) -> Result<(), ResponseError> {
    call.access().check(Operation::Delete, Resource::Group(group))?;
    let shard = shard(call, group)?;
    let waits = shard.ask(|ask| ask.machine.delete(group, ask.table, ask.token, ask.fx))?;
    stored(broker, waits).await?;
    call.access().changed("delete_group", group, "");
    Ok(())
}
