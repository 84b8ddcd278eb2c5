//! `/quotas`: the limits of users, client ids and addresses.
//!
//! Not here: validation and audit events, which the Kafka port shares (`server/broker/src/client_quotas.rs`).

use std::collections::BTreeMap;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::v1::advice::Messages;
use crate::v1::context::{Context, catch_up, require};
use crate::v1::error::ApiError;
use crate::v1::expected;
use crate::v1::extract::{Json, Query};
use crate::v1::page::{Page, Paging};
use crate::v1::topics::require_quorum;
use crate::v1::typed::QuotaLimit;
use jangbu_base::resources::quotas::{Entity, Kind, Name};
use jangbu_base::security::acl::{Operation, Resource};
use jangbu_broker::client_quotas::{self, CLIENT, IP, USER};
use jangbu_wire::acl::{defect_in_quota, slip_in_quota};

/// Names by entity type.
type Names = BTreeMap<String, Option<String>>;

/// The quotas of one entity.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Quota {
    /// Names by type: `user`, `client-id`, both, or `ip`. Null is the default of its type.
    entity: BTreeMap<String, Option<String>>,
    /// By Kafka's names, such as `producer_byte_rate`.
    limits: BTreeMap<String, Option<f64>>,
    /// Why it may not apply to whom it was meant for; absent if there is no reason.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// A change of one entity's quotas.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct QuotaChange {
    /// As in `Quota`.
    entity: BTreeMap<String, Option<String>>,
    /// Null removes a limit, and those that are left out stay.
    limits: BTreeMap<String, QuotaLimit>,
    /// Refuse the change unless these limits have these values now. Null is no limit.
    #[serde(default)]
    expected_limits: BTreeMap<String, Option<f64>>,
    /// Only validate the change, and respond with its limits as numbers and its warnings.
    #[serde(default)]
    dry_run: bool,
    /// Ignored, so that a listed quota can be sent back.
    #[serde(rename = "warnings")]
    #[schema(value_type = Option<Vec<String>>)]
    _warnings: Option<IgnoredAny>,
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
    request_body = QuotaChange,
    responses((status = 204, description = "The quotas are changed"),
        (status = 200, description = "What a dry run would set", body = Quota)))]
pub(super) async fn alter_quotas(
    Context { broker, access, .. }: Context,
    Json(change): Json<QuotaChange>,
) -> Result<Response, ApiError> {
    require(&access, Operation::AlterConfigs, Resource::Cluster)?;
    let QuotaChange { entity, expected_limits, dry_run, .. } = change;
    let mut limits = BTreeMap::new();
    for (key, limit) in change.limits {
        let limit = limit.of(&key)?;
        limits.insert(key, limit);
    }
    if let Some(defect) = defect(&entity).filter(|_| limits.values().any(Option::is_some)) {
        return Err(ApiError::invalid(defect));
    }
    if !dry_run {
        require_quorum(&broker).await?;
    }
    let parts: Vec<_> = entity.iter().map(|(kind, name)| (&**kind, name.as_deref())).collect();
    let (table, wanted) =
        (broker.controller.image().quotas.clone(), client_quotas::entity(&parts)?);
    let stored = table.iter().find(|(it, _)| **it == wanted).map(|(_, limits)| limits);
    for (key, limit) in expected_limits {
        let found = stored.zip(Kind::of_key(&key)).and_then(|(it, kind)| it.get(&kind).copied());
        let shown = found.map_or("not set".to_owned(), |limit| limit.to_string());
        expected::check(Some(limit), found, || format!("{key:.100} is now {shown}"))?;
    }
    let changes: Vec<_> = limits.iter().map(|(key, limit)| (&**key, *limit)).collect();
    client_quotas::alter(&broker, &access, &parts, &changes, dry_run).await?;
    Ok(match dry_run {
        true => Json(Quota { warnings: warnings(&entity), entity, limits }).into_response(),
        false => StatusCode::NO_CONTENT.into_response(),
    })
}

fn defect(entity: &Names) -> Option<String> {
    entity.iter().find_map(|(kind, name)| defect_in_quota(kind, name.as_deref()?))
}

/// Other clients may have stored a quota with a defect.
fn warnings(entity: &Names) -> Vec<String> {
    let slips = entity.iter().filter_map(|(kind, name)| slip_in_quota(kind, name.as_deref()?));
    defect(entity).map_or_else(|| slips.collect(), |defect| vec![defect]).without_flags()
}

fn describe(entity: &Entity, limits: &BTreeMap<Kind, f64>) -> Quota {
    let parts = [(USER, &entity.user), (CLIENT, &entity.client), (IP, &entity.ip)];
    let part = |(kind, name): (&str, &Option<Name>)| match name.as_ref()? {
        Name::Default => Some((kind.to_owned(), None)),
        Name::Is(name) => Some((kind.to_owned(), Some(name.clone()))),
    };
    let entity = parts.into_iter().filter_map(part).collect();
    Quota {
        warnings: warnings(&entity),
        entity,
        limits: limits.iter().map(|(kind, limit)| (kind.key().to_owned(), Some(*limit))).collect(),
    }
}
