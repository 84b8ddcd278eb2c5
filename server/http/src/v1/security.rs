//! `/security`, `/permissions`, `/users` and `/acls`.
//!
//! As on the Kafka port, listing needs Describe on the cluster, and a change needs Alter on it.

mod acls;
mod permissions;
mod users;

use serde::Serialize;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::context::{Context, require};
use super::error::ApiError;
use super::extract::Json;
use crate::Shared;
use jangbu_base::security::acl::{Operation, Resource};

pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::default()
        .routes(routes!(describe_security))
        .merge(acls::routes())
        .merge(permissions::routes())
        .merge(users::routes())
}

/// Which protections the serving node enforces.
#[derive(Debug, Serialize, ToSchema)]
struct SecurityState {
    /// Whether ACLs are enforced.
    authorization: bool,
    /// Whether the HTTP port requires credentials, or a Kafka listener uses SASL.
    authentication: bool,
}

/// Describe the node's security settings.
#[utoipa::path(
    get,
    path = "/security",
    operation_id = "describe_security",
    tag = "security",
    responses((status = 200, description = "What is enforced", body = SecurityState))
)]
async fn describe_security(context: Context) -> Json<SecurityState> {
    let security = &context.broker.security;
    let has_sasl = context.broker.views.iter().any(|view| view.own.protocol.is_sasl());
    Json(SecurityState {
        authorization: context.access.is_enforced(),
        authentication: has_sasl || security.http_authenticates(),
    })
}

fn authorize(context: &Context, operation: Operation) -> Result<(), ApiError> {
    require(&context.access, operation, Resource::Cluster)
}
