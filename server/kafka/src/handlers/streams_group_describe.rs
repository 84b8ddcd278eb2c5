//! StreamsGroupDescribe (89), versions 0 and 1: the topology of streams groups, and the tasks of their members.

use std::sync::Arc;

use super::topics::each_once;
use crate::call::{Call, Refused, Responding};
use jangbu_base::security::acl::Resource;
use jangbu_broker::Broker;
use jangbu_wire::messages::{
    DescribedGroup, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};

/// The status of a topology description that is not stored (KIP-1331). Kafka needs a plugin to store one.
const NOT_STORED: i8 = 1;

/// # Errors
/// [`Refused`] when the request does not decode.
pub(crate) async fn handle(_broker: Arc<Broker>, call: Call) -> Result<Responding, Refused> {
    let request: StreamsGroupDescribeRequest = call.decode_message()?;
    let describe = |group_id: String| match call.groups().describe_streams(call.access(), &group_id)
    {
        Ok(mut group) => {
            if request.include_authorized_operations {
                group.authorized_operations = call.access().operations(Resource::Group(&group_id));
            }
            if request.include_topology_description {
                group.topology_description_status = NOT_STORED;
            }
            group
        }
        Err(refusal) => DescribedGroup {
            error_code: refusal.code.code(),
            error_message: Some(refusal.message),
            group_id,
            ..DescribedGroup::default()
        },
    };
    let groups =
        each_once(request.group_ids, String::clone).into_iter().map(|(id, _)| describe(id));
    call.respond_message(&StreamsGroupDescribeResponse {
        throttle_time_ms: 0,
        groups: groups.collect(),
    })
}
