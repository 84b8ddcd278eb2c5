//! `/api/v1/session`: who the caller is, and login and logout for browsers.
//!
//! Not here: which credentials count for a request (`authenticate.rs`).

pub(crate) mod cookie;
pub(crate) mod grant;
mod oidc;
pub(crate) mod publish;
pub(crate) mod store;

use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;
use zeroize::Zeroizing;

use self::grant::Grant;
use self::publish::publish;
use super::context::{Context, catch_up, starting};
use super::error::ApiError;
use super::extract::Json;
use crate::Shared;
use crate::authenticate::{admits_anonymous, authenticate, is_secured, verify};
use crate::clients::Source;
use crate::credentials::Credentials;
use crate::status::Status;
use jangbu_base::protocol::proto::metadata as proto;
use jangbu_base::security::principal::{Caller, Groups, Principal};

/// Enough for a large token, and too little for anonymous requests to draw on the budget for bodies.
const LOGIN_BYTES_MAX: usize = 48 << 10;

/// The caller, and what the node offers it.
#[derive(Debug, Serialize, ToSchema)]
struct Session {
    /// `User:NAME`; null if the caller has to log in.
    #[schema(required)]
    principal: Option<String>,
    /// The groups of its token or sign-on, without `Group:`.
    groups: Vec<String>,
    /// Whether the principal is other than `User:ANONYMOUS`.
    authenticated: bool,
    /// Whether other requests fail with 401 until the caller logs in.
    login_required: bool,
    /// Whether the node checks credentials.
    login_available: bool,
    /// Whether the node accepts OAuth tokens.
    token_login: bool,
    /// Whether the node offers single sign-on.
    single_sign_on: bool,
    /// Whether the node refuses writes.
    read_only: bool,
    /// Null while the node starts.
    #[schema(required)]
    node_id: Option<i32>,
    /// The node's `--cluster-name`; null if it has none.
    #[schema(required)]
    cluster_name: Option<String>,
    /// Null while the node starts.
    #[schema(required)]
    cluster_id: Option<String>,
    /// The node's release.
    version: String,
}

/// Either `user` and `password`, or `token`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct Login {
    user: Option<String>,
    password: Option<String>,
    token: Option<String>,
}

pub(super) fn routes() -> OpenApiRouter<Shared> {
    OpenApiRouter::default()
        .routes(routes!(get_session, log_in, log_out))
        .routes(routes!(oidc::begin_sign_on, oidc::finish_sign_on))
}

fn describe(status: &Status, principal: Option<Principal>) -> Json<Session> {
    let (security, is_secured) = (status.security(), is_secured(status.security()));
    let groups = principal.as_ref().and_then(Principal::groups).into_iter().flat_map(Groups::names);
    Json(Session {
        groups: groups.map(str::to_owned).collect(),
        authenticated: principal.as_ref().is_some_and(|principal| !principal.is_anonymous()),
        login_required: principal.is_none(),
        principal: principal.map(|principal| principal.to_string()),
        login_available: is_secured,
        token_login: is_secured && security.config.oauth_jwks.is_some(),
        single_sign_on: security.oidc.is_some(),
        read_only: status.services().settings.console_read_only,
        node_id: status.broker().map(|broker| broker.id()),
        cluster_name: Some(status.services().settings.cluster_name.trim().to_owned())
            .filter(|name| !name.is_empty()),
        cluster_id: status.broker().map(|broker| broker.controller.image().cluster_id.clone()),
        version: env!("CARGO_PKG_VERSION").to_owned(),
    })
}

/// Describe the caller
///
/// Never fails with 401. Removes the cookie of a session that has ended.
#[utoipa::path(get, path = "/session", tag = "session",
    responses((status = 200, description = "The caller", body = Session)))]
async fn get_session(
    State(shared): State<Shared>,
    ConnectInfo(Source(connection)): ConnectInfo<Source>,
    mut headers: HeaderMap,
) -> Result<(HeaderMap, Json<Session>), ApiError> {
    let (status, mut cookies) = (&shared.status, HeaderMap::new());
    let Some(broker) = status.broker().filter(|_| is_secured(status.security())) else {
        let principal = admits_anonymous(status.security()).then(Principal::anonymous);
        return Ok((cookies, describe(status, principal)));
    };
    let sessions = &status.services().sessions;
    if let Some(id) = cookie::read(broker, &headers) {
        // An unknown session may still be pending on another node. Its cookie stays, unless it would hide another principal.
        let is_in_the_way =
            admits_anonymous(status.security()) || connection.certificate().is_some();
        match sessions.resume(broker, id).await {
            Ok((principal, _)) if !headers.contains_key(header::AUTHORIZATION) => {
                return Ok((cookies, describe(status, Some(principal))));
            }
            Err(error)
                if !error.is_retriable() && (is_in_the_way || sessions.knows(broker, id)) =>
            {
                cookies = cookie::write(broker, &headers, None);
            }
            // A node that cannot tell offers a login, but keeps the cookie for the other nodes.
            _ => {}
        }
        headers.remove(header::COOKIE);
    }
    match authenticate(broker, sessions, &connection, &headers).await {
        Err(error) if error.is_retriable() => Err(error),
        outcome => Ok((cookies, describe(status, outcome.ok().map(|(principal, _)| principal)))),
    }
}

/// Log in
///
/// Sets a session cookie that every node accepts for 12 hours, also under `/registry`. 409 if the node checks no credentials.
#[utoipa::path(post, path = "/session", tag = "session", request_body = Login,
    responses((status = 200, description = "The new session", body = Session)))]
async fn log_in(
    State(shared): State<Shared>,
    ConnectInfo(Source(connection)): ConnectInfo<Source>,
    headers: HeaderMap,
    request: Request,
) -> Result<(HeaderMap, Json<Session>), ApiError> {
    let Json(login) = Json::<Login>::read(request, &shared, LOGIN_BYTES_MAX).await?;
    let status = &shared.status;
    if !is_secured(status.security()) {
        return Err(ApiError::conflict("this node checks no credentials, so there is no login"));
    }
    let credentials = match (login.user, login.password.map(Zeroizing::new), &login.token) {
        (Some(user), Some(password), None) => Credentials::Basic { user, password },
        (None, None, Some(token)) => Credentials::Bearer(token.trim()),
        _ => return Err(ApiError::invalid("give either user and password, or token")),
    };
    let broker = status.broker().ok_or_else(|| starting(status))?;
    // Another node may just have acknowledged the password.
    catch_up(broker).await;
    let (principal, grant) = verify(broker, &connection, &credentials).await?;
    open(status, &headers, Caller { principal, host: connection.host() }, grant).await
}

/// Opens a session in place of the request's own.
async fn open(
    status: &Status,
    headers: &HeaderMap,
    caller: Caller,
    grant: Grant,
) -> Result<(HeaderMap, Json<Session>), ApiError> {
    let broker = status.broker().ok_or_else(|| starting(status))?;
    let (session, id) = store::create(&broker.security.rules, &caller.principal, grant)?;
    let former = logout_of(status, headers).await.unwrap_or_default();
    status.security().audit.changed(&caller, "open_session", caller.principal.name(), "");
    record(status, former.into_iter().chain([session]).collect()).await?;
    Ok((cookie::write(broker, headers, Some(&id)), describe(status, Some(caller.principal))))
}

/// Log out
///
/// Without a quorum, the response is 503: the session has ended on the reachable nodes, but may return if they all restart first.
#[utoipa::path(delete, path = "/session", tag = "session",
    responses((status = 204, description = "The session has ended, if there was one")))]
async fn log_out(
    State(shared): State<Shared>,
    ConnectInfo(Source(connection)): ConnectInfo<Source>,
    headers: HeaderMap,
) -> Result<(HeaderMap, Result<StatusCode, ApiError>), ApiError> {
    let broker = shared.status.broker().ok_or_else(|| starting(&shared.status))?;
    let mut outcome = Ok(StatusCode::NO_CONTENT);
    if let Some(logout) = logout_of(&shared.status, &headers).await? {
        // A pending logout has lost its user, and was audited when it was made.
        if !logout.user.is_empty() {
            let (principal, host) = (Principal::user(&logout.user), connection.host());
            let caller = Caller { principal, host };
            broker.security.audit.changed(&caller, "close_session", &logout.user, "");
        }
        if !record(&shared.status, vec![logout]).await? {
            outcome = Err(ApiError::unavailable(
                "the session has ended on the reachable brokers, but that cannot be stored without a quorum; it is lost if they restart before the quorum returns",
            ));
        }
    }
    // The browser forgets the session in either case.
    Ok((cookie::write(broker, &headers, None), outcome))
}

/// The record that closes the request's session, unless the metadata has it.
async fn logout_of(
    status: &Status,
    headers: &HeaderMap,
) -> Result<Option<proto::Session>, ApiError> {
    let broker = status.broker().ok_or_else(|| starting(status))?;
    let Some(id) = cookie::read(broker, headers) else { return Ok(None) };
    let session = status.services().sessions.look_up(broker, id).await?;
    Ok(session.map(store::tombstone).filter(|it| !broker.controller.image().sessions.covers(it)))
}

/// Returns whether the metadata has them.
async fn record(status: &Status, sessions: Vec<proto::Session>) -> Result<bool, ApiError> {
    let broker = status.broker().ok_or_else(|| starting(status))?;
    let coordinators = status.coordinators().ok_or_else(|| starting(status))?;
    Ok(publish(&Context::anonymous(broker, &coordinators, status.services()), sessions).await)
}
