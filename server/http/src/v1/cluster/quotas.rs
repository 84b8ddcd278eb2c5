//! `/quotas`: the limits of users, client ids and addresses.
//!
//! Not here: validation and audit events, which the Kafka port shares (`server/broker/src/client_quotas.rs`).

use std::collections::BTreeMap;

use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::v1::context::{Context, catch_up, require};
use crate::v1::error::ApiError;
use crate::v1::extract::{Json, Query};
use crate::v1::page::{Page, Paging};
use crate::v1::topics::require_quorum;
use jangbu_base::resources::quotas::{Entity, Kind, Name};
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::client_quotas::{self, CLIENT, IP, USER};
use jangbu_wire::acl::defect_in_quota_user;

/// The quotas of one entity.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Quota {
    /// Names by type: `user`, `client-id`, both, or `ip`. Null is the default of its type.
    entity: BTreeMap<String, Option<String>>,
    /// By Kafka's names, such as `producer_byte_rate`. In a change, null removes a limit, and those that are left out stay.
    limits: BTreeMap<String, Option<f64>>,
}

/// Lists the client quotas.
///
/// Needs DescribeConfigs on the cluster.
#[utoipa::path(get, path = "/quotas", operation_id = "list_quotas", tag = "configs",
    params(Paging),
    responses((status = 200, description = "The quotas", body = Page<Quota>)))]
pub(super) async fn list_quotas(
    context: Context,
    Query(paging): Query<Paging>,
) -> Result<Json<Page<Quota>>, ApiError> {
    require(&context.access, Operation::DescribeConfigs, Resource::Cluster)?;
    catch_up(&context.broker).await;
    let table = context.broker.controller.image().quotas.clone();
    let Page { items, total, next_cursor, warnings } =
        paging.page(table.iter().collect(), Vec::new())?;
    let items = items.into_iter().map(|(entity, limits)| describe(entity, limits)).collect();
    Ok(Json(Page { items, total, next_cursor, warnings }))
}

/// Sets or removes quotas of one entity.
///
/// Needs AlterConfigs on the cluster.
#[utoipa::path(patch, path = "/quotas", operation_id = "alter_quotas", tag = "configs",
    request_body = Quota,
    responses((status = 204, description = "The quotas are changed")))]
pub(super) async fn alter_quotas(
    context: Context,
    Json(quota): Json<Quota>,
) -> Result<StatusCode, ApiError> {
    require(&context.access, Operation::AlterConfigs, Resource::Cluster)?;
    require_quorum(&context.broker).await?;
    if let Some(Some(user)) = quota.entity.get(USER)
        && quota.limits.values().any(Option::is_some)
        && let Some(defect) = defect_in_quota_user(user)
    {
        return Err(ApiError::invalid(defect));
    }
    let parts: Vec<_> =
        quota.entity.iter().map(|(kind, name)| (&**kind, name.as_deref())).collect();
    let limits: Vec<_> = quota.limits.iter().map(|(key, limit)| (&**key, *limit)).collect();
    client_quotas::alter(&context.broker, &context.access, &parts, &limits, false).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn describe(entity: &Entity, limits: &BTreeMap<Kind, f64>) -> Quota {
    let parts = [(USER, &entity.user), (CLIENT, &entity.client), (IP, &entity.ip)];
    let part = |(kind, name): (&str, &Option<Name>)| match name.as_ref()? {
        Name::Default => Some((kind.to_owned(), None)),
        Name::Is(name) => Some((kind.to_owned(), Some(name.clone()))),
    };
    Quota {
        entity: parts.into_iter().filter_map(part).collect(),
        limits: limits.iter().map(|(kind, limit)| (kind.key().to_owned(), Some(*limit))).collect(),
    }
}
