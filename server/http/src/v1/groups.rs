//! `/groups`: groups of every type, with their members, offsets and lag.
//!
//! Coordinators compute the lag and apply the caller's ACLs, so a list takes one request per broker.

pub(crate) mod dead_letters;
pub(crate) mod detail;
mod file;
pub mod list;
pub mod redrive;
pub(crate) mod reset;
mod revision;
mod share;
pub(crate) mod unread;

use axum::http::StatusCode;
use bytes::Bytes;
use kafka_protocol::ResponseError;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::context::{Context, require};
use super::coordinators::{self, Coordinated};
use super::error::ApiError;
use super::extract::{Path, Query};
use crate::Shared;
use crate::relay::Operation;
use jangbu_base::protocol::STRING_BYTES_MAX;
use jangbu_base::security::acl::{self, Resource};
use jangbu_broker::access::Access;
use jangbu_broker::topics::{OFFSETS_TOPIC, mirror};
use jangbu_coordinator::groups::{GroupType, Overview};

const UNKNOWN_LAG: &str = "some lag is unknown because a partition's leader did not respond";

pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::default()
        .routes(routes!(list::list_groups))
        .routes(routes!(detail::describe_group, delete_group))
        .routes(routes!(dead_letters::describe_dead_letters))
        .routes(routes!(file::export_offsets))
        .routes(routes!(file::import_offsets))
        .routes(routes!(redrive::redrive))
        .routes(routes!(reset::preview_offsets))
        .routes(routes!(reset::reset_offsets))
}

/// How a group's members agree on their partitions.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum GroupProtocol {
    Classic,
    /// KIP-848.
    Consumer,
    /// A share group (KIP-932).
    Share,
    /// A streams group (KIP-1071).
    Streams,
}

impl GroupProtocol {
    fn of(group: &Overview) -> Self {
        match group.kind {
            GroupType::Classic => Self::Classic,
            GroupType::Consumer => Self::Consumer,
            GroupType::Share => Self::Share,
            GroupType::Streams => Self::Streams,
        }
    }
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct Deletion {
    /// Refuse the deletion unless the group has this `revision`.
    expected_revision: Option<String>,
}

/// Delete a group and its offsets.
///
/// Needs Delete on the group. A group with members or waiting dead letters gives 409.
#[utoipa::path(
    delete,
    path = "/groups/{group}",
    operation_id = "delete_group",
    tag = "groups",
    params(("group" = String, Path, description = "The group id"), Deletion),
    responses((status = 204, description = "The group is deleted"))
)]
async fn delete_group(
    context: Context,
    Path(group): Path<String>,
    Query(Deletion { expected_revision }): Query<Deletion>,
) -> Result<StatusCode, ApiError> {
    authorize(&context.access, acl::Operation::Delete, &group)?;
    mirror::check_group(&context.broker, &group)?;
    require_coordinators(&context, &group).await?;
    coordinators::call(&context, DeleteGroup { group, expected_revision }).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Deletes a group on its coordinator.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct DeleteGroup {
    group: String,
    expected_revision: Option<String>,
}

impl Operation for DeleteGroup {
    const NAME: &'static str = "delete_group";
    type Output = ();

    async fn run(self, context: Context, _: Bytes) -> Result<((), Bytes), ApiError> {
        let revision = self.expected_revision.as_deref();
        revision::check(&context, acl::Operation::Delete, &self.group, revision).await?;
        let deleted = context.coordinators.groups.delete(&context.access, &self.group).await;
        deleted.map_err(|code| share::deletion_failure(&context, code, &self.group))?;
        Ok(((), Bytes::new()))
    }
}

impl Coordinated for DeleteGroup {
    const TOPIC: &'static str = OFFSETS_TOPIC;
    const IS_IDEMPOTENT: bool = false;

    fn key(&self) -> &str {
        &self.group
    }
}

/// Checks the caller's ACL on a group, then the group's id.
fn authorize(access: &Access, operation: acl::Operation, group: &str) -> Result<(), ApiError> {
    require(access, operation, Resource::Group(group))?;
    if !(1..=STRING_BYTES_MAX).contains(&group.len()) {
        return Err(ApiError::invalid(format!("a group id has 1 to {STRING_BYTES_MAX} bytes")));
    }
    Ok(())
}

/// No group exists before the offsets topic does, and a request for one must not create it.
async fn require_coordinators(context: &Context, group: &str) -> Result<(), ApiError> {
    match coordinators::partitions(&context.broker, OFFSETS_TOPIC).await {
        Some(_) => Ok(()),
        None => Err(failure(ResponseError::GroupIdNotFound, group)),
    }
}

fn failure(code: ResponseError, group: &str) -> ApiError {
    let message = match code {
        ResponseError::GroupIdNotFound => format!("group '{group:.249}' does not exist"),
        ResponseError::NonEmptyGroup => {
            format!("group '{group:.249}' is in use; stop its consumers first")
        }
        ResponseError::InvalidCommitOffsetSize => {
            "too many offsets for one commit; reset fewer partitions at a time".to_owned()
        }
        _ => return code.into(),
    };
    ApiError::kafka(code, message)
}

fn may_describe(access: &Access, topic: &str) -> bool {
    access.allows(acl::Operation::Describe, Resource::Topic(topic))
}
