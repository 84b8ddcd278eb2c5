//! Names the state of a group's committed offsets, since a group has no id that tells it from an earlier one of its name.

use kafka_protocol::ResponseError;

use super::{authorize, failure, share};
use crate::v1::context::Context;
use crate::v1::error::ApiError;
use crate::v1::expected;
use jangbu_base::security::acl::Operation;
use jangbu_coordinator::groups::Overview;

/// Changes with each committed offset, and with the id of its topic. Members do not count.
pub(super) fn of(group: &Overview) -> String {
    expected::revision(group.topics.iter().flat_map(|offsets| {
        offsets.committed.iter().map(|one| {
            let (index, offset) = (one.index.to_be_bytes(), one.offset.to_be_bytes());
            [&offsets.topic.id.as_bytes()[..], &index[..], &offset[..]].concat()
        })
    }))
}

/// Checks a group on its coordinator, right before an `operation` that is itself refused while the group has members.
///
/// # Errors
/// 409 if it has another revision, 404 if it is gone.
pub(super) async fn check(
    context: &Context,
    operation: Operation,
    group: &str,
    revision: Option<&str>,
) -> Result<(), ApiError> {
    if revision.is_none() {
        return Ok(());
    }
    authorize(&context.access, operation, group)?;
    let found = match context.coordinators.groups.describe(group).await {
        Err(ResponseError::GroupIdNotFound) => share::describe(context, group).await.map(|it| it.0),
        found => found,
    };
    let found = of(&found.map_err(|code| failure(code, group))?.overview);
    expected::check(revision, &found, || {
        format!("the offsets of group '{group:.249}' have changed")
    })
}
