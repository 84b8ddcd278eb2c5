//! DeleteGroups (42), versions 0 to 3: groups without members, with their offsets. Needs Delete on the group.

use std::sync::Arc;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};
use kafka_protocol::protocol::Decodable;

use super::groups::code;
use super::topics::each_once;
use crate::call::{Call, Refused, Responding};
use jangbu_broker::Broker;
use jangbu_coordinator::groups::DEAD_LETTERS_WAIT;
use jangbu_wire::messages;

/// Results have a message from this version on. The request is that of the version before.
const VERSION_MESSAGE: i16 = 3;

/// # Errors
/// [`Refused`] when the request does not decode.
pub(crate) async fn handle(_broker: Arc<Broker>, call: Call) -> Result<Responding, Refused> {
    let version = call.version.min(VERSION_MESSAGE - 1);
    let request = call.decode_by(|body| DeleteGroupsRequest::decode(body, version))?;
    let mut deleted = Vec::with_capacity(request.groups_names.len());
    for (group, _) in each_once(request.groups_names, Clone::clone) {
        let result = call.groups().delete(call.access(), group.as_str()).await;
        deleted.push((group, result));
    }
    if call.version < VERSION_MESSAGE {
        let results = deleted.into_iter().map(|(group, result)| {
            DeletableGroupResult::default().with_error_code(code(result)).with_group_id(group)
        });
        return call.respond_now(&DeleteGroupsResponse::default().with_results(results.collect()));
    }
    let results = deleted.into_iter().map(|(group, result)| messages::DeletableGroupResult {
        group_id: group.to_string(),
        error_code: code(result),
        error_message: result
            .err()
            .and_then(|code| explain(&call, &group, code))
            .map(str::to_owned),
    });
    call.respond_message(&messages::DeleteGroupsResponse {
        throttle_time_ms: 0,
        results: results.collect(),
    })
}

/// `None` where the code says it all.
fn explain(call: &Call, group: &str, code: ResponseError) -> Option<&'static str> {
    call.groups().waits_for_dead_letters(group, code).then_some(DEAD_LETTERS_WAIT)
}
