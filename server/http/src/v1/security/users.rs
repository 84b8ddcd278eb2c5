//! `/users`: the users that log in with a password.
//!
//! Invariant: a password is hashed on the node that receives it, and is never stored, relayed or logged.

use std::sync::Arc;

use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;
use zeroize::Zeroizing;

use super::authorize;
use crate::Shared;
use crate::v1::context::{Context, catch_up};
use crate::v1::error::ApiError;
use crate::v1::expected;
use crate::v1::extract::{Json, Path, Query};
use crate::v1::page::{Page, Paging, matches};
use jangbu_base::security::acl::Operation;
use jangbu_base::security::principal::Principal;
use jangbu_base::security::scram::{self, Mechanism};
use jangbu_broker::{logins, users};
use jangbu_controller::CredentialChange;

const PASSWORD_BYTES_MAX: usize = 1024;

pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::default().routes(routes!(list_users)).routes(routes!(set_user, delete_user))
}

/// A user that has a password.
#[derive(Debug, Serialize, ToSchema)]
struct User {
    name: String,
    /// `SCRAM-SHA-256`, `SCRAM-SHA-512` or both.
    mechanisms: Vec<String>,
    /// Whether ACLs do not restrict it: it is the bootstrap user, or among the serving node's super users.
    is_super: bool,
    /// Changes with the password; for `expected_revision`.
    revision: String,
    /// Only after a password change: the Kafka connections that logged in with the user's password and stay open.
    #[serde(skip_serializing_if = "Option::is_none")]
    open_connections: Option<u64>,
    /// The brokers whose connections `open_connections` lacks, if there are any.
    #[serde(skip_serializing_if = "Option::is_none")]
    uncounted_brokers: Option<Vec<i32>>,
}

/// A new password.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Password {
    /// 1 to 1,024 bytes, without NUL.
    #[schema(min_length = 1, max_length = 1024)]
    password: String,
    /// Whether to end the Kafka connections that logged in with the user's password, on every broker.
    #[serde(default)]
    disconnect: bool,
    /// Refuse the change unless the user has this `revision`. An empty one stands for a user that does not exist.
    expected_revision: Option<String>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct Deletion {
    /// Refuse the deletion unless the user has this `revision`.
    expected_revision: Option<String>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct Listing {
    /// Only users whose name contains this, ignoring case.
    q: Option<String>,
}

impl User {
    fn new(context: &Context, name: &str, user: &scram::User) -> Self {
        let authorizer = &context.broker.security.authorizer;
        Self {
            name: name.to_owned(),
            mechanisms: mechanisms(user)
                .iter()
                .map(|mechanism| mechanism.name().to_owned())
                .collect(),
            is_super: user.is_super || authorizer.is_super_user(&Principal::user(name)),
            revision: revision(user),
            open_connections: None,
            uncounted_brokers: None,
        }
    }
}

fn mechanisms(user: &scram::User) -> Vec<Mechanism> {
    Mechanism::ALL.into_iter().filter(|mechanism| user.credential(*mechanism).is_some()).collect()
}

/// From the salts, which are random and public, so that it tells nothing of the password.
fn revision(user: &scram::User) -> String {
    expected::revision(user.sha256.iter().chain(&user.sha512).map(|it| &it.salt))
}

fn check_revision(
    name: &str,
    user: Option<&scram::User>,
    wanted: Option<&str>,
) -> Result<(), ApiError> {
    expected::check(wanted, &user.map(revision).unwrap_or_default(), || match (user, wanted) {
        (None, _) => format!("user '{name:.255}' has been deleted"),
        (Some(_), Some("")) => format!("user '{name:.255}' already exists"),
        (Some(_), _) => format!("user '{name:.255}' has a new password, or was created again"),
    })
}

/// List users.
///
/// Needs Describe on the cluster.
#[utoipa::path(
    get,
    path = "/users",
    operation_id = "list_users",
    tag = "security",
    params(Listing, Paging),
    responses((status = 200, description = "A page of users, by name", body = Page<User>))
)]
async fn list_users(
    context: Context,
    Query(listing): Query<Listing>,
    Query(paging): Query<Paging>,
) -> Result<Json<Page<User>>, ApiError> {
    authorize(&context, Operation::Describe)?;
    catch_up(&context.broker).await;
    let users = Arc::clone(&context.broker.controller.image().users);
    let listed = users
        .iter()
        .filter(|(name, _)| matches(listing.q.as_deref(), name))
        .map(|(name, user)| User::new(&context, name, user));
    paging.page(listed.collect(), Vec::new()).map(Json)
}

/// Create a user or change its password.
///
/// Sets the password for both SCRAM mechanisms, and ends the user's console sessions and HTTP streams. Needs Alter on the cluster.
#[utoipa::path(
    put,
    path = "/users/{name}",
    operation_id = "set_user",
    tag = "security",
    params(("name" = String, Path, description = "The user name, without `User:`")),
    request_body = Password,
    responses((status = 200, description = "The user", body = User))
)]
async fn set_user(
    context: Context,
    Path(name): Path<String>,
    Json(Password { password, disconnect, expected_revision }): Json<Password>,
) -> Result<Json<User>, ApiError> {
    let password = Zeroizing::new(password);
    authorize(&context, Operation::Alter)?;
    users::check_name(&name)?;
    // A login refuses an empty password and one with NUL.
    if !(1..=PASSWORD_BYTES_MAX).contains(&password.len()) || password.contains('\0') {
        let message = format!("a password has 1 to {PASSWORD_BYTES_MAX} bytes, without NUL");
        return Err(ApiError::invalid(message));
    }
    let hashed = context.broker.security.sasl.hash(&password).await;
    let hashed = hashed.map_err(|_| ApiError::busy("too many passwords are being hashed"))?;
    let [first, second] = hashed.map(|(mechanism, credential)| CredentialChange {
        user: name.clone(),
        mechanism,
        credential: Some(credential),
    });
    let before = users::current(&context.broker).await?;
    check_revision(&name, before.get(&name), expected_revision.as_deref())?;
    if disconnect {
        logins::check_can_end(&context.broker)?;
    }
    users::alter(&context.broker, &context.access, &[&first, &second]).await?;
    let after = Arc::clone(&context.broker.controller.image().users);
    let mut user = User::new(&context, &name, after.get(&name).ok_or_else(|| missing(&name))?);
    if disconnect {
        logins::end(&context.broker, &context.access, &name).await?;
        user.open_connections = Some(0);
    } else if before.get(&name).is_some() {
        let count = logins::count(&context.broker, &name).await;
        user.open_connections = Some(count.open);
        user.uncounted_brokers = Some(count.uncounted).filter(|ids| !ids.is_empty());
    }
    Ok(Json(user))
}

/// Delete a user.
///
/// Its connections and sessions end, and its ACLs stay. Needs Alter on the cluster.
#[utoipa::path(
    delete,
    path = "/users/{name}",
    operation_id = "delete_user",
    tag = "security",
    params(("name" = String, Path, description = "The user name, without `User:`"), Deletion),
    responses((status = 204, description = "The user is deleted"))
)]
async fn delete_user(
    context: Context,
    Path(name): Path<String>,
    Query(Deletion { expected_revision }): Query<Deletion>,
) -> Result<StatusCode, ApiError> {
    authorize(&context, Operation::Alter)?;
    let users = users::current(&context.broker).await?;
    let stored = users.get(&name).ok_or_else(|| missing(&name))?;
    check_revision(&name, Some(stored), expected_revision.as_deref())?;
    let deletion = |mechanism| CredentialChange { user: name.clone(), mechanism, credential: None };
    let changes: Vec<_> = mechanisms(stored).into_iter().map(deletion).collect();
    let changes: Vec<&CredentialChange> = changes.iter().collect();
    users::alter(&context.broker, &context.access, &changes).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn missing(name: &str) -> ApiError {
    ApiError::not_found(format!("user '{name:.255}' does not exist"))
}
