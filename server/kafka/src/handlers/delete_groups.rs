//! DeleteGroups (42), versions 0 to 2: groups without members, with their offsets. Needs Delete on the group.

use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};

use super::groups::code;
use super::topics::each_once;
use crate::call::Call;
use jangbu_broker::Broker;

pub(crate) async fn handle(
    _broker: &Broker,
    call: &Call,
    request: DeleteGroupsRequest,
) -> DeleteGroupsResponse {
    let mut results = Vec::with_capacity(request.groups_names.len());
    for (group, _) in each_once(request.groups_names, Clone::clone) {
        let deleted = call.groups().delete(call.access(), group.as_str()).await;
        let result = DeletableGroupResult::default().with_error_code(code(deleted));
        results.push(result.with_group_id(group));
    }
    DeleteGroupsResponse::default().with_results(results)
}
