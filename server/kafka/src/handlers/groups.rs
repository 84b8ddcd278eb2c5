//! What the handlers of group APIs share: finding the groups' shard, waiting for what comes later, strings.

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;

use crate::call::Call;
pub(super) use jangbu_coordinator::groups::replies::{reply, stored};
use jangbu_coordinator::groups::{Caller, Shard};

/// The shard of a group whose name may not be empty.
///
/// # Errors
/// `INVALID_GROUP_ID`, `COORDINATOR_NOT_AVAILABLE`, `NOT_COORDINATOR`.
pub(super) fn shard(call: &Call, group: &str) -> Result<Shard, ResponseError> {
    call.groups().named_shard(group)
}

/// Who calls, as a request says it.
pub(super) fn caller(member: &StrBytes, instance: Option<&StrBytes>, generation: i32) -> Caller {
    Caller {
        member_id: member.to_string(),
        instance: instance.map(ToString::to_string),
        generation,
    }
}

/// The number of an error, 0 for none.
pub(super) fn code(result: Result<(), ResponseError>) -> i16 {
    result.err().map_or(0, |code| code.code())
}

/// A string of a response.
pub(super) fn text(text: impl Into<String>) -> StrBytes {
    StrBytes::from_string(text.into())
}
