//! `/acls`: lists, creates and deletes single ACLs. Each route gives 409 on a node without `--authorize`.

use std::sync::Arc;

use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::authorize;
use crate::Shared;
use crate::v1::context::{Context, catch_up};
use crate::v1::coordinators::scan;
use crate::v1::error::ApiError;
use crate::v1::extract::{Json, Query};
use crate::v1::page::{Page, Paging, matches};
use jangbu_base::security::acl::{self, Codes, Operation, PatternType, Permission, ResourceType};
use jangbu_broker::acls;
use jangbu_broker::topics::Refusal;

pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::default().routes(routes!(list_acls, create_acl, delete_acl))
}

/// Declares the JSON form of one of the ACL model's enumerations.
macro_rules! json_enum {
    ($name:ident = $model:ident { $($variant:ident),+ }) => {
        #[derive(Debug, Clone, Copy, Serialize, Deserialize, ToSchema)]
        #[serde(rename_all = "snake_case")]
        pub(super) enum $name {
            $($variant,)+
        }

        impl $name {
            pub(super) fn of(value: $model) -> Self {
                match value {
                    $($model::$variant => Self::$variant,)+
                }
            }

            fn code(self) -> i8 {
                match self {
                    $(Self::$variant => $model::$variant.code(),)+
                }
            }
        }
    };
}

json_enum! {
    AclResourceType = ResourceType { Topic, Group, Cluster, TransactionalId, DelegationToken, User }
}
json_enum! { AclPattern = PatternType { Literal, Prefixed } }
json_enum! { AclPermission = Permission { Allow, Deny } }
json_enum! {
    AclOperation = Operation {
        All, Read, Write, Create, Delete, Alter, Describe, ClusterAction, DescribeConfigs,
        AlterConfigs, IdempotentWrite, CreateTokens, DescribeTokens, TwoPhaseCommit
    }
}

/// Allows or denies one operation to a principal.
#[derive(Debug, Serialize, Deserialize, ToSchema, IntoParams)]
#[into_params(parameter_in = Query)]
struct Acl {
    /// `User:NAME` or `Group:NAME`, or `User:*` for everyone.
    principal: String,
    /// An IP address, or `*` for any.
    host: String,
    resource_type: AclResourceType,
    /// A name or prefix; the literal `*` matches every name. The cluster's name is `kafka-cluster`.
    resource_name: String,
    pattern: AclPattern,
    operation: AclOperation,
    permission: AclPermission,
}

/// An ACL that the cluster has.
#[derive(Debug, Serialize, ToSchema)]
struct StoredAcl {
    #[serde(flatten)]
    acl: Acl,
    /// Why it may not match what was meant; absent if there is no reason.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

impl StoredAcl {
    /// Other clients may have stored an ACL with a defect.
    fn of(acl: &acl::Acl) -> Self {
        let warnings = acl.defect().map_or_else(|| acl.slips(), |defect| vec![defect]);
        Self { acl: Acl::of(acl), warnings }
    }
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct Listing {
    /// Only ACLs whose principal or resource name contains this, ignoring case.
    q: Option<String>,
    /// Only ACLs of exactly this principal.
    principal: Option<String>,
    /// Only ACLs that apply to this principal: its own, and those of its type's wildcard, such as `User:*`.
    applies_to: Option<String>,
}

impl Acl {
    fn of(acl: &acl::Acl) -> Self {
        Self {
            principal: acl.principal.clone(),
            host: acl.host.clone(),
            resource_type: AclResourceType::of(acl.resource_type),
            resource_name: acl.name.clone(),
            pattern: AclPattern::of(acl.pattern_type),
            operation: AclOperation::of(acl.operation),
            permission: AclPermission::of(acl.permission),
        }
    }

    fn parse(&self) -> Result<acl::Acl, ApiError> {
        let codes = Codes {
            resource_type: self.resource_type.code(),
            name: self.resource_name.as_str(),
            pattern_type: self.pattern.code(),
            principal: self.principal.as_str(),
            host: self.host.as_str(),
            operation: self.operation.code(),
            permission: self.permission.code(),
        };
        acl::Acl::new(codes).map_err(ApiError::invalid)
    }
}

impl Listing {
    fn selects(&self, acl: &acl::Acl) -> bool {
        let q = self.q.as_deref();
        self.principal.as_ref().is_none_or(|principal| *principal == acl.principal)
            && self.applies_to.as_ref().is_none_or(|principal| applies_to(acl, principal))
            && (matches(q, &acl.principal) || matches(q, &acl.name))
    }
}

fn applies_to(acl: &acl::Acl, principal: &str) -> bool {
    let wildcard = acl.principal.strip_suffix(":*");
    acl.principal == principal
        || wildcard.is_some_and(|kind| principal.split_once(':').is_some_and(|it| it.0 == kind))
}

fn admit(context: &Context, operation: Operation) -> Result<(), ApiError> {
    authorize(context, operation)?;
    Ok(acls::check_enabled(&context.access)?)
}

/// List ACLs.
///
/// Needs Describe on the cluster.
#[utoipa::path(
    get,
    path = "/acls",
    operation_id = "list_acls",
    tag = "security",
    params(Listing, Paging),
    responses((status = 200, description = "A page of ACLs, by principal", body = Page<StoredAcl>))
)]
async fn list_acls(
    context: Context,
    Query(listing): Query<Listing>,
    Query(paging): Query<Paging>,
) -> Result<Json<Page<StoredAcl>>, ApiError> {
    admit(&context, Operation::Describe)?;
    catch_up(&context.broker).await;
    let stored = Arc::clone(&context.broker.controller.image().acls);
    let listed = scan(move || {
        let selected = stored.iter().filter(|acl| listing.selects(acl)).collect();
        let Page { items, total, next_cursor, warnings } = paging.page(selected, Vec::new())?;
        let items = items.into_iter().map(StoredAcl::of).collect();
        Ok(Json(Page { items, total, next_cursor, warnings }))
    });
    listed.await?
}

/// Create an ACL.
///
/// Creating one that exists changes nothing. A new one that can match nobody is refused, and so is a Deny whose name looks like a
/// list or a pattern. Needs Alter on the cluster.
#[utoipa::path(
    post,
    path = "/acls",
    operation_id = "create_acl",
    tag = "security",
    request_body = Acl,
    responses((status = 201, description = "The ACL is stored", body = StoredAcl))
)]
async fn create_acl(
    context: Context,
    Json(body): Json<Acl>,
) -> Result<(StatusCode, Json<StoredAcl>), ApiError> {
    admit(&context, Operation::Alter)?;
    let acl = body.parse()?;
    let is_stored = context.broker.controller.image().acls.contains(&acl);
    if let Some(defect) = acl.refusal().filter(|_| !is_stored) {
        return Err(ApiError::invalid(defect));
    }
    acls::create(&context.broker, &context.access, &[&acl]).await?;
    Ok((StatusCode::CREATED, Json(StoredAcl::of(&acl))))
}

/// Delete an ACL.
///
/// All seven fields must match exactly. Needs Alter on the cluster.
#[utoipa::path(
    delete,
    path = "/acls",
    operation_id = "delete_acl",
    tag = "security",
    params(Acl),
    responses((status = 204, description = "The ACL is deleted"))
)]
async fn delete_acl(context: Context, Query(query): Query<Acl>) -> Result<StatusCode, ApiError> {
    admit(&context, Operation::Alter)?;
    let acl = query.parse()?;
    let synced = context.broker.controller.linearize().await;
    synced.map_err(|error| Refusal::from(jangbu_controller::Error::from(error)))?;
    if !context.broker.controller.image().acls.contains(&acl) {
        return Err(ApiError::not_found(format!("there is no ACL '{acl}'")));
    }
    acls::delete(&context.broker, &context.access, &[&acl]).await?;
    Ok(StatusCode::NO_CONTENT)
}
