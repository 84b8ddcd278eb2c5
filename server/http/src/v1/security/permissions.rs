//! `/permissions`: what the caller's ACLs allow, so that the console can disable the rest.
//!
//! Invariant: the response does not depend on whether the resource exists, and nothing is audited.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::acls::{AclOperation, AclResourceType};
use crate::Shared;
use crate::v1::context::Context;
use crate::v1::error::ApiError;
use crate::v1::extract::{Json, Query};
use jangbu_base::security::acl::{Operation, Resource};

pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::default().routes(routes!(get_permissions))
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct PermissionQuery {
    /// `cluster`, `topic`, `group` or `transactional_id`.
    resource_type: AclResourceType,
    /// The cluster needs none. A topic without a name stands for at least one topic name.
    resource_name: Option<String>,
}

/// What the caller may do with a resource.
#[derive(Debug, Serialize, ToSchema)]
struct Permissions {
    operations: Vec<AclOperation>,
}

/// List the caller's permissions on a resource.
///
/// Needs no ACL. Create and Delete on the cluster count for every topic.
#[utoipa::path(get, path = "/permissions", operation_id = "get_permissions", tag = "security",
    params(PermissionQuery),
    responses((status = 200, description = "The allowed operations", body = Permissions)))]
async fn get_permissions(
    context: Context,
    Query(query): Query<PermissionQuery>,
) -> Result<Json<Permissions>, ApiError> {
    let (access, name) = (&context.access, query.resource_name.as_deref());
    let resource = match (query.resource_type, name) {
        (AclResourceType::Cluster, _) => Resource::Cluster,
        (AclResourceType::Topic, name) => Resource::Topic(name.unwrap_or_default()),
        (AclResourceType::Group, Some(id)) => Resource::Group(id),
        (AclResourceType::TransactionalId, Some(id)) => Resource::TransactionalId(id),
        _ => {
            return Err(ApiError::invalid(
                "resource_type must be cluster or topic, or group or transactional_id with a resource_name",
            ));
        }
    };
    let allows = |operation: &Operation| match (resource, *operation) {
        (Resource::Topic(_), Operation::Create | Operation::Delete)
            if access.allows(*operation, Resource::Cluster) =>
        {
            true
        }
        (Resource::Topic(_), _) if name.is_none() => access.allows_any_topic(*operation),
        _ => access.allows(*operation, resource),
    };
    let allowed = resource.operations().iter().copied().filter(allows);
    Ok(Json(Permissions { operations: allowed.map(AclOperation::of).collect() }))
}
